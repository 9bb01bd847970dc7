//! Metrics of automatic scaling, as this server sees it. There are none if it is off.

use super::{Family, Sample, Value};
use clockwise_admin::view::{ScaleLoad, ScaleView};

pub(super) fn families(scaling: &ScaleView) -> Vec<Family> {
    if !scaling.enabled {
        return Vec::new();
    }
    let load = |ScaleLoad { dc, resource, permille }: &ScaleLoad| {
        Sample::new([("dc", dc), ("resource", resource)], Value::Gauge(f64::from(*permille) / 1e3))
    };
    let load_help = "Load of a data centre that is expected within a minute; 1 is the target";
    let count = |name, help, count: u16| Family::one(name, help, Value::Gauge(f64::from(count)));
    let total = |name, help, total| Family::one(name, help, Value::Counter(total));
    let wait = Value::Gauge(scaling.next_attempt_ms as f64 / 1e3);
    vec![
        Family::new("autoscale_load", load_help, scaling.loads.iter().map(load)).in_unit("ratio"),
        count("autoscale_servers", "Servers in the cluster", scaling.servers),
        count("autoscale_servers_min", "Least number of servers that the settings allow", scaling.min),
        count("autoscale_servers_max", "Highest number of servers that the settings allow", scaling.max),
        total("autoscale_servers_added", "Servers that this one has added to the cluster", scaling.added),
        total("autoscale_servers_removed", "Servers that this one has removed", scaling.removed),
        total("autoscale_failures", "Attempts to add, remove or stop servers that failed", scaling.failures),
        Family::one("autoscale_next_attempt", "Time until this server may try again after a failure", wait)
            .in_unit("seconds"),
        count(
            "autoscale_paused",
            "1 while an operator has paused automatic scaling at this server",
            u16::from(scaling.paused),
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::{super::exposition, *};

    #[test]
    fn loads_are_parts_of_their_targets() {
        assert!(families(&ScaleView::default()).is_empty(), "it is off");
        let load = ScaleLoad { dc: "west".to_owned(), resource: "cpu".to_owned(), permille: 1_250 };
        let scaling = ScaleView {
            enabled: true,
            paused: true,
            min: 3,
            max: 9,
            servers: 4,
            loads: vec![load],
            next_attempt_ms: 1_500,
            added: 5,
            removed: 2,
            failures: 1,
            ..ScaleView::default()
        };
        let text = exposition::encode(families(&scaling)).unwrap();
        for line in [
            "clockwise_autoscale_load_ratio{dc=\"west\",resource=\"cpu\"} 1.25",
            "clockwise_autoscale_servers 4.0",
            "clockwise_autoscale_servers_min 3.0",
            "clockwise_autoscale_servers_max 9.0",
            "clockwise_autoscale_servers_added_total 5",
            "clockwise_autoscale_servers_removed_total 2",
            "clockwise_autoscale_failures_total 1",
            "clockwise_autoscale_next_attempt_seconds 1.5",
            "clockwise_autoscale_paused 1.0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
