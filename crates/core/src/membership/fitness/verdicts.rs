//! The verdicts on all members, and the peers that have asked for this server's.

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::SILENT_MS,
    protocol::message::{Fitness, FitnessReport},
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// What a shard knows of the fitness of all members, this server included. Only the next report ends a report: a lossy link is often silent.
#[derive(Debug, Default)]
pub(crate) struct FitnessTable {
    reports: SmallMap<MemberNumber, FitnessReport>,
    /// The bad verdicts that steer choices. Each request searches it, and it is usually empty.
    followed: Vec<(MemberNumber, Fitness)>,
}

impl FitnessTable {
    /// The verdict by which a member is chosen or avoided.
    #[inline]
    pub(crate) fn followed(&self, member: MemberNumber) -> Fitness {
        self.followed.iter().find(|(unfit, _)| *unfit == member).map_or(Fitness::Fit, |(_, fitness)| *fitness)
    }

    /// The last report of a member.
    pub(crate) fn report(&self, member: MemberNumber) -> FitnessReport {
        self.reports.get(&member).copied().unwrap_or_default()
    }

    pub(crate) fn reported(&mut self, member: MemberNumber, report: FitnessReport) {
        self.reports.insert(member, report);
        self.follow(member, report.fitness);
    }

    /// A peer returns. It is avoided until it reports, or it would get its work back for just that round trip.
    pub(crate) fn await_report(&mut self, peer: MemberNumber) {
        self.follow(peer, self.followed(peer).max(Fitness::Behind));
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(MemberNumber) -> bool) {
        self.reports.retain(|member, _| is_member(*member));
        self.followed.retain(|(member, _)| is_member(*member));
    }

    fn follow(&mut self, member: MemberNumber, fitness: Fitness) {
        self.followed.retain(|(other, _)| *other != member);
        if fitness != Fitness::Fit {
            self.followed.push((member, fitness));
        }
    }
}

/// The shards of peers that ask this shard for verdicts, by their first cells, each with the time of its last ping.
#[derive(Debug, Default)]
pub(crate) struct Askers(BTreeMap<(MemberNumber, u16), u64>);

impl Askers {
    pub(crate) fn note(&mut self, peer: MemberNumber, slot: Option<Slot>, now_ms: u64) {
        self.0.insert((peer, slot.map_or(0, Slot::cell)), now_ms);
    }

    /// Those that have asked lately, each with a slot of its shard.
    pub(crate) fn recent(&self, now_ms: u64) -> impl Iterator<Item = (MemberNumber, Option<Slot>)> {
        let recent = self.0.iter().filter(move |(_, asked_ms)| now_ms < **asked_ms + SILENT_MS);
        recent.map(|((peer, cell), _)| (*peer, Slot::new(*cell)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: MemberNumber = MemberNumber(1);

    #[test]
    fn a_peer_that_returns_is_avoided_until_it_reports() {
        let mut table = FitnessTable::default();
        table.await_report(PEER);
        assert_eq!((table.followed(PEER), table.report(PEER)), (Fitness::Behind, FitnessReport::default()));
        table.reported(PEER, FitnessReport::default());
        assert_eq!(table.followed(PEER), Fitness::Fit);
    }
}
