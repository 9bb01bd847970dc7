//! Injects faults: which, when, and for how long. Every fault that begins is counted and later ended.

use super::{
    between::Between,
    clocks::{Clocks, SKEW_MS},
    disks::{RESERVE, SmallDisk},
    harness::{Pipe, TestCluster},
    proxy::Direction,
};
use clockwise_sim::random::{chance, span, weighted};
use fastrand::Rng;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::{Duration, Instant},
};

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FaultKind {
    Kill,
    KillAll,
    Restart,
    Rolling,
    Pause,
    Reset,
    OneWay,
    Pair,
    Split,
    SplitOneWay,
    /// Two groups reach each other only through one server, which both reach.
    Bridge,
    Delay,
    Throttle,
    Full,
    Skew,
}

const KINDS: [(FaultKind, &str, u32); 15] = [
    (FaultKind::Kill, "kill -9", 6),
    (FaultKind::KillAll, "kill -9 of all", 1),
    (FaultKind::Restart, "restart", 2),
    (FaultKind::Rolling, "rolling restart", 1),
    (FaultKind::Pause, "SIGSTOP", 5),
    (FaultKind::Reset, "connections reset", 3),
    (FaultKind::OneWay, "one direction silent", 4),
    (FaultKind::Pair, "two servers cut off from each other", 4),
    (FaultKind::Split, "split in two", 3),
    (FaultKind::SplitOneWay, "split in one direction", 2),
    (FaultKind::Bridge, "bridge", 3),
    (FaultKind::Delay, "slow links", 4),
    (FaultKind::Throttle, "narrow links", 2),
    (FaultKind::Full, "full disk", 3),
    (FaultKind::Skew, "clock off", 3),
];

impl FaultKind {
    /// The name under which faults of this kind are counted.
    pub fn name(self) -> &'static str {
        KINDS.iter().find(|(kind, ..)| *kind == self).expect("all kinds are listed").1
    }
}

/// The state of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ServerState {
    Runs,
    Stands,
    Down,
    /// It is being removed from the cluster, and ends by itself. Only its links get faults.
    Leaves,
    /// Ports and folder are free for a server that joins.
    Absent,
}

/// The action that ends a fault.
#[derive(Debug)]
enum Undo {
    Start(usize),
    Continue(usize),
    Directions(Vec<(usize, usize)>),
    Empty(usize),
    SetClock(usize),
}

/// The servers, the network between them, and the current faults.
#[derive(Debug)]
pub struct Faults {
    // Declared before the cluster, so that they are unmounted before its folder is removed.
    disks: BTreeMap<usize, (SmallDisk, bool)>,
    pub cluster: TestCluster,
    pub between: Between,
    clocks: Option<Clocks>,
    /// How many processes of each server have started.
    pub process_numbers: Arc<[AtomicU64]>,
    rng: Rng,
    states: Vec<ServerState>,
    undo: Vec<(Instant, Undo)>,
    /// A rolling restart: the servers that are still to be restarted.
    rolling: Vec<usize>,
    pub counts: BTreeMap<&'static str, u64>,
    /// Processes that ended by themselves.
    pub died: Vec<String>,
}

impl Faults {
    pub fn new(
        cluster: TestCluster,
        between: Between,
        disks: BTreeMap<usize, SmallDisk>,
        clocks: Option<Clocks>,
        rng: Rng,
    ) -> Faults {
        let state = |process: &Option<_>| process.as_ref().map_or(ServerState::Absent, |_| ServerState::Runs);
        let states: Vec<ServerState> = cluster.servers.iter().map(state).collect();
        let process_numbers = states.iter().map(|_| AtomicU64::new(1)).collect();
        let disks = disks.into_iter().map(|(server, disk)| (server, (disk, false))).collect();
        let (undo, rolling, counts, died) = (Vec::new(), Vec::new(), BTreeMap::new(), Vec::new());
        Faults { disks, cluster, between, clocks, process_numbers, rng, states, undo, rolling, counts, died }
    }

    /// Flags that the servers need for these faults.
    pub fn flags() -> [&'static str; 2] {
        ["--disk-reserve", RESERVE]
    }

    /// Servers that are running and not paused.
    pub fn running(&self) -> Vec<usize> {
        (0..self.states.len()).filter(|server| self.states[*server] == ServerState::Runs).collect()
    }

    /// Servers that belong to the cluster, or are joining or leaving it.
    pub fn present(&self) -> Vec<usize> {
        (0..self.states.len()).filter(|server| self.states[*server] != ServerState::Absent).collect()
    }

    /// Starts a server with an empty data folder in a free place, and returns that place.
    pub fn add(&mut self) -> usize {
        let server = self.states.iter().position(|state| *state == ServerState::Absent);
        let server = server.expect("a place is free");
        self.start(server);
        server
    }

    /// Expects a server that runs to end by itself, because it is being removed.
    pub fn let_leave(&mut self, server: usize) {
        assert_eq!(self.states[server], ServerState::Runs);
        self.states[server] = ServerState::Leaves;
    }

    /// Ends the faults that are due.
    pub fn tick(&mut self) {
        let now = Instant::now();
        while let Some(at) = self.undo.iter().position(|(due, _)| *due <= now) {
            let (_, undo) = self.undo.swap_remove(at);
            self.end(undo);
        }
        if let Some(server) = self.rolling.last().copied()
            && !self.states.contains(&ServerState::Down)
            && self.running().into_iter().all(|server| self.answers(server))
        {
            self.rolling.pop();
            self.stop(server, Duration::from_millis(200));
        }
        for server in self.present() {
            if self.cluster.servers[server].take_if(|process| !process.is_running()).is_none() {
                continue;
            }
            if self.states[server] == ServerState::Leaves {
                std::fs::remove_dir_all(self.cluster.data(server)).expect("no process uses the folder");
                self.states[server] = ServerState::Absent;
            } else {
                self.died.push(format!("server {server} ended by itself:\n{}", self.cluster.log(server)));
                self.start(server);
            }
        }
    }

    /// Begins a fault of a random kind. `left` is the remaining time of the run.
    pub fn begin(&mut self, left: Duration) {
        let weights: Vec<u32> =
            KINDS.iter().map(|(kind, _, weight)| weight * u32::from(self.can(*kind))).collect();
        if weights.iter().all(|weight| *weight == 0) {
            return;
        }
        let (kind, ..) = KINDS[weighted(&mut self.rng, &weights)];
        self.inject(kind, left);
    }

    /// Begins a fault that lasts for at most `left`, unless no server runs.
    pub fn inject(&mut self, kind: FaultKind, left: Duration) {
        if self.running().is_empty() {
            return;
        }
        let until = Instant::now() + self.span(200, 8_000).min(left);
        let servers = self.states.len();
        match kind {
            FaultKind::Kill => {
                let running = self.running();
                let server = running[self.rng.usize(0..running.len())];
                self.kill(server, until);
            }
            FaultKind::KillAll => {
                for server in 0..servers {
                    let until = Instant::now() + self.span(0, 2_000).min(left);
                    if matches!(self.states[server], ServerState::Runs | ServerState::Stands) {
                        self.kill(server, until);
                    }
                }
            }
            FaultKind::Restart => {
                let running = self.running();
                let server = running[self.rng.usize(0..running.len())];
                let away = self.span(0, 4_000).min(left);
                if !self.stop(server, away) {
                    return;
                }
            }
            FaultKind::Rolling => self.rolling = (0..servers).collect(),
            FaultKind::Pause => self.pause(left),
            FaultKind::Full => self.fill(until),
            FaultKind::Skew => self.skew(until),
            _ => self.links(kind, until),
        }
        *self.counts.entry(kind.name()).or_default() += 1;
    }

    fn can(&self, kind: FaultKind) -> bool {
        let running = self.running().len();
        let quiet = self.rolling.is_empty() && running == self.states.len();
        match kind {
            FaultKind::Kill | FaultKind::Restart | FaultKind::Pause => running > 3,
            FaultKind::KillAll | FaultKind::Rolling => quiet,
            FaultKind::Reset | FaultKind::Delay | FaultKind::Throttle => self.between.shapes(),
            FaultKind::Full => self.disks.values().any(|(_, full)| !full),
            FaultKind::Skew => self.clocks.is_some(),
            _ => true,
        }
    }

    fn span(&mut self, low_ms: u64, high_ms: u64) -> Duration {
        Duration::from_millis(span(&mut self.rng, low_ms, high_ms))
    }

    fn links(&mut self, kind: FaultKind, until: Instant) {
        let mut servers = self.present();
        self.rng.shuffle(&mut servers);
        let (a, b) = (servers[0], servers[1]);
        let silent = self.rng.bool();
        let cut = move |direction: &mut Direction| match silent {
            true => direction.silent = true,
            false => direction.cut = true,
        };
        let across = |(some, others): (&[usize], &[usize]), both: bool| {
            let there = some.iter().flat_map(|from| others.iter().map(|to| (*from, *to)));
            let back = there.clone().filter(|_| both).map(|(from, to)| (to, from));
            there.chain(back).collect::<Vec<_>>()
        };
        let directions = match kind {
            FaultKind::Reset => {
                self.between.set(a, b, |direction| direction.resets += 1);
                return;
            }
            FaultKind::OneWay => self.change(&[(a, b)], |direction| direction.silent = true),
            FaultKind::Pair => self.change(&[(a, b), (b, a)], cut),
            FaultKind::Split => self.change(&across(servers.split_at(2), true), cut),
            FaultKind::Bridge => self.change(&across(servers[1..].split_at(servers.len() / 2), true), cut),
            FaultKind::SplitOneWay => {
                self.change(&across(servers.split_at(2), false), |direction| direction.silent = true)
            }
            FaultKind::Delay => {
                let delay_us = span(&mut self.rng, 1_000, 300_000);
                let jitter_us = span(&mut self.rng, 0, 100_000);
                let all = self.some_directions(a);
                self.change(&all, |direction| {
                    (direction.delay_us, direction.jitter_us) = (delay_us, jitter_us)
                })
            }
            _ => {
                let bytes_per_s = span(&mut self.rng, 4_000, 200_000);
                let all = self.some_directions(a);
                self.change(&all, |direction| direction.bytes_per_s = bytes_per_s)
            }
        };
        self.undo.push((until, Undo::Directions(directions)));
    }

    /// All directions to and from a server, or some of them.
    fn some_directions(&mut self, server: usize) -> Vec<(usize, usize)> {
        let others = self.present().into_iter().filter(|other| *other != server);
        let mut all: Vec<(usize, usize)> =
            others.flat_map(|other| [(server, other), (other, server)]).collect();
        if self.rng.bool() {
            self.rng.shuffle(&mut all);
            all.truncate(3);
        }
        all
    }

    fn change(&self, directions: &[(usize, usize)], change: impl Fn(&mut Direction)) -> Vec<(usize, usize)> {
        directions.iter().for_each(|&(from, to)| self.between.set(from, to, &change));
        directions.to_vec()
    }

    fn kill(&mut self, server: usize, until: Instant) {
        self.forget_process(server);
        self.cluster.kill(server);
        self.undo.push((until, Undo::Start(server)));
    }

    fn answers(&self, server: usize) -> bool {
        let Ok(mut pipe) = Pipe::connect(self.cluster.cluster(server)) else { return false };
        pipe.set_patience(Duration::from_secs(1)).is_ok() && pipe.call(&[b"PING"]).is_ok()
    }

    /// Stops a server cleanly, which must not take long, and starts it again after `away`. Returns false if the
    /// server cannot be stopped now.
    fn stop(&mut self, server: usize, away: Duration) -> bool {
        // A process that has just started cannot stop cleanly yet, because it does not handle signals.
        if self.states[server] != ServerState::Runs || !self.answers(server) {
            return false;
        }
        self.forget_process(server);
        let process = self.cluster.servers[server].take().expect("it runs");
        if process.terminate() != Some(0) {
            self.died.push(format!("server {server} does not stop cleanly:\n{}", self.cluster.log(server)));
        }
        self.undo.push((Instant::now() + away, Undo::Start(server)));
        true
    }

    fn forget_process(&mut self, server: usize) {
        self.states[server] = ServerState::Down;
        self.undo.retain(|(_, undo)| !matches!(undo, Undo::Continue(at) if *at == server));
    }

    fn start(&mut self, server: usize) {
        self.process_numbers[server].fetch_add(1, SeqCst);
        self.cluster.start(server, &[]);
        self.states[server] = ServerState::Runs;
    }

    /// Pauses a server with SIGSTOP, for a tenth of a second to a minute. Short pauses are more frequent.
    fn pause(&mut self, left: Duration) {
        let running = self.running();
        let server = running[self.rng.usize(0..running.len())];
        let most_ms = if chance(&mut self.rng, 200) { 60_000 } else { 5_000 };
        let away = self.span(100, most_ms).min(left);
        self.cluster.process(server).signal("-STOP");
        self.states[server] = ServerState::Stands;
        self.undo.push((Instant::now() + away, Undo::Continue(server)));
    }

    fn fill(&mut self, until: Instant) {
        let free: Vec<usize> =
            self.disks.iter().filter(|(_, (_, full))| !full).map(|(server, _)| *server).collect();
        let server = free[self.rng.usize(0..free.len())];
        let (disk, full) = self.disks.get_mut(&server).expect("it is one of them");
        disk.fill();
        *full = true;
        self.undo.push((until, Undo::Empty(server)));
    }

    fn skew(&mut self, until: Instant) {
        let Some(clocks) = &self.clocks else { return };
        let server = self.rng.usize(0..self.states.len());
        clocks.set(server, self.rng.i64(-SKEW_MS..=SKEW_MS));
        self.undo.push((until, Undo::SetClock(server)));
    }

    fn end(&mut self, undo: Undo) {
        match undo {
            Undo::Start(server) => self.start(server),
            Undo::Continue(server) => {
                self.cluster.process(server).signal("-CONT");
                self.states[server] = ServerState::Runs;
            }
            Undo::Directions(directions) => {
                let whole = |direction: &mut Direction| {
                    *direction = Direction { resets: direction.resets, ..Direction::default() };
                };
                directions.iter().for_each(|&(from, to)| self.between.set(from, to, whole));
            }
            Undo::SetClock(server) => {
                self.clocks.iter().for_each(|clocks| clocks.set(server, 0));
            }
            Undo::Empty(server) => {
                let (disk, full) = self.disks.get_mut(&server).expect("it was filled");
                disk.empty();
                *full = false;
            }
        }
    }

    /// Ends all faults.
    pub fn heal(&mut self) {
        self.rolling.clear();
        for (_, undo) in std::mem::take(&mut self.undo) {
            self.end(undo);
        }
        self.between.heal();
    }
}
