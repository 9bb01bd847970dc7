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
    let mut points: BTreeMap<u64, Throughput> = BTreeMap::new();
    let samples = snapshot.answers.values().flat_map(|answer| &answer.history.samples);
    for sample in samples.filter(|sample| (oldest_ms..=newest_ms).contains(&sample.time_ms)) {
        points.entry(sample.time_ms).or_default().add(sample, sample.span_ms);
    }
    let point = |(time_ms, point): (u64, Throughput)| {
        json!({
            "time_ms": time_ms,
            "reads": rounded(point.reads),
            "writes": rounded(point.writes),
            "errors": rounded(point.errors),
            "p99_us": point.latency.p99_us(),
        })
    };
    json!({ "step_ms": HISTORY_STEP_MS, "points": points.into_iter().map(point).collect::<Vec<_>>() })
}
