//! The answers to one round so far, and how long the round waits for the others.
//!
//! Silence does not end a round. Its request is repeated under the same number, so the answer of a slow owner still counts. A new round
//! would give that owner the same work again, and would be just as late.

use super::job::Job;
use crate::{
    base::ids::MemberNumber,
    base::random::Random,
    bug::Bug,
    consensus::acceptor,
    limits::{BATCH_REPEATS, BATCH_ROUND_MS, PAXOS_BACKOFF_MS, PAXOS_PATIENCE_MS},
    local::replica::Context,
    operations::roles::voters,
    protocol::message::Body,
    protocol::message::{BatchAnswer, BatchRequest},
    protocol::request::Level,
    protocol::task::Members,
    records::slot::Slot,
};
use alloc::boxed::Box;

/// The slot of a round, and the number in its messages.
pub(super) type RoundId = (Slot, u64);

/// The answers to a round.
#[derive(Debug)]
pub(super) struct Votes {
    pub(super) outstanding: Members,
    /// The owners whose answers count.
    pub(super) counted: Members,
    /// When the round is repeated or given up, in monotonic milliseconds.
    pub(super) until_ms: u64,
    pub(super) began_ms: u64,
    /// How long a busy owner may work on the request, in milliseconds.
    work_ms: u64,
    /// Some owner has been sent the request more than once.
    pub(super) is_resent: bool,
    state: VotesState,
}

/// What happens when the time of a round is over.
#[derive(Debug)]
enum VotesState {
    /// The round asks nobody: it is a back-off, or waits for this server's disk.
    Pause,
    /// All answers so far count. The request is repeated for the silent owners.
    Asking {
        request: BatchRequest,
        repeats: u8,
        /// How many [`voters`] there were at the start, if the round has asked them all.
        voter_count: Option<u8>,
    },
    /// An answer has not counted. The others may be stalled, so the round has little time left, and is not repeated.
    Missed {
        /// An owner has seen a higher ballot. A new round can get its vote.
        is_preempted: bool,
        refusals: Option<Box<Refusals>>,
    },
}

/// Owners that have refused a request, perhaps for a reason that passes, such as another held proposal.
#[derive(Debug)]
struct Refusals {
    request: BatchRequest,
    owners: Members,
    /// When they are asked again, in monotonic milliseconds.
    retry_ms: u64,
}

/// Why an answer does not count.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Miss {
    /// The owner has seen a higher ballot.
    Preempted,
    /// This owner has refused a prepare or an accept of an existing proposal, and is asked again.
    Refused(MemberNumber),
    /// The same round cannot get the owner's vote.
    Final,
}

impl Miss {
    /// For an answer that the owner would only repeat.
    pub(super) fn of(answer: &BatchAnswer) -> Miss {
        if let BatchAnswer::Preempted { .. } = answer { Miss::Preempted } else { Miss::Final }
    }

    /// For an answer to a prepare or an accept of an existing proposal.
    pub(super) fn of_vote(answer: &BatchAnswer, from: MemberNumber, cx: &Context<'_>) -> Miss {
        if *answer == BatchAnswer::Refused && from != cx.config.me {
            Miss::Refused(from)
        } else {
            Miss::of(answer)
        }
    }
}

impl Votes {
    /// Waits for the answers of these owners to a request.
    pub(super) fn expect(
        outstanding: Members,
        mut request: BatchRequest,
        failures: u8,
        cx: &Context<'_>,
    ) -> Votes {
        // A repeated commit only names the batch. An owner that lacks it says so.
        let work_ms = request.work_ms();
        if let BatchRequest::Commit { batch, .. } = &mut request {
            *batch = None;
        }
        let (work_ms, state) = match cx.config.bug.is(Bug::SlowRoundsAbandoned) {
            false => (work_ms, VotesState::Asking { request, repeats: 0, voter_count: None }),
            true => (0, VotesState::Pause),
        };
        let mut votes = Votes { outstanding, work_ms, state, ..Votes::until(0, cx) };
        votes.wait(failures, cx);
        votes
    }

    /// A back-off. It has jitter, so that duelling proposers do not retry in lockstep.
    pub(super) fn back_off(failures: u8, cx: &Context<'_>) -> Votes {
        Votes::until(backoff_end_ms(failures, cx), cx)
    }

    /// A pause as long as a round, which something else is expected to end.
    pub(super) fn pause(failures: u8, cx: &Context<'_>) -> Votes {
        Votes::until(cx.now.mono_ms + (BATCH_ROUND_MS << failures.min(3)), cx)
    }

    /// A pause until this time, in monotonic milliseconds.
    pub(super) fn until(until_ms: u64, cx: &Context<'_>) -> Votes {
        let (outstanding, counted) = (Members::new(), Members::new());
        Votes {
            outstanding,
            counted,
            until_ms,
            began_ms: cx.now.mono_ms,
            work_ms: 0,
            is_resent: false,
            state: VotesState::Pause,
        }
    }

    /// Notes that the outstanding owners are all [`voters`].
    pub(super) fn of_all_voters(mut self) -> Votes {
        if let VotesState::Asking { voter_count, .. } = &mut self.state {
            *voter_count = Some(self.outstanding.len() as u8);
        }
        self
    }

    fn wait(&mut self, doublings: u8, cx: &Context<'_>) {
        self.until_ms =
            cx.now.mono_ms + (BATCH_ROUND_MS << doublings.min(3)) + self.work_ms + self.trip_ms(cx);
    }

    /// An owner's answer counts.
    pub(super) fn count(&mut self, owner: MemberNumber) {
        assert!(!self.counted.contains(&owner), "an owner counts once");
        self.counted.push(owner);
    }

    /// An answer does not count, which shortens the wait for the others. For a proposal that wait doubles with each failure, until it is
    /// long enough for slow owners.
    pub(super) fn miss(&mut self, miss: Miss, job: &Job, cx: &Context<'_>) {
        let doublings = job.failures.min(if job.clients.is_some() { 6 } else { 3 });
        let work_ms = if self.outstanding.iter().all(|owner| cx.is_live(*owner)) { self.work_ms } else { 0 };
        let mut end_ms = cx.now.mono_ms + (PAXOS_PATIENCE_MS << doublings) + work_ms;
        // With a silent owner, two proposers that have preempted each other would both wait equally long, again and again.
        if !self.could_meet(job, |owner| !cx.liveness.is_unresponsive(owner), cx) {
            end_ms = end_ms.min(backoff_end_ms(job.failures, cx));
        }
        self.until_ms = self.until_ms.min(end_ms + self.trip_ms(cx));
        let retry_ms = cx.now.mono_ms + BATCH_ROUND_MS + self.work_ms;
        let (was_preempted, mut refusals) = match core::mem::replace(&mut self.state, VotesState::Pause) {
            VotesState::Missed { is_preempted, refusals } => (is_preempted, refusals),
            VotesState::Asking { request, .. } if matches!(miss, Miss::Refused(_)) => {
                (false, Some(Box::new(Refusals { request, owners: Members::new(), retry_ms })))
            }
            VotesState::Asking { .. } | VotesState::Pause => (false, None),
        };
        if let (Miss::Refused(owner), Some(refusals)) = (miss, &mut refusals) {
            refusals.owners.push(owner);
            refusals.retry_ms = retry_ms;
        }
        self.state = VotesState::Missed { is_preempted: was_preempted || miss == Miss::Preempted, refusals };
    }

    /// Sends the request again to the owners that have not answered. False: the round must be given up. `is_awaited`: clients wait for
    /// a proposal that may take effect.
    pub(super) fn repeat(&mut self, number: u64, job: &Job, is_awaited: bool, cx: &mut Context<'_>) -> bool {
        // An owner that has come back is asked in a new round.
        let is_asked = |owner: &MemberNumber| self.possible(cx).any(|it| it == *owner);
        let is_useful = self.can_meet(job, cx) && voters(job.slot, cx).iter().all(is_asked);
        let repeats = match &mut self.state {
            VotesState::Asking { repeats, .. } if is_useful && (is_awaited || *repeats < BATCH_REPEATS) => {
                *repeats = repeats.saturating_add(1);
                *repeats
            }
            _ => return false,
        };
        self.outstanding.clone().into_iter().for_each(|owner| self.ask_again(owner, (job.slot, number), cx));
        self.wait(job.failures.saturating_add(repeats), cx);
        true
    }

    /// Sends the request again to another owner, unless it has answered.
    pub(super) fn ask_again(&mut self, owner: MemberNumber, round: RoundId, cx: &mut Context<'_>) {
        if let VotesState::Asking { request, .. } = &self.state
            && owner != cx.config.me
            && self.outstanding.contains(&owner)
        {
            send(&[owner], round, request.clone(), cx);
            self.is_resent = true;
        }
    }

    /// Asks the owners again that have refused, if that is due. The wait for the others grows to seconds, and their disks may hang.
    /// A new round would lose the vote of an owner that is only slow.
    pub(super) fn retry_refusals(&mut self, round: RoundId, cx: &mut Context<'_>) {
        let VotesState::Missed { refusals: Some(refusals), .. } = &mut self.state else { return };
        if refusals.retry_ms <= cx.now.mono_ms {
            let live: Members = refusals.owners.iter().copied().filter(|owner| cx.is_live(*owner)).collect();
            refusals.owners.retain(|owner| !live.contains(owner));
            send(&live, round, refusals.request.clone(), cx);
            self.outstanding.extend(live);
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

    /// Whether the answers so far meet a level.
    pub(super) fn meet(&self, slot: Slot, level: Level, cx: &Context<'_>) -> bool {
        cx.tally(slot, level, self.counted.iter().copied()) >= cx.needed(slot, level.need)
    }

    /// Whether the level is met if all outstanding answers count.
    pub(super) fn can_meet(&self, job: &Job, cx: &Context<'_>) -> bool {
        self.could_meet(job, |_| true, cx)
    }

    /// The same if only these owners answer.
    fn could_meet(
        &self,
        job: &Job,
        answers: impl Fn(MemberNumber) -> bool + Clone,
        cx: &Context<'_>,
    ) -> bool {
        let possible = self.possible(cx).filter(move |owner| answers(*owner));
        cx.tally(job.slot, job.level, possible) >= cx.needed(job.slot, job.level.need)
    }

    /// Whether the round depends on an owner that is known to be slow, and a new round may not. An owner whose disk hangs answers pings,
    /// and the wait for a slow owner grows to seconds.
    pub(super) fn awaits_unfit_owner(&self, job: &Job, cx: &Context<'_>) -> bool {
        if cx.now.mono_ms < self.began_ms + BATCH_ROUND_MS + self.work_ms + self.trip_ms(cx) {
            return false;
        }
        let new_round_has_other_votes = match self.state {
            VotesState::Pause => false,
            VotesState::Asking { voter_count, .. } => {
                voter_count.is_some_and(|count| voters(job.slot, cx).len() > usize::from(count))
            }
            VotesState::Missed { is_preempted, .. } => is_preempted,
        };
        let keeps_up = |owner| self.counted.contains(&owner) || !cx.is_unfit(owner);
        new_round_has_other_votes && !self.could_meet(job, keeps_up, cx)
    }

    /// The owners whose answers count or still may. For an attached batch this server votes last.
    fn possible(&self, cx: &Context<'_>) -> impl Iterator<Item = MemberNumber> + Clone {
        let is_attached = matches!(
            self.state,
            VotesState::Asking { request: BatchRequest::Offer { question: Some(_), .. }, .. }
        );
        self.counted.iter().chain(&self.outstanding).copied().chain(is_attached.then_some(cx.config.me))
    }

    fn trip_ms(&self, cx: &Context<'_>) -> u64 {
        trip_ms(&self.outstanding, cx)
    }
}

fn trip_ms(members: &[MemberNumber], cx: &Context<'_>) -> u64 {
    members.iter().map(|member| cx.liveness.fastest_ms(*member)).max().unwrap_or(0)
}

/// When a back-off that begins now ends, in monotonic milliseconds.
pub(super) fn backoff_end_ms(failures: u8, cx: &Context<'_>) -> u64 {
    spread_backoff_end_ms(Slot::FIRST, failures, 4, cx)
}

/// The same for a back-off of up to so many steps, which differs between slots.
pub(super) fn spread_backoff_end_ms(slot: Slot, failures: u8, steps: usize, cx: &Context<'_>) -> u64 {
    let seed = u64::from(cx.config.me.0) << 48
        ^ u64::from(slot.number()) << 32
        ^ cx.now.mono_ms << 8
        ^ u64::from(failures);
    cx.now.mono_ms + PAXOS_BACKOFF_MS * (1 + Random::new(seed).below(steps) as u64)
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
