//! Slots that a layout change gives to this server or takes from it (rule R23).
//!
//! A gained slot begins empty: this server may still have data from an earlier ownership, with values that were deleted
//! since. The slot metadata marks the slot as rebuilding before this server reports that it works under the new record.
//! In the stage `Copy`, one complete owner is enough as a source, because nobody relies on the new copy yet (rule R24).
//!
//! The data of slots that this server no longer holds is removed a few slots per tick.

use super::{phase::Phase, work::Rebuilds};
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::LOST_SLOTS_A_TICK,
    local::replica::Context,
    local::replica::Trees,
    membership::layout_log::{LayoutRecord, Stage},
    protocol::outbox::Forgets,
    records::{slot::Slot, version::SlotState},
};
use alloc::vec::Vec;

impl Rebuilds {
    /// Switches to a new layout record. `before` is the previous record.
    pub(crate) fn follow(&mut self, before: &LayoutRecord, cx: &mut Context<'_>) {
        self.load_states(cx);
        let me = cx.config.me;
        let (mut has_lost_ownership, mut has_resumed) = (false, false);
        for slot in Slot::all().filter(|slot| cx.config.is_in_shard(*slot)) {
            let was_held = before.holders(slot).contains(&me);
            if !cx.holds(slot) {
                if was_held {
                    has_lost_ownership |= before.layout().owners(slot).contains(&me);
                    self.end(slot, cx);
                    self.schedule_drop(slot, cx);
                }
            } else if !was_held || has_missed_writes(slot, before, cx) {
                self.gain(slot, cx);
            } else if forgets_early(slot, cx) {
                self.schedule_drop(slot, cx);
            } else if self.is_incomplete(slot) {
                has_resumed = true;
                self.resume_under(slot, before, cx);
            }
        }
        if has_lost_ownership && !cx.incarnations.is_unused() {
            // Removing the data also removes this server's own counters.
            cx.take_incarnation(Forgets::Moved);
        }
        if has_resumed {
            self.advance_due(cx);
        }
    }

    /// This server has just become a member: rebuilds all slots that it holds.
    pub(crate) fn gain_all(&mut self, cx: &mut Context<'_>) {
        self.load_states(cx);
        let own = |slot: &Slot| cx.config.is_in_shard(*slot) && cx.holds(*slot);
        for slot in Slot::all().filter(own).collect::<Vec<_>>() {
            self.gain(slot, cx);
        }
    }

    fn gain(&mut self, slot: Slot, cx: &mut Context<'_>) {
        self.to_drop.remove(&slot);
        let mut meta = cx.stored_meta(slot);
        meta.state = SlotState::Rebuilding { has_watermarks: false };
        self.states_lsn = cx.mark_slot(slot, &meta, false);
        Trees::drop_count(slot, cx);
        self.begin(slot, Phase::Dropping { has_watermarks: false }, cx);
    }

    /// Time passed: removes the data of some slots that this server no longer holds.
    pub(super) fn drop_unheld_slots(&mut self, cx: &mut Context<'_>) {
        if self.to_drop.is_empty() || cx.incarnations.is_changing() || !cx.admits_cleanup() {
            return;
        }
        if cx.config.bug.is(Bug::GainedSlotKeepsData) {
            return;
        }
        let due =
            self.to_drop.iter().copied().filter(|slot| !slot.keeps_hints() || cx.storage().live(*slot) == 0);
        for slot in due.take(LOST_SLOTS_A_TICK.get()).collect::<Vec<_>>() {
            self.to_drop.remove(&slot);
            if slot.keeps_hints() {
                cx.drop_empty_hints(slot);
                continue;
            }
            let mut meta = cx.stored_meta(slot);
            meta.state = SlotState::Complete;
            Trees::drop_count(slot, cx);
            cx.mark_slot(slot, &meta, true);
        }
    }

    /// How many slots that this server gains are not copied yet.
    pub(crate) fn slots_to_copy(&self, me: MemberNumber, record: &LayoutRecord) -> u64 {
        match record.next() {
            None => 0,
            Some(_) => self.slots.keys().filter(|slot| record.gains(me, **slot)).count() as u64,
        }
    }

    /// Whether the states of all slots are on disk, given the log's `durable` position.
    pub(crate) fn is_marked(&self, durable: Lsn) -> bool {
        self.states_lsn <= durable
    }

    /// Whether all slots that this server gains are copied, and the copies are on disk.
    pub(crate) fn has_copied(&self, cx: &Context<'_>) -> bool {
        self.has_loaded_states
            && self.states_lsn <= cx.storage().durable()
            && !self.slots.keys().any(|slot| cx.gains(*slot))
    }
}

/// Whether this server has become an owner with a copy that has not caught up. That happens when owners were lost in
/// the middle of a layout change (rule R28). If no old owner is left, the copy is the best there is.
fn has_missed_writes(slot: Slot, before: &LayoutRecord, cx: &Context<'_>) -> bool {
    if before.stage() != Stage::Copy {
        return false;
    }
    let (old_owners, owners) = (before.layout().owners(slot), cx.layout.owners(slot));
    let is_new = !old_owners.contains(&cx.config.me);
    is_new && owners.contains(&cx.config.me) && owners.iter().any(|owner| old_owners.contains(owner))
}

/// An injected bug: whether this server deletes a slot that it will lose, although two layouts are valid.
fn forgets_early(slot: Slot, cx: &Context<'_>) -> bool {
    cx.config.bug.is(Bug::OldOwnerForgetsEarly)
        && cx.layout_record.joint_owners(slot).is_some_and(|next| !next.contains(&cx.config.me))
}
