//! The ring algorithms: compute the owners and stand-ins of every slot from the members.
//!
//! The ring is a circle of 2^64 positions. Slot `s` is at `s * 2^50`. The owners of a slot are the first servers clockwise from the slot
//! that [`Spread`] admits.
//!
//! Algorithm 3 takes the positions of the virtual nodes from the layout. In algorithms 1 and 2, a member of weight `w` has `256 * w`
//! virtual nodes, and number `i` is at SipHash-2-4 of `i`, keyed with the member's token seed. Algorithm 2 has replica counts by data centre.
//!
//! The result depends only on the replica counts and on each member's virtual nodes, data centre and rack, so
//! every server computes the same owners. The algorithms never change: a new algorithm would get a new number.
//! `docs/internals/formats/layout.md` describes them for other programs, `docs/internals/ring.md` explains them.

use super::{
    LayoutSpec, Member,
    spread::{List, Spread},
};
use crate::{
    base::ids::MemberNumber,
    limits::{SLOTS, VIRTUAL_NODES},
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};
use siphasher::sip::SipHasher24;

/// The number of the algorithm that spreads N owners over all data centres, in stored layouts.
pub(super) const EVEN: u8 = 1;
/// The number of the algorithm for layouts with replica counts by data centre.
pub(super) const BY_DC: u8 = 2;
/// The number of the algorithm for layouts with allocated positions.
pub(super) const ALLOCATED: u8 = 3;

/// Second half of the hash key, so that another use of the token seed would give other hashes.
const DOMAIN: u64 = u64::from_be_bytes(*b"cw-ring1");

/// Distance between two slots: 2^64 / 16384.
const SLOT_STEP: u64 = 1 << 50;

/// The servers of each slot. Slots with the same servers share one list.
#[derive(Clone, Debug)]
pub(super) struct Table {
    /// The number of servers per slot, the same for all slots.
    pub width: usize,
    /// The distinct lists, with `width` numbers each.
    pub sets: Vec<MemberNumber>,
    /// For each slot, which list it has.
    pub index: Vec<u16>,
}

impl Table {
    /// The servers of a slot.
    pub fn list(&self, slot: Slot) -> &[MemberNumber] {
        let set = usize::from(self.index[usize::from(slot.of_keys().number())]);
        &self.sets[set * self.width..][..self.width]
    }
}

/// Builds a [`Table`].
#[derive(Default)]
struct TableBuilder {
    known: BTreeMap<List, u16>,
    sets: Vec<MemberNumber>,
    index: Vec<u16>,
}

impl TableBuilder {
    /// Adds the next slot's list.
    fn push(&mut self, list: List, members: &[Member]) {
        let next = self.known.len() as u16;
        let sets = &mut self.sets;
        let set = *self.known.entry(list).or_insert_with_key(|list| {
            sets.extend(list.iter().map(|&at| members[usize::from(at)].number));
            next
        });
        self.index.push(set);
    }

    /// Adds the next slot, with the same list as the previous slot.
    fn repeat(&mut self) {
        self.index.extend(self.index.last().copied());
    }

    fn finish(self, width: usize) -> Table {
        Table { width, sets: self.sets, index: self.index }
    }
}

/// The position of virtual node `index` of a member.
pub(super) fn position(token_seed: u64, index: u32) -> u64 {
    SipHasher24::new_with_keys(token_seed, DOMAIN).hash(&index.to_le_bytes())
}

/// Computes the owners and the stand-ins of every slot. The layout must be checked and its members sorted by number.
pub(super) fn tables(spec: &LayoutSpec) -> (Table, Table) {
    let members = &spec.members;
    let spread = Spread::new(spec);
    let ring = runs(members);
    let (mut owners, mut stand_ins) = (TableBuilder::default(), TableBuilder::default());
    let (mut start, mut chosen_at) = (0, None);
    for slot in 0..u64::from(SLOTS) {
        while ring.get(start).is_some_and(|node| node.position < slot * SLOT_STEP) {
            start += 1;
        }
        // No virtual node lies between this slot and the one before.
        if chosen_at.replace(start) == Some(start) {
            stand_ins.repeat();
            owners.repeat();
            continue;
        }
        let list = spread.choose(clockwise(&ring, start));
        stand_ins.push(spread.stand_ins(&list, clockwise(&ring, start)), members);
        owners.push(list, members);
    }
    (owners.finish(spread.width()), stand_ins.finish(spread.stand_ins_width()))
}

/// Computes the owners of some slots only. The layout must be checked and its members sorted by number.
pub(super) fn owners(spec: &LayoutSpec, slots: &[Slot]) -> Vec<Vec<MemberNumber>> {
    let (spread, ring) = (Spread::new(spec), runs(&spec.members));
    let of = |slot: &Slot| {
        let start = ring.partition_point(|node| node.position < u64::from(slot.number()) * SLOT_STEP);
        spread
            .choose(clockwise(&ring, start))
            .iter()
            .map(|&at| spec.members[usize::from(at)].number)
            .collect()
    };
    slots.iter().map(of).collect()
}

/// The members that a walk once around the ring meets.
fn clockwise(ring: &[VirtualNode], start: usize) -> impl Iterator<Item = u16> + Clone {
    ring[start..].iter().chain(&ring[..start]).map(|node| node.member)
}

/// A virtual node: its position, and the index of its member.
#[derive(Clone, Copy)]
struct VirtualNode {
    position: u64,
    member: u16,
}

/// The virtual nodes in clockwise order. Of a run of adjacent nodes of one member, only the last is kept. A walk still
/// meets the same servers in the same order, with fewer steps.
fn runs(members: &[Member]) -> Vec<VirtualNode> {
    let hashed = |member: &Member| {
        if member.positions.is_empty() { u32::from(member.weight) * VIRTUAL_NODES } else { 0 }
    };
    let mut ring = Vec::with_capacity(
        members.iter().map(|member| hashed(member) as usize + member.positions.len()).sum(),
    );
    for (at, member) in members.iter().enumerate() {
        let allocated =
            member.positions.iter().map(|it| u64::from(it.slot) * SLOT_STEP + u64::from(it.offset));
        let all = (0..hashed(member)).map(|index| position(member.token_seed, index)).chain(allocated);
        ring.extend(all.map(|position| VirtualNode { position, member: at as u16 }));
    }
    // Position and member are packed into one integer, so that the comparison needs no branch.
    ring.sort_unstable_by_key(|node| u128::from(node.position) << 16 | u128::from(node.member));
    ring.reverse();
    ring.dedup_by_key(|node| node.member);
    ring.reverse();
    ring
}
