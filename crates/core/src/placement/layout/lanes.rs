//! The order in which a server asks the owners of other servers' slots.
//!
//! A server that uses few links sends large batches, and a link that both ends use carries requests and answers in the same segments.
//! So the members, sorted by rack, form N equal *lanes*, and a server of lane `i` asks the `i`-th owner in that order first. Each owner of a
//! slot gets an equal part of the servers. With N equal racks, a server asks the owner in its own rack.

use super::{LayoutSpec, Placement, ring::Table};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap, small_sort::SmallSort},
    records::slot::Slot,
};
use alloc::vec::Vec;

#[derive(Debug)]
pub(super) struct Lanes {
    /// The owners of each slot, sorted like the members.
    owners: Table,
    /// Each member with its lane, sorted by number.
    lanes: Vec<(MemberNumber, u8)>,
}

impl Lanes {
    /// `None` if lanes would not help: each server talks to all others anyway, or too few servers ask to spread the load evenly.
    pub(super) fn new(spec: &LayoutSpec, owners: &Table) -> Option<Lanes> {
        let (count, width) = (spec.members.len(), owners.width);
        if spec.placement() == Placement::Hashed || count < 2 * width {
            return None;
        }
        let mut sorted = Vec::from_iter(&spec.members);
        sorted.small_sort_by_key(|member| &member.rack);
        let ranks: SmallMap<MemberNumber, usize> =
            sorted.iter().map(|member| member.number).zip(0..).collect();
        let mut owners = owners.clone();
        owners.sets.chunks_exact_mut(width).for_each(|set| set.small_sort_by_key(|owner| ranks[owner]));
        Some(Lanes {
            owners,
            lanes: ranks.into_iter().map(|(member, rank)| (member, (rank * width / count) as u8)).collect(),
        })
    }

    /// The owners, the index of the first one to ask, and the step to the next one.
    #[inline]
    pub(super) fn walk(&self, slot: Slot, me: MemberNumber) -> Option<(&[MemberNumber], usize, usize)> {
        let lane = usize::from(self.lanes[self.lanes.binary_search_by_key(&me, |it| it.0).ok()?].1);
        let owners = self.owners.list(slot);
        // Two sets of owners go round in opposite directions, so that their second choices are mutual too.
        Some((owners, lane, if me < owners[lane] { 1 } else { owners.len() - 1 }))
    }
}
