//! A command with one request for each of its keys: `MGET`, `MSET`, `DEL`, `EXISTS`, `LCS`.
//!
//! If one key is not available, no further request starts, and the whole command fails.

use crate::{
    ChangeResult, Keys, Lcs,
    collection::ValueType,
    limits::GATHER_BYTES,
    reply::{error, integer, ok},
    runner::{Answer, Event, Failure, Next, Procedure, Query, ReadFor, RunContext},
    strings::lcs::NO_STRINGS,
};
use alloc::{collections::BTreeSet, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::copies::detached,
    protocol::request::{Basis, Op},
};
use clockwise_wire::resp::Reply;
use core::mem::take;

/// What is done with each key.
#[derive(Debug)]
pub(super) enum EachKey {
    Get,
    Lcs(Lcs),
    Exists(ReadFor),
    /// Answers the keys that have this type.
    HasType(ValueType),
    Set(Vec<Bytes>),
    Delete,
}

#[derive(Debug)]
pub(super) struct FanOut {
    keys: Keys,
    each: EachKey,
    started: usize,
    open: usize,
    /// The keys of the open writes. A second write of a key waits, because a retry of the first one could overtake it.
    writing: BTreeSet<Bytes>,
    values: Vec<Option<Bytes>>,
    value_bytes: usize,
    count: usize,
    failure: Option<Failure>,
}

impl FanOut {
    pub(super) fn new(keys: Keys, each: EachKey) -> FanOut {
        let (values, value_bytes) = match &each {
            EachKey::Get | EachKey::Lcs(_) | EachKey::HasType(_) => (vec![None; keys.len()], 0),
            EachKey::Set(values) => (Vec::new(), keys.iter().chain(values).map(Bytes::len).sum()),
            EachKey::Exists(_) | EachKey::Delete => (Vec::new(), 0),
        };
        FanOut {
            keys,
            each,
            started: 0,
            open: 0,
            writing: BTreeSet::new(),
            values,
            value_bytes,
            count: 0,
            failure: None,
        }
    }

    fn writes(&self) -> bool {
        matches!(self.each, EachKey::Set(_) | EachKey::Delete)
    }

    fn start(&mut self) -> Next {
        while self.writes() && self.keys.get(self.started + 1) == Some(&self.keys[self.started]) {
            self.started += 1;
        }
        let at = self.started;
        let key = self.keys[at].clone();
        if self.writes() && !self.writing.insert(key.clone()) {
            return Next::Wait;
        }
        self.started += 1;
        self.open += 1;
        let query = match &self.each {
            EachKey::Set(values) => Query::Write(
                key,
                Op::Set { basis: Basis::Plain, value: values[at].clone(), expires_ms: None },
            ),
            EachKey::Delete => Query::Write(key, Op::Delete { basis: Basis::Plain }),
            EachKey::Exists(purpose) => Query::Read(key, *purpose),
            EachKey::Get | EachKey::Lcs(_) | EachKey::HasType(_) => Query::Read(key, ReadFor::ClientValue),
        };
        Next::Start(at, query)
    }

    fn take(&mut self, at: usize, answer: Answer, cx: &mut RunContext) -> Result<(), Failure> {
        if self.writes() {
            self.writing.remove(&self.keys[at]);
            self.count += usize::from(answer.into_success()? == ChangeResult::Reply(Reply::Integer(1)));
            return Ok(());
        }
        match (&self.each, answer.into_value(cx.wall_ms)?) {
            (_, None) => {}
            (EachKey::HasType(wanted), Some(value)) => {
                self.values[at] = (ValueType::of(&value) == *wanted).then(|| self.keys[at].clone());
            }
            (EachKey::Get | EachKey::Lcs(_), Some(value)) if !value.typed && self.failure.is_none() => {
                self.value_bytes += value.bytes.len();
                self.values[at] = Some(detached(&value.bytes));
            }
            (_, Some(_)) => self.count += 1,
        }
        cx.forecast.value_bytes = self.value_bytes / (self.started - self.open);
        cx.forecast.rest_bytes =
            (self.keys.len() - self.started).saturating_mul(cx.forecast.value_bytes).min(GATHER_BYTES);
        if self.value_bytes > GATHER_BYTES {
            (self.values, self.value_bytes) = (Vec::new(), 0);
            return Err(Failure::ReplyTooLarge);
        }
        Ok(())
    }

    fn finish(&mut self) -> Next {
        let mut values = take(&mut self.values).into_iter();
        Next::reply(match self.each {
            EachKey::Set(_) => ok(),
            EachKey::Exists(_) | EachKey::Delete => integer(self.count),
            EachKey::Get => {
                Reply::Array(values.map(|value| value.map_or(Reply::Null, Reply::Bulk)).collect())
            }
            EachKey::HasType(_) => Reply::Array(values.flatten().map(Reply::Bulk).collect()),
            EachKey::Lcs(_) if self.count > 0 => error(NO_STRINGS),
            EachKey::Lcs(options) => {
                let [a, b] = [(); 2].map(|()| values.next().flatten().unwrap_or_default());
                return Next::Done(Answer::Result(options.result(&a, &b)));
            }
        })
    }
}

impl Procedure for FanOut {
    fn next(&mut self, event: Event, cx: &mut RunContext) -> Result<Next, Failure> {
        cx.forecast.is_fan_out |=
            self.keys.len() > 1 && matches!(self.each, EachKey::Get | EachKey::Lcs(_) | EachKey::Set(_));
        let is_ready = matches!(event, Event::Ready);
        if let Event::Ended(at, ending) = event {
            self.open -= 1;
            if let Err(failure) = ending.and_then(|answer| self.take(at, answer, cx))
                && (self.failure.is_none() || failure.may_be_applied())
            {
                self.failure = Some(failure);
            }
        }
        if self.failure.is_none() && self.started < self.keys.len() {
            return Ok(if is_ready { self.start() } else { Next::Continue });
        }
        if self.open > 0 {
            return Ok(Next::Wait);
        }
        self.failure.take().map_or_else(|| Ok(self.finish()), Err)
    }

    fn memory_bytes(&self) -> usize {
        self.value_bytes
    }
}
