//! A model of a cluster that scales itself, in virtual time: new servers need time to start and to copy, copying costs
//! CPU, servers are not loaded evenly, and what they know of each other is a few seconds old.

use clockwise_core::{
    base::ids::MemberNumber,
    placement::scale::{
        Decision, Direction, GainMeter, History, Meter, Policy, Sample, ScaleReport, ScaledServer, Situation,
        Targets, decide,
    },
};

/// Time between two looks.
pub const STEP_MS: u64 = 5_000;
/// A decision is carried out when it has stood for this long.
const SURE_MS: u64 = 15_000;

/// The servers' target: half of the CPU.
pub fn policy(least: u16, most: u16) -> Policy {
    let targets = Targets { cpu_percent: 50, memory_percent: 80, disk_percent: 80, operations: None };
    Policy::new(least, most, targets, 300_000).expect("good values")
}

struct Machine {
    number: u32,
    dc: u16,
    /// What it gets of the mean load, in permille.
    share: u64,
    meter: Meter,
}

/// A change of the number of servers.
#[derive(Clone, Copy, Debug)]
pub struct Change {
    pub decided_ms: u64,
    pub direction: Direction,
    pub servers: usize,
}

enum Work {
    Add(Vec<u16>),
    Remove(MemberNumber),
}

pub struct Model {
    pub now_ms: u64,
    pub policy: Policy,
    pub replicas: u8,
    pub changes: Vec<Change>,
    /// A server is down, as all see it.
    pub down: bool,
    /// What each server beyond the third adds to its data centre.
    pub gain_permille: u64,
    /// Whether servers report their operations, from which the gain is measured.
    pub counts_operations: bool,
    gains: GainMeter,
    machines: Vec<Machine>,
    work: Option<(u64, u64, Work)>,
    history: History,
    wish: Option<(u64, Direction)>,
    random: fastrand::Rng,
    highest: u32,
}

impl Model {
    pub fn new(policy: Policy, dcs: &[u16], seed: u64) -> Model {
        let mut model = Model {
            now_ms: 0,
            replicas: 3,
            changes: Vec::new(),
            down: false,
            gain_permille: 1_000,
            counts_operations: true,
            gains: GainMeter::default(),
            machines: Vec::new(),
            work: None,
            history: History::new(policy.cool_down_ms(), 0),
            wish: None,
            random: fastrand::Rng::with_seed(seed),
            highest: 0,
            policy,
        };
        dcs.iter().for_each(|dc| model.add(*dc));
        model
    }

    pub fn servers(&self) -> usize {
        self.machines.len()
    }

    pub fn in_dc(&self, dc: u16) -> usize {
        self.machines.iter().filter(|machine| machine.dc == dc).count()
    }

    fn add(&mut self, dc: u16) {
        self.highest += 1;
        let share = self.random.u64(900..=1_100);
        let meter = Meter::new(self.policy.cool_down_ms());
        self.machines.push(Machine { number: self.highest, dc, share, meter });
    }

    /// One step. `demand` is the CPU that each data centre needs in all, in permille of one server.
    pub fn step(&mut self, demand: u64) {
        self.now_ms += STEP_MS;
        self.finish();
        // Copying takes a sixth of each server.
        let copying = self.work.as_ref().is_some_and(|(begins_ms, ..)| *begins_ms <= self.now_ms);
        let mut in_dc = [0; 8];
        self.machines.iter().for_each(|machine| in_dc[usize::from(machine.dc)] += 1);
        for machine in &mut self.machines {
            let servers: u64 = in_dc[usize::from(machine.dc)];
            let cpu = demand * machine.share
                / (1_000 * servers.min(3) + self.gain_permille * servers.saturating_sub(3));
            let served = demand * machine.share / servers * 10 / cpu.max(1_000);
            let operations = if self.counts_operations { served as u32 } else { 0 };
            let cpu = (cpu + if copying { 166 } else { 0 }).min(1_000) as u32;
            let sample = Sample { cpu_permille: cpu, memory_permille: 200, disk_permille: 200, operations };
            machine.meter.take(sample, self.now_ms);
        }
        let mut situation = self.situation();
        situation.gains_permille = self.gains.see(&situation);
        self.history.see(situation.changing, situation.servers.len(), self.now_ms);
        self.follow(decide(&self.policy, &situation));
    }

    fn situation(&self) -> Situation {
        let server = |machine: &Machine| ScaledServer {
            number: MemberNumber(machine.number),
            dc: machine.dc,
            rack: 0,
            weight: 1,
            up: !self.down || machine.number > 1,
            is_chosen: false,
            report: ScaleReport::decode(
                ScaleReport { load: machine.meter.load(), scales: true, paused: false, acts: false }.encode(),
            ),
        };
        Situation {
            servers: self.machines.iter().map(server).collect(),
            replicas: self.replicas,
            replicas_by_dc: Vec::new(),
            largest_namespaces: Vec::new(),
            changing: self.work.is_some(),
            calm_ms: self.history.calm_ms(self.now_ms),
            shrink_after_ms: self.history.shrink_after_ms(),
            gains_permille: Default::default(),
        }
    }

    fn follow(&mut self, decision: Decision) {
        let (direction, servers, work) = match decision {
            Decision::Stay(_) => {
                self.wish = None;
                return;
            }
            Decision::Grow { more, .. } => {
                let dcs = more.iter().flat_map(|more| vec![more.dc; usize::from(more.servers)]);
                let dcs: Vec<u16> = dcs.collect();
                (Direction::Grow, dcs.len(), Work::Add(dcs))
            }
            Decision::Shrink { server, .. } => (Direction::Shrink, 1, Work::Remove(server)),
        };
        let since_ms = match self.wish {
            Some((since_ms, before)) if before == direction => since_ms,
            _ => self.wish.insert((self.now_ms, direction)).0,
        };
        if self.now_ms < since_ms + SURE_MS {
            return;
        }
        assert!(!self.down && self.work.is_none(), "a change at a bad moment");
        let starts_ms = if direction == Direction::Grow { self.random.u64(2_000..30_000) } else { 0 };
        let begins_ms = self.now_ms + starts_ms;
        let done_ms = begins_ms + self.random.u64(10_000..120_000);
        self.changes.push(Change { decided_ms: self.now_ms, direction, servers });
        self.work = Some((begins_ms, done_ms, work));
        self.wish = None;
    }

    fn finish(&mut self) {
        match self.work.take() {
            Some((_, done_ms, work)) if done_ms <= self.now_ms => match work {
                Work::Add(dcs) => dcs.into_iter().for_each(|dc| self.add(dc)),
                Work::Remove(server) => self.machines.retain(|machine| machine.number != server.0),
            },
            work => self.work = work,
        }
    }
}
