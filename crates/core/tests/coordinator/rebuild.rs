//! A damaged slot on a cluster without delay or loss: it is salvaged and rebuilt, and some requests are refused
//! meanwhile.

use crate::exchanges::{answer_in, asking, pull};
use crate::{
    cluster::{BLIND, Cluster, Sent, level, plain},
    gc::{MAJORITY, set},
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    bug::Bug,
    limits::{DELIVERED_WRITES, EXCHANGE_BYTES, HEDGE_MS, REBUILD_REST_MS, SALVAGE_PATIENCE_MS},
    protocol::message::{Answer, Asker, Declined, Filter, Question},
    protocol::message::{Body, ListEnd, Message, OpId, Terms, Watermarks, WriteVerdict},
    protocol::outbox::{Event, Outbox},
    protocol::request::{Basis, Level, Op, Outcome},
    records::slot::Slot,
    records::storage::{Mutation, Storage},
    records::version::{DotSet, Kind, Payload, SlotMeta, SlotState, Write},
    shard::{Capacity, LinkState},
    time::hlc::Hlc,
};

const ONE: Level = level(1, false);
const TAG: &[u8] = b"tag";

fn cluster(bug: Bug) -> Cluster {
    let mut cluster = Cluster::new(3, 3, bug);
    // Hints are counted from the first tick on. Until then it is unknown whether there is room for a buffer.
    cluster.pass_with_disks(20);
    cluster
}

fn slot() -> Slot {
    Slot::of(TAG)
}

fn damaged(cluster: &mut Cluster, number: u32) {
    cluster.with(number, |shard, now, store, out| {
        shard.on_slots_damaged([slot()].into_iter(), now, store, out);
    });
}

fn slot_meta(cluster: &Cluster, number: u32) -> SlotMeta {
    let bytes: Option<Bytes> = cluster.servers[number as usize - 1].store.slot_meta(slot());
    bytes.map_or(SlotMeta::default(), |bytes| SlotMeta::decode(bytes).expect("they were encoded"))
}

fn put_meta(cluster: &mut Cluster, number: u32, meta: SlotMeta) {
    let mut encoded = Vec::new();
    meta.encode(&mut encoded);
    cluster.servers[number as usize - 1].store.apply(slot(), &[Mutation::SlotMeta(&encoded)]);
}

fn state(cluster: &Cluster, number: u32) -> SlotState {
    slot_meta(cluster, number).state
}

fn cut(cluster: &mut Cluster, a: u32, b: u32) {
    cluster.link(a, b, LinkState::Down);
    cluster.link(b, a, LinkState::Down);
    cluster.cut.extend([(a, b), (b, a)]);
}

pub fn heal(cluster: &mut Cluster) {
    cluster.cut.clear();
    for (a, b) in [(1, 2), (1, 3), (2, 1), (2, 3), (3, 1), (3, 2)] {
        cluster.link(a, b, LinkState::Up);
    }
}

fn are_the_same(cluster: &Cluster) -> bool {
    let of_keys = |number: usize| {
        let mut records = cluster.servers[number].store.records();
        records.retain(|(slot, _), _| !slot.keeps_hints());
        records
    };
    (1..3).all(|number| of_keys(number) == of_keys(0))
}

/// A write of another server that arrives late.
fn a_write(key: &'static [u8], time: Hlc) -> Write {
    Write {
        key: Bytes::from_static(key),
        dot: Dot { actor: Actor { member: MemberNumber(2), incarnation: 9 }, counter: 1 },
        lo: 1,
        ctx: DotSet::EMPTY,
        cmark: None,
        time,
        kind: Kind::Causal,
        payload: Payload::Value { bytes: Bytes::from_static(b"late"), expires_ms: None, typed: false },
        epoch: Epoch(1),
        retries: None,
    }
}

/// Sends a write to server 1 and returns its verdict.
fn offer(cluster: &mut Cluster, write: Write) -> Option<WriteVerdict> {
    let body = Body::Write { op: OpId(77), terms: Terms::Store, write: write.into() };
    let message = Message { epoch: Epoch(1), deadline_ms: 1_000, time: Hlc(1), slot: Some(slot()), body };
    let mut answered = Outbox::default();
    cluster.with(1, |shard, now, store, out| {
        shard.on_message(MemberNumber(2), message, now, store, &mut answered);
        out.actions.append(&mut answered.actions);
    });
    answered.sends.into_iter().find_map(|send| match send.message.body {
        Body::WriteAck { verdict, .. } => Some(verdict),
        _ => None,
    })
}

#[test]
fn a_damaged_slot_is_rebuilt_under_another_actor() {
    let mut cluster = cluster(Bug::None);
    for number in 0..20 {
        set(&mut cluster, 1, &format!("{{tag}}{number}"), "value");
    }
    cluster.run(2, "{tag}4", Op::Delete { basis: Basis::Plain }, MAJORITY);
    let before = cluster.servers[0].store.records();
    for number in [3, 7, 8] {
        cluster.servers[0].store.damage(slot(), format!("{{tag}}{number}").as_bytes());
    }
    damaged(&mut cluster, 1);
    assert_eq!(state(&cluster, 1), SlotState::Salvaging, "the slot lines say so at once");
    assert!(cluster.events.iter().any(|(_, event)| *event == Event::Amnesia), "it is another actor");
    cluster.pass_with_disks(1_000);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    assert_eq!(cluster.servers[0].store.records(), before);
    assert!(are_the_same(&cluster));
    let stats = cluster.servers[0].shard.stats().rebuild;
    assert_eq!((stats.slots_damaged, stats.slots_rebuilt, stats.slots_rebuilding), (1, 1, 0), "{stats:?}");
    assert!(stats.writes_salvaged >= 10 && stats.records_fetched >= 20, "{stats:?}");
    set(&mut cluster, 1, "{tag}3", "newer");
    assert_eq!(cluster.value(2, "{tag}3", MAJORITY).as_deref(), Some("newer"));
}

#[test]
fn a_large_slot_is_fetched_at_the_same_pace_as_many_small_ones() {
    const VALUE_BYTES: usize = 1 << 10;
    let mut cluster = cluster(Bug::None);
    let value = "v".repeat(VALUE_BYTES);
    for number in 0..1_500 {
        set(&mut cluster, 1, &format!("{{tag}}{number}"), &value);
    }
    cluster.servers.iter_mut().for_each(|server| server.store.most_page_records = Some(256));
    cluster.servers[0].shard.limit_transfers(Some(10_000_000));
    damaged(&mut cluster, 1);
    let (mut fetched, mut most) = (0, 0);
    for _ in 0..60 {
        cluster.pass_with_disks(10);
        let so_far = cluster.servers[0].shard.stats().rebuild.records_fetched;
        (fetched, most) = (so_far, most.max(so_far - fetched));
    }
    assert_eq!((state(&cluster, 1), fetched), (SlotState::Complete, 1_500), "each record comes once");
    // What two ticks grant, and one page of each of the two owners beyond that.
    let bound = (200_000 + 2 * EXCHANGE_BYTES.real) / VALUE_BYTES;
    assert!(most as usize <= bound + 2, "{most} records in a tick, {bound} fit");
}

/// Lets time pass, and returns the answers to deliveries instead of passing them on.
fn answers_within(cluster: &mut Cluster, ms: u64) -> Vec<Sent> {
    let mut answers = Vec::new();
    for _ in 0..ms / 10 {
        cluster.mono_ms += 10;
        for number in 1..=3 {
            cluster.with(number, |shard, now, store, out| shard.on_tick(now, store, out));
        }
        while !cluster.queue.is_empty() || (1..=3).any(|number| cluster.load(number)) {
            answers.extend(cluster.hold(|body| matches!(body, Body::DeliverAck { .. })));
            cluster.deliver();
        }
    }
    answers
}

#[test]
fn a_late_answer_does_not_settle_the_next_salvaged_writes() {
    let (mut cluster, batch) = (cluster(Bug::None), DELIVERED_WRITES.real);
    (0..2 * batch).for_each(|number| set(&mut cluster, 1, &format!("{{tag}}{number}"), "v"));
    damaged(&mut cluster, 1);
    answers_within(&mut cluster, SALVAGE_PATIENCE_MS - 100);
    let mut repeated = answers_within(&mut cluster, 2_000);
    assert_eq!(repeated.len(), 2, "both owners have got the first writes again");
    for _ in 0..2 {
        cluster.queue.push_front(repeated.pop().unwrap());
        cluster.deliver();
        answers_within(&mut cluster, 100);
    }
    answers_within(&mut cluster, 2 * SALVAGE_PATIENCE_MS);
    assert_eq!(cluster.servers[0].shard.stats().rebuild.writes_salvaged, batch as u64);
}

#[test]
fn what_only_the_damaged_server_had_is_salvaged() {
    for (bug, kept) in [(Bug::None, true), (Bug::SalvageSkipped, false)] {
        let mut cluster = cluster(bug);
        cluster.set(2, "{tag}causal", "seen", BLIND, MAJORITY);
        cut(&mut cluster, 1, 2);
        cut(&mut cluster, 1, 3);
        cluster.set(1, "{tag}plain", "only here", Basis::Plain, ONE);
        let token = cluster.get(1, "{tag}causal", ONE).record.token();
        cluster.set(1, "{tag}causal", "over it", Basis::Causal(token), ONE);
        cluster.set(1, "{tag}other", "sibling", BLIND, ONE);
        damaged(&mut cluster, 1);
        cluster.pass_with_disks(6_000);
        if kept {
            assert_eq!(state(&cluster, 1), SlotState::Salvaging, "no other owner has it yet");
            let waits = cluster.servers[0].shard.rebuilds_wait_for();
            assert_eq!(waits.values().copied().collect::<Vec<_>>(), [1, 1], "{waits:?}");
        }
        heal(&mut cluster);
        cluster.pass_with_disks(1_000);
        assert_eq!(state(&cluster, 1), SlotState::Complete);
        assert!(are_the_same(&cluster));
        let found = cluster.value(3, "{tag}plain", MAJORITY);
        assert_eq!(found.is_some(), kept, "{bug:?}");
        let record = cluster.get(2, "{tag}causal", MAJORITY).record;
        assert_eq!(record.versions.len(), 1);
        assert_eq!(record.plain(0).is_some_and(|version| !version.ctx.is_empty()), kept);
        assert_eq!(cluster.value(2, "{tag}other", MAJORITY).is_some(), kept);
    }
}

#[test]
fn what_is_deleted_elsewhere_does_not_come_back() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "{tag}a", "old");
    cut(&mut cluster, 1, 2);
    cut(&mut cluster, 1, 3);
    cluster.run(2, "{tag}a", Op::Delete { basis: Basis::Plain }, MAJORITY);
    damaged(&mut cluster, 1);
    heal(&mut cluster);
    cluster.pass_with_disks(1_000);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    assert!(are_the_same(&cluster));
    assert_eq!(cluster.value(1, "{tag}a", MAJORITY), None);
}

#[test]
fn requests_go_to_other_owners_during_a_rebuild() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "{tag}a", "value");
    cut(&mut cluster, 1, 3);
    damaged(&mut cluster, 1);
    cluster.pass_with_disks(6_000);
    assert_eq!(
        state(&cluster, 1),
        SlotState::Rebuilding { has_watermarks: true },
        "s3 may know more than s2"
    );
    assert_eq!(cluster.servers[0].shard.rebuilds_wait_for().get(&MemberNumber(3)), Some(&1));
    // s1 forwards, and s2 and s3 are a majority.
    assert_eq!(cluster.value(1, "{tag}a", MAJORITY).as_deref(), Some("value"));
    set(&mut cluster, 1, "{tag}b", "written meanwhile");
    assert_eq!(cluster.value(2, "{tag}b", MAJORITY).as_deref(), Some("written meanwhile"));
    // s1 declines an offer, and buffers the write once s3 has accepted it.
    cluster.set(2, "{tag}b", "at all owners", Basis::Plain, level(3, true));
    assert!(cluster.servers[0].shard.stats().rebuild.writes_buffered > 0);
    assert!(matches!(cluster.run(1, "{tag}a", Op::Get, level(3, true)), Outcome::Rejected(_)));
    heal(&mut cluster);
    cluster.pass_with_disks(2_000);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    assert!(are_the_same(&cluster));
    assert_eq!(cluster.servers[0].store.live(slot().hints()), 0, "the buffer is empty again");
    assert_eq!(cluster.value(1, "{tag}a", level(3, true)).as_deref(), Some("value"));
}

#[test]
fn no_write_is_acknowledged_before_the_watermarks_of_a_complete_owner() {
    for (bug, expected) in [(Bug::None, false), (Bug::FillAckBeforeItsLine, true)] {
        let mut cluster = cluster(bug);
        cut(&mut cluster, 1, 2);
        cut(&mut cluster, 1, 3);
        // The other owners have finished a GC round up to this time. s1 has lost what it knew about that.
        let closed = SlotMeta { fence: Hlc(900 << 16), watermark: Hlc(900 << 16), ..SlotMeta::default() };
        put_meta(&mut cluster, 2, closed);
        put_meta(&mut cluster, 3, closed);
        damaged(&mut cluster, 1);
        cluster.pass_with_disks(500);
        assert_eq!(state(&cluster, 1), SlotState::Rebuilding { has_watermarks: false });
        let verdict = offer(&mut cluster, a_write(b"{tag}late", Hlc(800 << 16)));
        let acknowledged = matches!(verdict, Some(WriteVerdict::Taken { .. }));
        assert_eq!(acknowledged, expected, "{bug:?}: {verdict:?}");
        heal(&mut cluster);
        cluster.pass_with_disks(1_000);
        assert_eq!(state(&cluster, 1), SlotState::Complete);
        // If the write were acknowledged, it would be lost: it is below the GC watermark, and no other server has it.
        assert!(cluster.servers[0].store.records().is_empty());
        let verdict = offer(&mut cluster, a_write(b"{tag}late", Hlc(800 << 16)));
        assert_eq!(verdict, Some(WriteVerdict::TooOld));
    }
}

#[test]
fn a_buffered_write_is_judged_by_the_gc_watermark_alone() {
    let mut cluster = cluster(Bug::None);
    cut(&mut cluster, 1, 3);
    damaged(&mut cluster, 1);
    cluster.pass_with_disks(500);
    let verdict = offer(&mut cluster, a_write(b"{tag}late", Hlc(800 << 16)));
    assert!(matches!(verdict, Some(WriteVerdict::Taken { durable: true, .. })), "{verdict:?}");
    // A GC round that never finished has raised the write fence above it.
    let raised = SlotMeta { fence: Hlc(900 << 16), watermark: Hlc(700 << 16), ..SlotMeta::default() };
    put_meta(&mut cluster, 3, raised);
    heal(&mut cluster);
    cluster.pass_with_disks(3_000);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    let held = cluster.servers[0].store.records();
    assert!(held.contains_key(&(slot(), b"{tag}late".to_vec())), "it was acknowledged");
    assert_eq!(slot_meta(&cluster, 1).fence, raised.fence);
}

#[test]
fn a_page_under_a_higher_gc_watermark_voids_what_was_fetched_before() {
    for (bug, kept) in [(Bug::None, false), (Bug::FillKeptAboveItsLine, true)] {
        let mut cluster = cluster(bug);
        // s3 still has a deleted record. It knows neither the delete nor the GC round that covered it.
        set(&mut cluster, 1, "{tag}a", "deleted since");
        for number in [0, 1] {
            let store = &mut cluster.servers[number].store;
            store.apply(slot(), &[Mutation::DropSlot]);
        }
        cut(&mut cluster, 1, 2);
        damaged(&mut cluster, 1);
        cluster.pass_with_disks(500);
        assert!(cluster.servers[0].store.records().contains_key(&(slot(), b"{tag}a".to_vec())));
        let closed = SlotMeta { fence: Hlc(1 << 50), watermark: Hlc(1 << 50), ..SlotMeta::default() };
        put_meta(&mut cluster, 2, closed);
        put_meta(&mut cluster, 3, closed);
        cluster.servers[2].store.apply(slot(), &[Mutation::DropSlot]);
        heal(&mut cluster);
        cluster.pass_with_disks(2_000);
        assert_eq!(state(&cluster, 1), SlotState::Complete);
        let back = cluster.servers[0].store.records().contains_key(&(slot(), b"{tag}a".to_vec()));
        assert_eq!(back, kept, "{bug:?}");
    }
}

#[test]
fn a_source_in_another_incarnation_is_asked_for_everything_again() {
    let mut cluster = cluster(Bug::None);
    cluster.servers.iter_mut().for_each(|server| server.store.most_page_records = Some(256));
    // Enough for several pages.
    for number in 0..1_000 {
        set(&mut cluster, 1, &format!("{{tag}}{number}"), "value");
    }
    cut(&mut cluster, 1, 3);
    damaged(&mut cluster, 1);
    let fetched = |cluster: &Cluster| cluster.servers[0].shard.stats().rebuild.records_fetched;
    while fetched(&cluster) == 0 {
        cluster.pass(10);
        cluster.load(1);
        cluster.load(2);
    }
    assert!(fetched(&cluster) < 500);
    cluster.with(2, |shard, _, _, _| shard.on_incarnation(2));
    heal(&mut cluster);
    cluster.pass_with_disks(8_000);
    assert_eq!(cluster.servers[0].shard.stats().rebuild.discarded, 1);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    assert!(are_the_same(&cluster));
}

#[test]
fn a_slot_whose_metadata_cannot_be_read_is_rebuilt() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "{tag}a", "value");
    let another_version = [1, 0, 0, 0];
    cluster.servers[0].store.apply(slot(), &[Mutation::SlotMeta(&another_version)]);
    cluster.restart(1);
    cluster.pass_with_disks(3_000);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    assert!(are_the_same(&cluster));
}

#[test]
fn a_restart_in_the_middle_starts_the_rebuild_again() {
    for early in [true, false] {
        let mut cluster = cluster(Bug::None);
        for number in 0..20 {
            set(&mut cluster, 1, &format!("{{tag}}{number}"), "value");
        }
        let before = cluster.servers[1].store.records();
        if early {
            cut(&mut cluster, 1, 2);
        }
        cut(&mut cluster, 1, 3);
        damaged(&mut cluster, 1);
        cluster.pass_with_disks(500);
        let expected =
            if early { SlotState::Salvaging } else { SlotState::Rebuilding { has_watermarks: true } };
        assert_eq!(state(&cluster, 1), expected);
        let late = a_write(b"{tag}late", Hlc(2_000_000 << 16));
        let verdict = offer(&mut cluster, late.clone());
        assert_eq!(matches!(verdict, Some(WriteVerdict::Taken { .. })), !early);
        cluster.restart(1);
        // Until more is known, the slot is not served.
        assert!(matches!(cluster.run(1, "{tag}1", Op::Get, ONE), Outcome::Read(_) | Outcome::Rejected(_)));
        assert_ne!(state(&cluster, 1), SlotState::Complete);
        heal(&mut cluster);
        cluster.pass_with_disks(2_000);
        assert_eq!(state(&cluster, 1), SlotState::Complete);
        let mut after = cluster.servers[0].store.records();
        assert_eq!(after.remove(&(slot(), b"{tag}late".to_vec())).is_some(), !early, "the buffer stayed");
        assert_eq!(after, before);
    }
}

/// s1 and s2 rebuild the slot and cannot reach each other. s3 has a complete copy.
fn two_rebuild() -> Cluster {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 3, "{tag}a", "value");
    cut(&mut cluster, 1, 2);
    damaged(&mut cluster, 1);
    damaged(&mut cluster, 2);
    cluster.pass_with_disks(8_000);
    cluster
}

#[test]
fn two_owners_that_rebuild_a_slot_send_each_other_their_buffers() {
    let mut cluster = two_rebuild();
    for number in [1, 2] {
        assert_eq!(state(&cluster, number), SlotState::Rebuilding { has_watermarks: true });
    }
    // Only s2 has this write, in its buffer. s1 does not have it at all.
    cut(&mut cluster, 1, 3);
    cluster.set(3, "{tag}b", "buffered", BLIND, MAJORITY);
    heal(&mut cluster);
    cluster.pass_with_disks(8_000);
    for number in [1, 2] {
        assert_eq!(state(&cluster, number), SlotState::Complete);
    }
    assert!(are_the_same(&cluster));
    assert_eq!(cluster.value(1, "{tag}b", MAJORITY).as_deref(), Some("buffered"));
}

#[test]
fn a_damaged_piece_of_a_buffer_does_not_hide_the_rest_of_it() {
    let mut cluster = two_rebuild();
    cut(&mut cluster, 1, 3);
    // More than a page, in the buffer of s2.
    for number in 0..300 {
        cluster.set(3, &format!("{{tag}}{number:03}"), "buffered", BLIND, MAJORITY);
    }
    cluster.servers[1].store.damage(slot().hints(), b"{tag}007");
    let (mut sent, mut after) = (0, None);
    loop {
        let body = asking(Asker::Rebuild, pull(Filter::Buffer, after));
        let ask = Message { epoch: Epoch(1), deadline_ms: 0, time: Hlc(1), slot: Some(slot()), body };
        cluster.with(2, |shard, now, store, out| shard.on_message(MemberNumber(1), ask, now, store, out));
        while cluster.load(2) {}
        let answers = cluster.hold(|body| answer_in(body).is_some());
        let Some(Answer::Page(page)) = answers.last().and_then(|(.., message)| answer_in(&message.body))
        else {
            panic!("s2 sends its buffer");
        };
        sent += page.records.len();
        let ListEnd::More(last) = page.end.clone() else { break };
        after = Some(last);
    }
    assert_eq!(sent, 299);
}

#[test]
fn no_complete_owner_is_left_until_an_operator_names_one() {
    let mut cluster = cluster(Bug::None);
    set(&mut cluster, 1, "{tag}a", "value");
    for number in 1..=3 {
        damaged(&mut cluster, number);
    }
    cluster.pass_with_disks(10_000);
    for number in 1..=3 {
        assert_eq!(state(&cluster, number), SlotState::Salvaging, "no owner is complete");
    }
    let forced =
        cluster.with(1, |shard, now, store, out| shard.force_complete([slot()].into_iter(), now, store, out));
    assert_eq!((forced, state(&cluster, 1)), (1, SlotState::Complete));
    cluster.pass_with_disks(20_000);
    for number in 2..=3 {
        assert_eq!(state(&cluster, number), SlotState::Complete, "the others are rebuilt from s1");
    }
    assert!(are_the_same(&cluster));
    assert_eq!(cluster.value(2, "{tag}a", MAJORITY).as_deref(), Some("value"));
}

#[test]
fn a_slot_that_is_being_rebuilt_is_not_compared_and_sends_nothing() {
    for (bug, serves) in [(Bug::None, false), (Bug::FillingServes, true)] {
        let mut cluster = cluster(bug);
        set(&mut cluster, 1, "{tag}a", "value");
        cut(&mut cluster, 1, 3);
        damaged(&mut cluster, 1);
        cluster.pass_with_disks(REBUILD_REST_MS);
        let ask = |ask| Message {
            epoch: Epoch(1),
            deadline_ms: 0,
            time: Hlc(1),
            slot: Some(slot()),
            body: asking(Asker::AntiEntropy, ask),
        };
        for question in [
            Question::Sums(Watermarks::default()),
            pull(Filter::Sums { names: Vec::new(), above: Hlc::ZERO, repairs: 0 }, None),
            pull(Filter::Keys(vec![Bytes::from_static(b"{tag}a")]), None),
        ] {
            let mut out = Outbox::default();
            cluster.with(1, |shard, now, store, _| {
                shard.on_message(MemberNumber(2), ask(question), now, store, &mut out);
            });
            let refused = out
                .sends
                .iter()
                .any(|send| answer_in(&send.message.body) == Some(&Answer::Declined(Declined::Rebuilding)));
            assert_eq!(refused, !serves);
        }
        assert_eq!(cluster.servers[0].shard.stats().rebuild.slots_rebuilding, 1);
    }
}

#[test]
fn a_slot_with_one_owner_serves_what_can_be_read() {
    let mut cluster = Cluster::new(1, 1, Bug::None);
    cluster.set(1, "{tag}a", "value", Basis::Plain, ONE);
    damaged(&mut cluster, 1);
    cluster.pass_with_disks(500);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
    assert_eq!(cluster.value(1, "{tag}a", ONE).as_deref(), Some("value"));
}

#[test]
fn a_rebuild_ends_although_a_page_has_more_records_than_requests_may_wait() {
    let mut cluster = Cluster::new(3, 3, Bug::None);
    cluster.shrink(Capacity { operations: 4, ..Capacity::default() }, Bug::None);
    cluster.pass_with_disks(20);
    (0..40).for_each(|number| set(&mut cluster, 2, &format!("{{tag}}{number}"), "value"));
    cut(&mut cluster, 1, 3);
    damaged(&mut cluster, 1);
    cluster.pass_with_disks(500);
    heal(&mut cluster);
    for _ in 0..100 {
        // The records from s2 are on disk when those from s3 arrive.
        cluster.servers[0].store.flush();
        cluster.pass_with_disks(10);
    }
    assert_eq!(state(&cluster, 1), SlotState::Complete);
}

/// s1 rebuilds, and has acknowledged a write of s2, whose clock is ahead. s3 has missed that write, and begins a later one.
fn later_write_beside_a_rebuild() -> (Cluster, clockwise_core::protocol::request::Ticket) {
    let mut cluster = cluster(Bug::None);
    cluster.lost = Some(|to, body| to == MemberNumber(3) && matches!(body, Body::Exchange(_)));
    damaged(&mut cluster, 1);
    cluster.pass_with_disks(500);
    assert_eq!(state(&cluster, 1), SlotState::Rebuilding { has_watermarks: true });
    cluster.servers[1].skew_ms = 200;
    cluster.cut = vec![(2, 3), (1, 3)];
    cluster.set(2, "{tag}k", "earlier", Basis::Plain, ONE);
    cluster.cut.clear();
    let ticket = cluster.begin(3, "{tag}k", plain("later"), Level::SLOPPY);
    (cluster, ticket)
}

#[test]
fn a_later_write_wins_although_an_owner_that_rebuilds_answers_first() {
    let (mut cluster, ticket) = later_write_beside_a_rebuild();
    cluster.queue.make_contiguous().sort_by_key(|(_, to, _)| *to);
    cluster.pass_with_disks(50);
    assert!(matches!(cluster.replies[&ticket], Outcome::Written(_)));
    assert_eq!(cluster.value(2, "{tag}k", MAJORITY).as_deref(), Some("later"));
}

#[test]
fn without_the_third_owner_an_owner_that_rebuilds_counts_as_a_stand_in() {
    let (mut cluster, ticket) = later_write_beside_a_rebuild();
    cluster.cut = vec![(3, 2)];
    cluster.pass_with_disks(2 * HEDGE_MS);
    let Outcome::Written(answer) = &cluster.replies[&ticket] else { panic!("two servers have answered") };
    let acks: Vec<_> = answer.receipt.acks.iter().map(|ack| (ack.member.0, ack.owner)).collect();
    assert_eq!(acks, [(3, true), (1, false)]);
}

#[test]
fn a_count_of_hints_that_damage_has_left_too_high_is_corrected_at_the_start() {
    let mut cluster = cluster(Bug::None);
    let hints = slot().hints();
    cluster.servers[0].store.apply(hints, &[Mutation::Forget { key: b"gone", live: 1, sums: &[] }]);
    cluster.restart(1);
    cluster.pass_with_disks(50);
    assert_eq!(cluster.servers[0].store.live(hints), 0);
}

#[test]
fn a_salvage_ends_although_a_delivery_has_more_keys_than_requests_may_wait_for_the_disk() {
    let mut cluster = cluster(Bug::None);
    cluster.shrink(clockwise_core::shard::Capacity { operations: 4, ..Default::default() }, Bug::None);
    cluster.pass_with_disks(4_000);
    (0..30).for_each(|number| set(&mut cluster, 1, &format!("{{tag}}{number}"), "value"));
    cluster.servers.iter_mut().for_each(|server| server.store.flush());
    damaged(&mut cluster, 1);
    cluster.pass_with_disks(10_000);
    assert_eq!(state(&cluster, 1), SlotState::Complete);
}

#[test]
fn the_only_owner_serves_nothing_of_a_slot_whose_log_is_lost() {
    let mut cluster = Cluster::new(1, 1, Bug::None);
    ["{tag}a", "other"].into_iter().for_each(|key| drop(cluster.set(1, key, "v", Basis::Plain, ONE)));
    cluster.with(1, |shard, now, store, out| shard.on_slots_lost([slot()].into_iter(), now, store, out));
    cluster.pass_with_disks(500);
    cluster.restart(1);
    cluster.pass_with_disks(500);
    assert!(matches!(cluster.run(1, "{tag}a", Op::Get, ONE), Outcome::Rejected(_)));
    assert_eq!(cluster.value(1, "other", ONE).as_deref(), Some("v"));
    assert_eq!(cluster.servers[0].store.live(slot()), 1, "the records stay for the operator");
}
