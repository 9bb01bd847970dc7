//! The proposer: has the requests of a slot decided, in batches (rules R49 to R58).
//!
//! 1. *Run*: the requests in the queue of the slot run on this server's records.
//! 2. *Check*: a majority promises for all keys that they have used, and confirms the records. Requests that write nothing end here.
//! 3. *Accept*: the writes are proposed as one batch. With a majority the batch is decided, and usually answered.
//! 4. *Commit* and *release*: the writes enter the records. When a majority has them, the owners drop the batch, and the next one begins.
//!    In a busy slot the next batch does both.
//!
//! | file | owns |
//! |---|---|
//! | `entry`, `queue` | new requests, and those that wait in each slot |
//! | `job`, `round`, `votes`, `ballots` | the work on a batch; the phases of a round, the answers to it, and its numbers |
//! | `check` | the check of a run, which is also the prepare |
//! | `decide` | accept, commit and release |
//! | `settle` | proposals without a known decision |
//! | `attach`, `alone` | check and accept in one round trip, and its fast path for one key |
//! | `chain`, `delay` | batches that do not wait for the commit of the one before, and their group commit |
//! | `large_turns` | the turns and deadlines of large changes |
//! | `reads` | requests that only read, beside the queue |
//! | `slot_checks`, `checked_reads`, `local_reads` | the confirmation of a whole slot, and the reads that need only that or a lease |
//! | `locks`, `groups` | the requests that wait at the lock of a transaction across slots, and the transactions that wait for their group |
//! | `wake` | the servers whose clients wait for a value |

mod alone;
mod attach;
mod ballots;
mod chain;
mod check;
mod checked_reads;
mod decide;
mod delay;
mod entry;
mod groups;
mod job;
mod large_turns;
mod local_reads;
mod locks;
mod queue;
mod reads;
mod round;
mod settle;
mod slot_checks;
mod votes;
mod wake;

pub use attach::AttachedStats;
pub use checked_reads::CheckedGets;
pub use local_reads::LeaseObstacle;
pub(crate) use local_reads::OwnCopy;
pub use slot_checks::SlotCheckStats;

use super::acceptor;
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    local::replica::Context,
    local::replica::proposals::held::Unsettled,
    operations::Operations,
    operations::roles::{self, duty_holder, reaches_majority, voters},
    protocol::message::{BatchAnswer, BatchRequest, HeldProposal, KeysReport},
    protocol::task::Members,
    records::slot::Slot,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use job::Job;
use queue::SlotQueue;
use round::{Check, Commit, Inquiry, Round, RoundPhase, SettleStep};
use votes::{RoundId, Votes, send};
use wake::WakeNotes;

/// The state of the proposer in one shard.
#[derive(Debug, Default)]
pub(crate) struct Paxos {
    lone: alone::LoneBatches,
    /// Only slots with requests, or with a batch that is not released, have a queue.
    queues: BTreeMap<Slot, SlotQueue>,
    /// By their slot, and the number in their messages. A queue has one round, and each held proposal at most one.
    rounds: BTreeMap<RoundId, (Round, RoundPhase)>,
    /// The rounds that are only kept for slow owners, each with whether its batch is large. Those that have ended are removed at the next tick.
    kept: Vec<(RoundId, bool)>,
    /// Rounds, each with an owner that has lacked the layout, and when to ask that owner again, in monotonic milliseconds.
    lagging: BTreeMap<(RoundId, MemberNumber), u64>,
    /// Slots whose usual proposer has refused its vote. It may be unable to propose too, so this server sweeps them.
    pub(super) refused_by_proposer: BTreeSet<Slot>,
    large: large_turns::LargeTurns,
    reads: reads::ParallelReads,
    pub(crate) checks: slot_checks::SlotChecks,
    /// The longest time that a run has reported since the last tick, in milliseconds.
    longest_run_ms: u64,
    /// Nothing runs during the votes before this time, because a slow run would delay their decision. In monotonic milliseconds.
    runs_early_from_ms: u64,
    /// How many batches this server has decided as their proposer.
    pub(crate) decided: u64,
    pub(crate) attached: AttachedStats,
    ballots: ballots::Ballots,
    second_owner: attach::SecondOwner,
    pub(crate) wake_notes: WakeNotes,
    waiters: locks::LockWaiters,
    pub(crate) groups: groups::Groups,
}

impl Paxos {
    /// Whether a large change of a slot waits or runs here.
    pub(crate) fn has_large_change(&self, slot: Slot) -> bool {
        self.large.has_slot(slot)
    }

    pub(crate) fn has_work(&self) -> bool {
        !self.queues.is_empty()
            || !self.lone.is_empty()
            || !self.rounds.is_empty()
            || !self.large.is_empty()
            || !self.reads.is_empty()
            || !self.checks.is_idle()
    }
}

/// The proposer. It borrows its own state, and the operations.
pub(crate) struct Proposer<'a> {
    pub(crate) paxos: &'a mut Paxos,
    pub(crate) operations: &'a mut Operations,
}

impl Proposer<'_> {
    /// Sends a request to all voters.
    fn begin_round(&mut self, job: Job, phase: RoundPhase, request: BatchRequest, cx: &mut Context<'_>) {
        let attaches = matches!(phase, RoundPhase::Check(Check { attaches: true, .. }));
        let number = cx.next_request_id();
        let owners = if attaches { Members::from(&[cx.config.me]) } else { voters(job.slot, cx) };
        send(&owners, (job.slot, number), request.clone(), cx);
        let mut votes = Votes::expect(owners, request, job.failures, cx);
        if !attaches {
            votes = votes.of_all_voters();
            if !votes.can_meet(&job, cx) {
                votes.until_ms = votes::backoff_end_ms(job.failures, cx);
            }
        }
        self.wait_in(Round { number, job, votes }, phase);
    }

    /// Keeps a round until its next answer or its timeout.
    fn wait_in(&mut self, round: Round, phase: RoundPhase) {
        let other = self.paxos.rounds.insert((round.job.slot, round.number), (round, phase));
        assert!(other.is_none(), "a round is in one phase");
    }

    /// Follows a proposer that has extended the deadlines of forwarded requests.
    pub(crate) fn extend_forwarded(&mut self, from: MemberNumber, request: &BatchRequest, cx: &Context<'_>) {
        if let BatchRequest::Reserve { extended, .. } = request {
            large_turns::extend_forwarded(from, extended, self.operations, cx);
        }
    }

    /// Notes whether the usual proposer of a slot votes. Its answer may come after the end of the round.
    fn note_voter(&mut self, slot: Slot, from: MemberNumber, answer: &BatchAnswer, cx: &Context<'_>) {
        let slots = &mut self.paxos.refused_by_proposer;
        match answer {
            _ if duty_holder(slot, cx) != Some(from) => {}
            BatchAnswer::Refused => _ = slots.insert(slot),
            BatchAnswer::Report(_) => _ = slots.remove(&slot),
            _ => {}
        }
    }

    /// An owner has answered a round, or will not answer, which counts as [`BatchAnswer::Refused`].
    #[inline]
    pub(crate) fn answered(
        &mut self,
        id: RoundId,
        from: MemberNumber,
        answer: BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        if self.paxos.lone.is_round(id) {
            if matches!(answer, BatchAnswer::Stored) && self.lone_accepted(id.0, from, cx) {
                return;
            }
            self.expand(id.0, cx);
        }
        if from != cx.config.me && matches!(answer, BatchAnswer::Refused | BatchAnswer::Report(_)) {
            self.note_voter(id.0, from, &answer, cx);
        }
        match self.paxos.rounds.get(&id).is_some_and(|(round, _)| round.votes.outstanding.contains(&from)) {
            true => self.round_answered(id, from, answer, cx),
            false => self.reads_answered(id.1, from, &answer, cx),
        }
    }

    /// A link has not taken the request of a round. An owner that never got an attached batch counts as one that has declined it.
    pub(crate) fn send_failed(&mut self, id: RoundId, to: MemberNumber, cx: &mut Context<'_>) {
        let is_first_copy =
            |(round, phase): &(Round, _)| matches!(phase, RoundPhase::Attached(_)) && !round.votes.is_resent;
        let never_got = self.paxos.lone.is_round(id) || self.paxos.rounds.get(&id).is_some_and(is_first_copy);
        self.answered(id, to, if never_got { BatchAnswer::DECLINED } else { BatchAnswer::Refused }, cx);
    }

    /// Counts an answer to a slot check, or to the check of reads.
    fn reads_answered(
        &mut self,
        number: u64,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        match self.paxos.checks.answered(number, from, answer, cx) {
            Some((check, true)) => self.check_confirmed(check, from, cx),
            Some((check, false)) => self.check_refused(check, cx),
            None => {
                let ended = self.paxos.reads.answered(number, from, answer, cx);
                self.end_reads(ended, cx)
            }
        }
    }

    /// Counts an answer that a round waits for.
    fn round_answered(&mut self, id: RoundId, from: MemberNumber, answer: BatchAnswer, cx: &mut Context<'_>) {
        let (mut round, phase) = self.paxos.rounds.remove(&id).expect("the caller has found it");
        if answer == BatchAnswer::Checked && !cx.config.bug.is(Bug::CheckCountsAsVote) {
            return self.checked_early(round, phase, cx);
        }
        let answer = if answer == BatchAnswer::Checked { BatchAnswer::ACCEPTED } else { answer };
        round.votes.outstanding.retain(|member| *member != from);
        if let BatchAnswer::Preempted { number } = answer {
            round.job.preempted = round.job.preempted.max(number);
        }
        // An owner that has missed a release refuses the next batch, whose ballots can keep it from settling.
        if let BatchAnswer::Report(KeysReport { held: Some(HeldProposal { dot, origin, .. }), .. }) = answer
            && cx.acceptor().commits.of(id.0, origin).released >= Some(dot)
        {
            votes::send(&[from], (id.0, 0), BatchRequest::Release { origin, dot }, cx);
        }
        match phase {
            RoundPhase::Check(check) => self.check_answered(round, check, from, answer, cx),
            RoundPhase::Attached(attachment) => self.attached_answered(round, attachment, from, &answer, cx),
            RoundPhase::Accept(batch) => self.accept_answered(round, batch, from, &answer, cx),
            RoundPhase::Commit(commit) => self.commit_answered(round, commit, from, &answer, cx),
            RoundPhase::Inquiry(inquiry) => self.report_arrived(round, inquiry, from, answer, cx),
            RoundPhase::LateVote(_) if answer == BatchAnswer::ACCEPTED => {}
            RoundPhase::LateVote(batch) => self.declined_late(round.job.slot, batch, from, cx),
            RoundPhase::Backoff(_) | RoundPhase::Join { .. } => unreachable!("these phases ask nobody"),
        }
    }

    /// An owner has refused a message about a slot, because it has an older layout. It fetches the newer one at once.
    pub(crate) fn owner_lags(&mut self, slot: Slot, owner: MemberNumber, cx: &mut Context<'_>) {
        self.expand(slot, cx);
        for id in self.select_in(slot, |_, _| true) {
            let due_ms = self.paxos.rounds[&id].0.votes.ask_again_ms(cx);
            self.paxos.lagging.entry((id, owner)).or_insert(due_ms);
        }
    }

    /// The time of a round is over: repeats its request if the answers are still needed.
    fn round_overdue(&mut self, id: RoundId, cx: &mut Context<'_>) {
        let Some((mut round, phase)) = self.paxos.rounds.remove(&id) else { return };
        let is_awaited = self.has_clients(&round.job);
        let is_needed = match phase {
            RoundPhase::Accept(batch) if round.has_quorum(cx) => return self.decided(round, batch, cx),
            RoundPhase::Attached(attachment) if !round.votes.counted.is_empty() => {
                self.paxos.second_owner.pause(cx.now.mono_ms);
                return self.vote_last(round, attachment.batch, cx);
            }
            RoundPhase::Commit(Commit { is_released: true, .. }) => is_awaited,
            RoundPhase::LateVote(_) => false,
            // Nothing is proposed yet, so the clients can get a refusal with its reason.
            RoundPhase::Check(_) => reaches_majority(round.job.slot, round.job.level, cx).is_ok(),
            _ => true,
        };
        if is_needed && round.votes.repeat(id.1, &round.job, is_awaited, cx) {
            self.wait_in(round, phase);
        } else {
            self.round_failed(round.job, phase, cx);
        }
    }

    /// A round has taken too long, or its layout is outdated.
    fn round_failed(&mut self, job: Job, phase: RoundPhase, cx: &mut Context<'_>) {
        match phase {
            RoundPhase::Check(check) => self.check_failed(job, check.rerun, cx),
            RoundPhase::Commit(commit) => self.commit_again(job, commit, cx),
            RoundPhase::Attached(attachment) => self.attached_failed(job, attachment, cx),
            RoundPhase::LateVote(_) => {}
            RoundPhase::Backoff(subject) => self.settle(job, subject, cx),
            RoundPhase::Accept(batch) => self.settle_later(job, Unsettled(batch), cx),
            RoundPhase::Inquiry(inquiry) => self.settle_later(job, inquiry.step.subject().clone(), cx),
            RoundPhase::Join { fetch, .. } => self.settle_later(job, fetch.subject, cx),
        }
    }

    /// The rounds that `is_selected` selects.
    fn select(&self, is_selected: impl Fn(&Round, &RoundPhase) -> bool) -> Vec<RoundId> {
        self.paxos
            .rounds
            .iter()
            .filter(|(_, (round, phase))| is_selected(round, phase))
            .map(|(id, _)| *id)
            .collect()
    }

    /// The same among the rounds of a slot.
    fn select_in(&self, slot: Slot, is_selected: impl Fn(&Round, &RoundPhase) -> bool) -> Vec<RoundId> {
        let rounds = self.paxos.rounds.range((slot, 0)..=(slot, u64::MAX));
        rounds.filter(|(_, (round, phase))| is_selected(round, phase)).map(|(id, _)| *id).collect()
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        self.paxos.second_owner.tick(cx);
        self.paxos.wake_notes.tick(cx);
        self.lone_tick(cx);
        let Paxos { rounds, lagging, kept, .. } = &mut *self.paxos;
        kept.retain(|(id, _)| rounds.contains_key(id));
        lagging.retain(|&(id, owner), due_ms| {
            let Some((round, _)) = rounds.get_mut(&id) else { return false };
            if *due_ms <= now_ms {
                round.votes.ask_again(owner, id, cx);
            }
            *due_ms > now_ms
        });
        // A fetch blocks its slot while it waits for a silent owner. Once its requests have ended, a majority is enough.
        for id in self.select(|_, phase| {
            matches!(phase, RoundPhase::Inquiry(Inquiry { step: SettleStep::Fetch(_), .. }))
        }) {
            if let Some((round, RoundPhase::Inquiry(inquiry))) = self.paxos.rounds.remove(&id) {
                self.evaluate_reports(round, inquiry, cx);
            }
        }
        for id in self.select(|round, _| {
            round.votes.until_ms <= now_ms || round.votes.awaits_unfit_owner(&round.job, cx)
        }) {
            self.round_overdue(id, cx);
        }
        for (round, _) in self.paxos.rounds.values_mut() {
            round.votes.retry_refusals((round.job.slot, round.number), cx);
        }
        for (slot, subject) in acceptor::tick(cx) {
            self.settle_held(slot, subject, cx);
        }
        for (number, silent) in
            [self.paxos.checks.tick(cx), self.paxos.reads.tick(self.operations, cx)].concat()
        {
            self.reads_answered(number, silent, &BatchAnswer::Refused, cx);
        }
        self.tick_waiters(cx);
        self.paxos.groups.tick(&self.paxos.large, self.operations, cx);
        self.renew_leases(cx);
        self.renew_reservations(cx);
        self.wake_queues(cx);
    }

    /// The disk has returned all records that batches of a slot have asked for.
    pub(crate) fn slot_loaded(&mut self, slot: Slot, cx: &mut Context<'_>) {
        acceptor::serve(slot, cx);
        for id in self.select_in(slot, |_, phase| matches!(phase, RoundPhase::Join { .. })) {
            if let Some((round, RoundPhase::Join { fetch, records })) = self.paxos.rounds.remove(&id) {
                self.join(round.job, fetch, records, cx);
            }
        }
        self.advance(slot, cx);
    }

    /// The link to a peer went down.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        self.expand_all(cx);
        for id in self.select(|round, _| round.votes.outstanding.contains(&peer)) {
            self.answered(id, peer, BatchAnswer::Refused, cx);
        }
        for (number, _) in self.paxos.checks.all() {
            self.reads_answered(number, peer, &BatchAnswer::Refused, cx);
        }
    }

    /// A new layout is valid. Answers under the old one do not count (rule R24).
    pub(crate) fn layout_changed(&mut self, cx: &mut Context<'_>) {
        for (number, owner) in self.paxos.checks.all() {
            self.reads_answered(number, owner, &BatchAnswer::Refused, cx);
        }
        self.expand_all(cx);
        for (mut round, phase) in core::mem::take(&mut self.paxos.rounds).into_values() {
            let job = &mut round.job;
            job.level = roles::level(job.level, job.slot, cx);
            job.failures = 0;
            if let Some(clients) = &mut job.clients {
                clients.note_owners(job.slot, cx);
            }
            self.round_failed(round.job, phase, cx);
        }
    }
}
