//! Requests while the layout changes.

use super::cluster::{Cluster, layout, plain};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    protocol::message::Body,
    protocol::request::{Level, Outcome},
    records::slot::Slot,
};

#[test]
fn a_newer_layout_is_asked_for_once_however_many_messages_are_refused() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    let newer = layout(2, &[1, 2, 3], 3);
    cluster.install(2, newer.clone());
    cluster.install(3, newer);
    let tickets: Vec<_> =
        (0..50).map(|key| cluster.begin(1, &format!("key-{key}"), plain("v"), Level::SLOPPY)).collect();
    let mut refusals = 0;
    while !cluster.queue.is_empty() {
        refusals +=
            cluster.queue.iter().filter(|(.., it)| matches!(it.body, Body::StaleEpoch { .. })).count();
        // One round of messages.
        let round = cluster.queue.len();
        for _ in 0..round {
            cluster.deliver();
        }
    }
    cluster.pass(100);
    assert!(refusals >= 50, "{refusals}");
    assert_eq!(cluster.asked_for_layouts, 1);
    assert!(tickets.iter().all(|ticket| matches!(cluster.replies[ticket], Outcome::Written(_))));
}

/// A write is forwarded to an owner, which refuses it under a newer layout and then takes it. Another layout follows
/// before the owner answers. The write must not be forwarded once more, or it would be created twice.
#[test]
fn a_forwarded_write_that_an_owner_has_taken_in_the_end_stays_there() {
    let mut cluster = Cluster::new(4, 3, Bug::None);
    let four = |epoch| layout(epoch, &[1, 2, 3, 4], 3);
    let is_other = |key: &String| !four(1).owners(Slot::of(key.as_bytes())).contains(&MemberNumber(4));
    let key = (0..).map(|number| format!("key-{number}")).find(is_other).unwrap();
    let is_forward = |body: &Body| matches!(body, Body::Forward { .. });
    let ticket = cluster.begin(4, &key, plain("v"), Level::SLOPPY);
    let forwarded = cluster.hold(is_forward);
    (1..=4).for_each(|server| cluster.install(server, four(2)));
    cluster.queue.extend(forwarded);
    cluster.settle();
    // The next tick sends it again. The owner takes it, and its own messages are late.
    cluster.with(4, |shard, now, store, out| shard.on_tick(now, store, out));
    assert_eq!(cluster.queue.iter().filter(|(.., message)| is_forward(&message.body)).count(), 1);
    cluster.deliver();
    let late = cluster.hold(|_| true);
    (1..=4).for_each(|server| cluster.install(server, four(3)));
    assert!(cluster.hold(is_forward).is_empty(), "an owner has the write");
    cluster.queue.extend(late);
    cluster.pass(100);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
}
