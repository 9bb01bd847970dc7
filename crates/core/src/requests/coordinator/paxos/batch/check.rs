//! The check of a run: a majority confirms its records, and promises if it writes (rule R50).

use super::{
    super::prepare::ballot_margin,
    BatchProposer,
    round::{Check, Job, Rerun, Round, RoundPhase},
    run::Run,
};
use crate::{
    base::ids::{Actor, MemberNumber},
    local::replica::Context,
    protocol::message::{BatchAnswer, BatchId, KeysQuestion, KeysReport, Purpose, StampedRecord, Watermarks},
    protocol::{request::Acks, task::Task},
    records::slot::Slot,
};
use alloc::{boxed::Box, sync::Arc, vec};

impl BatchProposer<'_> {
    /// What the owners are asked about a run.
    pub(super) fn question(
        &mut self,
        job: &Job,
        run: &Run,
        predecessor: Option<BatchId>,
        cx: &Context<'_>,
    ) -> Arc<KeysQuestion> {
        if !run.writes() {
            return run.question(Purpose::Read, cx);
        }
        let actor = Actor::decider(cx.layout.epoch());
        let decided = run.records().map(|(_, record)| record.seen.top(actor)).max().unwrap_or(0);
        let above = decided.max(job.preempted.saturating_add(ballot_margin(job.failures)));
        run.question(Purpose::prepare(self.paxos.next_ballot(above, cx), predecessor), cx)
    }

    /// Counts an answer to a check.
    pub(super) fn check_answered(
        &mut self,
        mut round: Round,
        mut check: Check,
        from: MemberNumber,
        answer: BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        let is_confirmed = if let BatchAnswer::Report(report) = &answer {
            if report.held.is_some() {
                check.rerun = Rerun::AfterBackoff;
            }
            confirms(round.job.slot, &check.question, from, report, cx)
        } else {
            if answer == BatchAnswer::Refused {
                check.rerun = Rerun::AfterBackoff;
            }
            false
        };
        if is_confirmed {
            round.votes.counted.push(from);
        } else if !round.votes.may_succeed(&round.job, cx) {
            return self.check_failed(round.job, check.rerun, cx);
        }
        let is_complete = is_confirmed && (check.attaches || round.has_quorum(cx));
        if !is_complete {
            self.wait_in(round, RoundPhase::Check(check));
        } else if let Some(ballot) = check.question.purpose.ballot() {
            self.propose(round, check, ballot, cx);
        } else {
            self.answer(check.run.results, &Acks::new(), cx);
            self.end_job(round.job, cx);
        }
    }
}

/// Whether an owner has the proposer's records and holds no proposal (rule R50). Records that differ are repaired in both directions.
pub(super) fn confirms(
    slot: Slot,
    question: &KeysQuestion,
    from: MemberNumber,
    report: &KeysReport,
    cx: &mut Context<'_>,
) -> bool {
    let (stamp, bug) = (report.stamp, cx.config.bug);
    if stamp.epoch != cx.layout.epoch() || !cx.incarnations.accept(stamp.sender, stamp.incarnation) {
        return false;
    }
    cx.raise_watermarks(slot, Watermarks { fence: stamp.fence, watermark: stamp.watermark });
    if from == cx.config.me {
        return report.confirms(question, bug);
    }
    for (key, record) in &report.records {
        if !record.is_empty() {
            let theirs = vec![StampedRecord { stamp, record: record.clone() }];
            cx.look_up(slot, key.clone(), Task::ReadRepair(None, theirs));
        }
        cx.look_up(slot, key.clone(), Task::SendOwnRecord(from, Box::new(record.clone())));
    }
    report.confirms(question, bug)
}
