//! Counts the answers to an operation: the one place that decides whether a level is met.
//!
//! Usually an operation needs its level of the owners of the slot. While one layout replaces another (stage `Joint`), it
//! needs the level of the present owners and of the next ones (rule R24). A server that is in both sets counts in both.
//!
//! Levels by data centre need a majority of the owners in one data centre or in each. This module also knows which
//! members are in the data centre of this server.

use super::Context;
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    membership::layout_log::Stage,
    placement::layout::Layout,
    protocol::request::{Level, Need},
    records::slot::Slot,
};
use smallvec::SmallVec;

/// A data centre in which a level needs answers.
struct DcPart {
    dc: u16,
    needed: usize,
}

impl Context<'_> {
    /// How many answers a level needs of the present owners of a slot. It may be more than there are.
    pub(crate) fn needed(&self, slot: Slot, need: Need) -> usize {
        match need.is_by_dc() {
            false => need.of(self.layout.replicas()),
            true => self.parts(self.layout, slot, need).iter().map(|part| part.needed).sum(),
        }
    }

    /// Counts the answers of these members towards a level. The result reaches [`Context::needed`] exactly if the level is met. A member
    /// that does not keep the slot is a stand-in, and counts in both sets of owners.
    pub(crate) fn tally(
        &self,
        slot: Slot,
        level: Level,
        members: impl Iterator<Item = MemberNumber> + Clone,
    ) -> usize {
        let count = members.clone().count();
        let by_dc = level.need.is_by_dc();
        if by_dc {
            let is_joint = self.layout_record.stage() == Stage::Joint;
            let joint = if is_joint { self.layout_record.next() } else { None };
            let lacks = |layout: &Layout| self.lacking_by_dc(layout, slot, level.need, members.clone());
            let lacking = lacks(self.layout).max(joint.map_or(0, |next| lacks(&next.layout)));
            let required = self.needed(slot, level.need);
            return if lacking > 0 { required.saturating_sub(lacking) } else { count.max(required) };
        }
        let Some(next) = self.layout_record.next() else { return count };
        let (present, next) = (self.layout.owners(slot), next.layout.owners(slot));
        let holders = self.layout_record.holders(slot);
        let lacks = |set: &[MemberNumber]| {
            let counts = |member: &MemberNumber| set.contains(member) || !holders.contains(member);
            level.need.of(set.len()).min(set.len()).saturating_sub(members.clone().filter(counts).count())
        };
        let joint = self.layout_record.stage() == Stage::Joint;
        let lacking = match self.config.bug {
            Bug::JointNeedsPresentOnly => lacks(present),
            Bug::JointNeedsNextOnly if joint => lacks(next),
            Bug::JointNeedsQuorumOfAll if joint => lacks(holders),
            _ if joint => lacks(present).max(lacks(next)),
            _ => lacks(present),
        };
        let required = level.need.of(present.len());
        if lacking > 0 { required.saturating_sub(lacking) } else { count.max(required) }
    }

    /// How many answers these members lack for a level by data centre under one layout.
    fn lacking_by_dc(
        &self,
        layout: &Layout,
        slot: Slot,
        need: Need,
        members: impl Iterator<Item = MemberNumber> + Clone,
    ) -> usize {
        let owners = layout.owners(slot);
        let lacks = |part: &DcPart| {
            let counts = |member: &MemberNumber| {
                owners.contains(member)
                    && (layout.dc(*member) == Some(part.dc) || self.config.bug.is(Bug::AllCountAsLocal))
            };
            part.needed.saturating_sub(members.clone().filter(counts).count())
        };
        self.parts(layout, slot, need).iter().map(lacks).sum()
    }

    /// Whether any two quorums at this level share an owner. At [`Need::LocalQuorum`] that holds for the clients of one data centre.
    pub(crate) fn overlaps(&self, slot: Slot, need: Need) -> bool {
        need == Need::LocalQuorum || self.needed(slot, need) > self.layout.owners(slot).len() / 2
    }

    /// Whether a member is in the data centre of this server.
    pub(crate) fn is_near(&self, member: MemberNumber) -> bool {
        self.has_one_dc() || self.is_same_dc(member, self.config.me)
    }

    /// Whether all members are in one data centre, those of the next layout included.
    pub(crate) fn has_one_dc(&self) -> bool {
        self.layout.has_one_dc() && self.layout_record.next().is_none()
    }

    /// Whether two members are in the same data centre. One of them may only be in the next layout.
    pub(crate) fn is_same_dc(&self, one: MemberNumber, other: MemberNumber) -> bool {
        let dc = |member| self.layout_record.member(member).map(|member| &member.dc);
        one == other || dc(one).is_some_and(|name| Some(name) == dc(other))
    }

    /// Whether the rate limit allows fetching data from a member now, to repair or build this server's copies.
    pub(crate) fn may_fetch_from(&self, member: MemberNumber) -> bool {
        self.far.allows() || self.is_near(member)
    }

    /// Charges fetched bytes to the rate limit, if the member is in another data centre.
    pub(crate) fn fetched(&mut self, from: MemberNumber, bytes: usize) {
        if !self.is_near(from) {
            self.far.spend(bytes);
        }
    }

    /// Whether an owner may coordinate a request at this level for clients of this server. At [`Need::LocalQuorum`] it
    /// must be in the data centre that counts as local.
    pub(crate) fn may_coordinate(&self, slot: Slot, need: Need, owner: MemberNumber) -> bool {
        if need != Need::LocalQuorum || self.layout.has_one_dc() {
            return true;
        }
        let parts = self.parts(self.layout, slot, need);
        parts.first().map(|part| part.dc) == self.layout.dc(owner)
    }

    /// The data centre of this server, as a layout numbers it.
    fn own_dc(&self, layout: &Layout) -> Option<u16> {
        let me = self.config.me;
        layout.dc(me).or_else(|| layout.dc_named(&self.layout_record.member(me)?.dc))
    }

    /// The data centres in which a level needs a majority of the owners.
    fn parts(&self, layout: &Layout, slot: Slot, need: Need) -> SmallVec<DcPart, 4> {
        DcPart::all(layout, slot, need, self.own_dc(layout))
    }
}

/// Whether those owners of a slot that `count` are enough for a request of the server `me`, under this layout alone.
pub(crate) fn are_enough(
    layout: &Layout,
    slot: Slot,
    need: Need,
    me: MemberNumber,
    count: impl Fn(MemberNumber) -> bool,
) -> bool {
    let owners = || layout.owners(slot).iter().copied().filter(|owner| count(*owner));
    let is_met = |part: &DcPart| owners().filter(|it| layout.dc(*it) == Some(part.dc)).count() >= part.needed;
    match need.is_by_dc() {
        true => DcPart::all(layout, slot, need, layout.dc(me)).iter().all(is_met),
        false => owners().count() >= need.of(layout.replicas()),
    }
}

impl DcPart {
    /// `own`: the data centre of the client's server.
    fn all(layout: &Layout, slot: Slot, need: Need, own: Option<u16>) -> SmallVec<DcPart, 4> {
        let mut parts = SmallVec::<DcPart, 4>::new();
        for dc in layout.owners(slot).iter().filter_map(|owner| layout.dc(*owner)) {
            match parts.iter_mut().find(|part| part.dc == dc) {
                Some(part) => part.needed += 1,
                None => parts.push(DcPart { dc, needed: 1 }),
            }
        }
        if need == Need::LocalQuorum {
            // If a data centre has no owner of the slot, all its servers must choose the same other data centre.
            let used = parts.iter().find(|part| Some(part.dc) == own).or(parts.first()).map(|part| part.dc);
            parts.retain(|part| Some(part.dc) == used);
        }
        parts.iter_mut().for_each(|part| part.needed = part.needed / 2 + 1);
        parts
    }
}
