//! Batches that are attached to their prepare (rule R57).
//!
//! With three owners, this server and any other owner are a majority. So an owner that has this server's records completes the check, and
//! accepts at once. Until then the batch is *unchecked*: this server neither votes for it nor proposes it again.

use super::{
    super::attach::{SECOND_OWNER_MS, may_attach},
    BatchProposer,
    queue::confirms,
    round::{Attachment, Job, Round, RoundPhase, Votes, send},
    run::Run,
    sweep::usual_proposer,
};
use crate::{
    gossip::ProtocolLevel,
    ids::MemberNumber,
    message::{Batch, BatchAnswer, BatchRequest},
    replica::{Context, batch::Unsettled},
    request::Level,
    slot::Slot,
    task::Members,
};
use alloc::sync::Arc;

impl BatchProposer<'_> {
    /// Whether the batch of a run is likely to be accepted without a prepare of its own.
    pub(super) fn may_attach(&self, job: &Job, run: &Run, cx: &Context<'_>) -> bool {
        let first = run.results.first().map(|(op, _)| *op).filter(|op| !self.paxos.batches.large.has(*op));
        job.failures == 0
            && run.key_count() <= cx.config.capacity.attached_keys
            && first.and_then(|op| self.operations.get(op)).is_some_and(|it| may_attach(it, cx))
            && cx.all_speak(ProtocolLevel::V9)
            && usual_proposer(job.slot, cx) == Some(cx.config.me)
            && cx.admits().is_ok()
            && !cx.liveness.has_full_peer(cx.now)
            // A new process could not say that it has never accepted the batch.
            && !cx.other_owners(job.slot).iter().any(|it| cx.liveness.may_have_restarted(*it, cx.now))
            // A slow owner might miss the deadline, and only a prepare finds that out without doubt.
            && cx.other_owners(job.slot).iter().any(|it| cx.is_live(*it) && !cx.is_slow(*it))
    }

    /// Counts an answer to an attached batch. Returns the round if it goes on.
    pub(super) fn attached_answered(
        &mut self,
        (number, mut round): (u64, Round),
        from: MemberNumber,
        answer: &BatchAnswer,
        cx: &mut Context<'_>,
    ) -> Option<Round> {
        let Round { job, phase: RoundPhase::Attached(attachment), votes } = &mut round else {
            unreachable!("the caller has checked the phase")
        };
        match answer {
            BatchAnswer::Stored => {
                votes.counted.push(from);
                job.clients.iter_mut().for_each(|clients| clients.is_unchecked = false);
            }
            // It may have accepted before its link broke.
            BatchAnswer::Refused => {}
            _ => attachment.may_hold.retain(|owner| *owner != from),
        }
        if let BatchAnswer::Report(report) = answer {
            confirms(job.slot, &attachment.question, from, report, cx);
        }
        match (votes.counted.len(), &votes.outstanding[..]) {
            (0, []) => self.round_failed(round, cx),
            (0, _) => {
                votes.may_succeed(job, cx);
                return Some(round);
            }
            // If both other owners accept, this server stores only the records.
            (1, [other]) if self.paxos.deferred_votes.may_wait(*other, cx) => {
                votes.until_ms = cx.now.mono_ms + SECOND_OWNER_MS + self.operations.queueing_ms();
                return Some(round);
            }
            (1, _) => return Some(vote_last(number, round, cx)),
            _ => self.decided(round, cx),
        }
        None
    }

    /// An attached batch has no majority.
    pub(super) fn attached_failed(&mut self, mut job: Job, attachment: Attachment, cx: &mut Context<'_>) {
        match job.clients.take_if(|_| attachment.may_hold.is_empty()) {
            Some(clients) => {
                self.set_proposed(job.slot, &clients.results, false, cx);
                self.check_failed(job, false, cx);
            }
            None => self.settle_later(job, Unsettled::Batch(attachment.batch), cx),
        }
    }

    /// No owner that answers holds an unchecked batch, but a silent one may. A seal of one of its keys overtakes the batch, so that
    /// the next attempt to settle it ends the doubt.
    pub(super) fn rule_out(&mut self, job: Job, batch: &Arc<Batch>, cx: &mut Context<'_>) {
        let (slot, subject) = (job.slot, Unsettled::Batch(Arc::clone(batch)));
        let Some(run) = cx.owns(slot).then(|| Run::seal(slot, &batch.writes[0].key, cx)).flatten() else {
            return self.settle_later(job, subject, cx);
        };
        let seal = Job { level: Level::MAJORITY, holds_queue: false, clients: None, ..job };
        let question = self.question(&seal, &run, cx);
        // The end of the seal's job cuts this pause short.
        let votes = Votes::expect(Members::new(), None, u8::MAX, cx);
        self.paxos
            .batches
            .rounds
            .insert(cx.next_request_id(), Round { job, phase: RoundPhase::Backoff(subject), votes });
        let request = BatchRequest::Ask(Arc::clone(&question));
        self.begin_round(
            seal,
            RoundPhase::Check { run, question, is_blocked: false, attaches: false },
            request,
            cx,
        );
    }

    /// A seal of the slot may have ended.
    pub(super) fn seal_ended(&mut self, slot: Slot) {
        for Round { job, phase, votes } in self.paxos.batches.rounds.values_mut() {
            if job.slot == slot && job.is_unchecked() && matches!(phase, RoundPhase::Backoff(_)) {
                votes.until_ms = 0;
            }
        }
    }
}

/// Another owner has accepted an attached batch: the round becomes an ordinary accept, with this server's vote.
pub(super) fn vote_last(number: u64, Round { job, phase, votes: old }: Round, cx: &mut Context<'_>) -> Round {
    let RoundPhase::Attached(Attachment { batch, .. }) = phase else {
        unreachable!("the caller has checked the phase")
    };
    let (me, request) = (cx.config.me, BatchRequest::Accept(Arc::clone(&batch)));
    send(&[me], (job.slot, number), request.clone(), cx);
    let mut votes =
        Votes::expect(old.outstanding.into_iter().chain([me]).collect(), Some(request), job.failures, cx);
    votes.counted = old.counted;
    Round { job, phase: RoundPhase::Accept(batch), votes }
}
