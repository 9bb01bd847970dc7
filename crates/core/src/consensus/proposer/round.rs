//! A *round*: one request to the owners of a slot. Its phase says what the round waits for, and holds the state of that phase alone.

use super::votes::Votes;
use crate::{
    base::ids::MemberNumber,
    consensus::acceptor,
    consensus::run::Run,
    local::replica::Context,
    local::replica::proposals::held::Unsettled,
    operations::rmw::Results,
    protocol::message::{Batch, BatchRequest, Body, KeysQuestion, KeysReport, StampedRecord},
    protocol::request::Level,
    protocol::task::Members,
    records::slot::Slot,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

/// The slot of a round, and the number in its messages.
pub(super) type RoundId = (Slot, u64);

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

/// The requests in a batch that this server has proposed.
#[derive(Debug)]
pub(super) struct Clients {
    pub(super) results: Results,
    /// See [`Run::writers`].
    pub(super) writers: Vec<(Bytes, u64)>,
    /// The owners of the slot in each layout record since the proposal. A release under a record needs majorities of both sets, which
    /// differ only in Joint.
    pub(super) owners: Vec<[Members; 2]>,
    /// The batch was attached or GC has advanced since its check, and no owner is known to hold it.
    pub(super) is_unchecked: bool,
}

/// Why this server works on a proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum JobKind {
    /// It has the first requests of its slot, whose queue waits for it.
    HeadOfQueue,
    /// It is released, and the queue has gone on. Slow owners may still ask for it.
    Released,
    /// It overtakes an unchecked batch (rule R57).
    Seal,
    /// This owner has held it for too long (rule R53).
    Recovery,
    /// It is decided, and its successor cannot be settled before the release (rule R73).
    Predecessor,
}

/// What the rounds for one batch have in common.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) slot: Slot,
    pub(super) level: Level,
    pub(super) kind: JobKind,
    /// `None` before the proposal, after the answers, and for the batches of other proposers.
    pub(super) clients: Option<Clients>,
    pub(super) failures: u8,
    /// The highest number with which an owner has refused a round.
    pub(super) preempted: u64,
}

impl Job {
    pub(super) fn without_clients(slot: Slot, kind: JobKind) -> Job {
        Job { slot, level: Level::MAJORITY, kind, clients: None, failures: 0, preempted: 0 }
    }

    pub(super) fn is_unchecked(&self) -> bool {
        self.clients.as_ref().is_some_and(|clients| clients.is_unchecked)
    }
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

/// Sends a request to owners. This server may be among them; its answer comes as a step.
pub(super) fn send(
    to: &[MemberNumber],
    (slot, round): (Slot, u64),
    request: BatchRequest,
    cx: &mut Context<'_>,
) {
    let me = cx.config.me;
    let others: Members = to.iter().copied().filter(|member| *member != me).collect();
    if !others.is_empty() {
        cx.send_all(others, Some(slot), 0, Body::Batch { round, request: Box::new(request.clone()) });
    }
    if to.contains(&me) {
        acceptor::receive(me, slot, round, request, cx);
    }
}
