//! Power losses after every change of recorded runs, with every kind of loss, and again while recovery runs. In all
//! cases:
//! - Everything that was acknowledged as synced is there, and nothing appears that was not written.
//! - Each cell shows the state after a prefix of its operations.
//! - A power loss never looks like damage.
//! - Another recovery gives the same result.
//!
//! Two of three losses leave a folder that is the same, byte for byte, as one after an earlier loss. What recovery
//! makes of such a folder is known. The test only checks whether this result is allowed after the present loss.
//!
//! `CLOCKWISE_RECOVERIES=10000000 cargo test --release -p clockwise-store crash -- --include-ignored --nocapture` runs longer.

mod scenes;
mod session;

use crate::harness::{random_op, similar_op, small};
use clockwise_core::bug::Bug;
use clockwise_store::{Compression, Options, SimDisk, disk::Loss};
use fastrand::Rng;
use session::{Past, Session, Workload, fingerprint};
use std::collections::{BTreeMap, HashMap};

/// How many recoveries a test runs, unless more are requested.
const RECOVERIES: u64 = 15_000;

/// How much a search has done.
#[derive(Clone, Copy, Default, Debug)]
struct Count {
    /// Recoveries that ran to their end and were checked.
    recoveries: u64,
    /// Folders whose recovery was known already.
    known: u64,
    /// Recoveries during which the power was cut.
    cut: u64,
    /// Changes of recorded runs. The power was cut after each of them.
    changes: u64,
    runs: u64,
    flushes: u64,
    merges: u64,
    /// Log segments that reuse the file of an older one.
    recycled: u64,
}

/// What has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lost {
    Process,
    Power,
}

struct Search {
    options: Options,
    rng: Rng,
    count: Count,
    /// What recovery found in each cell, by the fingerprint of the folder.
    known: HashMap<u64, BTreeMap<u16, u64>>,
}

impl Search {
    fn new(seed: u64, shards: usize, bug: Bug) -> Search {
        let options = Options {
            bug,
            // With small segments the log often begins new ones, in reused files.
            segment_bytes: if seed.is_multiple_of(3) { 32 << 10 } else { 16 << 10 },
            memtable_bytes: if seed.is_multiple_of(2) { 24 << 10 } else { 12 << 10 },
            log_bytes: 16 << 10,
            range_bytes: if seed % 4 < 2 { 2 << 10 } else { 1 << 30 },
            compression: if seed.is_multiple_of(5) { Compression::None } else { Compression::Lz4 },
            ..small(shards)
        };
        Search { options, rng: Rng::with_seed(seed), count: Count::default(), known: HashMap::new() }
    }

    /// Runs three sessions, each on the folder that the last one has left. The power is cut after every change. The
    /// first changes of a session are those of recovery.
    fn run(&mut self, workload: Workload) -> Result<(), String> {
        let mut disk = SimDisk::new(self.rng.u64(..));
        let mut past = Past::default();
        for generation in 0..3 {
            let options = Options { shards: 1 + self.rng.usize(..3), ..self.options.clone() };
            let session = Session::live(&disk.snapshot(0), &past, &options, workload, &mut self.rng);
            for cut in 0..=session.changes() {
                self.cut(&session, cut).map_err(|error| format!("session {generation}, {error}"))?;
            }
            self.count.changes += session.changes() as u64;
            self.count.flushes += session.flushes;
            self.count.merges += session.merges;
            self.count.recycled += session.recycled;
            let cut = self.rng.usize(session.changes() / 2..session.changes());
            disk = session.disk_after(cut, self.rng.u64(..));
            self.lose(&disk, Loss::Random);
            let before = disk.snapshot(0);
            let recovered = session.recover(cut, &before, &options)?;
            past = session.past(cut, &recovered.lengths);
        }
        self.count.runs += 1;
        Ok(())
    }

    /// Cuts the power, or kills only the process. If only the process dies, unsynced data is still there, and may be
    /// lost the next time. Returns what has failed.
    fn lose(&mut self, disk: &SimDisk, loss: Loss) -> Lost {
        if self.rng.u32(..8) == 0 {
            disk.kill();
            return Lost::Process;
        }
        disk.power_loss_as(loss);
        Lost::Power
    }

    /// Cuts the power after this many changes.
    fn cut(&mut self, session: &Session, cut: usize) -> Result<(), String> {
        for loss in Loss::ALL {
            let seed = self.rng.u64(..);
            let disk = session.disk_after(cut, seed);
            let lost = self.lose(&disk, loss);
            let say =
                |error| format!("cut after {cut} of {}, {loss:?}, disk {seed}: {error}", session.changes());
            if self.rng.u32(..240) == 0 {
                self.cut_in_recovery(session, cut, &disk, 3).map_err(say)?;
            }
            self.check(session, cut, &disk, lost).map_err(say)?;
        }
        Ok(())
    }

    /// Recovers twice. Nothing that was recovered may depend on unsynced data.
    fn check(&mut self, session: &Session, cut: usize, disk: &SimDisk, lost: Lost) -> Result<(), String> {
        let folder = disk.fingerprint();
        let known = self.known.get(&folder).filter(|_| lost == Lost::Power);
        if known.is_some_and(|shown| session.allows(cut, shown)) {
            self.count.known += 1;
            return Ok(());
        }
        let options = Options { shards: 1 + self.rng.usize(..3), ..self.options.clone() };
        let first = session.recover(cut, disk, &options)?;
        disk.power_loss_as(if self.rng.bool() { Loss::Everything } else { Loss::Garbage });
        let second = session.recover(cut, disk, &options)?;
        self.count.recoveries += 2;
        if first.states != second.states {
            return Err("recovery is not idempotent".to_owned());
        }
        if lost == Lost::Power {
            let shown = first.states.iter().map(|(cell, state)| (*cell, fingerprint(state)));
            self.known.insert(folder, shown.collect());
        }
        Ok(())
    }

    /// Cuts the power again after changes that recovery makes, `depth` times in a row. At first that is done after each
    /// change, and deeper at random.
    fn cut_in_recovery(
        &mut self,
        session: &Session,
        cut: usize,
        disk: &SimDisk,
        depth: u32,
    ) -> Result<(), String> {
        let whole = disk.snapshot(0);
        session.recover(cut, &whole, &self.options)?;
        self.count.recoveries += 1;
        // Changes after the opening itself are background work.
        let changes = whole.mutation_count();
        let every = if depth == 3 { 1 } else { 1 + changes / 3 };
        let mut at = self.rng.u64(..every);
        while at < changes {
            let seed = self.rng.u64(..);
            let again = disk.snapshot(seed);
            again.halt_after(at);
            drop(clockwise_store::open(std::sync::Arc::new(again.clone()), self.options.clone()));
            self.count.cut += 1;
            let loss = Loss::ALL[self.rng.usize(..Loss::ALL.len())];
            let lost = self.lose(&again, loss);
            let say =
                |error| format!("recovery cut after {at} ({depth} more), {loss:?}, disk {seed}: {error}");
            if depth > 1 && self.rng.u32(..4) == 0 {
                self.cut_in_recovery(session, cut, &again, depth - 1).map_err(say)?;
            }
            self.check(session, cut, &again, lost).map_err(say)?;
            at += every;
        }
        Ok(())
    }
}

/// How many recoveries each test must run.
fn wanted() -> u64 {
    std::env::var("CLOCKWISE_RECOVERIES").ok().and_then(|count| count.parse().ok()).unwrap_or(RECOVERIES)
}

/// Searches with the seeds from this one on, until there were enough recoveries.
fn search(name: &str, first_seed: u64) {
    let mut total = Count::default();
    for seed in first_seed.. {
        let mut search = Search::new(seed, 1, Bug::None);
        search
            .run(Workload { operations: 120, op: random_op })
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        total.recoveries += search.count.recoveries;
        total.known += search.count.known;
        total.cut += search.count.cut;
        total.changes += search.count.changes;
        total.runs += search.count.runs;
        total.flushes += search.count.flushes;
        total.merges += search.count.merges;
        total.recycled += search.count.recycled;
        if total.recoveries >= wanted() {
            break;
        }
    }
    println!("{name}: {total:?}");
    assert!(total.cut > total.recoveries / 20 && total.changes > total.runs * 300, "{total:?}");
    assert!(total.flushes > 10 && total.merges > 0 && (total.recycled > 0 || total.runs < 3), "{total:?}");
}

// There are six tests, so that they run in parallel.

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_power_loss_after_any_change_keeps_what_was_synced_1() {
    search("crash 1", 1_000_000);
}

#[test]
#[ignore = "long: 15,000 recoveries more"]
fn a_power_loss_after_any_change_keeps_what_was_synced_2() {
    search("crash 2", 2_000_000);
}

#[test]
#[ignore = "long: 15,000 recoveries more"]
fn a_power_loss_after_any_change_keeps_what_was_synced_3() {
    search("crash 3", 3_000_000);
}

#[test]
#[ignore = "long: 15,000 recoveries more"]
fn a_power_loss_after_any_change_keeps_what_was_synced_4() {
    search("crash 4", 4_000_000);
}

#[test]
#[ignore = "long: 15,000 recoveries more"]
fn a_power_loss_after_any_change_keeps_what_was_synced_5() {
    search("crash 5", 5_000_000);
}

#[test]
#[ignore = "long: 15,000 recoveries more"]
fn a_power_loss_after_any_change_keeps_what_was_synced_6() {
    search("crash 6", 6_000_000);
}

#[test]
fn the_bug_that_accepts_a_torn_tail_is_caught() {
    let caught = (30..34).filter(|&seed| {
        Search::new(seed, 1, Bug::TornTailAccepted).run(Workload { operations: 60, op: random_op }).is_err()
    });
    assert_eq!(caught.count(), 4, "every seed catches it");
}

/// Rule R81.
fn search_deltas(seeds: std::ops::Range<u64>, bug: Bug) -> Result<(), String> {
    let workload = Workload { operations: 80, op: similar_op };
    seeds.into_iter().try_for_each(|seed| {
        Search::new(seed, 1, bug).run(workload).map_err(|why| format!("seed {seed}: {why}"))
    })
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_power_loss_after_any_change_keeps_the_synced_deltas() {
    search_deltas(0..2, Bug::None).unwrap();
    assert!(search_deltas(0..1, Bug::DeltasNotReplayed).is_err());
}

#[test]
#[ignore = "long: many seeds"]
fn a_power_loss_after_any_change_keeps_the_synced_deltas_in_many_seeds() {
    search_deltas(2..20, Bug::None).unwrap();
}
