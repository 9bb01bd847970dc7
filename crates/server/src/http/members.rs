//! Metrics about each member: state, clock, hints for it, and garbage collection that waits for it.

use super::{Family, Sample, Value};
use clockwise_admin::view::{ClockView, GossipView, HintsView, StatusView, WaitView};

pub(super) fn families(status: &StatusView) -> Vec<Family> {
    let gossip: Vec<(&str, &GossipView)> =
        status.members.iter().filter_map(|it| Some((it.member.as_str(), it.gossip.as_ref()?))).collect();
    let states: Vec<&str> = status.metrics.members.iter().map(|(state, _)| state).collect();
    let [state, missed_by] = verdicts(&gossip, &states);
    let [clock_state, clock_off] = clocks(status);
    vec![
        state,
        missed_by,
        hints_for(&status.hints),
        collection_waits(&status.collection_waits),
        clock_state,
        clock_off,
    ]
}

fn clocks(status: &StatusView) -> [Family; 2] {
    let is = |state| sample([("state", state)], u64::from(status.clock.state == state));
    let off = status.members.iter().filter_map(|it| {
        Some(Sample::new([("member", &it.member)], Value::Gauge(it.clock_off_ms? as f64 / 1e3)))
    });
    let off_help = "How far the clock of a member's machine is ahead of the time that this server uses";
    [
        Family::new("clock_state", "1 for the state of this machine's clock", ClockView::STATES.map(is)),
        Family::new("clock_off", off_help, off).in_unit("seconds"),
    ]
}

fn sample<const LABELS: usize>(labels: [(&'static str, &str); LABELS], value: u64) -> Sample {
    Sample::new(labels, Value::Gauge(value as f64))
}

fn verdicts(members: &[(&str, &GossipView)], states: &[&str]) -> [Family; 2] {
    let is = members.iter().flat_map(|(member, gossip)| {
        states
            .iter()
            .map(|&state| sample([("member", member), ("state", state)], u64::from(gossip.state == state)))
    });
    let by = members.iter().flat_map(|(member, gossip)| {
        gossip.said_by.iter().map(|by| sample([("member", member), ("by", by)], 1))
    });
    let by_help = "1 for each server that has seen no newer heartbeat of a member either";
    [
        Family::new("member_state", "1 for the state of each other member, as gossip tells it", is),
        Family::new("member_missed_by", by_help, by),
    ]
}

fn hints_for(hints: &[HintsView]) -> Family {
    let numbers = hints.iter().flat_map(|held| {
        [("hints", held.hints), ("bytes", held.bytes), ("oldest_age_ms", held.oldest_age_ms)]
            .map(|(number, value)| sample([("member", &held.member), ("number", number)], value))
    });
    Family::new("hints_for", "Writes held for each member that is down", numbers)
}

fn collection_waits(waits: &[WaitView]) -> Family {
    let samples = waits.iter().map(|wait| sample([("member", &wait.member)], wait.slots));
    Family::new("collection_waits", "Slots whose garbage collection of deletes waits for a member", samples)
}

#[cfg(test)]
mod tests {
    use super::{super::exposition, *};

    #[test]
    fn members_are_told_apart() {
        let gossip = GossipView {
            state: "down".to_owned(),
            said_by: vec!["s3".to_owned()],
            generation: 1,
            heartbeat: 9,
            heartbeat_age_ms: 4_000,
            window_ms: 3_000,
            epoch: None,
            kept_bytes: None,
            disk_free_bytes: None,
            live_keys: None,
            hints: None,
        };
        let held = HintsView { member: "s2".to_owned(), hints: 3, bytes: 600, oldest_age_ms: 4_100 };
        let [state, missed_by] = verdicts(&[("s2", &gossip)], &["up", "down"]);
        let waits = collection_waits(&[WaitView { member: "s2".to_owned(), slots: 5 }]);
        let text = exposition::encode(vec![state, missed_by, hints_for(&[held]), waits]).unwrap();
        for line in [
            "clockwise_member_state{member=\"s2\",state=\"up\"} 0.0",
            "clockwise_member_state{member=\"s2\",state=\"down\"} 1.0",
            "clockwise_member_missed_by{member=\"s2\",by=\"s3\"} 1.0",
            "clockwise_hints_for{member=\"s2\",number=\"hints\"} 3.0",
            "clockwise_hints_for{member=\"s2\",number=\"bytes\"} 600.0",
            "clockwise_hints_for{member=\"s2\",number=\"oldest_age_ms\"} 4100.0",
            "clockwise_collection_waits{member=\"s2\"} 5.0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is not in\n{text}");
        }
    }
}
