//! Offers (rule R121), and the strict reads that rely on them. `traps` has a scene for each of [`Bug::OF_OFFERS`].

mod reads;
mod traps;

use super::{
    cluster::{BLIND, Cluster, Sent, kinds::is_write, layout, level, plain},
    paxos::{change, owners, settle_without},
    values,
};
use clockwise_core::{
    bug::Bug,
    limits::HEDGE_MS,
    protocol::message::{Body, WriteVerdict},
    protocol::outbox::Event,
    protocol::request::{Basis, Detail, Level, Op, Outcome, Rejected, Ticket},
    records::{slot::Slot, storage::Refusal, version::Record},
    shard::LinkState,
};

const STRICT: Level = Level::DEFAULT;
/// A request that wants only its value is a fast operation.
const DETAILS: [Detail; 2] = [Detail::ValueOnly, Detail::Full];

fn start(servers: u32, replicas: u8, bug: Bug) -> Cluster {
    let mut cluster = Cluster::new(servers, replicas, bug);
    cluster.pass(4_000);
    cluster
}

/// Completes a write with a clock that is ahead. s3 hears nothing of it, so s1 and s2 decline its next offer.
fn write_ahead(cluster: &mut Cluster) {
    cluster.servers[0].skew_ms = 400;
    cluster.cut = vec![(1, 3), (2, 3)];
    cluster.set(1, "k", "ahead", Basis::Plain, STRICT);
    cluster.cut.clear();
}

fn with_write_ahead(bug: Bug) -> Cluster {
    let mut cluster = start(3, 3, bug);
    write_ahead(&mut cluster);
    cluster
}

fn set(cluster: &mut Cluster, at: u32, value: &str) -> Ticket {
    cluster.begin(at, "k", plain(value), STRICT)
}

fn is_done(cluster: &Cluster, ticket: Ticket) -> bool {
    cluster.fast_replies.contains_key(&ticket)
        || matches!(cluster.replies.get(&ticket), Some(Outcome::Written(_) | Outcome::Read(_)))
}

fn is_ack(body: &Body) -> bool {
    matches!(body, Body::WriteAck { .. })
}

fn read(cluster: &mut Cluster, at: u32) -> String {
    cluster.value(at, "k", STRICT).unwrap_or_default()
}

fn record(cluster: &Cluster, at: u32) -> Record {
    let mut records = cluster.servers[at as usize - 1].store.records();
    Record::decode(records.remove(&(Slot::of(b"k"), b"k".to_vec())).unwrap_or_default()).expect("a record")
}

/// The values that each server has.
fn stored(cluster: &Cluster) -> Vec<String> {
    (1..=cluster.servers.len() as u32).map(|at| values(&record(cluster, at)).join(" ")).collect()
}

fn deliver(cluster: &mut Cluster, messages: impl IntoIterator<Item = Sent>) {
    cluster.queue.extend(messages);
    cluster.settle();
}

fn sync(cluster: &mut Cluster, at: u32) {
    let store = &mut cluster.servers[at as usize - 1].store;
    (store.instant, store.durable) = (true, store.last);
    cluster.with(at, |shard, now, store, out| shard.on_durable(now, store, out));
}

/// Delivers the messages that are under way, but not those that they cause. Returns their kinds, sorted.
fn wave(cluster: &mut Cluster) -> Vec<String> {
    let kind = |(.., message): &Sent| {
        let text = match &message.body {
            Body::Write { terms, .. } | Body::Overwrite { terms, .. } => format!("{terms:?}"),
            Body::WriteAck { verdict, .. } => format!("{verdict:?}"),
            other => format!("{other:?}"),
        };
        text.chars().take_while(char::is_ascii_alphabetic).collect()
    };
    let mut kinds: Vec<String> = cluster.queue.iter().map(kind).collect();
    kinds.iter().for_each(|_| cluster.deliver());
    kinds.sort();
    kinds
}

/// All waves, with a comma between them.
fn waves(cluster: &mut Cluster) -> String {
    let all = std::iter::from_fn(|| Some(wave(cluster).join(" ")).filter(|wave| !wave.is_empty()));
    all.collect::<Vec<_>>().join(", ")
}

fn declined_offers(cluster: &Cluster) -> usize {
    cluster.events.iter().filter(|(_, event)| *event == Event::OfferDeclined).count()
}

/// Answers all offers that are under way as an owner does that cannot judge them. Their writes then take a read phase.
pub(super) fn decline_all(cluster: &mut Cluster) {
    for (from, to, mut message) in cluster.hold(is_write) {
        let (Body::Write { op, .. } | Body::Overwrite { op, .. }) = message.body else {
            panic!("{message:?}")
        };
        message.body = Body::WriteAck { op, verdict: WriteVerdict::Declined(None) };
        cluster.queue.push_back((to, from, message));
    }
}

#[test]
fn a_write_takes_one_round_trip_and_its_coordinator_stores_it_last() {
    for (detail, level) in DETAILS.into_iter().flat_map(|it| [(it, STRICT), (it, Level::SLOPPY)]) {
        let mut cluster = start(3, 3, Bug::None);
        for (old, new) in [("", "first"), ("first", "second")] {
            let ticket = cluster.begin_for(detail, 1, "k", plain(new), level);
            assert_eq!(wave(&mut cluster), ["Offer", "Offer"]);
            assert_eq!(stored(&cluster), [old, new, new]);
            assert_eq!(waves(&mut cluster), "Taken Taken");
            assert_eq!(stored(&cluster), [new; 3]);
            assert_eq!(cluster.fast_replies.contains_key(&ticket), detail == Detail::ValueOnly);
            assert!(is_done(&cluster, ticket));
        }
    }
}

#[test]
fn the_reply_waits_for_any_two_disks() {
    for (detail, synced) in DETAILS.into_iter().flat_map(|it| [(it, [2, 3]), (it, [2, 1])]) {
        let mut cluster = start(3, 3, Bug::None);
        cluster.servers.iter_mut().for_each(|server| server.store.instant = false);
        let ticket = cluster.begin_for(detail, 1, "k", plain("v"), STRICT);
        for at in synced {
            cluster.settle();
            assert!(!is_done(&cluster, ticket));
            sync(&mut cluster, at);
        }
        cluster.settle();
        assert!(is_done(&cluster, ticket));
    }
}

#[test]
fn after_one_acceptance_an_owner_that_has_declined_gets_the_write_unconditionally() {
    for detail in DETAILS {
        let mut cluster = start(3, 3, Bug::None);
        cluster.servers[0].skew_ms = 400;
        cluster.cut = vec![(1, 2), (1, 3)];
        cluster.set(1, "k", "incomplete", Basis::Plain, level(1, false));
        cluster.cut.clear();
        let ticket = cluster.begin_for(detail, 3, "k", plain("v"), STRICT);
        // As on real disks, the refusal overtakes the acknowledgement.
        cluster.queue.make_contiguous().sort_by_key(|(_, to, _)| to.0);
        assert_eq!(waves(&mut cluster), "Offer Offer, Declined Taken, Store, Taken");
        assert!(is_done(&cluster, ticket) && declined_offers(&cluster) == 0);
        assert!(record(&cluster, 3).seen.is_subset(&record(&cluster, 1).seen));
    }
}

#[test]
fn a_write_that_all_decline_is_minted_again_above_their_marks() {
    for detail in DETAILS {
        let mut cluster = with_write_ahead(Bug::None);
        let ticket = cluster.begin_for(detail, 3, "k", plain("v"), STRICT);
        wave(&mut cluster);
        assert_eq!(stored(&cluster), ["ahead", "ahead", ""]);
        assert_eq!(waves(&mut cluster), "Declined Declined, Store Store, Taken Taken");
        assert!(is_done(&cluster, ticket) && declined_offers(&cluster) == 1);
        assert_eq!(stored(&cluster), ["v"; 3]);
    }
}

#[test]
fn after_a_refusal_and_a_silence_the_outcome_is_unknown_and_nothing_is_stored() {
    for (level, is_link_lost) in
        [(STRICT, false), (STRICT, true), (Level::SLOPPY, false), (Level::SLOPPY, true)]
    {
        let mut cluster = with_write_ahead(Bug::None);
        cluster.cut = vec![(3, 2)];
        let ticket = cluster.begin(3, "k", plain("v"), level);
        cluster.pass(2 * HEDGE_MS);
        assert_eq!(cluster.replies.get(&ticket), None);
        if is_link_lost {
            cluster.link(3, 2, LinkState::Down)
        } else {
            cluster.pass(5_000)
        }
        assert_eq!(cluster.replies[&ticket], Outcome::Unknown { required: 2, acked: 0 });
        assert_eq!(stored(&cluster), ["ahead", "ahead", ""]);
        cluster.set(3, "k", "next", Basis::Plain, level);
        assert_eq!(read(&mut cluster, 1), "next");
    }
}

#[test]
fn owners_that_cannot_judge_an_offer_answer_a_read_phase() {
    let mut cluster = with_write_ahead(Bug::None);
    let ticket = set(&mut cluster, 3, "v");
    decline_all(&mut cluster);
    let waves = waves(&mut cluster);
    assert!(waves.starts_with("Declined Declined, Read") && waves.ends_with("Store Store, Taken Taken"));
    assert!(is_done(&cluster, ticket));
    assert_eq!(stored(&cluster), ["v"; 3]);
}

#[test]
fn with_an_owner_down_both_syncs_overlap() {
    let mut cluster = start(3, 3, Bug::None);
    cluster.stop(3);
    cluster.servers.iter_mut().for_each(|server| server.store.instant = false);
    let ticket = set(&mut cluster, 1, "v");
    assert_eq!(waves(&mut cluster), "EagerOffer, Accepted");
    assert_eq!(stored(&cluster), ["v", "v", ""]);
    sync(&mut cluster, 1);
    assert!(!is_done(&cluster, ticket), "an acceptance is no acknowledgement");
    sync(&mut cluster, 2);
    assert_eq!(waves(&mut cluster), "Taken");
    assert!(is_done(&cluster, ticket));
}

#[test]
fn writes_that_wait_together_share_an_offer() {
    for detail in DETAILS {
        let mut cluster = start(3, 3, Bug::None);
        let tickets = ["1", "2", "3", "4"].map(|it| cluster.begin_for(detail, 1, "k", plain(it), STRICT));
        assert_eq!(waves(&mut cluster), "Offer Offer, Taken Taken, Offer Offer, Taken Taken");
        assert_eq!(stored(&cluster), ["4"; 3]);
        assert!(tickets.iter().all(|ticket| is_done(&cluster, *ticket)));
        let time = |ticket: &Ticket| match &cluster.replies[ticket] {
            Outcome::Written(answer) if answer.existed => answer.time,
            other => panic!("{other:?}"),
        };
        assert!(
            tickets[1..].iter().map(time).all(|it| it == time(&tickets[3])),
            "only that time was checked"
        );
    }
}

#[test]
fn writes_that_share_an_offer_share_its_refusal_and_its_end() {
    for is_answered in [true, false] {
        let mut cluster = start(3, 3, Bug::None);
        let tickets = ["1", "2", "3"].map(|value| set(&mut cluster, 3, value));
        wave(&mut cluster);
        wave(&mut cluster);
        let shared = cluster.hold(is_write);
        write_ahead(&mut cluster);
        if is_answered {
            deliver(&mut cluster, shared)
        } else {
            cluster.pass(5_100)
        }
        assert!(tickets[1..].iter().all(|ticket| is_done(&cluster, *ticket) == is_answered));
        assert_eq!(matches!(cluster.replies[&tickets[2]], Outcome::Unknown { .. }), !is_answered);
        assert_eq!(read(&mut cluster, 2), if is_answered { "3" } else { "ahead" });
        assert_eq!(cluster.servers[2].shard.stats().operations, 0);
    }
}

#[test]
fn an_offer_replaces_the_causal_writes_that_its_coordinator_has_missed() {
    let mut cluster = start(3, 3, Bug::None);
    cluster.cut = vec![(1, 3)];
    cluster.set(1, "k", "causal", BLIND, STRICT);
    cluster.cut.clear();
    cluster.pass(10);
    cluster.set(3, "k", "plain", Basis::Plain, STRICT);
    assert_eq!(stored(&cluster), ["plain"; 3]);
}

#[test]
fn a_clean_stop_keeps_the_dot_of_an_open_offer() {
    for detail in DETAILS {
        let mut cluster = start(3, 3, Bug::None);
        cluster.begin_for(detail, 3, "k", plain("open"), STRICT);
        settle_without(&mut cluster, is_ack);
        cluster.with(3, |shard, _, store, _| shard.end_stop(store));
        cluster.restart(3);
        cluster.pass(10);
        cluster.set(3, "k", "next", BLIND, STRICT);
        assert_eq!(stored(&cluster)[..2], ["next open"; 2]);
        assert!(record(&cluster, 1).versions.iter().all(|it| it.dot.actor.incarnation == 1));
    }
}

#[test]
fn a_repair_that_brings_the_own_dot_is_no_sign_of_amnesia() {
    for (detail, is_dropped) in DETAILS.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        let mut cluster = start(3, 3, Bug::None);
        let ticket = cluster.begin_for(detail, 3, "k", plain("v"), STRICT);
        let acks = settle_without(&mut cluster, is_ack);
        cluster.pass(if is_dropped { 5_100 } else { 0 });
        assert_eq!(read(&mut cluster, 3), "v");
        deliver(&mut cluster, acks);
        assert_eq!(is_done(&cluster, ticket), !is_dropped);
        cluster.set(3, "k", "next", Basis::Plain, STRICT);
        assert_eq!(record(&cluster, 1).versions[0].dot.actor.incarnation, 1);
    }
}

#[test]
fn an_accepted_offer_joins_what_its_coordinator_has_stored_meanwhile() {
    for is_on_disk in [false, true] {
        let mut cluster = start(3, 3, Bug::None);
        cluster.set(1, "k", "old", Basis::Plain, STRICT);
        let ticket = cluster.begin_for(Detail::ValueOnly, 3, "k", plain("v"), STRICT);
        let acks = settle_without(&mut cluster, is_ack);
        cluster.set(1, "k", "later", Basis::Plain, STRICT);
        if is_on_disk {
            cluster.servers[2].store.flush();
        }
        cluster.queue.extend(acks);
        cluster.settle_with_disks();
        assert!(is_done(&cluster, ticket));
        assert_eq!(stored(&cluster), ["later"; 3]);
    }
}

#[test]
fn an_acceptance_holds_under_a_new_layout() {
    let mut cluster = start(3, 3, Bug::None);
    let ticket = set(&mut cluster, 3, "v");
    let acks = settle_without(&mut cluster, is_ack);
    (1..=3).for_each(|at| cluster.install_with_copies(at, layout(2, &[1, 2, 3], 3)));
    cluster.set(1, "k", "later", Basis::Plain, STRICT);
    cluster.queue.extend(acks);
    assert!(waves(&mut cluster).starts_with("Taken Taken, Store"), "old acknowledgements do not count");
    assert!(is_done(&cluster, ticket));
    assert_eq!(stored(&cluster), ["later"; 3]);
}

#[test]
fn an_offer_under_an_old_layout_is_made_again_by_a_present_owner() {
    for (members, level) in [([1, 2, 3], STRICT), ([1, 2, 4], STRICT), ([1, 2, 4], Level::SLOPPY)] {
        let mut cluster = Cluster::under(&layout(1, &[1, 2, 3], 3), 4, Bug::None);
        cluster.pass(4_000);
        let ticket = cluster.begin(3, "k", plain("v"), level);
        let offers = cluster.hold(is_write);
        (1..=4).for_each(|at| cluster.install_with_copies(at, layout(2, &members, 3)));
        deliver(&mut cluster, offers);
        cluster.pass(50);
        assert!(is_done(&cluster, ticket), "{:?}", cluster.replies);
        assert!(members.contains(&record(&cluster, 1).versions[0].dot.actor.member.0));
    }
}

#[test]
fn a_rebuilding_owner_accepts_no_offer() {
    let mut cluster = with_write_ahead(Bug::None);
    cluster.with(1, |shard, now, store, out| {
        shard.on_slots_damaged([Slot::of(b"k")].into_iter(), now, store, out);
    });
    cluster.lost = Some(|_, body| matches!(body, Body::Exchange(_)));
    let ticket = set(&mut cluster, 3, "v");
    let acks = settle_without(&mut cluster, is_ack);
    let is_unjudged =
        |body: &Body| matches!(body, Body::WriteAck { verdict: WriteVerdict::Declined(None), .. });
    assert!(acks.iter().any(|(from, _, message)| from.0 == 1 && is_unjudged(&message.body)));
    deliver(&mut cluster, acks);
    assert!(is_done(&cluster, ticket));
    assert_eq!(stored(&cluster)[1..], ["v"; 2]);
}

#[test]
fn an_owner_with_a_backlog_declines_and_gets_the_write_later() {
    let mut cluster = start(3, 3, Bug::None);
    cluster.servers[1].store.refusal = Some(Refusal::Backlog);
    let ticket = cluster.begin(1, "k", plain("v"), level(3, true));
    cluster.pass(20);
    assert_eq!(stored(&cluster), ["v", "", "v"]);
    cluster.servers[1].store.refusal = None;
    cluster.pass(20);
    assert!(is_done(&cluster, ticket));
}

#[test]
fn five_owners_have_a_read_phase() {
    for level in [STRICT, Level::SLOPPY] {
        let mut cluster = start(5, 5, Bug::None);
        let ticket = cluster.begin(1, "k", plain("v"), level);
        assert!(wave(&mut cluster).iter().all(|kind| kind == "Read"));
        wave(&mut cluster);
        assert_eq!(waves(&mut cluster), "Store Store Store Store, Taken Taken Taken Taken");
        assert!(is_done(&cluster, ticket));
    }
}

#[test]
fn only_a_sloppy_write_goes_on_with_stand_ins() {
    for level in [STRICT, Level::SLOPPY] {
        let mut cluster = start(5, 3, Bug::None);
        let owners = owners(&cluster, "k");
        cluster.cut = vec![(owners[0], owners[1]), (owners[0], owners[2])];
        let ticket = cluster.begin(owners[0], "k", plain("v"), level);
        cluster.pass(2 * HEDGE_MS);
        assert_eq!(is_done(&cluster, ticket), !level.strict);
        assert_eq!(record(&cluster, owners[0]).is_empty(), level.strict);
    }
}

#[test]
fn a_write_behind_an_unanswered_offer_is_rejected() {
    let mut cluster = start(3, 3, Bug::None);
    cluster.lost = Some(|_, body| is_ack(body));
    let tickets = ["1", "2"].map(|value| set(&mut cluster, 1, value));
    cluster.pass(5_100);
    assert!(matches!(cluster.replies[&tickets[0]], Outcome::Unknown { .. }));
    assert_eq!(cluster.replies[&tickets[1]], Outcome::Rejected(Rejected::Overloaded));
    assert_eq!(stored(&cluster), ["", "1", "1"]);
}
