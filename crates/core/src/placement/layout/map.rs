//! The routing map, which tells Redis cluster clients which server to ask for which slots.
//!
//! The map names one live owner of every slot as its "master". Its rows cover all slots in order without a gap, and
//! there are at most [`MAP_ROWS`]. All servers of a data centre compute the same rows from the same layout and the same
//! live members.
//!
//! Any owner can coordinate requests, so the map chooses masters that give few rows and an even load. Servers do not
//! use the map to forward requests. Clients are near the server that they ask, so owners in that server's data centre
//! come first: the map names a remote owner only if no local owner is live.

mod balance;
mod choices;
mod segment;

use super::{Layout, Placement};
use crate::{base::ids::MemberNumber, limits::MAP_ROWS, records::slot::Slot};
use alloc::vec::Vec;
use balance::Balance;
use choices::Choices;

/// Consecutive slots with the same master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MapRow {
    /// First slot.
    pub first: Slot,
    /// Last slot.
    pub last: Slot,
    /// A live owner of all slots in the row. If a slot has no live owner, its first owner. If there would be too many
    /// rows, slots are grouped, and the master may not own some of them.
    pub master: MemberNumber,
}

/// The masters of all 16,384 slots.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoutingMap {
    /// In slot order, without a gap.
    pub rows: Vec<MapRow>,
    /// How many slots have an eligible master: all, unless slots had to be grouped.
    pub owned_slots: u16,
}

impl RoutingMap {
    /// Computes the map for the clients of a data centre. `live` says whether a member is up.
    pub fn new(layout: &Layout, dc: &str, live: &dyn Fn(MemberNumber) -> bool) -> RoutingMap {
        let choices = Choices::new(layout, dc, live);
        let fewest = segment::masters(&choices, MAP_ROWS);
        let masters =
            Balance::new(&choices, fewest, layout.spec.placement() == Placement::Allocated).run(MAP_ROWS);
        let mut rows: Vec<MapRow> = Vec::new();
        let mut owned_slots = 0;
        for (slot, &master) in Slot::all().zip(&masters) {
            let at = slot.number();
            owned_slots += u16::from(choices.has(at, master));
            let number = |member: u16| layout.spec.members[usize::from(member)].number;
            match rows.last_mut().filter(|row| row.master == number(master)) {
                Some(row) => row.last = slot,
                None => rows.push(MapRow { first: slot, last: slot, master: number(master) }),
            }
        }
        RoutingMap { rows, owned_slots }
    }

    /// This map with other masters for single slots, which are in ascending order. It may have more than [`MAP_ROWS`] rows.
    #[must_use]
    pub fn with_masters(&self, masters: &[(Slot, MemberNumber)]) -> RoutingMap {
        let (mut rows, mut masters) = (Vec::new(), masters.iter().peekable());
        for row in &self.rows {
            let mut rest = Some(row.first);
            while let Some(&(slot, master)) = masters.next_if(|(slot, _)| *slot <= row.last) {
                let before =
                    rest.filter(|first| *first < slot).zip(Slot::new(slot.number().saturating_sub(1)));
                rows.extend(before.map(|(first, last)| MapRow { first, last, ..*row }));
                rows.push(MapRow { first: slot, last: slot, master });
                rest = Slot::new(slot.number() + 1).filter(|next| *next <= row.last);
            }
            rows.extend(rest.map(|first| MapRow { first, ..*row }));
        }
        RoutingMap { rows, owned_slots: self.owned_slots }
    }

    /// The row of a slot.
    pub fn row(&self, slot: Slot) -> &MapRow {
        let at = self.rows.partition_point(|row| row.last < slot);
        &self.rows[at]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_masters_change_only_their_slots() {
        let slot = |number| Slot::new(number).unwrap();
        let row = |(first, last, master)| MapRow {
            first: slot(first),
            last: slot(last),
            master: MemberNumber(master),
        };
        let map = RoutingMap { rows: [(0, 9, 1), (10, 16_383, 2)].map(row).into(), owned_slots: 0 };
        let changed = map.with_masters(&[0, 9, 10, 20].map(|number| (slot(number), MemberNumber(3))));
        let expected =
            [(0, 0, 3), (1, 8, 1), (9, 9, 3), (10, 10, 3), (11, 19, 2), (20, 20, 3), (21, 16_383, 2)];
        assert_eq!(changed.rows, expected.map(row));
    }
}
