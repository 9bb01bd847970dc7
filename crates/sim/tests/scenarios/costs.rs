//! What each kind of write costs: messages, sequential round trips and syncs, and logged bytes.
//!
//! One client sends the write again and again, at the best of three servers. Sequential steps are counted in virtual time, in a cluster
//! in which only that kind of step is slow.

use clockwise_core::{
    bug::Bug,
    protocol::request::Level,
    records::{key::Namespace, slot::Slot},
};
use clockwise_sim::{
    Profile,
    probes::{Calls, ProbeTarget},
    profile::RunPlan,
    server::Stop,
    trace::Trace,
    world::World,
};
use fastrand::Rng;

/// The page whose table must have exactly the counted figures.
const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/internals/write-costs.md");
/// A slow step. It is much longer than a read from the disk, and shorter than any timeout.
const STEP_US: u64 = 20_000;
const WRITES: usize = 11;
/// Messages that idle servers send too.
const BACKGROUND: [&str; 4] = ["} Ping", "} Pong", "} Gossip", "} Straggler"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Setting {
    Sharded,
    Namespace,
    OwnerDown,
}

/// In commands, `#` stands for a number that differs each time, and `$` for 100 bytes.
struct Kind {
    name: &'static str,
    /// A command, the arguments to append to it, and how often.
    fill: (&'static str, &'static str, usize),
    write: &'static str,
}

const ONE_VALUE: (&str, &str, usize) = ("SET {k}", " 0", 1);
const KINDS: [Kind; 9] = [
    Kind { name: "`SET`", fill: ONE_VALUE, write: "SET {k} $" },
    Kind { name: "`INCR`", fill: ONE_VALUE, write: "INCR {k}" },
    Kind { name: "`MULTI`, two keys", fill: ONE_VALUE, write: "MULTI; INCR {k}; INCR {k}b; EXEC" },
    Kind { name: "script, one key", fill: ONE_VALUE, write: "EVAL return(redis.call('INCR',KEYS[1])) 1 {k}" },
    Kind { name: "`HSET`, 50 fields", fill: ("HSET {k}", " # $", 50), write: "HSET {k} 7 $" },
    Kind {
        name: "`ZADD`, 5,000 members",
        fill: ("ZADD {k}", " # member#", 5_000),
        write: "ZADD {k} #00 member7",
    },
    Kind { name: "`XADD`", fill: ("XADD {k} *", " field $", 1), write: "XADD {k} * field $" },
    Kind { name: "`SETBIT`, 10 KB", fill: ("SETBIT {k} 80000", " 1", 1), write: "SETBIT {k} #000 1" },
    Kind {
        name: "`MULTI`, reads 10 KB",
        fill: ("SETBIT {k} 80000", " 1", 1),
        write: "MULTI; GET {k}; INCR {k}b; EXEC",
    },
];

fn expand(template: &str, number: usize) -> String {
    template.replace('#', &number.to_string()).replace('$', &format!("{number:0100}"))
}

struct Meter {
    world: World,
    calls: Calls,
    target: ProbeTarget,
}

impl Meter {
    fn new(setting: Setting, trip_us: u64, sync_us: u64) -> Meter {
        let mut plan = RunPlan {
            profile: Profile::NamespacesThree,
            sync_us: (sync_us, sync_us),
            ..RunPlan::quiet(3, Bug::None)
        };
        plan.style.delay_low_us = trip_us / 2;
        plan.style.delay_high_us = trip_us / 2;
        let mut world = World::new(plan, false);
        world.run_for(6_000_000);
        let slot = Slot::of(b"k");
        let owners = Vec::from_iter(world.record.layout().owners(slot).iter().map(|it| it.0 as usize - 1));
        if setting == Setting::OwnerDown {
            world.stop_server(owners[2], Stop::Kill);
            world.run_for(1_000_000);
        }
        let namespace = if setting == Setting::Sharded { None } else { Namespace::new(1, slot.number()) };
        let target = ProbeTarget { server: owners[0], namespace, level: Level::SLOPPY, slots: (slot, slot) };
        Meter { world, calls: Calls::new(Rng::with_seed(1)), target }
    }

    /// Returns the time until the reply.
    fn send(&mut self, commands: &str) -> u64 {
        let call = self.calls.send(&mut self.world, self.target, commands);
        while !self.calls.replies.contains_key(&call) {
            assert!(self.calls.step(&mut self.world), "{:?}", self.world.broken);
        }
        let replies = &self.calls.replies[&call];
        assert!(replies.iter().all(|it| it.is_done()), "{commands:.40}: {:?}", replies[0].reply);
        replies[0].ended_us - replies[0].began_us
    }

    fn logged_bytes(&self) -> u64 {
        let units = self.world.servers.iter().flat_map(|it| &it.process).flat_map(|it| &it.units);
        units.map(|unit| unit.store.engine.stats().logged_bytes).sum()
    }

    /// The median number of slow steps of a write, and the means of its messages and its bytes.
    fn count(mut self, kind: &Kind) -> (u64, f64, f64) {
        let (command, arguments, times) = kind.fill;
        self.send(&(command.to_owned() + &String::from_iter((0..times).map(|at| expand(arguments, at)))));
        self.send(&expand(kind.write, 20));
        self.world.run_for(5 * STEP_US);
        self.world.trace = Trace::new(true);
        self.world.syncs_on_demand = true;
        let before = self.logged_bytes();
        let mut times_us = Vec::from_iter((21..).take(WRITES).map(|at| self.send(&expand(kind.write, at))));
        times_us.sort_unstable();
        self.world.syncs_on_demand = false;
        self.world.run_for(5 * STEP_US);
        let lines = self.world.trace.take_text();
        assert!(!lines.iter().any(|line| line.contains("} Forward")), "the client is at the proposer");
        let is_message =
            |line: &&String| line.contains(" -> s") && !BACKGROUND.iter().any(|it| line.contains(it));
        let messages = lines.iter().filter(is_message).count() as f64;
        let bytes = (self.logged_bytes() - before) as f64;
        ((times_us[WRITES / 2] + STEP_US / 2) / STEP_US, messages / WRITES as f64, bytes / WRITES as f64)
    }
}

#[test]
fn writes_cost_what_the_manual_says() {
    let mut table = String::new();
    for (setting, name, kinds) in [
        (Setting::Sharded, "sharded", &KINDS[..]),
        (Setting::Namespace, "namespace", &KINDS[..]),
        (Setting::OwnerDown, "namespace, one owner down", &KINDS[..1]),
    ] {
        for kind in kinds {
            let (trips, messages, bytes) = Meter::new(setting, STEP_US, 10).count(kind);
            let (syncs, ..) = Meter::new(setting, 10, STEP_US).count(kind);
            table += &format!(
                "| {name} | {} | {messages:.0} | {trips} | {syncs} | {:.1} |\n",
                kind.name,
                bytes / 1e3
            );
        }
    }
    assert!(
        std::fs::read_to_string(PAGE).unwrap().contains(&table),
        "the table in {PAGE} should be:\n{table}"
    );
}

/// Rule R80.
#[test]
fn a_read_does_not_wait_for_the_sync_of_an_unrelated_write() {
    let mut meter = Meter::new(Setting::Namespace, 100, STEP_US);
    meter.send("SET a 1; HSET b c 1");
    for read in ["GET a", "GET a; HGET b c", "MGET a d"] {
        meter.world.run_for(10 * STEP_US);
        meter.calls.send(&mut meter.world, meter.target, "SET x 1");
        assert!(meter.send(read) < STEP_US / 2, "{read}");
    }
}

/// Rule R81.
#[test]
fn the_batches_of_a_busy_key_have_deltas() {
    let mut meter = Meter::new(Setting::Sharded, 1_000, 10);
    meter.send("SETBIT {k} 80000 1");
    meter.world.trace = Trace::new(true);
    (0..3).for_each(|_| _ = meter.calls.send(&mut meter.world, meter.target, "APPEND {k} x"));
    meter.send("APPEND {k} y");
    let mut batches = meter.world.trace.take_text();
    batches.retain(|line| line.contains("writes: ["));
    assert!(!batches.is_empty() && batches.iter().all(|it| it.contains("deltas: [0]")), "{batches:?}");
}
