//! A layout of the cluster: its members, and which of them own each slot.
//!
//! A layout is written once and never changes. The owners are computed from the members, so all servers with the same
//! layout agree on them without asking each other. The result is a table, so that [`Layout::owners`] is fast.
//!
//! This module does not know which members are up: [`RoutingMap::new`] gets that as an argument.

mod allocate;
mod by_dc;
mod codec;
mod holders;
mod lanes;
mod map;
mod member;
mod pins;
mod positions;
mod ring;
mod spread;

#[cfg(test)]
mod tests;

pub use holders::Holders;
pub use map::{MapRow, RoutingMap};
pub use member::{Addresses, Member};
pub use pins::{OwnerRule, SlotPin};
pub use positions::{Placement, Position, PositionError};

use crate::{
    base::ids::{Epoch, MemberNumber, NodeId},
    base::small_sort::SmallSort,
    limits::{MEMBERS, REPLICAS, TOTAL_WEIGHT},
    records::slot::Slot,
    records::version::{DigestKey, TokenKey},
};
use alloc::{collections::BTreeMap, string::String, sync::Arc, vec::Vec};
use core::fmt;

/// A layout of the cluster. It never changes.
#[derive(Clone, Debug)]
pub struct Layout {
    spec: LayoutSpec,
    /// Shared by layouts that place the keys in the same way.
    tables: Arc<Tables>,
}

/// What is computed from a layout's members.
#[derive(Debug)]
struct Tables {
    owners: ring::Table,
    stand_ins: ring::Table,
    lanes: Option<lanes::Lanes>,
    /// For each member a number for its data centre.
    dcs: Vec<u16>,
    /// All members are in one data centre.
    one_dc: bool,
    /// The slots that have a [`SlotPin`], in rising order.
    pinned: Vec<Slot>,
    /// Checksum of the table of owners, for the stored form.
    checksum: u64,
}

impl Tables {
    fn new(spec: &LayoutSpec) -> Tables {
        let (owners, stand_ins) = ring::tables(spec);
        let checksum = codec::checksum(&owners);
        let dcs = member::dcs(&spec.members);
        let one_dc = dcs.iter().all(|dc| *dc == 0);
        let lanes = one_dc.then(|| lanes::Lanes::new(spec, &owners)).flatten();
        Tables { owners, stand_ins, lanes, dcs, one_dc, pinned: spec.pins().into_keys().collect(), checksum }
    }
}

/// The contents of a layout, from which the owners are computed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LayoutSpec {
    /// The id of the cluster: random, created by `init`.
    pub cluster: [u8; 16],
    /// Its number, from 1.
    pub epoch: Epoch,
    /// N.
    pub replicas: u8,
    /// How many of the N owners are in each data centre. Empty: they are spread evenly.
    pub replicas_by_dc: BTreeMap<String, u8>,
    /// The key for the checksums of context tokens.
    pub token_key: TokenKey,
    /// The key for the digests of records.
    pub digest_key: DigestKey,
    /// Sorted by number.
    pub members: Vec<Member>,
}

/// Why a layout is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LayoutError {
    /// There is no member or too many, two have the same number, node id or token seed, a number or weight is 0, a text
    /// is too long, or the total weight exceeds [`TOTAL_WEIGHT`].
    BadMembers,
    /// N is 0 or more than [`REPLICAS`].
    BadReplicas,
    /// The replica counts by data centre do not add up to N, lack the data centre of a member, or leave a slot without owners.
    BadReplicasByDc,
    /// Epoch 0.
    BadEpoch,
    /// The positions of the virtual nodes are wrong.
    BadPositions(PositionError),
    /// The bytes are not the stored form of a layout.
    BadBytes,
    /// The stored form has the checksum of other owners than its members and positions give.
    BadChecksum,
}

impl fmt::Display for LayoutError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LayoutError::BadMembers => write!(
                f,
                "members: 1 to {MEMBERS} with distinct numbers from 1, node ids and token seeds, weights from 1 and \
                 at most {TOTAL_WEIGHT} together"
            ),
            LayoutError::BadReplicas => write!(f, "replicas: 1 to {REPLICAS}"),
            LayoutError::BadReplicasByDc => f.write_str(
                "replicas by data centre: a number for every data centre with members, N together, and one above 0 where \
                 there are members",
            ),
            LayoutError::BadEpoch => f.write_str("epoch: from 1"),
            LayoutError::BadPositions(why) => write!(f, "virtual nodes: {why}"),
            LayoutError::BadBytes => f.write_str("the bytes are no layout that this version can read"),
            LayoutError::BadChecksum => f.write_str("the members and their virtual nodes give other owners than the checksum says"),
        }
    }
}

impl core::error::Error for LayoutError {}

impl LayoutSpec {
    /// The owners that these slots would have. For a few slots this takes a fraction of the time of [`Layout::new`].
    pub fn owners_of(mut self, slots: &[Slot]) -> Result<Vec<Vec<MemberNumber>>, LayoutError> {
        self.check()?;
        Ok(ring::owners(&self, slots))
    }

    /// How its virtual nodes got their positions.
    pub fn placement(&self) -> Placement {
        match self.members.iter().all(|member| member.positions.is_empty()) {
            true => Placement::Hashed,
            false => Placement::Allocated,
        }
    }

    /// Places all virtual nodes anew, as for a new cluster.
    pub fn placed(mut self, placement: Placement) -> Result<LayoutSpec, LayoutError> {
        self.members.iter_mut().for_each(|member| member.positions.clear());
        self.check()?;
        Ok(if placement == Placement::Allocated { allocate::anew(self) } else { self })
    }

    /// Places the virtual nodes like those of `present`, so that little data moves. A member continues the member of `present` with
    /// the same token seed. With allocated positions, members that are `down` gain slots only if the load would be uneven otherwise.
    /// The result has no pins.
    pub fn placed_after(self, present: &Layout, down: &[MemberNumber]) -> Result<LayoutSpec, LayoutError> {
        let spec = self.placed(Placement::Hashed)?;
        Ok(if present.spec.placement() == Placement::Allocated {
            let unpinned = present.spec.clone().with_pins(&BTreeMap::new())?;
            allocate::after(spec, &Layout::like(unpinned, &[present])?, down)
        } else {
            spec
        })
    }

    /// Sorts the members by number, and checks everything.
    fn check(&mut self) -> Result<(), LayoutError> {
        if self.epoch.0 == 0 {
            return Err(LayoutError::BadEpoch);
        }
        if self.replicas == 0 || usize::from(self.replicas) > REPLICAS {
            return Err(LayoutError::BadReplicas);
        }
        self.members.small_sort_by_key(|member| member.number);
        member::check(&self.members)?;
        member::check_positions(&self.members).map_err(LayoutError::BadPositions)?;
        by_dc::check(self)
    }

    /// Whether `other` gives every slot the same owners and stand-ins. Node ids and addresses do not matter.
    fn places_keys_like(&self, other: &LayoutSpec) -> bool {
        let place = |it: &Member| (it.number, it.token_seed, it.weight);
        let same = |(a, b): (&Member, &Member)| {
            place(a) == place(b) && a.dc == b.dc && a.rack == b.rack && a.positions == b.positions
        };
        self.replicas == other.replicas
            && self.replicas_by_dc == other.replicas_by_dc
            && self.members.len() == other.members.len()
            && self.members.iter().zip(&other.members).all(same)
    }
}

impl Layout {
    /// Checks the members, sorts them by number and computes the owners of all slots.
    pub fn new(spec: LayoutSpec) -> Result<Layout, LayoutError> {
        Layout::like(spec, &[])
    }

    /// Like [`Layout::new`], but reuses the owners of a known layout that places the keys in the same way, if there is
    /// one. Computing the owners takes milliseconds.
    pub fn like(mut spec: LayoutSpec, known: &[&Layout]) -> Result<Layout, LayoutError> {
        spec.check()?;
        let known = known.iter().find(|known| known.spec.places_keys_like(&spec));
        let tables = known.map(|known| Arc::clone(&known.tables));
        let tables = tables.unwrap_or_else(|| Arc::new(Tables::new(&spec)));
        Ok(Layout { spec, tables })
    }

    /// The same layout with another epoch.
    pub fn at(&self, epoch: Epoch) -> Layout {
        let spec = LayoutSpec { epoch, ..self.spec.clone() };
        Layout { spec, tables: Arc::clone(&self.tables) }
    }

    /// Whether each slot has the same owners and stand-ins in another layout.
    pub(crate) fn places_keys_like(&self, other: &Layout) -> bool {
        Arc::ptr_eq(&self.tables, &other.tables) || self.spec.places_keys_like(&other.spec)
    }

    /// Whether this layout differs from `other` at most in its epoch.
    pub fn has_contents_of(&self, other: &LayoutSpec) -> bool {
        let LayoutSpec { cluster, epoch: _, replicas, replicas_by_dc, token_key, digest_key, members } =
            &self.spec;
        (cluster, replicas, token_key, digest_key, members)
            == (&other.cluster, &other.replicas, &other.token_key, &other.digest_key, &other.members)
            && *replicas_by_dc == other.replicas_by_dc
    }

    /// Its contents.
    pub fn spec(&self) -> &LayoutSpec {
        &self.spec
    }

    /// Its number.
    pub fn epoch(&self) -> Epoch {
        self.spec.epoch
    }

    /// The owners of a slot, in the order of the preference list. There are N, or fewer if there are fewer members.
    /// With `replicas_by_dc`, each data centre has its count of owners, or fewer if it has fewer members.
    pub fn owners(&self, slot: Slot) -> &[MemberNumber] {
        self.tables.owners.list(slot)
    }

    /// The owners of a slot, in the order in which the server `me` asks them if it does not coordinate a request itself.
    #[inline]
    pub fn owners_to_ask(
        &self,
        slot: Slot,
        me: MemberNumber,
    ) -> impl ExactSizeIterator<Item = MemberNumber> + Clone {
        let walk = self.tables.lanes.as_ref().and_then(|lanes| lanes.walk(slot, me));
        let (owners, mut at, step) = walk.unwrap_or_else(|| (self.owners(slot), 0, 1));
        (0..owners.len()).map(move |_| {
            let owner = owners[at];
            at = (at + step).checked_sub(owners.len()).unwrap_or(at + step);
            owner
        })
    }

    /// The owners of a slot in any order.
    pub(crate) fn owner_set(&self, slot: Slot) -> &[MemberNumber] {
        // If all slots have the same owners, the first slot's list serves for all, and stays in the CPU cache.
        let slot = if self.replicas() == self.spec.members.len() { Slot::FIRST } else { slot };
        self.owners(slot)
    }

    /// The two other owners of a slot with three, if `me` is one of the three.
    #[inline]
    pub(crate) fn two_other_owners(&self, slot: Slot, me: MemberNumber) -> Option<[MemberNumber; 2]> {
        match *self.owner_set(slot) {
            [owner, one, other] | [one, owner, other] | [one, other, owner] if owner == me => {
                Some([one, other])
            }
            _ => None,
        }
    }

    /// How many owners every slot has.
    pub fn replicas(&self) -> usize {
        self.tables.owners.width
    }

    /// The stand-ins of a slot: the next 2N servers clockwise that are not owners. With `replicas_by_dc`, each data
    /// centre has up to twice its count, so that a data centre without replicas keeps no hints either.
    pub fn stand_ins(&self, slot: Slot) -> &[MemberNumber] {
        self.tables.stand_ins.list(slot)
    }

    /// The member with this number.
    pub fn member(&self, number: MemberNumber) -> Option<&Member> {
        self.spec.members.get(self.place(number)?)
    }

    /// The data centre of a member, as a number that is valid in this layout only.
    pub fn dc(&self, number: MemberNumber) -> Option<u16> {
        Some(self.tables.dcs[self.place(number)?])
    }

    /// Every slot has at least so many owners in this data centre.
    pub fn least_owners_in(&self, dc: &str) -> usize {
        let share = if self.spec.replicas_by_dc.is_empty() {
            // The number of a data centre is the index of its first member.
            let firsts = self.tables.dcs.iter().enumerate().filter(|(at, dc)| *at == usize::from(**dc));
            let (all, others) = (self.replicas(), firsts.skip(1).count());
            // Each data centre gets one owner. Then all others may fill their fair share first.
            all.saturating_sub(others * all.div_ceil(others + 1)).max(usize::from(all > others))
        } else {
            self.spec.replicas_by_dc.get(dc).map_or(0, |count| usize::from(*count))
        };
        self.spec.members.iter().filter(|member| member.dc == dc).take(share).count()
    }

    /// The number of the data centre with this name; `None` if it has no members.
    pub fn dc_named(&self, name: &str) -> Option<u16> {
        Some(self.tables.dcs[self.spec.members.iter().position(|member| member.dc == name)?])
    }

    /// Whether all members are in one data centre.
    pub fn has_one_dc(&self) -> bool {
        self.tables.one_dc
    }

    /// The member with this node id.
    pub fn by_node(&self, node: NodeId) -> Option<&Member> {
        self.spec.members.iter().find(|member| member.node == node)
    }

    /// How many slots each member owns, in the order of the members.
    pub fn shares(&self) -> Vec<(MemberNumber, u32)> {
        let table = &self.tables.owners;
        let mut uses = alloc::vec![0u32; table.sets.len() / table.width];
        table.index.iter().for_each(|&set| uses[usize::from(set)] += 1);
        let mut shares: Vec<_> = self.spec.members.iter().map(|member| (member.number, 0)).collect();
        for (owners, uses) in table.sets.chunks_exact(table.width).zip(uses) {
            for &owner in owners {
                shares[self.place(owner).expect("owners are members")].1 += uses;
            }
        }
        shares
    }

    /// How many slots a member owns; 0 for a number that is not a member.
    pub fn slots_owned(&self, number: MemberNumber) -> u32 {
        Slot::all().filter(|&slot| self.owners(slot).contains(&number)).count() as u32
    }

    fn place(&self, number: MemberNumber) -> Option<usize> {
        self.spec.members.binary_search_by_key(&number, |member| member.number).ok()
    }
}
