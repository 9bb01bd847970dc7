//! The metrics of namespaces. One of which this server has seen neither keys nor commands has none.

use super::{Family, Sample, SampleValue};
use clockwise_admin::view::NamespaceUsage;

pub(super) fn families(namespaces: &[NamespaceUsage]) -> [Family; 5] {
    let gauge = |value: u64| SampleValue::Gauge(value as f64);
    let family = |name, help, value: &dyn Fn(&NamespaceUsage) -> Option<SampleValue>| {
        let sample = |usage: &NamespaceUsage| Some(Sample::new([("name", &usage.name)], value(usage)?));
        Family::new(name, help, namespaces.iter().filter_map(sample))
    };
    [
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
