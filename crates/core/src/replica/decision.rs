//! Decided writes enter the records, mostly without their value being sent again (rule R44).
//!
//! At its vote an owner notes whether the proposal replaces its whole record. If the record is still the same at the commit, the new
//! record follows from the proposal alone. Then the old record is not read again, even if it has left the memory.

use super::{Context, Current, Fate, record::SCRATCH_BYTES};
use crate::{
    bug::Bug,
    gossip::ProtocolLevel,
    hlc::Hlc,
    ids::{Dot, MemberNumber},
    limits::{EARLY_OWNERS, RECORD_BYTES},
    message::{Body, StampedRecord},
    request::Level,
    slot::Slot,
    storage::Mutation,
    task::{Members, Task},
    tree::Item,
    version::{DotSet, Kind, Mark, Payload, Record, RecordHeader, Write},
};
use alloc::{sync::Arc, vec};
use bytes::Bytes;

/// What is needed of a record that a decided write replaces as a whole.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replaced {
    item: Item,
    had_version: bool,
}

impl Replaced {
    /// `None`: the write must be joined with the record. `digest` is the digest of the record.
    #[inline]
    pub(crate) fn of(header: &RecordHeader, digest: u128, write: &Write) -> Option<Replaced> {
        let RecordHeader { seen, mark, hi, has_version, expires_ms, .. } = header;
        replaces(write, seen, *mark, *hi).then(|| Replaced {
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

/// What a record has seen that holds nothing but this write.
#[inline]
fn seen_after(write: &Write) -> DotSet {
    let mut seen = write.ctx.clone();
    seen.add_range(write.dot.actor, write.lo, write.dot.counter);
    seen
}

impl Context<'_> {
    /// Like [`Replaced::of`], for a decoded record.
    pub(super) fn replaced_by(&self, slot: Slot, record: &Record, write: &Write) -> Option<Replaced> {
        (record.retries.is_none() && replaces(write, &record.seen, record.mark, record.hi)).then(|| {
            Replaced { item: self.item(slot, &write.key, record), had_version: !record.versions.is_empty() }
        })
    }

    /// Whether a decided write at this level may be answered before the other owners have it (rule R36).
    pub(crate) fn may_answer_early(&self, slot: Slot, level: Level) -> bool {
        // After a write at level `all`, a read from any one owner must see the write.
        self.layout.owner_set(slot).len() == EARLY_OWNERS
            && level.need.of(EARLY_OWNERS) < EARLY_OWNERS
            && !level.need.is_by_dc()
            && self.layout_record.next().is_none()
    }

    /// The other owners, if it is enough to name a decided write to them. An owner that is down needs a hint with the write.
    pub(crate) fn owners_to_notify(&self, slot: Slot, write: &Write, level: Level) -> Option<Members> {
        let is_usual = self.all_speak(ProtocolLevel::V7)
            && self.may_answer_early(slot, level)
            && write.epoch == self.layout.epoch();
        let &[first, second, third] = self.layout.owner_set(slot) else { return None };
        let others = match self.config.me {
            me if me == first => [second, third],
            me if me == second => [first, third],
            me if me == third => [first, second],
            _ => return None,
        };
        (is_usual && others.iter().all(|other| self.liveness.is_live(*other)))
            .then(|| Members::from_slice(&others))
    }

    /// Names a decided write to other owners.
    pub(crate) fn notify_decided(&mut self, owners: Members, slot: Slot, write: &Write) {
        let digest = self.digest_after(slot, write, &seen_after(write));
        self.send_decided(owners, slot, write, digest);
    }

    fn send_decided(&mut self, owners: Members, slot: Slot, write: &Write, digest: u128) {
        let body = Body::Decided { key: write.key.clone(), number: write.dot.counter, digest };
        self.send_all(owners, Some(slot), 0, body);
    }

    fn digest_after(&self, slot: Slot, write: &Write, seen: &DotSet) -> u128 {
        self.layout.spec().digest_key.digest_of(slot, &write.key, seen, Some(write.rank()), None)
    }

    /// The proposer's fast path of a commit: stores a decided write, and names it to the other owners. Its requests may be answered at
    /// once. `replaced` describes the present record; it is needed only if this server has not accepted the proposal. False: nothing has
    /// changed.
    pub(crate) fn commit_early(
        &mut self,
        slot: Slot,
        write: &Write,
        level: Level,
        replaced: Option<Replaced>,
    ) -> bool {
        let replaced = match self.replica.acceptor.proposals.get(slot, &write.key) {
            Some(accepted) => accepted.over.filter(|_| accepted.write.dot == write.dot),
            None => replaced.filter(|_| self.admits().is_ok()),
        };
        let Some((replaced, owners)) = replaced.zip(self.owners_to_notify(slot, write, level)) else {
            return false;
        };
        let seen = seen_after(write);
        let digest = self.digest_after(slot, write, &seen);
        let is_stored = self.store_decided(slot, write, replaced, (&seen, digest));
        if is_stored {
            self.send_decided(owners, slot, write, digest);
        }
        is_stored
    }

    /// Handles [`Body::Decided`].
    pub(crate) fn decided(
        &mut self,
        from: MemberNumber,
        (slot, key): (Option<Slot>, Bytes),
        dot: Dot,
        digest: u128,
    ) {
        let Some(slot) = slot.filter(|slot| self.holds(*slot) && Slot::of(&key) == *slot) else { return };
        if self.withholds(slot) {
            // The rebuild buffers the write.
            self.ask_for_decided(from, slot, key);
        } else if !self.try_fast_decided(slot, &key, dot, digest) {
            // The proposal may still wait for the disk. The task runs after the vote.
            self.look_up(slot, key, Task::TakeDecided(from, dot));
        }
    }

    /// Handles [`Body::NotHeld`].
    pub(crate) fn not_held(&mut self, from: MemberNumber, (slot, key): (Option<Slot>, Bytes)) {
        if let Some(slot) = slot.filter(|slot| self.holds(*slot) && Slot::of(&key) == *slot) {
            self.look_up(slot, key, Task::GiveDecided(from));
        }
    }

    /// An owner's fast path of a commit. `digest`: that of the record which holds only the decided write. False: nothing has changed.
    pub(crate) fn try_fast_decided(&mut self, slot: Slot, key: &[u8], dot: Dot, digest: u128) -> bool {
        let Some(accepted) = self.replica.acceptor.proposals.get(slot, key) else { return false };
        let is_named = accepted.write.dot == dot || self.config.bug.is(Bug::AnyProposalCommitted);
        let Some(replaced) = accepted.over.filter(|_| is_named) else { return false };
        let (write, meta) = (Arc::clone(&accepted.write), self.stored_meta(slot));
        // Rule R4.
        write.time > meta.fence.max(meta.watermark)
            && self.store_decided(slot, &write, replaced, (&seen_after(&write), digest))
    }

    /// Stores a decided write in place of a record, and drops the proposal of its key. False: nothing has changed.
    fn store_decided(
        &mut self,
        slot: Slot,
        write: &Write,
        replaced: Replaced,
        (seen, digest): (&DotSet, u128),
    ) -> bool {
        let key = &write.key;
        // A task that waits for the disk must not find a record that is older than this write.
        if self.withholds(slot) || self.is_parked(slot, key) {
            return false;
        }
        let mut record = core::mem::take(&mut self.replica.scratch);
        record.clear();
        write.encode_decided(seen, &mut record);
        debug_assert!(is_delta(write, &record), "the fast path gives the same record");
        let fits = record.len() <= RECORD_BYTES;
        if fits {
            self.observe(key, write.cmark, &write.ctx, Fate::Decided);
            let expires_ms =
                if let Payload::Value { expires_ms, .. } = write.payload { expires_ms } else { None };
            let item = Item::of_parts(digest, write.has_value(), expires_ms, write.time);
            let live = i8::from(write.has_value()) - i8::from(replaced.had_version);
            let sums = self.tree_changed(slot, key, live, replaced.item, item);
            self.store.apply_decided(slot, &[Mutation::Put { key, record: &record, live, sums: &sums }]);
            self.drop_decided(slot, key);
            self.resume_reads(slot, key);
        }
        // A large buffer may still contain the deleted value.
        if write.has_value() || record.capacity() <= SCRATCH_BYTES {
            self.replica.scratch = record;
        }
        fits
    }

    /// An owner's slow path of a commit: joins the proposal with this dot into the record, or asks the proposer for the write.
    pub(crate) fn take_decided(
        &mut self,
        from: MemberNumber,
        (slot, key): (Slot, Bytes),
        dot: Dot,
        current: Current,
    ) {
        let accepted = self.replica.acceptor.proposals.get(slot, &key);
        match accepted.map(|accepted| Arc::clone(&accepted.write)).filter(|write| write.dot == dot) {
            // Space was reserved with the proposal. If the write is refused, the proposal stays, and is decided again (rule R33).
            Some(write) => _ = self.take(slot, &write, current, true),
            None => self.ask_for_decided(from, slot, key),
        }
    }

    /// Tells a proposer that this server cannot commit the proposal that the proposer has named.
    fn ask_for_decided(&mut self, proposer: MemberNumber, slot: Slot, key: Bytes) {
        if !self.config.bug.is(Bug::MissingProposalIgnored) {
            self.send(proposer, Some(slot), 0, Body::NotHeld { key });
        }
    }

    /// Sends the last decided write of a key to an owner that does not hold its proposal. No answer is awaited.
    pub(crate) fn give_decided(&mut self, to: MemberNumber, slot: Slot, key: Bytes, current: Current) {
        let body = match last_decided_write(&key, &current.record, self) {
            Some(write) => Body::Write { op: self.next_delivery_id(), write: Arc::new(write) },
            None if current.record.is_empty() => return,
            None => {
                let record = StampedRecord { stamp: self.stamp(slot), record: current.encoded };
                Body::Repair { op: None, key, records: vec![record] }
            }
        };
        self.send(to, Some(slot), 0, body);
    }
}

/// The last decided write of a record, as it was proposed. `None`: it was a delete, or its version is gone.
fn last_decided_write(key: &Bytes, record: &Record, cx: &Context<'_>) -> Option<Write> {
    let dot = record.last_decided()?;
    let write = Write::again(key, record.version(dot)?, cx.layout.epoch())?;
    let retries = record.retries.clone().filter(|(by, _)| *by == dot).map(|(_, retries)| retries);
    Some(Write { lo: (write.ctx.top(dot.actor) + 1).min(dot.counter), retries, ..write })
}

/// Whether a stored record holds nothing but this write.
fn is_delta(write: &Write, stored: &[u8]) -> bool {
    let (delta, mut encoded) = (write.delta(), alloc::vec::Vec::new());
    delta.encode(&mut encoded);
    encoded == stored && delta.check().is_ok()
}
