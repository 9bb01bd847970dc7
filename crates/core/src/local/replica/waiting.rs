//! Waiting work: tasks wait for the record of a key, reads for a Paxos decision, and answers for the commit log.
//!
//! A task gets the record immediately, or waits until the disk has returned it. Tasks for one key never overtake each
//! other. An answer leaves only when the log position that it relies on is durable, as the durability setting defines
//! it.

use super::{Context, Replica};
use crate::{
    base::ids::{Lsn, MemberNumber},
    bug::Bug,
    limits::{BACKGROUND_LOOKUPS, DEFAULT_TIMEOUT_MS},
    local::config::Durability,
    protocol::message::{BatchAnswer, Body, OpId, ReadVerdict, RepairVerdict, WriteVerdict},
    protocol::task::{BufferTask, HintTask, Step, Task, Waiter},
    records::slot::Slot,
    records::storage::{Found, JobId, LoadError, Lookup, Probe, Refusal, SpaceUse},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// The result of a lookup.
pub(crate) type LookupResult = Result<Option<Found>, LoadError>;

/// For how long after a disk read a shard assumes that the other owners would have to read from their disks too.
const COLD_MS: u64 = 1_000;

/// Tasks that wait for the disk.
#[derive(Debug, Default)]
pub(crate) struct Parked {
    pub(super) keys: BTreeMap<(Slot, Bytes), VecDeque<Task>>,
    /// Each disk read with its start, in monotonic milliseconds.
    jobs: BTreeMap<JobId, ((Slot, Bytes), u64)>,
    pub(super) tasks: usize,
    /// How many of the tasks are background work.
    background: usize,
    /// How many reads of other servers were dropped because their deadline had passed.
    pub(super) late: u64,
    /// [`COLD_MS`] after the last disk read, in monotonic milliseconds.
    pub(super) cold_until_ms: u64,
}

impl Parked {
    /// Counts a task, unless too many wait. Requests and background work have a limit each, so neither starves the other.
    fn admit(&mut self, task: &Task, most_requests: usize) -> bool {
        let has_room = match task.is_background() {
            true => self.background < BACKGROUND_LOOKUPS.get(),
            false => self.tasks - self.background < most_requests,
        };
        self.tasks += usize::from(has_room);
        self.background += usize::from(has_room && task.is_background());
        has_room
    }

    pub(super) fn check_invariants(&self) {
        let tasks = || self.keys.values().flatten();
        assert_eq!(self.tasks, tasks().count(), "parked tasks are counted");
        assert_eq!(self.background, tasks().filter(|it| it.is_background()).count(), "so is background work");
        let has_keys = self.jobs.values().all(|(at, _)| self.keys.contains_key(at));
        assert!(has_keys && self.jobs.len() == self.keys.len(), "each parked key has one disk read");
    }
}

#[derive(Debug)]
struct BlockedRead {
    task: Task,
    /// Its level is strict.
    strict: bool,
}

/// Reads that wait for a Paxos decision (rule R36). A client may have its answer once a majority has accepted the proposal,
/// and the write enters the records a moment later. Until then an acceptor must not answer reads from its record.
#[derive(Debug, Default)]
pub(crate) struct DecisionWaiters {
    reads: BTreeMap<(Slot, Bytes), Vec<BlockedRead>>,
    count: usize,
}

impl DecisionWaiters {
    /// Whether reads wait for a key.
    pub(super) fn has(&self, at: &(Slot, Bytes)) -> bool {
        self.reads.contains_key(at)
    }

    pub(super) fn check_invariants(&self) {
        assert_eq!(
            self.count,
            self.reads.values().flatten().count(),
            "reads that await decisions are counted"
        );
    }
}

impl Replica {
    /// Whether anything waits for the commit log.
    pub(crate) fn awaits_log(&self) -> bool {
        !self.waiting.queue.is_empty() || !self.waiting.for_sync.is_empty()
    }

    /// Since when the oldest answer waits for the commit log, in monotonic milliseconds.
    #[inline]
    pub(crate) fn awaits_log_since_ms(&self) -> Option<u64> {
        self.waiting.queue.front().map(|(.., since_ms)| *since_ms)
    }

    /// When the oldest open disk read of a record began, in monotonic milliseconds.
    pub(crate) fn awaits_record_since_ms(&self) -> Option<u64> {
        self.parked.jobs.first_key_value().map(|(_, (_, since_ms))| *since_ms)
    }

    /// Whether reads wait for decisions.
    pub(crate) fn awaits_decisions(&self) -> bool {
        self.awaited.count > 0
    }
}

/// Waiters for the commit log, in order of arrival. Their log positions are ascending, except for reads. So a read may wait slightly longer
/// than necessary.
#[derive(Debug, Default)]
pub(super) struct LogWaiters {
    /// With the time of arrival, in monotonic milliseconds.
    queue: VecDeque<(Lsn, Waiter, u64)>,
    /// Waiters that need a sync although other answers do not. Only used with periodic durability.
    for_sync: VecDeque<(Lsn, Waiter)>,
}

impl LogWaiters {
    /// A log without space may wait for hours. Writes are refused meanwhile, but each read of an unwritten record would add a waiter.
    #[cold]
    fn drop_late_reads(&mut self, now_ms: u64) {
        let only_reads = |waiter: &Waiter| match waiter {
            Waiter::OwnRead(..) | Waiter::Answer(.., Body::ReadAck { .. }) => true,
            Waiter::Batch(.., answer) => {
                matches!(**answer, BatchAnswer::Report(_) | BatchAnswer::ReportInChain { .. })
            }
            _ => false,
        };
        self.queue
            .retain(|(_, waiter, since_ms)| now_ms < since_ms + DEFAULT_TIMEOUT_MS || !only_reads(waiter));
    }
}

impl Context<'_> {
    /// Runs a task with the record of a key, after all steps that were queued before.
    pub(crate) fn look_up(&mut self, slot: Slot, key: Bytes, task: Task) {
        self.steps.push_back(Step::LookUp(slot, key, task));
    }

    /// Runs a task with the hints of a key.
    pub(crate) fn look_up_hints(&mut self, slot: Slot, key: Bytes, task: HintTask) {
        self.look_up(slot.hints(), key, Task::Hint(Box::new(task)));
    }

    /// Runs a task with the buffered writes of a key whose slot is being rebuilt.
    pub(crate) fn look_up_buffer(&mut self, slot: Slot, key: Bytes, task: BufferTask) {
        self.look_up_hints(slot, key, HintTask::Buffer(task));
    }

    /// Queues a waiter until answers may rely on `lsn`.
    pub(crate) fn wait(&mut self, lsn: Lsn, waiter: Waiter) {
        self.replica.waiting.queue.push_back((lsn, waiter, self.now.mono_ms));
    }

    /// Queues a waiter until `lsn` is synced, whatever the durability setting, because other servers will remove data on that basis.
    pub(crate) fn wait_for_sync(&mut self, lsn: Lsn, waiter: Waiter) {
        let waiting = &mut self.replica.waiting;
        match self.config.durability {
            Durability::Sync => waiting.queue.push_back((lsn, waiter, self.now.mono_ms)),
            Durability::Periodic => waiting.for_sync.push_back((lsn, waiter)),
        }
    }

    /// Removes and returns the next waiter whose log position has been reached.
    pub(crate) fn pop_waiter(&mut self) -> Option<(Lsn, Waiter)> {
        let (answerable, durable) = (self.answerable(), self.store.durable());
        let waiting = &mut self.replica.waiting;
        if waiting.queue.front().is_some_and(|(lsn, ..)| *lsn <= answerable) {
            waiting.queue.pop_front().map(|(lsn, waiter, _)| (lsn, waiter))
        } else if waiting.for_sync.front().is_some_and(|(lsn, _)| *lsn <= durable) {
            waiting.for_sync.pop_front()
        } else {
            None
        }
    }

    /// Whether an answer that relies on `lsn` may leave now.
    pub(crate) fn may_answer(&self, lsn: Lsn) -> bool {
        self.config.bug.is(Bug::AckBeforeSync) || lsn <= self.answerable()
    }

    /// Answers another server once `lsn` is durable.
    pub(crate) fn answer(&mut self, to: MemberNumber, slot: Slot, lsn: Lsn, body: Body) {
        match self.may_answer(lsn) {
            true => self.send(to, Some(slot), 0, body),
            false => self.wait(lsn, Waiter::Answer(to, slot, body)),
        }
    }

    /// Whether acknowledgements of this server promise that the data is synced.
    pub(crate) fn answers_are_durable(&self) -> bool {
        self.config.durability == Durability::Sync
    }
}

impl DecisionWaiters {
    /// Whether a read must wait, because a write of the key may be decided but missing from this server's record.
    #[inline]
    pub(crate) fn must_wait(slot: Slot, key: &[u8], strict: bool, cx: &Context<'_>) -> bool {
        cx.may_be_decided(slot, key, strict) && !cx.config.bug.is(Bug::DecisionsNotAwaited)
    }

    /// Parks a read until the decision is known. Returns the task if too many reads wait already.
    pub(crate) fn push(
        slot: Slot,
        key: &Bytes,
        task: Task,
        strict: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Box<Task>> {
        let awaited = &mut cx.replica.awaited;
        if awaited.count >= cx.config.capacity.operations {
            return Err(Box::new(task));
        }
        awaited.count += 1;
        awaited.reads.entry((slot, key.clone())).or_default().push(BlockedRead { task, strict });
        Ok(())
    }

    /// The decision has reached the key's record: resumes the reads that waited for it.
    pub(super) fn resume(at: &(Slot, Bytes), cx: &mut Context<'_>) {
        let reads = cx.replica.awaited.reads.remove(at).unwrap_or_default();
        cx.replica.awaited.count -= reads.len();
        for BlockedRead { task, .. } in reads {
            cx.look_up(at.0, at.1.clone(), task);
        }
    }

    /// Time passed: resumes reads that no longer need to wait.
    pub(crate) fn tick(cx: &mut Context<'_>) {
        if cx.replica.awaits_log_since_ms().is_some_and(|ms| ms + DEFAULT_TIMEOUT_MS <= cx.now.mono_ms)
            && cx.storage().admits_for(SpaceUse::Cleanup) == Err(Refusal::DiskFull)
        {
            cx.replica.waiting.drop_late_reads(cx.now.mono_ms);
        }
        if cx.replica.awaited.reads.is_empty() {
            return;
        }
        let (all, now_ms) = (core::mem::take(&mut cx.replica.awaited), cx.now.mono_ms);
        for (at, reads) in all.reads {
            for read in reads.into_iter().filter(|read| !read.task.is_late(now_ms)) {
                if cx.may_be_decided(at.0, &at.1, read.strict) {
                    cx.replica.awaited.count += 1;
                    cx.replica.awaited.reads.entry(at.clone()).or_default().push(read);
                } else {
                    cx.look_up(at.0, at.1.clone(), read.task);
                }
            }
        }
    }

    /// The layout has changed: removes the waiting reads that other servers sent under the old layout.
    fn drop_all(cx: &mut Context<'_>) -> Vec<(Slot, MemberNumber, Option<OpId>)> {
        let mut refused = Vec::new();
        for (&(slot, _), reads) in &mut cx.replica.awaited.reads {
            refused.extend(
                reads.iter().filter_map(|read| read.task.requester()).map(|(from, op)| (slot, from, op)),
            );
            reads.retain(|read| read.task.requester().is_none());
        }
        cx.replica.awaited.count -= refused.len();
        refused
    }
}

impl Parked {
    /// Looks up a record for a task. `None`: the disk must be read. Then the task is taken and waits, unless too many
    /// tasks wait already. Tasks are large, so they are not moved otherwise.
    pub(crate) fn find(
        slot: Slot,
        key: &Bytes,
        task: &mut Option<Task>,
        cx: &mut Context<'_>,
    ) -> Option<(LookupResult, Probe)> {
        let parked = &mut cx.replica.parked;
        // A new layout may have emptied the queue of a key whose record is still being read. New tasks must still wait for that disk read.
        if !parked.keys.is_empty() && parked.keys.contains_key(&(slot, key.clone())) {
            let task = task.take_if(|task| parked.admit(task, cx.config.capacity.operations));
            parked.keys.entry((slot, key.clone())).or_default().extend(task);
            return None;
        }
        match cx.store.get(slot, key) {
            Lookup::Hit(found) => Some((Ok(Some(found)), Probe::default())),
            Lookup::Miss(probe) => Some((Ok(None), probe)),
            Lookup::Job(job) => {
                if task.as_ref().is_some_and(|task| parked.admit(task, cx.config.capacity.operations)) {
                    parked.jobs.insert(job, ((slot, key.clone()), cx.now.mono_ms));
                    // Tasks are large, and most keys have only one.
                    let queue =
                        parked.keys.entry((slot, key.clone())).or_insert_with(|| VecDeque::with_capacity(1));
                    queue.extend(task.take());
                }
                None
            }
        }
    }

    /// The disk has returned a record. Returns its key and the tasks that waited for it, except those whose answer
    /// would be too late.
    pub(crate) fn take(job: JobId, cx: &mut Context<'_>) -> Option<(Slot, Bytes, VecDeque<Task>)> {
        let parked = &mut cx.replica.parked;
        let ((slot, key), _) = parked.jobs.remove(&job)?;
        let mut tasks = parked.keys.remove(&(slot, key.clone()))?;
        parked.cold_until_ms = cx.now.mono_ms + COLD_MS;
        parked.tasks -= tasks.len();
        parked.background -= tasks.iter().filter(|task| task.is_background()).count();
        let all = tasks.len();
        tasks.retain(|task| !task.is_late(cx.now.mono_ms));
        parked.late += (all - tasks.len()) as u64;
        Some((slot, key, tasks))
    }

    /// The record for a task that has waited for the disk. Since the disk read, an earlier task may have written a newer record to the
    /// memtable, or removed the record.
    pub(crate) fn refresh(
        slot: Slot,
        key: &[u8],
        others_ran: bool,
        loaded: &LookupResult,
        cx: &mut Context<'_>,
    ) -> LookupResult {
        match cx.store.get(slot, key) {
            Lookup::Hit(found) => Ok(Some(found)),
            Lookup::Miss(_) if others_ran && loaded.is_ok() => Ok(None),
            Lookup::Miss(_) | Lookup::Job(_) => loaded.clone(),
        }
    }

    /// This server's operations that wait for the disk to create a write of a key, in order.
    pub(crate) fn mints(slot: Slot, key: &Bytes, cx: &Context<'_>) -> Vec<OpId> {
        let queue = cx.replica.parked.keys.get(&(slot, key.clone()));
        let mints = queue.into_iter().flatten().filter_map(|task| match task {
            Task::Mint(op) => Some(*op),
            _ => None,
        });
        mints.collect()
    }

    /// The layout has changed. Drops the tasks that other servers sent under the old layout, and returns the requests to refuse.
    pub(crate) fn drop_all(cx: &mut Context<'_>) -> Vec<(Slot, MemberNumber, Option<OpId>)> {
        let parked = &mut cx.replica.parked;
        let mut refused = Vec::new();
        for (&(slot, _), queue) in &mut parked.keys {
            refused.extend(queue.iter().filter_map(Task::requester).map(|(from, op)| (slot, from, op)));
            let dropped = queue.iter().filter(|task| task.requester().is_some());
            parked.background -= dropped.filter(|task| task.is_background()).count();
            queue.retain(|task| task.requester().is_none());
        }
        parked.tasks -= refused.len();
        refused.extend(DecisionWaiters::drop_all(cx));
        refused
    }
}

/// The refusal that is sent in place of an answer, if the data that it relies on is gone.
pub(crate) fn refusal(body: Body) -> Body {
    match body {
        Body::WriteAck { op, .. } => Body::WriteAck { op, verdict: WriteVerdict::Refused },
        Body::ReadAck { op, .. } => Body::ReadAck { op, verdict: ReadVerdict::Refused },
        Body::RepairAck { op, .. } => Body::RepairAck { op, verdict: RepairVerdict::Refused },
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_log_keeps_only_writes_and_recent_reads_waiting() {
        let read = || Waiter::OwnRead(OpId(1), Box::default(), Bytes::new());
        let queue = [(Lsn(1), Waiter::OwnWrite(OpId(2)), 0), (Lsn(2), read(), 0), (Lsn(3), read(), 1)];
        let mut waiters = LogWaiters { queue: queue.into(), ..LogWaiters::default() };
        waiters.drop_late_reads(DEFAULT_TIMEOUT_MS);
        assert!(waiters.queue.iter().map(|it| it.0).eq([Lsn(1), Lsn(3)]));
    }
}
