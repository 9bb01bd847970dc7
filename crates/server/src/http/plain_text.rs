//! The older text format of Prometheus, version 0.0.4, for clients that do not accept OpenMetrics. Names are the same
//! in both.

use super::{
    accept,
    exposition::{Family, TextFormat},
};
use axum::http::HeaderMap;
use std::fmt;

/// Media type of the text.
pub(super) const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Whether a client prefers this format to the newer one.
pub(super) fn is_requested(headers: &HeaderMap) -> bool {
    accept::prefers(headers, "text/plain", "application/openmetrics-text")
}

pub(super) fn encode(families: &[Family]) -> Result<String, fmt::Error> {
    TextFormat::Prometheus.encode(families)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::{Sample, SampleValue};

    #[test]
    fn only_who_asks_for_nothing_newer_gets_it() {
        let is_requested = |accept: &str| {
            is_requested(&HeaderMap::from_iter([(axum::http::header::ACCEPT, accept.parse().unwrap())]))
        };
        assert!(
            is_requested("text/plain")
                && is_requested("text/html, TEXT/plain;version=0.0.4;q=0.5, */*;q=0.1")
        );
        assert!(!is_requested("") && !is_requested("*/*"));
        assert!(!is_requested(
            "application/openmetrics-text;version=1.0.0;q=0.8,text/plain;version=0.0.4;q=0.5"
        ));
    }

    #[test]
    fn names_carry_their_unit_and_kind() {
        let labels = vec![("of", "a \"b\"\n".to_owned())];
        let buckets = vec![(0.5, 2), (f64::INFINITY, 1)];
        let text = encode(&[
            Family {
                samples: vec![Sample { labels, value: SampleValue::Counter(7) }],
                ..Family::one("reads", "Reads", SampleValue::Counter(0))
            },
            Family::one("empty", "Nothing", SampleValue::Gauge(0.0)).in_unit("bytes"),
            Family::one("took", "Times", SampleValue::Histogram { sum: 1.5, buckets }).in_unit("seconds"),
            Family::one("process_open_fds", "Files", SampleValue::Gauge(3.0)),
        ]);
        let expected = "\
# HELP clockwise_reads_total Reads.
# TYPE clockwise_reads_total counter
clockwise_reads_total{of=\"a \\\"b\\\"\\n\"} 7
# HELP clockwise_empty_bytes Nothing.
# TYPE clockwise_empty_bytes gauge
clockwise_empty_bytes 0
# HELP clockwise_took_seconds Times.
# TYPE clockwise_took_seconds histogram
clockwise_took_seconds_bucket{le=\"0.5\"} 2
clockwise_took_seconds_bucket{le=\"+Inf\"} 3
clockwise_took_seconds_sum 1.5
clockwise_took_seconds_count 3
# HELP process_open_fds Files.
# TYPE process_open_fds gauge
process_open_fds 3
";
        assert_eq!(text.unwrap(), expected);
    }
}
