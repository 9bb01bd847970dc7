//! Metrics as text: OpenMetrics, or the older format of Prometheus.

use axum::http::HeaderMap;
use clockwise_core::base::small_sort::SmallSort;
use std::fmt::{self};

/// One number, or one histogram.
#[derive(Clone, PartialEq, Debug)]
pub enum SampleValue {
    /// Only grows; its name gets the suffix `_total`.
    Counter(u64),
    /// Time that only grows, in seconds; its name gets `_total` as well.
    Seconds(f64),
    /// Goes up and down.
    Gauge(f64),
    /// Counts of values in buckets.
    Histogram {
        /// The sum of all values.
        sum: f64,
        /// The upper bound of each bucket, and the number of values in it that no earlier bucket counts. The last bound
        /// is `f64::INFINITY`.
        buckets: Vec<(f64, u64)>,
    },
}

/// A value with its labels.
#[derive(Clone, PartialEq, Debug)]
pub struct Sample {
    /// Names and values.
    pub labels: Vec<(&'static str, String)>,
    /// The value.
    pub value: SampleValue,
}

/// All values of one name. They are of one type; a family without values is not written.
#[derive(Clone, PartialEq, Debug)]
pub struct Family {
    /// The name without the prefix `clockwise_`, the unit and `_total`. Names that begin with `process_` get no prefix.
    pub name: &'static str,
    /// Help text, without a full stop.
    pub help: &'static str,
    /// `seconds` or `bytes`, where there is one.
    pub unit: Option<&'static str>,
    /// The values.
    pub samples: Vec<Sample>,
}

impl Sample {
    /// A value with these labels.
    pub fn new<const LABELS: usize>(labels: [(&'static str, &str); LABELS], value: SampleValue) -> Sample {
        Sample { labels: labels.map(|(label, of)| (label, of.to_owned())).to_vec(), value }
    }
}

impl Family {
    /// A family without a unit.
    pub fn new(name: &'static str, help: &'static str, samples: impl IntoIterator<Item = Sample>) -> Family {
        Family { name, help, unit: None, samples: samples.into_iter().collect() }
    }

    /// A family of one value without labels.
    pub fn one(name: &'static str, help: &'static str, value: SampleValue) -> Family {
        Family::new(name, help, [Sample::new([], value)])
    }

    /// Sets the family's unit.
    pub fn in_unit(self, unit: &'static str) -> Family {
        Family { unit: Some(unit), ..self }
    }
}

/// Prefix of a family's name. Metrics of the process have none, so that dashboards for other programs find them.
fn prefix(name: &str) -> &'static str {
    if name.starts_with("process_") { "" } else { "clockwise_" }
}

/// Samples have the same names in both formats. Comments, the form of numbers and the order in histograms differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextFormat {
    OpenMetrics,
    Prometheus,
}

impl TextFormat {
    /// OpenMetrics, unless the client prefers the older format.
    pub(super) fn requested(headers: &HeaderMap) -> TextFormat {
        let is_older = super::accept::prefers(headers, "text/plain", "application/openmetrics-text");
        if is_older { TextFormat::Prometheus } else { TextFormat::OpenMetrics }
    }

    pub(super) fn content_type(self) -> &'static str {
        match self {
            TextFormat::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            TextFormat::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// In OpenMetrics, the families of the process come first.
    pub(super) fn encode(self, mut families: Vec<Family>) -> String {
        if self == TextFormat::OpenMetrics {
            families.small_sort_by_key(|family| prefix(family.name));
        }
        let mut text = String::new();
        for Family { name, help, unit, samples } in &families {
            let (kind, total) = match samples.first().map(|sample| &sample.value) {
                Some(SampleValue::Counter(_) | SampleValue::Seconds(_)) => ("counter", "_total"),
                Some(SampleValue::Gauge(_)) => ("gauge", ""),
                Some(SampleValue::Histogram { .. }) => ("histogram", ""),
                None => continue,
            };
            let suffix = unit.map(|unit| format!("_{unit}")).unwrap_or_default();
            let family = format!("{}{name}{suffix}", prefix(name));
            let name = format!("{family}{total}");
            text += &match self {
                TextFormat::OpenMetrics => {
                    let unit = unit.map(|unit| format!("# UNIT {family} {unit}\n")).unwrap_or_default();
                    format!("# HELP {family} {help}\n# TYPE {family} {kind}\n{unit}")
                }
                TextFormat::Prometheus => format!("# HELP {name} {}.\n# TYPE {name} {kind}\n", escape(help)),
            };
            text.extend(samples.iter().map(|sample| self.sample(&name, sample)));
        }
        if self == TextFormat::OpenMetrics { text + "# EOF\n" } else { text }
    }

    fn sample(self, name: &str, sample: &Sample) -> String {
        let labels: Vec<String> = sample.labels.iter().map(|(name, value)| label(name, value)).collect();
        match &sample.value {
            SampleValue::Counter(count) => line(name, &labels, count),
            SampleValue::Seconds(now) | SampleValue::Gauge(now) => line(name, &labels, self.float(*now)),
            SampleValue::Histogram { sum, buckets } => self.histogram(name, &labels, *sum, buckets),
        }
    }

    fn histogram(self, name: &str, labels: &[String], sum: f64, buckets: &[(f64, u64)]) -> String {
        let (mut lines, mut below) = (String::new(), 0);
        for (bound, count) in buckets {
            below += count;
            let bound = if bound.is_infinite() { "+Inf".to_owned() } else { self.float(*bound) };
            let mut labels = labels.to_vec();
            match self {
                TextFormat::OpenMetrics => labels.insert(0, label("le", &bound)),
                TextFormat::Prometheus => labels.push(label("le", &bound)),
            }
            lines += &line(&format!("{name}_bucket"), &labels, below);
        }
        let sum = line(&format!("{name}_sum"), labels, self.float(sum));
        let count = line(&format!("{name}_count"), labels, below);
        match self {
            TextFormat::OpenMetrics => [sum, count, lines].concat(),
            TextFormat::Prometheus => [lines, sum, count].concat(),
        }
    }

    /// The form must not change: `le="1.0"` and `le="1"` name different series.
    fn float(self, number: f64) -> String {
        match self {
            TextFormat::OpenMetrics => dtoa::Buffer::new().format(number).to_owned(),
            TextFormat::Prometheus => number.to_string(),
        }
    }
}

fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\n', "\\n")
}

fn label(name: &str, value: &str) -> String {
    format!("{name}=\"{}\"", escape(value).replace('"', "\\\""))
}

fn line(name: &str, labels: &[String], value: impl fmt::Display) -> String {
    match labels {
        [] => format!("{name} {value}\n"),
        labels => format!("{name}{{{}}} {value}\n", labels.join(",")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn openmetrics_has_its_order_and_its_numbers() {
        let histogram = SampleValue::Histogram { sum: 4.0, buckets: vec![(1.0, 2), (f64::INFINITY, 1)] };
        let took = Family::new("took", "Times", [Sample::new([("of", "a\"")], histogram)]).in_unit("seconds");
        let text = TextFormat::OpenMetrics
            .encode(vec![took, Family::one("process_reads", "Reads", SampleValue::Counter(7))]);
        let expected = r#"# HELP process_reads Reads
# TYPE process_reads counter
process_reads_total 7
# HELP clockwise_took_seconds Times
# TYPE clockwise_took_seconds histogram
# UNIT clockwise_took_seconds seconds
clockwise_took_seconds_sum{of="a\""} 4.0
clockwise_took_seconds_count{of="a\""} 3
clockwise_took_seconds_bucket{le="1.0",of="a\""} 2
clockwise_took_seconds_bucket{le="+Inf",of="a\""} 3
# EOF
"#;
        assert_eq!(text, expected);
    }

    #[test]
    fn only_who_asks_for_nothing_newer_gets_the_older_format() {
        let is_plain = |accept: &str| {
            let headers = HeaderMap::from_iter([(axum::http::header::ACCEPT, accept.parse().unwrap())]);
            TextFormat::requested(&headers) == TextFormat::Prometheus
        };
        assert!(is_plain("text/plain") && is_plain("text/html, TEXT/plain;version=0.0.4;q=0.5, */*;q=0.1"));
        assert!(!is_plain("") && !is_plain("*/*"));
        assert!(!is_plain("application/openmetrics-text;version=1.0.0;q=0.8,text/plain;version=0.0.4;q=0.5"));
    }

    #[test]
    fn names_carry_their_unit_and_kind() {
        let labels = vec![("of", "a \"b\"\n".to_owned())];
        let buckets = vec![(0.5, 2), (f64::INFINITY, 1)];
        let text = TextFormat::Prometheus.encode(vec![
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
        assert_eq!(text, expected);
    }
}
