//! `MSETNX` across slots: checks that no key exists, and then sets one after another, in the order of their names.
//!
//! If a key appears meanwhile, the earlier ones are deleted again. A change compares only value and expiry, and another client may
//! have written the same value. So until the last key is set, the others carry a *marker*: a random expiry in a far future.

use super::fan_out::{EachKey, FanOut};
use crate::{
    Change, ChangeResult,
    compound::set_entry,
    reply::integer,
    runner::{Answer, Ending, Event, Failure, Impact, Next, Procedure, ReadFor, RunContext},
};
use alloc::{vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::change::Entry;
use clockwise_wire::resp::Reply;

/// The earliest marker, in the year 8307. Clients can still show it as a date.
const MARKERS_FROM_MS: u64 = 200_000_000_000_000;
const MARKERS: u64 = 1 << 44;

const USED: &str = "MSETNX could not set all keys, and another client may have used one that was set";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum SetNewPhase {
    Check,
    Set,
    /// Deletes the last marked key, or removes its marker, unless another client has changed the key.
    Settle,
    /// Reads a key that another client has changed.
    Inspect,
    /// Removes the marker from such a key.
    Unmark,
}

#[derive(Debug)]
pub(super) struct SetAllNew {
    pairs: Vec<(Bytes, Bytes)>,
    bytes: usize,
    phase: SetNewPhase,
    marker_ms: u64,
    /// So many keys at the front have the marker.
    marked: usize,
    /// The ending after a rollback. `None`: the keys stay.
    rollback: Option<Ending>,
    /// Why the command is neither done nor taken back.
    failure: Option<Failure>,
}

impl SetAllNew {
    /// `pairs`: in the order of their distinct keys.
    pub(super) fn new(pairs: Vec<(Bytes, Bytes)>) -> SetAllNew {
        let bytes = pairs.iter().map(|pair| pair.0.len() + pair.1.len() + size_of_val(pair)).sum();
        SetAllNew {
            pairs,
            bytes,
            phase: SetNewPhase::Check,
            marker_ms: 0,
            marked: 0,
            rollback: None,
            failure: None,
        }
    }

    fn entry(&self) -> Entry {
        Entry::string(self.pairs[self.marked].1.clone(), (!self.is_at_last()).then_some(self.marker_ms))
    }

    fn is_at_last(&self) -> bool {
        self.marked + 1 == self.pairs.len()
    }

    fn send(&mut self, phase: SetNewPhase, change: Change, impact: Impact) -> Result<Next, Failure> {
        self.phase = phase;
        Ok(Next::change(&self.pairs[self.marked].0, change, impact))
    }

    fn set(&mut self) -> Result<Next, Failure> {
        self.send(SetNewPhase::Set, set_entry(self.entry(), Some(false)), Impact::Conditional)
    }

    fn on_set(&mut self, ending: Ending) -> Result<Next, Failure> {
        match ending.and_then(Answer::into_success) {
            Ok(none @ ChangeResult::Reply(Reply::Integer(0))) => {
                self.rollback = Some(Ok(Answer::Result(none)))
            }
            Ok(_) if self.is_at_last() => {}
            Ok(_) => {
                self.marked += 1;
                return self.set();
            }
            // All keys may be set.
            Err(failure) if failure.may_be_applied() && self.is_at_last() => self.failure = Some(failure),
            Err(failure) => {
                self.marked += usize::from(failure.may_be_applied());
                self.rollback = Some(Err(failure));
            }
        }
        self.settle()
    }

    fn settle(&mut self) -> Result<Next, Failure> {
        if self.marked == 0 {
            let end = self.rollback.take().map_or(Next::reply(integer(1)), Next::Undone);
            return self.failure.take().map_or(Ok(end), Err);
        }
        self.marked -= 1;
        let change = if self.rollback.is_some() { Change::Delete } else { Change::Persist };
        let unchanged = Change::IfUnchanged { digest: Some(self.entry().digest()) };
        self.send(SetNewPhase::Settle, Change::Transaction(vec![unchanged, change]), Impact::Idempotent)
    }

    fn on_settled(&mut self, answer: Answer, wall_ms: u64) -> Result<Option<Next>, Failure> {
        if self.phase != SetNewPhase::Inspect {
            let is_changed = answer.into_success()? == ChangeResult::Conflict;
            self.phase = SetNewPhase::Inspect;
            return Ok(is_changed.then(|| Next::read(&self.pairs[self.marked].0, ReadFor::Write)));
        }
        let value = answer.into_value(wall_ms)?;
        let is_marked = value.as_ref().is_some_and(|value| value.expires_ms == Some(self.marker_ms));
        // Only a new value leaves no trace of the one that had to be taken back.
        if self.rollback.is_some() && (is_marked || value.is_none()) {
            self.failure = Some(Failure::Refused(USED.into()));
        }
        is_marked.then(|| self.send(SetNewPhase::Unmark, Change::Persist, Impact::Write)).transpose()
    }
}

impl Procedure for SetAllNew {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match (event, self.phase) {
            (Event::Ready, _) if self.is_at_last() => self.set(),
            (Event::Ready, _) => {
                self.marker_ms = MARKERS_FROM_MS + cx.random() % MARKERS;
                let keys = self.pairs.iter().map(|(key, _)| key.clone()).collect();
                Ok(Next::run(FanOut::new(keys, EachKey::Exists(ReadFor::Write))))
            }
            (Event::Ended(_, ending), SetNewPhase::Check) => match ending?.into_result()? {
                ChangeResult::Reply(Reply::Integer(0)) => self.set(),
                _ => Ok(Next::reply(integer(0))),
            },
            (Event::Ended(_, ending), SetNewPhase::Set) => self.on_set(ending),
            (Event::Ended(_, ending), _) => {
                match ending.and_then(|answer| self.on_settled(answer, cx.wall_ms)) {
                    Ok(Some(next)) => Ok(next),
                    Ok(None) => self.settle(),
                    Err(failure) => {
                        self.failure = Some(failure);
                        self.settle()
                    }
                }
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
