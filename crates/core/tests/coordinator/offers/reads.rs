//! Strict reads on the fast path.

use super::*;

/// A cluster that serves clients and has the value "old". Returns the owners of the key, and a server that is none.
fn serving() -> (Cluster, Vec<u32>, u32) {
    let mut cluster = start(4, 3, Bug::None);
    let owners = owners(&cluster, "k");
    let other = 10 - owners.iter().sum::<u32>();
    cluster.set(owners[0], "k", "old", Basis::Plain, level(3, true));
    cluster.pass(10);
    (cluster, owners, other)
}

fn get(cluster: &mut Cluster, at: u32) -> Ticket {
    cluster.begin_for(Detail::ValueOnly, at, "k", Op::Get, STRICT)
}

fn found(cluster: &Cluster, ticket: Ticket) -> Option<String> {
    match (cluster.fast_replies.get(&ticket), cluster.replies.get(&ticket)) {
        (Some(fast), _) => Some(String::from_utf8_lossy(&fast.clone().into_value()?).into_owned()),
        (_, Some(Outcome::Read(answer))) => Some(values(&answer.record).join(" ")),
        (_, other) => other.map(|other| format!("{other:?}")),
    }
}

#[test]
fn equal_records_answer_in_one_round_trip() {
    let (mut cluster, owners, other) = serving();
    for (at, expected) in
        [(owners[0], "Read, ReadAck"), (other, "DirectRead DirectRead, DirectReadAck DirectReadAck")]
    {
        let ticket = get(&mut cluster, at);
        assert_eq!(waves(&mut cluster), expected);
        assert_eq!(cluster.fast_replies[&ticket].clone().into_value(), Some("old".into()));
    }
}

#[test]
fn a_value_is_on_two_disks_before_it_is_read() {
    for place in 0..4 {
        let (mut cluster, owners, other) = serving();
        cluster.servers.iter_mut().for_each(|server| server.store.instant = false);
        cluster.begin(owners[0], "k", plain("new"), level(1, false));
        cluster.settle();
        let ticket = get(&mut cluster, *owners.get(place).unwrap_or(&other));
        sync(&mut cluster, owners[0]);
        cluster.pass(100);
        assert_eq!(found(&cluster, ticket), None, "{place}");
        owners.iter().for_each(|owner| sync(&mut cluster, *owner));
        cluster.settle();
        assert_eq!(found(&cluster, ticket).as_deref(), Some("new"), "{place}");
    }
}

#[test]
fn what_one_owner_has_is_written_back_before_it_is_read() {
    for (holder, place) in (0..3).flat_map(|holder| (0..4).map(move |place| (holder, place))) {
        let (mut cluster, owners, other) = serving();
        cluster.begin(owners[holder], "k", plain("new"), level(1, false));
        cluster.queue.clear();
        let ticket = get(&mut cluster, *owners.get(place).unwrap_or(&other));
        while found(&cluster, ticket).is_none() {
            assert!(!cluster.queue.is_empty());
            cluster.deliver();
        }
        let copies =
            stored(&cluster).iter().filter(|value| Some(*value) == found(&cluster, ticket).as_ref()).count();
        assert!(copies >= 2, "{holder} {place}: {:?}", stored(&cluster));
    }
}

#[test]
fn a_read_does_not_pass_an_answered_change() {
    for place in 1..4 {
        let (mut cluster, owners, other) = serving();
        cluster.set(owners[0], "k", "1", Basis::Plain, level(3, true));
        let increment = cluster.begin(owners[0], "k", change("+1"), STRICT);
        while !cluster.replies.contains_key(&increment) {
            assert!(!cluster.queue.is_empty());
            cluster.deliver();
        }
        let commits: Vec<Sent> = cluster.queue.drain(..).collect();
        let ticket = get(&mut cluster, *owners.get(place).unwrap_or(&other));
        cluster.settle();
        deliver(&mut cluster, commits);
        assert_eq!(found(&cluster, ticket).as_deref(), Some("2"), "{place}");
    }
}
