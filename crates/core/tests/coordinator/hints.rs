//! Sloppy quorums and hinted hand-off, on five servers with three replicas.

use super::{
    cluster::{BLIND, Cluster, Sent, level, plain},
    values,
};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::DELIVERY_BYTES,
    local::hints::HintBudget,
    protocol::message::Body,
    protocol::request::{Basis, Level, Need, Op, Outcome, Rejected, WriteAnswer},
    records::slot::Slot,
    records::version::{Payload, Write},
    shard::LinkState,
};

pub const SLOPPY: Level = Level { need: Need::Quorum, strict: false };
const STRICT: Level = Level { need: Need::Quorum, strict: true };

pub struct Five {
    pub cluster: Cluster,
    pub owners: Vec<u32>,
    pub others: Vec<u32>,
}

/// Five servers that have run for 50 ms.
pub fn five() -> Five {
    let mut five = five_with(Bug::None);
    pass(&mut five.cluster, 50);
    five
}

pub fn five_with(bug: Bug) -> Five {
    let cluster = Cluster::new(5, 3, bug);
    let layout = cluster.servers[0].shard.layout();
    let slot = Slot::of(b"k");
    let numbers = |members: &[MemberNumber]| members.iter().map(|member| member.0).collect::<Vec<_>>();
    let (owners, others) = (numbers(layout.owners(slot)), numbers(layout.stand_ins(slot)));
    Five { cluster, owners, others }
}

/// Starts a stopped server again. Its links come up.
pub fn back(cluster: &mut Cluster, number: u32) {
    cluster.servers[number as usize - 1].up = true;
    for other in 1..=cluster.servers.len() as u32 {
        if other != number && cluster.servers[other as usize - 1].up {
            cluster.link(other, number, LinkState::Up);
            cluster.link(number, other, LinkState::Up);
        }
    }
}

pub fn held(cluster: &Cluster, number: u32) -> u64 {
    cluster.servers[number as usize - 1].shard.stats().hints.held
}

pub fn all_held(cluster: &Cluster) -> u64 {
    (1..=cluster.servers.len() as u32).map(|number| held(cluster, number)).sum()
}

fn as_stand_in(answer: &WriteAnswer) -> Vec<u32> {
    answer.receipt.acks.iter().filter(|ack| !ack.owner).map(|ack| ack.member.0).collect()
}

/// Lets time pass, with the disks of all servers answering.
pub fn pass(cluster: &mut Cluster, ms: u64) {
    for _ in 0..ms / 10 {
        cluster.pass(10);
        for number in 1..=cluster.servers.len() as u32 {
            if cluster.servers[number as usize - 1].up {
                while cluster.load(number) {
                    cluster.settle();
                }
            }
        }
    }
}

#[test]
fn two_owners_down_still_take_writes_and_the_receipt_says_who_stood_in() {
    let Five { mut cluster, owners, others } = five();
    cluster.stop(owners[1]);
    cluster.stop(owners[2]);
    let answer = cluster.set(owners[0], "k", "v", Basis::Plain, SLOPPY);
    assert_eq!(as_stand_in(&answer).len(), 1, "{:?}", answer.receipt);
    assert!(others.contains(&as_stand_in(&answer)[0]));
    cluster.settle();
    assert_eq!(all_held(&cluster), 2, "each owner that is down has its hint");
    assert_eq!(cluster.value(owners[0], "k", SLOPPY).as_deref(), Some("v"));
    let refused = cluster.run(owners[0], "k", plain("w"), STRICT);
    assert_eq!(refused, Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 }), "owners only");
}

#[test]
fn with_all_owners_down_stand_ins_write_and_read() {
    let Five { mut cluster, owners, others } = five();
    owners.iter().for_each(|&owner| cluster.stop(owner));
    let first = cluster.set(others[0], "k", "a", BLIND, SLOPPY);
    assert_eq!(as_stand_in(&first).len(), 2, "{:?}", first.receipt);
    cluster.set(others[1], "k", "b", Basis::Causal(first.reply.token()), SLOPPY);
    for &at in &others {
        assert_eq!(values(&cluster.get(at, "k", SLOPPY).record), ["b"], "from {at}");
    }
    owners.iter().for_each(|&owner| back(&mut cluster, owner));
    pass(&mut cluster, 3_000);
    assert_eq!(all_held(&cluster), 0, "everything was delivered");
    assert_eq!(values(&cluster.get(owners[2], "k", level(3, true)).record), ["b"]);
}

#[test]
fn an_owner_that_comes_back_gets_what_it_missed_and_the_hint_goes() {
    let Five { mut cluster, owners, .. } = five();
    cluster.stop(owners[2]);
    for round in 0..40 {
        cluster.set(owners[0], "k", &format!("v{round}"), Basis::Plain, SLOPPY);
    }
    cluster.settle();
    assert_eq!(all_held(&cluster), 1, "the last write carries the others along");
    back(&mut cluster, owners[2]);
    pass(&mut cluster, 2_000);
    assert_eq!(all_held(&cluster), 0);
    cluster.stop(owners[0]);
    cluster.stop(owners[1]);
    assert_eq!(cluster.value(owners[2], "k", level(1, false)).as_deref(), Some("v39"), "without any repair");
}

#[test]
fn a_hint_stays_until_the_owner_has_it_on_disk() {
    let Five { mut cluster, owners, .. } = five();
    cluster.stop(owners[2]);
    cluster.set(owners[0], "k", "v", Basis::Plain, SLOPPY);
    cluster.settle();
    cluster.servers[owners[2] as usize - 1].store.instant = false;
    back(&mut cluster, owners[2]);
    pass(&mut cluster, 1_000);
    assert_eq!(all_held(&cluster), 1, "taken, but not synced");
    let target = &mut cluster.servers[owners[2] as usize - 1].store;
    target.durable = target.last;
    cluster.with(owners[2], |shard, now, store, out| shard.on_durable(now, store, out));
    pass(&mut cluster, 1_000);
    assert_eq!(all_held(&cluster), 0);
}

#[test]
fn lost_deliveries_and_answers_only_delay() {
    let Five { mut cluster, owners, others } = five();
    cluster.stop(owners[2]);
    cluster.set(owners[0], "k", "a", BLIND, SLOPPY);
    cluster.set(owners[0], "k", "b", BLIND, SLOPPY);
    cluster.settle();
    let holder = *others.iter().find(|&&other| held(&cluster, other) > 0).expect("somebody holds it");
    assert_eq!(held(&cluster, holder), 2, "blind writes are held beside each other");
    cluster.cut = vec![(owners[2], holder)];
    back(&mut cluster, owners[2]);
    pass(&mut cluster, 900);
    assert_eq!(held(&cluster, holder), 2, "no answer came");
    cluster.cut.clear();
    pass(&mut cluster, 8_000);
    assert_eq!(held(&cluster, holder), 0);
    assert_eq!(values(&cluster.get(owners[2], "k", level(1, false)).record), ["a", "b"]);
}

/// The first delivery of a hint is lost. Returns what the owner has in the end.
fn after_a_lost_delivery(bug: Bug) -> Vec<String> {
    let Five { mut cluster, owners, .. } = five_with(bug);
    pass(&mut cluster, 50);
    cluster.stop(owners[2]);
    cluster.set(owners[0], "k", "a", BLIND, SLOPPY);
    cluster.settle();
    cluster.lost = Some(|_, body| matches!(body, Body::Deliver { .. }));
    back(&mut cluster, owners[2]);
    pass(&mut cluster, 900);
    cluster.lost = None;
    pass(&mut cluster, 8_000);
    values(&cluster.get(owners[2], "k", level(1, false)).record)
}

#[test]
fn a_hint_stays_until_its_delivery_was_answered() {
    assert_eq!(after_a_lost_delivery(Bug::None), ["a"]);
    assert!(after_a_lost_delivery(Bug::HintDroppedWhenSent).is_empty(), "the bug is caught");
}

#[test]
fn a_restarted_stand_in_counts_what_it_holds_and_delivers_it() {
    let Five { mut cluster, owners, others } = five();
    cluster.stop(owners[2]);
    cluster.set(owners[0], "k", "v", Basis::Plain, SLOPPY);
    cluster.settle();
    let holder = *others.iter().find(|&&other| held(&cluster, other) > 0).expect("somebody holds it");
    cluster.restart(holder);
    assert_eq!(held(&cluster, holder), 0, "not counted yet");
    pass(&mut cluster, 50);
    assert_eq!(held(&cluster, holder), 1);
    back(&mut cluster, owners[2]);
    pass(&mut cluster, 2_000);
    assert_eq!(all_held(&cluster), 0);
}

#[test]
fn over_its_budget_a_stand_in_refuses_and_nothing_counts_on_it() {
    let Five { mut cluster, owners, others } = five_with(Bug::None);
    for &other in &others {
        cluster.budget(other, HintBudget { target_bytes: 100, total_bytes: 100 });
    }
    pass(&mut cluster, 50);
    cluster.stop(owners[1]);
    cluster.stop(owners[2]);
    // By now requests no longer wait for the owners to come back.
    pass(&mut cluster, 3_000);
    let op = || Op::Set { basis: BLIND, value: "x".into(), expires_ms: None };
    cluster.run(owners[0], "k", op(), SLOPPY);
    for _ in 0..2 {
        // The first write finds out that there is no room. For a while the next ones are refused before anything is
        // applied.
        let outcome = cluster.run(owners[0], "k", op(), SLOPPY);
        assert!(matches!(outcome, Outcome::Unknown { required: 2, acked: 1 }), "{outcome:?}");
        let applied = cluster.servers[owners[0] as usize - 1].store.last;
        for _ in 0..3 {
            let outcome = cluster.run(owners[0], "k", op(), SLOPPY);
            assert_eq!(outcome, Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 }));
        }
        assert_eq!(cluster.servers[owners[0] as usize - 1].store.last, applied);
        assert!(
            matches!(cluster.run(owners[0], "k", Op::Get, SLOPPY), Outcome::Read(_)),
            "reads need no room"
        );
        pass(&mut cluster, 1_200);
    }
    cluster.stop(owners[0]);
    let outcome = cluster.run(others[0], "k", op(), SLOPPY);
    assert_eq!(outcome, Outcome::Rejected(Rejected::Overloaded), "nothing was applied");
}

#[test]
fn slow_owners_are_hedged_by_stand_ins_at_sloppy_levels() {
    let Five { mut cluster, owners, .. } = five();
    for &slow in &owners[1..] {
        cluster.servers[slow as usize - 1].store.instant = false;
    }
    let ticket = cluster.begin(owners[0], "k", plain("v"), SLOPPY);
    cluster.settle();
    pass(&mut cluster, 600);
    let Some(Outcome::Written(answer)) = cluster.replies.get(&ticket) else {
        panic!("{:?}", cluster.replies)
    };
    assert_eq!(as_stand_in(answer).len(), 1, "{:?}", answer.receipt);
}

#[test]
fn a_stand_in_that_delivered_everything_never_uses_a_dot_again() {
    let Five { mut cluster, owners, others } = five();
    for round in 0..3 {
        owners.iter().for_each(|&owner| cluster.stop(owner));
        cluster.set(others[0], "k", &format!("v{round}"), BLIND, SLOPPY);
        cluster.settle();
        owners.iter().for_each(|&owner| back(&mut cluster, owner));
        pass(&mut cluster, 3_000);
        assert_eq!(all_held(&cluster), 0);
    }
    assert_eq!(values(&cluster.get(owners[0], "k", level(3, true)).record), ["v0", "v1", "v2"]);
}

#[test]
fn hints_for_a_server_that_no_longer_owns_the_slot_go_to_the_present_owners() {
    let Five { mut cluster, owners, .. } = five();
    cluster.stop(owners[2]);
    cluster.set(owners[0], "k", "v", Basis::Plain, SLOPPY);
    cluster.settle();
    assert_eq!(all_held(&cluster), 1);
    let rest: Vec<u32> = (1..=5).filter(|number| *number != owners[2]).collect();
    let next = super::layout(2, &rest, 3);
    for &number in &rest {
        cluster.install(number, next.clone());
    }
    pass(&mut cluster, 3_000);
    assert_eq!(all_held(&cluster), 0, "delivered to the present owners");
    for owner in next.owners(Slot::of(b"k")).to_vec() {
        let record = cluster.get(owner.0, "k", level(1, false)).record;
        assert_eq!(values(&record), ["v"], "at {owner}");
    }
}

#[test]
fn only_stand_ins_take_a_hint() {
    let mut cluster = Cluster::new(4, 2, Bug::None);
    let layout = cluster.servers[0].shard.layout().clone();
    pass(&mut cluster, 50);
    let owner = layout.owners(Slot::of(b"k"))[0].0;
    let stand_in = layout.stand_ins(Slot::of(b"k"))[0].0;
    layout.owners(Slot::of(b"k")).iter().for_each(|owner| cluster.stop(owner.0));
    cluster.begin(
        stand_in,
        "k",
        Op::Set { basis: BLIND, value: "v".into(), expires_ms: None },
        level(2, false),
    );
    let held = cluster.hold(|body| matches!(body, Body::Hint { .. }));
    let (from, _, message) = held.into_iter().next().expect("the other stand-in is asked");
    cluster.servers[owner as usize - 1].up = true;
    cluster.with(owner, |shard, now, store, out| shard.on_message(from, message, now, store, out));
    assert_eq!(self::held(&cluster, owner), 0);
    assert!(cluster.servers[owner as usize - 1].store.is_empty());
}

#[test]
fn stand_ins_that_hold_nothing_do_not_say_that_there_is_nothing() {
    let Five { mut cluster, owners, others } = five();
    cluster.set(owners[0], "k", "v", Basis::Plain, level(3, true));
    cluster.stop(owners[1]);
    cluster.stop(owners[2]);
    assert_eq!(cluster.value(others[0], "k", SLOPPY).as_deref(), Some("v"), "one owner and one stand-in");
    cluster.stop(owners[0]);
    let read = cluster.run(others[0], "k", Op::Get, SLOPPY);
    assert_eq!(read, Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 0 }));
}

/// The deliveries that a stand-in sends before it needs an answer. Its disk answers every lookup.
fn deliveries(cluster: &mut Cluster, stand_in: u32) -> Vec<Sent> {
    cluster.with(stand_in, |shard, now, store, out| shard.on_tick(now, store, out));
    while cluster.load(stand_in) {}
    let sent = cluster.hold(|body| matches!(body, Body::Deliver { .. }));
    cluster.settle();
    sent
}

fn delivered_bytes(sent: &[Sent]) -> usize {
    let writes = sent.iter().flat_map(|(.., message)| match &message.body {
        Body::Deliver { writes, .. } => &writes[..],
        _ => &[],
    });
    let value = |write: &Write| match &write.payload {
        Payload::Value { bytes, .. } => bytes.len(),
        Payload::Freed { .. } | Payload::Delete => 0,
    };
    writes.map(|write| write.key.len() + value(write)).sum()
}

/// Gives deliveries to their owner and lets some time pass. Takes the owner's answers out of the queue and returns
/// them, with the credit of the last one.
fn answers(cluster: &mut Cluster, sent: Vec<Sent>) -> (Vec<Sent>, u32) {
    let owner = sent[0].1.0;
    for (from, to, message) in sent {
        cluster.with(to.0, |shard, now, store, out| shard.on_message(from, message, now, store, out));
        while cluster.load(to.0) {}
    }
    for _ in 0..20 {
        cluster.mono_ms += 10;
        cluster.with(owner, |shard, now, store, out| shard.on_tick(now, store, out));
    }
    let answers = cluster.hold(|body| matches!(body, Body::DeliverAck { .. }));
    let credits = answers.iter().filter_map(|(.., message)| match message.body {
        Body::DeliverAck { credit_bytes, .. } => Some(credit_bytes),
        _ => None,
    });
    let last = credits.last().expect("an owner answers what it is given");
    (answers, last)
}

/// Gives answers to the stand-in, each with this credit.
fn grant(cluster: &mut Cluster, answers: Vec<Sent>, credit: u32) {
    for (from, to, mut message) in answers {
        if let Body::DeliverAck { credit_bytes, .. } = &mut message.body {
            *credit_bytes = credit;
        }
        cluster.with(to.0, |shard, now, store, out| shard.on_message(from, message, now, store, out));
    }
}

#[test]
fn an_owner_gets_no_more_at_a_time_than_it_grants_and_grants_less_while_it_is_busy() {
    const VALUE_BYTES: usize = 10_000;
    /// The last delivery may begin below the credit and end above it.
    const OVER_BYTES: usize = DELIVERY_BYTES.real + VALUE_BYTES + 10;
    let Five { mut cluster, owners, others } = five_with(Bug::None);
    let owner = owners[2];
    pass(&mut cluster, 50);
    cluster.stop(owner);
    let value = "v".repeat(VALUE_BYTES);
    for number in 0..500 {
        cluster.set(owners[0], &format!("{{k}}{number}"), &value, Basis::Plain, SLOPPY);
    }
    pass(&mut cluster, 1_000);
    let stand_in =
        others.into_iter().find(|&other| held(&cluster, other) == 500).expect("one holds them all");
    back(&mut cluster, owner);
    // The owner has not granted anything yet.
    let sent = deliveries(&mut cluster, stand_in);
    assert!((1..=64 * 1024 + OVER_BYTES).contains(&delivered_bytes(&sent)), "{}", delivered_bytes(&sent));
    let (answered, idle) = answers(&mut cluster, sent);
    grant(&mut cluster, answered, idle);
    let sent = deliveries(&mut cluster, stand_in);
    let idle_bytes = idle as usize;
    assert!((idle_bytes..=idle_bytes + OVER_BYTES).contains(&delivered_bytes(&sent)), "all that it grants");
    // The owner has granted little meanwhile.
    let (answered, _) = answers(&mut cluster, sent);
    grant(&mut cluster, answered, 1);
    let sent = deliveries(&mut cluster, stand_in);
    assert!(sent.len() == 1 && delivered_bytes(&sent) <= OVER_BYTES, "one at a time");
    // Requests that are never answered keep the owner busy.
    for _ in 0..6 {
        cluster.begin(owner, "k", Op::Get, level(3, true));
    }
    cluster.hold(|body| matches!(body, Body::Read { .. }));
    let (answered, busy) = answers(&mut cluster, sent);
    assert!(busy * 4 <= idle, "{busy} and {idle}");
    grant(&mut cluster, answered, busy);
    let sent = deliveries(&mut cluster, stand_in);
    assert!((1..=busy as usize + OVER_BYTES).contains(&delivered_bytes(&sent)), "{}", delivered_bytes(&sent));
    let (answered, busy) = answers(&mut cluster, sent);
    grant(&mut cluster, answered, busy);
    pass(&mut cluster, 6_000);
    assert_eq!(all_held(&cluster), 0, "all of it arrives");
}

#[test]
fn what_an_owner_missed_comes_within_its_budget_for_transfers() {
    let Five { mut cluster, owners, .. } = five();
    cluster.stop(owners[2]);
    let value = "v".repeat(10_000);
    for number in 0..500 {
        cluster.set(owners[0], &format!("{{k}}{number}"), &value, Basis::Plain, SLOPPY);
    }
    pass(&mut cluster, 1_000);
    back(&mut cluster, owners[2]);
    cluster.with(owners[2], |shard, _, _, _| shard.limit_transfers(Some(1_200_000)));
    for _ in 0..10 {
        cluster.value(owners[2], "another key", level(1, true));
        pass(&mut cluster, 100);
    }
    // About 1.2 MB have arrived, and some more may be under way.
    let left = all_held(&cluster);
    assert!((300..420).contains(&left), "{left} are left");
    cluster.with(owners[2], |shard, _, _, _| shard.limit_transfers(None));
    pass(&mut cluster, 1_000);
    assert_eq!(all_held(&cluster), 0);
}
