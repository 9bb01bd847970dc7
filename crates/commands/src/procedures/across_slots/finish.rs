//! Ends what an attempt has left: its locks and its record (rules R126 and R127). Any number of servers may do so at the same time.

use crate::{
    Change,
    change::lock_step::{End, LockStep},
    reply::ok,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, Query, ReadFor, RunContext},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    changes::transaction::{AttemptId, AttemptState, TransactionRecord},
    records::slot::Slot,
};

/// Resolves the locks of an attempt, slot by slot. A pending attempt is aborted instead, and its owners then begin again.
#[derive(Debug)]
pub(super) struct Finish {
    attempt: AttemptId,
    state: AttemptState,
    slots: BTreeMap<Slot, Vec<Bytes>>,
    impact: Impact,
    /// The record goes once all slots are resolved.
    deletes_record: bool,
    open: usize,
    failure: Option<Failure>,
}

impl Finish {
    pub(super) fn new(
        attempt: AttemptId,
        state: AttemptState,
        keys: impl IntoIterator<Item = Bytes>,
    ) -> Finish {
        let mut slots = BTreeMap::<_, Vec<_>>::new();
        keys.into_iter().for_each(|key| slots.entry(Slot::of(&key)).or_default().push(key));
        Finish {
            attempt,
            state,
            slots,
            impact: Impact::Unseen,
            deletes_record: false,
            open: 0,
            failure: None,
        }
    }

    pub(super) fn of_record(attempt: AttemptId, record: TransactionRecord) -> Finish {
        Finish { deletes_record: true, ..Finish::new(attempt, record.state, record.keys) }
    }

    /// Only resolves a committed attempt, and waits for as many owners as the connection's writes do.
    pub(super) fn at_write_level(attempt: AttemptId, keys: Vec<Bytes>) -> Finish {
        Finish { impact: Impact::Idempotent, ..Finish::new(attempt, AttemptState::Committed, keys) }
    }
}

impl Procedure for Finish {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let record_key = self.attempt.record_key();
        if let Event::Ended(_, ending) = event {
            self.open -= 1;
            // The other slots go on: their keys must not wait for one without a majority.
            self.failure = self.failure.take().or(ending.err());
            return Ok(Next::Continue);
        }
        let is_hasty = self.deletes_record && cx.env.bug.is(Bug::RecordDeletedEarly);
        let query = if self.state == AttemptState::Pending && self.deletes_record {
            (self.slots, self.deletes_record) = (BTreeMap::new(), false);
            Query::step(record_key, self.attempt, &LockStep::End(End::default()), Impact::Unseen)
        } else if !is_hasty && let Some((_, keys)) = self.slots.pop_first() {
            let (key, is_committed) = (keys[0].clone(), self.state == AttemptState::Committed);
            Query::step(key, self.attempt, &LockStep::Resolve(is_committed, keys), self.impact)
        } else if self.open > 0 {
            return Ok(Next::Wait);
        } else if self.failure.is_none() && core::mem::take(&mut self.deletes_record) {
            Query::Change(record_key, Change::Delete, Impact::Unseen)
        } else {
            return self.failure.take().map_or(Ok(Next::reply(ok())), Err);
        };
        self.open += 1;
        Ok(Next::Start(0, query))
    }
}

/// Requests wait at the locks of these keys. Releases their slots, unless the attempt is pending.
#[derive(Debug)]
pub(super) struct Inquiry {
    attempt: AttemptId,
    /// Empty once the record is read.
    keys: Vec<Bytes>,
}

impl Inquiry {
    pub(super) fn new(attempt: AttemptId, keys: Vec<Bytes>) -> Inquiry {
        Inquiry { attempt, keys }
    }

    /// The record was read after the locks were seen. So without one, the attempt has aborted or they are resolved.
    fn resolve(&mut self, answer: Answer, cx: &RunContext) -> Result<Next, Failure> {
        let record = answer.into_value(cx.wall_ms)?.as_ref().and_then(TransactionRecord::of);
        let (state, listed) = record.map_or((AttemptState::Aborted, Vec::new()), |it| (it.state, it.keys));
        if state == AttemptState::Pending && !cx.env.bug.is(Bug::PendingLockReleased) {
            return Ok(Next::reply(ok()));
        }
        // A root and its pages must change in one batch.
        let slots = BTreeSet::from_iter(self.keys.iter().map(|key| Slot::of(key)));
        let listed = listed.into_iter().filter(|key| slots.contains(&Slot::of(key)));
        Ok(Next::run(Finish::new(
            self.attempt,
            state,
            BTreeSet::from_iter(listed.chain(self.keys.drain(..))),
        )))
    }
}

impl Procedure for Inquiry {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match event {
            Event::Ready => Ok(Next::read(&self.attempt.record_key(), ReadFor::Transfer)),
            Event::Ended(_, ending) if self.keys.is_empty() => ending.map(Next::Done),
            Event::Ended(_, ending) => self.resolve(ending?, cx),
        }
    }
}
