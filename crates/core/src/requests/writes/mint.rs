//! Creates the write of an operation: as an owner over this server's record of the key, as a stand-in over the hints
//! that it holds.

use super::offer::Plan;
use crate::{
    local::hints::{Hints, StoredHints},
    local::replica::fast,
    local::replica::{Context, Current, Offers},
    operations::roles::residue,
    operations::{Again, Check, LocalCopy, Minted, OperationKind, Origin, WriteStage},
    protocol::message::OpId,
    protocol::outbox::Forgets,
    protocol::request::{Basis, Level, Rejected},
    protocol::task::HintTask,
    records::slot::Slot,
    records::storage::{Refusal, SpaceUse},
    records::version::{self, Intent, MintError, MintInput, Payload, RecordHeader, SlotMeta, Token, Write},
    requests::Coordinator,
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

impl Coordinator {
    /// Creates the first write of a line over this server's record, together with those that share its check. Offers or stores the last.
    pub(crate) fn mint_write(
        &mut self,
        op: OpId,
        slot: Slot,
        key: Bytes,
        mut current: Current,
        cx: &mut Context<'_>,
    ) {
        let Some(plan) = self.plan_to_mint(op, cx) else { return };
        let (before, meta) = (cx.before(slot, &key, &current), cx.slot_meta(slot));
        let is_checked = matches!(plan, Plan::Offer(_))
            || matches!(self.operations.in_flight(op).kind.write().check, Check::Passed(..));
        let group = if is_checked { self.lines.group(&key, &self.operations) } else { [op].into() };
        let mut minted = Vec::with_capacity(group.len());
        for op in group {
            let Some(write) = self.mint_over(op, slot, &meta, &key, &mut current.record, cx) else { break };
            self.operations.in_flight(op).kind.write().stage = WriteStage::Replaced(Box::new(write));
            minted.push(op);
        }
        let Some(op) = minted.pop() else { return };
        let state = self.operations.in_flight(op).kind.write();
        let WriteStage::Replaced(write) = core::mem::replace(&mut state.stage, WriteStage::Minting) else {
            unreachable!("the stage was just set")
        };
        state.followers = minted;
        let write: Arc<Write> = write.into();
        let header = RecordHeader::of(&current.encoded)
            .filter(|_| write.value_bytes() <= crate::limits::SMALL_VALUE_BYTES);
        let overwrite =
            header.and_then(|header| fast::prepare_overwrite(slot, &write, &current.encoded, &header, cx));
        if let Plan::Offer(recipients) = plan {
            if cx.config.bug.stores_offers() {
                let _ = cx.keep(slot, &key, &before, &current.record);
            }
            return self.offer(op, recipients, write, overwrite, cx);
        }
        match cx.keep(slot, &key, &before, &current.record) {
            Ok(lsn) => self.send_write(op, Minted { write, copy: LocalCopy::Record(lsn) }, overwrite, cx),
            Err(error) => self.write_rejected(op, error.into(), cx),
        }
    }

    /// The plan for a write whose record has been looked up. `None`: the write has ended, or begins again.
    fn plan_to_mint(&mut self, op: OpId, cx: &mut Context<'_>) -> Option<Plan> {
        let operation = self.operations.get_mut(op)?;
        match operation.plan(cx) {
            // The layout or the owners' state has changed during the disk read.
            Plan::ReadPhase => {
                operation.kind.write().stage = WriteStage::Waiting;
                self.lines.resume(&operation.key, cx);
                None
            }
            Plan::Waive => {
                operation.kind.write().check = Check::Waived;
                Some(Plan::Store)
            }
            plan => Some(plan),
        }
    }

    /// Mints the write of an operation over `record`, the key's state in `place`: the key's slot, or its slot for hints.
    /// The write leaves its line.
    /// `None`: the operation has ended or was requeued, and `record` is unchanged.
    fn mint_over(
        &mut self,
        op: OpId,
        place: Slot,
        meta: &SlotMeta,
        key: &Bytes,
        record: &mut version::Record,
        cx: &mut Context<'_>,
    ) -> Option<Write> {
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
        let clock = time_at_level(clock, place.of_keys(), self.operations.get(op)?.level, cx);
        let (epoch, bug, me) = (cx.layout.epoch(), cx.config.bug, cx.actor());
        let write = self.operations.write(op)?;
        let nothing = Token::EMPTY;
        let context;
        let intent = match &write.basis {
            Basis::Plain => Intent::Plain {
                learned: if let Check::Passed(_, learned) = &write.check { learned } else { &nothing },
            },
            Basis::Causal(token) | Basis::Checked(token) => {
                context = bug.spoil_context(token);
                Intent::Causal(&context)
            }
        };
        let clock = if write.basis == Basis::Plain {
            clock.max(Offers::proposed_time(key, cx).next())
        } else {
            clock
        };
        let payload = write.payload.clone();
        let (existed, is_empty) = (record.plain(cx.now.wall_ms).is_some(), record.versions.is_empty());
        let residue = residue(place.of_keys(), cx);
        let input = MintInput { key, me, meta, clock, residue, intent, payload, epoch };
        cx.incarnations.note_use();
        match version::mint(record, input) {
            Ok(mut minted) => {
                write.existed = existed;
                cx.clock.observe(minted.time, cx.now);
                bug.spoil_counter(is_empty, &mut minted, record);
                self.lines.remove(key, op, &mut self.operations, cx);
                Some(minted)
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
            cx.incarnations.is_changing() && cx.owns(operation.slot)
                || matches!(operation.origin, Origin::Client(_))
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
        match self.plan_to_mint(op, cx) {
            None => return,
            // This server has become an owner during the disk read.
            Some(Plan::Offer(_)) => {
                self.requeue(op, Again::Soon, cx);
                return;
            }
            Some(_) => {}
        }
        let Some(write) = self.mint_over(op, at.slot.hints(), &meta, &at.key, &mut view, cx) else { return };
        let Some(lsn) = hints.keep_own(at, &write, cx) else {
            return self.write_rejected(op, Rejected::Overloaded, cx);
        };
        self.send_write(op, Minted { write: Arc::new(write), copy: LocalCopy::Hint(lsn) }, None, cx);
    }
}

/// Stand-ins, and writes that no majority orders, rely on times that never go back (rule R141).
pub(super) fn time_at_level(clock: Hlc, slot: Slot, level: Level, cx: &mut Context<'_>) -> Hlc {
    let owners = cx.layout.owners(slot);
    let is_ordered_by_time = level.need.is_below_majority(owners.len())
        || !level.strict && owners.iter().any(|owner| !cx.is_live(*owner));
    if is_ordered_by_time { cx.clock.uncorrected(clock) } else { clock }
}

/// The timestamp for this server's next write, or the reason why it cannot mint a write now.
pub(crate) fn time_of_write(usage: SpaceUse, cx: &mut Context<'_>) -> Result<Hlc, Rejected> {
    match cx.storage().admits_for(usage) {
        Err(Refusal::DiskFull) => Err(Rejected::DiskFull),
        Err(Refusal::Backlog) => Err(Rejected::Overloaded),
        Err(Refusal::Failed) => Err(Rejected::NotReady),
        Ok(()) => cx.clock.mint(cx.now).ok_or(Rejected::NotReady),
    }
}
