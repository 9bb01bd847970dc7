//! What happened over time: requests, latency and servers, and the rules that a run must keep.

use crate::{SERVERS, TIMES, load::History};
use harness::stats::{Histogram, median};
use std::time::Instant;

/// Seconds that a point of the plot covers.
const STEP_S: f64 = 5.0;
/// A server must be added so many seconds after the load has risen.
const ARRIVAL_S: f64 = 60.0;

/// Load, latency and number of servers during a run. Times are in seconds since the start.
pub struct Timeline {
    began: Instant,
    /// Operations a second that a server is meant to take.
    pub target: u32,
    /// When the load rose, and when it fell.
    pub high_s: (f64, f64),
    /// Each number of servers, and since when.
    pub servers: Vec<(f64, usize)>,
    /// The load at each moment.
    pub points: Vec<Point>,
    /// When the last request was due.
    pub end_s: f64,
    requests: usize,
    failed: usize,
}

/// The load during one step of the plot.
pub struct Point {
    /// The middle of the step.
    pub at_s: f64,
    /// Requests a second.
    pub rate: f64,
    /// 99 % of the requests took at most so many milliseconds.
    pub p99_ms: f64,
}

impl Timeline {
    /// Begins now.
    pub fn new(target: u32) -> Timeline {
        Timeline {
            began: Instant::now(),
            target,
            high_s: (0.0, 0.0),
            servers: Vec::new(),
            points: Vec::new(),
            end_s: 0.0,
            requests: 0,
            failed: 0,
        }
    }

    /// Seconds since the start.
    pub fn now_s(&self) -> f64 {
        self.began.elapsed().as_secs_f64()
    }

    /// The load has risen.
    pub fn record_rise(&mut self) {
        self.high_s.0 = self.now_s();
    }

    /// The load has fallen.
    pub fn record_fall(&mut self) {
        self.high_s.1 = self.now_s();
    }

    /// Records the number of members. Returns whether it has changed.
    pub fn record_servers(&mut self, servers: usize) -> bool {
        let is_new = self.servers.last().is_none_or(|(_, before)| *before != servers);
        if is_new {
            self.servers.push((self.now_s(), servers));
        }
        is_new
    }

    /// Adds what the clients saw.
    pub fn add(&mut self, history: &History) {
        self.requests = history.requests.len();
        self.failed = history.requests.iter().filter(|request| request.failed).count();
        self.end_s = history.requests.iter().map(|request| request.due_s).fold(0.0, f64::max);
        // A last part that is not complete would look like a lower load.
        let mut parts = vec![Histogram::default(); (self.end_s / STEP_S) as usize];
        for request in &history.requests {
            if let Some(part) = parts.get_mut((request.due_s / STEP_S) as usize) {
                part.record(request.took);
            }
        }
        let point = |(number, latency): (usize, &Histogram)| Point {
            at_s: (number as f64 + 0.5) * STEP_S,
            rate: latency.count() as f64 / STEP_S,
            p99_ms: latency.quantile_us(0.99) / 1e3,
        };
        self.points = parts.iter().enumerate().map(point).collect();
    }

    /// How long after the rise of the load the first server was added.
    fn arrival_s(&self) -> Option<f64> {
        let (risen_s, _) = self.high_s;
        let first = self.servers.iter().find(|(at_s, servers)| *at_s > risen_s && *servers > SERVERS.0);
        first.map(|(at_s, _)| at_s - risen_s)
    }

    /// How often a rising number of servers began to fall, or the other way round.
    fn turns(&self) -> usize {
        let changes: Vec<bool> = self.servers.windows(2).map(|pair| pair[1].1 > pair[0].1).collect();
        changes.windows(2).filter(|pair| pair[0] != pair[1]).count()
    }

    /// What happened, in a few lines.
    pub fn summary(&self) -> String {
        let most = self.servers.iter().map(|(_, servers)| *servers).max().unwrap_or(0);
        let last = self.servers.last().map_or(0, |(_, servers)| *servers);
        let arrival = self.arrival_s().map_or("never".to_owned(), |after_s| format!("{after_s:.0} s later"));
        let p99 = |from_s: f64, to_s: f64| {
            let within = self.points.iter().filter(|point| (from_s..to_s).contains(&point.at_s));
            median(within.map(|point| point.p99_ms).collect())
        };
        let (rises_s, falls_s) = self.high_s;
        format!(
            "{TIMES} times the load from {rises_s:.0} s to {falls_s:.0} s of {:.0} s; the first server was added {arrival}\n\
             servers: {} at first, {most} at most, {last} at the end; changes of direction: {}\n\
             {} requests, {} failed; p99 latency before {:.1} ms, under high load {:.1} ms, afterwards {:.1} ms",
            self.end_s,
            self.servers.first().map_or(0, |(_, servers)| *servers),
            self.turns(),
            self.requests,
            self.failed,
            p99(0.0, rises_s),
            p99(rises_s, falls_s),
            p99(falls_s, self.end_s),
        )
    }

    /// The rules that the run has broken.
    pub fn violations(&self) -> Vec<String> {
        let last = self.servers.last().map_or(0, |(_, servers)| *servers);
        let rules = [
            (self.failed > 0, format!("{} requests failed", self.failed)),
            (self.turns() > 1, format!("the number of servers changed its direction {} times", self.turns())),
            (
                self.arrival_s().is_none_or(|after_s| after_s > ARRIVAL_S),
                format!("no server was added within {ARRIVAL_S} s"),
            ),
            (last != SERVERS.0, format!("{last} servers are left, and not {}", SERVERS.0)),
        ];
        rules.into_iter().filter(|(is_violated, _)| *is_violated).map(|(_, rule)| rule).collect()
    }
}
