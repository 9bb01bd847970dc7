//! Messages about the records of layouts, as values.

use crate::ids::{Epoch, MemberNumber};
use alloc::vec::Vec;
use bytes::Bytes;

/// A message between servers about the chain. It is valid under any layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChainMessage {
    /// A step of the ballot for the next record.
    Ballot(BallotMessage),
    /// Asks for the records after this epoch.
    Fetch {
        /// The epoch of the sender's newest record.
        after: Epoch,
    },
    /// Records in order, as many as fit into a message.
    Records(Vec<Bytes>),
}

/// Orders the proposals for one epoch. No two of them have the same number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ProposalNumber {
    /// Counted up by proposers; 0: none.
    pub round: u64,
    /// Who proposes.
    pub proposer: MemberNumber,
}

impl ProposalNumber {
    /// Below every proposal.
    pub const NONE: ProposalNumber = ProposalNumber { round: 0, proposer: MemberNumber(0) };
}

/// A record that a voter has accepted, and the proposal with which it came.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcceptedRecord {
    /// The proposal.
    pub number: ProposalNumber,
    /// The record.
    pub record: Bytes,
}

/// A message between a proposer and a voter.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BallotMessage {
    /// The epoch that is voted on.
    pub epoch: Epoch,
    /// The proposal that the message belongs to.
    pub number: ProposalNumber,
    /// The content.
    pub step: BallotStep,
}

/// The content of a [`BallotMessage`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BallotStep {
    /// Asks a voter to accept no lower proposal.
    Prepare,
    /// The voter will not, and has accepted this record before.
    Promise(Option<AcceptedRecord>),
    /// Asks a voter to accept this record.
    Accept(Bytes),
    /// The voter has accepted it.
    Accepted,
    /// The voter has promised this higher proposal.
    Denied(ProposalNumber),
}
