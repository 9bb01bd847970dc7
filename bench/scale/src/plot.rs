//! The plot of load, servers and latency.

use crate::{TIMES, timeline::Timeline};
use harness::time_plot::{self, Panel};

const TITLE: &str =
    "Requests a second, servers and p99 latency of a cluster that grows and shrinks with its load";

/// The plot of a whole run.
pub fn svg(timeline: &Timeline) -> String {
    let ends = timeline.servers.iter().skip(1).map(|(at_s, _)| *at_s).chain([timeline.end_s]);
    let steps = timeline.servers.iter().zip(ends);
    let servers = steps.flat_map(|(&(from_s, count), to_s)| [(from_s, count as f64), (to_s, count as f64)]);
    let bound = servers.clone().map(|(at_s, count)| (at_s, count * f64::from(timeline.target))).collect();
    let rates = timeline.points.iter().map(|point| (point.at_s, point.rate));
    let latencies = timeline.points.iter().map(|point| (point.at_s, point.p99_ms));
    let panels = [
        Panel { bound, ..Panel::new("Requests a second (dashed: the target of the servers)", rates) },
        Panel::new("Servers", servers),
        Panel { logarithmic: true, ..Panel::new("p99 latency in milliseconds (logarithmic)", latencies) },
    ];
    let (rises_s, falls_s) = timeline.high_s;
    time_plot::svg(TITLE, &panels, &[(&format!("{TIMES} times the load"), rises_s..falls_s)], timeline.end_s)
}
