//! The ballot that decides the next record of the chain: single-decree Paxos among the members of the newest layout
//! (rule R20).
//!
//! A proposer first collects promises from a majority, then asks the same voters to accept a record. If a promise names
//! a record that was accepted before, that record may be decided already, so the proposer continues with it and not
//! with its own. Records are bytes here: whether one may follow the newest record is judged by the caller.

use crate::{
    bug::Bug,
    ids::{Epoch, MemberNumber},
    limits::{BALLOT_FINISH_MS, BALLOT_TRY_MS},
    message::{AcceptedRecord, BallotMessage, BallotStep, ProposalNumber},
    random::Random,
    varint::{Malformed, Reader, put_bytes, put_u64},
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;

/// What a member has promised and accepted for the epoch after the newest record. It must be on disk before any message
/// that follows from it leaves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Vote {
    /// The epoch that is voted on.
    pub epoch: Epoch,
    /// No proposal below this one is accepted.
    pub promised: ProposalNumber,
    /// The last accepted record.
    pub accepted: Option<AcceptedRecord>,
}

const VERSION: u8 = 1;

impl Vote {
    /// The vote of a member that was not asked yet.
    pub fn none(epoch: Epoch) -> Vote {
        Vote { epoch, promised: ProposalNumber::NONE, accepted: None }
    }

    /// The stored form: version, epoch, promise, and the accepted record with its proposal, if there is one.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = alloc::vec![VERSION];
        put_u64(&mut out, self.epoch.0);
        put_number(&mut out, self.promised);
        out.push(u8::from(self.accepted.is_some()));
        if let Some(accepted) = &self.accepted {
            put_number(&mut out, accepted.number);
            put_bytes(&mut out, &accepted.record);
        }
        out
    }

    /// Reads the stored form.
    pub fn decode(bytes: Bytes) -> Result<Vote, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(Malformed);
        }
        let epoch = Epoch(reader.u64()?);
        let promised = read_number(&mut reader)?;
        let accepted = match reader.u8()? {
            0 => None,
            1 => Some(AcceptedRecord { number: read_number(&mut reader)?, record: reader.bytes()? }),
            _ => return Err(Malformed),
        };
        reader.end()?;
        Ok(Vote { epoch, promised, accepted })
    }
}

fn put_number(out: &mut Vec<u8>, number: ProposalNumber) {
    put_u64(out, number.round);
    put_u64(out, u64::from(number.proposer.0));
}

fn read_number(reader: &mut Reader) -> Result<ProposalNumber, Malformed> {
    Ok(ProposalNumber { round: reader.u64()?, proposer: MemberNumber(reader.u32()?) })
}

/// The effects of an input.
#[derive(Debug, Default)]
pub struct BallotOut {
    /// The vote has changed. It must be on disk before anything else here takes effect.
    pub vote_changed: bool,
    /// Messages.
    pub sends: Vec<(MemberNumber, BallotMessage)>,
    /// This record was decided for the epoch.
    pub decided: Option<Bytes>,
}

/// A proposal of this member.
#[derive(Debug)]
struct Proposal {
    number: ProposalNumber,
    /// The record to propose unless another one was accepted before.
    wish: Bytes,
    voters: Vec<MemberNumber>,
    /// The highest accepted record that the promises name.
    found: Option<AcceptedRecord>,
    /// Who has promised, and after that who has accepted.
    agreed: BTreeSet<MemberNumber>,
    /// What was proposed when a majority had promised.
    proposed: Option<Bytes>,
    /// When to try again with a higher number, in monotonic milliseconds.
    again_ms: u64,
}

impl Proposal {
    fn has_majority(&self) -> bool {
        2 * self.agreed.len() > self.voters.len()
    }
}

/// One member's part in the ballot for the next record, as a voter and as a proposer.
#[derive(Debug)]
pub struct Ballot {
    me: MemberNumber,
    bug: Bug,
    /// The members of the newest layout.
    members: Vec<MemberNumber>,
    vote: Vote,
    proposal: Option<Proposal>,
    /// The highest round that this member has seen.
    highest_round: u64,
    /// The vote on disk is damaged: this member does not know what it has promised, so it does not vote on this epoch.
    abstains: bool,
    /// When to finish a proposal that this member has accepted and nobody has finished.
    finish_ms: Option<u64>,
    random: Random,
}

impl Ballot {
    /// The part of a member whose newest record has this epoch. `vote` is what is on its disk; a vote for another epoch
    /// is outdated.
    pub fn new(
        me: MemberNumber,
        newest: Epoch,
        members: Vec<MemberNumber>,
        vote: Option<Vote>,
        seed: u64,
        bug: Bug,
    ) -> Ballot {
        let next = Epoch(newest.0 + 1);
        let vote = vote.filter(|vote| vote.epoch == next).unwrap_or_else(|| Vote::none(next));
        let highest_round = vote.promised.round;
        Ballot {
            me,
            bug,
            members,
            vote,
            proposal: None,
            highest_round,
            abstains: false,
            finish_ms: None,
            random: Random::new(seed),
        }
    }

    /// A newer record was entered. All promises for its epoch are void.
    pub fn entered(&mut self, newest: Epoch, members: Vec<MemberNumber>) {
        self.members = members;
        self.vote = Vote::none(Epoch(newest.0 + 1));
        (self.proposal, self.finish_ms, self.highest_round) = (None, None, 0);
        self.abstains = false;
    }

    /// The vote on disk cannot be read: neither votes nor proposes until the next record is entered.
    pub fn abstain(&mut self) {
        self.abstains = !self.bug.is(Bug::LostDiskVotes);
    }

    /// Whether it neither votes nor proposes.
    pub fn abstains(&self) -> bool {
        self.abstains
    }

    /// What must be on disk.
    pub fn vote(&self) -> &Vote {
        &self.vote
    }

    /// Whether this member has a proposal that is not decided yet.
    pub fn is_proposing(&self) -> bool {
        self.proposal.is_some()
    }

    /// Proposes a record, until one is decided or another one is proposed here. `without` is a member that has lost its
    /// disk and with it its vote: a majority of the others decides (rule R22). A member that abstains must not propose:
    /// it could use a number again, and count answers to its earlier proposal.
    pub fn propose(
        &mut self,
        record: Bytes,
        without: Option<MemberNumber>,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
    ) -> BallotOut {
        let mut out = BallotOut::default();
        let voters = self.members.iter().copied().filter(|member| Some(*member) != without).collect();
        self.begin(record, voters, now_ms, fits, &mut out);
        out
    }

    /// A message of another member. `fits` tells whether a record may follow the newest one.
    pub fn on_message(
        &mut self,
        from: MemberNumber,
        message: BallotMessage,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
    ) -> BallotOut {
        let mut out = BallotOut::default();
        self.take(from, message, now_ms, fits, &mut out);
        out
    }

    /// Time passed. Tries proposals again, and finishes those of others that have stopped.
    pub fn on_tick(&mut self, now_ms: u64, fits: &dyn Fn(&Bytes) -> bool) -> BallotOut {
        let mut out = BallotOut::default();
        if let Some(proposal) = self.proposal.take_if(|proposal| now_ms >= proposal.again_ms) {
            self.begin(proposal.wish, proposal.voters, now_ms, fits, &mut out);
        }
        if self.proposal.is_none()
            && self.finish_ms.is_some_and(|at_ms| now_ms >= at_ms)
            && let Some(accepted) = &self.vote.accepted
        {
            let record = accepted.record.clone();
            self.begin(record, self.members.clone(), now_ms, fits, &mut out);
        }
        out
    }

    fn begin(
        &mut self,
        wish: Bytes,
        mut voters: Vec<MemberNumber>,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
        out: &mut BallotOut,
    ) {
        if self.abstains {
            return;
        }
        self.highest_round += 1;
        let number = ProposalNumber { round: self.highest_round, proposer: self.me };
        if self.bug.is(Bug::VotersOfTheWish) {
            let named =
                |voter: &MemberNumber| wish.last().is_some_and(|last| voter.0 % 2 == u32::from(last % 2));
            voters.retain(named);
        }
        self.proposal = Some(Proposal {
            number,
            wish,
            voters: voters.clone(),
            found: None,
            agreed: BTreeSet::new(),
            proposed: None,
            // A random part, so that two proposers do not defeat each other again and again.
            again_ms: now_ms + BALLOT_TRY_MS + self.random.below(BALLOT_TRY_MS as usize) as u64,
        });
        self.ask(&voters, number, &BallotStep::Prepare, now_ms, fits, out);
    }

    /// Sends a step to all voters. This member votes at once.
    fn ask(
        &mut self,
        voters: &[MemberNumber],
        number: ProposalNumber,
        step: &BallotStep,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
        out: &mut BallotOut,
    ) {
        let message = BallotMessage { epoch: self.vote.epoch, number, step: step.clone() };
        let others = voters.iter().filter(|voter| **voter != self.me);
        out.sends.extend(others.map(|voter| (*voter, message.clone())));
        if voters.contains(&self.me) {
            self.take(self.me, message, now_ms, fits, out);
        }
    }

    fn take(
        &mut self,
        from: MemberNumber,
        message: BallotMessage,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
        out: &mut BallotOut,
    ) {
        let BallotMessage { epoch, number, step } = message;
        if self.bug.is(Bug::VoteBeforeEntering) && epoch > self.vote.epoch {
            self.vote = Vote::none(epoch);
        }
        if epoch != self.vote.epoch {
            return;
        }
        self.highest_round = self.highest_round.max(number.round);
        let answer = match step {
            BallotStep::Prepare | BallotStep::Accept(_) if self.abstains => return,
            BallotStep::Prepare => self.promise(number, out),
            BallotStep::Accept(record) => match self.accept(number, record, now_ms, fits, out) {
                Some(answer) => answer,
                None => return,
            },
            answer => return self.count(from, number, answer, now_ms, fits, out),
        };
        match from == self.me {
            true => self.count(from, number, answer, now_ms, fits, out),
            false => out.sends.push((from, BallotMessage { epoch, number, step: answer })),
        }
    }

    fn promise(&mut self, number: ProposalNumber, out: &mut BallotOut) -> BallotStep {
        if number < self.vote.promised {
            return BallotStep::Denied(self.vote.promised);
        }
        out.vote_changed |= number > self.vote.promised;
        self.vote.promised = number;
        if self.bug.is(Bug::PromiseClearsVote) {
            self.vote.accepted = None;
        }
        BallotStep::Promise(self.vote.accepted.clone())
    }

    /// `None`: the record may not follow the newest one, so there is no answer.
    fn accept(
        &mut self,
        number: ProposalNumber,
        record: Bytes,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
        out: &mut BallotOut,
    ) -> Option<BallotStep> {
        if number < self.vote.promised && !self.bug.is(Bug::VoteBelowPromise) {
            return Some(BallotStep::Denied(self.vote.promised));
        }
        if !fits(&record) {
            return None;
        }
        self.vote.promised = number;
        self.vote.accepted = Some(AcceptedRecord { number, record });
        out.vote_changed = true;
        // Members do not all begin to finish it at the same time.
        let wait_ms = BALLOT_FINISH_MS + self.random.below(BALLOT_FINISH_MS as usize) as u64;
        self.finish_ms = Some(now_ms + wait_ms);
        Some(BallotStep::Accepted)
    }

    /// An answer to this member's proposal.
    fn count(
        &mut self,
        from: MemberNumber,
        number: ProposalNumber,
        answer: BallotStep,
        now_ms: u64,
        fits: &dyn Fn(&Bytes) -> bool,
        out: &mut BallotOut,
    ) {
        let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.number == number) else {
            return;
        };
        if !proposal.voters.contains(&from) {
            return;
        }
        match (answer, &proposal.proposed) {
            (BallotStep::Promise(accepted), None) => {
                proposal.agreed.insert(from);
                let known = proposal.found.as_ref().map_or(ProposalNumber::NONE, |found| found.number);
                proposal.found = accepted.filter(|it| it.number > known).or(proposal.found.take());
                if !proposal.has_majority() {
                    return;
                }
                let found = proposal.found.take().filter(|_| !self.bug.is(Bug::FoundVoteIgnored));
                let record = found.map_or_else(|| proposal.wish.clone(), |found| found.record);
                proposal.proposed = Some(record.clone());
                proposal.agreed.clear();
                let voters = proposal.voters.clone();
                self.ask(&voters, number, &BallotStep::Accept(record), now_ms, fits, out);
            }
            (BallotStep::Accepted, Some(_)) => {
                proposal.agreed.insert(from);
                if proposal.has_majority() {
                    out.decided = self.proposal.take().and_then(|proposal| proposal.proposed);
                }
            }
            (BallotStep::Denied(promised), _) => {
                self.highest_round = self.highest_round.max(promised.round);
                let soon_ms = now_ms + 1 + self.random.below(BALLOT_TRY_MS as usize) as u64;
                proposal.again_ms = proposal.again_ms.min(soon_ms);
            }
            _ => {}
        }
    }
}
