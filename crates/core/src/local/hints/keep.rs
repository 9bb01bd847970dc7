//! All updates of stored hints.

use super::{
    Hints, Targets,
    key_hints::{Hint, KeyHints},
};
use crate::{
    base::ids::{Dot, Lsn, MemberNumber},
    bug::Bug,
    local::replica::{Context, LookupResult},
    protocol::message::{Body, OpId, ReadVerdict, WriteVerdict},
    protocol::task::Requester,
    records::slot::Slot,
    records::storage::{LoadError, Refusal},
    records::version::{SlotMeta, Write},
};
use alloc::vec::Vec;
use bytes::Bytes;
use smallvec::SmallVec;

/// The hints for a key, as they were looked up.
#[derive(Clone, Debug)]
pub(crate) struct StoredHints {
    /// The slot of the key, not the slot under which the hints are stored.
    pub(crate) slot: Slot,
    pub(crate) key: Bytes,
    pub(crate) held: KeyHints,
    /// The log position of the stored hints.
    pub(crate) lsn: Lsn,
}

impl StoredHints {
    /// Decodes the result of a lookup.
    pub(crate) fn new(slot: Slot, key: Bytes, result: LookupResult) -> Result<StoredHints, LoadError> {
        let (held, lsn) = match result? {
            Some(found) => (KeyHints::decode(found.record).map_err(|_| LoadError::Damaged)?, found.lsn),
            None => (KeyHints::default(), Lsn(0)),
        };
        Ok(StoredHints { slot, key, held, lsn })
    }

    /// A copy of the hints, to be modified.
    fn editable(&self, cx: &Context<'_>) -> KeyHints {
        match cx.config.bug.is(Bug::HintsReplaceEachOther) {
            true => KeyHints::default(),
            false => self.held.clone(),
        }
    }
}

impl Hints {
    /// Stores another server's write as a hint for owners that are down.
    pub(crate) fn keep(
        &mut self,
        from: MemberNumber,
        op: Option<OpId>,
        targets: &Targets,
        write: &Write,
        stored: &StoredHints,
        cx: &mut Context<'_>,
    ) {
        let known = stored.held.hints.iter().any(|hint| {
            hint.write.dot == write.dot && targets.iter().all(|target| hint.targets.contains(target))
        });
        let (mut after, mut lsn) = (stored.editable(cx), stored.lsn);
        if !known {
            match self.admit(stored, &mut after, write, targets, cx) {
                Ok(added) => lsn = added,
                Err(verdict) => return self.refuse(from, op, stored.slot, targets, verdict, cx),
            }
        }
        let Some(op) = op else { return };
        let verdict = WriteVerdict::Taken { durable: cx.answers_are_durable(), is_beaten: false };
        cx.answer(from, stored.slot, lsn, Body::WriteAck { op, verdict });
    }

    /// Adds a new hint to `after` and stores it, or says why not.
    fn admit(
        &mut self,
        stored: &StoredHints,
        after: &mut KeyHints,
        write: &Write,
        targets: &Targets,
        cx: &mut Context<'_>,
    ) -> Result<Lsn, WriteVerdict> {
        if !self.ledger.admits(cx.config.hints, targets, write) {
            self.ledger.refused += 1;
            return Err(WriteVerdict::NoRoom);
        }
        // A GC round may already rely on the promise that this server sends no write as old as this one.
        if !self.ledger.has_counted(stored.slot) || write.time < self.promised(stored.slot, cx) {
            self.ledger.refused += 1;
            return Err(WriteVerdict::Refused);
        }
        if cx.storage().admits().is_err() || !after.add(write, targets) {
            return Err(WriteVerdict::Refused);
        }
        self.store(stored, after, cx).ok_or(WriteVerdict::Refused)
    }

    /// Refuses another server's write, because the stored hints of its key cannot be read.
    pub(crate) fn refuse_to_keep(
        &mut self,
        from: MemberNumber,
        op: Option<OpId>,
        slot: Slot,
        targets: &Targets,
        cx: &mut Context<'_>,
    ) {
        self.refuse(from, op, slot, targets, WriteVerdict::Refused, cx);
    }

    fn refuse(
        &mut self,
        from: MemberNumber,
        op: Option<OpId>,
        slot: Slot,
        targets: &Targets,
        verdict: WriteVerdict,
        cx: &mut Context<'_>,
    ) {
        match op {
            Some(op) => cx.send(from, Some(slot), 0, Body::WriteAck { op, verdict }),
            // Nobody awaits the reply, because enough other servers have the write. Anti-entropy brings it to the targets.
            None => self.behind.note(slot, targets, cx.counted_owners(slot)),
        }
    }

    /// Answers another server's read with the join of the hints.
    pub(crate) fn answer_read(&self, requester: Requester, stored: &StoredHints, cx: &mut Context<'_>) {
        let mut record = Vec::new();
        stored.held.view().encode(&mut record);
        let body = Body::ReadAck { op: requester.op, verdict: ReadVerdict::Hints(record.into()) };
        cx.answer(requester.from, stored.slot, stored.lsn, body);
    }

    /// The slot metadata with which this server mints a write as a stand-in. It includes `past`, the metadata from this
    /// server's time as an owner. `None`: the hints of the slot are not all counted yet.
    pub(crate) fn meta_to_mint(&self, slot: Slot, past: &SlotMeta, cx: &Context<'_>) -> Option<SlotMeta> {
        if !self.ledger.has_counted(slot) {
            return None;
        }
        let mut meta = cx.slot_meta(slot.hints()).beside(cx.actor(), past);
        if cx.config.bug.is(Bug::StandInForgetsUsed) {
            meta = SlotMeta::default();
        }
        meta.time_floor = meta.time_floor.max(self.promised(slot, cx));
        Some(meta)
    }

    /// Stores a write that this server has minted as a stand-in. `None`: the hint budget is used up.
    pub(crate) fn keep_own(
        &mut self,
        stored: &StoredHints,
        write: &Write,
        cx: &mut Context<'_>,
    ) -> Option<Lsn> {
        let owners = cx.counted_owners(stored.slot);
        let mut targets: Targets = owners.iter().copied().filter(|&owner| !cx.is_live(owner)).collect();
        if targets.is_empty() {
            targets.extend(owners);
        }
        let mut after = stored.editable(cx);
        if !self.ledger.admits(cx.config.hints, &targets, write) || !after.add(write, &targets) {
            self.ledger.refused += 1;
            return None;
        }
        self.store(stored, &mut after, cx)
    }

    /// Buffers a write for this server itself, while its slot is rebuilt. Returns the log position
    /// of the hint, or `None` if admission fails.
    pub(crate) fn buffer(
        &mut self,
        stored: &StoredHints,
        write: &Write,
        cx: &mut Context<'_>,
    ) -> Option<Lsn> {
        let targets: Targets = SmallVec::from([cx.config.me]);
        let known = |hint: &Hint| hint.write.dot == write.dot && hint.targets.contains(&cx.config.me);
        if stored.held.hints.iter().any(known) {
            return Some(stored.lsn);
        }
        let admitted =
            self.ledger.has_counted(stored.slot) && self.ledger.admits(cx.config.hints, &targets, write);
        let mut after = stored.held.clone();
        if !admitted || cx.storage().admits().is_err() || !after.add(write, &targets) {
            self.ledger.refused += 1;
            return None;
        }
        self.store(stored, &mut after, cx)
    }

    /// Drops the hint for an owner that has the write.
    pub(crate) fn delivered(
        &mut self,
        stored: &StoredHints,
        dot: Dot,
        target: MemberNumber,
        cx: &mut Context<'_>,
    ) {
        if matches!(cx.storage().admits(), Err(Refusal::Backlog | Refusal::Failed)) {
            // The hint stays. It is delivered again later, and dropped then.
            return;
        }
        let mut after = stored.held.clone();
        if after.delivered(dot, target) {
            if cx.layout_record.leaves(cx.config.me) && !self.retargeting.includes(stored.slot) {
                // A quorum of the owners has the write on disk, so the remaining targets can do without the hint.
                after.drop_with_few_targets((cx.layout.owners(stored.slot).len() - 1) / 2);
            }
            if let Some(lsn) = self.store(stored, &mut after, cx) {
                (self.handed_over, self.ledger.delivered) = (lsn, self.ledger.delivered + 1);
            }
        }
    }

    /// Redirects hints for servers that no longer own the slot to its current owners, and adds the targets that a
    /// layout change requires.
    pub(crate) fn retarget(&mut self, stored: &StoredHints, cx: &mut Context<'_>) {
        let mut after = stored.held.clone();
        let is_retargeted = after.retarget(cx.counted_owners(stored.slot));
        if is_retargeted || after.lacks_targets(&self.added_targets(stored.slot, cx)) {
            self.store(stored, &mut after, cx);
        }
    }

    /// Stores the hints for a key. `None`: they are too large. The same batch raises the slot
    /// metadata above all dropped hints.
    pub(super) fn store(
        &mut self,
        stored: &StoredHints,
        after: &mut KeyHints,
        cx: &mut Context<'_>,
    ) -> Option<Lsn> {
        // New hints too: they may supersede older ones, and the time of a write does not tell under which layout it was acknowledged.
        after.add_targets(&self.added_targets(stored.slot, cx));
        let (place, before) = (stored.slot.hints(), &stored.held);
        let mut encoded = Vec::new();
        after.encode(&mut encoded);
        if encoded.len() > crate::limits::RECORD_BYTES {
            return None;
        }
        let live = i8::from(!after.hints.is_empty()) - i8::from(!before.hints.is_empty());
        let (old, me) = (cx.slot_meta(place), cx.actor());
        let mut meta = old;
        let is_dropped = |hint: &&Hint| !after.hints.iter().any(|other| other.write.dot == hint.write.dot);
        if !cx.config.bug.is(Bug::HintLeavesNoLines) {
            for hint in before.hints.iter().filter(is_dropped) {
                meta.handed_over(me, &hint.write.delta());
            }
        }
        let own = after.hints.iter().map(|hint| hint.write.dot).filter(|dot| dot.actor == me);
        if let Some(counter) = own.map(|dot| dot.counter).max() {
            meta.held(me, counter);
        }
        let lsn = cx.keep_hints(place, &stored.key, (&encoded, live), &old, &meta);
        self.ledger.change(stored.slot, before, after);
        self.expiring.note(stored.slot, after);
        Some(lsn)
    }
}
