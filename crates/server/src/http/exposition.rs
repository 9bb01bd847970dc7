//! Metrics in the text format of OpenMetrics.

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet, text},
    metrics::MetricType,
    registry::{Registry, Unit},
};
use std::fmt;

/// Media type of the text.
pub const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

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
pub(super) fn prefix(name: &str) -> &'static str {
    if name.starts_with("process_") { "" } else { "clockwise_" }
}

/// Encodes the families as OpenMetrics text.
pub(super) fn encode(families: Vec<Family>) -> Result<String, fmt::Error> {
    let (common, own) = families.into_iter().partition(|family| prefix(family.name).is_empty());
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Snapshot(common)));
    registry.sub_registry_with_prefix("clockwise").register_collector(Box::new(Snapshot(own)));
    let mut out = String::new();
    text::encode(&mut out, &registry)?;
    Ok(out)
}

#[derive(Debug)]
struct Snapshot(Vec<Family>);

impl Collector for Snapshot {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for family in &self.0 {
            let kind = match family.samples.first().map(|sample| &sample.value) {
                Some(SampleValue::Counter(_) | SampleValue::Seconds(_)) => MetricType::Counter,
                Some(SampleValue::Gauge(_)) => MetricType::Gauge,
                Some(SampleValue::Histogram { .. }) => MetricType::Histogram,
                None => continue,
            };
            let unit = family.unit.map(|unit| Unit::Other(unit.to_owned()));
            let mut metric = encoder.encode_descriptor(family.name, family.help, unit.as_ref(), kind)?;
            for sample in &family.samples {
                if sample.labels.is_empty() {
                    write_value(&mut metric, &sample.value)?;
                } else {
                    write_value(&mut metric.encode_family(&sample.labels)?, &sample.value)?;
                }
            }
        }
        Ok(())
    }
}

fn write_value(metric: &mut MetricEncoder<'_>, value: &SampleValue) -> Result<(), fmt::Error> {
    match value {
        SampleValue::Counter(count) => metric.encode_counter::<NoLabelSet, _, u64>(count, None),
        SampleValue::Seconds(time) => metric.encode_counter::<NoLabelSet, _, f64>(time, None),
        SampleValue::Gauge(now) => metric.encode_gauge(now),
        SampleValue::Histogram { sum, buckets } => {
            let count = buckets.iter().map(|(_, count)| count).sum();
            metric.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
        }
    }
}
