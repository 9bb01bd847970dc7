//! One request to the owners of a slot, and their answers so far.
//!
//! Silence does not end a round. Its request is repeated under the same number, so the answer of a slow owner still counts. A new round
//! would give that owner the same work again, and would be just as late.

use super::run::Run;
use crate::{
    base::{ids::MemberNumber, random::Random},
    bug::Bug,
    limits::{BATCH_REPEATS, BATCH_ROUND_MS, PAXOS_BACKOFF_MS, PAXOS_PATIENCE_MS},
    local::replica::{
        Context,
        batch::{self, Unsettled},
    },
    protocol::message::{Batch, BatchRequest, Body, KeysQuestion, KeysReport, StampedRecord},
    protocol::{request::Level, task::Members},
    records::slot::Slot,
    requests::coordinator::{rmw::Results, roles::voters},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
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

impl RoundPhase {
    /// Whether the round is one of the two Paxos phases for an existing proposal.
    pub(super) fn is_prepare_or_accept(&self) -> bool {
        matches!(
            self,
            RoundPhase::Accept(_) | RoundPhase::Inquiry(Inquiry { step: SettleStep::Prepare { .. }, .. })
        )
    }
}

/// The check of a run, which is also the prepare if the run writes.
#[derive(Debug)]
pub(super) struct Check {
    pub(super) run: Run,
    pub(super) question: Arc<KeysQuestion>,
    pub(super) rerun: Rerun,
    /// Only this server is asked. The other owners get the question together with the batch.
    pub(super) attaches: bool,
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

/// The answers to a round.
#[derive(Debug)]
pub(super) struct Votes {
    pub(super) outstanding: Members,
    /// The owners whose answers count.
    pub(super) counted: Members,
    /// When the round is repeated or given up, in monotonic milliseconds.
    pub(super) until_ms: u64,
    pub(super) began_ms: u64,
    /// What is repeated. `None` for a pause, and after a refusal, which limits the time of the round.
    request: Option<BatchRequest>,
    repeats: u8,
    /// How many [`voters`] there were at the start, if the round has asked them all.
    voter_count: Option<u8>,
    /// How long a busy owner may work on the request, in milliseconds.
    work_ms: u64,
    /// An owner has seen a higher ballot. A new round can get its vote.
    pub(super) is_preempted: bool,
    refusals: Option<Box<Refusals>>,
}

/// Owners that have refused a request, perhaps for a reason that passes, such as another held proposal.
#[derive(Debug)]
struct Refusals {
    request: BatchRequest,
    owners: Members,
    /// When they are asked again, in monotonic milliseconds.
    retry_ms: u64,
}

impl Votes {
    /// Waits for the answers of these owners to a request, or without one for this server's disk.
    pub(super) fn expect(
        outstanding: Members,
        request: Option<BatchRequest>,
        failures: u8,
        cx: &Context<'_>,
    ) -> Votes {
        let mut request = if cx.config.bug.is(Bug::SlowRoundsAbandoned) { None } else { request };
        let work_ms = request.as_ref().map_or(0, BatchRequest::work_ms);
        // A repeated commit only names the batch. An owner that lacks it says so.
        if let Some(BatchRequest::Commit { batch, .. }) = &mut request {
            *batch = None;
        }
        let mut votes = Votes { outstanding, request, work_ms, ..Votes::pause(failures, cx) };
        votes.wait(failures, cx);
        votes
    }

    /// Notes that the outstanding owners are all [`voters`].
    pub(super) fn of_all_voters(mut self) -> Votes {
        self.voter_count = Some(self.outstanding.len() as u8);
        self
    }

    fn wait(&mut self, failures: u8, cx: &Context<'_>) {
        let doublings = failures.saturating_add(self.repeats).min(3);
        self.until_ms =
            cx.now.mono_ms + (BATCH_ROUND_MS << doublings) + self.work_ms + trip_ms(&self.outstanding, cx);
    }

    /// Sends the request again to the owners that have not answered. False: the round must be given up. `is_awaited`: clients wait for
    /// a proposal that may take effect.
    pub(super) fn repeat(&mut self, number: u64, job: &Job, is_awaited: bool, cx: &mut Context<'_>) -> bool {
        let may_repeat = is_awaited || self.repeats < BATCH_REPEATS;
        // An owner that has come back is asked in a new round.
        let is_asked = |owner: &MemberNumber| self.possible(cx).any(|it| it == *owner);
        if !may_repeat
            || self.request.is_none()
            || !self.can_meet(job, cx)
            || !voters(job.slot, cx).iter().all(is_asked)
        {
            return false;
        }
        self.outstanding.iter().for_each(|owner| self.ask_again(*owner, (job.slot, number), cx));
        self.repeats = self.repeats.saturating_add(1);
        self.wait(job.failures, cx);
        true
    }

    /// Sends the request again to another owner, unless it has answered.
    pub(super) fn ask_again(&self, owner: MemberNumber, round: (Slot, u64), cx: &mut Context<'_>) {
        if let Some(request) = &self.request
            && owner != cx.config.me
            && self.outstanding.contains(&owner)
        {
            send(&[owner], round, request.clone(), cx);
        }
    }

    /// When an owner that lacks this server's layout is asked again, in monotonic milliseconds. A large request waits longer, so that it
    /// does not fill the link.
    pub(super) fn ask_again_ms(&self, cx: &Context<'_>) -> u64 {
        cx.now.mono_ms + PAXOS_BACKOFF_MS + self.work_ms / 16
    }

    /// How long a round that writes is likely to take, judging by this round, which has just ended, in milliseconds. To write is about
    /// twice the work of reading.
    pub(super) fn next_round_ms(&self, cx: &Context<'_>) -> u64 {
        let took_ms = cx.now.mono_ms - self.began_ms;
        took_ms + took_ms.saturating_sub(trip_ms(&self.counted, cx))
    }

    /// A back-off, which awaits no answer. It has jitter, so that duelling proposers do not retry in lockstep.
    pub(super) fn pause(failures: u8, cx: &Context<'_>) -> Votes {
        Votes {
            outstanding: Members::new(),
            counted: Members::new(),
            until_ms: backoff_end_ms(failures, cx),
            began_ms: cx.now.mono_ms,
            request: None,
            repeats: 0,
            voter_count: None,
            work_ms: 0,
            is_preempted: false,
            refusals: None,
        }
    }

    /// Whether the answers so far meet a level.
    pub(super) fn meet(&self, slot: Slot, level: Level, cx: &Context<'_>) -> bool {
        cx.tally(slot, level, self.counted.iter().copied()) >= cx.needed(slot, level.need)
    }

    /// An answer does not count. Returns whether the other owners can still meet the level. They may be stalled, so the wait for them is
    /// short. For a proposal it doubles with each failure until it is long enough for slow owners.
    pub(super) fn may_succeed(&mut self, job: &Job, cx: &Context<'_>) -> bool {
        let doublings = job.failures.min(if job.clients.is_some() { 6 } else { 3 });
        let work_ms = if self.outstanding.iter().all(|owner| cx.is_live(*owner)) { self.work_ms } else { 0 };
        let patience_ms = (PAXOS_PATIENCE_MS << doublings) + work_ms + trip_ms(&self.outstanding, cx);
        self.until_ms = self.until_ms.min(cx.now.mono_ms + patience_ms);
        // With a silent owner, two proposers that have preempted each other would both wait equally long, again and again.
        let responsive = self.possible(cx).filter(|owner| !cx.liveness.is_unresponsive(*owner));
        if cx.tally(job.slot, job.level, responsive) < cx.needed(job.slot, job.level.need) {
            self.until_ms =
                self.until_ms.min(backoff_end_ms(job.failures, cx) + trip_ms(&self.outstanding, cx));
        }
        self.request = None;
        self.can_meet(job, cx)
    }

    /// Another owner has refused a prepare or an accept. Call this before [`Votes::may_succeed`].
    pub(super) fn note_refusal(&mut self, owner: MemberNumber, cx: &Context<'_>) {
        let retry_ms = cx.now.mono_ms + BATCH_ROUND_MS + self.work_ms;
        if let Some(refusals) = &mut self.refusals {
            refusals.owners.push(owner);
            refusals.retry_ms = retry_ms;
        } else if let Some(request) = self.request.clone() {
            self.refusals = Some(Box::new(Refusals { request, owners: Members::from(&[owner]), retry_ms }));
        }
    }

    /// Asks the owners again that have refused, if that is due. The wait for the others grows to seconds, and their disks may hang.
    /// A new round would lose the vote of an owner that is only slow.
    pub(super) fn retry_refusals(&mut self, round: (Slot, u64), cx: &mut Context<'_>) {
        let Some(refusals) = self.refusals.as_mut().filter(|it| it.retry_ms <= cx.now.mono_ms) else {
            return;
        };
        let live: Members = refusals.owners.iter().copied().filter(|owner| cx.is_live(*owner)).collect();
        refusals.owners.retain(|owner| !live.contains(owner));
        send(&live, round, refusals.request.clone(), cx);
        self.outstanding.extend(live);
    }

    /// Whether the round depends on an owner that is known to be slow, and a new round may not: this one was preempted, or an owner has come
    /// back since. An owner whose disk hangs answers pings, and the wait for a slow owner grows to seconds.
    pub(super) fn awaits_straggler(&self, job: &Job, cx: &Context<'_>) -> bool {
        let keeps_up = |owner: &MemberNumber| self.counted.contains(owner) || !cx.is_straggler(*owner);
        let has_new_voter = |count: u8| voters(job.slot, cx).len() > usize::from(count);
        self.began_ms + BATCH_ROUND_MS + self.work_ms + trip_ms(&self.outstanding, cx) <= cx.now.mono_ms
            && match self.request {
                None => self.is_preempted,
                Some(_) => self.voter_count.is_some_and(has_new_voter),
            }
            && cx.tally(job.slot, job.level, self.possible(cx).filter(keeps_up))
                < cx.needed(job.slot, job.level.need)
    }

    /// Whether the level is met if all outstanding answers count.
    pub(super) fn can_meet(&self, job: &Job, cx: &Context<'_>) -> bool {
        cx.tally(job.slot, job.level, self.possible(cx)) >= cx.needed(job.slot, job.level.need)
    }

    /// The owners whose answers count or still may. For an attached batch this server votes last.
    fn possible(&self, cx: &Context<'_>) -> impl Iterator<Item = MemberNumber> + Clone {
        let is_attached = matches!(self.request, Some(BatchRequest::Offer { question: Some(_), .. }));
        let last = if is_attached { Some(cx.config.me) } else { None };
        self.counted.iter().chain(&self.outstanding).copied().chain(last)
    }
}

fn trip_ms(members: &[MemberNumber], cx: &Context<'_>) -> u64 {
    members.iter().map(|member| cx.liveness.fastest_ms(*member)).max().unwrap_or(0)
}

/// When a back-off that begins now ends, in monotonic milliseconds.
pub(super) fn backoff_end_ms(failures: u8, cx: &Context<'_>) -> u64 {
    let seed = u64::from(cx.config.me.0) << 48 ^ cx.now.mono_ms << 8 ^ u64::from(failures);
    cx.now.mono_ms + PAXOS_BACKOFF_MS * (1 + Random::new(seed).below(4) as u64)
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
        batch::receive(me, slot, round, request, cx);
    }
}
