//! A server that has just been upgraded has links to its peers before gossip has told their protocol levels.

use super::*;
use clockwise_core::{
    gossip::{ClusterProtocol, ProtocolLevel},
    key::Database,
    limits::STARTING_MS,
    point::Point,
    request::ListRequest,
    slot::Slot,
};

/// The proposer of `k` announces `own`, has heard no level, and gets new links.
fn with_new_links(own: ProtocolLevel) -> (Cluster, u32) {
    let (mut cluster, [first, second, third], _) = start(3, Bug::None);
    cluster.servers[first as usize - 1].shard.set_protocol(ClusterProtocol::default().limited_to(own));
    link(&mut cluster, &[first], &[second, third], LinkState::Up);
    (cluster, first)
}

#[test]
fn paxos_waits_for_the_level_of_a_new_peer() {
    for (heard, expected) in [(ProtocolLevel::V1, ["new", "NotReady"]), (ProtocolLevel::V2, ["new", "1"])] {
        let (mut cluster, first) = with_new_links(ProtocolLevel::V5);
        let tickets = [DELETE, change("+1")].map(|op| cluster.begin(first, "k", op, level(2, true)));
        assert!(cluster.queue.is_empty(), "{:?}", cluster.queue);
        cluster.pass(300);
        assert!(cluster.replies.is_empty(), "{:?}", cluster.replies);
        cluster.speak(heard);
        assert_eq!(tickets.map(|ticket| end(&mut cluster, ticket)), expected);
    }
}

#[test]
fn a_key_list_waits_for_the_level_of_a_new_peer() {
    for heard in [ProtocolLevel::V1, ProtocolLevel::V2] {
        let (mut cluster, first) = with_new_links(ProtocolLevel::V5);
        let request = ListRequest {
            names: None,
            from: Point::first(Slot::FIRST),
            ranges: vec![(Slot::FIRST, Slot::LAST)],
            scope: Some(Database::ZERO).into(),
            wanted: 10,
            level: Level::DEFAULT,
            timeout_ms: 1_500,
        };
        cluster.with(first, |shard, now, store, out| shard.on_list(Ticket(1), request, now, store, out));
        assert!(cluster.queue.is_empty(), "{:?}", cluster.queue);
        cluster.pass_with_disks(300);
        cluster.speak(heard);
        cluster.pass_with_disks(300);
        let outcome = &cluster.replies[&Ticket(1)];
        assert_eq!(matches!(outcome, Outcome::Rejected(_)), heard == ProtocolLevel::V1, "{outcome:?}");
    }
}

#[test]
fn the_wait_for_a_level_is_bounded_and_ends_with_the_upgrade() {
    for (own, wait_ms) in [(ProtocolLevel::V5, STARTING_MS), (ProtocolLevel::V8Ready, 0)] {
        let (mut cluster, first) = with_new_links(own);
        let began_ms = cluster.mono_ms;
        assert_eq!(run(&mut cluster, first, change("+1")), "1");
        assert_eq!(cluster.mono_ms - began_ms, wait_ms, "{own:?}");
    }
}
