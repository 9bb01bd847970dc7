//! Detects data folders that are copies or outdated: each member remembers the latest process of every other member
//! that it has met.
//!
//! A data folder alone does not show that it is outdated. So a process creates writes only after a majority of the other members has met it
//! without knowing a later process, or else under an incarnation that no other process can have. A server stops if a member of an
//! up-to-date majority has met a later process of that server: its data may lack what the later process acknowledged.
//!
//! If the folders of the whole cluster are outdated, for example after a restore, the cluster must still be able to start. The sign is that
//! the members whose data may be current are no majority ([`Doubts`]). Then there is no running cluster that the outdated members could
//! harm.
//!
//! "Met" means: connected over a link on which the other side has proven its identity. See "Witnesses" in
//! `docs/internals/clocks.md`.

use crate::{
    base::varint::{Malformed, Reader, put_u64},
    base::{ids::MemberNumber, small_map::SmallMap},
    limits::MEMBERS,
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;

/// First byte of the stored form.
const FORMAT: u8 = 1;

/// One process of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Process {
    /// How many processes have started on the server's folder, this one included.
    pub starts: u32,
    /// Random: two processes on copies of a folder differ.
    pub run: u64,
}

/// How a newly met process compares with the known processes of the same member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Met {
    /// The process is the latest known one.
    Same,
    /// The process is later than all known ones. This must be remembered on disk.
    Newer,
    /// Another process was met that is later, or has the same number of starts: this process's folder is a copy or outdated.
    Outlived,
}

/// The latest known process of each member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Witness {
    latest: SmallMap<MemberNumber, Process>,
}

impl Witness {
    /// Compares a process with the latest known one of its member.
    pub fn judge(&self, member: MemberNumber, process: Process) -> Met {
        match self.latest.get(&member) {
            Some(known) if *known == process => Met::Same,
            Some(known) if known.starts >= process.starts => Met::Outlived,
            Some(_) | None => Met::Newer,
        }
    }

    /// Like [`Witness::judge`], and remembers the process if it is newer.
    pub fn meet(&mut self, member: MemberNumber, process: Process) -> Met {
        let met = self.judge(member, process);
        if met == Met::Newer && (self.latest.len() < MEMBERS || self.latest.contains_key(&member)) {
            self.latest.insert(member, process);
        }
        met
    }

    /// Accepts a process as the latest of its member, although a later one was met: the whole cluster was restored from
    /// old data.
    pub fn accept(&mut self, member: MemberNumber, process: Process) {
        if self.latest.contains_key(&member) {
            self.latest.insert(member, process);
        }
    }

    /// The latest known process of a member.
    pub fn latest(&self, member: MemberNumber) -> Option<Process> {
        self.latest.get(&member).copied()
    }

    /// The stored form.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = alloc::vec![FORMAT];
        put_u64(&mut out, self.latest.len() as u64);
        for (member, process) in &self.latest {
            put_u64(&mut out, u64::from(member.0));
            put_u64(&mut out, u64::from(process.starts));
            out.extend_from_slice(&process.run.to_le_bytes());
        }
        out
    }

    /// Reads the stored form.
    pub fn decode(bytes: Bytes) -> Result<Witness, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != FORMAT {
            return Err(Malformed);
        }
        let count = reader.u64()?;
        if count > MEMBERS as u64 {
            return Err(Malformed);
        }
        let mut latest = SmallMap::new();
        for _ in 0..count {
            let member = MemberNumber(reader.u32()?);
            let process = Process { starts: reader.u32()?, run: u64::from_le_bytes(reader.array()?) };
            if latest.keys().next_back().is_some_and(|last| *last >= member) {
                return Err(Malformed);
            }
            latest.insert(member, process);
        }
        reader.end()?;
        Ok(Witness { latest })
    }
}

/// The members that have met this process and knew no later one.
#[derive(Clone, Debug, Default)]
pub struct Confirmation {
    by: BTreeSet<MemberNumber>,
}

impl Confirmation {
    /// Notes that a member has met this process.
    pub fn add(&mut self, member: MemberNumber) {
        self.by.insert(member);
    }

    /// Whether this member has met this process.
    pub fn is_by(&self, member: MemberNumber) -> bool {
        self.by.contains(&member)
    }

    /// Whether no member has met this process.
    pub fn is_empty(&self) -> bool {
        self.by.is_empty()
    }

    /// Whether this server, together with the members that have met this process, is a majority of the cluster. Only then may it report
    /// another server's data as outdated.
    pub fn is_majority(&self, others: impl Iterator<Item = MemberNumber> + Clone) -> bool {
        let all = others.clone().count() + 1;
        let met = others.filter(|other| self.by.contains(other)).count() + 1;
        met > all / 2
    }

    /// Whether enough of the others have met this process to confirm it. Any two confirmed processes of a server have
    /// met a common member, which remembers the later one.
    pub fn is_enough(&self, others: impl Iterator<Item = MemberNumber> + Clone) -> bool {
        let count = others.clone().count();
        let met = others.filter(|other| self.by.contains(other)).count();
        count == 0 || met > count / 2
    }
}

/// Members whose data folder was found to be outdated.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Doubts {
    others: BTreeSet<MemberNumber>,
    own: bool,
}

impl Doubts {
    /// Another member's folder is outdated.
    pub fn doubt(&mut self, member: MemberNumber) {
        self.others.insert(member);
    }

    /// Another member reports that this server's folder is outdated.
    pub fn doubted(&mut self) {
        self.own = true;
    }

    /// Whether another member has reported this server's folder as outdated.
    pub fn is_own(&self) -> bool {
        self.own
    }

    /// Another member was met with a current folder.
    pub fn end(&mut self, member: MemberNumber) {
        self.others.remove(&member);
    }

    /// Whether the whole cluster counts as outdated: the members that may be up to date are no majority of `members`.
    pub fn are_all(&self, members: usize) -> bool {
        let old = self.others.len() + usize::from(self.own);
        !self.others.is_empty() && members.saturating_sub(old) <= members / 2
    }
}

/// An incarnation for a process that is not confirmed in time: the seconds since 2020 on its clock, which no other
/// process of the server can have taken. It is always above the stored one.
pub fn lone_incarnation(stored: u32, wall_ms: u64) -> u32 {
    const SECONDS_TO_2020: u64 = 1_577_836_800;
    let seconds = (wall_ms / 1_000).saturating_sub(SECONDS_TO_2020);
    u32::try_from(seconds).unwrap_or(u32::MAX).max(stored.saturating_add(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberNumber = MemberNumber(1);

    #[test]
    fn a_later_process_outlives_earlier_ones_and_copies() {
        let mut witness = Witness::default();
        let first = Process { starts: 4, run: 10 };
        assert_eq!(witness.meet(A, first), Met::Newer);
        assert_eq!(witness.meet(A, first), Met::Same);
        assert_eq!(witness.judge(A, Process { starts: 4, run: 11 }), Met::Outlived, "a copy");
        assert_eq!(witness.meet(A, Process { starts: 3, run: 12 }), Met::Outlived, "a backup");
        assert_eq!(witness.meet(A, Process { starts: 5, run: 13 }), Met::Newer);
        assert_eq!(witness.meet(A, first), Met::Outlived);
    }

    #[test]
    fn the_stored_form_is_read_back_and_malformed_bytes_are_refused() {
        let mut witness = Witness::default();
        witness.meet(A, Process { starts: 300, run: 7 });
        witness.meet(MemberNumber(200), Process { starts: 1, run: u64::MAX });
        let bytes = witness.encode();
        assert_eq!(bytes[..13], [1, 2, 1, 172, 2, 7, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(Witness::decode(bytes.clone().into()), Ok(witness));
        for cut in 0..bytes.len() {
            assert!(Witness::decode(bytes[..cut].to_vec().into()).is_err());
        }
        assert!(Witness::decode(alloc::vec![1, 2, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0].into()).is_err());
    }

    #[test]
    fn two_confirmed_processes_have_met_a_common_member() {
        for others in 1u32..9 {
            let all = || (1..=others).map(MemberNumber);
            let enough = (0..=others).find(|&met| {
                let mut confirmation = Confirmation::default();
                (1..=met).for_each(|number| confirmation.add(MemberNumber(number)));
                confirmation.is_enough(all())
            });
            assert!(2 * enough.expect("all of them are enough") > others, "{others}");
        }
        assert!(Confirmation::default().is_enough(core::iter::empty()), "alone");
    }

    /// The folders were copied one after another, and each server restarted after its copy. So each copy knows a later
    /// process of the servers that were copied before it.
    #[test]
    fn a_cluster_that_was_restored_as_a_whole_can_start() {
        for members in 2..9u32 {
            let doubts = |at: u32| {
                let mut doubts = Doubts::default();
                (1..at).for_each(|earlier| doubts.doubt(MemberNumber(earlier)));
                if at < members {
                    doubts.doubted();
                }
                doubts
            };
            let accepting = (1..=members).filter(|&at| doubts(at).are_all(members as usize)).count();
            // These are enough to confirm the others, which cannot know that all folders are old.
            assert!(accepting >= 1 && accepting + 1 >= members as usize / 2, "{members}: {accepting}");
            let mut one_old = Doubts::default();
            one_old.doubt(A);
            assert_eq!(one_old.are_all(members as usize), members == 2);
        }
    }

    #[test]
    fn a_majority_can_tell_a_member_that_its_data_is_old() {
        let others = || (2..=5).map(MemberNumber);
        let mut met = Confirmation::default();
        met.add(MemberNumber(2));
        assert!(!met.is_majority(others()));
        met.add(MemberNumber(3));
        assert!(met.is_majority(others()) && !met.is_enough(others()), "a confirmation needs one more");
    }

    #[test]
    fn a_lone_incarnation_is_above_the_stored_one() {
        assert_eq!(lone_incarnation(3, 1_577_836_800_000), 4);
        assert_eq!(lone_incarnation(3, 1_795_000_000_000), 217_163_200);
        assert_eq!(lone_incarnation(400_000_000, 1_795_000_000_000), 400_000_001);
    }
}
