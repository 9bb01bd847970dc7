//! Decided writes enter the records, mostly without a lookup.
//!
//! At its vote an owner notes whether the proposal replaces its whole record. If the record is still the same at the commit, the new
//! record follows from the proposal alone. Then the old record is not read again, even if it has left the memory.

use super::table::Replaced;
use crate::{
    base::ids::Lsn,
    limits::{EARLY_OWNERS, RECORD_BYTES},
    local::replica::Trees,
    local::replica::record::SCRATCH_BYTES,
    local::replica::{Arrivals, Context, NameIndexes, SlowReason, size},
    protocol::request::Level,
    records::slot::Slot,
    records::storage::{Mutation, Similarity, SpaceUse},
    records::tree::Item,
    records::version::{DotSet, Kind, Mark, Payload, Record, RecordHeader, Write},
    time::hlc::Hlc,
};
use alloc::borrow::Cow;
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
pub(crate) fn replaced_by(
    slot: Slot,
    record: &Record,
    digest: Option<u128>,
    write: &Write,
    cx: &Context<'_>,
) -> Option<Replaced> {
    (record.retries.is_none() && replaces(write, &record.seen, record.mark, record.hi)).then(|| Replaced {
        item: digest.map_or_else(|| cx.item(slot, &write.key, record), |it| Item::with_digest(it, record)),
        had_version: record.has_value(),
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

/// What the disk space for a write is used for.
pub(crate) fn space_use(write: &Write) -> SpaceUse {
    SpaceUse::of_write(write.has_value()).for_key(&write.key)
}

/// The fast path of a commit for one write of a batch that is above the write fence. Returns the log position. `None`: nothing has changed.
#[inline]
pub(crate) fn enter_write(
    slot: Slot,
    write: &Write,
    replaced: Replaced,
    cx: &mut Context<'_>,
) -> Option<Lsn> {
    let seen = &seen_after(write);
    let digest = cx.layout.spec().digest_key.digest_of(slot, &write.key, seen, Some(write.rank()), None);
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
        let sums = Trees::changed(slot, key, live, replaced.item, item, cx);
        if let Some(part) = write.long_part(0..record.len()) {
            note_base(slot, write, part, cx);
        }
        let put = Mutation::Put { key, record: &record, live, sums: &sums };
        let applied = *lsn.insert(match resize {
            Some(resize) => cx.store.apply_decided(slot, &[put, resize]),
            None => cx.store.apply_decided(slot, &[put]),
        });
        Arrivals::note(slot, key, &record, applied, cx);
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
        Payload::Freed { .. } | Payload::Delete => None,
    };
    NameIndexes::record_changed(slot, key, || Cow::Owned(write.delta()), cx);
    Ok(size::changed(slot, key, (old, size::of_entry(key, new.as_ref())), cx))
}

/// Whether a stored record holds nothing but this write.
fn is_delta(write: &Write, stored: &[u8]) -> bool {
    let (delta, mut encoded) = (write.delta(), alloc::vec::Vec::new());
    delta.encode(&mut encoded);
    encoded == stored && delta.check().is_ok()
}
