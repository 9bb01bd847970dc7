//! Settles a proposal without a known decision: proposes it again, or drops it if it is overtaken (rule R53).
//!
//! An owner does that for a proposal that it has held for too long. A proposer does it at once for its own batch, to learn what has become
//! of the requests.

use super::{
    Proposer,
    ballots::{ballot_margin, prepared_number},
    job::{Clients, Job, JobKind},
    round::{Attachment, Commit, Fetch, Inquiry, Round, RoundPhase, SettleStep},
    votes::{Miss, Votes},
};
use crate::{
    base::ids::{Actor, Dot, MemberNumber},
    bug::Bug,
    consensus::acceptor::join_all,
    limits::BATCH_SETTLE_TRIES,
    local::replica::Context,
    local::replica::proposals::held::Unsettled,
    local::replica::proposals::loaded::{NotLoaded, load},
    local::replica::proposals::released::NOBODY,
    local::replica::proposals::settlers::Settlers,
    protocol::message::{
        Batch, BatchAnswer, BatchFate, BatchId, BatchRequest, KeysQuestion, KeysReport, Purpose,
        StampedRecord, Watermarks,
    },
    protocol::request::{Acks, Level},
    protocol::task::Task,
    records::key::StoredKey,
    records::slot::Slot,
    records::tree::is_collectable,
    records::version::Write,
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

impl RoundPhase {
    /// Whether the round is to decide a later proposal.
    fn settles_above(&self, dot: Dot) -> bool {
        let own = match self {
            RoundPhase::Accept(batch) => batch.writes[0].dot,
            RoundPhase::Backoff(subject)
            | RoundPhase::Inquiry(Inquiry { step: SettleStep::Prepare { subject, .. }, .. }) => {
                subject.name().dot
            }
            _ => return false,
        };
        own > dot
    }
}

impl Proposer<'_> {
    /// Settles a proposal that this owner has held for too long, unless this server is working on it.
    pub(super) fn settle_held(&mut self, slot: Slot, subject: Unsettled, cx: &mut Context<'_>) {
        // This owner could not store the result, so it would preempt the proposer at each of its turns.
        if cx.is_disk_hanging() {
            return;
        }
        let origin = subject.0.origin;
        let is_about = |_: &Round, phase: &RoundPhase| {
            let other = match phase {
                RoundPhase::Check(_)
                | RoundPhase::LateVote(_)
                | RoundPhase::Commit(Commit { is_released: true, .. }) => return false,
                RoundPhase::Accept(batch)
                | RoundPhase::Attached(Attachment { batch, .. })
                | RoundPhase::Commit(Commit { batch, .. }) => batch.origin,
                RoundPhase::Backoff(other) => other.0.origin,
                RoundPhase::Inquiry(inquiry) => inquiry.step.subject().0.origin,
                RoundPhase::Join { fetch, .. } => fetch.subject.0.origin,
            };
            other == origin
        };
        if self.select_in(slot, is_about).is_empty() && is_to_settle(slot, &subject, cx) {
            self.settle(Job::without_clients(slot, JobKind::Recovery), subject, cx);
        }
    }

    /// A round has failed. The proposal is settled after a pause, if anybody still waits for that.
    pub(super) fn settle_later(&mut self, mut job: Job, subject: Unsettled, cx: &mut Context<'_>) {
        job.failures = job.failures.saturating_add(1);
        if job.kind == JobKind::HeadOfQueue {
            self.queue(job.slot).chain.note_failure();
        }
        if cx.config.bug.is(Bug::BatchOutcomeGuessed)
            && let Some(clients) = job.clients.take()
        {
            self.requeue(job.slot, &clients.results, cx);
        }
        // Two owners that keep preempting each other would never finish, so the one without clients waits for its next turn.
        let tries = if job.preempted > 0 { 1 } else { BATCH_SETTLE_TRIES };
        if !self.has_clients(&job) && job.failures > tries {
            return self.end_job(job, cx);
        }
        self.back_off(job, subject, cx);
    }

    fn back_off(&mut self, job: Job, subject: Unsettled, cx: &mut Context<'_>) {
        let votes = Votes::back_off(job.failures, cx);
        self.wait_in(Round { number: cx.next_request_id(), job, votes }, RoundPhase::Backoff(subject));
    }

    /// Asks for promises on exactly the keys of a proposal.
    pub(super) fn settle(&mut self, job: Job, subject: Unsettled, cx: &mut Context<'_>) {
        let subject = match subject.as_held(job.slot, cx) {
            Some(held) => held,
            None if self.has_clients(&job) => subject,
            None => return self.end_job(job, cx),
        };
        let tail =
            if job.kind == JobKind::HeadOfQueue { self.queue(job.slot).chain.tail().cloned() } else { None };
        if let Some(predecessor) = tail.or_else(|| subject.unreleased_predecessor(job.slot, cx))
            && !cx.config.bug.is(Bug::SuccessorSettledFirst)
        {
            return self.release_first(job, subject, predecessor, cx);
        }
        // The outcome may depend on the decision of a later proposal, such as a seal. A new ballot would preempt that decision.
        // A job without clients has a bounded number of tries.
        let is_above = |round: &Round, phase: &RoundPhase| {
            phase.settles_above(subject.0.dot()) && !self.has_clients(&round.job)
        };
        if self.has_clients(&job) && !self.select_in(job.slot, is_above).is_empty() {
            return self.back_off(job, subject, cx);
        }
        if job.preempted > 0 && Settlers::active(job.slot, cx).any(|it| it != cx.config.me) {
            return self.back_off(job, subject, cx);
        }
        // A preempted job without clients has one try left, and a request that the proposal blocks keeps raising the ballots meanwhile.
        let is_last_try =
            job.preempted > 0 && !self.has_clients(&job) && !cx.config.bug.is(Bug::SettleOutbid);
        let margin = ballot_margin(if is_last_try { u8::MAX } else { job.failures });
        let above = job.preempted.max(subject.name().dot.counter).saturating_add(margin);
        let ballot = self.paxos.ballots.next(above, cx);
        let request = question(job.slot, Purpose::Settle { ballot }, subject.keys(), cx);
        let step = SettleStep::Prepare { subject, ballot };
        self.begin_round(job, RoundPhase::Inquiry(Inquiry { step, reports: Vec::new() }), request, cx);
    }

    /// Commits a predecessor. `subject` is settled after the release (rule R73).
    fn release_first(&mut self, job: Job, subject: Unsettled, predecessor: Arc<Batch>, cx: &mut Context<'_>) {
        let commits = |round: &Round, phase: &RoundPhase| {
            round.job.kind == JobKind::Predecessor
                && matches!(phase, RoundPhase::Commit(it) if it.batch.origin == predecessor.origin && !it.is_released)
        };
        if self.select_in(job.slot, commits).is_empty() {
            self.commit_decided(Job::without_clients(job.slot, JobKind::Predecessor), predecessor, cx);
        }
        // The release ends this pause. Without clients the job ends here, and the release begins a new one.
        if self.has_clients(&job) { self.back_off(job, subject, cx) } else { self.end_job(job, cx) }
    }

    /// A majority has entered a predecessor: settles its successor.
    pub(super) fn predecessor_released(&mut self, slot: Slot, origin: BatchId, cx: &mut Context<'_>) {
        self.paxos.queues.entry(slot).and_modify(|queue| queue.chain.forget(origin));
        // This server's own release waits for its disk. Without the pause, the predecessor would be committed again and again meanwhile.
        if Unsettled::is_paired(slot, origin, cx) {
            return;
        }
        for id in self.select_in(
            slot,
            |_, phase| matches!(phase, RoundPhase::Backoff(Unsettled(it)) if it.predecessor == Some(origin)),
        ) {
            self.round_overdue(id, cx);
        }
        if let Some(successor) = Unsettled::freed_by(slot, origin, cx) {
            self.settle_held(slot, successor, cx);
        }
    }

    /// Counts an answer to the prepare or to the fetch.
    pub(super) fn report_arrived(
        &mut self,
        mut round: Round,
        mut inquiry: Inquiry,
        from: MemberNumber,
        answer: BatchAnswer,
        cx: &mut Context<'_>,
    ) {
        let (slot, me) = (round.job.slot, cx.config.me);
        match answer {
            BatchAnswer::ReportInChain { predecessor, .. }
                if inquiry.step.subject().0.origin == predecessor =>
            {
                return match inquiry.step.subject().clone() {
                    Unsettled(batch) if batch.dot() == predecessor.dot => {
                        self.release_first(round.job, Unsettled(Arc::clone(&batch)), batch, cx)
                    }
                    subject => self.settle_later(round.job, subject, cx),
                };
            }
            BatchAnswer::Report(report) | BatchAnswer::ReportInChain { report, .. }
                if report.stamp.epoch == cx.layout.epoch()
                    && cx.incarnations.accept(report.stamp.sender, report.stamp.incarnation) =>
            {
                if cx.holds(slot) {
                    let (fence, watermark) = (report.stamp.fence, report.stamp.watermark);
                    cx.raise_watermarks(slot, Watermarks { fence, watermark });
                }
                if from != me || !cx.acceptor().is_barred(slot) {
                    round.votes.count(from);
                }
                inquiry.reports.push(report);
            }
            // This owner's records may be the only ones that still show a later decision.
            _ if from == me => return self.settle_later(round.job, inquiry.step.subject().clone(), cx),
            answer => {
                let is_prepare = matches!(inquiry.step, SettleStep::Prepare { .. });
                let miss = if is_prepare { Miss::of_vote(&answer, from, cx) } else { Miss::of(&answer) };
                round.votes.miss(miss, &round.job, cx);
                if !round.votes.can_meet(&round.job, cx) {
                    return self.settle_later(round.job, inquiry.step.subject().clone(), cx);
                }
            }
        }
        self.evaluate_reports(round, inquiry, cx);
    }

    /// Ends a prepare or a fetch that has enough answers.
    pub(super) fn evaluate_reports(&mut self, round: Round, inquiry: Inquiry, cx: &mut Context<'_>) {
        let Round { job, votes, .. } = &round;
        let lacks_fate = matches!(inquiry.step, SettleStep::Fetch(_))
            && job
                .clients
                .as_ref()
                .is_some_and(|clients| fate(clients, &inquiry.reports) == BatchFate::Forgotten);
        // This owner holds the batch while it waits, which blocks every other proposer of the slot.
        let may_report = |owner: &MemberNumber| cx.is_live(*owner) && !cx.liveness.is_unresponsive(*owner);
        if !round.has_quorum(cx)
            || votes.outstanding.contains(&cx.config.me)
            || lacks_fate && votes.outstanding.iter().any(may_report) && self.has_clients(job)
        {
            return self.wait_in(round, RoundPhase::Inquiry(inquiry));
        }
        match inquiry.step {
            SettleStep::Prepare { subject, ballot } => {
                self.promised(round.job, subject, ballot, inquiry.reports, cx)
            }
            SettleStep::Fetch(fetch) => self.fetched(round.job, fetch, inquiry.reports, cx),
        }
    }

    /// A majority has promised: takes the highest proposal among this server's and the reported ones.
    fn promised(
        &mut self,
        mut job: Job,
        subject: Unsettled,
        ballot: u64,
        reports: Vec<KeysReport>,
        cx: &mut Context<'_>,
    ) {
        let (slot, own, bug) = (job.slot, subject.name(), cx.config.bug);
        if !self.has_clients(&job) && subject.as_held(slot, cx).is_none() {
            // A slow proposer has finished meanwhile. To propose its batch again would only hold up the next one.
            return self.end_job(job, cx);
        }
        let considered = if bug.is(Bug::LowerBatchAdopted) { &[] } else { &reports[..] };
        let reported = considered.iter().filter_map(|report| report.held);
        let highest = reported.clone().fold(own, Ord::max);
        // A busy rival always has a proposal above the latest decision. That must not keep this one's outcome unknown.
        let latest = reported.filter(|it| it.origin == own.origin).fold(own, Ord::max);
        let decided = reports.iter().filter_map(|report| report.decided).max();
        let is_obsolete = decided > Some(latest.dot) && !bug.is(Bug::ObsoleteBatchAdopted);
        if is_obsolete || highest.origin != own.origin {
            let fetch = Fetch { subject, done: 0, is_obsolete, reported: records_of(&reports, slot) };
            return match job.clients {
                None if bug.is(Bug::DroppedWithoutFetch) => self.dropped(job, fetch.subject, cx),
                None if bug.is(Bug::FetchFromPromises) => self.fetched(job, fetch, reports, cx),
                _ => self.fetch(job, fetch, cx),
            };
        }
        if yields_to(&subject, latest.dot, cx) {
            return self.end_job(job, cx);
        }
        let batch = &subject.0;
        let holds = |report: &KeysReport| report.held.is_some_and(|it| it.origin == own.origin);
        // Only an owner that holds the batch has kept GC from removing what the batch did not know.
        let is_held_here = subject.is_held(slot, cx);
        let safe = reports.iter().filter(|report| is_held_here || holds(report));
        let watermark = safe.map(|report| report.stamp.watermark).fold(batch.watermark, Hlc::max);
        if let Some(clients) = &mut job.clients {
            // Owners refuse a batch below their watermark, however often it is proposed.
            let is_outdated = reports.iter().any(|report| report.stamp.watermark > watermark);
            clients.is_unchecked = (clients.is_unchecked || is_outdated) && !reports.iter().any(holds);
        }
        if job.is_unchecked() && !bug.is(Bug::UncheckedBatchAdopted) {
            return self.rule_out(job, batch, cx);
        }
        let has_base = bug.is(Bug::BaseNotSpread) || spread_base(slot, batch, &reports, cx);
        let Some(clock) = cx.clock.mint(cx.now).filter(|_| has_base) else {
            return self.settle_later(job, subject, cx);
        };
        // Some owners may enter an earlier repeat too. If that had a later time, their records would differ for good.
        let floor = |report: &KeysReport| report.held.map_or(Hlc::ZERO, |it| it.time).max(report.stamp.fence);
        let fence = reports.iter().map(floor).fold(cx.slot_meta(slot).time_floor, Hlc::max);
        let batch =
            Arc::new(renumbered(batch, prepared_number(ballot), clock.max(fence.next()), watermark, cx));
        self.begin_round(job, RoundPhase::Accept(Arc::clone(&batch)), BatchRequest::Accept(batch), cx);
    }

    /// Asks for the next records of an overtaken proposal. The answers to the promise are too early for that: a majority may have got the
    /// writes since.
    fn fetch(&mut self, job: Job, fetch: Fetch, cx: &mut Context<'_>) {
        let (origin, keys) = (fetch.subject.name().origin, fetch.subject.keys().split_off(fetch.done));
        let request = question(job.slot, Purpose::Fetch { origin }, keys, cx);
        self.begin_round(
            job,
            RoundPhase::Inquiry(Inquiry { step: SettleStep::Fetch(fetch), reports: Vec::new() }),
            request,
            cx,
        );
    }

    /// A majority has sent records, and has said whether it has committed the batch.
    fn fetched(&mut self, mut job: Job, mut fetch: Fetch, reports: Vec<KeysReport>, cx: &mut Context<'_>) {
        if let Some(clients) = job.clients.take() {
            let needed = |level: Level| cx.needed(job.slot, level.need);
            let is_majority = !job.level.need.is_by_dc() && needed(job.level) <= needed(Level::MAJORITY);
            let may_still_report = |owner: &MemberNumber| {
                cx.is_live(*owner) && !reports.iter().any(|it| it.stamp.sender == *owner)
            };
            match fate(&clients, &reports) {
                // An overtaken batch that was decided is in the records of a majority. A higher level may not be met.
                BatchFate::Committed if is_majority => self.answer(clients.results, &Acks::new(), cx),
                BatchFate::NotCommitted if fetch.is_obsolete => self.requeue(job.slot, &clients.results, cx),
                // No live owner can say more, and the queue of the slot waits for these requests.
                _ if fetch.is_obsolete && !cx.counted_owners(job.slot).iter().any(may_still_report) => {
                    clients.report_lost_messages(cx);
                    for (op, _) in clients.results {
                        if let Some(outcome) = self.operations.get(op).map(|it| it.unknown(0)) {
                            self.end_request(op, outcome, cx);
                        }
                    }
                }
                _ => job.clients = Some(clients),
            }
        }
        if !fetch.subject.is_held(job.slot, cx) {
            return self.dropped(job, fetch.subject, cx);
        }
        fetch.done += reports.iter().map(|report| report.covered as usize).min().unwrap_or(0);
        let records = [core::mem::take(&mut fetch.reported), records_of(&reports, job.slot)].concat();
        self.join(job, fetch, records, cx);
    }

    /// Joins fetched records. After the last ones the proposal is dropped.
    pub(super) fn join(
        &mut self,
        job: Job,
        fetch: Fetch,
        records: Vec<(Bytes, StampedRecord)>,
        cx: &mut Context<'_>,
    ) {
        match join_all(job.slot, &records, cx) {
            Ok(true) if fetch.done < fetch.subject.keys().len() => self.fetch(job, fetch, cx),
            Ok(true) => self.dropped(job, fetch.subject, cx),
            Err(NotLoaded::Pending) => {
                let votes = Votes::pause(job.failures, cx);
                self.wait_in(
                    Round { number: cx.next_request_id(), job, votes },
                    RoundPhase::Join { fetch, records },
                );
            }
            Ok(false) | Err(NotLoaded::Failed(_)) => self.settle_later(job, fetch.subject, cx),
        }
    }

    /// Drops an overtaken proposal. Another owner may still hold it, so its proposer goes on until it knows the outcome.
    fn dropped(&mut self, job: Job, subject: Unsettled, cx: &mut Context<'_>) {
        subject.drop_held(job.slot, cx);
        if !self.has_clients(&job) {
            return self.end_job(job, cx);
        }
        // The outcome may depend on a proposal that this owner holds, such as its own seal. That must not wait for its turn.
        if let Some(other) = Unsettled::of_key(job.slot, &subject.0.writes[0].key, cx) {
            self.settle_held(job.slot, other, cx);
        }
        self.settle_later(job, subject, cx)
    }
}

/// Whether all owners that have promised have the decision from which a batch was computed. The others get this server's record. Only an
/// attached batch of one key can be ahead of a majority, and an owner that held it without its base could not report that (rule R122).
fn spread_base(slot: Slot, batch: &Batch, reports: &[KeysReport], cx: &mut Context<'_>) -> bool {
    if batch.key_count() > 1 || batch.dot() != batch.origin.dot {
        return true;
    }
    let key = &batch.writes[0].key;
    let Ok(own) = load(slot, key, cx) else { return false };
    let lacks = |it: &&KeysReport| {
        it.decided < own.record.last_decided() && !is_collectable(&own.record, it.stamp.watermark)
    };
    let lacking = Vec::from_iter(
        reports.iter().filter(lacks).map(|it| it.stamp.sender).filter(|it| *it != cx.config.me),
    );
    lacking
        .iter()
        .for_each(|owner| cx.look_up(slot, key.clone(), Task::SendOwnRecord(*owner, Box::default())));
    lacking.is_empty()
}

/// The records in reports, each with its stamp.
fn records_of(reports: &[KeysReport], slot: Slot) -> Vec<(Bytes, StampedRecord)> {
    let records = reports.iter().flat_map(|KeysReport { stamp, records, .. }| {
        records
            .iter()
            .map(|(key, record)| (key.clone(), StampedRecord { stamp: *stamp, record: record.clone() }))
    });
    records.filter(|(key, _)| Slot::of(key) == slot).collect()
}

/// A question without digests, so that all records count as differing.
fn question(slot: Slot, purpose: Purpose, keys: Vec<Bytes>, cx: &Context<'_>) -> BatchRequest {
    let watermarks = if cx.holds(slot) { cx.watermarks(slot) } else { Watermarks::default() };
    let keys = keys.into_iter().map(|key| (key, 0)).collect();
    BatchRequest::Ask(Arc::new(KeysQuestion { purpose, watermarks, keys }))
}

/// What the reports of a fetch say together. A batch is released only when a majority of some layout has committed it, so it was not
/// released if a majority of each layout has not. For Joint the new owners are enough: after a move, the old ones are not asked.
fn fate(clients: &Clients, reports: &[KeysReport]) -> BatchFate {
    let has_reported =
        |owner: &MemberNumber, fate| reports.iter().any(|it| it.stamp.sender == *owner && it.fate == fate);
    let majority_denies = |owners: &crate::protocol::task::Members| {
        2 * owners.iter().filter(|owner| has_reported(owner, BatchFate::NotCommitted)).count() > owners.len()
    };
    if reports.iter().any(|report| report.fate == BatchFate::Committed) {
        BatchFate::Committed
    } else if clients.owners.iter().all(|needed| needed.iter().any(majority_denies)) {
        BatchFate::NotCommitted
    } else {
        BatchFate::Forgotten
    }
}

/// The same writes under a new number, with a time of at least `earliest`.
fn renumbered(batch: &Batch, number: u64, earliest: Hlc, watermark: Hlc, cx: &Context<'_>) -> Batch {
    let (epoch, time) = (cx.layout.epoch(), earliest.max(batch.writes[0].time.next()));
    let dot = Dot { actor: Actor::decider(epoch), counter: number };
    let again = |write: &Arc<Write>| {
        let lo = (write.ctx.top(dot.actor) + 1).min(number);
        // Clients may have read the value under its first dot (rule R68). They have no contexts for pages, nor in a namespace.
        let has_contexts = StoredKey::parse(&write.key).database().is_some_and(|it| it.namespace().is_none());
        let names_origin = has_contexts && !cx.config.bug.is(Bug::OriginNotNamed);
        let retries = if names_origin { write.retries_of_repeat() } else { None };
        let retries = retries.or_else(|| write.retries.clone());
        Arc::new(Write { dot, lo, time, epoch, retries, ..Write::clone(write) })
    };
    let (origin, reads) = (batch.origin, batch.reads.clone());
    Batch { origin, predecessor: None, watermark, reads, writes: batch.writes.iter().map(again).collect() }
}

/// For a proposal that an earlier release has stored: whether another owner's with this dot has other content, and takes precedence.
fn yields_to(subject: &Unsettled, latest: Dot, cx: &Context<'_>) -> bool {
    subject.0.origin.proposer == NOBODY
        && latest > subject.0.dot()
        && !cx.config.bug.is(Bug::LowerProposalAdopted)
}

/// Whether a proposal may be settled now. One of an earlier release that a delete has beaten is dropped instead, if other owners may have collected that delete:
/// those releases kept only the holder from collecting it.
fn is_to_settle(slot: Slot, subject: &Unsettled, cx: &mut Context<'_>) -> bool {
    let write = &subject.0.writes[0];
    if subject.0.origin.proposer != NOBODY {
        return true;
    }
    let Ok(own) = load(slot, &write.key, cx) else { return false };
    let is_void =
        own.record.mark > Some(write.rank()) && is_collectable(&own.record, cx.watermarks(slot).watermark);
    if is_void {
        subject.drop_held(slot, cx);
    }
    !is_void
}
