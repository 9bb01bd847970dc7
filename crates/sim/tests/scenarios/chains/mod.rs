//! Faults in the middle of a chain of batches (rules R73, R74, R80 to R82, R86 and R87).
//!
//! No batch is attached for seconds after a link has come back, so the profiles with steady faults have few chains. Here each seed lets
//! a slot get busy in a quiet cluster, and then takes one owner away after another.

mod clients;
mod flushes;
mod history;

use clients::Clients;
use clockwise_core::{
    bug::Bug,
    protocol::request::Level,
    records::{key::Namespace, slot::Slot},
};
use clockwise_sim::{
    Profile, RunOptions,
    event::FaultEnd,
    knobs::KnobChoice,
    network::Cut,
    probes::ProbeTarget,
    profile::{RunPlan, faults::FaultKind},
    server::Stop,
    trace::Trace,
    world::World,
};
use fastrand::Rng;
use std::ops::Range;

const FAULTS: [FaultKind; 9] = [
    FaultKind::OneWay,
    FaultKind::Reset,
    FaultKind::Slow,
    FaultKind::SlowDisk,
    FaultKind::Pause,
    FaultKind::Orderly,
    FaultKind::PowerAll,
    FaultKind::Operators,
    FaultKind::Jump,
];

/// The clients of a scene, and the check of what they have seen.
trait Workload: Sized {
    fn new(target: ProbeTarget, rng: Rng, world: &mut World) -> Result<Self, String>;
    fn in_flight(&self) -> usize;
    /// Begins a random pipeline at a server.
    fn begin(&mut self, server: usize, only_writes: bool, world: &mut World);
    /// Lets the cluster run until a request has ended or a tick has passed.
    fn step(&mut self, world: &mut World) -> Result<(), String>;
    /// The faults are over.
    fn check(&mut self, world: &mut World) -> Result<(), String>;
}

struct Scene<W> {
    world: World,
    clients: W,
    only_writes: bool,
    rng: Rng,
    /// The proposer comes first.
    owners: Vec<usize>,
}

impl<W: Workload> Scene<W> {
    fn new(seed: u64, bug: Bug) -> Result<Self, String> {
        let mut rng = Rng::with_seed(seed);
        let mut plan = RunPlan {
            profile: Profile::NamespacesThree,
            seed,
            gc: true,
            cold: rng.u8(..8) == 0,
            sync_us: (100, rng.u64(200..4_000)),
            ..RunPlan::quiet(3 + usize::from(rng.u8(..4) == 0), bug)
        };
        plan.style.delay_high_us = rng.u64(200..2_000);
        let (mut world, slot) = (World::new(plan, false), Slot::of(b"k"));
        world.run_for(2_000_000);
        let mut owners =
            Vec::from_iter(world.record.layout().owners(slot).iter().map(|it| it.0 as usize - 1));
        rng.shuffle(&mut owners[1..]);
        let namespace = if rng.u8(..3) == 0 { None } else { Namespace::new(1, slot.number()) };
        let target =
            ProbeTarget { server: owners[0], namespace, level: Level::MAJORITY, slots: (slot, slot) };
        let clients = W::new(target, rng.fork(), &mut world)?;
        world.trace = Trace::new(std::env::var_os("CLOCKWISE_TRACE").is_some());
        Ok(Scene { world, clients, only_writes: false, rng, owners })
    }

    /// Keeps up to `most` calls in flight for a random time, and begins one every `pause_us` at most.
    fn work(&mut self, for_us: Range<u64>, most: usize, pause_us: u64) -> Result<(), String> {
        let (until_us, mut next_us) = (self.world.queue.now_us() + self.rng.u64(for_us), 0);
        while self.world.queue.now_us() < until_us {
            for _ in self.clients.in_flight()..most {
                if next_us <= self.world.queue.now_us() {
                    next_us = self.world.queue.now_us() + self.rng.u64(..=pause_us);
                    self.clients.begin(
                        self.rng.usize(..self.world.servers.len()),
                        self.only_writes,
                        &mut self.world,
                    );
                }
            }
            self.clients.step(&mut self.world)?;
        }
        Ok(())
    }

    fn strike(&mut self) -> Result<(), String> {
        let (busy, [proposer, second, third]) = (self.rng.usize(2..8), [0, 1, 2].map(|at| self.owners[at]));
        self.work(10_000..20_000, busy, 0)?;
        // So that the chain meets the GC round of the first expired keys.
        self.work(1_000_000..4_000_000, 0, 0)?;
        self.work(15_000..40_000, busy, 0)?;
        // The only two voters lose their unsynced writes at the same moment.
        let (is_blackout, mut cut) = (self.rng.u8(..3) == 0, None);
        match self.rng.u8(..if is_blackout { 3 } else { 6 }) {
            0 => self.world.halt_for(third, Stop::Power, self.rng.u64(50_000..500_000)),
            1 | 2 => cut = Some(self.world.network.cut(proposer, third, Cut::Swallow)),
            3 | 4 => {
                self.world.inflict(FAULTS[self.rng.usize(..FAULTS.len())], self.owners[self.rng.usize(..3)])
            }
            _ => {}
        }
        self.work(0..40_000, busy, 0)?;
        self.world.run_for(self.rng.u64(..2_000));
        let mut absent = if self.rng.u8(..3) == 0 { second } else { proposer };
        let pause_us = [30_000, 300_000, 2_000_000][self.rng.usize(..3)];
        if is_blackout {
            self.world.halt_for(proposer + second - absent, Stop::Power, 20_000);
            self.world.halt_for(absent, Stop::Power, self.rng.u64(2_000_000..8_000_000));
        }
        for turn in 0..self.rng.usize(1..4) {
            let away_us = self.rng.u64(20_000..2_500_000);
            match self.rng.u8(..8) {
                _ if is_blackout && turn == 0 => {}
                0 => self.world.inflict(FaultKind::Pause, absent),
                1 => self.world.inflict(FaultKind::Lag, absent),
                _ => self.world.halt_for(absent, Stop::Power, away_us),
            }
            if turn == 0 && self.rng.u8(..24) == 0 {
                self.world.inflict(FaultKind::Lost, absent);
            }
            if let Some(cut) = cut.take() {
                self.world.end_fault(FaultEnd::Link { from: proposer, to: third, cut });
                self.world.break_link(proposer, third);
            }
            let overlaps = self.rng.u8(..4) == 0;
            self.work(if overlaps { 0..3_000 } else { away_us..away_us + 1 }, 2 * busy, pause_us)?;
            let others = Vec::from_iter(self.owners.iter().copied().filter(|it| *it != absent));
            absent = others[self.rng.usize(..2)];
        }
        self.work(0..2_000_000, busy, pause_us)
    }

    /// The proposer dies while only the second owner has its last batch. Then the other two majorities work in turn.
    fn strike_pair(&mut self) -> Result<(), String> {
        let (busy, [proposer, second, third]) = (self.rng.usize(3..7), [0, 1, 2].map(|at| self.owners[at]));
        // Reads would make the proposer announce its decisions, and repair what is missing.
        self.only_writes = true;
        self.work(20_000..30_000, busy, 0)?;
        self.clients.begin(proposer, true, &mut self.world);
        let cut = self.world.network.cut(proposer, third, Cut::Swallow);
        let (most_us, away_us) = if self.rng.bool() { (2, 20_000) } else { (40_000, 3_000_000) };
        self.work(1..most_us, busy, 0)?;
        self.world.run_for(self.rng.u64(..3_000));
        self.world.halt_for(proposer, Stop::Power, away_us);
        self.world.end_fault(FaultEnd::Link { from: proposer, to: third, cut });
        self.world.run_for(away_us);
        let until_us = self.world.queue.now_us() + 2_000_000;
        while self.holds(third) && self.world.queue.now_us() < until_us {
            self.world.run_for(1_000);
        }
        self.world.halt_for(second, Stop::Power, 6_000_000);
        self.only_writes = false;
        self.work(4_000_000..6_000_000, 2 * busy, 300_000)
    }

    fn holds(&self, server: usize) -> bool {
        self.world.servers[server]
            .process
            .iter()
            .flat_map(|it| &it.units)
            .any(|unit| unit.shard.stats().proposals > 0)
    }

    /// The only two voters lose their power right after a reply. The one with the slow disk goes on with the third owner.
    fn strike_voters(&mut self) -> Result<(), String> {
        let [proposer, second, third] = [0, 1, 2].map(|at| self.owners[at]);
        self.world.halt_for(third, Stop::Kill, 800_000);
        self.work(600_000..610_000, 0, 0)?;
        self.world.inflict(FaultKind::SlowDisk, second);
        self.work(20_000..150_000, 3, 0)?;
        self.world.halt_for(second, Stop::Power, 20_000);
        self.world.halt_for(proposer, Stop::Power, 8_000_000);
        self.work(6_000_000..8_000_000, 3, 500_000)
    }

    fn run(&mut self) -> Result<(), String> {
        match self.rng.u8(..8) {
            0..3 => self.strike_pair()?,
            3 => self.strike_voters()?,
            _ => self.strike()?,
        }
        self.world.heal();
        let until_us = self.world.queue.now_us() + 60_000_000;
        loop {
            self.work(500_000..500_001, 0, 0)?;
            if self.clients.in_flight() == 0
                && self.world.all_serve()
                && !(0..self.world.servers.len()).any(|server| self.holds(server))
                && self.world.slots_to_rebuild() == 0
            {
                break;
            }
            if self.world.queue.now_us() > until_us {
                return Err("no progress: a call, a proposal or a rebuild stays open".into());
            }
        }
        self.world.await_layout();
        self.clients.check(&mut self.world)
    }
}

/// `CLOCKWISE_TRACE` prints what has happened.
fn run<W: Workload>(seed: u64, bug: Bug) -> Result<(), String> {
    let mut scene = Scene::<W>::new(seed, bug)?;
    let result = scene.run();
    scene.world.trace.take_text().iter().for_each(|line| println!("{line}"));
    result
}

fn pass<W: Workload>(seeds: Range<u64>) {
    let failed = Vec::from_iter(seeds.filter_map(|seed| {
        let knobs = KnobChoice::of(seed).apply();
        Some(format!("seed {seed}: {}\nknobs: {:?}", run::<W>(seed, Bug::None).err()?, knobs.tiny()))
    }));
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_chain_survives_faults() {
    pass::<Clients>(0..30);
}

#[test]
#[ignore = "long: many seeds"]
fn a_chain_survives_faults_in_many_seeds() {
    pass::<Clients>(many_seeds());
}

/// `CLOCKWISE_FIRST_SEED` and `CLOCKWISE_FRESH_SEEDS` choose other seeds.
fn many_seeds() -> Range<u64> {
    let setting = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = setting("CLOCKWISE_FIRST_SEED", 30);
    first..first + setting("CLOCKWISE_FRESH_SEEDS", 1_000)
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn seeds_find_the_bugs_of_the_write_path() {
    // A proposer with old records takes a longer history of faults.
    let (profile, bug) = (Profile::NamespacesThree, Bug::ReadUnconfirmed);
    let report = |seed| clockwise_sim::run(RunOptions { profile, seed, bug, operations: 0, trace: false });
    assert!((1..=profile.tested()).any(|seed| !report(seed).violations.is_empty()));
    find::<Clients>(Bug::OF_WRITE_PATH.into_iter().filter(|it| *it != bug));
}

fn find<W: Workload>(bugs: impl Iterator<Item = Bug>) {
    let missed = Vec::from_iter(bugs.filter(|bug| {
        let found = (0..1_000).find_map(|seed| Some((seed, run::<W>(seed, *bug).err()?)));
        found.inspect(|(seed, why)| println!("{bug:?}: seed {seed}: {why:.200}")).is_none()
    }));
    assert_eq!(missed, []);
}
