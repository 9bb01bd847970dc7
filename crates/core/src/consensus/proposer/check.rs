//! The check of a run: a majority confirms its records, and promises if it writes (rule R50).

use super::{
    Proposer,
    ballots::ballot_margin,
    job::{Job, JobKind},
    round::{Check, Rerun, Round, RoundPhase},
    votes::Miss,
};
use crate::{
    base::ids::{Actor, MemberNumber},
    bug::Bug,
    consensus::acceptor::join_all,
    consensus::run::{Run, RunMode},
    local::replica::Context,
    local::replica::proposals::loaded::SlotVersion,
    protocol::message::{BatchAnswer, BatchId, KeysQuestion, KeysReport, Purpose, StampedRecord, Watermarks},
    protocol::request::Acks,
    protocol::task::Task,
    records::slot::Slot,
};
use alloc::{boxed::Box, sync::Arc, vec, vec::Vec};
use bytes::Bytes;

impl Proposer<'_> {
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
        run.question(Purpose::prepare(self.paxos.ballots.next(above, cx), predecessor), cx)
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
        let is_confirmed = match &answer {
            BatchAnswer::Report(report) => {
                if report.held.is_some() {
                    check.rerun = Rerun::AfterBackoff;
                }
                self.note_differences(round.job.slot, report);
                confirms(round.job.slot, &check.question, from, report, cx) || check.tolerates(report, cx)
            }
            BatchAnswer::Refused => {
                check.rerun = Rerun::AfterBackoff;
                false
            }
            _ => false,
        };
        if is_confirmed {
            round.votes.count(from);
        } else {
            round.votes.miss(Miss::of(&answer), &round.job, cx);
            if !round.votes.can_meet(&round.job, cx) {
                return self.check_failed(round.job, check.rerun, cx);
            }
        }
        let is_complete = is_confirmed && (check.attaches || round.has_quorum(cx));
        if !is_complete {
            self.wait_in(round, RoundPhase::Check(check));
        } else if let Some(ballot) = check.question.purpose.ballot() {
            match self.catch_up(&round.job, check, cx) {
                Some(check) => self.propose(round, check, ballot, cx),
                None => self.check_failed(round.job, Rerun::Now, cx),
            }
        } else {
            self.answer(check.run.results, &Acks::new(), cx);
            self.end_job(round.job, cx);
        }
    }

    /// A majority has promised. If plain writes have changed the only key of the run, its requests run again, on a record that has all
    /// that the majority has reported (rule R37). `None`: that run needs a check of its own.
    fn catch_up(&mut self, job: &Job, check: Check, cx: &mut Context<'_>) -> Option<Check> {
        let slot = job.slot;
        let is_same = check.differing.is_empty() && check.run.version == SlotVersion::of(slot, cx);
        let Some((key, before)) = check.run.only_record().filter(|_| !is_same && !check.attaches) else {
            return Some(check);
        };
        join_all(slot, &check.differing, cx).ok().filter(|is_joined| *is_joined)?;
        let mut run = match job.kind {
            JobKind::Seal => Run::seal(slot, key, cx)?,
            _ => {
                // A request that arrived after the question may have to see a write that the owners have stored since.
                let ops = match cx.config.bug.is(Bug::LateChangesAnswered) {
                    true => self.queue(slot).requests().collect(),
                    false => Vec::from_iter(check.run.results.iter().map(|(op, _)| *op)),
                };
                let mode = if self.paxos.large.has(*ops.first()?) { RunMode::Large } else { RunMode::Small };
                let requests = ops.iter().map_while(|op| Some((*op, self.operations.get(*op)?)));
                Run::new(slot, cx).extend(requests, mode, cx).ok()?.finish(cx.config.bug)
            }
        };
        let is_same_key = run
            .only_record()
            .is_some_and(|(own, record)| own == key && record.last_decided() == before.last_decided());
        // What the requests have read may be at one owner only. The proposal brings it to a majority.
        if !run.writes() {
            run.pin();
        }
        let question = run.question(check.question.purpose, cx);
        let is_valid = is_same_key && question.watermarks.watermark == check.question.watermarks.watermark;
        is_valid.then(|| Check { run, question, differing: Vec::new(), ..check })
    }
}

impl Check {
    /// Whether a promise counts although the owner has another record, which is then noted. That is so for a run of one key, if both have
    /// the same last decision. Otherwise a steady stream of plain writes would starve the run (rule R37).
    fn tolerates(&mut self, report: &KeysReport, cx: &mut Context<'_>) -> bool {
        let (Some((_, own)), stamp) = (self.run.only_record(), report.stamp) else { return false };
        let counts = !self.attaches
            && self.question.purpose.ballot().is_some()
            && stamp.epoch == cx.layout.epoch()
            && cx.incarnations.accept(stamp.sender, stamp.incarnation)
            && stamp.watermark == self.question.watermarks.watermark
            && report.held.is_none()
            && (report.decided == own.last_decided() || cx.config.bug.is(Bug::OtherDecisionTolerated));
        if counts {
            let stamped = |(key, record): &(Bytes, Bytes)| {
                (key.clone(), StampedRecord { stamp, record: record.clone() })
            };
            self.differing.extend(report.records.iter().map(stamped));
        }
        counts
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
