//! What transactions across slots cost in three zones: a transfer under `WATCH`, the pushes of Sidekiq, and bulk writes.

use super::Bench;
use crate::{
    report::Goal,
    system::{Setup, System, Zoned},
};
use anyhow::{Result, ensure};
use harness::{
    client::{Client, Reply},
    stats::median,
};
use std::{
    thread,
    time::{Duration, Instant},
};

const TRANSFERS: usize = 300;
const PUSHERS: usize = 50;
const POPPERS: usize = 10;
const PUSHING: Duration = Duration::from_secs(5);
/// The keys of a bulk write, how often it runs, and the most microseconds of CPU for a key and milliseconds in all.
const BULK: [(usize, usize, f64, f64); 2] = [(1_000, 15, 60.0, 80.0), (50_000, 3, 80.0, 3_000.0)];

/// The scenario `transactions`.
pub fn across_slots(bench: &mut Bench) -> Result<()> {
    let system = bench.start(Setup::Zones(Zoned::Sharded))?;
    let mut report = |name: String, value: f64, bound: f64, at_least: bool| {
        eprintln!("  {name}: {value:.1}");
        bench.report.goals.push(Goal { name, value, bound, at_least });
    };
    eprintln!("  one INCR, ms: {:.1}", increment_ms(&system)?);
    report("EXEC on two accounts under WATCH, ms".into(), transfer_ms(&system)?, 11.0, false);
    report("pushes of Sidekiq beside pops, a second".into(), pushes_per_s(&system)?, 2_000.0, true);
    for (keys, rounds, most_us, most_ms) in BULK {
        let runs = (0..rounds).map(|round| bulk(&system, keys, round)).collect::<Result<Vec<_>>>()?;
        let (cpu_us, ms) = runs.into_iter().unzip();
        report(format!("{keys} SETs in MULTI, us of CPU for a key"), median(cpu_us), most_us, false);
        report(format!("{keys} SETs in MULTI, ms"), median(ms), most_ms, false);
    }
    Ok(())
}

fn connect(system: &System, client: usize) -> Result<Client> {
    Client::connect(system.port_for(client)?, Duration::from_secs(60))
}

/// Returns the time in milliseconds.
fn transact(client: &mut Client, commands: impl IntoIterator<Item = String>) -> Result<f64> {
    let lines = Vec::from_iter(["MULTI".to_owned()].into_iter().chain(commands).chain(["EXEC".to_owned()]));
    let began = Instant::now();
    ensure!(client.pipeline(&lines)?[lines.len() - 1] != Reply::Null, "the transaction was aborted");
    Ok(began.elapsed().as_secs_f64() * 1e3)
}

/// What one batch costs on this machine, with its forward.
fn increment_ms(system: &System) -> Result<f64> {
    let mut client = connect(system, 0)?;
    let increment = |number: usize| {
        let began = Instant::now();
        client.must(&["INCR", &format!("counter:{number}")]).map(|_| began.elapsed().as_secs_f64() * 1e3)
    };
    Ok(median((0..TRANSFERS).map(increment).collect::<Result<_>>()?))
}

fn transfer_ms(system: &System) -> Result<f64> {
    let mut client = connect(system, 0)?;
    let transfer = |number: usize| {
        let [from, to] = [0, 1].map(|side| format!("account:{}", (2 * number + side) % 100));
        client.pipeline(&[format!("WATCH {from} {to}"), format!("GET {from}"), format!("GET {to}")])?;
        transact(&mut client, [format!("DECRBY {from} 1"), format!("INCRBY {to} 1")])
    };
    Ok(median((0..TRANSFERS).map(transfer).collect::<Result<_>>()?))
}

fn pushes_per_s(system: &System) -> Result<f64> {
    let (began, push) = (Instant::now(), format!("LPUSH queue:default {}", "j".repeat(200)));
    let work = |number: usize| {
        let (mut client, mut count) = (connect(system, number)?, 0);
        while began.elapsed() < PUSHING {
            count += if number < PUSHERS {
                transact(&mut client, ["SADD queues default".to_owned(), push.clone()]).map(|_| 1)?
            } else {
                usize::from(client.pipeline(&["BRPOP queue:default 0.5".to_owned()])?.len() > 1)
            };
        }
        Ok(count)
    };
    let counts: Vec<usize> = thread::scope(|scope| {
        let clients = Vec::from_iter((0..PUSHERS + POPPERS).map(|number| scope.spawn(move || work(number))));
        clients.into_iter().map(|client| client.join().expect("no client panics")).collect::<Result<_>>()
    })?;
    let [pushed, popped] = [&counts[..PUSHERS], &counts[PUSHERS..]].map(|some| some.iter().sum::<usize>());
    let left: usize = connect(system, 0)?.must(&["LLEN", "queue:default"])?.parse()?;
    ensure!(popped > 0 && pushed == popped + left, "{pushed} jobs pushed, {popped} popped, {left} left");
    eprintln!("  pops a second: {:.0}", popped as f64 / PUSHING.as_secs_f64());
    Ok(pushed as f64 / PUSHING.as_secs_f64())
}

/// Returns the microseconds of CPU for a key, with the resolves that follow the reply, and the milliseconds until the reply.
fn bulk(system: &System, keys: usize, round: usize) -> Result<(f64, f64)> {
    let (mut client, value) = (connect(system, round)?, "v".repeat(100));
    let settle = || system.wait_until_quiet(2, Duration::from_secs(20));
    settle();
    let before = system.usage();
    let ms = transact(&mut client, (0..keys).map(|key| format!("SET bulk:{keys}:{round}:{key} {value}")))?;
    settle();
    let cpu_s: f64 = system.usage().since(&before).threads.values().sum();
    Ok((cpu_s * 1e6 / keys as f64, ms))
}
