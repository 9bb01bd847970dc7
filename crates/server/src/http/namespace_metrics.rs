//! The metrics of namespaces. One of which this server has seen neither keys nor commands has none.

use super::{Family, Sample, SampleValue};
use clockwise_admin::view::NamespaceUsage;

type ValueOf = dyn Fn(&NamespaceUsage) -> Option<SampleValue>;

fn gauge(value: u64) -> SampleValue {
    SampleValue::Gauge(value as f64)
}

/// These name namespaces, so they need a login.
pub(super) fn families(namespaces: &[NamespaceUsage]) -> [Family; 9] {
    let family = |name, help, value: &ValueOf| {
        let sample = |usage: &NamespaceUsage| Some(Sample::new([("name", &usage.name)], value(usage)?));
        Family::new(name, help, namespaces.iter().filter_map(sample))
    };
    [
        family("namespace_cpu", "CPU time of this server for a namespace", &|it| {
            Some(SampleValue::Seconds(it.cpu_us as f64 / 1e6))
        })
        .in_unit("seconds"),
        family("namespace_errors", "Error replies to this server's clients in a namespace", &|it| {
            Some(SampleValue::Counter(it.errors))
        }),
        family("namespace_full", "1 while a namespace refuses writes for its limit", &|it| {
            Some(gauge(it.full.into()))
        }),
        family("namespace_evicts_any_key", "1 if a namespace may evict any key for its limit", &|it| {
            Some(gauge(it.evicts_any_key.into()))
        }),
        family("namespace_keys", "Keys in this server's copy of a namespace", &|it| Some(gauge(it.keys))),
        family("namespace_used", "The size of that copy, as the limit counts it", &|it| {
            Some(gauge(it.bytes))
        })
        .in_unit("bytes"),
        family("namespace_limit", "The size limit of a namespace", &|it| it.max_bytes.map(gauge))
            .in_unit("bytes"),
        family("namespace_commands", "Commands of this server's clients in a namespace", &|it| {
            Some(SampleValue::Counter(it.commands))
        }),
        family(
            "namespace_evicted_keys",
            "Keys that this server has evicted for the limit of a namespace",
            &|it| Some(SampleValue::Counter(it.evicted_keys)),
        ),
    ]
}
