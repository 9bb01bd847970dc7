//! Members vote on the records of some epochs while messages are lost, late and repeated and processes stop. For each
//! epoch only one record may ever be decided, and in the end one is.

use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    membership::layout_log::{Ballot, BallotMessage, BallotOut, Vote},
};
use fastrand::Rng;
use std::collections::BTreeMap;

/// How many epochs are decided in a run.
const EPOCHS: u64 = 3;
/// Steps with faults, then steps without.
const STEPS: [usize; 2] = [400, 4_000];

struct Member {
    ballot: Ballot,
    /// What is on its disk: the records that it has entered, and its vote.
    records: Vec<Bytes>,
    vote: Option<Bytes>,
}

struct World {
    rng: Rng,
    bug: Bug,
    now_ms: u64,
    members: Vec<Member>,
    on_the_way: Vec<(MemberNumber, MemberNumber, BallotMessage)>,
    decided: BTreeMap<Epoch, Bytes>,
    /// This member has lost its disk, and waits for a record with its new name, a number that none had before.
    lost: Option<(usize, u8)>,
    names: u8,
    /// Two records were decided for this epoch.
    torn: Option<Epoch>,
}

fn number(index: usize) -> MemberNumber {
    MemberNumber(index as u32 + 1)
}

impl World {
    fn new(seed: u64, bug: Bug) -> World {
        let mut rng = Rng::with_seed(seed);
        let count = rng.usize(1..=5);
        let mut world = World {
            rng,
            bug,
            now_ms: 0,
            members: Vec::new(),
            on_the_way: Vec::new(),
            decided: BTreeMap::new(),
            lost: None,
            names: 0,
            torn: None,
        };
        for index in 0..count {
            let ballot = world.start(index, count, Epoch(1), None);
            world.members.push(Member { ballot, records: Vec::new(), vote: None });
        }
        world
    }

    fn start(&mut self, index: usize, count: usize, newest: Epoch, vote: Option<Vote>) -> Ballot {
        let all = (0..count).map(number).collect();
        Ballot::new(number(index), newest, all, vote, self.rng.u64(..), self.bug)
    }

    fn newest(&self, index: usize) -> Epoch {
        Epoch(1 + self.members[index].records.len() as u64)
    }

    /// The vote is written before anything else takes effect.
    fn settle(&mut self, index: usize, out: BallotOut) {
        let epoch = self.members[index].ballot.vote().epoch;
        if out.vote_changed && self.bug != Bug::VoteNotKept {
            self.members[index].vote = Some(self.members[index].ballot.vote().encode().into());
        }
        self.on_the_way.extend(out.sends.into_iter().map(|(to, message)| (number(index), to, message)));
        if let Some(record) = out.decided {
            let known = self.decided.entry(epoch).or_insert_with(|| record.clone());
            if *known != record {
                self.torn = Some(epoch);
            }
            self.enter(index, record);
        }
    }

    fn enter(&mut self, index: usize, record: Bytes) {
        let all = (0..self.members.len()).map(number).collect();
        self.members[index].records.push(record);
        let newest = self.newest(index);
        self.members[index].ballot.entered(newest, all);
        // A record of three bytes gives a member its new name.
        let records = self.members[index].records.clone();
        let named = records.last().and_then(|record| record.get(2)).copied();
        if let Some((lost, _)) = self.lost.take_if(|(_, name)| Some(*name) == named) {
            self.begin_again(lost, records);
        }
    }

    /// A member begins with an empty disk and these records.
    fn begin_again(&mut self, index: usize, records: Vec<Bytes>) {
        let newest = Epoch(1 + records.len() as u64);
        let ballot = self.start(index, self.members.len(), newest, None);
        self.members[index] = Member { ballot, records, vote: None };
    }

    /// A member loses its disk, and with it its vote and its records.
    fn lose_disk(&mut self, index: usize) {
        if matches!(self.bug, Bug::LostDiskVotes | Bug::LostDiskWaitsOnce) {
            let other = (index + 1) % self.members.len();
            self.begin_again(index, self.members[other].records.clone());
            self.members[index].ballot.abstain();
        } else {
            self.names += 1;
            self.lost = Some((index, self.names));
        }
    }

    /// Whether a record follows the member's newest one. The first byte of a record is the number of records before it.
    fn fits(&self, index: usize) -> impl Fn(&Bytes) -> bool + use<> {
        let place = self.members[index].records.len() as u8;
        move |record: &Bytes| record[0] == place
    }

    fn step(&mut self, faults: bool) {
        self.now_ms += self.rng.u64(0..40);
        let index = self.rng.usize(0..self.members.len());
        let (now_ms, fits) = (self.now_ms, self.fits(index));
        let is_lost = |index| self.lost.is_some_and(|(lost, _)| lost == index);
        if is_lost(index) {
            return;
        }
        match self.rng.u8(0..20) {
            0 if faults => {
                // The process stops and another one starts.
                if self.members.len() > 2 && self.lost.is_none() && self.rng.u8(0..4) == 0 {
                    return self.lose_disk(index);
                }
                let vote = self.members[index].vote.clone().map(|vote| Vote::decode(vote).unwrap());
                let ballot = self.start(index, self.members.len(), self.newest(index), vote);
                self.members[index].ballot = ballot;
            }
            1 | 2
                if !self.members[index].ballot.is_proposing()
                    && (self.newest(index).0 <= EPOCHS || self.lost.is_some()) =>
            {
                let mut wish = vec![self.members[index].records.len() as u8, self.rng.u8(..)];
                wish.extend(self.lost.map(|(_, name)| name));
                let without = self.lost.map(|(lost, _)| number(lost));
                let out = self.members[index].ballot.propose(wish.into(), without, now_ms, &fits);
                self.settle(index, out);
            }
            // A member that is behind gets the next record of another one.
            3 | 4 => {
                let place = self.members[index].records.len();
                let other = self.rng.usize(0..self.members.len());
                if let Some(record) = self.members[other].records.get(place).cloned() {
                    self.enter(index, record);
                }
            }
            5..=7 => {
                let out = self.members[index].ballot.on_tick(now_ms, &fits);
                self.settle(index, out);
            }
            _ if !self.on_the_way.is_empty() => {
                let at = self.rng.usize(0..self.on_the_way.len());
                let (from, to, message) = match faults && self.rng.u8(0..6) == 0 {
                    true => self.on_the_way[at].clone(),
                    false => self.on_the_way.swap_remove(at),
                };
                if faults && self.rng.u8(0..6) == 0 {
                    return;
                }
                let to = to.0 as usize - 1;
                if self.lost.is_some_and(|(lost, _)| lost == to) {
                    return;
                }
                let fits = self.fits(to);
                let out = self.members[to].ballot.on_message(from, message, now_ms, &fits);
                self.settle(to, out);
            }
            _ => {}
        }
    }

    /// Returns what is wrong in the end.
    fn play(seed: u64, bug: Bug) -> Result<(), String> {
        let mut world = World::new(seed, bug);
        for (steps, faults) in STEPS.into_iter().zip([true, false]) {
            for _ in 0..steps {
                world.step(faults);
                if let Some(epoch) = world.torn {
                    return Err(format!("seed {seed}: two records for {epoch:?}"));
                }
            }
        }
        let least = (0..world.members.len()).map(|index| world.newest(index)).min();
        match least {
            Some(Epoch(newest)) if newest > EPOCHS => Ok(()),
            _ => Err(format!("seed {seed}: some member is only at {least:?}")),
        }
    }
}

#[test]
fn one_record_is_decided_for_each_epoch() {
    (0..1_500).for_each(|seed| World::play(seed, Bug::None).unwrap());
}

#[test]
fn each_injected_bug_lets_two_records_be_decided() {
    for bug in Bug::OF_BALLOTS {
        let torn = |why: &String| why.contains("two records");
        let caught = (0..40_000).find_map(|seed| World::play(seed, bug).err().filter(torn));
        let why = caught.unwrap_or_else(|| panic!("{bug:?} is not caught"));
        println!("{bug:?}: {why}");
    }
}

#[test]
fn a_member_that_cannot_read_its_vote_abstains_until_the_next_record() {
    let all: Vec<_> = (0..2).map(number).collect();
    let mut voter = Ballot::new(number(0), Epoch(1), all.clone(), None, 1, Bug::None);
    let mut other = Ballot::new(number(1), Epoch(1), all.clone(), None, 2, Bug::None);
    let fits = |_: &Bytes| true;
    voter.abstain();
    let asked = other.propose(Bytes::from_static(b"r"), None, 0, &fits).sends.remove(0).1;
    assert!(voter.on_message(number(1), asked, 0, &fits).sends.is_empty());
    assert!(voter.propose(Bytes::from_static(b"r"), None, 0, &fits).sends.is_empty());
    voter.entered(Epoch(2), all.clone());
    other.entered(Epoch(2), all);
    let asked = other.propose(Bytes::from_static(b"s"), None, 0, &fits).sends.remove(0).1;
    assert_eq!(voter.on_message(number(1), asked, 0, &fits).sends.len(), 1);
}

/// A member that has lost its disk has forgotten its vote, so the others decide without it.
#[test]
fn a_majority_of_the_others_decides_without_a_member() {
    let ballot = |index| {
        Ballot::new(number(index), Epoch(1), (0..3).map(number).collect(), None, index as u64, Bug::None)
    };
    let (mut first, mut second) = (ballot(0), ballot(1));
    let fits = |_: &Bytes| true;
    let mut out = first.propose(Bytes::from_static(b"r"), Some(number(2)), 0, &fits);
    for _ in 0..2 {
        assert_eq!(out.decided, None);
        let [(to, message)] = <[_; 1]>::try_from(out.sends).unwrap();
        assert_eq!(to, number(1));
        let answer = second.on_message(number(0), message, 0, &fits).sends.remove(0).1;
        out = first.on_message(number(1), answer, 0, &fits);
    }
    assert_eq!(out.decided, Some(Bytes::from_static(b"r")));
}
