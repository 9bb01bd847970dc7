//! Decided writes enter the records, mostly without their value being sent again (rule R44).
//!
//! At its vote an owner notes whether the proposal replaces its whole record. If the record is still the same at the commit, the new
//! record follows from the proposal alone. Then the old record is not read again, even if it has left the memory.

use super::proposals::Replaced;
use crate::{
    base::ids::{Dot, Lsn, MemberNumber},
    bug::Bug,
    limits::{EARLY_OWNERS, RECORD_BYTES},
    local::replica::{Context, Current, NameIndexes, SlowReason, record::SCRATCH_BYTES, size},
    protocol::message::{Body, StampedRecord, Terms},
    protocol::request::Level,
    protocol::task::{Members, Task},
    records::storage::{Mutation, Similarity, SpaceUse},
    records::version::{DotSet, Kind, Mark, Payload, Record, RecordHeader, Write},
    records::{slot::Slot, tree::Item},
    time::hlc::Hlc,
};
use alloc::{borrow::Cow, sync::Arc, vec};
use bytes::Bytes;
use core::ops::Range;

impl Replaced {
    /// `None`: the write must be joined with the record. `digest` is the digest of the record.
    #[inline]
    pub(crate) fn of(header: &RecordHeader, digest: u128, write: &Write) -> Option<Replaced> {
        let RecordHeader { seen, mark, hi, has_version, expires_ms, .. } = header;
        replaces(write, seen, *mark, *hi).then(|| Replaced {
            bytes: 0,
            item: if seen.is_empty() {
                Item::default()
            } else {
                Item::of_parts(digest, *has_version, *expires_ms, *hi)
            },
            had_version: *has_version,
        })
    }
}

/// Whether the join of a decided write with a record of these parts is the write alone.
#[inline]
fn replaces(write: &Write, seen: &DotSet, mark: Mark, hi: Hlc) -> bool {
    let Write { dot, lo, cmark, time, .. } = *write;
    let source = |mark: Mark| mark.map(|(_, dot)| dot);
    write.kind == Kind::Register
        && dot.actor.decides()
        && write.retries.is_none()
        && write.ctx == *seen
        && lo == seen.top(dot.actor) + 1
        && lo <= dot.counter
        && time > hi
        && (mark.is_none() || source(mark) == source(cmark))
        && mark <= cmark
        && cmark <= Some(write.rank())
        && write.rank().0 <= time
}

/// The seen dots of a record that holds only this write.
#[inline]
fn seen_after(write: &Write) -> DotSet {
    let mut seen = write.ctx.clone();
    seen.add_range(write.dot.actor, write.lo, write.dot.counter);
    seen
}

/// Like [`Replaced::of`], for a decoded record. `digest`: that of the record, if it is known.
pub(super) fn replaced_by(
    slot: Slot,
    record: &Record,
    digest: Option<u128>,
    write: &Write,
    cx: &Context<'_>,
) -> Option<Replaced> {
    (record.retries.is_none() && replaces(write, &record.seen, record.mark, record.hi)).then(|| Replaced {
        item: digest.map_or_else(|| cx.item(slot, &write.key, record), |it| Item::with_digest(it, record)),
        had_version: !record.versions.is_empty(),
        bytes: size::of_record(&write.key, record),
    })
}

/// Whether a decided write at this level may be answered before the other owners have it (rule R36).
pub(crate) fn may_answer_early(slot: Slot, level: Level, cx: &Context<'_>) -> bool {
    // After a write at level `all`, a read from any one owner must see the write.
    cx.layout.owner_set(slot).len() == EARLY_OWNERS
        && level.need.of(EARLY_OWNERS) < EARLY_OWNERS
        && !level.need.is_by_dc()
        && cx.layout_record.next().is_none()
}

/// The other owners, if it is enough to name a decided write to them. An owner that is down needs a hint with the write.
pub(crate) fn owners_to_notify(slot: Slot, write: &Write, level: Level, cx: &Context<'_>) -> Option<Members> {
    let is_usual = may_answer_early(slot, level, cx) && write.epoch == cx.layout.epoch();
    let others = cx.layout.two_other_owners(slot, cx.config.me)?;
    (is_usual && others.iter().all(|other| cx.liveness.is_live(*other))).then(|| Members::from(&others))
}

/// What the disk space for a write is used for.
pub(crate) fn space_use(write: &Write) -> SpaceUse {
    SpaceUse::of_write(write.has_value()).for_key(&write.key)
}

/// Tells other owners which proposal is decided, without its value.
/// `has_voted`: this server has accepted it, so one of the others may not have.
pub(crate) fn notify_decided(
    owners: Members,
    slot: Slot,
    write: &Write,
    has_voted: bool,
    cx: &mut Context<'_>,
) {
    let digest = digest_after(slot, write, &seen_after(write), cx);
    send_decided(owners, slot, write, digest, has_voted, cx);
}

fn send_decided(
    owners: Members,
    slot: Slot,
    write: &Write,
    digest: u128,
    has_voted: bool,
    cx: &mut Context<'_>,
) {
    // A delete cannot be reconstructed from the record, and an owner that rebuilds the slot keeps only writes.
    let body = match has_voted && !write.has_value() {
        true => {
            Body::Write { op: cx.next_delivery_id(), terms: Terms::Store, write: Arc::new(write.clone()) }
        }
        false => Body::Decided { key: write.key.clone(), number: write.dot.counter, digest },
    };
    cx.send_all(owners, Some(slot), 0, body);
}

fn digest_after(slot: Slot, write: &Write, seen: &DotSet, cx: &Context<'_>) -> u128 {
    cx.layout.spec().digest_key.digest_of(slot, &write.key, seen, Some(write.rank()), None)
}

/// The proposer's fast path of a commit: stores a decided write, and names it to the other owners. Its requests may be answered at
/// once. `replaced` describes the present record; it is needed only if this server has not accepted the proposal. False: nothing has
/// changed.
pub(crate) fn commit_early(
    slot: Slot,
    write: &Write,
    level: Level,
    replaced: Option<Replaced>,
    cx: &mut Context<'_>,
) -> bool {
    let accepted = cx.replica.acceptor.proposals.get(slot, &write.key);
    let has_voted = accepted.is_some();
    let replaced = match accepted {
        Some(accepted) if accepted.write.dot == write.dot => accepted.replaces,
        None if replaced.is_some() && cx.admits_for(space_use(write)).is_ok() => replaced,
        _ => None,
    };
    let Some((replaced, owners)) = replaced.zip(owners_to_notify(slot, write, level, cx)) else {
        return false;
    };
    let seen = seen_after(write);
    let digest = digest_after(slot, write, &seen, cx);
    let is_stored = store_decided(slot, write, replaced, (&seen, digest), cx);
    if is_stored {
        send_decided(owners, slot, write, digest, has_voted, cx);
    }
    is_stored
}

/// Handles [`Body::Decided`].
pub(crate) fn decided(
    from: MemberNumber,
    (slot, key): (Option<Slot>, Bytes),
    dot: Dot,
    digest: u128,
    cx: &mut Context<'_>,
) {
    let Some(slot) = slot.filter(|slot| cx.holds(*slot) && Slot::of(&key) == *slot) else { return };
    if cx.withholds(slot) {
        // The rebuild buffers the write.
        ask_for_decided(from, slot, key, cx);
    } else if !try_fast_decided(slot, &key, dot, digest, cx) {
        // The proposal may still wait for the disk. The task runs after the vote.
        cx.look_up(slot, key, Task::TakeDecided(from, dot));
    }
}

/// Handles [`Body::NotHeld`].
pub(crate) fn not_held(from: MemberNumber, (slot, key): (Option<Slot>, Bytes), cx: &mut Context<'_>) {
    if let Some(slot) = slot.filter(|slot| cx.holds(*slot) && Slot::of(&key) == *slot) {
        cx.look_up(slot, key, Task::SendLastDecided(from));
    }
}

/// An owner's fast path of a commit. `digest`: that of the record which holds only the decided write. False: nothing has changed.
pub(crate) fn try_fast_decided(slot: Slot, key: &[u8], dot: Dot, digest: u128, cx: &mut Context<'_>) -> bool {
    let Some(accepted) = cx.replica.acceptor.proposals.get(slot, key) else { return false };
    let is_named = accepted.write.dot == dot || cx.config.bug.is(Bug::AnyProposalCommitted);
    if !is_named {
        return false;
    }
    let Some(replaced) = accepted.replaces else { return false };
    let (write, meta) = (Arc::clone(&accepted.write), cx.stored_meta(slot));
    // Rule R4.
    write.time > meta.fence.max(meta.watermark)
        && store_decided(slot, &write, replaced, (&seen_after(&write), digest), cx)
}

/// Stores a decided write in place of a record, and drops the proposal of its key. False: nothing has changed.
fn store_decided(
    slot: Slot,
    write: &Write,
    replaced: Replaced,
    after: (&DotSet, u128),
    cx: &mut Context<'_>,
) -> bool {
    let is_stored = replace_record(slot, write, replaced, after, cx).is_some();
    if is_stored {
        cx.drop_decided(slot, &write.key);
        cx.resume_reads(slot, &write.key);
    }
    is_stored
}

/// The fast path of a commit for one write of a batch that is above the write fence. Returns the log position. `None`: nothing has changed.
pub(super) fn enter_write(
    slot: Slot,
    write: &Write,
    replaced: Replaced,
    cx: &mut Context<'_>,
) -> Option<Lsn> {
    let seen = seen_after(write);
    replace_record(slot, write, replaced, (&seen, digest_after(slot, write, &seen, cx)), cx)
}

#[inline(always)]
fn replace_record(
    slot: Slot,
    write: &Write,
    replaced: Replaced,
    (seen, digest): (&DotSet, u128),
    cx: &mut Context<'_>,
) -> Option<Lsn> {
    let key = &write.key;
    // A task that waits for the disk must not find a record that is older than this write.
    if cx.withholds(slot) || cx.is_parked(slot, key) {
        return None;
    }
    let mut record = core::mem::take(&mut cx.replica.scratch);
    record.clear();
    write.encode_alone(seen, &mut record);
    crate::slow_assert!(is_delta(write, &record), "the fast path gives the same record");
    let mut lsn = None;
    if record.len() <= RECORD_BYTES {
        let resize = if crate::records::key::is_namespaced(key) {
            resized(slot, write, &replaced, cx).ok()?
        } else {
            None
        };
        let expires_ms =
            if let Payload::Value { expires_ms, .. } = write.payload { expires_ms } else { None };
        let item = Item::of_parts(digest, write.has_value(), expires_ms, write.time);
        let live = i8::from(write.has_value()) - i8::from(replaced.had_version);
        let sums = cx.tree_changed(slot, key, live, replaced.item, item);
        if let Some(part) = write.long_part(0..record.len()) {
            note_base(slot, write, part, cx);
        }
        let put = Mutation::Put { key, record: &record, live, sums: &sums };
        lsn = Some(match resize {
            Some(resize) => cx.store.apply_decided(slot, &[put, resize]),
            None => cx.store.apply_decided(slot, &[put]),
        });
        if write.has_value() {
            cx.value_stored(slot, key, &record);
        }
    }
    // A large buffer may still contain the deleted value.
    if write.has_value() || record.capacity() <= SCRATCH_BYTES {
        cx.replica.scratch = record;
    }
    lsn
}

/// Lets the log take the value of a decided write from its proposal, or else from the old record (rule R81).
#[inline(never)]
fn note_base(slot: Slot, write: &Write, part: Range<usize>, cx: &mut Context<'_>) {
    let accepted = cx.replica.acceptor.proposals.get(slot, &write.key);
    let (slot, key, from) = match accepted.and_then(|it| Some((it.name, it.value_offset?))) {
        Some((name, offset)) => (slot.hints(), cx.replica.copies.of(&name), offset as usize),
        None => (slot, write.key.clone(), 0),
    };
    cx.store.note_similar(Similarity { mutation: 0, part, slot, key, from });
}

/// Notes a write of a namespace, and returns what it does to the size. Fails if only the slow path can tell.
#[cold]
fn resized(
    slot: Slot,
    write: &Write,
    replaced: &Replaced,
    cx: &mut Context<'_>,
) -> Result<Option<Mutation<'static>>, SlowReason> {
    let key = &write.key;
    let old = match replaced.bytes {
        0 if replaced.had_version => {
            let (stored, _) = cx.store.get_from_memory(slot, key).ok_or(SlowReason::NotInMemory)?;
            size::of_record(key, &Record::decode(stored).or(Err(SlowReason::Record))?)
        }
        bytes => bytes,
    };
    let new = match write.payload.clone() {
        Payload::Value { bytes, expires_ms, typed } => {
            Some(crate::changes::change::Entry::new(bytes, expires_ms, typed))
        }
        Payload::Delete => None,
    };
    NameIndexes::record_changed(slot, key, || Cow::Owned(write.delta()), cx);
    Ok(size::changed(slot, key, (old, size::of_entry(key, new.as_ref())), cx))
}

/// An owner's slow path of a commit: joins the proposal with this dot into the record, or asks the proposer for the write.
pub(crate) fn take_decided(
    from: MemberNumber,
    (slot, key): (Slot, Bytes),
    dot: Dot,
    current: Current,
    cx: &mut Context<'_>,
) {
    let accepted = cx.replica.acceptor.proposals.get(slot, &key);
    match accepted.map(|accepted| Arc::clone(&accepted.write)).filter(|write| write.dot == dot) {
        // Space was reserved with the proposal. If the write is refused, the proposal stays, and is decided again (rule R33).
        Some(write) => _ = cx.take(slot, &write, current, true),
        None => ask_for_decided(from, slot, key, cx),
    }
}

/// Tells a proposer that this server cannot commit the proposal that the proposer has named.
fn ask_for_decided(proposer: MemberNumber, slot: Slot, key: Bytes, cx: &mut Context<'_>) {
    if !cx.config.bug.is(Bug::MissingProposalIgnored) {
        cx.send(proposer, Some(slot), 0, Body::NotHeld { key });
    }
}

/// Sends the last decided write of a key to an owner that does not hold its proposal. No answer is awaited.
pub(crate) fn send_last_decided(
    to: MemberNumber,
    slot: Slot,
    key: Bytes,
    current: Current,
    cx: &mut Context<'_>,
) {
    let body = match last_decided_write(&key, &current.record, cx) {
        Some(write) => Body::Write { op: cx.next_delivery_id(), terms: Terms::Store, write: Arc::new(write) },
        None if current.record.is_empty() => return,
        None => {
            let record = StampedRecord { stamp: cx.stamp(slot), record: current.encoded };
            Body::Repair { op: None, key, records: vec![record] }
        }
    };
    cx.send(to, Some(slot), 0, body);
}

/// The last decided write of a record, as it was proposed. `None`: it was a delete, or its version is gone.
fn last_decided_write(key: &Bytes, record: &Record, cx: &Context<'_>) -> Option<Write> {
    Write::again(key, record, record.version(record.last_decided()?)?, cx.layout.epoch())
}

/// Whether a stored record holds nothing but this write.
fn is_delta(write: &Write, stored: &[u8]) -> bool {
    let (delta, mut encoded) = (write.delta(), alloc::vec::Vec::new());
    delta.encode(&mut encoded);
    encoded == stored && delta.check().is_ok()
}
