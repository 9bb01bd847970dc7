//! Batches that are attached to their prepare (rule R57).
//!
//! With three owners, this server and any other owner are a majority. So an owner that has this server's records completes the check, and
//! accepts at once. Until then the batch is *unchecked*: this server neither votes for it nor proposes it again.

use super::{
    Proposer,
    check::confirms,
    job::{Job, JobKind},
    round::{Attachment, Check, Rerun, Round, RoundPhase},
    votes::{Miss, Votes, send},
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    consensus::run::Run,
    limits::{ATTACHING_OWNERS, SILENT_MS},
    local::replica::Context,
    local::replica::proposals::held::{Unsettled, is_entered},
    operations::Operation,
    operations::roles::{duty_holder, voters},
    protocol::message::{Batch, BatchAnswer, BatchRequest, KeysQuestion},
    protocol::request::Level,
    records::slot::Slot,
};
use alloc::sync::Arc;

/// After one owner has accepted, the proposer waits this long for the other before it votes itself, in milliseconds.
pub(super) const SECOND_OWNER_MS: u64 = 5;
/// After such a wait has timed out, the proposer votes without waiting for this long, in milliseconds.
const VOTE_AT_ONCE_MS: u64 = 100;

/// Numbers about attached proposals, for metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AttachedStats {
    /// Proposals that were sent with their prepare.
    pub sent: u64,
    /// Attached proposals whose round has ended without a decision.
    pub declined: u64,
}

/// Whether the proposer waits for the second other owner. If both accept, it need not store the batch.
#[derive(Debug, Default)]
pub(super) struct SecondOwner {
    /// It does not wait before this time, in monotonic milliseconds.
    from_ms: u64,
    /// Whether the next tick comes soon. While a shard is idle, ticks are too rare to end the wait in time.
    ticks_soon: bool,
}

impl SecondOwner {
    pub(super) fn tick(&mut self, cx: &Context<'_>) {
        self.ticks_soon = cx.load.serving;
    }

    /// A wait has timed out.
    pub(super) fn pause(&mut self, now_ms: u64) {
        self.from_ms = now_ms + VOTE_AT_ONCE_MS;
    }

    #[inline]
    fn is_prompt(&self, owner: MemberNumber, cx: &Context<'_>) -> bool {
        self.ticks_soon
            && cx.now.mono_ms >= self.from_ms
            && cx.is_live(owner)
            && !cx.is_late(owner)
            && !cx.is_unfit(owner)
    }

    /// Whether an owner is likely to answer in time.
    fn may_wait(&self, owner: MemberNumber, cx: &Context<'_>) -> bool {
        self.is_prompt(owner, cx) && cx.is_near(owner)
    }

    /// Whether two owners are likely to answer at about the same time.
    #[inline]
    pub(super) fn may_await(&self, &[one, other]: &[MemberNumber; 2], cx: &Context<'_>) -> bool {
        self.is_prompt(one, cx) && self.is_prompt(other, cx) && cx.is_near(one) == cx.is_near(other)
    }
}

/// The number of this server's attached proposal under a ballot. Two owners may attach under the same ballot, and their proposals must not
/// have the same dot. `None` if this server is no owner.
#[inline]
pub(super) fn attached_number(ballot: u64, slot: Slot, cx: &Context<'_>) -> Option<u64> {
    let place = cx.layout.owner_set(slot).iter().position(|owner| *owner == cx.config.me)?;
    Some(ballot + 1 + place as u64)
}

/// Whether a batch that begins with this operation is likely to be accepted without a prepare of its own.
#[inline]
pub(super) fn may_attach(operation: &Operation, cx: &Context<'_>) -> bool {
    let (slot, owners) = (operation.slot, cx.layout.owner_set(operation.slot));
    let others = || owners.iter().copied().filter(|it| *it != cx.config.me);
    // This server and any other owner must be enough for the level.
    (owners.len() == ATTACHING_OWNERS && operation.required < owners.len() || cx.config.bug.is(Bug::AttachedWithFiveOwners))
        && !operation.level.need.is_by_dc()
        && cx.layout_record.next().is_none()
        && duty_holder(slot, cx) == Some(cx.config.me)
        && cx.storage().admits().is_ok()
        && !cx.liveness.has_full_peer(cx.now)
        // A new process could not say that it has never accepted the batch.
        && !others().any(|it| cx.liveness.may_have_restarted(it, cx.now))
        // A slow owner might miss the deadline, which leaves an attached batch with an unknown outcome.
        && others().any(|it| cx.is_live(it) && !cx.is_late(it))
}

impl Proposer<'_> {
    /// Whether the batch of a run is likely to be accepted without a prepare of its own.
    pub(super) fn may_attach(&self, job: &Job, run: &Run, cx: &Context<'_>) -> bool {
        let first = run.results.first().map(|(op, _)| *op).filter(|op| !self.paxos.large.has(*op));
        job.failures == 0
            && run.key_count() <= cx.config.capacity.attached_keys
            && first.and_then(|op| self.operations.get(op)).is_some_and(|it| may_attach(it, cx))
    }

    /// Sends a batch that only this server has checked to the other owners.
    pub(super) fn send_attached(
        &mut self,
        mut job: Job,
        run: Run,
        question: Arc<KeysQuestion>,
        batch: Arc<Batch>,
        cx: &mut Context<'_>,
    ) {
        let mut others = voters(job.slot, cx);
        others.retain(|owner| *owner != cx.config.me);
        if others.is_empty() {
            return self.check_failed(job, Rerun::Now, cx);
        }
        let offer = |batch, reports_check| BatchRequest::Offer {
            question: Some(Arc::clone(&question)),
            batch,
            reports_check,
        };
        // A repeat has no deltas.
        let request = offer((&batch).into(), false);
        let number = cx.next_request_id();
        let may_skip_vote =
            others.len() > 1 && others.iter().all(|it| self.paxos.second_owner.may_wait(*it, cx));
        send(&others, (job.slot, number), offer(run.compress(&batch), !may_skip_vote), cx);
        self.queue(job.slot).chain.note_proposal(job.slot, &batch, &run, Some(&question), cx);
        self.paxos.attached.sent += 1;
        self.take_clients(&mut job, run, &batch, cx).is_unchecked = true;
        let votes = Votes::expect(others.clone(), request, job.failures, cx);
        self.wait_in(
            Round { number, job, votes },
            RoundPhase::Attached(Attachment { question, batch, may_hold: others }),
        );
    }

    /// Counts an answer to an attached batch.
    pub(super) fn attached_answered(
        &mut self,
        mut round: Round,
        mut attachment: Attachment,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        let Round { job, votes, .. } = &mut round;
        match *answer {
            BatchAnswer::ACCEPTED => {
                votes.count(from);
                if let Some(clients) = &mut job.clients {
                    clients.is_unchecked = false;
                }
            }
            // It may have accepted before its link broke.
            BatchAnswer::Refused => {}
            _ => attachment.may_hold.retain(|owner| *owner != from),
        }
        if let BatchAnswer::Report(report) = answer {
            confirms(job.slot, &attachment.question, from, report, cx);
            self.note_differences(job.slot, report);
        }
        match (votes.counted.len(), &votes.outstanding[..]) {
            (0, []) => self.attached_failed(round.job, attachment, cx),
            (0, _) => {
                votes.miss(Miss::of(answer), job, cx);
                self.wait_in(round, RoundPhase::Attached(attachment));
            }
            // If both other owners accept, this server stores only the records.
            (1, [other]) if self.paxos.second_owner.may_wait(*other, cx) => {
                votes.until_ms = cx.now.mono_ms + SECOND_OWNER_MS + self.operations.queueing_ms();
                self.wait_in(round, RoundPhase::Attached(attachment));
            }
            (1, _) => self.vote_last(round, attachment.batch, cx),
            _ => self.decided(round, attachment.batch, cx),
        }
    }

    /// Another owner has completed the check, so this server's sync can overlap with that owner's (rule R74).
    pub(super) fn checked_early(&mut self, mut round: Round, phase: RoundPhase, cx: &mut Context<'_>) {
        match (phase, &mut round.job.clients) {
            (RoundPhase::Attached(Attachment { batch, .. }), Some(clients))
                if batch.predecessor.is_none_or(|it| is_entered(round.job.slot, it, cx)) =>
            {
                clients.is_unchecked = false;
                self.vote_last(round, batch, cx);
            }
            (phase, _) => self.wait_in(round, phase),
        }
    }

    /// An owner has not accepted a batch that the other two have decided. It cannot follow the chain, so the chain ends.
    pub(super) fn declined_late(
        &mut self,
        slot: Slot,
        batch: Arc<Batch>,
        owner: MemberNumber,
        cx: &mut Context<'_>,
    ) {
        if cx.liveness.is_up(owner) {
            self.stop_attaching(slot, owner, cx);
            let commit = BatchRequest::Commit { origin: batch.origin, dot: batch.dot(), batch: Some(batch) };
            send(&[owner], (slot, 0), commit, cx);
        }
    }

    /// Another owner has checked an attached batch: the round becomes an ordinary accept, with this server's vote.
    pub(super) fn vote_last(&mut self, round: Round, batch: Arc<Batch>, cx: &mut Context<'_>) {
        let Round { number, job, votes: Votes { mut outstanding, counted, began_ms, .. } } = round;
        assert!(!job.is_unchecked(), "R50: the check is complete before the proposer votes");
        if let Some(origin) = batch.predecessor
            && !is_entered(job.slot, origin, cx)
        {
            assert!(
                !counted.is_empty(),
                "R74: only a durable vote shows that another owner has entered the predecessor"
            );
            // This server's log has the predecessor's writes before the vote, so the vote completes their majority.
            send(&[cx.config.me], (job.slot, 0), BatchRequest::Release { origin, dot: origin.dot }, cx);
        }
        let request = BatchRequest::Accept(Arc::clone(&batch));
        send(&[cx.config.me], (job.slot, number), request.clone(), cx);
        outstanding.push(cx.config.me);
        let mut votes = Votes::expect(outstanding, request, job.failures, cx);
        votes.counted = counted;
        votes.began_ms = began_ms;
        self.wait_in(Round { number, job, votes }, RoundPhase::Accept(batch));
    }

    /// An attached batch has no majority.
    pub(super) fn attached_failed(&mut self, mut job: Job, attachment: Attachment, cx: &mut Context<'_>) {
        self.paxos.attached.declined += 1;
        if attachment.may_hold.is_empty()
            && let Some(clients) = job.clients.take()
        {
            self.requeue(job.slot, &clients.results, cx);
            self.check_failed(job, Rerun::Now, cx);
        } else {
            self.settle_later(job, Unsettled(attachment.batch), cx);
        }
    }

    /// No owner that answers holds an unchecked batch, but a silent one may. A seal of one of its keys overtakes the batch, so that
    /// the next attempt to settle it learns the outcome.
    pub(super) fn rule_out(&mut self, job: Job, batch: &Arc<Batch>, cx: &mut Context<'_>) {
        let (slot, subject) = (job.slot, Unsettled(Arc::clone(batch)));
        // This takes six round trips, and so would each further batch that is declined while the owner is silent.
        self.attach_from(slot, cx.now.mono_ms + SILENT_MS);
        let run = if cx.owns(slot) { Run::seal(slot, &batch.writes[0].key, cx) } else { None };
        let Some(run) = run else {
            return self.settle_later(job, subject, cx);
        };
        let seal = Job { level: Level::MAJORITY, kind: JobKind::Seal, clients: None, ..job };
        let question = self.question(&seal, &run, None, cx);
        // The end of the seal's job ends this back-off early.
        let votes = Votes::pause(u8::MAX, cx);
        self.wait_in(Round { number: cx.next_request_id(), job, votes }, RoundPhase::Backoff(subject));
        let request = BatchRequest::Ask(Arc::clone(&question));
        self.begin_round(
            seal,
            RoundPhase::Check(Check {
                run,
                question,
                rerun: Rerun::Now,
                attaches: false,
                differing: alloc::vec::Vec::new(),
            }),
            request,
            cx,
        );
    }

    /// A seal of the slot may have ended.
    pub(super) fn seal_ended(&mut self, slot: Slot) {
        for (_, (Round { job, votes, .. }, phase)) in
            self.paxos.rounds.range_mut((slot, 0)..=(slot, u64::MAX))
        {
            if job.is_unchecked() && matches!(phase, RoundPhase::Backoff(_)) {
                votes.until_ms = 0;
            }
        }
    }
}
