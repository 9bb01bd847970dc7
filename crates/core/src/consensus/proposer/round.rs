//! A *round*: one request to the owners of a slot. Its phase says what the round waits for, and holds the state of that phase alone.

use super::{job::Job, votes::Votes};
use crate::{
    consensus::run::Run,
    local::replica::Context,
    local::replica::proposals::held::Unsettled,
    protocol::message::{Batch, KeysQuestion, KeysReport, StampedRecord},
    protocol::task::Members,
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// What a round waits for.
#[derive(Debug)]
pub(super) enum RoundPhase {
    /// For a majority that has the records of a run, and holds no proposal for its keys.
    Check(Check),
    /// For the other owners to check and accept the batch.
    Attached(Attachment),
    /// For a majority that accepts the batch.
    Accept(Arc<Batch>),
    /// For the owners to store the writes of a decided batch.
    Commit(Commit),
    /// For the third owner's vote on a decided batch of a chain. If that owner declines, it needs the writes.
    LateVote(Arc<Batch>),
    /// For the end of a pause, after which the proposal is settled.
    Backoff(Unsettled),
    /// For the reports of a majority on a proposal without a known decision.
    Inquiry(Inquiry),
    /// For this server's disk, to join fetched records.
    Join { fetch: Fetch, records: Vec<(Bytes, StampedRecord)> },
}

/// The check of a run, which is also the prepare if the run writes.
#[derive(Debug)]
pub(super) struct Check {
    pub(super) run: Run,
    pub(super) question: Arc<KeysQuestion>,
    pub(super) rerun: Rerun,
    /// Only this server is asked. The other owners get the question together with the batch.
    pub(super) attaches: bool,
    /// For a run of one key: the counted records that differ from the run's, though only in plain or causal writes (rule R37).
    pub(super) differing: Vec<(Bytes, StampedRecord)>,
}

/// When the requests of a failed check run again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rerun {
    /// At once, unless their checks keep failing.
    Now,
    /// An open proposal holds one of the keys, or an owner is not ready.
    AfterBackoff,
}

/// A decided batch.
#[derive(Debug)]
pub(super) struct Commit {
    pub(super) batch: Arc<Batch>,
    /// A majority has stored its writes.
    pub(super) is_released: bool,
    /// Its invalidations were published at the decision (rule R103).
    pub(super) is_invalidated: bool,
}

/// A question about a proposal that is being settled, and the reports so far.
#[derive(Debug)]
pub(super) struct Inquiry {
    pub(super) step: SettleStep,
    pub(super) reports: Vec<KeysReport>,
}

/// What an [`Inquiry`] asks for.
#[derive(Debug)]
pub(super) enum SettleStep {
    /// Promises for the keys of the proposal.
    Prepare { subject: Unsettled, ballot: u64 },
    /// Their records, because the proposal is overtaken.
    Fetch(Fetch),
}

impl SettleStep {
    pub(super) fn subject(&self) -> &Unsettled {
        match self {
            SettleStep::Prepare { subject, .. } | SettleStep::Fetch(Fetch { subject, .. }) => subject,
        }
    }
}

/// An attached batch for which this server has not voted.
#[derive(Debug)]
pub(super) struct Attachment {
    pub(super) question: Arc<KeysQuestion>,
    pub(super) batch: Arc<Batch>,
    /// The owners that have got the batch, and have not declined it.
    pub(super) may_hold: Members,
}

/// The progress of dropping an overtaken proposal.
#[derive(Debug)]
pub(super) struct Fetch {
    pub(super) subject: Unsettled,
    /// How many of its keys have been fetched.
    pub(super) done: usize,
    /// One of its keys has a later decision, so it cannot be decided any more.
    pub(super) is_obsolete: bool,
    /// The records that came with the promises (rule R122).
    pub(super) reported: Vec<(Bytes, StampedRecord)>,
}

/// A round in progress. Its [`RoundPhase`] is kept beside it, so that each handler gets only the state of its own phase.
#[derive(Debug)]
pub(super) struct Round {
    /// The number in its messages.
    pub(super) number: u64,
    pub(super) job: Job,
    pub(super) votes: Votes,
}

impl Round {
    /// Whether the answers so far meet the level of the job.
    pub(super) fn has_quorum(&self, cx: &Context<'_>) -> bool {
        self.votes.meet(self.job.slot, self.job.level, cx)
    }
}
