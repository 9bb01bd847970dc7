//! Metrics of the shards. Each metric that the table of numbers declares has its own family. Each part of a server also
//! has one family with all numbers of that part, whether they are counts, bytes or times.

use super::{Family, Sample, Value};
use crate::shared::metrics::{Metric, NUMBERS};
use clockwise_admin::view::{MetricsSnapshot, Part};

const PARTS: [(Part, &str, &str); 4] = [
    (Part::Engine, "engine", "Numbers of the storage engine, by name"),
    (Part::Exchange, "exchange", "Numbers of anti-entropy, by name"),
    (Part::Fill, "fill", "Numbers of slots being rebuilt, by name"),
    (Part::Collect, "collect", "Numbers of the garbage collection of deletes, by name"),
];

pub(super) fn families(numbers: &MetricsSnapshot) -> Vec<Family> {
    // Values that are not known yet are left out.
    let known = |value: &u64| *value != u64::MAX;
    let metrics = NUMBERS.iter().flat_map(|number| number.metrics.iter().map(move |metric| (number, metric)));
    let metrics = metrics.map(|(number, metric)| {
        let samples = numbers.shards.iter().filter_map(|shard| {
            let value = shard.part(number.part).get(number.name).filter(known)?;
            Some(Sample::new([("shard", &shard.shard.to_string())], convert(metric, value)))
        });
        Family { unit: metric.unit, ..Family::new(metric.name, metric.help, samples) }
    });
    let parts = PARTS.iter().map(|&(part, name, help)| {
        let samples = numbers.shards.iter().flat_map(|shard| {
            let number = shard.shard.to_string();
            let known = shard.part(part).iter().filter(move |(_, value)| known(value));
            known.map(move |(name, value)| {
                Sample::new([("shard", &number), ("number", name)], Value::Gauge(value as f64))
            })
        });
        Family::new(name, help, samples)
    });
    metrics.chain(parts).collect()
}

fn convert(metric: &Metric, value: u64) -> Value {
    match (metric.counts, metric.unit) {
        (true, Some("seconds")) => Value::Seconds(value as f64 / 1e3),
        (true, _) => Value::Counter(value),
        (false, Some("seconds")) => Value::Gauge(value as f64 / 1e3),
        (false, _) => Value::Gauge(value as f64),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{collections::BTreeSet, sync::Arc};

    #[test]
    fn each_is_still_counted_and_has_a_name_of_its_own() {
        let metrics = crate::shared::metrics::Metrics::new(1);
        let shared = Arc::clone(&metrics.shards[0]);
        let all = MetricsSnapshot { shards: vec![shared.numbers(0)], ..Default::default() };
        let families = families(&all);
        let names: BTreeSet<_> = families.iter().map(|family| (family.name, family.unit)).collect();
        assert_eq!(names.len(), families.len());
        let lost: Vec<_> =
            families.iter().filter(|family| family.samples.is_empty()).map(|it| it.name).collect();
        assert!(lost.is_empty(), "{lost:?}");
    }
}
