//! Damaged slots: how salvage and rebuild start, and how they start again after a restart or under a new layout.

use super::{
    Rebuilds,
    salvage::Salvage,
    set_back::Keeping,
    source::Rebuilding,
    work::{Next, Phase},
};
use crate::{
    bug::Bug, ids::Lsn, layout_log::LayoutRecord, outbox::Forgets, replica::Context, slot::Slot,
    version::SlotState,
};
use alloc::vec::Vec;

impl Rebuilds {
    /// The storage engine has found damage that may affect these slots. This server may have forgotten its own writes
    /// there, so it takes a new incarnation. A slot with other owners is rebuilt from them. A slot with no other owner
    /// serves what can still be read; other reads fail.
    pub(crate) fn slots_damaged(&mut self, slots: impl Iterator<Item = Slot>, cx: &mut Context<'_>) {
        self.load_states(cx);
        let begins = |slot: &Slot| !slot.keeps_hints() && cx.holds(*slot) && self.is_trusted(*slot);
        let slots: Vec<Slot> = slots.filter(begins).collect();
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
        let own = |slot: &Slot| !slot.keeps_hints() && cx.layout.owners(*slot) == [cx.config.me];
        let slots: Vec<Slot> = slots.filter(own).collect();
        for slot in slots {
            self.slot_damaged(slot, cx);
        }
    }

    /// Whether this server still relies on data that new damage may affect: the slot's own or fetched records.
    fn is_trusted(&self, slot: Slot) -> bool {
        let phase = self.slots.get(&slot).map(|work| &work.phase);
        !matches!(phase, Some(Phase::Marking | Phase::Salvaging(_) | Phase::Dropping { .. }))
    }

    /// A lookup in this slot has found damage. The storage engine will report all affected slots, but this slot need
    /// not wait for the report.
    pub(crate) fn met_damage(&mut self, slot: Slot, cx: &mut Context<'_>) {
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
        let phase = match self.work(slot).map(|work| &work.phase) {
            None | Some(Phase::Keeping(_)) => Phase::Marking,
            Some(Phase::Marking | Phase::Salvaging(_) | Phase::Dropping { .. }) => return,
            // Fetched records may be lost, and the slot metadata may be outdated.
            Some(Phase::Rebuilding(_) | Phase::Absorbing(_)) => Phase::Dropping { has_watermarks: false },
        };
        self.counts.slots_damaged += 1;
        cx.drop_count(slot);
        self.begin(slot, phase, cx);
        // The damage is recorded on disk immediately, because the slot may wait long for its turn.
        if matches!(self.work(slot).map(|work| &work.phase), Some(Phase::Marking)) {
            self.mark_damage(slot, cx);
        }
    }

    /// Reads the metadata of all slots once after a start, and resumes the slots that the last process left incomplete.
    pub(super) fn load_states(&mut self, cx: &mut Context<'_>) {
        if self.known {
            return;
        }
        self.known = true;
        cx.know_partial_slots();
        let mut damaged = false;
        for slot in cx.kept_slots(false) {
            if !cx.holds(slot) {
                self.lose(slot, cx);
                continue;
            }
            match cx.stored_meta(slot).state {
                SlotState::Complete => {}
                SlotState::Salvaging => {
                    damaged = true;
                    self.begin(slot, Phase::Marking, cx);
                }
                SlotState::SetBack => self.begin(slot, Phase::Keeping(Keeping::default()), cx),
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

    /// Notes in the slot metadata that a slot is damaged, and starts salvage.
    pub(super) fn mark_damage(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        if !cx.admits_cleanup() {
            return Next::BacksOff;
        }
        let mut meta = cx.stored_meta(slot);
        if meta.state != SlotState::Salvaging {
            meta.state = SlotState::Salvaging;
            cx.mark_slot(slot, &meta, false);
        }
        self.set_phase(slot, Phase::Salvaging(Salvage::default()), cx)
    }

    /// Removes the old copy of a slot and starts to fetch the records of the other owners.
    pub(super) fn begin_rebuilding(
        &mut self,
        slot: Slot,
        has_watermarks: bool,
        cx: &mut Context<'_>,
    ) -> Next {
        // Removing the old copy also removes this server's own counters. So a new incarnation must be on disk first, or
        // a dot could be used twice.
        let ready = !cx.incarnations.is_changing() && cx.admits_cleanup();
        if !ready || !cx.holds_with_others(slot) {
            return Next::BacksOff;
        }
        let mut meta = cx.stored_meta(slot);
        meta.state = SlotState::Rebuilding { has_watermarks };
        cx.drop_count(slot);
        let keeps = cx.config.bug.is(Bug::GainedSlotKeepsData) && cx.gains(slot);
        let dropped = cx.mark_slot(slot, &meta, !keeps);
        if let Some(work) = self.work(slot) {
            work.dropped = if keeps { Lsn(0) } else { dropped };
        }
        self.rounds += 1;
        let rebuilding = Rebuilding::new(self.rounds, has_watermarks);
        self.set_phase(slot, Phase::Rebuilding(rebuilding), cx)
    }

    /// The layout has changed for a slot that is being rebuilt. If the slot's owners are the same, the rebuild
    /// continues and repeats its pending requests. Otherwise it starts again with the current owners.
    pub(super) fn resume_under(&mut self, slot: Slot, before: &LayoutRecord, cx: &mut Context<'_>) {
        if before.layout().owners(slot) == cx.layout.owners(slot)
            && before.holders(slot) == cx.layout_record.holders(slot)
        {
            self.forget_pending(slot);
            return self.time_out_pending(slot);
        }
        let phase = match self.work(slot).map(|work| &work.phase) {
            Some(Phase::Marking | Phase::Salvaging(_)) => Phase::Marking,
            Some(Phase::Keeping(keeping)) => Phase::Keeping(keeping.restarted()),
            Some(Phase::Dropping { has_watermarks }) => Phase::Dropping { has_watermarks: *has_watermarks },
            Some(Phase::Rebuilding(rebuilding)) => {
                Phase::Dropping { has_watermarks: rebuilding.has_watermarks }
            }
            Some(Phase::Absorbing(absorbing)) => Phase::Dropping { has_watermarks: absorbing.has_watermarks },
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
