//! Creates the write of an operation: as an owner over this server's record of the key, as a stand-in over the hints
//! that it holds.

use super::{
    Coordinator,
    operation::{Again, Minted, Operation, OperationKind, Origin},
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    local::hints::{Hints, StoredHints},
    local::replica::{Context, Current, Replacement},
    protocol::message::{Body, OpId},
    protocol::request::{Basis, Rejected},
    protocol::{outbox::Forgets, task::HintTask},
    records::slot::Slot,
    records::storage::{Refusal, SpaceUse},
    records::version::{self, Intent, MintError, MintInput, Payload, SlotMeta, Token, Write},
    time::hlc::{Hlc, Residue},
};
use alloc::sync::Arc;
use bytes::Bytes;

/// A write that is minted, and not stored yet.
struct NewWrite {
    write: Write,
    /// The key had a live value.
    existed: bool,
}

impl Coordinator {
    /// Creates the write of an operation over this server's record and stores it.
    pub(crate) fn mint_write(
        &mut self,
        op: OpId,
        slot: Slot,
        key: Bytes,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        if let Some(operation) = self.operations.get(op).filter(|write| write.needs_read_phase(cx)) {
            // A new layout was installed during the disk read. The new owners may know a higher mark.
            let queue = operation.queue();
            self.requeue(op, Again::Soon, cx);
            return self.advance(&queue, cx);
        }
        if self.skips_second_round(op, &current.record, cx) {
            return;
        }
        self.mint_over_record(op, slot, &key, current, cx);
    }

    /// Creates a write over this server's record, stores it, and sends it to the other owners.
    pub(super) fn mint_over_record(
        &mut self,
        op: OpId,
        slot: Slot,
        key: &Bytes,
        mut current: Current,
        cx: &mut Context<'_>,
    ) {
        let before = cx.before(slot, key, &current);
        let meta = cx.slot_meta(slot);
        let Some(NewWrite { write, existed }) = self.mint_over(op, slot, &meta, key, &mut current.record, cx)
        else {
            return;
        };
        let (lsn, parts) = match cx.overwrite_with_proof(slot, &write, &current.encoded) {
            Some(Replacement { lsn, parts }) => (lsn, parts),
            None => match cx.keep(slot, key, &before, &current.record) {
                Ok(lsn) => (lsn, None),
                Err(error) => return self.write_rejected(op, error.into(), cx),
            },
        };
        let body = parts.map(|(over, change, record)| Body::Overwrite {
            op,
            key: key.clone(),
            over,
            change,
            record,
        });
        self.offer(op, Minted { write: Arc::new(write), lsn, is_hint: false }, existed, body, cx);
    }

    /// Mints the write of an operation over `record`, the key's state in `place`: the key's slot, or its slot for hints.
    /// `None`: the operation has ended or was requeued, and `record` is unchanged.
    fn mint_over(
        &mut self,
        op: OpId,
        place: Slot,
        meta: &SlotMeta,
        key: &Bytes,
        record: &mut version::Record,
        cx: &mut Context<'_>,
    ) -> Option<NewWrite> {
        // Only an owner or a stand-in creates writes (rule R2). A new layout may have been installed during the disk read.
        let allowed = if place.keeps_hints() { cx.stands_in(place) } else { cx.owns(place) };
        if self.operations.get(op)?.deadline_ms <= cx.now.mono_ms {
            // This server has stalled past the deadline. The client may already have sent its next write of the key.
            self.timed_out(op, cx);
            return None;
        }
        let ready = allowed && !cx.incarnations.is_changing() && cx.config.confirmed;
        let deletes = matches!(&self.operations.get(op)?.kind, OperationKind::Write(it) if it.payload == Payload::Delete);
        let clock =
            if ready { time_of_write(SpaceUse::of_write(!deletes), cx) } else { Err(Rejected::NotReady) };
        let is_second =
            |it: &Operation| matches!(&it.kind, OperationKind::Write(write) if write.minted.is_some());
        let clock = match clock {
            // The first round is applied, so a rejection would make the outcome unknown. The limit on operations bounds such writes.
            Err(Rejected::Overloaded) if self.operations.get(op).is_some_and(is_second) => {
                cx.clock.mint(cx.now).ok_or(Rejected::NotReady)
            }
            clock => clock,
        };
        let clock = match clock {
            Ok(clock) => clock,
            Err(Rejected::NotReady) if self.may_wait_for_identity(op, cx) => {
                self.requeue(op, Again::Soon, cx);
                return None;
            }
            Err(reason) => {
                self.write_rejected(op, reason, cx);
                return None;
            }
        };
        let (epoch, bug, me) = (cx.layout.epoch(), cx.config.bug, cx.actor());
        let OperationKind::Write(write) = &self.operations.expand_mut(op)?.kind else { return None };
        let (nothing, context);
        let intent = match &write.basis {
            Basis::Plain => {
                nothing = Token::EMPTY;
                Intent::Plain { learned: write.learned.as_ref().unwrap_or(&nothing) }
            }
            Basis::Causal(token) | Basis::Checked(token) => {
                context = bug.spoil_context(token);
                Intent::Causal(&context)
            }
        };
        // The proposal may have been answered already, and then a plain write must win over it (rule R36).
        let proposal = if write.basis == Basis::Plain { cx.acceptor().open_proposal(key) } else { None };
        let clock = proposal.map_or(clock, |proposal| clock.max(proposal.rank().0.next()));
        let payload = write.payload.clone();
        let (existed, is_empty) = (record.plain(cx.now.wall_ms).is_some(), record.versions.is_empty());
        let residue = residue(place.of_keys(), cx);
        let input = MintInput { key, me, meta, clock, residue, intent, payload, epoch };
        cx.incarnations.note_use();
        match version::mint(record, input) {
            Ok(mut write) => {
                cx.clock.observe(write.time, cx.now);
                bug.spoil_counter(is_empty, &mut write, record);
                Some(NewWrite { write, existed })
            }
            Err(error) => {
                self.mint_failed(op, error, cx);
                None
            }
        }
    }

    /// Whether a write can be retried at the next tick, because this server is taking a new incarnation or has lost the slot. A forwarded
    /// write for a lost slot cannot: its sender must choose a current owner.
    fn may_wait_for_identity(&self, op: OpId, cx: &Context<'_>) -> bool {
        self.operations.get(op).is_some_and(|operation| {
            let is_new = matches!(&operation.kind, OperationKind::Write(write) if write.minted.is_none());
            let is_brief = cx.incarnations.is_changing() && cx.owns(operation.slot);
            is_new && (is_brief || matches!(operation.origin, Origin::Client(_)))
        })
    }

    fn mint_failed(&mut self, op: OpId, error: MintError, cx: &mut Context<'_>) {
        let reason = match error {
            MintError::Amnesia => {
                cx.take_incarnation(Forgets::Told);
                Rejected::NotReady
            }
            MintError::TooManySiblings => Rejected::TooManySiblings,
            MintError::CounterOverflow => Rejected::BadRequest,
        };
        self.write_rejected(op, reason, cx);
    }

    /// A stand-in's first step: collects the slot metadata left from when this server owned the slot, and looks up the key's hints.
    pub(crate) fn mint_as_stand_in(
        &mut self,
        op: OpId,
        slot: Slot,
        key: Bytes,
        current: &Current,
        cx: &mut Context<'_>,
    ) {
        // This server may still store a record from when it was an owner. The current owners may have all writes in that record.
        let mut past = cx.stored_meta(slot);
        if !current.record.is_empty() {
            past.handed_over(cx.actor(), &current.record);
        }
        cx.look_up_hints(slot, key, HintTask::Mint(op, past));
    }

    /// The second step of a stand-in: creates the write over the hints of the key.
    pub(crate) fn mint_hint(
        &mut self,
        op: OpId,
        past: &SlotMeta,
        at: &StoredHints,
        hints: &mut Hints,
        cx: &mut Context<'_>,
    ) {
        let Some(meta) = hints.meta_to_mint(at.slot, past, cx) else {
            return self.write_rejected(op, Rejected::NotReady, cx);
        };
        let mut view = at.held.view();
        if self.skips_second_round(op, &view, cx) {
            return;
        }
        let Some(NewWrite { write, existed }) =
            self.mint_over(op, at.slot.hints(), &meta, &at.key, &mut view, cx)
        else {
            return;
        };
        let Some(lsn) = hints.keep_own(at, &write, cx) else {
            return self.write_rejected(op, Rejected::Overloaded, cx);
        };
        self.offer(op, Minted { write: Arc::new(write), lsn, is_hint: true }, existed, None, cx);
    }
}

/// The timestamp for this server's next write, or the reason why it cannot mint a write now.
pub(super) fn time_of_write(usage: SpaceUse, cx: &mut Context<'_>) -> Result<Hlc, Rejected> {
    match cx.admits_for(usage) {
        Err(Refusal::DiskFull) => Err(Rejected::DiskFull),
        Err(Refusal::Backlog) => Err(Rejected::Overloaded),
        Err(Refusal::Failed) => Err(Rejected::NotReady),
        Ok(()) => cx.clock.mint(cx.now).ok_or(Rejected::NotReady),
    }
}

/// The timestamps that this server may give to the writes of a slot (rule R45).
#[inline]
pub(super) fn residue(slot: Slot, cx: &Context<'_>) -> Residue {
    if cx.config.bug.is(Bug::TimesShared) {
        return Residue::ALL;
    }
    let (owners, is_me) = (cx.layout.owner_set(slot), |owner: &MemberNumber| *owner == cx.config.me);
    let Some(next) = cx.layout_record.joint_owners(slot) else {
        return Residue::of(owners.iter().position(is_me), owners.len());
    };
    // The present owners keep their positions, because they learn of a layout change at different times.
    let mut all = owners.iter().chain(next.iter().filter(|owner| !owners.contains(owner)));
    let count = all.clone().count();
    Residue::of(all.position(is_me), count)
}
