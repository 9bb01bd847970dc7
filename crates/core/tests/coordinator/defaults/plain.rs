//! Plain writes take effect once, and in the order of their client.

use super::*;
use clockwise_core::records::version::Record;

#[test]
fn a_write_that_a_change_was_computed_from_is_not_minted_again() {
    let (mut cluster, [first, second, third], _) = start(3, Bug::None);
    let ticket = begin(&mut cluster, third, plain("5"));
    // It reaches the first owner only, which does not reach its coordinator.
    let (to_second, rest): (Vec<_>, Vec<_>) = cluster.queue.drain(..).partition(|(_, to, _)| to.0 == second);
    cluster.queue.extend(rest);
    cluster.cut = vec![(first, third)];
    cluster.settle();
    assert_eq!(run(&mut cluster, first, change("+1")), "6");
    cluster.queue.extend(to_second);
    assert_eq!(end(&mut cluster, ticket), "new");
    cluster.cut.clear();
    assert_eq!(value(&mut cluster, first).as_deref(), Some("6"));
}

#[test]
fn a_stand_in_with_the_result_of_a_change_does_not_repeat_the_write() {
    let (mut cluster, [first, second, third], _) = start(4, Bug::None);
    link(&mut cluster, &[first], &[third], LinkState::Down);
    cluster.cut = vec![(second, third)];
    cluster.lost = Some(|_, body| matches!(body, Body::Deliver { .. }));
    let ticket = begin(&mut cluster, third, plain("5"));
    let hints = settle_without(&mut cluster, |body| matches!(body, Body::Hint { .. }));
    assert_eq!(run(&mut cluster, first, change("+1")), "6");
    cluster.queue.extend(hints);
    assert_eq!(end(&mut cluster, ticket), "new");
    assert_eq!(run(&mut cluster, first, change("+1")), "7");
}

/// The first two owners have a value that was written with a clock that is ahead. The third has heard nothing of it.
fn with_a_later_value() -> (Cluster, [u32; 3]) {
    let (mut cluster, [first, second, third], _) = start(3, Bug::None);
    cluster.servers[first as usize - 1].skew_ms = 400;
    cluster.cut = vec![(first, third)];
    run(&mut cluster, first, plain("100"));
    cluster.cut.clear();
    (cluster, [first, second, third])
}

#[test]
fn a_declined_write_follows_a_change_that_came_meanwhile() {
    let (mut cluster, [first, _, third]) = with_a_later_value();
    let ticket = begin(&mut cluster, third, plain("5"));
    let acks = settle_without(&mut cluster, |body| matches!(body, Body::WriteAck { .. }));
    assert_eq!(run(&mut cluster, first, change("+1")), "101");
    cluster.queue.extend(acks);
    assert_eq!(end(&mut cluster, ticket), "replaced");
    assert_eq!(run(&mut cluster, first, change("+1")), "6");
}

#[test]
fn a_declined_write_does_not_overtake_the_next_write() {
    let (mut cluster, [first, _, third]) = with_a_later_value();
    let tickets = ["1", "2"].map(|value| begin(&mut cluster, third, plain(value)));
    let acks = settle_without(&mut cluster, |body| matches!(body, Body::WriteAck { .. }));
    // A read repairs the coordinator.
    assert_eq!(value(&mut cluster, first).as_deref(), Some("100"));
    cluster.queue.extend(acks);
    tickets.into_iter().for_each(|ticket| assert_ne!(end(&mut cluster, ticket), "Unknown"));
    assert_eq!(value(&mut cluster, first).as_deref(), Some("2"));
}

#[test]
fn a_declined_write_that_meets_a_backlog_is_not_applied() {
    let (mut cluster, [first, _, third]) = with_a_later_value();
    let ticket = begin(&mut cluster, third, plain("5"));
    cluster.servers[third as usize - 1].store.refusal =
        Some(clockwise_core::records::storage::Refusal::Backlog);
    assert_eq!(end(&mut cluster, ticket), "Overloaded");
    assert_eq!(cluster.value(first, "k", Level::SLOPPY).as_deref(), Some("100"));
}

#[test]
fn concurrent_writes_have_different_times() {
    let scene = |bug| {
        let (mut cluster, [first, _, third], _) = start(3, bug);
        let tickets = [first, third].map(|at| begin(&mut cluster, at, plain("v")));
        cluster.settle();
        let [one, other] = tickets.map(|ticket| match &cluster.replies[&ticket] {
            Outcome::Written(answer) => answer.time,
            other => panic!("{other:?}"),
        });
        one != other
    };
    assert_eq!([Bug::None, Bug::TimesShared].map(scene), [true, false]);
}

/// Owners under different layouts can give two writes the same time.
#[test]
fn a_write_is_declined_for_the_changes_of_another_write_with_its_time() {
    let (mut cluster, [first, second, third], _) = start(3, Bug::TimesShared);
    cluster.cut = vec![(first, third), (third, second)];
    let Outcome::Written(earlier) = cluster.run(first, "k", plain("100"), Level::SLOPPY) else { panic!() };
    assert_eq!(run(&mut cluster, first, change("+1")), "101");
    // The third owner gets only the second decision, which names the plain write by its time, and gets it late.
    cluster.cut = vec![(third, second)];
    let ticket = begin(&mut cluster, first, change("+1"));
    let mut late = Vec::new();
    while let Some(sent) = cluster.queue.front() {
        if sent.1.0 == third { late.extend(cluster.queue.pop_front()) } else { cluster.deliver() }
    }
    assert_eq!(end(&mut cluster, ticket), "102");
    let ticket = begin(&mut cluster, third, plain("5"));
    let has_time = |body: &Body| matches!(body, Body::Overwrite { record, .. } if Record::decode(record.clone()).unwrap().hi == earlier.time);
    assert!(cluster.queue.iter().any(|(.., message)| has_time(&message.body)), "{:?}", cluster.queue);
    late.into_iter().rev().for_each(|sent| cluster.queue.push_front(sent));
    cluster.cut.clear();
    assert!(["new", "replaced"].contains(&&end(&mut cluster, ticket)[..]));
    assert_eq!(value(&mut cluster, first).as_deref(), Some("5"));
}
