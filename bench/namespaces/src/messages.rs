//! Published messages and expiry events.

use crate::{
    cache::RedisCache,
    cluster::{NamespaceCluster, TIMEOUT},
    workloads::CacheUser,
};
use anyhow::{Result, ensure};
use harness::{client::Client, process::usage, stats::median};
use std::{
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    thread,
    time::{Duration, Instant},
};

/// The least part of the rate of Redis.
const LEAST_PART: f64 = 0.7;
const TURNS: usize = 7;
const TURN: Duration = Duration::from_millis(700);
/// Subscribers read after so many messages, which fit into their sockets.
const BURST: usize = 100;
const EXPIRIES: usize = 20_000;
const EXPIRED: &str = "__keyevent@0__:expired";
/// By how many times other keys may raise the cost of an expiry.
const MOST_GROWTH: f64 = 2.0;

struct Subscriber(TcpStream, &'static str);

impl Subscriber {
    fn new(client: Client, channel: &'static str) -> Result<Subscriber> {
        let mut subscriber = Subscriber(client.into_stream(), channel);
        write!(subscriber.0, "SUBSCRIBE {channel}\r\n")?;
        subscriber.read("subscribe", ":1", 1)?;
        Ok(subscriber)
    }

    fn read(&mut self, kind: &str, last: &str, count: usize) -> Result<()> {
        let one = format!("*3\r\n${}\r\n{kind}\r\n${}\r\n{}\r\n{last}\r\n", kind.len(), self.1.len(), self.1);
        Ok(self.0.read_exact(&mut vec![0; count * one.len()])?)
    }

    /// Waits for so many messages of the length of `like`.
    fn receive(&mut self, like: &str, count: usize) -> Result<()> {
        self.read("message", &format!("${}\r\n{like}", like.len()), count)
    }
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
    let mut all = (0..subscribers).map(|_| Subscriber::new(connect()?, "c")).collect::<Result<Vec<_>>>()?;
    let mut senders = (0..publishers).map(|_| Ok(connect()?.into_stream())).collect::<Result<Vec<_>>>()?;
    let message = "x".repeat(100);
    let commands = format!("*3\r\n$7\r\nPUBLISH\r\n$1\r\nc\r\n$100\r\n{message}\r\n").repeat(depth);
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
        all.iter_mut().try_for_each(|it| it.receive(&message, BURST))?;
        sent += BURST;
    }
    Ok(sent as f64 / began.elapsed().as_secs_f64())
}

/// Returns the missed targets.
pub fn expiries(program: &Path) -> Result<Vec<String>> {
    let cluster = NamespaceCluster::start(program, &["app"])?;
    let (mut client, mut costs) = (cluster.connect(cluster.proposer(0)?, 0)?, Vec::new());
    client.must(&["CONFIG", "SET", "notify-keyspace-events", "Ex"])?;
    for others in [0, 1_000_000] {
        CacheUser::new(0, 100).write(&mut client, 0..others, 1_000)?;
        let mut subscriber = Subscriber::new(cluster.connect(0, 0)?, EXPIRED)?;
        // The merges after the load, and the first scan for expiries.
        thread::sleep(Duration::from_secs(15));
        let before = usage(&cluster.pids());
        for first in (0..EXPIRIES).step_by(BURST) {
            client.pipeline(&Vec::from_iter(
                (first..first + BURST).map(|key| format!("SET {key:08} v PX 1000")),
            ))?;
            thread::sleep(Duration::from_millis(20));
        }
        let due = Instant::now() + Duration::from_millis(980);
        subscriber.receive("00000000", EXPIRIES)?;
        let cost_us = 1e6 * usage(&cluster.pids()).since(&before).total_s() / EXPIRIES as f64;
        println!(
            "beside {others} keys: {cost_us:.0} us of CPU for a write and its expiry, the last event {:.0?} late",
            due.elapsed()
        );
        costs.push(cost_us);
    }
    Ok(Vec::from_iter((costs[1] > MOST_GROWTH * costs[0]).then(|| "other keys raise the cost".to_owned())))
}
