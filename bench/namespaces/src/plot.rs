//! The plot of a soak.

use harness::time_plot::{self, Panel};
use std::ops::Range;

const TITLE: &str = "Memory, disk space and p99 latency of four namespaces under a constant load";

/// Each panel has a title and a value for each period. `events` are shaded periods.
pub fn svg(panels: &[(String, Vec<f64>)], events: &[(&str, Range<usize>)], duration_s: u64) -> String {
    let at_s = |period: usize| duration_s as f64 * period as f64 / panels[0].1.len() as f64;
    let panels = panels.iter().map(|(title, values)| Panel::new(title, (1..).map(at_s).zip(values.clone())));
    let events = events.iter().map(|(name, periods)| (*name, at_s(periods.start)..at_s(periods.end)));
    time_plot::svg(TITLE, &Vec::from_iter(panels), &Vec::from_iter(events), duration_s as f64)
}
