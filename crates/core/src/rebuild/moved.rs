//! Slots that a layout change gives to this server or takes from it (rule R23).
//!
//! A gained slot begins empty: this server may still have data from an earlier ownership, with values that were deleted
//! since. The slot metadata marks the slot as rebuilding before this server reports that it works under the new record.
//! In the stage `Copy`, one complete owner is enough as a source, because nobody relies on the new copy yet (rule R24).
//!
//! The data of slots that this server no longer holds is removed a few slots per tick.

use super::{Rebuilds, work::Phase};
use crate::{
    bug::Bug,
    ids::{Lsn, MemberNumber},
    layout_log::{LayoutRecord, Stage},
    limits::LOST_SLOTS_A_TICK,
    outbox::Forgets,
    rate_limit::RateLimit,
    replica::Context,
    slot::Slot,
    version::SlotState,
};
use alloc::vec::Vec;

impl Rebuilds {
    /// Switches to a new layout record. `before` is the previous record.
    pub(crate) fn follow(&mut self, before: &LayoutRecord, cx: &mut Context<'_>) {
        self.load_states(cx);
        let me = cx.config.me;
        let (mut owned, mut served) = (false, false);
        for slot in Slot::all().filter(|slot| slot.cell() % cx.config.shards == cx.config.shard) {
            match (before.holders(slot).contains(&me), cx.holds(slot)) {
                (false, true) => self.gain(slot, cx),
                (true, false) => {
                    owned |= before.layout().owners(slot).contains(&me);
                    self.leave(slot, cx);
                    self.lose(slot, cx);
                }
                (true, true) if has_missed_writes(slot, before, cx) => self.gain(slot, cx),
                (true, true) if forgets_early(slot, cx) => self.lose(slot, cx),
                (true, true) if self.holds(slot) => {
                    served = true;
                    self.resume_under(slot, before, cx);
                }
                _ => {}
            }
        }
        if owned && !cx.incarnations.is_unused() {
            // Removing the data also removes this server's own counters.
            cx.take_incarnation(Forgets::Moved);
        }
        if served {
            self.advance_due(cx);
        }
        self.served.forget();
    }

    /// This server has just become a member: rebuilds all slots that it holds.
    pub(crate) fn gain_all(&mut self, cx: &mut Context<'_>) {
        self.load_states(cx);
        let own = |slot: &Slot| slot.cell() % cx.config.shards == cx.config.shard && cx.holds(*slot);
        for slot in Slot::all().filter(own).collect::<Vec<_>>() {
            self.gain(slot, cx);
        }
    }

    fn gain(&mut self, slot: Slot, cx: &mut Context<'_>) {
        self.lost.remove(&slot);
        let mut meta = cx.stored_meta(slot);
        meta.state = SlotState::Rebuilding { has_watermarks: false };
        self.changed = cx.mark_slot(slot, &meta, false);
        cx.drop_count(slot);
        self.begin(slot, Phase::Dropping { has_watermarks: false }, cx);
    }

    /// Schedules the removal of a slot that this server no longer holds, unless nothing of the slot is stored.
    pub(super) fn lose(&mut self, slot: Slot, cx: &Context<'_>) {
        let is_empty = cx.sums(slot).is_some_and(|sums| sums.is_empty());
        if !is_empty || cx.stored_meta(slot).state != SlotState::Complete {
            self.lost.insert(slot);
        }
    }

    /// Time passed: removes the data of some slots that this server no longer holds.
    pub(super) fn drop_lost(&mut self, cx: &mut Context<'_>) {
        if self.lost.is_empty() || cx.incarnations.is_changing() || !cx.admits_cleanup() {
            return;
        }
        if cx.config.bug.is(Bug::GainedSlotKeepsData) {
            return;
        }
        for slot in self.lost.iter().copied().take(LOST_SLOTS_A_TICK.get()).collect::<Vec<_>>() {
            self.lost.remove(&slot);
            let mut meta = cx.stored_meta(slot);
            meta.state = SlotState::Complete;
            cx.drop_count(slot);
            cx.mark_slot(slot, &meta, true);
        }
    }

    /// Limits how many bytes a second this shard copies for layout changes. 0 pauses the copying.
    pub(crate) fn limit_copies(&mut self, bytes_per_s: Option<u64>) {
        self.copies = RateLimit::new(bytes_per_s);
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
        self.changed <= durable
    }

    /// Whether all slots that this server gains are copied, and the copies are on disk.
    pub(crate) fn has_copied(&self, cx: &Context<'_>) -> bool {
        self.known && self.changed <= cx.durable() && !self.slots.keys().any(|slot| cx.gains(*slot))
    }
}

/// Whether this server has become an owner with a copy that has not caught up. That happens when owners were lost in
/// the middle of a layout change (rule R28). If no old owner is left, the copy is the best there is.
fn has_missed_writes(slot: Slot, before: &LayoutRecord, cx: &Context<'_>) -> bool {
    if before.stage() != Stage::Copy {
        return false;
    }
    let (owned, owners) = (before.layout().owners(slot), cx.layout.owners(slot));
    let is_copy = !owned.contains(&cx.config.me);
    is_copy && owners.contains(&cx.config.me) && owners.iter().any(|owner| owned.contains(owner))
}

/// An injected bug: whether this server deletes a slot that it will lose, although two layouts are valid.
fn forgets_early(slot: Slot, cx: &Context<'_>) -> bool {
    cx.config.bug.is(Bug::OldOwnerForgetsEarly)
        && cx.layout_record.joint_owners(slot).is_some_and(|next| !next.contains(&cx.config.me))
}

/// Whether new owners copy slots for a layout change.
pub(super) fn is_copying(cx: &Context<'_>) -> bool {
    cx.layout_record.stage() == Stage::Copy
}

/// Whether a single complete owner is enough as the source of a slot.
pub(super) fn copies(slot: Slot, cx: &Context<'_>) -> bool {
    is_copying(cx) && cx.gains(slot)
}
