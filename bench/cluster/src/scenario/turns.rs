//! The turns of a comparison, and the CPU time that counts for each.
//!
//! Flushes and merges go on after the load that caused them. So the next turn waits until the system is quiet, and a turn
//! is charged with all CPU time of its system until that system gets load again. In the scenario `scaling` it ends with the wait,
//! or the gossip of many idle servers would count twice.

use super::{
    comparison::{Comparison, Figure},
    warm_up,
};
use crate::{
    data::Size,
    load::{Faults, Load, Stretch, Workload},
    options::Options,
    system::{Setup, System},
    topology::COPIES,
};
use anyhow::{Context, Result};
use harness::{machine::tcp_segments, stats::median};
use serde_json::{Value, json};
use std::{fmt, rc::Rc, time::Duration};

/// The longest wait for a quiet system, in turns.
const LONGEST_WAIT_TURNS: u32 = 3;
/// At R = 1, one read in so many may find nothing: a single replica may lack a write.
const READS_PER_MISS: u64 = 1000;

/// One turn of one side.
struct Turn {
    side: usize,
    stretch: Stretch,
    /// TCP segments that the machine has sent.
    segments: f64,
    /// The CPU seconds of the system at the start of the turn, and at the end of its load.
    began_s: f64,
    drained_s: f64,
    /// The same when the system got load again, or the comparison ended.
    ended_s: Option<f64>,
}

/// The results of one side.
pub struct Measured {
    /// Microseconds of each turn: server CPU for an operation, the time between two operations, or the latency.
    pub turns_us: Vec<f64>,
    /// The CPU time of all turns over their operations, or the median of their latencies.
    pub us: f64,
    /// A description of the wrong replies.
    pub failure: Option<String>,
    per_s: f64,
    segments_per_operation: f64,
    /// The share of the CPU time that was used between the turns.
    between_share: f64,
    /// Flushes and merges of the side's system during the comparison, if it counts them.
    table_work: Option<[f64; 2]>,
    /// Bytes written to the disks, and sent between the servers, for an operation of any side with this system.
    traffic: [Option<f64>; 2],
    /// For [`Figure::Tail`]: the median p99 of the generator's own delay.
    delay_us: Option<f64>,
}

/// The sides of a comparison, with their connections.
pub struct Turns<'a> {
    row: &'a Comparison,
    systems: Vec<Rc<System>>,
    loads: Vec<Load>,
    /// The wrong replies to each side while it warmed up.
    faults: Vec<Faults>,
}

impl<'a> Turns<'a> {
    /// Connects to the system of each side.
    pub fn new(row: &'a Comparison, systems: Vec<Rc<System>>, options: &Options) -> Result<Self> {
        let mut loads = Vec::new();
        for (side, system) in row.sides.iter().zip(&systems) {
            let session: &[&str] = if side.reads_one { &["CW.SESSION", "R", "1"] } else { &[] };
            let mut load = match system.setup.topology() {
                Some(topology) => {
                    let connections = options.connections * usize::from(topology.threads() / COPIES);
                    system.load_along(&system.routes(side.access)?, connections, side.workload.kind)?
                }
                None if row.figure == Figure::OneClient => at_best_server(system, side.workload)?,
                None => system.load(options.connections, session)?,
            };
            load.prepare(side.workload, row.depth);
            loads.push(load);
        }
        Ok(Self { row, faults: vec![Faults::default(); loads.len()], systems, loads })
    }

    /// Gives each side load that does not count. False if Cassandra is not warm within its share of the time in `left`.
    pub fn warm_up(&mut self, length: Duration, left: &mut Duration) -> Result<bool> {
        let mut is_warm = true;
        // Backwards, so that Clockwise is not idle for the minutes that Cassandra takes.
        for ((system, load), faults) in self.systems.iter().zip(&mut self.loads).zip(&mut self.faults).rev() {
            if system.data.size == Size::PageCache {
                system.read_files()?;
            }
            if system.setup == Setup::Cassandra {
                is_warm = warm_up::until_steady(system, load, length, left, faults)?;
            } else {
                faults.add(&load.closed_and_drained(length)?.faults);
            }
            system.wait_until_quiet(1, length * LONGEST_WAIT_TURNS);
        }
        Ok(is_warm)
    }

    /// Gives each side `pairs` turns.
    pub fn run(mut self, pairs: usize, length: Duration) -> Result<Vec<Measured>> {
        let sides = self.systems.len();
        let work_before = Vec::from_iter(self.systems.iter().map(|system| system.table_work()));
        let traffic_before = Vec::from_iter(self.systems.iter().map(|system| system.traffic()));
        let mut turns: Vec<Turn> = Vec::new();
        // The order changes with each pair, so a drift of the machine favours no side.
        let order =
            |pair: usize| (0..sides).map(move |at| if pair.is_multiple_of(2) { at } else { sides - 1 - at });
        for side in (0..pairs).flat_map(order) {
            if self.row.sides[side].is_cold {
                self.systems[side].uncache()?;
            }
            let began_s = self.end_turn_of(side, &mut turns);
            let segments_before = tcp_segments();
            let stretch = self.drive(side, length)?;
            let segments =
                tcp_segments().zip(segments_before).map_or(f64::NAN, |(after, before)| after - before);
            let drained_s = self.systems[side].cpu_s();
            self.systems[side].wait_until_quiet(1, length * LONGEST_WAIT_TURNS);
            let ended_s = self.systems[side].setup.topology().map(|_| self.systems[side].cpu_s());
            turns.push(Turn { side, stretch, segments, began_s, drained_s, ended_s });
        }
        for side in 0..sides {
            self.end_turn_of(side, &mut turns);
        }
        let measured = work_before.into_iter().enumerate().map(|(side, before)| {
            let work = self.systems[side].table_work().zip(before);
            let work = work.map(|(after, before)| [after[0] - before[0], after[1] - before[1]]);
            let of_system =
                turns.iter().filter(|turn| Rc::ptr_eq(&self.systems[turn.side], &self.systems[side]));
            let operations: f64 = of_system.map(|turn| turn.stretch.operations as f64).sum();
            let after = self.systems[side].traffic();
            let traffic =
                [0, 1].map(|at| Some(after[at]?.checked_sub(traffic_before[side][at]?)? as f64 / operations));
            self.sum_up(side, &Vec::from_iter(turns.iter().filter(|turn| turn.side == side)), work, traffic)
        });
        Ok(measured.collect())
    }

    /// Ends the last turn of the side's system, which may be a turn of another side. Returns the system's CPU seconds.
    fn end_turn_of(&self, side: usize, turns: &mut [Turn]) -> f64 {
        let cpu_s = self.systems[side].cpu_s();
        if let Some(last) =
            turns.iter_mut().rfind(|turn| Rc::ptr_eq(&self.systems[turn.side], &self.systems[side]))
        {
            last.ended_s.get_or_insert(cpu_s);
        }
        cpu_s
    }

    fn drive(&mut self, side: usize, length: Duration) -> Result<Stretch> {
        let load = &mut self.loads[side];
        if self.row.figure != Figure::Tail {
            return load.closed_and_drained(length);
        }
        let top = load.closed_and_drained(length / 2)?;
        self.faults[side].add(&top.faults);
        load.open(top.per_s() / 2.0, length)
    }

    fn sum_up(
        &self,
        side: usize,
        turns: &[&Turn],
        table_work: Option<[f64; 2]>,
        traffic: [Option<f64>; 2],
    ) -> Measured {
        let each = |figure: &dyn Fn(&Turn) -> f64| Vec::from_iter(turns.iter().map(|turn| figure(turn)));
        let sum = |figure: &dyn Fn(&Turn) -> f64| each(figure).iter().sum::<f64>();
        let cpu_s = |turn: &Turn| turn.ended_s.expect("all turns have ended") - turn.began_s;
        let operations = sum(&|turn| turn.stretch.operations as f64);
        let is_paced = self.row.figure == Figure::Tail;
        let turns_us = each(&|turn| match self.row.figure {
            Figure::Rate => 1e6 / turn.stretch.per_s(),
            Figure::OneClient => turn.stretch.latency.quantile_us(0.5),
            Figure::Tail => turn.stretch.latency.quantile_us(0.99),
            _ => cpu_s(turn) * 1e6 / turn.stretch.operations as f64,
        });
        let mut faults = self.faults[side].clone();
        turns.iter().for_each(|turn| faults.add(&turn.stretch.faults));
        let may_miss = if self.row.sides[side].reads_one { operations as u64 / READS_PER_MISS } else { 0 };
        Measured {
            us: match self.row.figure {
                Figure::Tail | Figure::OneClient => median(turns_us.clone()),
                Figure::Rate => sum(&|turn| turn.stretch.wall.as_secs_f64()) * 1e6 / operations,
                Figure::PerCpu | Figure::Cost => sum(&cpu_s) * 1e6 / operations,
            },
            turns_us,
            failure: faults.failure(may_miss),
            per_s: operations / sum(&|turn| turn.stretch.wall.as_secs_f64()),
            segments_per_operation: sum(&|turn| turn.segments) / operations,
            between_share: 1.0 - sum(&|turn| turn.drained_s - turn.began_s) / sum(&cpu_s),
            table_work,
            traffic,
            delay_us: is_paced.then(|| median(each(&|turn| turn.stretch.delay.quantile_us(0.99)))),
        }
    }
}

/// One connection, to the server that has answered fastest in a short trial.
fn at_best_server(system: &System, workload: Workload) -> Result<Load> {
    let mut trials = Vec::new();
    for server in 0..system.ports.len() {
        let mut load = system.load_at(server)?;
        load.prepare(workload, 1);
        trials.push((load.closed_and_drained(Duration::from_millis(300))?.latency.quantile_us(0.5), load));
    }
    Ok(trials.into_iter().min_by(|a, b| a.0.total_cmp(&b.0)).context("the system has no port")?.1)
}

impl Measured {
    /// All figures.
    pub fn to_json(&self) -> Value {
        json!({
            "us": self.us, "turns_us": self.turns_us, "op_per_s": self.per_s, "share_between_turns": self.between_share,
            "flushes_and_merges": self.table_work, "generator_delay_p99_us": self.delay_us, "failure": self.failure,
            "segments_per_op": self.segments_per_operation, "written_bytes_per_op": self.traffic[0], "sent_bytes_per_op": self.traffic[1],
        })
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let best = self.turns_us.iter().copied().fold(f64::INFINITY, f64::min);
        write!(f, "{:>8.2} us (best turn {best:.2}), {:.0} op/s, ", self.us, self.per_s)?;
        write!(f, "{:.2} segments/op, ", self.segments_per_operation)?;
        for (bytes, how) in self.traffic.into_iter().zip(["written", "sent"]) {
            if let Some(bytes) = bytes {
                write!(f, "{:.1} KB/op {how}, ", bytes / 1e3)?;
            }
        }
        match self.delay_us {
            Some(us) => write!(f, "p99 of the generator's delay {us:.0} us")?,
            None => write!(f, "{:.0} % between turns", self.between_share * 100.0)?,
        }
        self.table_work.map_or(Ok(()), |[flushes, merges]| write!(f, ", {flushes} flushes, {merges} merges"))
    }
}
