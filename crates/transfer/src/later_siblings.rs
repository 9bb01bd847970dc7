//! Adds the causal values to missing keys. If the oldest sibling of a key is a plain value, it was written conditionally before.
//!
//! No command writes a causal value conditionally. Each is a `CW.SET` without a context, which replaces nothing. But it would hide the value
//! of a write that came between, so the key is read before and after each step, and the added values are then deleted again.

use crate::{
    Cluster, Entry, Key, Kind, ReplyError, Result, Sibling, Value,
    entry::now_ms,
    foreign::{field, number},
    pipelines::{Pipeline, Pipelines},
    reader::parse_sibling,
    retry::{Retry, Setback},
};
use clockwise_commands::limits::UNPAGED_BYTES;
use clockwise_wire::resp::Reply;
use std::{collections::BTreeSet, time::Duration};

pub(crate) const STRICT_QUORUM: [&[u8]; 3] = [b"W", b"QUORUM", b"STRICT"];
/// A server may hide a value this long before another one does.
const CLOCK_SKEW_MS: u64 = 1_000;

/// False if all members have run for this long, and none has got a causal write.
pub(crate) fn may_have_causal_writes(cluster: &Cluster, span: Duration) -> bool {
    let infos = cluster.ask_each(|client| client.text(&["INFO", "server", "clockwise"]));
    let is_clear = |info: &&String| {
        number(info, "has_causal_writes") == Some(0)
            && number(info, "uptime_in_seconds") >= Some(span.as_secs())
    };
    let clear = BTreeSet::from_iter(infos.values().filter(is_clear).map(|info| field(info, "node_id")));
    infos.values().filter_map(|info| number(info, "members")).max() != Some(clear.len() as u64)
}

/// Whether no server can have found the value expired so far.
pub(crate) fn is_surely_live(sibling: &Sibling, clock_offset_ms: i64) -> bool {
    sibling
        .expires_ms
        .is_none_or(|at_ms| at_ms > now_ms().saturating_add_signed(clock_offset_ms) + CLOCK_SKEW_MS)
}

/// The requests for some keys, on connections that owe no replies.
pub(crate) struct LaterSiblings<'a> {
    pub(crate) pipelines: &'a mut Pipelines,
    pub(crate) retry: &'a mut Retry,
    pub(crate) clock_offset_ms: i64,
}

/// How the adding has ended.
#[derive(Clone, Copy)]
pub(crate) enum Added {
    All,
    /// A client has written or deleted the key, and that holds.
    Overtaken,
    /// The key had the oldest siblings already, from an interrupted run or from a client. It stays as it is.
    Begun,
    /// A client's causal write came between. It holds beside the oldest sibling, and the later ones are left out.
    Cut,
    /// A client's write came between, and an added value cannot be taken back: its context was lost, or a client has replaced it.
    Mixed,
}

impl LaterSiblings<'_> {
    /// Adds what the keys lack. The keys must differ. Unless the values of a key `may_be_own`, it must be missing.
    pub(crate) fn add(
        &mut self,
        entries: &[Entry],
        may_be_own: impl Fn(&Entry) -> bool,
    ) -> Result<Vec<Added>> {
        let mut additions = Vec::from_iter(entries.iter().map(|it| Addition::new(it, may_be_own(it))));
        loop {
            match additions.iter().map(Addition::result).collect::<Option<Vec<_>>>() {
                Some(results) => return Ok(results),
                None => self.exchange(&mut additions)?,
            }
        }
    }

    /// At most one request for each unfinished key. Replies are also read after a failure, because only they have the contexts.
    fn exchange(&mut self, additions: &mut [Addition<'_>]) -> Result<()> {
        let (mut sent, mut broken, mut failure) = (Vec::new(), Vec::new(), None);
        // No reply is read during the sending, so long requests behind long replies could block both sides.
        let has_reads = additions.iter().any(|it| matches!(it.step, AddingStep::Read));
        for addition in additions.iter_mut().filter(|it| it.result().is_none()) {
            if has_reads && matches!(addition.step, AddingStep::Write) {
                continue;
            }
            match self.send(&addition.entry.key, |pipeline| addition.push(pipeline)) {
                Ok(index) => sent.push((addition, index)),
                Err(setback) => {
                    addition.on_failure(None);
                    failure = Some((addition.entry, setback));
                    break;
                }
            }
        }
        // A connection that fails here also fails to answer.
        let _ = self.pipelines.flush();
        for (addition, index) in sent {
            if broken.contains(&index) {
                addition.on_failure(None);
                continue;
            }
            let (pipeline, done) = (&mut self.pipelines.open[index], addition.done);
            match pipeline.allow_time_for(addition.entry.bytes()).and_then(|()| pipeline.receive()) {
                Ok(reply) => addition.on_reply(&reply, self.clock_offset_ms)?,
                Err(setback)
                    if setback.error.is(ReplyError::TooLarge)
                        && matches!(addition.step, AddingStep::Read) =>
                {
                    addition.on_hidden_collection(self.clock_offset_ms);
                }
                Err(setback) => {
                    addition.on_failure(setback.error.decoded());
                    if setback.error.reply().is_none() {
                        broken.push(index);
                    }
                    failure.get_or_insert((addition.entry, setback));
                }
            }
            // A good read between two failed writes is no progress.
            if addition.done > done || addition.result().is_some() {
                self.retry.succeeded();
            }
        }
        failure.map_or(Ok(()), |(entry, setback)| self.recover(&entry.key, setback))
    }

    /// Returns the index of the connection.
    fn send(
        &mut self,
        key: &Key,
        push: impl FnOnce(&mut Pipeline) -> Result<(), Setback>,
    ) -> Result<usize, Setback> {
        let index = self.pipelines.choose(key, key.database())?;
        push(&mut self.pipelines.open[index]).map(|()| index)
    }

    fn recover(&mut self, key: &Key, setback: Setback) -> Result<()> {
        self.retry
            .failed(setback)
            .map_err(|error| error.context(format_args!("key {key} could not be written")))?;
        self.pipelines.reset();
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum AddingStep {
    Read,
    Write,
    /// Ends when no context is left.
    Withdraw(Added),
}

/// The progress of one key.
struct Addition<'a> {
    entry: &'a Entry,
    step: AddingStep,
    /// So many of the oldest siblings have been there.
    done: usize,
    /// Each covers one added value.
    contexts: Vec<Vec<u8>>,
    /// A value may have been added whose context is not known.
    is_in_doubt: bool,
    /// Values that equal the entry's count as added. Otherwise a client has written them.
    may_be_own: bool,
}

impl<'a> Addition<'a> {
    fn new(entry: &'a Entry, may_be_own: bool) -> Addition<'a> {
        let done = usize::from(entry.siblings[0].kind == Kind::Register);
        Addition { entry, step: AddingStep::Read, done, contexts: Vec::new(), is_in_doubt: false, may_be_own }
    }

    fn result(&self) -> Option<Added> {
        match self.step {
            AddingStep::Withdraw(added) if self.contexts.is_empty() => Some(added),
            _ => None,
        }
    }

    fn push(&self, pipeline: &mut Pipeline) -> Result<(), Setback> {
        let name = &self.entry.key.name()[..];
        match self.step {
            AddingStep::Read => pipeline.push(&[b"CW.DUMP", name]),
            AddingStep::Write => {
                let Sibling { value: Value::String(value), expires_ms, .. } = &self.entry.siblings[self.done]
                else {
                    unreachable!("a collection is a plain value, and the oldest")
                };
                let expiry = expires_ms.map(|at_ms| at_ms.to_string());
                let mut command = [&[&b"CW.SET"[..], name, &value[..]][..], &STRICT_QUORUM].concat();
                command.extend(expiry.iter().flat_map(|at_ms| [&b"PXAT"[..], at_ms.as_bytes()]));
                pipeline.push(&command)
            }
            AddingStep::Withdraw(_) => {
                let context = self.contexts.last().expect("a finished key sends nothing");
                pipeline
                    .push(&[&[&b"CW.DEL"[..], name, b"CONTEXT", &context[..]][..], &STRICT_QUORUM].concat())
            }
        }
    }

    /// `None`: there is no reply.
    fn on_failure(&mut self, refusal: Option<ReplyError>) {
        if let AddingStep::Write = self.step {
            self.is_in_doubt |= refusal.is_none_or(|it| it == ReplyError::UnknownOutcome);
            self.step = AddingStep::Read;
        }
    }

    fn on_reply(&mut self, reply: &Reply, clock_offset_ms: i64) -> Result<()> {
        match self.step {
            AddingStep::Read => {
                let values =
                    reply.as_elements().and_then(|parts| parts.get(2)?.as_elements()).unwrap_or_default();
                let found = values.iter().map(|it| self.position_of(it)).collect::<Result<Vec<_>>>()?;
                self.judge(&found, clock_offset_ms);
            }
            AddingStep::Write => {
                let context = reply.field(b"context").and_then(Reply::as_bytes);
                self.is_in_doubt |= context.is_none();
                self.contexts.extend(context.map(<[u8]>::to_vec));
                (self.done, self.step) = (self.done + 1, AddingStep::Read);
            }
            AddingStep::Withdraw(_) => drop(self.contexts.pop()),
        }
        Ok(())
    }

    /// A sibling hides a collection that no reply can hold. So no plain write has replaced the two.
    fn on_hidden_collection(&mut self, clock_offset_ms: i64) {
        let found = match self.may_be_own && self.has_large_collection() {
            true => (0..self.done.max(2)).map(|at| Some(self.first_equal(at))).collect(),
            false => vec![None],
        };
        self.judge(&found, clock_offset_ms);
    }

    fn has_large_collection(&self) -> bool {
        matches!(&self.entry.siblings[..], [oldest, _, ..] if oldest.value.is_collection() && oldest.value.bytes() > UNPAGED_BYTES)
    }

    /// The first sibling that equals a value of `CW.DUMP`. `None`: a client has written the value.
    fn position_of(&self, value: &Reply) -> Result<Option<usize>> {
        // Of a large collection only the root is sent. Its items are compared once a sibling hides it.
        let Some(found) = parse_sibling(value) else { return Ok(self.has_large_collection().then_some(0)) };
        for (at, own) in self.entry.siblings.iter().enumerate() {
            if own.expires_ms == found.expires_ms && own.value.equals(&found.value)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    fn first_equal(&self, at: usize) -> usize {
        let (earlier, own) = (&self.entry.siblings[..at], &self.entry.siblings[at]);
        earlier.iter().position(|it| it.expires_ms == own.expires_ms && it.value == own.value).unwrap_or(at)
    }

    /// Chooses the next step. `found` has the [positions](Self::position_of) of the key's values, the oldest first.
    fn judge(&mut self, found: &[Option<usize>], clock_offset_ms: i64) {
        let saved = &self.entry.siblings;
        let wanted = Vec::from_iter((0..saved.len()).map(|at| Some(self.first_equal(at))));
        if !self.may_be_own && (self.done > 0 || !found.is_empty()) {
            let is_begun = (1..wanted.len()).contains(&found.len()) && wanted.starts_with(found);
            self.step = AddingStep::Withdraw(if is_begun { Added::Begun } else { Added::Overtaken });
            return;
        }
        self.may_be_own = true;
        let copies = |all: &[Option<usize>], at: usize| all.iter().filter(|it| **it == wanted[at]).count();
        let is_there = |at: usize| copies(found, at) >= copies(&wanted[..=at], at);
        let is_lost = |at: usize| !is_there(at) && is_surely_live(&saved[at], clock_offset_ms);
        self.done = (self.done..saved.len()).rfind(|at| is_there(*at)).map_or(self.done, |at| at + 1);
        let (is_whole, has_foreign) = (!(0..self.done).any(is_lost), found.contains(&None));
        // A read-modify-write may have built on the added value while that hid a client's.
        let is_replaced = !self.contexts.is_empty() && is_lost(self.done - 1);
        self.step = match () {
            () if is_whole && !has_foreign && self.done < saved.len() => AddingStep::Write,
            // A write after the last sibling is not hidden.
            () if is_whole && self.done == saved.len() && (!has_foreign || found.last() == Some(&None)) => {
                self.contexts.clear();
                AddingStep::Withdraw(Added::All)
            }
            () if self.is_in_doubt || is_replaced && has_foreign => AddingStep::Withdraw(Added::Mixed),
            () if saved[0].kind == Kind::Register && is_there(0) => AddingStep::Withdraw(Added::Cut),
            () => AddingStep::Withdraw(Added::Overtaken),
        };
    }
}
