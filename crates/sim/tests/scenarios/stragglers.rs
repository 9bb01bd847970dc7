//! One of six servers is short of CPU, or has a slow disk or slow links, but too little to miss a ping by much.

use super::{Lab, QUORUM, changes::append, plain};
use clockwise_core::{
    bug::Bug,
    protocol::request::{Basis, Op},
};
use clockwise_sim::{client::ClientAnswer, profile::RunPlan, server::ProcessState};
use std::collections::BTreeMap;

const SERVERS: usize = 6;
/// Shares no factor with the number of servers or of kinds, so each key gets all requests through all servers.
const KEYS: u64 = 61;
/// In this time a straggler is found, in milliseconds.
const NOTICED_MS: u64 = 1_750;
/// A straggler is avoided for 5 s after its last bad window, which is judged 0.5 s later at most.
const RECOVERED_MS: u64 = 5_750;
const KINDS: [&str; 3] = ["GET", "SET", "change"];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fault {
    /// The process stands still for 30 ms of every 100, as under a CPU quota.
    Cpu,
    /// A sync takes 30 ms.
    Disk,
    /// A round trip takes 50 ms.
    Network,
}

struct Scene {
    lab: Lab,
    /// So many servers, from the first on, are short of CPU.
    throttled: usize,
    /// Each set of stragglers that there has been, in order.
    verdicts: Vec<Vec<usize>>,
}

impl Scene {
    fn new(plan: RunPlan) -> Scene {
        let mut lab = Lab::planned(plan);
        lab.wait_ms(4_000);
        Scene { lab, throttled: 0, verdicts: vec![vec![]] }
    }

    /// From now on exactly the first `count` servers have the fault.
    fn set(&mut self, fault: Fault, count: usize) {
        match fault {
            Fault::Cpu => self.throttled = count,
            Fault::Disk => {
                for (index, server) in self.lab.world.servers.iter_mut().enumerate() {
                    server.disk_slowness = if index < count { 100 } else { 1 };
                }
            }
            Fault::Network => self.delay_links(|from, to| from.min(to) < count),
        }
    }

    fn delay_links(&mut self, is_slow: impl Fn(usize, usize) -> bool) {
        for (from, to) in (0..SERVERS).flat_map(|from| (0..SERVERS).map(move |to| (from, to))) {
            self.lab.world.network.slow(from, to, if is_slow(from, to) { 125 } else { 1 });
        }
    }

    /// Pauses or resumes the throttled servers, and notes who is a straggler.
    fn each_10_ms(&mut self) {
        let world = &mut self.lab.world;
        for server in 0..SERVERS {
            match server < self.throttled && world.queue.now_us() % 100_000 < 30_000 {
                true => world.servers[server].state = ProcessState::Paused,
                false => world.resume(server),
            }
        }
        let straggles = |server: &usize| world.servers[server - 1].stats().any(|stats| stats.is_unfit);
        self.verdicts.push((1..=SERVERS).filter(straggles).collect());
        self.verdicts.dedup();
    }

    /// Sends a request every 2 ms, through all servers in turn. Returns the p99 of each kind for the clients of all servers but the
    /// first, in microseconds.
    fn load(&mut self, for_ms: u64) -> [u64; 3] {
        let (mut open, mut took) = (BTreeMap::new(), [(); 3].map(|()| Vec::new()));
        let mut passed_us = 0;
        while passed_us < for_ms * 1_000 || !open.is_empty() {
            if passed_us % 10_000 == 0 {
                self.each_10_ms();
            }
            if passed_us % 2_000 == 0 && passed_us < for_ms * 1_000 {
                let turn = passed_us / 2_000;
                let (kind, server) = (turn as usize % 3, 1 + turn as usize / 3 % SERVERS);
                self.lab.use_key(&format!("{}:{}", ["page", "page", "counter"][kind], turn % KEYS));
                let op = [Op::Get, plain(), append()][kind].clone();
                open.insert(self.lab.send(server, op, QUORUM, None), (kind, server, passed_us));
            }
            self.lab.world.run_for(100);
            passed_us += 100;
            for (number, answer) in std::mem::take(&mut self.lab.world.inbox) {
                assert!(is_done(&answer), "{answer:?}");
                let (kind, server, began_us) = open.remove(&number).unwrap();
                took[kind].extend((server != 1).then_some(passed_us - began_us));
            }
        }
        took.map(|mut took| {
            took.sort_unstable();
            took[took.len() * 99 / 100]
        })
    }

    /// How many attached proposals the first server has made.
    fn proposed(&self) -> u64 {
        self.lab.world.servers[0].stats().map(|stats| stats.attached.sent).sum()
    }
}

fn is_done(answer: &ClientAnswer) -> bool {
    matches!(answer, ClientAnswer::Written { .. } | ClientAnswer::Read { .. } | ClientAnswer::Changed(_))
}

fn quiet() -> RunPlan {
    RunPlan::quiet(SERVERS, Bug::None)
}

fn is_avoided_until_it_is_well(fault: Fault, plan: RunPlan) {
    let mut scene = Scene::new(plan);
    let healthy = scene.load(1_500);
    scene.set(fault, 1);
    let unnoticed = scene.load(NOTICED_MS);
    let proposed = scene.proposed();
    // Longer than the first hold.
    let avoided = scene.load(6_000);
    println!("{fault:?}, p99 of {KINDS:?} in µs: {healthy:?}, at first {unnoticed:?}, then {avoided:?}");
    assert!(unnoticed[2] > 3 * healthy[2], "the fault must matter");
    for (kind, name) in KINDS.iter().enumerate() {
        assert!(2 * avoided[kind] <= 3 * healthy[kind], "{name}");
    }
    assert_eq!(scene.proposed(), proposed, "it proposes nothing, not even for its own clients");
    scene.set(fault, 0);
    scene.load(RECOVERED_MS + 500);
    assert_eq!(scene.verdicts, [vec![], vec![1], vec![]]);
    assert!(scene.proposed() > proposed, "it proposes again");
}

#[test]
fn a_server_that_is_short_of_cpu_is_avoided() {
    is_avoided_until_it_is_well(Fault::Cpu, quiet());
}

#[test]
fn a_server_with_a_slow_disk_is_avoided() {
    is_avoided_until_it_is_well(Fault::Disk, quiet());
}

#[test]
fn a_server_with_slow_links_is_avoided_by_all_shards() {
    is_avoided_until_it_is_well(Fault::Network, RunPlan { shards: vec![2, 1, 4, 2, 1, 1], ..quiet() });
}

#[test]
fn where_all_are_equally_slow_none_is_avoided() {
    for fault in [Fault::Cpu, Fault::Disk, Fault::Network] {
        let mut scene = Scene::new(quiet());
        scene.set(fault, SERVERS);
        scene.load(2 * NOTICED_MS);
        assert_eq!(scene.verdicts, [Vec::<usize>::new()], "{fault:?}");
    }
}

#[test]
fn a_server_is_compared_only_with_its_data_centre() {
    let mut scene = Scene::new(RunPlan { places: 3, ..quiet() });
    // The first data centre is far from the other two.
    scene.delay_links(|from, to| (from % 3 == 0) != (to % 3 == 0));
    scene.load(2 * NOTICED_MS);
    scene.set(Fault::Disk, 1);
    scene.load(NOTICED_MS);
    assert_eq!(scene.verdicts, [vec![], vec![1]]);
}

#[test]
fn a_straggler_does_not_propose_the_delete_of_a_contended_key() {
    let mut scene = Scene::new(quiet());
    let is_its_key = |key: &u64| {
        scene.lab.use_key(&format!("lock:{key}"));
        scene.lab.ask(2, append(), QUORUM, None);
        scene.proposed() > 0
    };
    let key = (0..KEYS).find(is_its_key).unwrap();
    scene.set(Fault::Network, 1);
    scene.load(NOTICED_MS);
    let lab = &mut scene.lab;
    lab.use_key(&format!("lock:{key}"));
    for server in 1..=SERVERS {
        let delete = lab.send(server, Op::Delete { basis: Basis::Plain }, QUORUM, None);
        // Time for one round trip to the straggler, but not for two.
        for _ in 0..16 {
            lab.send(2, append(), QUORUM, None);
            lab.wait_ms(5);
        }
        let answers = std::mem::take(&mut lab.world.inbox);
        assert!(answers.iter().any(|(number, _)| *number == delete), "through s{server}");
        assert!(answers.iter().all(|(_, answer)| is_done(answer)), "{answers:?}");
    }
}
