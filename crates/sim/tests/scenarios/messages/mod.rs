//! Messages, notifications and invalidations under faults, from the command to the subscriber (rules R98 to R104).

mod cache;
mod clients;
mod cluster;
mod expiry;
mod fitness;
mod history;

use clients::Clients;
use clockwise_core::{
    bug::Bug,
    membership::layout_log::LayoutChange,
    placement::layout::{Placement, SlotPin},
};
use clockwise_sim::{
    Profile,
    event::{Event, FaultEnd},
    knobs::KnobChoice,
    network::Cut,
    profile::{RunPlan, faults::FaultKind},
    server::Stop,
};
use cluster::{Cluster, SECOND_US, namespace};
use fastrand::Rng;
use history::require;
use std::ops::Range;

/// The seeds in which the namespace moves between six servers.
const MOVE_SEEDS: Range<u64> = 1_000_000..2_000_000;

/// The kind of faults in a seed.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Faults {
    None,
    OrderlyStops,
    Layouts,
    /// The namespace gets all new owners.
    Moves,
    Crashes,
    Links,
    /// The usual proposer restarts, and cannot reach one server.
    HiddenProposer,
    /// Votes come after the deadlines of their requests, while the buses work.
    StalledDisks,
    Mixed,
}

impl Faults {
    fn of(seed: u64) -> Faults {
        use Faults::*;
        if MOVE_SEEDS.contains(&seed) {
            return Moves;
        }
        [None, OrderlyStops, Layouts, Crashes, Links, HiddenProposer, Mixed, StalledDisks, Mixed]
            [seed as usize % 9]
    }

    fn may_have_gaps(self) -> bool {
        !matches!(self, Faults::None | Faults::OrderlyStops | Faults::Layouts | Faults::Moves)
    }
}

struct Scene {
    cluster: Cluster,
    clients: Clients,
    rng: Rng,
    servers: usize,
    /// The clients of this server send nothing.
    quiet: Option<usize>,
}

impl Scene {
    fn new(seed: u64, bug: Bug) -> Scene {
        let (mut rng, moves) = (Rng::with_seed(seed), MOVE_SEEDS.contains(&seed));
        let servers = if moves { 6 } else { [3, 5][seed as usize % 2] };
        let mut plan = RunPlan {
            profile: Profile::NamespacesThree,
            seed,
            gc: true,
            replicas: if rng.u8(..4) == 0 { servers as u8 } else { 3 },
            cold: rng.u8(..8) == 0,
            sync_us: (100, rng.u64(200..4_000)),
            skew_us: rng.u64(..50_000),
            lasts_us: 8 * SECOND_US,
            ..RunPlan::quiet(servers, bug)
        };
        if moves {
            (plan.placement, plan.replicas) = (Placement::Allocated, 3);
        }
        plan.style.delay_high_us = rng.u64(200..2_000);
        Scene { cluster: Cluster::new(plan), clients: Clients::new(rng.fork()), rng, servers, quiet: None }
    }

    /// Runs for a time, in which so many commands begin.
    fn work(&mut self, for_us: u64, commands: usize) -> Result<(), String> {
        let span_us = self.cluster.now_us()..self.cluster.now_us() + for_us;
        let mut starts_us = Vec::from_iter((0..commands).map(|_| self.rng.u64(span_us.clone())));
        self.cluster.poll_all();
        while self.cluster.now_us() < span_us.end {
            let now_us = self.cluster.now_us();
            self.clients.follow(&mut self.cluster)?;
            for _ in starts_us.extract_if(.., |at_us| *at_us <= now_us) {
                let server = self.rng.usize(..self.servers);
                if self.cluster.serves(server) && self.quiet != Some(server) {
                    self.clients.begin(server, &mut self.cluster);
                }
            }
            self.cluster.step()?;
        }
        self.clients.follow(&mut self.cluster)
    }

    fn crash(&mut self, server: usize, for_us: u64) {
        if !self.cluster.is_known_sequencer(server) {
            self.clients.history.unnoticed_crashes.push((server, self.cluster.now_us()));
        }
        self.cluster.world.halt_for(server, if self.rng.bool() { Stop::Kill } else { Stop::Power }, for_us);
    }

    /// Begins a small layout change, if possible one that gives the namespace other owners.
    fn change_layout(&mut self, server: usize) {
        let (record, slot) = (self.cluster.world.record.clone(), namespace().into());
        let mut wanted = record.layout().spec().clone();
        wanted.members[server].weight += 1;
        if self.rng.u8(..3) == 0 {
            let candidates = (0..20).map(|_| {
                let mut spec = wanted.clone();
                spec.members[server].token_seed = self.rng.u64(..);
                spec
            });
            let moved = Vec::from_iter(candidates)
                .into_iter()
                .find(|it| it.clone().owners_of(&[slot]).unwrap()[0] != record.layout().owners(slot));
            wanted = moved.unwrap_or(wanted);
        }
        // Another change may be under way.
        _ = self
            .cluster
            .world
            .change_layout(server, LayoutChange::Begin { on: record.epoch(), wanted, dead: Vec::new() });
    }

    fn move_namespace(&mut self, server: usize) -> Result<(), String> {
        let (record, slot) = (self.cluster.world.record.clone(), namespace().into());
        let mut owners = record.members();
        owners.retain(|it| !record.layout().owners(slot).contains(it));
        self.rng.shuffle(&mut owners);
        let wanted = record
            .layout()
            .spec()
            .clone()
            .with_pins(&[(slot, SlotPin { owners, is_manual: true })].into())
            .unwrap();
        _ = self
            .cluster
            .world
            .change_layout(server, LayoutChange::Begin { on: record.epoch(), wanted, dead: Vec::new() });
        self.work(100_000, 10)?;
        if self.rng.bool() { self.write_through_layout_change() } else { self.work(2 * SECOND_US, 400) }
    }

    /// Slow links keep a batch between its decision and its commit for much of the time.
    fn write_through_layout_change(&mut self) -> Result<(), String> {
        let proposer = self.cluster.owners()[0];
        let others = (0..self.servers).filter(move |it| *it != proposer);
        let slowness = 40_000 / self.cluster.world.plan.style.delay_high_us;
        others.clone().for_each(|to| self.cluster.world.network.slow(proposer, to, slowness));
        for _ in 0..40 {
            if self.cluster.world.record.next().is_some() {
                self.work(100_000, 6)?;
            }
        }
        others.for_each(|to| self.cluster.world.network.slow(proposer, to, 1));
        Ok(())
    }

    fn hide_proposer(&mut self) -> Result<(), String> {
        let proposer = self.cluster.owners()[0];
        let other = (proposer + self.rng.usize(1..self.servers)) % self.servers;
        self.crash(proposer, 3 * SECOND_US);
        for (from, to) in [(proposer, other), (other, proposer)] {
            let cut = self.cluster.world.network.cut(from, to, Cut::Stall);
            self.cluster
                .world
                .queue
                .after(14 * SECOND_US, Event::FaultEnds(FaultEnd::Link { from, to, cut }));
        }
        self.work(4 * SECOND_US, 20)?;
        // Its commands would go to another owner, whose takeover brings it a gap.
        self.quiet = Some(other);
        self.work(SECOND_US, 0)?;
        self.clients.read_all(other, &mut self.cluster);
        self.work(8 * SECOND_US, 80)
    }

    fn strike(&mut self, faults: Faults) -> Result<(), String> {
        use FaultKind::{Bridge, Lag, OneWay, Pair, Pause, Reset, SlowDisk, Split};
        let server = if self.rng.bool() { self.cluster.owners()[0] } else { self.rng.usize(..self.servers) };
        match faults {
            Faults::OrderlyStops if self.cluster.world.all_serve() => self.cluster.world.begin_stop(server),
            Faults::Layouts if self.cluster.serves(server) => {
                self.change_layout(server);
                self.work(100_000, 10)?;
                if self.rng.bool() {
                    self.write_through_layout_change()?;
                }
            }
            Faults::Moves => self.move_namespace(server)?,
            Faults::Crashes => {
                let for_us = self.rng.choice([20_000, 400_000, 4 * SECOND_US]).unwrap();
                self.crash(server, for_us);
            }
            Faults::Links => {
                let kind =
                    self.rng.choice([Bridge, Lag, OneWay, Pair, Pause, Reset, SlowDisk, Split]).unwrap();
                self.cluster.world.inflict(kind, server);
            }
            Faults::StalledDisks => {
                for server in self.cluster.owners().split_off(1) {
                    let world = &mut self.cluster.world;
                    // Syncs and reads take up to 10 s.
                    (world.plan.sync_us.1, world.servers[server].disk_slowness) = (5_000, 2_000);
                    world.queue.after(SECOND_US, Event::FaultEnds(FaultEnd::Disk { server }));
                }
            }
            Faults::HiddenProposer => self.hide_proposer()?,
            Faults::Mixed => {
                let all =
                    [Faults::OrderlyStops, Faults::Layouts, Faults::Crashes, Faults::Links, Faults::Links];
                let faults = self.rng.choice(all).unwrap();
                self.strike(faults)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn run(&mut self, faults: Faults) -> Result<(), String> {
        let count = self.rng.usize(1..=self.servers);
        for server in self.rng.choose_multiple(0..self.servers, count) {
            self.clients.subscribe(server, &mut self.cluster);
        }
        self.work(500_000, 20)?;
        if self.rng.u8(..3) == 0 {
            // So that the faults meet the first GC round.
            self.work(14 * SECOND_US, 10)?;
        }
        for _ in 0..if faults == Faults::HiddenProposer { 1 } else { self.rng.u8(1..5) } {
            self.work(20_000, 15)?;
            self.strike(faults)?;
            let for_us = self.rng.choice([50_000, 700_000, 2 * SECOND_US, 6 * SECOND_US]).unwrap();
            self.work(for_us, 30)?;
        }
        let may_have_gaps = faults.may_have_gaps();
        if may_have_gaps {
            self.cluster.world.heal();
        }
        self.work(2 * SECOND_US, 20)?;
        // A late message is no violation, so a failed check is repeated.
        let (mut result, mut tries) = (Ok(()), 6);
        while tries > 0 {
            let expired = self.expired_keys();
            self.work(2 * SECOND_US, 0)?;
            self.clients.read_all(0, &mut self.cluster);
            self.work(200_000, 0)?;
            result = self.check(faults);
            if result.is_ok() {
                break;
            }
            // A tiny expiry index holds three keys, and a scan refills it twice a second.
            tries -= u8::from(self.expired_keys() == expired);
        }
        result.and(require(may_have_gaps || self.clients.history.gaps == 0, || {
            "gap: nothing has failed".into()
        }))
    }

    fn expired_keys(&self) -> usize {
        self.clients.history.decided.keys().filter(|it| it.starts_with("expired e")).count()
    }

    fn check(&mut self, faults: Faults) -> Result<(), String> {
        require(self.clients.is_idle(), || "progress: a change has no reply".into())?;
        let log = self.cluster.ask(0, "LRANGE log 0 -1")?;
        require(
            faults != Faults::None
                || self.clients.history.changes.iter().all(|it| it.is_applied == Some(true)),
            || "progress: a change has failed".into(),
        )?;
        self.clients.learn_outcomes(&log)?;
        self.clients.check_caches(0, &self.cluster)?;
        if faults == Faults::None {
            self.clients.history.check_order_of(&log)?;
        }
        self.clients.history.check()
    }
}

/// `CLOCKWISE_TRACE` prints what has happened.
fn run(seed: u64, bug: Bug) -> Result<(), String> {
    let (mut scene, faults) = (Scene::new(seed, bug), Faults::of(seed));
    let result = scene.run(faults);
    scene.cluster.world.trace.take_text().iter().for_each(|line| println!("{line}"));
    result.map_err(|why| format!("seed {seed} with {faults:?}: {why}"))
}

fn pass(seeds: Range<u64>) {
    let failure = |seed| {
        // A gap is the right signal once the owners have forgotten a batch of a proposer that was replaced.
        let restricted = if Faults::of(seed).may_have_gaps() { "" } else { "REMEMBERED_BATCHES=real" };
        let knobs = KnobChoice::of(seed).overridden(restricted).unwrap().apply();
        run(seed, Bug::None).err().map(|why| format!("{why}\nknobs: {:?}", knobs.tiny()))
    };
    let failed = seeds.filter_map(failure).inspect(|why| println!("{why}"));
    assert_eq!(failed.count(), 0);
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_messages_and_caches_survive_faults() {
    pass(0..9);
}

#[test]
#[ignore = "long: many seeds"]
fn a_move_to_all_new_owners_is_no_gap() {
    pass(MOVE_SEEDS.start..MOVE_SEEDS.start + 60);
}

#[test]
fn a_restarted_candidate_with_a_late_link_is_no_gap() {
    run(1_297, Bug::None).unwrap();
}

/// `CLOCKWISE_FIRST_SEED` and `CLOCKWISE_FRESH_SEEDS` choose other seeds.
#[test]
#[ignore = "long: many seeds"]
fn messages_and_caches_survive_faults_in_many_seeds() {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = setting("CLOCKWISE_FIRST_SEED", 9);
    pass(first..first + setting("CLOCKWISE_FRESH_SEEDS", 300));
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn seeds_find_the_bugs_of_messages() {
    for (bug, faults) in [
        (Bug::ExpiryIndexNotUpdated, Faults::None),
        (Bug::MissedKeysNotReported, Faults::OrderlyStops),
        (Bug::LostMessagesUnreported, Faults::StalledDisks),
        (Bug::PublishedBeforeDecision, Faults::Crashes),
        (Bug::VisibilityJudgedTwice, Faults::Layouts),
    ] {
        let found =
            (0..2_000).filter(|seed| Faults::of(*seed) == faults).find_map(|seed| run(seed, bug).err());
        println!("{bug:?}: {}", found.unwrap_or_else(|| panic!("no seed finds {bug:?}")));
    }
}
