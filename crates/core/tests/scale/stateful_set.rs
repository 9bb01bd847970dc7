//! Scalers whose provider is a StatefulSet. Scalers die at any moment, the API server refuses any request, and pods stay pending.

use super::{model::policy, world::TIMEOUT_MS};
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::scale::{
        Consent, Order, Resource, ResourceLoad, ScaleReport, ScaledServer, Scaler, Task, Trouble, Usage, View,
    },
};
use std::collections::BTreeSet;

const MOST: u16 = 5;
const HIGH: u32 = 2_100;
const LOW: u32 = 600;

#[derive(Clone, Copy, Debug, Default)]
struct Pod {
    /// From when its server waits to be added.
    runs_ms: u64,
    /// Its server has left the cluster, and does not start again.
    has_left: bool,
    is_claim_deleted: bool,
}

struct Member {
    number: u32,
    scaler: Scaler,
    /// The last list that it got.
    provided: Vec<String>,
    /// As the others know it, a few seconds late.
    acts: bool,
    /// A stop that a slow API server delays: when it takes effect, its order, and its pods.
    stop: Option<(u64, u64, BTreeSet<usize>)>,
}

struct Cluster {
    now_ms: u64,
    demand: u32,
    random: fastrand::Rng,
    /// The share of requests that the API server refuses, in percent.
    refusals: u8,
    /// How long a stop takes.
    stop_ms: u64,
    /// Ordinals whose pods do not run, unless they are members.
    pending: BTreeSet<usize>,
    pods: Vec<Pod>,
    /// By ordinal.
    members: Vec<Member>,
    /// The number of members after the change, and when it ends.
    change: Option<(usize, u64)>,
    epoch: u32,
    troubles: Vec<Trouble>,
}

fn name(ordinal: usize) -> String {
    ordinal.to_string()
}

fn scaler(number: u32, now_ms: u64) -> Scaler {
    Scaler::new(MemberNumber(number), policy(3, MOST), Some(TIMEOUT_MS), now_ms)
}

impl Cluster {
    fn new(seed: u64, demand: u32) -> Cluster {
        let mut cluster = Cluster {
            now_ms: 0,
            demand,
            random: fastrand::Rng::with_seed(seed),
            refusals: 0,
            stop_ms: 0,
            pending: BTreeSet::new(),
            pods: vec![Pod::default(); 3],
            members: Vec::new(),
            change: Some((3, 0)),
            epoch: 0,
            troubles: Vec::new(),
        };
        cluster.finish_change();
        cluster
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.now_ms += 1_000;
            self.finish_change();
            for at in 0..self.members.len() {
                if self.now_ms.is_multiple_of(15_000) && !self.is_refused() {
                    self.members[at].provided = (self.members.len()..self.pods.len()).map(name).collect();
                }
                if let Some((_, order, ordinals)) =
                    self.members[at].stop.take_if(|stop| stop.0 <= self.now_ms)
                {
                    let result = self.stop(&ordinals);
                    self.members[at].scaler.stopped(order, result, self.now_ms);
                }
                let view = self.view(at);
                if let Some(order) = self.members[at].scaler.on_tick(&view, self.now_ms) {
                    self.obey(at, order);
                }
                let trouble = self.members[at].scaler.trouble(self.now_ms).map(|(it, _)| it.clone());
                self.troubles.extend(trouble.filter(|it| !self.troubles.contains(it)));
            }
            if self.now_ms.is_multiple_of(6_000) {
                self.members.iter_mut().for_each(|it| it.acts = it.scaler.acts());
            }
            let holders = &self.pods.get(..self.holders()).expect("a member has lost its pod");
            assert!(holders.iter().all(|pod| !pod.is_claim_deleted), "a member loses its volume");
        }
    }

    fn run_until(&mut self, is_reached: impl Fn(&Cluster) -> bool) {
        for _ in 0..3_000 {
            if is_reached(self) {
                return;
            }
            self.run(1);
        }
        panic!("not reached: {:?}", self.troubles);
    }

    fn restart(&mut self, at: usize) {
        let member = &mut self.members[at];
        (member.scaler, member.provided) = (scaler(member.number, self.now_ms), Vec::new());
        member.stop = None;
    }

    /// Members and pods.
    fn sizes(&self) -> (usize, usize) {
        (self.members.len(), self.pods.len())
    }

    fn holders(&self) -> usize {
        self.members.len().max(self.change.map_or(0, |(size, _)| size))
    }

    fn is_refused(&mut self) -> bool {
        self.random.u8(..100) < self.refusals
    }

    fn runs(&self, ordinal: usize) -> bool {
        let pod = self.pods.get(ordinal).filter(|_| !self.pending.contains(&ordinal));
        pod.is_some_and(|pod| pod.runs_ms <= self.now_ms && !pod.has_left)
    }

    fn view(&self, at: usize) -> View {
        let (count, cpu) = (self.members.len(), self.demand / self.members.len() as u32);
        let usage = |it| if it == Resource::Cpu { Usage { soon: cpu, peak: cpu } } else { Usage::default() };
        let server = |member: &Member| ScaledServer {
            number: MemberNumber(member.number),
            dc: 0,
            rack: 0,
            weight: 1,
            up: true,
            is_chosen: false,
            report: ScaleReport {
                load: Some(ResourceLoad::new(usage)),
                scales: true,
                paused: false,
                acts: member.acts,
            },
        };
        View {
            epoch: Epoch(self.epoch.into()),
            servers: self.members.iter().map(server).collect(),
            names: (0..count).map(name).collect(),
            replicas: 3,
            changing: self.change.is_some(),
            waiting: (self.holders()..self.pods.len()).filter(|it| self.runs(*it)).map(name).collect(),
            lost: (count..self.holders()).filter(|it| !self.runs(*it)).map(name).collect(),
            provided: Some(self.members[at].provided.clone()),
            ..View::default()
        }
    }

    fn obey(&mut self, at: usize, order: Order) {
        let (now_ms, count) = (self.now_ms, self.members.len());
        match order {
            Order::Start { order, more } => {
                let names = self.start(count + usize::from(more[0].servers));
                self.members[at].scaler.started(order, names, now_ms);
            }
            Order::Ask { order, server } => {
                let is_last = !self.is_refused() && server == name(self.pods.len() - 1);
                self.members[at].scaler.answered(order, if is_last { Consent::Yes } else { Consent::No });
            }
            Order::Stop { order, servers } => {
                let ordinals = servers.iter().map(|it| it.parse().expect("an ordinal")).collect();
                self.members[at].stop = Some((now_ms + self.stop_ms, order, ordinals));
            }
            Order::Add(names) => {
                let next = count..count + names.len();
                assert_eq!(names, Vec::from_iter(next.clone().map(name)), "the members get a gap");
                if self.change.is_none() && next.clone().all(|it| self.runs(it)) {
                    self.change = Some((next.end, now_ms + 40_000));
                }
            }
            Order::Remove(server) => {
                assert_eq!(server.0, self.members[count - 1].number, "the members get a gap");
                self.change.get_or_insert((count - 1, now_ms + 20_000));
            }
            Order::Abort => self.change = None,
            Order::GiveUp { .. } | Order::Relieve(_) => {}
        }
    }

    /// Like the real provider, this first completes a stop. The answer may be lost after the request has taken effect.
    fn start(&mut self, replicas: usize) -> Result<Vec<String>, ()> {
        if self.is_refused() {
            return Err(());
        }
        self.pods.truncate(self.pods.iter().position(|pod| pod.is_claim_deleted).unwrap_or(usize::MAX));
        while self.pods.len() < replicas {
            self.pods.push(Pod { runs_ms: self.now_ms + self.random.u64(2_000..40_000), ..Pod::default() });
        }
        if self.is_refused() { Err(()) } else { Ok((self.members.len()..replicas).map(name).collect()) }
    }

    fn stop(&mut self, ordinals: &BTreeSet<usize>) -> Result<(), ()> {
        let stopped = *ordinals.first().expect("a stop names a server")..self.pods.len();
        if stopped.clone().any(|it| !ordinals.contains(&it)) {
            return Err(());
        }
        for ordinal in stopped.clone().rev() {
            if self.is_refused() {
                return Err(());
            }
            self.pods[ordinal].is_claim_deleted = true;
        }
        if self.is_refused() {
            return Err(());
        }
        self.pods.truncate(stopped.start);
        Ok(())
    }

    fn finish_change(&mut self) {
        let Some((size, done_ms)) = self.change else { return };
        if self.now_ms < done_ms || (self.members.len()..size).any(|it| !self.runs(it)) {
            return;
        }
        (self.change, self.epoch) = (None, self.epoch + 1);
        (size..self.members.len()).for_each(|ordinal| self.pods[ordinal].has_left = true);
        self.members.truncate(size);
        while self.members.len() < size {
            let number = 10 * self.epoch + self.members.len() as u32;
            self.members.push(Member {
                number,
                scaler: scaler(number, self.now_ms),
                provided: Vec::new(),
                acts: false,
                stop: None,
            });
        }
    }
}

#[test]
fn a_pending_pod_is_given_back_with_those_after_it() {
    for (pending, members) in [(4, 4), (3, 3)] {
        let mut cluster = Cluster::new(1, HIGH);
        cluster.pending.insert(pending);
        cluster.run_until(|it| it.pods.len() == 5);
        cluster.run_until(|it| it.sizes() == (members, members));
        assert_eq!(cluster.troubles, [Trouble::NeverCame(vec![name(pending)])]);
    }
}

#[test]
fn the_pods_of_a_scaler_that_has_died_are_added_or_given_back() {
    for (demand, size) in [(HIGH, 5), (LOW, 3)] {
        let mut cluster = Cluster::new(1, HIGH);
        cluster.run_until(|it| it.pods.len() == 5);
        cluster.restart(0);
        cluster.demand = demand;
        cluster.run(200);
        assert_eq!((cluster.sizes(), cluster.troubles), ((size, size), Vec::new()));
    }
}

#[test]
fn the_cluster_shrinks_further_after_a_scaler_has_died_in_a_removal() {
    let mut cluster = Cluster::new(1, HIGH);
    cluster.run_until(|it| it.sizes() == (5, 5));
    cluster.demand = LOW;
    cluster.run_until(|it| matches!(it.members[0].scaler.task(), Task::Removing(..)));
    cluster.restart(0);
    cluster.run_until(|it| it.sizes() == (3, 3));
    assert_eq!(cluster.troubles, []);
}

#[test]
fn a_join_is_given_up_after_its_scaler_and_its_new_server_have_died() {
    let mut cluster = Cluster::new(1, HIGH);
    cluster.run_until(|it| it.change.is_some());
    cluster.restart(0);
    cluster.pending.insert(3);
    cluster.demand = LOW;
    cluster.run_until(|it| it.sizes() == (3, 3));
    assert_eq!(cluster.troubles, [Trouble::Died(vec![name(3)])]);
}

#[test]
fn no_member_orders_the_pods_that_another_one_is_stopping() {
    let mut cluster = Cluster::new(1, HIGH);
    (cluster.stop_ms, cluster.pending) = (100_000, [3].into());
    cluster.run_until(|it| it.members[0].stop.is_some());
    cluster.pending.clear();
    cluster.run(100);
    cluster.run_until(|it| it.sizes() == (5, 5));
}

#[test]
fn a_pod_that_cannot_start_is_replaced_although_another_one_follows_it() {
    let mut cluster = Cluster::new(1, 1_700);
    cluster.pods.extend([Pod { has_left: true, ..Pod::default() }, Pod::default()]);
    cluster.run_until(|it| it.sizes() == (4, 4));
}

fn faults_leave_nothing_behind(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        println!("seed {seed}");
        let (mut cluster, mut random) = (Cluster::new(seed, HIGH), fastrand::Rng::with_seed(!seed));
        for _ in 0..30 {
            match random.u8(..6) {
                0 => cluster.demand = random.u32(LOW..HIGH),
                1 => cluster.refusals = [0, 0, 30, 100][random.usize(..4)],
                3 => cluster.stop_ms = random.u64(..TIMEOUT_MS - 10_000),
                2 => cluster.pending = (3..5).filter(|_| random.u8(..3) == 0).collect(),
                _ => {
                    let acting = cluster.members.iter().position(|it| *it.scaler.task() != Task::None);
                    cluster.restart(acting.unwrap_or(random.usize(..3)));
                }
            }
            cluster.run(random.u64(1..150));
        }
        (cluster.refusals, cluster.pending) = (0, BTreeSet::new());
        // A restart ends the back-off, which may be an hour.
        (0..cluster.members.len()).for_each(|at| cluster.restart(at));
        for (demand, size) in if random.bool() { [(HIGH, 5), (LOW, 3)] } else { [(LOW, 3), (HIGH, 5)] } {
            cluster.demand = demand;
            cluster.run_until(|it| it.sizes() == (size, size) && it.change.is_none());
        }
    }
}

#[test]
fn faults_leave_no_pod_behind_and_take_no_volume() {
    faults_leave_nothing_behind(0..5);
}

#[test]
#[ignore = "long: a minute of CPU"]
fn faults_leave_no_pod_behind_in_many_seeds() {
    let first = std::env::var("CLOCKWISE_FIRST_SEED").map_or(5, |it| it.parse().expect("a number"));
    faults_leave_nothing_behind(first..first + 1_000);
}
