//! Pipelines of plain writes through a server that forwards them.

use super::*;
use clockwise_core::limits::LARGE_MESSAGE_BYTES;

fn is_forward(body: &Body) -> bool {
    matches!(body, Body::Forward { .. })
}

#[test]
fn a_small_write_does_not_overtake_a_large_one() {
    let scene = |bug| {
        let (mut cluster, _, others) = start(4, bug);
        let values = ["x".repeat(LARGE_MESSAGE_BYTES.real), "small".to_owned()];
        let tickets = values.map(|value| begin(&mut cluster, others[0], plain(&value)));
        // As a link does, if both messages wait for it.
        cluster.queue.make_contiguous().reverse();
        tickets.into_iter().for_each(|ticket| drop(end(&mut cluster, ticket)));
        value(&mut cluster, others[0]).unwrap().len()
    };
    assert_eq!([Bug::None, Bug::ForwardsOvertake].map(scene), [5, LARGE_MESSAGE_BYTES.real]);
}

#[test]
fn small_writes_are_forwarded_together_and_go_to_the_next_owner_in_order() {
    let (mut cluster, [first, ..], others) = start(4, Bug::None);
    let tickets = ["1", "2", "3"].map(|value| begin(&mut cluster, others[0], plain(value)));
    assert_eq!(cluster.queue.iter().filter(|(.., message)| is_forward(&message.body)).count(), 3);
    cluster.with(first, |shard, now, store, out| shard.begin_stop(now, store, out));
    assert_eq!(tickets.map(|ticket| end(&mut cluster, ticket)), ["new", "replaced", "replaced"]);
    assert_eq!(cluster.value(others[0], "k", Level::MAJORITY).as_deref(), Some("3"));
}

#[test]
fn a_write_that_was_not_sent_is_rejected_once_a_later_one_has_taken_effect() {
    let (mut cluster, _, others) = start(4, Bug::None);
    let tickets = ["1", "2"].map(|value| begin(&mut cluster, others[0], plain(value)));
    let (_, to, message) = cluster.queue.pop_front().unwrap();
    cluster.with(others[0], |shard, now, store, out| shard.on_link_full(to, &message, now, store, out));
    assert_eq!(tickets.map(|ticket| end(&mut cluster, ticket)), ["Overloaded", "new"]);
    assert_eq!(value(&mut cluster, others[0]).as_deref(), Some("2"));
}

#[test]
fn a_write_waits_for_the_one_before_it_at_a_paused_owner() {
    let scene = |bug| {
        let (mut cluster, [first, ..], others) = start(5, bug);
        let earlier = begin(&mut cluster, others[0], plain("earlier"));
        let paused = cluster.hold(is_forward);
        cluster.servers[first as usize - 1].up = false;
        cluster.pass(700);
        let later = begin(&mut cluster, others[0], plain("later"));
        cluster.settle();
        cluster.servers[first as usize - 1].up = true;
        cluster.mono_ms += 1;
        cluster.queue.extend(paused);
        [earlier, later].into_iter().for_each(|ticket| assert_ne!(end(&mut cluster, ticket), "Unknown"));
        value(&mut cluster, others[0]).unwrap()
    };
    assert_eq!([Bug::None, Bug::ForwardsOvertake].map(scene), ["later", "earlier"]);
}

#[test]
fn a_forwarded_write_is_not_created_after_its_deadline() {
    let scene = |bug| {
        let (mut cluster, _, others) = start(4, bug);
        let earlier = begin(&mut cluster, others[0], plain("earlier"));
        let late = cluster.hold(is_forward);
        assert_eq!(end(&mut cluster, earlier), "Unknown");
        run(&mut cluster, others[0], plain("later"));
        cluster.queue.extend(late);
        cluster.settle();
        value(&mut cluster, others[0]).unwrap()
    };
    assert_eq!([Bug::None, Bug::LateForwardsApplied].map(scene), ["later", "earlier"]);
}
