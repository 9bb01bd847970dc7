//! Decides, slot by slot, whether copies that were taken under different layouts hold every write that a majority had
//! acknowledged before the first of them, and which copies must fetch the slot from the others. Reads no files.
//!
//! This relies on an invariant of layout changes (rules R23 to R25): such a write is at a majority of the owners in every
//! later layout, an owner keeps the write, and a server that becomes an owner has it.

use clockwise_core::{
    base::ids::MemberNumber,
    placement::layout::Layout,
    records::{slot::Slot, version::SlotState},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

/// What is known of one copy.
#[derive(Clone, Copy)]
pub struct CopyFacts<'a> {
    /// Its folder.
    pub path: &'a Path,
    /// The member whose data it holds.
    pub member: MemberNumber,
    /// The layout under which it was taken.
    pub layout: &'a Layout,
    /// The layout that the server was entering when it stopped. Its data may match either layout.
    pub entering: Option<&'a Layout>,
    /// The highest member number that the cluster had ever assigned.
    pub highest_number: MemberNumber,
    /// The slots that the server was rebuilding or repairing. The restored server resumes that work by itself.
    pub incomplete: &'a BTreeSet<Slot>,
}

impl CopyFacts<'_> {
    fn layouts(&self) -> impl Iterator<Item = &Layout> {
        [self.layout].into_iter().chain(self.entering)
    }

    /// Whether the member owns the slot, and its copy of the slot is complete.
    fn holds(&self, slot: Slot) -> bool {
        self.layouts().all(|layout| layout.owners(slot).contains(&self.member))
            && !self.incomplete.contains(&slot)
    }

    fn has_owners(&self, slot: Slot, owners: &[MemberNumber]) -> bool {
        let same = |own: &[MemberNumber]| {
            own.len() == owners.len() && own.iter().all(|other| owners.contains(other))
        };
        self.layouts().all(|layout| same(layout.owners(slot)))
    }
}

/// How the copies fit one layout.
#[derive(Debug, Default)]
pub(super) struct Fit {
    /// For each member, the slots that it must fetch from the others, with their initial states.
    pub fetches: BTreeMap<MemberNumber, Vec<(Slot, SlotState)>>,
    /// The slots that may lack acknowledged writes.
    pub unsound: Vec<Slot>,
}

/// Evaluates all slots for a cluster that is restored with this layout.
pub(super) fn fit(copies: &[CopyFacts<'_>], layout: &Layout) -> Fit {
    let by_member: BTreeMap<MemberNumber, &CopyFacts<'_>> =
        copies.iter().map(|copy| (copy.member, copy)).collect();
    let mut fit = Fit::default();
    for slot in Slot::all() {
        let owners = layout.owners(slot);
        let given: Vec<&CopyFacts<'_>> =
            owners.iter().filter_map(|owner| by_member.get(owner).copied()).collect();
        let mut holders: Vec<&CopyFacts<'_>> =
            given.iter().copied().filter(|copy| copy.holds(slot)).collect();
        if given.iter().all(|copy| copy.has_owners(slot, owners)) {
            // Owners without a copy are restored elsewhere or rebuilt after `rejoin`, and answer nothing until then.
            if holders.len() + owners.len() - given.len() <= may_miss(owners.len()) {
                fit.unsound.push(slot);
            }
            continue;
        }
        holders.sort_by_key(|copy| copy.layout.epoch());
        let mut newest = (0..holders.len()).map(|oldest| &holders[oldest..]);
        let trusted = newest.find(|trusted| suffice(trusted, slot, owners.len())).unwrap_or_else(|| {
            fit.unsound.push(slot);
            &holders
        });
        if trusted.is_empty() {
            // There is no source to rebuild the slot from.
            continue;
        }
        for copy in given.iter().filter(|copy| trusted.iter().all(|other| other.member != copy.member)) {
            let state = match () {
                () if copy.incomplete.contains(&slot) => continue,
                // This copy's latest writes may be in no other copy, and `SetBack` keeps them.
                () if copy.holds(slot) => SlotState::SetBack,
                () => SlotState::Rebuilding { has_watermarks: false },
            };
            fit.fetches.entry(copy.member).or_default().push((slot, state));
        }
    }
    fit
}

/// How many owners can have missed a write that a majority has acknowledged.
fn may_miss(owners: usize) -> usize {
    owners.saturating_sub(1) / 2
}

/// Whether every read at quorum and every rebuild finds all acknowledged writes, if only these copies count as complete.
/// `trusted` begins with the oldest copy, whose layout determines how many copies can have missed a write.
fn suffice(trusted: &[&CopyFacts<'_>], slot: Slot, owners: usize) -> bool {
    let missed = may_miss(trusted[0].layout.owners(slot).len());
    // A rebuild counts other rebuilding owners among its sources. So if two owners rebuild, one could hear only from copies
    // that have missed the write.
    missed == 0 || trusted.len() > missed && missed <= may_miss(owners) && trusted.len() + 1 >= owners
}
