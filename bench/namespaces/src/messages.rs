//! Published messages.

use crate::{
    cache::RedisCache,
    cluster::{NamespaceCluster, TIMEOUT},
};
use anyhow::{Result, ensure};
use harness::{client::Client, stats::median};
use std::{
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    time::{Duration, Instant},
};

/// The least part of the rate of Redis.
const LEAST_PART: f64 = 0.7;
const TURNS: usize = 7;
const TURN: Duration = Duration::from_millis(700);
/// Subscribers read after so many messages, which fit into their sockets.
const BURST: usize = 100;

fn subscribe(client: Client) -> Result<TcpStream> {
    let mut stream = client.into_stream();
    stream.write_all(b"SUBSCRIBE c\r\n")?;
    stream.read_exact(&mut [0; "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n".len()])?;
    Ok(stream)
}

/// Returns the missed targets.
pub fn publish(program: &Path) -> Result<Vec<String>> {
    let (cluster, redis, mut missed) =
        (NamespaceCluster::start(program, &["app"])?, RedisCache::start()?, Vec::new());
    let proposer = cluster.proposer(0)?;
    for (subscribers, (publishers, depth)) in
        [1, 100].into_iter().flat_map(|it| [(50, 1), (1, BURST), (1, 1)].map(|load| (it, load)))
    {
        let mut rates = Vec::new();
        for _ in 0..TURNS {
            let own = messages_per_s(|| cluster.connect(proposer, 0), subscribers, publishers, depth)?;
            rates.push((
                own,
                own / messages_per_s(
                    || Client::connect(redis.port, TIMEOUT),
                    subscribers,
                    publishers,
                    depth,
                )?,
            ));
        }
        let (rates, parts) = rates.into_iter().unzip();
        let (rate, part) = (median(rates), median(parts));
        let text = format!(
            "{subscribers} subscribers, {publishers} publishers, pipelines of {depth}: {rate:.0} a second, {part:.2} of Redis"
        );
        println!("{text}");
        missed.extend((part < LEAST_PART).then_some(text));
    }
    Ok(missed)
}

fn messages_per_s(
    connect: impl Fn() -> Result<Client>,
    subscribers: usize,
    publishers: usize,
    depth: usize,
) -> Result<f64> {
    let mut all = (0..subscribers).map(|_| subscribe(connect()?)).collect::<Result<Vec<_>>>()?;
    let mut senders = (0..publishers).map(|_| Ok(connect()?.into_stream())).collect::<Result<Vec<_>>>()?;
    let message = "x".repeat(100);
    let commands = format!("*3\r\n$7\r\nPUBLISH\r\n$1\r\nc\r\n$100\r\n{message}\r\n").repeat(depth);
    let mut burst = vec![0; BURST * format!("*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$100\r\n{message}\r\n").len()];
    let expected = format!(":{subscribers}\r\n").repeat(depth).into_bytes();
    let (mut replies, began, mut sent) = (expected.clone(), Instant::now(), 0);
    while began.elapsed() < TURN {
        for _ in 0..BURST / depth / publishers {
            senders.iter_mut().try_for_each(|it| it.write_all(commands.as_bytes()))?;
            for sender in &mut senders {
                sender.read_exact(&mut replies)?;
                ensure!(replies == expected, "PUBLISH was answered by {}", replies.escape_ascii());
            }
        }
        all.iter_mut().try_for_each(|it| it.read_exact(&mut burst))?;
        sent += BURST;
    }
    Ok(sent as f64 / began.elapsed().as_secs_f64())
}
