//! One run: it starts servers, proxy and clients, injects faults, ends them, reads all keys, runs the checkers and
//! writes the report.

use super::{
    between::Between,
    clients::{self, OWNERS, World},
    clocks::Clocks,
    disks::SmallDisk,
    faults::Faults,
    finale,
    harness::{FRONT, TestCluster},
    namespaces::Namespaces,
    proxy::Proxy,
    recorder::{Recorded, Recorder},
    several_keys::SlotClients,
};
use clockwise_admin::{
    Credentials,
    change::{self, ChangeRequest},
    client::Client,
    error::Error,
    members::Members,
    view::Identified,
};
use clockwise_core::placement::layout::{Layout, Placement};
use clockwise_sim::{
    checkers,
    history::{End, History},
    random::{span, stream},
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    fmt::Write,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

const SERVERS: usize = 5;
const CLIENTS: usize = 20;
/// Shards of each server.
const SHARDS: u16 = 2;
/// Longest pause between two faults, in milliseconds.
const GAP_MS: u64 = 1_500;
/// Servers with small disks, where they can be mounted.
const SMALL_DISKS: [usize; 2] = [3, 4];
/// How often the servers are asked how many hints they have delivered.
const LOOK: Duration = Duration::from_secs(1);

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    pub seed: u64,
    /// How long there are faults.
    pub faulty: Duration,
    /// Packet filters in network namespaces instead of the proxy.
    pub namespaces: bool,
    /// Hashed virtual nodes, as a cluster of release 0.3 has them.
    pub is_hashed: bool,
}

/// The result of a run.
#[derive(Debug)]
pub struct Done {
    pub history: History,
    pub violations: Vec<String>,
    /// Operations that a server answered or may have executed.
    pub operations: u64,
    pub report: String,
}

/// A run in progress.
#[derive(Debug)]
pub struct Run {
    plan: Plan,
    world: Arc<World>,
    faults: Faults,
    /// The hints that each process has delivered, as last reported.
    delivered: BTreeMap<(usize, u64), u64>,
    skipped: Vec<String>,
}

impl Run {
    /// Starts the servers and initialises the cluster. The error says why that is not possible here.
    pub fn new(plan: Plan) -> Result<Run, String> {
        let mut flags = vec!["--memory", "40MiB"];
        flags.extend(Faults::flags());
        if !plan.namespaces {
            flags.extend(["--advertise-host", FRONT]);
        }
        let mut cluster = TestCluster::planned(SERVERS, SHARDS, &flags);
        let between = match plan.namespaces {
            false => Between::Proxy(Proxy::start(&cluster, plan.seed).map_err(|error| error.to_string())?),
            true => {
                let namespaces = Namespaces::new(SERVERS)?;
                cluster.ports.hosts.clone_from(&namespaces.hosts);
                cluster.namespaces.clone_from(&namespaces.names);
                Between::Namespaces(namespaces)
            }
        };
        let (mut disks, mut skipped) = (BTreeMap::new(), Vec::new());
        for server in SMALL_DISKS {
            match SmallDisk::mount(&cluster.data(server)) {
                Ok(disk) => drop(disks.insert(server, disk)),
                Err(why) => skipped.push(format!("no full disks: nothing can be mounted here ({why})")),
            }
        }
        skipped.dedup();
        let clocks = Clocks::new(cluster.folder.path(), SERVERS);
        if let Ok(clocks) = &clocks {
            cluster.environment = (0..SERVERS).map(|server| clocks.environment(server)).collect();
        }
        let clocks = clocks.map_err(|why| skipped.push(format!("no skewed clocks: {why}"))).ok();
        skipped.iter().for_each(|why| crate::harness::skipped("chaos", why));
        (0..SERVERS).for_each(|server| cluster.start(server, &[]));
        cluster.init();
        if plan.is_hashed {
            hash_virtual_nodes(&cluster).map_err(|error| error.message)?;
        }
        let faults = Faults::new(cluster, between, disks, clocks, stream(plan.seed, "faults", 0));
        let cluster = &faults.cluster;
        let world = Arc::new(World {
            recorder: Recorder::new(plan.seed, usize::from(OWNERS)),
            layout: layout(cluster),
            servers: (0..SERVERS).map(|server| cluster.cluster(server)).collect(),
            process_numbers: Arc::clone(&faults.process_numbers),
            stop: AtomicBool::new(false),
            seed: plan.seed,
        });
        Ok(Run { plan, world, faults, delivered: BTreeMap::new(), skipped })
    }

    /// The ports of the servers for plain clients.
    pub fn plain_ports(&self) -> Vec<SocketAddr> {
        (0..SERVERS).map(|server| self.faults.cluster.plain(server)).collect()
    }

    /// How many faults of each kind there were.
    pub fn faults(&self) -> &BTreeMap<&'static str, u64> {
        &self.faults.counts
    }

    /// Injects faults for the planned time, then ends them all.
    pub fn disturb(&mut self) {
        let mut rng = stream(self.plan.seed, "gaps", 0);
        let began = Instant::now();
        let (mut next, mut look) = (began + Duration::from_secs(1), began);
        while began.elapsed() < self.plan.faulty {
            std::thread::sleep(Duration::from_millis(20));
            self.faults.tick();
            if Instant::now() >= next {
                self.faults.begin(self.plan.faulty.saturating_sub(began.elapsed()));
                next = Instant::now() + Duration::from_millis(span(&mut rng, 100, GAP_MS));
            }
            if look.elapsed() >= LOOK {
                look = Instant::now();
                self.look();
            }
        }
        self.faults.heal();
    }

    /// Performs the run.
    pub fn play(mut self) -> Done {
        let slot_clients = SlotClients::start(&self.world, &self.plain_ports());
        let clients = clients::start(&self.world, CLIENTS);
        self.disturb();
        self.world.stop.store(true, SeqCst);
        for client in clients {
            client.join().expect("a client does not panic");
        }
        let slot_history = slot_clients.join();
        let healed = Instant::now();
        let converged = finale::await_convergence(&self.faults.cluster, healed);
        let took = healed.elapsed();
        self.look();
        let finals = finale::read_all(&self.faults.cluster, &self.world.recorder);
        let (of_slots, slot_figures) = slot_history.judge(self.plan.faulty);
        self.faults.tick();
        let recorded = self.world.recorder.finish(finals);
        let mut violations = self.violations(&recorded);
        violations.extend(of_slots);
        if let Err(why) = converged {
            violations.push(format!("[run] not healed within {took:?}: {why}"));
        }
        let report = self.report(&recorded, slot_figures, took, violations.len());
        let operations = outcomes(&recorded.history).iter().sum();
        Done { history: recorded.history, violations, operations, report }
    }

    /// Asks the servers that run how many hints they have delivered.
    fn look(&mut self) {
        for server in self.faults.running() {
            let process_number = self.world.process_numbers[server].load(SeqCst);
            let address = self.world.servers[server].to_string();
            let status: Option<Value> = Client::connect(&address, None, Duration::from_millis(300))
                .and_then(|mut client| client.json(&[b"CW.STATUS"]))
                .ok();
            let Some(status) = status else { continue };
            let delivered = crate::harness::sum(&status, "hints_delivered");
            self.delivered.insert((server, process_number), delivered);
        }
    }

    fn violations(&self, recorded: &Recorded) -> Vec<String> {
        let found = checkers::check(&recorded.history);
        let mut violations: Vec<String> = found
            .iter()
            .map(|violation| format!("[{}] {}: {}", violation.checker, violation.key, violation.what))
            .collect();
        violations.extend(recorded.wrong.iter().map(|what| format!("[run] {what}")));
        violations.extend(self.faults.died.iter().map(|what| format!("[run] {what}")));
        for server in 0..SERVERS {
            let log = self.faults.cluster.log(server);
            if log.contains("panicked") {
                violations.push(format!("[run] server {server} panicked:\n{log}"));
            }
        }
        violations
    }

    fn report(&self, recorded: &Recorded, slot_figures: String, took: Duration, violations: usize) -> String {
        let mut text = String::new();
        let [done, rejected, unknown] = outcomes(&recorded.history);
        let faults: u64 = self.faults.counts.values().sum();
        let line = |text: &mut String, name: &str, value: String| {
            writeln!(text, "{name:<12} {value}").expect("writing to a string cannot fail");
        };
        let plan = &self.plan;
        line(
            &mut text,
            "chaos",
            format!(
                "seed {}, {} s of faults, {SERVERS} servers, N = {OWNERS}",
                plan.seed,
                plan.faulty.as_secs()
            ),
        );
        line(
            &mut text,
            "operations",
            format!(
                "{done} done, {rejected} rejected, {unknown} unknown, {} keys",
                recorded.history.finals.len()
            ),
        );
        line(&mut text, "answers", format!("{:?}, {} GETs without a name", recorded.codes, recorded.unnamed));
        line(&mut text, "many keys", slot_figures);
        line(&mut text, "faults", format!("{faults}: {:?}", self.faults.counts));
        line(&mut text, "between", self.faults.between.figures());
        let hints: u64 = self.delivered.values().sum();
        line(&mut text, "hints", format!("at least {hints} delivered, 0 left"));
        line(&mut text, "converged", format!("{:.1} s after healing", took.as_secs_f64()));
        line(&mut text, "violations", violations.to_string());
        self.skipped.iter().for_each(|why| line(&mut text, "skipped", why.clone()));
        text
    }
}

/// Operations that were done, rejected, and unknown.
fn outcomes(history: &History) -> [u64; 3] {
    let mut outcomes = [0; 3];
    for operation in &history.operations {
        match operation.end {
            End::Read(_) | End::Written(_) | End::Changed(_) => outcomes[0] += 1,
            End::Rejected | End::Failed => outcomes[1] += 1,
            End::Unknown | End::Open => outcomes[2] += 1,
            End::Refused => {}
        }
    }
    outcomes
}

/// The command line makes no such layout.
fn hash_virtual_nodes(cluster: &TestCluster) -> Result<(), Error> {
    let mut members = Members::of(&cluster.cluster(0).to_string(), Credentials::default())?;
    let request = ChangeRequest { placement: Some(Placement::Hashed), ..ChangeRequest::default() };
    let target = change::plan(&members, &request)?.target;
    change::propose::begin(&mut members, &target)?;
    change::follow(&mut members, Some(&target.spec), |_| Ok(()))
}

/// The layout of the cluster. The member number of each server must be its index plus one.
fn layout(cluster: &TestCluster) -> Layout {
    let address = cluster.cluster(0).to_string();
    let mut client = Client::connect(&address, None, Duration::from_secs(2)).expect("it answers");
    let identified: Identified = client.json(&[b"CW.IDENTIFY"]).expect("it says who it is");
    let bytes = hex::decode(identified.layout.expect("it has a layout")).expect("hex digits");
    let layout = Layout::decode(bytes.into()).expect("the layout of this version");
    for (server, member) in layout.spec().members.iter().enumerate() {
        let port = cluster.peer(server).port().to_string();
        assert!(member.number.0 as usize == server + 1 && member.addresses.peer.ends_with(&port));
    }
    layout
}
