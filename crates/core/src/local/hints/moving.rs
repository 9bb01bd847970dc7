//! What a layout change means for hints (rule R26).
//!
//! In the stage `Joint` the new owners of a slot become targets of all the slot's hints, so that a hinted write is on
//! as many disks after the layout change as before. A member that leaves hands its hints over: all owners become
//! targets, and a hint is dropped when a quorum of them has it on disk. While the targets of a slot's hints change,
//! none of these hints is delivered.

use super::{Hints, key_hints::KeyHints, replay::PagePurpose};
use crate::{
    bug::Bug,
    local::replica::{Context, Cursor, Progress},
    membership::layout_log::{LayoutRecord, Stage},
    protocol::task::{HintTask, Targets},
    records::{slot::Slot, storage::Page},
};
use alloc::collections::BTreeSet;

/// Slots whose hints get more targets.
#[derive(Debug, Default)]
pub(super) struct Retargeting {
    slots: BTreeSet<Slot>,
    cursor: Cursor,
    reading: bool,
    /// The current pass over the slot has found a hint that lacks targets, so another pass follows.
    needs_another_pass: bool,
}

impl Retargeting {
    /// Whether the targets of the slot's hints are changing. Their delivery is suspended meanwhile.
    pub(super) fn includes(&self, slot: Slot) -> bool {
        !self.slots.is_empty() && self.slots.contains(&slot)
    }
}

impl Hints {
    /// Switches to a new layout record. `before` is the previous record.
    pub(crate) fn follow(&mut self, before: &LayoutRecord, cx: &mut Context<'_>) {
        self.forget_deliveries(cx);
        let now = cx.clock.read(cx.now);
        let me = cx.config.me;
        let was_stand_in = |slot| before.stand_ins(slot).contains(&me);
        // For slots in which this server becomes a stand-in, GC rounds may have passed earlier times without asking it.
        let slots = Slot::all().filter(|slot| cx.config.is_in_shard(*slot));
        let slots = slots.filter(|slot| cx.stands_in(*slot) && !was_stand_in(*slot));
        if !cx.config.bug.is(Bug::NewStandInTakesOldWrites) {
            self.promised.extend(slots.map(|slot| (slot, now)));
        }
        self.begin_retargeting(cx);
    }

    /// Finds the slots whose hints get more targets. Also runs after a start, which may fall into a layout change.
    pub(super) fn begin_retargeting(&mut self, cx: &mut Context<'_>) {
        let me = cx.config.me;
        self.retargeting = Retargeting::default();
        // A page of the previous pass may begin in the middle of its slot.
        self.pages.retain(|_, purpose| *purpose != PagePurpose::Retarget);
        let adds_new_owners =
            cx.layout_record.stage() == Stage::Joint && !cx.config.bug.is(Bug::HintsNotForNewOwners);
        let needs_targets = |slot: &Slot| match adds_new_owners {
            true => cx.layout_record.holders(*slot).len() > cx.layout.owners(*slot).len(),
            false => cx.layout_record.leaves(me) && cx.layout_record.stage() == Stage::Copy,
        };
        self.retargeting.slots = self.ledger.slots().into_iter().filter(needs_targets).collect();
    }

    /// The owners that every hint of a slot must have as targets, unless they have the write already.
    pub(super) fn added_targets(&self, slot: Slot, cx: &Context<'_>) -> Targets {
        let owners = cx.layout.owners(slot);
        if !self.retargeting.includes(slot) {
            Targets::new()
        } else if cx.layout_record.leaves(cx.config.me) {
            owners.iter().copied().collect()
        } else {
            cx.layout_record.holders(slot).iter().copied().filter(|it| !owners.contains(it)).collect()
        }
    }

    /// Time passed: reads the next slot whose hints get more targets.
    pub(super) fn advance_retargeting(&mut self, cx: &mut Context<'_>) {
        let Some(&slot) = self.retargeting.slots.first() else { return };
        if !self.retargeting.reading && self.ledger.has_counted(slot) && cx.admits_cleanup() {
            self.retargeting.reading = true;
            let (after, limit) = self.retargeting.cursor.next();
            let job = cx.page(slot.hints(), after, limit);
            self.pages.insert(job, PagePurpose::Retarget);
        }
    }

    /// Handles a page of hints that may need more targets.
    pub(super) fn retarget_page(&mut self, page: &Page, cx: &mut Context<'_>) {
        let slot = page.slot.of_keys();
        self.retargeting.reading = false;
        if self.retargeting.slots.first() != Some(&slot) {
            return;
        }
        let added = self.added_targets(slot, cx);
        let (records, progress) = self.retargeting.cursor.read(page);
        for (key, record) in records {
            let held = KeyHints::decode(record.clone()).unwrap_or_default();
            if held.lacks_targets(&added) {
                self.retargeting.needs_another_pass = true;
                cx.look_up_hints(slot, key.clone(), HintTask::Retarget);
            }
        }
        if progress == Progress::Done {
            self.retargeting.cursor = Cursor::default();
            if !core::mem::take(&mut self.retargeting.needs_another_pass) {
                self.retargeting.slots.remove(&slot);
            }
        }
        self.advance_retargeting(cx);
    }

    /// False while this server is leaving and has hints left, or their removal is not on disk yet.
    pub(crate) fn are_handed_over(&self, cx: &Context<'_>) -> bool {
        let leaves = cx.layout_record.leaves(cx.config.me) && !cx.config.bug.is(Bug::LeavesWithHints);
        !leaves || self.ledger.is_empty() && self.handed_over <= cx.storage().durable()
    }

    /// Whether this server has hints only in slots for which it is a stand-in. It accepts no other hints, so that stays
    /// true under this layout record.
    pub(crate) fn are_in_place(&self, cx: &Context<'_>) -> bool {
        self.ledger.has_counted_all() && self.ledger.slots().iter().all(|slot| cx.stands_in(*slot))
    }
}
