//! Servers that are short of CPU, without any fault: no command has an unknown outcome, and each takes effect exactly if it is answered.

use super::{
    clients::{Clients, Ending},
    settled,
};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    membership::layout_log::LayoutChange,
    placement::layout::Member,
};
use clockwise_sim::{event::Event, profile::RunPlan, server::ProcessState};
use clockwise_wire::resp::Reply;
use fastrand::Rng;

/// A cluster whose servers stand still after their work, for as long as the work would have taken.
struct Starved {
    clients: Clients,
    rng: Rng,
    /// The mean time to look up one record, or to store 1 KiB, in microseconds.
    record_us: u64,
    /// The longest time that a server waits for a core, in microseconds.
    wait_us: u64,
    /// For each server: the records that it has paid for, and when it next gets or loses its core, in microseconds.
    servers: Vec<(u64, u64)>,
}

impl Starved {
    /// How long a server keeps its core at most, in microseconds.
    const SLICE_US: u64 = 20_000;

    fn new(plan: RunPlan) -> Starved {
        let (rng, servers) = (Rng::with_seed(plan.seed), vec![(0, 0); plan.shards.len()]);
        Starved { clients: settled(plan), rng, record_us: 0, wait_us: 0, servers }
    }

    fn step(&mut self) {
        self.clients.step();
        let world = &mut self.clients.world;
        let now_us = world.queue.now_us();
        for (server, (paid, turn_us)) in self.servers.iter_mut().enumerate() {
            let host = &mut world.servers[server];
            let Some(process) = &host.process else { continue };
            if host.state == ProcessState::Paused {
                if now_us >= *turn_us {
                    *turn_us = now_us + self.rng.u64(1..Self::SLICE_US);
                    world.resume(server);
                }
                continue;
            }
            let stats = process.units[0].store.engine.stats();
            let lookups = stats.memtable_hits + stats.record_hits + stats.cache_hits + stats.cold_reads;
            let records = lookups + stats.logged_bytes / 1_024 - *paid;
            // Small debts add up, because each pause costs the simulator time.
            let records = if records < 100 { 0 } else { records };
            *paid += records;
            let work_us = records * self.record_us;
            let wait_us = if now_us >= *turn_us { self.rng.u64(0..=self.wait_us) } else { 0 };
            if work_us + wait_us > 0 {
                *turn_us = now_us + self.rng.u64(work_us / 2..=work_us * 3 / 2) + wait_us;
                host.state = ProcessState::Paused;
                world.queue.at(*turn_us, Event::Wake { client: usize::MAX });
            }
        }
    }

    fn run(&mut self, server: usize, line: &str) -> Ending {
        let number = self.clients.send(server, line);
        loop {
            match self.clients.ended.remove(&number) {
                Some(ending) => return ending,
                None => self.step(),
            }
        }
    }

    /// The answer to a command that counts, once the servers have CPU again.
    fn count(&mut self, line: &str) -> i64 {
        (self.record_us, self.wait_us) = (0, 0);
        for _ in 0..10_000 {
            if let Ending::Reply(Reply::Integer(count)) = self.run(0, line) {
                return count;
            }
        }
        panic!("{line} gets no answer")
    }
}

/// How many commands have ended in each way.
#[derive(Debug, Default)]
struct Endings {
    done: i64,
    refused: i64,
    unknown: i64,
}

impl Endings {
    fn note(&mut self, ending: &Ending) {
        match ending {
            Ending::Reply(Reply::Error(error)) => panic!("{error:?}"),
            Ending::Reply(_) => self.done += 1,
            Ending::Refused => self.refused += 1,
            Ending::Doubtful(_) => self.unknown += 1,
        }
    }
}

/// Each `HSET` adds so many fields to a hash of about 4 MB, and so changes hundreds of pages.
const FIELDS: i64 = 700;
const FILLS: i64 = 14;

fn large_batches(plan: RunPlan, record_us: u64) -> Endings {
    let (mut cluster, mut endings) = (Starved::new(plan), Endings::default());
    cluster.clients.timeout_ms = 30_000;
    let hset = |round: i64| {
        let pairs = (round * FIELDS..(round + 1) * FIELDS).map(|field| format!(" {field} {field:0400}"));
        format!("HSET h{}", pairs.collect::<String>())
    };
    for round in 0..FILLS {
        assert_eq!(cluster.run(0, &hset(round)), Ending::Reply(Reply::Integer(FIELDS)));
    }
    cluster.record_us = record_us;
    for round in FILLS..FILLS + 4 {
        endings.note(&cluster.run(round as usize % 3, &hset(round)));
        if endings.unknown > 0 {
            return endings;
        }
    }
    let applied = cluster.count("HLEN h") / FIELDS - FILLS;
    assert_eq!(applied, endings.done);
    endings
}

const QUEUES: usize = 6;
const WORKERS: usize = 3 * QUEUES;

/// Pushes and pops with the default deadline while a fourth server joins. Each queue begins with `len` elements.
fn pops_during_a_join(seed: u64, len: usize, wait_us: u64) -> Endings {
    let mut cluster = Starved::new(RunPlan { seed, spares: 1, ..RunPlan::quiet(4, Bug::None) });
    let element = format!(" {:0100}", 0);
    for queue in 0..QUEUES {
        cluster.run(0, &format!("RPUSH q{queue}{}", element.repeat(len)));
    }
    let world = &mut cluster.clients.world;
    let mut wanted = world.record.layout().spec().clone();
    let (number, node) = (MemberNumber(4), world.servers[3].node);
    wanted.members.push(Member {
        number,
        node,
        token_seed: seed,
        rack: "r4".into(),
        ..wanted.members[0].clone()
    });
    world.change_layout(0, LayoutChange::Begin { on: Epoch(1), wanted, dead: Vec::new() }).unwrap();
    let (mut endings, mut elements) = (Endings::default(), (QUEUES * len) as i64);
    let (mut open, mut until_ms) = ([None; WORKERS], u64::MAX);
    cluster.wait_us = wait_us;
    while cluster.clients.now_ms() < until_ms || open.iter().any(Option::is_some) {
        cluster.step();
        let now_ms = cluster.clients.now_ms();
        assert!(now_ms < 600_000, "the join ends");
        if cluster.clients.world.record.epoch() == Epoch(4) {
            until_ms = until_ms.min(now_ms + 2_000);
        }
        for (worker, command) in open.iter_mut().enumerate() {
            if let Some(ending) = command.and_then(|number| cluster.clients.ended.remove(&number)) {
                endings.note(&ending);
                elements += i64::from(matches!(ending, Ending::Reply(Reply::Integer(_))));
                elements -= i64::from(matches!(ending, Ending::Reply(Reply::Bulk(_))));
                *command = None;
            }
            if command.is_none() && now_ms < until_ms {
                let queue = worker / 3;
                let line = if cluster.rng.bool() {
                    format!("LPOP q{queue}")
                } else {
                    format!("RPUSH q{queue}{element}")
                };
                *command = Some(cluster.clients.send(worker % 3, &line));
            }
        }
    }
    let left: i64 = (0..QUEUES).map(|queue| cluster.count(&format!("LLEN q{queue}"))).sum();
    assert!((left - elements).abs() <= endings.unknown, "{left} elements instead of {elements}");
    endings
}

#[test]
#[ignore = "long: writes thousands of pages"]
fn large_batches_have_known_outcomes() {
    let endings = large_batches(RunPlan::quiet(3, Bug::None), 500);
    assert!(endings.unknown == 0 && endings.done > endings.refused, "{endings:?}");
}

#[test]
#[ignore = "long: thousands of commands"]
fn pops_during_a_join_have_known_outcomes() {
    // A queue of 20 elements is one record, and one of 400 has pages.
    for (len, wait_us) in [(20, 80_000), (400, 40_000)] {
        let endings = pops_during_a_join(1, len, wait_us);
        assert!(endings.unknown == 0 && endings.done > 20 * endings.refused, "{len}: {endings:?}");
    }
}
