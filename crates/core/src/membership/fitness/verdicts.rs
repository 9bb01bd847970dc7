//! The reports of all members, and the peers that have asked for this server's.

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::SILENT_MS,
    protocol::message::{Fitness, FitnessReport},
    records::slot::Slot,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

/// A report comes before each answer to a ping, and ends with this many answers since. Time cannot end it: a lossy link is often silent.
const ANSWERS_TO_END: u8 = 3;

/// What a shard knows of the fitness of all members, this server included.
#[derive(Debug, Default)]
pub(crate) struct FitnessTable {
    /// The reports that name a problem, each with the number of answers to pings since.
    reports: SmallMap<MemberNumber, (FitnessReport, u8)>,
    /// The peers that have returned, and not answered a ping yet.
    awaited: BTreeSet<MemberNumber>,
    /// The bad verdicts that steer choices.
    followed: Vec<(MemberNumber, Fitness)>,
}

impl FitnessTable {
    /// The verdict by which a member is chosen or avoided.
    #[inline]
    pub(crate) fn followed(&self, member: MemberNumber) -> Fitness {
        self.followed.iter().find(|(unfit, _)| *unfit == member).map_or(Fitness::Fit, |(_, fitness)| *fitness)
    }

    /// The report of a member, if it names a problem.
    pub(crate) fn report(&self, member: MemberNumber) -> Option<FitnessReport> {
        self.reports.get(&member).map(|(report, _)| *report)
    }

    pub(crate) fn reported(&mut self, member: MemberNumber, report: FitnessReport) {
        if report == FitnessReport::default() {
            self.reports.remove(&member);
        } else {
            self.reports.insert(member, (report, 0));
        }
        self.update_followed();
    }

    /// A peer returns. It is avoided until it answers a ping, or it would get its work back for just that round trip.
    pub(crate) fn await_report(&mut self, peer: MemberNumber) {
        self.awaited.insert(peer);
        self.update_followed();
    }

    /// A peer has answered a ping.
    pub(crate) fn answered(&mut self, peer: MemberNumber) {
        if self.awaited.remove(&peer) {
            self.update_followed();
        }
        if let Some((_, answers)) = self.reports.get_mut(&peer) {
            *answers += 1;
            if *answers == ANSWERS_TO_END {
                self.reported(peer, FitnessReport::default());
            }
        }
    }

    pub(crate) fn retain(&mut self, is_member: impl Fn(MemberNumber) -> bool) {
        self.reports.retain(|member, _| is_member(*member));
        self.awaited.retain(|member| is_member(*member));
        self.update_followed();
    }

    fn update_followed(&mut self) {
        let verdicts = self.reports.iter().map(|(member, (report, _))| (*member, report.fitness));
        let verdicts = verdicts.chain(self.awaited.iter().map(|peer| (*peer, Fitness::Behind)));
        self.followed = verdicts.filter(|(_, it)| *it != Fitness::Fit).collect();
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
    const BEHIND: FitnessReport = FitnessReport { fitness: Fitness::Behind, backlog_slots: 3 };

    #[test]
    fn a_report_ends_when_answers_come_without_it() {
        let mut table = FitnessTable::default();
        table.reported(PEER, BEHIND);
        for _ in 0..ANSWERS_TO_END {
            assert_eq!(table.followed(PEER), Fitness::Behind);
            table.answered(PEER);
        }
        assert_eq!((table.followed(PEER), table.report(PEER)), (Fitness::Fit, None));
    }
}
