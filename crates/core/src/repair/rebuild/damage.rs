//! Damaged slots: how salvage and rebuild start, how they start again after a restart or under a new layout, and how an
//! operator ends them.

use super::{phase::Phase, scan::WriteScan, work::Rebuilds};
use crate::{
    local::replica::Trees,
    local::replica::places,
    local::replica::{Context, bulk},
    membership::layout_log::LayoutRecord,
    protocol::outbox::Forgets,
    records::{slot::Slot, version::SlotState},
};
use alloc::vec::Vec;

impl Rebuilds {
    /// The storage engine has found damage that may affect these slots. This server may have forgotten its own writes
    /// there, so it takes a new incarnation. A slot with other owners is rebuilt from them. A slot with no other owner
    /// serves what can still be read; other reads fail.
    pub(crate) fn slots_damaged(&mut self, slots: impl Iterator<Item = Slot>, cx: &mut Context<'_>) {
        self.load_states(cx);
        let (mut slots, others): (Vec<Slot>, Vec<Slot>) =
            slots.partition(|slot| !slot.keeps_hints() && cx.holds(*slot));
        // The engine removes a damaged table only when all slots of its bad blocks were dropped, also the empty ones.
        self.to_drop.extend(others);
        slots.retain(|slot| self.is_trusted(*slot));
        if slots.is_empty() {
            return;
        }
        renew_incarnation(cx);
        for slot in slots {
            if cx.holds_with_others(slot) {
                self.slot_damaged(slot, cx);
            }
        }
        self.advance_due(cx);
    }

    /// Part of the commit log is lost, and may have held writes of these slots. Reads would not notice the loss. So
    /// slots without another owner are not served until an operator accepts the loss.
    pub(crate) fn slots_lost(&mut self, slots: impl Iterator<Item = Slot>, cx: &mut Context<'_>) {
        self.load_states(cx);
        for slot in slots {
            if slot.keeps_hints() {
                // After a gap in the log, a count of zero does not prove that the slot is empty.
                self.to_drop.remove(&slot);
            } else if cx.layout.owners(slot) == [cx.config.me] {
                self.slot_damaged(slot, cx);
            }
        }
    }

    /// Whether this server still relies on data that new damage may affect: the slot's own or fetched records.
    fn is_trusted(&self, slot: Slot) -> bool {
        !matches!(self.phase(slot), Some(Phase::Marking | Phase::Salvaging(_) | Phase::Dropping { .. }))
    }

    /// A lookup in this slot has found damage. The storage engine will report all affected slots, but this slot need
    /// not wait for the report.
    pub(crate) fn lookup_found_damage(&mut self, slot: Slot, cx: &mut Context<'_>) {
        if slot.keeps_hints() || !cx.holds_with_others(slot) || !self.is_trusted(slot) {
            return;
        }
        if !cx.is_partial(slot) {
            // In a slot that is being rebuilt, this server has created no writes that it could forget.
            renew_incarnation(cx);
        }
        self.slot_damaged(slot, cx);
    }

    fn slot_damaged(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let phase = match self.phase(slot) {
            None | Some(Phase::Buffering(_)) => Phase::Marking,
            Some(Phase::Marking | Phase::Salvaging(_) | Phase::Dropping { .. }) => return,
            // Fetched records may be lost, and the slot metadata may be outdated.
            Some(Phase::Fetching(_) | Phase::Joining(_)) => Phase::Dropping { has_watermarks: false },
        };
        self.counts.slots_damaged += 1;
        Trees::drop_count(slot, cx);
        self.begin(slot, phase, cx);
        // The damage is recorded on disk immediately, because the slot may wait long for its turn.
        if matches!(self.phase(slot), Some(Phase::Marking)) {
            // If that fails, the turn repeats it.
            _ = self.mark_damage(slot, cx);
        }
    }

    /// Reads the metadata of all slots once after a start, and resumes the slots that the last process left incomplete.
    pub(super) fn load_states(&mut self, cx: &mut Context<'_>) {
        if self.has_loaded_states {
            return;
        }
        self.has_loaded_states = true;
        cx.mark_partials_known();
        let mut damaged = false;
        for slot in places::kept_slots(false, cx) {
            if !cx.holds(slot) {
                self.schedule_drop(slot, cx);
                continue;
            }
            match cx.stored_meta(slot).state {
                SlotState::Complete => {}
                SlotState::Salvaging => {
                    damaged = true;
                    self.begin(slot, Phase::Marking, cx);
                }
                SlotState::SetBack => self.begin(slot, Phase::Buffering(WriteScan::default()), cx),
                // The progress of each source is not stored, so fetching starts again.
                SlotState::Rebuilding { has_watermarks } => {
                    self.begin(slot, Phase::Dropping { has_watermarks }, cx)
                }
            }
        }
        if damaged {
            // The last process may have ended before its new incarnation was on disk.
            renew_incarnation(cx);
        }
    }

    /// An operator declares slots complete as they are. A damaged slot keeps its readable records. A slot that is being
    /// rebuilt keeps the fetched records and the buffer. Returns how many slots were not complete.
    ///
    /// This is only for slots that no other server can restore. Acknowledged writes that can neither be read nor
    /// fetched are lost, and deleted values may come back. Until the buffer is joined, reads at any level may miss
    /// writes.
    pub(crate) fn force_complete(
        &mut self,
        slots: impl Iterator<Item = Slot>,
        cx: &mut Context<'_>,
    ) -> usize {
        self.load_states(cx);
        let slots: Vec<Slot> = slots.filter(|&slot| self.is_incomplete(slot)).collect();
        for &slot in &slots {
            self.counts.slots_forced += 1;
            match self.phase(slot) {
                Some(Phase::Fetching(_)) => {
                    self.begin_joining(slot, cx);
                    self.advance(slot, cx);
                }
                Some(Phase::Marking | Phase::Salvaging(_) | Phase::Buffering(_) | Phase::Dropping { .. }) => {
                    if matches!(self.phase(slot), Some(Phase::Dropping { .. })) {
                        // A crash may have taken fetched records, and left later changes of their sums.
                        bulk::flush(slot, cx);
                        bulk::recount(slot, cx);
                    }
                    _ = self.mark_complete(slot, cx);
                }
                Some(Phase::Joining(_)) | None => {}
            }
        }
        slots.len()
    }

    /// The layout has changed for a slot that is being rebuilt. If the slot's owners are the same, the rebuild
    /// continues and repeats its pending requests. Otherwise it starts again with the current owners.
    pub(super) fn resume_under(&mut self, slot: Slot, before: &LayoutRecord, cx: &mut Context<'_>) {
        if before.layout().owners(slot) == cx.layout.owners(slot)
            && before.holders(slot) == cx.layout_record.holders(slot)
        {
            return self.time_out_pending(slot);
        }
        let phase = match self.phase(slot) {
            Some(Phase::Marking | Phase::Salvaging(_)) => Phase::Marking,
            Some(Phase::Buffering(scan)) => Phase::Buffering(scan.restarted()),
            Some(phase @ (Phase::Dropping { .. } | Phase::Fetching(_) | Phase::Joining(_))) => {
                Phase::Dropping { has_watermarks: phase.has_watermarks() }
            }
            None => return,
        };
        self.begin(slot, phase, cx);
    }
}

/// This server may have forgotten writes of its own. It takes a new incarnation, unless it has created no write under
/// the present one.
fn renew_incarnation(cx: &mut Context<'_>) {
    if !cx.incarnations.is_unused() {
        cx.take_incarnation(Forgets::Damaged);
    }
}
