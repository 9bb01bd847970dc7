//! Counts the answers to an operation: the one place that decides whether a level is met.
//!
//! Usually an operation needs its level of the owners of the slot. While one layout replaces another (stage `Joint`), it
//! needs the level of the present owners and of the next ones (rule R24). A server that is in both sets counts in both.
//!
//! Levels by data centre need a majority of the owners in one data centre or in each.

use super::operation::WriteOp;
use crate::{
    bug::Bug,
    ids::MemberNumber,
    layout::Layout,
    layout_log::Stage,
    replica::{Context, DcPart},
    request::{Ack, Level, Need},
    slot::Slot,
};

impl Context<'_> {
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

    /// How far the answers of these members meet a level that needs [`Context::needed`] answers: that many or more if
    /// they do. A member that does not keep the slot is a stand-in, which counts in each set.
    pub(super) fn tally(
        &self,
        slot: Slot,
        level: Level,
        members: impl Iterator<Item = MemberNumber> + Clone,
    ) -> usize {
        let count = members.clone().count();
        let by_dc = level.need.is_by_dc();
        if by_dc {
            let joint = self.record.next().filter(|_| self.record.stage() == Stage::Joint);
            let lacks = |layout: &Layout| self.lacking_by_dc(layout, slot, level.need, members.clone());
            let lacking = lacks(self.layout).max(joint.map_or(0, |next| lacks(&next.layout)));
            let required = self.needed(slot, level.need);
            return if lacking > 0 { required.saturating_sub(lacking) } else { count.max(required) };
        }
        let Some(next) = self.record.next() else { return count };
        let (present, next) = (self.layout.owners(slot), next.layout.owners(slot));
        let holders = self.record.holders(slot);
        let lacks = |set: &[MemberNumber]| {
            let counts = |member: &MemberNumber| set.contains(member) || !holders.contains(member);
            level.need.of(set.len()).min(set.len()).saturating_sub(members.clone().filter(counts).count())
        };
        let joint = self.record.stage() == Stage::Joint;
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
}

/// The owners for which acknowledgements count: a stand-in counts as the owner for which it keeps the write.
pub(super) fn acked<'a>(
    write: &'a WriteOp,
    acks: &'a [Ack],
) -> impl Iterator<Item = MemberNumber> + Clone + 'a {
    acks.iter().map(|ack| stands_for(write, ack.member))
}

/// The owner for which a stand-in keeps a write. Any other member stands for itself.
pub(super) fn stands_for(write: &WriteOp, member: MemberNumber) -> MemberNumber {
    let hinted = write.hinted.iter().find(|(stand_in, _)| *stand_in == member);
    hinted.map_or(member, |(_, owner)| *owner)
}
