//! The latency of the probes, by period and over time.

use crate::{
    load::{Sample, Series},
    targets::{Targets, print_goal},
};
use harness::{
    stats::Histogram,
    time_plot::{self, Panel},
};
use std::{
    ops::Range,
    time::{Duration, Instant},
};

/// A p99 may be so many times the healthy one, ...
const MOST_SLOWDOWN: f64 = 3.0;
/// ... which counts as at least this.
const LEAST_P99_MS: f64 = 10.0;
/// The period that begins with a kill. Requests in flight may fail then.
pub const DOWN: &str = "down";

pub type Period = (&'static str, Range<Instant>);

/// What the clients of the full load have seen.
pub struct Timeline {
    /// The first is the healthy one.
    pub periods: Vec<Period>,
    pub probes: Vec<Series>,
    pub pipelines: Vec<Sample>,
}

impl Sample {
    fn overlaps(&self, period: &Range<Instant>) -> bool {
        self.began < period.end && period.start <= self.began + self.took
    }
}

/// The median, the p99 and the longest time, in milliseconds.
pub fn quantiles_ms<'a>(samples: impl IntoIterator<Item = &'a Sample>) -> [f64; 3] {
    let mut histogram = Histogram::default();
    samples.into_iter().for_each(|it| histogram.record(it.took));
    [0.5, 0.99, 1.0].map(|share| histogram.quantile_us(share) / 1e3)
}

impl Series {
    fn quantiles_ms(&self, period: &Range<Instant>) -> [f64; 3] {
        quantiles_ms(self.samples.iter().filter(|it| it.overlaps(period)))
    }
}

impl Timeline {
    fn healthy_p99_ms(&self, series: &Series) -> f64 {
        series.quantiles_ms(&self.periods[0].1)[1].max(LEAST_P99_MS)
    }

    pub fn report(&self, targets: &mut Targets) {
        let names = String::from_iter(self.probes.iter().map(|it| format!("{:>22}", it.name)));
        println!("{:26}{names}", "median, p99, longest in ms");
        for (name, period) in &self.periods {
            let cells = self.probes.iter().map(|it| it.quantiles_ms(period));
            let cells = cells.map(|[median, p99, most]| format!("{median:9.1}{p99:7.1}{most:6.0}"));
            println!("{name:26}{}", String::from_iter(cells));
        }
        for (name, period) in &self.periods[1..] {
            let ratios = self.probes.iter().map(|it| it.quantiles_ms(period)[1] / self.healthy_p99_ms(it));
            print_goal(
                &format!("{name}: worst p99 / healthy p99"),
                ratios.fold(0.0, f64::max),
                MOST_SLOWDOWN,
            );
            if *name != DOWN {
                let all = self.probes.iter().flat_map(|it| &it.samples).chain(&self.pipelines);
                targets.all_answered(name, all.filter(|it| period.contains(&it.began)));
            }
        }
    }

    pub fn svg(&self) -> String {
        let start = self.periods[0].1.start;
        let at_s = |instant: Instant| (instant - start).as_secs_f64();
        let events =
            Vec::from_iter(self.periods.iter().map(|(name, it)| (*name, at_s(it.start)..at_s(it.end))));
        let end_s = events.last().map_or(0.0, |(_, it)| it.end);
        let second = |nth: u64| start + Duration::from_secs(nth)..start + Duration::from_secs(nth + 1);
        let panels = self.probes.iter().map(|series| Panel {
            title: format!("{}: p99 of each second in ms (dashed: the target for a phase)", series.name),
            points: (0..end_s as u64)
                .map(|nth| (nth as f64 + 0.5, series.quantiles_ms(&second(nth))[1]))
                .collect(),
            bound: [0.0, end_s].map(|at_s| (at_s, MOST_SLOWDOWN * self.healthy_p99_ms(series))).to_vec(),
            logarithmic: true,
        });
        // Neighbouring shades would merge.
        let shaded = Vec::from_iter(events.into_iter().skip(1).step_by(2));
        let title = "Latency while a server is down, returns, and loses its disk";
        time_plot::svg(title, &Vec::from_iter(panels), &shaded, end_s)
    }
}
