//! Chooses the procedure of one command, and goes on with a change that is too large.

use super::{
    across_slots::{AcrossSlots, Part},
    fan_out::{EachKey, FanOut},
    listed_change::ListedChange,
    reading::KeyReading,
    stepwise::procedure_of_steps,
    watch::WatchKeys,
};
use crate::{
    Call, Change, ChangeResult, Command, Draft, KeyRead, ListingQuery, PagedChange, Steps,
    apply::database_of,
    procedures::paged::{LongSearch, StoreWhole},
    reply::ok,
    runner::{Answer, Event, Failure, Impact, Next, Procedure, Query, ReadFor, RunContext},
    strings,
};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::records::key::is_namespaced;
use clockwise_wire::resp::Reply;

/// The procedure of a command with stored keys. `None`: only a server can execute the command.
pub(crate) fn procedure_of(command: Command) -> Option<Box<dyn Procedure>> {
    Some(match command {
        // It may find a long string.
        Command::Get { key } if is_namespaced(&key) => {
            Box::new(KeyReading::new(key, KeyRead::of_get(), None))
        }
        Command::Get { .. } | Command::Set { .. } => Box::new(PlainRequest(Some(command))),
        Command::Read { key, read } => Box::new(KeyReading::new(key, *read, None)),
        Command::Modify { change: Change::Once { .. }, .. } => return None,
        Command::Modify { key, change } => Box::new(OneChange::new(key, change, Impact::Write)),
        Command::Delete { keys } => Box::new(FanOut::new(keys, EachKey::Delete)),
        Command::Exists { keys } => Box::new(FanOut::new(keys, EachKey::Exists(ReadFor::ClientValue))),
        Command::MultiGet { keys } => Box::new(FanOut::new(keys, EachKey::Get)),
        Command::Lcs { keys, options } => Box::new(FanOut::new(keys, EachKey::Lcs(options))),
        Command::MultiSet { pairs } => {
            let (keys, values) = pairs.into_iter().unzip();
            Box::new(FanOut::new(keys, EachKey::Set(values)))
        }
        Command::Steps(Steps::Watch { keys }) => Box::new(WatchKeys::new(keys)),
        Command::Steps(Steps::Rename(rename)) if !rename.crosses_slots() => {
            Box::new(OneChange::new(rename.from.clone(), rename.change(), Impact::Write))
        }
        // A pop takes from one key, and `RESTORE` reads none.
        Command::Steps(steps) if steps.writes() && !matches!(steps, Steps::Pop(_) | Steps::Restore(_)) => {
            atomically(steps)
        }
        Command::Steps(steps) => procedure_of_steps(steps, Some(atomically)),
        _ => return None,
    })
}

/// The steps of a command as a transaction of their own.
pub(super) fn atomically(steps: Steps) -> Box<dyn Procedure> {
    Box::new(AcrossSlots::of_one(Part::Steps(Command::Steps(steps))))
}

/// `GET` or `SET`, until it has started.
#[derive(Debug)]
struct PlainRequest(Option<Command>);

impl Procedure for PlainRequest {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        let Event::Ended(_, ending) = event else {
            let (key, op) = self
                .0
                .take()
                .and_then(|command| command.into_request(cx.wall_ms))
                .expect("it is one request");
            return Ok(Next::Ask(if op.is_write() {
                Query::Write(key, op)
            } else {
                Query::Read(key, ReadFor::Client)
            }));
        };
        Ok(Next::reply(match ending? {
            Answer::Result(_) => ok(),
            read => strings::get(&Draft::new(read.into_value(cx.wall_ms)?, cx.wall_ms)),
        }))
    }
}

/// One command as a change of a stored key.
#[derive(Debug)]
pub(crate) struct OneChange {
    key: Bytes,
    /// `None` once it has gone on in steps.
    change: Option<Change>,
    /// `None`: the caller has sent the change, and it was too large.
    impact: Option<Impact>,
    /// Names the limit that the change has exceeded.
    error: Bytes,
    bytes: usize,
}

impl OneChange {
    pub(crate) fn new(key: Bytes, change: Change, impact: Impact) -> OneChange {
        OneChange { impact: Some(impact), ..OneChange::too_large(key, change, Bytes::new()) }
    }

    pub(super) fn too_large(key: Bytes, change: Change, error: Bytes) -> OneChange {
        OneChange { key, error, bytes: change.value_bytes(), change: Some(change), impact: None }
    }

    fn divide(&self, change: Change, cx: &mut RunContext) -> Result<Next, Failure> {
        let key = &self.key;
        if let Some(query) = ListingQuery::of_error(&self.error) {
            return Ok(Next::run(ListedChange::new(key.clone(), change, query)));
        }
        // The change would have read from a majority.
        cx.env.read = cx.env.guard_level();
        if let Some(search) = LongSearch::of(key, &change).filter(LongSearch::writes) {
            return Ok(Next::run(search));
        }
        let indivisible = Next::reply(Reply::Error(self.error.clone()));
        let args = match change {
            Change::Put { .. } => {
                return Ok(Next::run(StoreWhole::new(key.clone(), change, Impact::Conditional)));
            }
            Change::Command(args) => args,
            Change::Paged(ref paged) if let PagedChange::Search { args, .. } = &**paged => args.clone(),
            _ => return Ok(indivisible),
        };
        let mut command = Call::parse_in(&args, database_of(key))?.command;
        command.enter(database_of(key));
        match &mut command {
            Command::Steps(Steps::Restore(_)) => {}
            // Within a slot, a `RENAME` and a `MSETNX` have no other form. A namespace has no locks.
            Command::Steps(steps)
                if !cx.env.is_namespaced() && !matches!(steps, Steps::Rename(_) | Steps::SetNew(_)) => {}
            // The encoding of some reads leaves out their key.
            Command::Get { key: named } | Command::Read { key: named, .. } => named.clone_from(key),
            _ => return Ok(indivisible),
        }
        Ok(procedure_of(command).map_or(indivisible, |procedure| Next::Ask(Query::Run(procedure))))
    }
}

impl Procedure for OneChange {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        match (event, self.change.take(), self.impact) {
            (Event::Ready, Some(change), Some(impact)) => {
                Ok(Next::change(&self.key, self.change.insert(change).clone(), impact))
            }
            (Event::Ready, Some(change), None) => self.divide(change, cx),
            (Event::Ended(_, Ok(Answer::Result(ChangeResult::TooLarge(oversized)))), Some(change), _) => {
                self.error = oversized.error;
                self.divide(change, cx)
            }
            (Event::Ended(_, ending), ..) => ending.map(Next::Done),
            (Event::Ready, None, _) => unreachable!("a procedure begins once"),
        }
    }

    fn memory_bytes(&self) -> usize {
        self.bytes
    }
}
