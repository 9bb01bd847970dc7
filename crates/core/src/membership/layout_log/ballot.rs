//! Single-decree Paxos among the members of the newest layout. One ballot decides the next record
//! of the layout log (rule R20).
//!
//! In the prepare phase a proposer collects promises from a majority of the acceptors. In the accept phase it asks them
//! to accept a record. If a promise reports an accepted record, that record may be decided already, so the proposer
//! continues with it instead of its own. Records are opaque bytes here: the caller validates them.

use crate::{
    base::ids::{Epoch, MemberNumber},
    base::random::Random,
    base::varint::{Malformed, Reader, put_bytes, put_u64},
    bug::Bug,
    limits::{BALLOT_FINISH_MS, BALLOT_TRY_MS},
    protocol::message::{AcceptedRecord, BallotMessage, BallotStep, ProposalNumber},
};
use alloc::{collections::BTreeSet, vec::Vec};
use bytes::Bytes;

/// The acceptor's state: what a member has promised and accepted for the next epoch. It must be on
/// disk before any message that depends on it is sent.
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
    /// The vote of a member that has not promised or accepted anything yet.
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
    /// The vote has changed. It must be on disk before the other effects are carried out.
    pub vote_changed: bool,
    /// Messages.
    pub sends: Vec<(MemberNumber, BallotMessage)>,
    /// This record was decided for the epoch.
    pub decided: Option<Bytes>,
}

#[derive(Debug)]
enum BallotPhase {
    /// Collects promises, and the highest accepted record that they report.
    Prepare { highest_accepted: Option<AcceptedRecord> },
    /// Collects acceptances of this record.
    Accept { record: Bytes },
}

/// A proposal of this member.
#[derive(Debug)]
struct Proposal {
    number: ProposalNumber,
    /// The record to propose unless a promise reports an accepted one.
    own_record: Bytes,
    acceptors: Vec<MemberNumber>,
    phase: BallotPhase,
    /// The acceptors that have agreed in the present phase.
    agreed: BTreeSet<MemberNumber>,
    /// When to try again with a higher number, in monotonic milliseconds.
    retry_ms: u64,
}

/// What all steps of one call to a [`Ballot`] share.
struct Call<'a> {
    now_ms: u64,
    is_valid: &'a dyn Fn(&Bytes) -> bool,
    out: BallotOut,
}

/// One member's two roles in Paxos: acceptor and proposer.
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
    /// When to take over a proposal that this member has accepted and whose proposer may have stopped.
    take_over_ms: Option<u64>,
    random: Random,
}

impl Ballot {
    /// The ballot of a member whose newest record has the epoch `newest`. `vote` is its stored vote, which is ignored
    /// unless it is for the next epoch.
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
            take_over_ms: None,
            random: Random::new(seed),
        }
    }

    /// A newer record was entered, so the ballot for its epoch is over. Resets the state for the next epoch.
    pub fn entered(&mut self, newest: Epoch, members: Vec<MemberNumber>) {
        self.members = members;
        self.vote = Vote::none(Epoch(newest.0 + 1));
        (self.proposal, self.take_over_ms, self.highest_round) = (None, None, 0);
        self.abstains = false;
    }

    /// The vote on disk cannot be read: neither votes nor proposes until the next record is entered.
    pub fn abstain(&mut self) {
        self.abstains = !self.bug.is(Bug::LostDiskVotes);
    }

    /// Whether this member neither votes nor proposes.
    pub fn abstains(&self) -> bool {
        self.abstains
    }

    /// The acceptor's state, which must be on disk.
    pub fn vote(&self) -> &Vote {
        &self.vote
    }

    /// Whether this member has a proposal that is not decided yet.
    pub fn is_proposing(&self) -> bool {
        self.proposal.is_some()
    }

    /// Proposes a record, and retries until a record is decided or a later call replaces the proposal. `without` is a
    /// member that has lost its disk and with it its vote: a majority of the others decides (rule R22). A member that
    /// abstains must not propose: it could reuse a proposal number, and count replies to its earlier proposal.
    pub fn propose(
        &mut self,
        record: Bytes,
        without: Option<MemberNumber>,
        now_ms: u64,
        is_valid: &dyn Fn(&Bytes) -> bool,
    ) -> BallotOut {
        let mut call = Call { now_ms, is_valid, out: BallotOut::default() };
        let acceptors = self.members.iter().copied().filter(|member| Some(*member) != without).collect();
        self.prepare(record, acceptors, &mut call);
        call.out
    }

    /// Handles a message of another member. `is_valid` tells whether a record may follow the newest one.
    pub fn on_message(
        &mut self,
        from: MemberNumber,
        message: BallotMessage,
        now_ms: u64,
        is_valid: &dyn Fn(&Bytes) -> bool,
    ) -> BallotOut {
        let mut call = Call { now_ms, is_valid, out: BallotOut::default() };
        self.handle(from, message, &mut call);
        call.out
    }

    /// Time passed: retries this member's proposal, or takes over an abandoned one.
    pub fn on_tick(&mut self, now_ms: u64, is_valid: &dyn Fn(&Bytes) -> bool) -> BallotOut {
        let mut call = Call { now_ms, is_valid, out: BallotOut::default() };
        if let Some(proposal) = self.proposal.take_if(|proposal| now_ms >= proposal.retry_ms) {
            self.prepare(proposal.own_record, proposal.acceptors, &mut call);
        }
        if self.proposal.is_none()
            && self.take_over_ms.is_some_and(|at_ms| now_ms >= at_ms)
            && let Some(accepted) = &self.vote.accepted
        {
            let record = accepted.record.clone();
            self.prepare(record, self.members.clone(), &mut call);
        }
        call.out
    }

    fn prepare(&mut self, own_record: Bytes, mut acceptors: Vec<MemberNumber>, call: &mut Call<'_>) {
        if self.abstains {
            return;
        }
        self.highest_round += 1;
        let number = ProposalNumber { round: self.highest_round, proposer: self.me };
        if self.bug.is(Bug::VotersOfTheWish) {
            let named = |acceptor: &MemberNumber| {
                own_record.last().is_some_and(|last| acceptor.0 % 2 == u32::from(last % 2))
            };
            acceptors.retain(named);
        }
        self.proposal = Some(Proposal {
            number,
            own_record,
            acceptors: acceptors.clone(),
            phase: BallotPhase::Prepare { highest_accepted: None },
            agreed: BTreeSet::new(),
            // Jitter, so that duelling proposers do not preempt each other for ever.
            retry_ms: call.now_ms + BALLOT_TRY_MS + self.random.below(BALLOT_TRY_MS as usize) as u64,
        });
        self.broadcast(&acceptors, number, &BallotStep::Prepare, call);
    }

    /// Sends a step to all acceptors. This member's own acceptor handles it directly.
    fn broadcast(
        &mut self,
        acceptors: &[MemberNumber],
        number: ProposalNumber,
        step: &BallotStep,
        call: &mut Call<'_>,
    ) {
        let message = BallotMessage { epoch: self.vote.epoch, number, step: step.clone() };
        let others = acceptors.iter().filter(|acceptor| **acceptor != self.me);
        call.out.sends.extend(others.map(|acceptor| (*acceptor, message.clone())));
        if acceptors.contains(&self.me) {
            self.handle(self.me, message, call);
        }
    }

    fn handle(&mut self, from: MemberNumber, message: BallotMessage, call: &mut Call<'_>) {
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
            BallotStep::Prepare => self.promise(number, &mut call.out),
            BallotStep::Accept(record) => match self.accept(number, record, call) {
                Some(answer) => answer,
                None => return,
            },
            answer => return self.count_reply(from, number, answer, call),
        };
        match from == self.me {
            true => self.count_reply(from, number, answer, call),
            false => call.out.sends.push((from, BallotMessage { epoch, number, step: answer })),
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
    fn accept(&mut self, number: ProposalNumber, record: Bytes, call: &mut Call<'_>) -> Option<BallotStep> {
        if number < self.vote.promised && !self.bug.is(Bug::VoteBelowPromise) {
            return Some(BallotStep::Denied(self.vote.promised));
        }
        if !(call.is_valid)(&record) {
            return None;
        }
        self.vote.promised = number;
        self.vote.accepted = Some(AcceptedRecord { number, record });
        call.out.vote_changed = true;
        // Jitter, so that the acceptors do not all take over at the same time.
        let wait_ms = BALLOT_FINISH_MS + self.random.below(BALLOT_FINISH_MS as usize) as u64;
        self.take_over_ms = Some(call.now_ms + wait_ms);
        Some(BallotStep::Accepted)
    }

    /// Counts an acceptor's reply to this member's proposal.
    fn count_reply(
        &mut self,
        from: MemberNumber,
        number: ProposalNumber,
        answer: BallotStep,
        call: &mut Call<'_>,
    ) {
        let Some(proposal) = self.proposal.as_mut().filter(|proposal| proposal.number == number) else {
            return;
        };
        if !proposal.acceptors.contains(&from) {
            return;
        }
        let majority = proposal.acceptors.len() / 2 + 1;
        match (answer, &mut proposal.phase) {
            (BallotStep::Promise(accepted), BallotPhase::Prepare { highest_accepted }) => {
                proposal.agreed.insert(from);
                let highest = highest_accepted.as_ref().map_or(ProposalNumber::NONE, |it| it.number);
                if accepted.as_ref().is_some_and(|it| it.number > highest) {
                    *highest_accepted = accepted;
                }
                if proposal.agreed.len() < majority {
                    return;
                }
                let record = match highest_accepted.take() {
                    Some(accepted) if !self.bug.is(Bug::FoundVoteIgnored) => accepted.record,
                    _ => proposal.own_record.clone(),
                };
                proposal.phase = BallotPhase::Accept { record: record.clone() };
                proposal.agreed.clear();
                let acceptors = proposal.acceptors.clone();
                self.broadcast(&acceptors, number, &BallotStep::Accept(record), call);
            }
            (BallotStep::Accepted, BallotPhase::Accept { record }) => {
                proposal.agreed.insert(from);
                if proposal.agreed.len() >= majority {
                    call.out.decided = Some(record.clone());
                    self.proposal = None;
                }
            }
            (BallotStep::Denied(promised), _) => {
                self.highest_round = self.highest_round.max(promised.round);
                let soon_ms = call.now_ms + 1 + self.random.below(BALLOT_TRY_MS as usize) as u64;
                proposal.retry_ms = proposal.retry_ms.min(soon_ms);
            }
            _ => {}
        }
    }
}
