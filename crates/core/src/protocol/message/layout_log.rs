//! Messages about the layout records, as values.

use crate::base::ids::{Epoch, MemberNumber};
use alloc::vec::Vec;
use bytes::Bytes;

/// A message about the layout log. It is valid under any layout.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LayoutMessage {
    /// A Paxos message for the next record.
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

/// A record that an acceptor has accepted, with the number of its proposal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AcceptedRecord {
    /// The proposal.
    pub number: ProposalNumber,
    /// The record.
    pub record: Bytes,
}

/// A Paxos message between a proposer and an acceptor.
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
    /// Phase 1a: asks an acceptor to accept no lower proposal.
    Prepare,
    /// Phase 1b: the acceptor promises that, and reports the last record that it has accepted.
    Promise(Option<AcceptedRecord>),
    /// Phase 2a: asks an acceptor to accept this record.
    Accept(Bytes),
    /// Phase 2b: the acceptor has accepted the record.
    Accepted,
    /// A refusal: the acceptor has promised this higher number.
    Denied(ProposalNumber),
}
