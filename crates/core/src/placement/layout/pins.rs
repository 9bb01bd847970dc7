//! Gives single slots owners of their own, so that a namespace can move alone.
//!
//! A *pin* is made of ordinary virtual nodes, so it needs no format of its own, and the ring algorithm still spreads the owners over
//! racks and data centres. The pinned owners stand first at the slot. The owners of the slot before get nodes at that slot, so that
//! earlier slots keep their owners. The high bits of an offset tell a later planner what a node is for.

use super::{Layout, LayoutError, LayoutSpec, Position, RoutingMap, ring, spread::Spread};
use crate::{base::ids::MemberNumber, limits::SLOTS, records::slot::Slot};
use alloc::{collections::BTreeMap, vec::Vec};

/// The bits of an offset that hold one of the kinds below, or 0 for the node of a range. Kinds are in ring order.
const KIND: u16 = 0xe000;
const PLANNED: u16 = 0x2000;
const MANUAL: u16 = 0x4000;
/// The node of a range that ends at a pinned slot.
const DISPLACED: u16 = 0x6000;
/// Ends the walk of the slots before a pinned one.
const BOUNDARY: u16 = 0x8000;

/// The owners of one slot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SlotPin {
    /// The first one is the usual proposer. After a recovery some may be missing, and the ring supplies the rest.
    pub owners: Vec<MemberNumber>,
    /// An operator has chosen them, so plans leave them alone.
    pub is_manual: bool,
}

impl LayoutSpec {
    /// The slots that have owners of their own.
    pub fn pins(&self) -> BTreeMap<Slot, SlotPin> {
        let all = self.members.iter().flat_map(|it| it.positions.iter().map(|at| (*at, it.number)));
        let nodes: BTreeMap<_, _> =
            all.filter(|(at, _)| matches!(at.offset & KIND, PLANNED | MANUAL)).collect();
        let mut pins = BTreeMap::new();
        for (at, owner) in nodes {
            let Some(slot) = Slot::new(at.slot) else { continue };
            let empty = SlotPin { owners: Vec::new(), is_manual: at.offset & KIND == MANUAL };
            pins.entry(slot).or_insert(empty).owners.push(owner);
        }
        pins
    }

    /// This layout with exactly these pins. Pins need allocated virtual nodes.
    pub fn with_pins(mut self, pins: &BTreeMap<Slot, SlotPin>) -> Result<LayoutSpec, LayoutError> {
        for member in &mut self.members {
            member.positions.retain(|at| matches!(at.offset & KIND, 0 | DISPLACED));
            for at in &mut member.positions {
                let is_pinned = Slot::new(at.slot).is_some_and(|slot| pins.contains_key(&slot));
                at.offset = at.offset & !KIND | if is_pinned { DISPLACED } else { 0 };
            }
        }
        self.check()?;
        if pins.is_empty() {
            return Ok(self);
        }
        let before =
            Vec::from_iter(pins.keys().filter_map(|it| Slot::new((it.number() + SLOTS - 1) % SLOTS)));
        for (slot, owners) in before.iter().zip(ring::owners(&self, &before)) {
            self.add_nodes(*slot, BOUNDARY, &owners)?;
        }
        for (slot, pin) in pins {
            self.add_nodes(*slot, if pin.is_manual { MANUAL } else { PLANNED }, &pin.owners)?;
        }
        self.members.iter_mut().for_each(|member| member.positions.sort_unstable());
        self.check().map(|()| self)
    }

    fn add_nodes(&mut self, slot: Slot, kind: u16, owners: &[MemberNumber]) -> Result<(), LayoutError> {
        for (offset, owner) in (kind..).zip(owners) {
            let member = self.members.iter_mut().find(|it| it.number == *owner && !it.positions.is_empty());
            member.ok_or(LayoutError::BadMembers)?.positions.push(Position { slot: slot.number(), offset });
        }
        Ok(())
    }
}

impl Layout {
    /// The usual proposer of a slot, if the slot is pinned.
    pub fn pinned_proposer(&self, slot: Slot) -> Option<MemberNumber> {
        self.tables.pinned.binary_search(&slot).ok().map(|_| self.owners(slot)[0])
    }

    /// A routing map whose masters are the usual proposers.
    pub fn proposers(&self, map: &RoutingMap) -> RoutingMap {
        map.with_masters(&Vec::from_iter(
            self.tables.pinned.iter().map(|slot| (*slot, self.owners(*slot)[0])),
        ))
    }
}

/// The sets of owners that the racks and data centres of a layout allow.
pub struct OwnerRule<'a> {
    layout: &'a Layout,
    spread: Spread,
}

impl<'a> OwnerRule<'a> {
    /// The rule of this layout.
    pub fn of(layout: &'a Layout) -> OwnerRule<'a> {
        OwnerRule { layout, spread: Spread::new(&layout.spec) }
    }

    /// An allowed set, with the earliest of the `preferred` members that fit, in their order.
    pub fn choose(&self, preferred: &[MemberNumber]) -> Vec<MemberNumber> {
        let members = &self.layout.spec.members;
        let walk = preferred.iter().filter_map(|it| self.layout.place(*it)).chain(0..members.len());
        self.spread
            .choose(walk.map(|at| at as u16))
            .iter()
            .map(|at| members[usize::from(*at)].number)
            .collect()
    }
}
