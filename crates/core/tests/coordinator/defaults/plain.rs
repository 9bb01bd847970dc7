//! Plain writes take effect once, and in the order of their client.

use super::*;
use clockwise_core::records::version::Record;

#[test]
fn a_write_that_a_change_was_computed_from_has_no_second_round() {
    let scene = |bug| {
        let (mut cluster, [first, second, third], _) = start(3, bug);
        let ticket = begin(&mut cluster, third, plain("5"));
        // It reaches the first owner only, which does not reach its coordinator.
        let (to_second, rest): (Vec<_>, Vec<_>) =
            cluster.queue.drain(..).partition(|(_, to, _)| to.0 == second);
        cluster.queue.extend(rest);
        cluster.cut = vec![(first, third)];
        cluster.settle();
        assert_eq!(run(&mut cluster, first, change("+1")), "6");
        cluster.queue.extend(to_second);
        assert_eq!(end(&mut cluster, ticket), "new");
        cluster.cut.clear();
        value(&mut cluster, first).unwrap()
    };
    assert_eq!([Bug::None, Bug::SecondRoundUnchecked].map(scene), ["6", "5"]);
}

/// The coordinator of `SET 5` reads its record for a second round. Meanwhile it learns of an increment of the first round.
/// Returns how the write ends, and the value.
fn change_arrives_during_the_second_lookup(is_decided: bool, bug: Bug) -> [String; 2] {
    let mut cluster = Cluster::new(5, 5, bug);
    cluster.pass(4_000);
    let [first, second, third, fourth, fifth] = owners(&cluster, "k")[..] else { panic!("five owners") };
    // Only the second owner has a later value. Three others can decide without it and the coordinator.
    cluster.cut = [first, third, fourth, fifth].map(|other| (second, other)).into();
    cluster.servers[second as usize - 1].skew_ms = 400;
    cluster.run(second, "k", plain("100"), level(1, true));
    cluster.cut = if is_decided { vec![(first, second)] } else { vec![(first, second), (first, fifth)] };
    let ticket = begin(&mut cluster, third, plain("5"));
    let mut late_acks = settle_without(&mut cluster, |body| matches!(body, Body::WriteAck { .. }));
    late_acks.retain(|(from, ..)| [second, fourth].contains(&from.0));

    begin(&mut cluster, first, change("+1"));
    let mut late_change = Vec::new();
    while let Some((_, to, message)) = cluster.queue.front() {
        if to.0 == third && (is_decided || is_proposal(&message.body)) {
            late_change.extend(cluster.queue.pop_front());
        } else {
            cluster.deliver();
        }
    }

    cluster.cut.extend([(third, first), (third, fifth)]);
    cluster.servers[third as usize - 1].store.flush();
    // The change needs the record too, and its lookup is the earlier one.
    cluster.queue.extend(late_change.into_iter().chain(late_acks));
    cluster.pass(50);
    assert!(!cluster.replies.contains_key(&ticket));
    cluster.settle_with_disk(third);
    [end(&mut cluster, ticket), cluster.value(second, "k", level(1, true)).expect("a value")]
}

#[test]
fn a_proposal_that_arrives_during_the_lookup_prevents_the_second_round() {
    let scene = |bug| change_arrives_during_the_second_lookup(false, bug);
    assert_eq!([Bug::None, Bug::SecondRoundUnchecked].map(scene), [["Unknown", "100"], ["new", "5"]]);
}

#[test]
fn a_decision_that_arrives_during_the_lookup_prevents_the_second_round() {
    let scene = |bug| change_arrives_during_the_second_lookup(true, bug);
    assert_eq!([Bug::None, Bug::SecondRoundUnchecked].map(scene), [["new", "100"], ["new", "5"]]);
}

#[test]
fn a_stand_in_with_the_result_of_a_change_causes_no_second_round() {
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
fn a_write_that_a_change_has_seen_but_not_used_has_its_second_round() {
    let (mut cluster, [first, _, third]) = with_a_later_value();
    let ticket = begin(&mut cluster, third, plain("5"));
    let acks = settle_without(&mut cluster, |body| matches!(body, Body::WriteAck { .. }));
    assert_eq!(run(&mut cluster, first, change("+1")), "101");
    cluster.queue.extend(acks);
    assert_eq!(end(&mut cluster, ticket), "new");
    assert_eq!(run(&mut cluster, first, change("+1")), "6");
}

#[test]
fn the_second_round_of_a_write_does_not_overtake_the_next_write() {
    let (mut cluster, [first, _, third]) = with_a_later_value();
    let tickets = ["1", "2"].map(|value| begin(&mut cluster, third, plain(value)));
    let acks = settle_without(&mut cluster, |body| matches!(body, Body::WriteAck { .. }));
    // A read repairs the coordinator, which then has the later value in place of both writes.
    assert_eq!(value(&mut cluster, first).as_deref(), Some("100"));
    cluster.queue.extend(acks);
    tickets.into_iter().for_each(|ticket| assert_ne!(end(&mut cluster, ticket), "Unknown"));
    assert_eq!(value(&mut cluster, first).as_deref(), Some("2"));
}

#[test]
fn a_backlog_does_not_refuse_a_second_round() {
    let (mut cluster, [first, _, third]) = with_a_later_value();
    let ticket = begin(&mut cluster, third, plain("5"));
    cluster.servers[third as usize - 1].store.refusal =
        Some(clockwise_core::records::storage::Refusal::Backlog);
    assert_eq!(end(&mut cluster, ticket), "new");
    assert_eq!(cluster.value(first, "k", Level::SLOPPY).as_deref(), Some("5"));
}

#[test]
fn a_change_of_a_concurrent_write_is_not_taken_for_a_change_of_this_write() {
    let scene = |bug| {
        let (mut cluster, [first, _, third], _) = start(3, bug);
        link(&mut cluster, &[first], &[third], LinkState::Down);
        run(&mut cluster, first, plain("100"));
        assert_eq!(run(&mut cluster, first, change("+1")), "101");
        let ticket = begin(&mut cluster, third, plain("5"));
        let acks = settle_without(&mut cluster, |body| matches!(body, Body::WriteAck { .. }));
        // A read repairs the coordinator. The repair names the write below the change only by its time.
        cluster.value(third, "k", Level::SLOPPY);
        cluster.queue.extend(acks);
        assert_eq!(end(&mut cluster, ticket), "new");
        cluster.value(third, "k", Level::SLOPPY).unwrap()
    };
    assert_eq!([Bug::None, Bug::TimesShared].map(scene), ["5", "101"]);
}

/// Servers of older versions, and owners under different layouts, can give two writes the same time.
#[test]
fn changes_of_another_write_with_the_same_time_do_not_spare_the_second_round() {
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
    assert_eq!(end(&mut cluster, ticket), "new");
    cluster.cut.clear();
    assert_eq!(value(&mut cluster, first).as_deref(), Some("5"));
}

#[test]
fn a_write_that_only_the_next_write_of_its_server_has_beaten_is_done() {
    let (mut cluster, [first, _, third], _) = start(3, Bug::None);
    let ticket = begin(&mut cluster, third, plain("1"));
    let late: Vec<_> = cluster.queue.drain(..).collect();
    assert_eq!(run(&mut cluster, third, plain("5")), "replaced");
    assert_eq!(run(&mut cluster, first, change("+1")), "6");
    cluster.queue.extend(late);
    assert_eq!(end(&mut cluster, ticket), "new");
    assert_eq!(value(&mut cluster, first).as_deref(), Some("6"));
}
