//! The proposer of batches: proposals for several keys of a slot (rules R49 to R55, R57 and R58). The acceptor is in `replica::batch`.
//!
//! 1. *Run*: the requests in the queue of the slot run on this server's records.
//! 2. *Check*: a majority promises for all keys that they have used, and confirms the records. Requests that write nothing end here.
//! 3. *Accept*: the writes are proposed as one batch. With a majority the batch is decided, and usually answered.
//! 4. *Commit* and *release*: the writes enter the records. When a majority has them, the owners drop the batch, and the next one begins.
//!
//! | file | owns |
//! |---|---|
//! | `queue` | the requests of each slot, and the check |
//! | `run` | what the requests read and write |
//! | `round` | one request to the owners, and their answers |
//! | `decide` | accept, commit and release |
//! | `attach` | check and accept in one round trip |
//! | `large` | the turns and deadlines of large changes |
//! | `settle` | proposals without a known decision |
//! | `sweep` | the search for pages without a root |
//! | `renames` | the search for unfinished renames across slots |

mod attach;
mod decide;
mod large;
mod queue;
mod renames;
mod round;
mod run;
mod settle;
mod sweep;

pub(crate) use renames::IntentFinder;
pub(crate) use sweep::PageSweep;

use super::Paxos;
use crate::{
    coordinator::{
        operation::Operations,
        roles::{self, reaches_majority, voters},
    },
    ids::MemberNumber,
    message::{BatchAnswer, BatchRequest},
    replica::{Context, batch},
    slot::Slot,
    task::Members,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use queue::SlotQueue;
use round::{Job, Round, RoundPhase, Votes, send};

/// The state of the proposer of batches in one shard.
#[derive(Debug, Default)]
pub(super) struct Batches {
    /// Only slots with requests, or with a batch that is not released, have a queue.
    queues: BTreeMap<Slot, SlotQueue>,
    /// By the number in their messages. A queue has one round, and each held proposal at most one.
    rounds: BTreeMap<u64, Round>,
    /// Rounds, each with an owner that has lacked the layout, and when to ask that owner again, in monotonic milliseconds.
    lagging: BTreeMap<(u64, MemberNumber), u64>,
    /// Slots whose usual proposer has refused its vote. It may be unable to propose too, so this server sweeps them.
    refused_by_proposer: BTreeSet<Slot>,
    large: large::LargeTurns,
    /// The longest time that a run has reported since the last tick, in milliseconds.
    longest_run_ms: u64,
    /// How many batches this server has decided as their proposer.
    pub(super) decided: u64,
}

impl Batches {
    pub(super) fn has_work(&self) -> bool {
        !self.queues.is_empty() || !self.rounds.is_empty() || !self.large.is_empty()
    }
}

/// The proposer of batches. It borrows the state of Paxos, and the operations.
pub(crate) struct BatchProposer<'a> {
    pub(super) paxos: &'a mut Paxos,
    pub(super) operations: &'a mut Operations,
}

impl BatchProposer<'_> {
    /// Sends a request to all voters.
    fn begin_round(&mut self, job: Job, phase: RoundPhase, request: BatchRequest, cx: &mut Context<'_>) {
        let attaches = matches!(phase, RoundPhase::Check { attaches: true, .. });
        let (number, owners) = (
            cx.next_request_id(),
            if attaches { Members::from_slice(&[cx.config.me]) } else { voters(job.slot, cx) },
        );
        send(&owners, (job.slot, number), request.clone(), cx);
        let mut votes = Votes::expect(owners, Some(request), job.failures, cx);
        if !attaches && !votes.can_meet(&job, cx) {
            votes.until_ms = round::backoff_end_ms(job.failures, cx);
        }
        self.paxos.batches.rounds.insert(number, Round { job, phase, votes });
    }

    /// Follows a proposer that has extended the deadlines of forwarded requests.
    pub(crate) fn extend_forwarded(&mut self, from: MemberNumber, request: &BatchRequest, cx: &Context<'_>) {
        if let BatchRequest::Reserve { extended, .. } = request {
            large::extend_forwarded(from, extended, self.operations, cx);
        }
    }

    /// Notes whether the usual proposer of a slot votes. Its answer may come after the end of the round.
    pub(crate) fn note_voter(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &Context<'_>,
    ) {
        let slots = &mut self.paxos.batches.refused_by_proposer;
        match answer {
            _ if sweep::usual_proposer(slot, cx) != Some(from) => {}
            BatchAnswer::Refused => _ = slots.insert(slot),
            BatchAnswer::Report(_) => _ = slots.remove(&slot),
            _ => {}
        }
    }

    /// An owner has answered a round, or will not answer, which counts as [`BatchAnswer::Refused`].
    pub(crate) fn answered(
        &mut self,
        number: u64,
        from: MemberNumber,
        answer: BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        let rounds = &mut self.paxos.batches.rounds;
        if !rounds.get(&number).is_some_and(|round| round.votes.outstanding.contains(&from)) {
            return;
        }
        let mut round = rounds.remove(&number).expect("it was just found");
        round.votes.outstanding.retain(|member| *member != from);
        if let BatchAnswer::Preempted { number } = answer {
            round.job.preempted = round.job.preempted.max(number);
        }
        let unfinished = match round.phase {
            RoundPhase::Check { .. } => self.check_answered(round, from, answer, cx),
            RoundPhase::Attached(_) => self.attached_answered((number, round), from, &answer, cx),
            RoundPhase::Accept(_) => self.accept_answered(round, from, &answer, cx),
            RoundPhase::Commit { .. } => self.commit_answered((number, round), from, &answer, cx),
            RoundPhase::Settle { .. } | RoundPhase::Fetch { .. } => {
                self.report_arrived(round, from, answer, cx)
            }
            RoundPhase::Backoff(_) | RoundPhase::Join { .. } => unreachable!("these phases ask nobody"),
        };
        self.paxos.batches.rounds.extend(unfinished.map(|round| (number, round)));
    }

    /// An owner has refused a message about a slot, because it has an older layout. It fetches the newer one at once.
    pub(crate) fn owner_lags(&mut self, slot: Slot, owner: MemberNumber, cx: &Context<'_>) {
        let Batches { rounds, lagging, .. } = &mut self.paxos.batches;
        for (number, round) in rounds.iter().filter(|(_, round)| round.job.slot == slot) {
            lagging.entry((*number, owner)).or_insert(round.votes.ask_again_ms(cx));
        }
    }

    /// The time of a round is over: repeats its request if answers are still of use.
    fn round_overdue(&mut self, number: u64, cx: &mut Context<'_>) {
        let Some(mut round) = self.paxos.batches.rounds.remove(&number) else { return };
        let is_awaited = self.has_clients(&round.job);
        let is_of_use = match round.phase {
            RoundPhase::Accept(_) if round.votes.meet(round.job.slot, round.job.level, cx) => {
                return self.decided(round, cx);
            }
            RoundPhase::Attached(_) if !round.votes.counted.is_empty() => {
                self.paxos.deferred_votes.pause(cx.now.mono_ms);
                self.paxos.batches.rounds.insert(number, attach::vote_last(number, round, cx));
                return;
            }
            RoundPhase::Commit { is_released: true, .. } => is_awaited,
            // Nothing is proposed yet, so the clients can get a refusal with its reason.
            RoundPhase::Check { .. } => reaches_majority(round.job.slot, round.job.level, cx).is_ok(),
            _ => true,
        };
        if is_of_use && round.votes.repeat(number, &round.job, is_awaited, cx) {
            self.paxos.batches.rounds.insert(number, round);
        } else {
            self.round_failed(round, cx);
        }
    }

    /// A round cannot succeed, or has taken too long.
    fn round_failed(&mut self, Round { job, phase, .. }: Round, cx: &mut Context<'_>) {
        match phase {
            RoundPhase::Check { is_blocked, .. } => self.check_failed(job, is_blocked, cx),
            RoundPhase::Commit { batch, is_released } => self.commit_again(job, batch, is_released, cx),
            RoundPhase::Attached(attachment) => self.attached_failed(job, attachment, cx),
            RoundPhase::Backoff(subject) => self.settle(job, subject, cx),
            RoundPhase::Accept(batch) => self.settle_later(job, batch::Unsettled::Batch(batch), cx),
            RoundPhase::Settle { subject, .. } => self.settle_later(job, subject, cx),
            RoundPhase::Fetch { fetch, .. } | RoundPhase::Join { fetch, .. } => {
                self.settle_later(job, fetch.subject, cx)
            }
        }
    }

    /// Removes the rounds that `is_taken` selects.
    fn take_rounds(&mut self, is_taken: impl Fn(&Round) -> bool) -> Vec<Round> {
        let rounds = &mut self.paxos.batches.rounds;
        let taken: Vec<_> =
            rounds.iter().filter(|(_, round)| is_taken(round)).map(|(number, _)| *number).collect();
        taken.iter().filter_map(|number| rounds.remove(number)).collect()
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        let Batches { rounds, lagging, .. } = &mut self.paxos.batches;
        lagging.retain(|&(number, owner), due_ms| {
            let Some(round) = rounds.get(&number) else { return false };
            if *due_ms <= now_ms {
                round.votes.ask_again(owner, (round.job.slot, number), cx);
            }
            *due_ms > now_ms
        });
        // A fetch blocks its slot while it waits for a silent owner. Once its requests have ended, a majority is enough.
        let fetches = rounds.iter().filter(|(_, round)| matches!(round.phase, RoundPhase::Fetch { .. }));
        for number in fetches.map(|(number, _)| *number).collect::<Vec<_>>() {
            let Some(round) = self.paxos.batches.rounds.remove(&number) else { continue };
            let unfinished = self.evaluate_reports(round, cx);
            self.paxos.batches.rounds.extend(unfinished.map(|round| (number, round)));
        }
        let overdue = self.paxos.batches.rounds.iter().filter(|(_, round)| round.votes.until_ms <= now_ms);
        for number in overdue.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.round_overdue(number, cx);
        }
        for (slot, subject) in batch::tick(cx) {
            self.settle_held(slot, subject, cx);
        }
        self.tend_large(cx);
        self.wake_queues(cx);
    }

    /// The disk has returned all records that batches of a slot have asked for.
    pub(crate) fn slot_loaded(&mut self, slot: Slot, cx: &mut Context<'_>) {
        batch::serve(slot, cx);
        for round in self.take_rounds(|it| it.job.slot == slot && matches!(it.phase, RoundPhase::Join { .. }))
        {
            let RoundPhase::Join { fetch, records } = round.phase else { unreachable!("it was selected so") };
            self.join(round.job, fetch, records, cx);
        }
        self.advance(slot, cx);
    }

    /// The link to a peer went down.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        for number in self.paxos.batches.rounds.keys().copied().collect::<Vec<_>>() {
            self.answered(number, peer, BatchAnswer::Refused, cx);
        }
    }

    /// A new layout is valid. Answers under the old one do not count (rule R24).
    pub(crate) fn layout_changed(&mut self, cx: &mut Context<'_>) {
        for mut round in self.take_rounds(|_| true) {
            let job = &mut round.job;
            job.level = roles::level(job.level, job.slot, cx);
            job.failures = 0;
            job.clients.iter_mut().for_each(|clients| clients.note_owners(job.slot, cx));
            self.round_failed(round, cx);
        }
    }
}
