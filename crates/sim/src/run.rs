//! Runs a plan to its end and reports what happened.

use crate::{
    apps::history::Health,
    checkers::{self, Violation},
    knobs::KnobChoice,
    probes::{ProbeStats, Probes},
    profile::{OPERATIONS, Profile, RunPlan},
    server::SimServer,
    world::{World, feeds::FeedConsumers},
};
use clockwise_core::{bug::Bug, membership::gossip::Verdict};
use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
};

/// Which run to do.
#[derive(Clone, Copy, Debug)]
pub struct RunOptions {
    /// The fault profile.
    pub profile: Profile,
    /// The seed, which decides everything else.
    pub seed: u64,
    /// The injected bug.
    pub bug: Bug,
    /// The least number of client operations. The profile's own number applies if it is higher.
    pub operations: u64,
    /// Keep a readable trace.
    pub trace: bool,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// The requested profile.
    pub profile: Profile,
    /// The requested seed.
    pub seed: u64,
    /// The requested bug.
    pub bug: Bug,
    /// The requested number of operations.
    pub requested_operations: u64,
    /// The tiny knobs that the run has read.
    pub knobs: BTreeMap<String, u64>,
    /// Servers of the cluster.
    pub servers: usize,
    /// Client operations that a server took.
    pub operations: u64,
    /// How many operations were done, how many were rejected or failed, and how many are unknown.
    pub outcomes: [u64; 3],
    /// Faults that happened.
    pub faults: u64,
    /// Syncs of logs that failed.
    pub syncs_failed: u64,
    /// The epoch of the newest layout at the end.
    pub epochs: u64,
    /// Frames between servers.
    pub frames: u64,
    /// How many of them were batches.
    pub batches: u64,
    /// How many of them were so large that small ones could overtake them.
    pub large_frames: u64,
    /// Requests that ended on the fast path.
    pub fast_replies: u64,
    /// Proposals that were attached to their prepare, and how many of them were declined.
    pub attached: [u64; 2],
    /// Offers that all owners have declined.
    pub declined_offers: u64,
    /// Records that reads repaired.
    pub read_repairs: u64,
    /// Read-modify-writes that clients have sent again.
    pub repeats: u64,
    /// Hints delivered by the processes that ran at the end.
    pub hints: u64,
    /// Hints that were refused because there was no space for them.
    pub hints_refused: u64,
    /// Records collected by the processes that ran at the end.
    pub collected: u64,
    /// GC rounds of these processes: how many raised a GC watermark, and how many were void.
    pub rounds: [u64; 2],
    /// Values that eviction has deleted.
    pub evicted: u64,
    /// Reads under a lease that were compared with the other servers' records.
    pub local_reads: u64,
    /// Changes that consumers of feeds have got.
    pub changes: u64,
    /// Verdicts of gossip that a server is down.
    pub downs: u64,
    /// How often a server found that it had forgotten writes of its own.
    pub amnesia: u64,
    /// What the checks of progress, snapshots and size limits have seen.
    pub probes: ProbeStats,
    /// Virtual time, in microseconds.
    pub simulated_us: u64,
    /// The hash of the trace. It is the same for two runs if and only if they behaved identically.
    pub hash: u64,
    /// Broken promises.
    pub violations: Vec<Violation>,
    /// The readable trace, if requested.
    pub text: Vec<String>,
}

impl RunReport {
    /// The command that runs this again.
    pub fn command(&self) -> String {
        let bug = match self.bug {
            Bug::None => String::new(),
            bug => format!(" --bug {bug:?}"),
        };
        let more = if self.requested_operations > 0 {
            format!(" --operations {}", self.requested_operations)
        } else {
            String::new()
        };
        let (profile, seed) = (self.profile.name(), self.seed);
        format!(
            "cargo run -p clockwise-sim --example sim -- --seeds 1 --seed {seed} --profile {profile}{bug}{more} --trace"
        )
    }
}

/// Virtual time after which a run counts as stuck, in microseconds, for each thousand operations.
const STUCK_US: u64 = 600_000_000;
/// A run with more operations than its profile has this many times as many clients.
const CROWD: usize = 2;

fn play(world: &mut World, probes: &mut Probes) {
    world.populate();
    let stuck_us = STUCK_US * world.plan.operations.div_ceil(OPERATIONS);
    probes.during_faults(world, stuck_us);
    while !world.healing && world.queue.now_us() < stuck_us && world.step() {}
    if !world.healing && world.broken.is_none() {
        world.broken = Some("the clients never get through".to_owned());
    }
    probes.after_faults(world);
    if world.apps.is_some() {
        world.end_applications()
    } else {
        world.read_all()
    }
    probes.at_the_end(world);
    if world.plan.has_feeds && world.broken.is_none() {
        world.heal();
        world.feeds.difference = FeedConsumers::finish(world);
    }
}

/// The promises that a run has broken.
fn judge(world: &mut World) -> Vec<Violation> {
    world.history.owners = usize::from(world.plan.replicas);
    world.history.stand_ins = world.servers.len() > world.history.owners;
    let mut violations = checkers::check(&world.history);
    if let Some(applications) = world.apps.take() {
        world.stats.repeats = applications.repeats();
        world.stats.evicted = applications.evicted();
        violations.extend(applications.judge(world.largest_skew_us(), &mut |line| world.note(line)));
    }
    let found = [
        ("audit", &mut world.mismatch),
        ("lease", &mut world.leases.stale),
        ("feed", &mut world.feeds.difference),
    ];
    for (checker, what) in found {
        violations.extend(what.take().map(|what| Violation { checker, key: String::new(), what }));
    }
    if let Some(what) = world.broken.take() {
        violations.insert(0, Violation { checker: "run", key: String::new(), what });
    }
    violations
}

/// Runs a plan to its end and checks what the clients saw.
pub fn run(options: RunOptions) -> RunReport {
    run_with_knobs(options, KnobChoice::of(options.seed))
}

/// Overrides for the knobs whose tiny values cause errors or delays that a profile forbids.
fn restricted_knobs(profile: Profile) -> String {
    let (has_faults, mut overrides) = (profile.health() == Health::Faults, Vec::new());
    // `UNKNOWN` is the right reply once the owners have forgotten a batch.
    if !has_faults {
        overrides.push("REMEMBERED_BATCHES=real");
    }
    if profile.has_apps() {
        // Their small tables cannot serve in time if each transaction is a large change.
        overrides.push("LONG_RUN_COMMANDS=real");
    } else if profile == Profile::BatchesHealthy {
        // The sweep removes one page with each batch. With pages of a few bytes it misses its deadline.
        overrides.push("SCRUB_RECORDS=8-32,SCRUB_BYTES=2048-8192");
    } else if profile.has_batches() {
        // Their collections can have a thousand tiny pages. With a round trip for each, none is copied or repaired in time.
        overrides.push("REBUILD_RECORDS=8-32,EXCHANGE_BYTES=2048-8192,REPORTED_RECORDS=8-32,COLD_PAGES=8-32");
        overrides.push("EXCHANGE_KEYS=8-32");
    }
    overrides.join(",")
}

/// Like [`run`], with other knobs than those of the seed. The plan stays the same.
pub fn run_with_knobs(options: RunOptions, knobs: KnobChoice) -> RunReport {
    let knobs = knobs
        .overridden(&restricted_knobs(options.profile.base(options.seed)))
        .expect("a valid list")
        .apply();
    let RunOptions { profile, seed, bug, operations, trace } = options;
    let mut plan = RunPlan::new(profile, seed, bug);
    if !KnobChoice::of(seed).is_real() {
        plan.crowd_slots();
    }
    if operations > plan.operations {
        plan.operations = operations;
        // Much of the simulated work does not depend on the clients. With more clients, the run does more operations
        // for the same work.
        plan.clients *= CROWD;
    }
    let report = run_plan(plan, trace);
    RunReport { profile, requested_operations: operations, knobs: knobs.tiny(), ..report }
}

/// Runs the plan of a seed, which a test may have changed. This alone makes no knob tiny.
pub fn run_plan(plan: RunPlan, trace: bool) -> RunReport {
    let RunPlan { profile, seed, bug, .. } = plan;
    let mut probes = Probes::new(&plan);
    let mut world = World::new(plan, trace);
    // An assertion that fails in core or store counts as a violation.
    let ran = catch_unwind(AssertUnwindSafe(|| play(&mut world, &mut probes)));
    if let Err(panic) = ran {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or(panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        let earlier = world.broken.take().map_or(String::new(), |what| format!(", after: {what}"));
        world.broken = Some(format!("panic: {}{earlier}", text.unwrap_or_default()));
    }
    let mut violations = judge(&mut world);
    violations.append(&mut probes.violations);
    RunReport {
        profile,
        seed,
        bug,
        requested_operations: 0,
        knobs: BTreeMap::new(),
        servers: world.servers.len(),
        operations: world.stats.operations,
        outcomes: world.stats.outcomes,
        faults: world.stats.faults,
        syncs_failed: world.stats.syncs_failed,
        epochs: world.stats.epochs,
        frames: world.stats.frames,
        batches: world.stats.batches,
        large_frames: world.stats.large_frames,
        fast_replies: world.servers.iter().map(|server| server.fast_replies).sum(),
        attached: [0, 1].map(|at| world.servers.iter().map(|server| server.attached()[at]).sum()),
        declined_offers: world.stats.declined_offers,
        read_repairs: world.stats.read_repairs,
        repeats: world.stats.repeats,
        hints: world.stats.hints,
        hints_refused: world.servers.iter().map(SimServer::hints_refused).sum(),
        collected: world.stats.collected,
        rounds: world.stats.rounds,
        downs: world.verdicts.iter().filter(|logged| logged.verdict == Verdict::Down).count() as u64,
        evicted: world.stats.evicted,
        changes: world.feeds.all.iter().map(|it| it.changes).sum(),
        local_reads: world.leases.reads,
        amnesia: world.stats.amnesia,
        probes: probes.stats,
        simulated_us: world.queue.now_us(),
        hash: world.trace.hash(),
        violations,
        text: world.trace.take_text(),
    }
}
