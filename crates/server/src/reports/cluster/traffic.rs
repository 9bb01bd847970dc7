//! Adds up the samples of servers to rates and percentiles.

use super::Snapshot;
use crate::limits::{HISTORY_SAMPLES, HISTORY_STEP_MS, PUBLISH_MS};
use clockwise_admin::view::{Durations, SampleView};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The numbers of a single server cover this many samples.
const RECENT_SAMPLES: usize = (60_000 / HISTORY_STEP_MS) as usize;

/// Commands in a second, and durations.
#[derive(Default)]
pub(super) struct Throughput {
    pub(super) reads: f64,
    pub(super) writes: f64,
    pub(super) errors: f64,
    pub(super) latency: Durations,
    pub(super) syncs: Durations,
}

impl Throughput {
    /// The last minute of one server.
    pub(super) fn recent(samples: &[SampleView]) -> Throughput {
        let samples = &samples[samples.len().saturating_sub(RECENT_SAMPLES)..];
        let span_ms = samples.iter().map(|sample| sample.span_ms).fold(0, u64::saturating_add);
        let mut recent = Throughput::default();
        samples.iter().for_each(|sample| recent.add(sample, span_ms));
        recent
    }

    fn add(&mut self, sample: &SampleView, span_ms: u64) {
        let rate = |count: u64| count as f64 * 1_000.0 / span_ms.max(1) as f64;
        self.reads += rate(sample.reads);
        self.writes += rate(sample.writes);
        self.errors += rate(sample.errors);
        self.latency.add(&sample.latency);
        self.syncs.add(&sample.syncs);
    }
}

/// A rate with two decimals, which still show one error in a minute.
pub(super) fn rounded(rate: f64) -> f64 {
    (rate * 100.0).round() / 100.0
}

/// The traffic of the whole cluster, oldest first.
pub(super) fn series(snapshot: &Snapshot) -> Value {
    // Each server closes an interval with a later tick. Until all have, the sum would be too low.
    let newest_ms = snapshot.now_ms.saturating_sub(HISTORY_STEP_MS + 2 * PUBLISH_MS);
    let oldest_ms = newest_ms.saturating_sub(HISTORY_SAMPLES as u64 * HISTORY_STEP_MS - 1);
    let mut intervals: BTreeMap<u64, Vec<&SampleView>> = BTreeMap::new();
    let samples = snapshot.answers.values().flat_map(|answer| &answer.history.samples);
    for sample in samples.filter(|sample| (oldest_ms..=newest_ms).contains(&sample.time_ms)) {
        intervals.entry(sample.time_ms).or_default().push(sample);
    }
    let points = intervals.iter().map(|(time_ms, samples)| point(*time_ms, samples));
    json!({ "step_ms": HISTORY_STEP_MS, "points": points.collect::<Vec<_>>() })
}

/// Adds up what the servers have counted in one interval.
fn point(time_ms: u64, samples: &[&SampleView]) -> Value {
    let mut sum = Throughput::default();
    samples.iter().for_each(|sample| sum.add(sample, sample.span_ms));
    // At the end of a layout change the members disagree on their number.
    let sizes = || samples.iter().map(|sample| sample.members as usize).filter(|members| *members > 0);
    json!({
        "time_ms": time_ms,
        "reads": rounded(sum.reads),
        "writes": rounded(sum.writes),
        "errors": rounded(sum.errors),
        "p99_us": sum.latency.p99_us(),
        "partial": sizes().min().is_some_and(|members| sizes().count() < members),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_partial_if_a_member_of_that_time_has_no_sample() {
        for (sizes, is_partial) in [
            (&[3, 3, 3][..], false),
            (&[3, 3], true),
            (&[3, 3, 0], true),
            (&[3, 3, 3, 0], false),
            (&[3, 4, 4, 0], false),
            (&[0], false),
        ] {
            let samples =
                Vec::from_iter(sizes.iter().map(|&members| SampleView { members, ..Default::default() }));
            assert_eq!(point(0, &Vec::from_iter(&samples))["partial"], is_partial, "{sizes:?}");
        }
    }
}
