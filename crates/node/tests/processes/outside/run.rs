//! One run: it starts servers, proxy and clients, plays the schedule of faults, and reads every key in the end.

use super::{
    clients::{self, TEAMS, Team},
    connection::Key,
    history::History,
    judge::Judge,
    operator::{Operator, PARTS},
    record::Record,
    schedule::{CALM, Menu, Schedule},
    stand_ins,
    world::World,
};
use crate::{
    chaos::{Between, FaultKind, Faults, Proxy, sum},
    clocks::Clocks,
    harness::{FRONT, TestCluster, eventually, skipped},
};
use clockwise_admin::client::Client;
use clockwise_sim::random::stream;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

const SHARDS: u16 = 2;
/// If a command takes longer, a server may have stalled. The others pass it over after 500 ms.
const SLOW: Duration = Duration::from_millis(400);
/// Longer than a request lasts, and than the age of the counts that a server publishes.
const SETTLE: Duration = Duration::from_secs(2);
/// How long the servers may take to deliver their hints, and to answer the last reads.
const LIMIT: Duration = Duration::from_secs(120);

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub servers: usize,
    /// The settings of all servers.
    pub flags: &'static [&'static str],
    /// Whether the promises of strict levels are demanded, or those of sloppy ones.
    pub is_strict: bool,
    pub menu: Menu,
    pub length: Duration,
    pub seed: u64,
}

/// Stops the clients also if the schedule panics, so that the test ends.
pub struct Ending<'a>(pub &'a World);

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.0.end();
    }
}

/// Performs a run.
pub fn play(plan: Plan) -> Record {
    let mut faults = start(plan);
    let world = World::new(&faults.cluster, faults.present());
    let mut operator = Operator::new(plan.servers, stream(plan.seed, "operator", 0));
    let teams = TEAMS.map(|(workload, _, beat_ms)| Team::new(workload, beat_ms));
    let without_stand_ins = thread::scope(|scope| {
        let (world, ending) = (&world, Ending(&world));
        let watcher = scope.spawn(move || if plan.is_strict { Vec::new() } else { stand_ins::watch(world) });
        for (team, (workload, members, _)) in teams.iter().zip(TEAMS) {
            for member in 0..members {
                let rng = stream(plan.seed, &format!("{workload:?}"), member as u64);
                scope.spawn(move || clients::play(world, team, member, rng));
            }
        }
        let rng = stream(plan.seed, "schedule", 0);
        let mut schedule =
            Schedule { world, faults: &mut faults, operator: &mut operator, menu: plan.menu, rng };
        schedule.play(plan.length);
        schedule.missing().iter().for_each(|kind| world.complain(format!("[run] never: {}", kind.name())));
        drop(ending);
        watcher.join().expect("it does not panic")
    });
    for part in PARTS.iter().filter(|part| plan.menu.changes_layout && !operator.counts.contains_key(*part)) {
        world.complain(format!("[run] never: {part}. {}", operator.last_output));
    }
    let mut histories: Vec<History> = teams.into_iter().flat_map(Team::into_histories).collect();
    await_hints(&faults);
    read_all(&faults, &mut histories);
    faults.tick();
    faults.died.iter().for_each(|what| world.complain(format!("[run] {what}")));
    let logs = (0..faults.cluster.servers.len()).map(|server| faults.cluster.log(server));
    logs.filter(|log| log.contains("panicked"))
        .for_each(|log| world.complain(format!("[run] a panic:\n{log}")));
    let operations = histories.iter().flat_map(|history| &history.operations);
    let troubled = operations.filter(|it| !it.is_done() || it.ended - it.sent > SLOW).map(|it| it.sent);
    let calm_until = troubled.fold(CALM, Duration::min);
    Record {
        plan,
        judge: Judge { is_strict: plan.is_strict, without_stand_ins, calm_until },
        histories,
        faults: faults.counts.clone().into_iter().chain(operator.counts).collect(),
        errors: world.errors.into_inner().unwrap(),
        complaints: world.complaints.into_inner().unwrap(),
        events: world.events.into_inner().unwrap(),
    }
}

/// Starts a cluster behind a proxy, with a free place for a server that joins.
pub fn start(plan: Plan) -> Faults {
    let flags = ["--memory", "40MiB", "--weight", "1", "--advertise-host", FRONT];
    let flags = [&flags[..], &Faults::flags(), plan.flags].concat();
    let mut cluster = TestCluster::planned(plan.servers + 1, SHARDS, &flags);
    let proxy = Proxy::start(&cluster, plan.seed).expect("the proxy can listen");
    let clocks = plan
        .menu
        .required
        .contains(&FaultKind::Skew)
        .then(|| Clocks::new(cluster.folder.path(), plan.servers + 1));
    let clocks = clocks.and_then(|clocks| clocks.map_err(|why| skipped("wrong clocks", &why)).ok());
    if let Some(clocks) = &clocks {
        cluster.environment = (0..=plan.servers).map(|server| clocks.environment(server)).collect();
    }
    cluster.servers.pop();
    (0..plan.servers).for_each(|server| cluster.start(server, &[]));
    cluster.init();
    cluster.servers.push(None);
    Faults::new(cluster, Between::Proxy(proxy), BTreeMap::new(), clocks, stream(plan.seed, "faults", 0))
}

/// Waits until every write that stand-ins took has reached the owners.
fn await_hints(faults: &Faults) {
    faults.cluster.wait_until_ready();
    thread::sleep(SETTLE);
    for server in faults.present() {
        let address = faults.cluster.cluster(server).to_string();
        eventually("all hints are delivered", LIMIT, || {
            thread::sleep(Duration::from_millis(50));
            let client = Client::connect(&address, None, Duration::from_secs(2));
            let status = client.and_then(|mut client| client.json::<Value>(&[b"CW.STATUS"]));
            status.is_ok_and(|status| sum(&status, "hints") == 0)
        });
    }
}

/// Reads every key from all its owners.
fn read_all(faults: &Faults, histories: &mut [History]) {
    let mut pipe = faults.cluster.pipe(faults.running()[0]);
    pipe.call(&[b"CW.SESSION", b"R", b"all", b"LEVEL", b"STRICT"]).unwrap();
    for history in histories {
        let began = Instant::now();
        history.last = loop {
            let read = Key::of(history).read();
            let reply = pipe.call(&read.iter().map(String::as_bytes).collect::<Vec<_>>()).unwrap();
            if let Some(value) = Key::of(history).decode(&reply) {
                break value;
            }
            assert!(began.elapsed() < LIMIT, "{} cannot be read: {:.200}", history.key, format!("{reply:?}"));
            thread::sleep(Duration::from_millis(50));
        };
    }
}
