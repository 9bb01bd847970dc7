//! Runs a change that only reads at the client's server, on copies that plain reads bring at the connection's level.
//!
//! The proposer needs a majority, which a level such as `local_quorum` must not wait for. A root determines its pages, so the result is that
//! of the root's moment, wherever the pages come from.

use crate::{
    Change, ChangeResult,
    change::ChangeRefusal,
    collection::Root,
    limits::{COPY_ATTEMPTS, SHARD_VALUE_BYTES},
    no_scripts,
    runner::{Answer, Ending, Event, Failure, Impact, Next, Procedure, Query, ReadFor, RunContext},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::changes::change::{Conditions, Entry, Target, Unavailable, View};
use clockwise_wire::resp::Reply;
use core::{cell::RefCell, mem::take};

/// The values that have been read.
#[derive(Debug, Default)]
struct Copies {
    values: BTreeMap<Bytes, Option<Entry>>,
    /// The keys that the last run has lacked.
    missing: RefCell<BTreeSet<Bytes>>,
    /// The keys of clients, and the pages that have had another version than their parents name.
    changing: RefCell<BTreeSet<Bytes>>,
}

impl View for Copies {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.changing.borrow_mut().insert(key.clone());
        self.peek(key)
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        BTreeMap::get(&self.values, key).cloned().ok_or_else(|| {
            self.missing.borrow_mut().insert(key.clone());
            Unavailable
        })
    }
}

/// A change that only reads. Below a majority it runs on copies first, and at a sloppy majority if the proposer has none.
#[derive(Debug)]
pub(super) struct ReadOnCopies {
    key: Bytes,
    change: Bytes,
    purpose: ReadFor,
    /// `None` once it is sent.
    for_proposer: Option<Query>,
    is_at_proposer: bool,
    /// What the first way has given. It counts if the second gives nothing better.
    first_ending: Option<Ending>,
    copies: Copies,
    bytes: usize,
    /// The keys that are being read, by their tags; how many of the reads have started, and how many of those are open.
    asked: Vec<Bytes>,
    started: usize,
    open: usize,
    failure: Option<Failure>,
    attempts: usize,
}

impl ReadOnCopies {
    /// Starts a change that writes nothing. `root`: the value of `key`, if a read for this purpose has just found it.
    pub(super) fn start(
        key: &Bytes,
        change: Change,
        root: Option<Entry>,
        purpose: ReadFor,
        cx: &RunContext,
    ) -> Next {
        ReadOnCopies::instead_of(Query::Change(key.clone(), change, Impact::Unseen), root, purpose, cx)
    }

    /// The same for a read of streams whose client may wait. If the copies have no entry, the proposer must learn of the client.
    pub(super) fn awaiting(keys: Vec<Bytes>, change: Change, cx: &RunContext) -> Next {
        ReadOnCopies::instead_of(Query::Await(keys, change, Impact::Read), None, ReadFor::Client, cx)
    }

    fn instead_of(query: Query, root: Option<Entry>, purpose: ReadFor, cx: &RunContext) -> Next {
        let is_strict = cx.env.level_of(purpose, false).strict && !cx.env.is_below_majority(purpose);
        // A short collection needs no proposer while it is one value, so its pages must not need one either.
        let is_short = root.as_ref().and_then(Root::of).is_some_and(|root| root.is_short());
        let needs_majority =
            is_strict && !(is_short && matches!(purpose, ReadFor::Client | ReadFor::Derivation));
        let (key, change) = match &query {
            _ if needs_majority || cx.attempt.is_some() => return Next::Ask(query),
            Query::Change(key, change, _) => (key.clone(), change.encode()),
            Query::Await(keys, change, _) => (keys[0].clone(), change.encode()),
            _ => unreachable!("the query has a change"),
        };
        let bytes = 2 * change.len() + root.as_ref().map_or(0, |root| root.bytes.len());
        let values = root.map(|root| (key.clone(), Some(root))).into_iter().collect();
        Next::run(ReadOnCopies {
            bytes,
            key,
            change,
            purpose,
            for_proposer: Some(query),
            is_at_proposer: false,
            first_ending: None,
            copies: Copies { values, ..Copies::default() },
            asked: Vec::new(),
            started: 0,
            open: 0,
            failure: None,
            attempts: 0,
        })
    }

    /// Goes on at the proposer, unless that has failed already.
    fn ask_proposer(&mut self, ending: Option<Ending>) -> Result<Next, Failure> {
        let Some(query) = self.for_proposer.take() else {
            return self.first_ending.take().expect("the proposer has failed").map(Next::Done);
        };
        (self.is_at_proposer, self.first_ending) = (true, ending);
        Ok(Next::Ask(query))
    }

    fn on_proposer(&mut self, ending: Ending) -> Result<Next, Failure> {
        // A wait that has run into its deadline is reported like a write.
        let has_no_majority = |failure: &Failure| failure.lacks_majority() || failure.may_be_applied();
        match (ending, self.first_ending.take()) {
            (Err(failure), Some(Ok(answer))) if has_no_majority(&failure) => Ok(Next::Done(answer)),
            (Err(failure), None) if has_no_majority(&failure) && self.attempts == 0 => {
                self.first_ending = Some(Err(failure));
                Ok(Next::Continue)
            }
            (ending, _) => ending.map(Next::Done),
        }
    }

    /// Runs the change, and asks for what it has lacked.
    fn run(&mut self, cx: &mut RunContext) -> Result<Next, Failure> {
        let result = self.copies.get(&self.key).ok().and_then(|old| {
            let target = Target { key: &self.key, old: old.as_ref(), others: &self.copies };
            ChangeResult::decode(
                &crate::apply(&self.change, target, Conditions::at(cx.wall_ms), no_scripts).reply,
            )
        });
        (self.asked, self.started) = (self.copies.missing.take().into_iter().collect(), 0);
        if !self.asked.is_empty() {
            return Ok(Next::Continue);
        }
        let result = result.ok_or_else(Failure::mismatch)?;
        if ChangeRefusal::of(&result) == Some(ChangeRefusal::Damaged) {
            // A write has come between the reads, or has not reached all copies. Keys that are read together are likely to fit.
            self.attempts += 1;
            self.asked = self.copies.changing.borrow().iter().cloned().collect();
            return match self.attempts {
                1 => Ok(Next::Continue),
                ..COPY_ATTEMPTS => Ok(Next::Sleep),
                _ => self.ask_proposer(None),
            };
        }
        match self.for_proposer {
            Some(Query::Await(..)) if !matches!(result.clone().into_reply(), Reply::Streams(_)) => {
                self.ask_proposer(Some(Ok(Answer::Result(result))))
            }
            _ => Ok(Next::Done(Answer::Result(result))),
        }
    }

    fn on_read(&mut self, tag: usize, ending: Ending, cx: &mut RunContext) {
        self.open -= 1;
        match ending.and_then(|answer| answer.into_value(cx.wall_ms)) {
            Ok(value) => {
                let bytes_of = |value: &Option<Entry>| value.as_ref().map_or(0, |it| it.bytes.len());
                self.bytes += bytes_of(&value);
                self.bytes -= bytes_of(&self.copies.values.insert(self.asked[tag].clone(), value).flatten());
            }
            Err(failure) => self.failure = Some(failure),
        }
        if self.bytes > SHARD_VALUE_BYTES {
            cx.work_bytes = cx.work_bytes.max(self.bytes);
        }
    }
}

impl Procedure for ReadOnCopies {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match event {
            Event::Ended(_, ending) if take(&mut self.is_at_proposer) => return self.on_proposer(ending),
            Event::Ended(tag, ending) => self.on_read(tag, ending, cx),
            Event::Ready if self.for_proposer.is_some() && !cx.env.is_below_majority(self.purpose) => {
                return self.ask_proposer(None);
            }
            Event::Ready => {}
        }
        if self.failure.is_none() && self.started < self.asked.len() {
            let tag = self.started;
            (self.started, self.open) = (tag + 1, self.open + 1);
            return Ok(Next::Start(tag, Query::Read(self.asked[tag].clone(), self.purpose)));
        }
        match self.open {
            0 => self.failure.take().map_or_else(|| self.run(cx), Err),
            _ => Ok(Next::Wait),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
