//! Routes what arises inside the shard: steps between state machines, records and pages that storage has read, and
//! answers that waited until the log was on disk.

use super::Machines;
use crate::{
    base::ids::Lsn,
    changes::transaction::AttemptId,
    consensus::{acceptor, duties::TransactionFinder, proposer::Proposer},
    local::hints::StoredHints,
    local::replica::DecisionWaiters,
    local::replica::Parked,
    local::replica::Trees,
    local::replica::proposals::loaded::loaded,
    local::replica::quota::Quotas,
    local::replica::{Context, Current, LookupResult, refusal},
    operations::Origin,
    protocol::message::{
        Asker, BatchAnswer, Body, Delivered, ReadVerdict, RepairVerdict, Terms, WriteVerdict,
    },
    protocol::outbox::Event,
    protocol::request::{Outcome, Rejected},
    protocol::task::{HintTask, Requester, Step, Task, Waiter},
    records::slot::Slot,
    records::storage::{LoadError, Page, Probe},
    requests::listed::{self, ListedDeletes},
};
use bytes::Bytes;

impl Machines {
    /// Delivers what the state machines ask of each other, until nothing is left.
    pub(super) fn settle(&mut self, cx: &mut Context<'_>) {
        while let Some(step) = cx.steps.pop_front() {
            match step {
                Step::LookUp(slot, key, task) => {
                    if is_withheld(slot, &task, cx) {
                        self.refuse_withheld(slot, task, cx);
                        continue;
                    }
                    if let Some(strict) = self.coordinator.reads().strictness_of_quorum_read(&task)
                        && DecisionWaiters::must_wait(slot, &key, strict, cx)
                    {
                        if let Err(task) = DecisionWaiters::push(slot, &key, task, strict, cx) {
                            self.refuse(slot, *task, LoadError::Io, cx);
                        }
                        continue;
                    }
                    let mut task = Some(task);
                    match (Parked::find(slot, &key, &mut task, cx), task) {
                        // The task waits for the disk.
                        (_, None) => {}
                        (Some((looked, probe)), Some(task)) => self.run(slot, key, task, looked, probe, cx),
                        // Too many tasks wait for the disk. The other server sends the write again.
                        (None, Some(Task::TakeWrite(from, op, terms, _))) => {
                            let verdict = terms.refusal(WriteVerdict::TooOld);
                            cx.send(from, Some(slot), 0, Body::WriteAck { op, verdict });
                        }
                        (None, Some(task)) => self.refuse(slot, task, LoadError::Io, cx),
                    }
                }
                Step::Joined(slot) => self.pulls.note_repair(slot, cx),
                Step::Expires(slot, key, end) => self.gc.note_expiry(slot, key, end, cx),
                Step::NearExpiry(ticket, read) => self.expiries.begin_sharded(ticket, *read, cx),
                Step::Collects(slot, collect) => self.gc.collect_candidates(slot, collect),
                Step::SetBack(slot, theirs) => self.rebuilds.note_set_back(slot, theirs),
                Step::Deliver(target) => self.hints.walk(target, cx),
                Step::List(question) => self.lister.asked(question, cx),
                Step::Listed(op, list) => self.coordinator.listings(cx).listed(op, cx.config.me, list, cx),
                Step::ReadDisputed(op, key, read) => {
                    self.coordinator.begin(Origin::Disputed(op, key), *read, cx)
                }
                Step::DisputedKeyRead(op, key, outcome) => {
                    self.coordinator.listings(cx).disputed_key_read(op, key, &outcome, cx)
                }
                Step::ReadPhaseEnded(op, outcome) => self.coordinator.read_phase_ended(op, &outcome, cx),
                Step::HotKeyRead(id, outcome) => self.coordinator.hot_key_read(id, &outcome, cx),
                Step::NextWrite(key) => self.coordinator.advance_line(&key, cx),
                Step::ReadInstead(op) => self.coordinator.read_instead(op, cx),
                Step::NextBatch(slot) => self.coordinator.proposer().advance(slot, cx),
                Step::SlotLoaded(slot) => self.coordinator.proposer().slot_loaded(slot, cx),
                Step::BatchAnswered(slot, round, answer) => {
                    self.coordinator.proposer().answered((slot, round), cx.config.me, *answer, cx)
                }
                Step::ReadAgain(ticket, read) => {
                    self.coordinator.begin_ordered(Origin::Client(ticket), read.slot(), *read, cx)
                }
                Step::ForwardRead(op) => self.coordinator.forward_read(op, cx),
                Step::AttemptEnded(key) => TransactionFinder::finish_if_due(key, cx),
                Step::Behind(slot) => self.comparer.slot_behind(slot, cx),
            }
        }
    }

    /// Rejects a task that must not run because this server's copy of the slot is incomplete.
    #[cold]
    fn refuse_withheld(&mut self, slot: Slot, task: Task, cx: &mut Context<'_>) {
        match task {
            Task::TakeWrite(from, op, Terms::Store, write) => {
                self.rebuilds.buffer_write(from, op, slot, write, cx)
            }
            Task::Mint(op) => self.coordinator.write_rejected(op, Rejected::NotReady, cx),
            other => self.refuse(slot, other, LoadError::Io, cx),
        }
    }

    /// Passes a task with its record to the state machine that requested the lookup.
    pub(super) fn run(
        &mut self,
        slot: Slot,
        key: Bytes,
        task: Task,
        looked: LookupResult,
        probe: Probe,
        cx: &mut Context<'_>,
    ) {
        if let Task::Hint(task) = task {
            return self.run_hint(slot.of_keys(), key, *task, looked, cx);
        }
        // The slot may have been damaged during the disk read.
        if is_withheld(slot, &task, cx) {
            return self.refuse_withheld(slot, task, cx);
        }
        if let (Task::Load(_), Ok(_)) = (&task, &looked) {
            return loaded(slot, key, looked, cx);
        }
        let current = match Current::new(looked, probe) {
            Ok(current) => current,
            Err(error) => return self.refuse(slot, task, error, cx),
        };
        if let Task::Mint(op) = task
            && let Some(holder) = AttemptId::holding(&current.record)
            && let Proposer { paxos, operations } = self.coordinator.proposer()
            && paxos.holds_back(op, holder, operations, cx)
        {
            if let Err(task) = DecisionWaiters::push(slot, &key, task, true, cx) {
                self.refuse(slot, *task, LoadError::Io, cx);
            }
            return;
        }
        self.run_with_record(slot, key, task, current, cx);
    }

    /// Runs a task whose record could be read.
    #[inline]
    fn run_with_record(
        &mut self,
        slot: Slot,
        key: Bytes,
        task: Task,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        match task {
            Task::Fetch(fetch) => self.fetches(fetch.0.asker).run(fetch.0, fetch.1, Ok(current), cx),
            Task::Serve(number) => self.pulls.looked_up(number, Some((key, current.encoded)), cx),
            Task::JoinBuffered(attempt, write) => {
                self.rebuilds.join_buffered(slot, attempt, &write, current, cx)
            }
            Task::Collect => self.gc.collect_record(slot, &key, &current, cx),
            Task::Mint(op) => self.coordinator.mint_write(op, slot, key, current, cx),
            Task::MintAsStandIn(op) => self.coordinator.mint_as_stand_in(op, slot, key, &current, cx),
            Task::Read(op) => {
                self.coordinator.reads().read_own(op, current.record, current.encoded, current.lsn, cx)
            }
            Task::ReadRepair(op, records) => {
                let has_batches = self.coordinator.paxos.has_queue(slot);
                self.coordinator.reads().repair_own(op, (slot, &key), &records, current, has_batches, cx)
            }
            Task::Explain(op) => {
                self.coordinator.listings(cx).explained(
                    op,
                    cx.config.me,
                    Some(current.record),
                    current.probe,
                    cx,
                );
            }
            Task::StoreOffered(op, write) => {
                self.coordinator.store_offered(op, slot, &write, Some(current), cx)
            }
            Task::TakeWrite(from, op, terms, write) => {
                cx.take_write((from, op, terms), slot, &write, current)
            }
            Task::AnswerRead(requester, digest, durable) => {
                cx.answer_read(requester, (slot, &key), digest, durable, current);
            }
            Task::TakeRepair(from, op, records) => cx.take_repair(from, op, (slot, &key), &records, current),
            Task::TakeHint(from, op, at, write) => {
                self.hints.take_hint((from, op, at), slot, &write, current, cx);
            }
            Task::AnswerProbe(Requester { from, op, .. }) => {
                let body = Body::ProbeAck { op, record: Some(current.encoded), probe: current.probe };
                cx.send(from, Some(slot), 0, body);
            }
            Task::DeletePlainly(op) => self.coordinator.delete_plainly(op, &current.record, cx),
            Task::SendOwnRecord(to, theirs) => {
                acceptor::send_own_record(to, (slot, key), &theirs, current, cx)
            }
            Task::DeleteListed(op, at, digest) => ListedDeletes::of(&mut self.coordinator).looked_up(
                (op, at, digest),
                Some((slot, key, current)),
                cx,
            ),
            Task::TakeTombstone(page, at) => listed::take_tombstone(page, at, current, cx),
            Task::Hint(_) | Task::Load(_) => unreachable!("handled above"),
        }
    }

    /// The record cannot or must not be read. Nothing is applied, and the task fails.
    pub(super) fn refuse(&mut self, slot: Slot, task: Task, error: LoadError, cx: &mut Context<'_>) {
        if error == LoadError::Damaged {
            cx.out.events.push(Event::Damaged);
            self.rebuilds.lookup_found_damage(slot, cx);
        }
        let (me, about) = (cx.config.me, Some(slot));
        match task {
            Task::Fetch(fetch) => self.fetches(fetch.0.asker).run(fetch.0, fetch.1, Err(error), cx),
            Task::Serve(number) => self.pulls.looked_up(number, None, cx),
            Task::JoinBuffered(attempt, _) => self.rebuilds.join_refused(slot, attempt, cx),
            Task::Mint(op) | Task::MintAsStandIn(op) => self.coordinator.write_rejected(op, error.into(), cx),
            Task::DeletePlainly(op) => self.coordinator.finish(op, Outcome::Rejected(error.into()), cx),
            Task::Read(op) => self.coordinator.reads().read_refused(op, me, error.into(), cx),
            Task::ReadRepair(Some(op), _) => {
                self.coordinator.reads().repair_answered(op, me, RepairVerdict::Refused, cx);
            }
            Task::Explain(op) => self.coordinator.listings(cx).explained(op, me, None, Probe::default(), cx),
            Task::StoreOffered(op, write) => self.coordinator.store_offered(op, slot, &write, None, cx),
            Task::TakeWrite(from, op, terms, _) => {
                cx.send(from, about, 0, Body::WriteAck { op, verdict: terms.refusal(WriteVerdict::Refused) });
            }
            Task::AnswerRead(Requester { from, op, .. }, ..) => {
                cx.send(from, about, 0, Body::ReadAck { op, verdict: ReadVerdict::Refused });
            }
            Task::TakeRepair(from, Some(op), _) => {
                cx.send(from, about, 0, Body::RepairAck { op, verdict: RepairVerdict::Refused });
            }
            Task::TakeHint(from, op, at, _) => {
                self.hints.hint_judged((from, op, at), Delivered::Refused, Lsn(0), cx);
            }
            Task::AnswerProbe(Requester { from, op, .. }) => {
                cx.send(from, about, 0, Body::ProbeAck { op, record: None, probe: Probe::default() });
            }
            Task::Hint(task) => self.refuse_hint(slot.of_keys(), *task, error, cx),
            Task::Load(key) => loaded(slot, key, Err(error), cx),
            Task::DeleteListed(op, at, digest) => {
                ListedDeletes::of(&mut self.coordinator).looked_up((op, at, digest), None, cx)
            }
            Task::TakeTombstone(page, _) => listed::answer_if_last(page, cx),
            // No operation waits for these.
            Task::ReadRepair(None, _) | Task::TakeRepair(_, None, _) => {}
            Task::SendOwnRecord(..) | Task::Collect => {}
        }
    }

    /// The hints of a key were looked up.
    fn run_hint(
        &mut self,
        slot: Slot,
        key: Bytes,
        task: HintTask,
        looked: LookupResult,
        cx: &mut Context<'_>,
    ) {
        let at = match StoredHints::new(slot, key, looked) {
            Ok(at) => at,
            Err(error) => return self.refuse_hint(slot, task, error, cx),
        };
        match task {
            HintTask::Keep(from, op, targets, write) => self.hints.keep(from, op, &targets, &write, &at, cx),
            HintTask::Mint(op, past) => self.coordinator.mint_hint(op, &past, &at, &mut self.hints, cx),
            HintTask::Read(op) => self.coordinator.reads().read_own_hints(op, at.held.view(), cx),
            HintTask::AnswerRead(requester) => self.hints.answer_read(requester, &at, cx),
            HintTask::Delivered(dot, target) => self.hints.delivered(&at, dot, target, cx),
            HintTask::Retarget => self.hints.retarget(&at, cx),
            HintTask::Free => self.hints.free(&at, cx),
            HintTask::Buffer(task) => self.rebuilds.buffer_task(slot, task, Some(&at), &mut self.hints, cx),
        }
    }

    /// The hints of a key cannot be read. Nothing is applied, and the task fails.
    fn refuse_hint(&mut self, slot: Slot, task: HintTask, error: LoadError, cx: &mut Context<'_>) {
        match task {
            HintTask::Keep(from, op, targets, _) => self.hints.refuse_to_keep(from, op, slot, &targets, cx),
            HintTask::Mint(op, _) => self.coordinator.write_rejected(op, error.into(), cx),
            HintTask::Read(op) => self.coordinator.reads().read_refused(op, cx.config.me, error.into(), cx),
            HintTask::AnswerRead(Requester { from, op, .. }) => {
                cx.send(from, Some(slot), 0, Body::ReadAck { op, verdict: ReadVerdict::Refused });
            }
            HintTask::Buffer(task) => self.rebuilds.buffer_task(slot, task, None, &mut self.hints, cx),
            // These tasks are tried again with the next pass over the slot.
            HintTask::Delivered(..) | HintTask::Retarget | HintTask::Free => {}
        }
    }

    /// Passes a page to the state machine that requested it.
    pub(super) fn paged(&mut self, page: Page, cx: &mut Context<'_>) {
        let _taken = self.hints.hints_read(&page, cx)
            || self.rebuilds.take_local_page(&page, cx)
            || Trees::counted_page(&page, cx)
            || self.gc.swept_page(&page, cx)
            || self.sweep.paged(&page, self.coordinator.proposer(), cx)
            || self.reclaimer.paged(&page, cx)
            || crate::local::replica::ObservedSlots::paged(&page, cx)
            || self.snapshots.paged(&page, cx)
            || self.feeds.paged(&page, cx)
            || self.transactions.paged(&page, cx)
            || Quotas::searched_page(&page, cx)
            || self.lister.listed_page(&page, cx)
            || self.pulls.paged(&page, cx);
    }

    /// Continues everything that waited for a log position that is now on disk.
    pub(super) fn release(&mut self, cx: &mut Context<'_>) {
        self.feeds.send_ready(cx);
        let me = cx.config.me;
        while let Some((lsn, waiter)) = cx.pop_waiter() {
            let coordinator = &mut self.coordinator;
            // Damage may have destroyed the data that an answer relies on.
            let void = |op| coordinator.slot_of(op).is_some_and(|slot| cx.is_void(slot, lsn));
            match waiter {
                Waiter::OwnWrite(op) if void(op) => coordinator.write_failed(op, me, cx),
                Waiter::OwnRead(op, ..) | Waiter::OwnRepair(op, _) if void(op) => {
                    coordinator.reads().read_failed(op, me, cx);
                }
                Waiter::Answer(to, slot, body) if cx.is_void(slot, lsn) => {
                    cx.send(to, Some(slot), 0, refusal(body));
                }
                Waiter::Batch(to, slot, round, answer) => {
                    let answer = if cx.is_void(slot, lsn) { BatchAnswer::Refused } else { *answer };
                    acceptor::send_answer(to, slot, round, answer, cx);
                }
                Waiter::OwnWrite(op) => {
                    coordinator.write_acked(op, me, cx.answers_are_durable(), false, cx);
                }
                Waiter::OwnRead(op, record, encoded) => {
                    coordinator.reads().read_own(op, *record, encoded, lsn, cx)
                }
                Waiter::OwnRepair(op, verdict) => coordinator.reads().repair_answered(op, me, verdict, cx),
                Waiter::Answer(to, slot, body) => cx.send(to, Some(slot), 0, body),
                Waiter::Tombstones(to, op, slots) if to == me => {
                    let durable = listed::is_kept(&slots, lsn, cx).then(|| cx.answers_are_durable());
                    ListedDeletes::of(coordinator).answered(op, me, durable, cx)
                }
                Waiter::Tombstones(to, op, slots) => listed::acknowledge(to, op, &slots, lsn, cx),
                Waiter::Confirm(slot, coordinator, round) => self.gc.confirm(slot, coordinator, round, cx),
                Waiter::Delivery(receipt) => self.hints.delivery_durable(*receipt, cx),
            }
        }
    }
}

/// Whether a task must not run because this server's copy of the slot is incomplete.
fn is_withheld(slot: Slot, task: &Task, cx: &Context<'_>) -> bool {
    let rebuilds = || matches!(task, Task::Fetch(it) if it.0.asker == Asker::Rebuild);
    cx.withholds(slot) && !matches!(task, Task::JoinBuffered(..)) && !rebuilds()
}
