//! Notes in which slots an owner is behind: it has missed a write, and no stand-in holds a hint for it. That happens
//! when enough other owners have the write and a stand-in could not store the hint, or when the hint is damaged.
//!
//! The notes are in memory only. Without them anti-entropy finds the same differences, but later.

use crate::{base::ids::MemberNumber, records::slot::Slot};
use alloc::collections::BTreeSet;

/// Owners, each with a slot in which it is behind. The layout bounds their number: only owners of a slot are noted.
#[derive(Debug, Default)]
pub(crate) struct Behind {
    slots: BTreeSet<(MemberNumber, Slot)>,
}

impl Behind {
    /// Notes that `targets` have missed a write in this slot. Only owners of the slot are noted.
    pub(super) fn note(&mut self, slot: Slot, targets: &[MemberNumber], owners: &[MemberNumber]) {
        let missed = targets.iter().filter(|target| owners.contains(target));
        self.slots.extend(missed.map(|&target| (target, slot)));
    }

    /// Forgets members that no longer own the slot, after a layout change.
    pub(super) fn retain(&mut self, owns: impl Fn(MemberNumber, Slot) -> bool) {
        self.slots.retain(|&(target, slot)| owns(target, slot));
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// All pairs of owner and slot, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MemberNumber, Slot)> + '_ {
        self.slots.iter().copied()
    }

    /// Removes a note once the owner has been notified.
    pub(crate) fn notified(&mut self, owner: MemberNumber, slot: Slot) {
        self.slots.remove(&(owner, slot));
    }
}
