//! Layouts that fix how many owners of each slot are in each data centre (`replicas_by_dc`).
//!
//! Without such numbers, the owners are spread evenly over the data centres, and nothing here applies.

use super::{Layout, LayoutError, LayoutSpec};
use crate::{
    base::ids::MemberNumber,
    limits::{MEMBERS, NAME_BYTES},
    records::slot::Slot,
};

/// Checks `replicas_by_dc`: the counts add up to N, every member's data centre has a count, and some member can be an
/// owner. A data centre may have fewer servers than its count, or none: servers may have been lost.
pub(super) fn check(spec: &LayoutSpec) -> Result<(), LayoutError> {
    let numbers = &spec.replicas_by_dc;
    if numbers.is_empty() {
        return Ok(());
    }
    let sum: usize = numbers.values().map(|&number| usize::from(number)).sum();
    let well_formed = numbers.len() <= MEMBERS && numbers.keys().all(|name| name.len() <= NAME_BYTES);
    let all_named = spec.members.iter().all(|member| numbers.contains_key(&member.dc));
    let fits = well_formed && all_named && sum == usize::from(spec.replicas) && spec.has_owners();
    if fits { Ok(()) } else { Err(LayoutError::BadReplicasByDc) }
}

impl LayoutSpec {
    /// This layout without some members. If no data centre with replicas has a member left, the N
    /// replicas are spread evenly.
    pub fn without(&self, lost: &[MemberNumber]) -> LayoutSpec {
        let mut spec = self.clone();
        spec.members.retain(|member| !lost.contains(&member.number));
        if !spec.has_owners() {
            spec.replicas_by_dc.clear();
        }
        spec
    }

    /// Whether any member is in a data centre that has replicas.
    fn has_owners(&self) -> bool {
        self.members
            .iter()
            .any(|member| self.replicas_by_dc.get(&member.dc).is_some_and(|&number| number > 0))
    }
}

impl Layout {
    /// Whether a slot has fewer owners in the next layout. If either layout has replica counts by data centre, also
    /// true if any data centre has fewer owners, or if the first owner moves to another data centre: the owners in the
    /// first owner's data centre count as local for servers without a near owner. Stored layout changes depend on the
    /// result, so it must not change.
    pub(crate) fn loses_owners(&self, next: &Layout, slot: Slot) -> bool {
        let (before, after) = (self.owners(slot), next.owners(slot));
        if after.len() < before.len() {
            return true;
        }
        if self.spec.replicas_by_dc.is_empty() && next.spec.replicas_by_dc.is_empty() {
            return false;
        }
        let first = |layout: &Layout, owners: &[MemberNumber]| {
            owners.first().and_then(|owner| layout.member(*owner)).map(|member| member.dc.clone())
        };
        if first(self, before) != first(next, after) {
            return true;
        }
        let count = |layout: &Layout, owners: &[MemberNumber], dc: &str| {
            owners.iter().filter(|owner| layout.member(**owner).is_some_and(|member| member.dc == dc)).count()
        };
        let dcs = before.iter().filter_map(|owner| self.member(*owner)).map(|member| member.dc.as_str());
        dcs.into_iter().any(|dc| count(next, after, dc) < count(self, before, dc))
    }
}
