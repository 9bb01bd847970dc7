//! Reads named keys of one database of the source: the size of each value, then values and expiries.
//!
//! Redis buffers the replies of a whole pipeline. The sizes keep each pipeline of `GET`s and `DUMP`s within its free memory, and a value
//! that does not fit is read in pages. If pages cannot copy it, it gets most of the free memory for itself. A `DUMP` is decoded while it arrives.

use super::{
    SourceBatch,
    dump_size::dump_bytes,
    headroom::Headroom,
    paged::{FRAME_BYTES, PagedKey, Unread},
    plain,
    server::{RedisServer, lacks_command},
};
use crate::{
    Entry, Error, Key, Progress, ReplyError, Result, Value,
    entry::{Database, now_ms},
    error::strange_reply,
    foreign::{code_of, text_of},
    parts::{PartJoiner, distinct},
    skipped::{SkipReason, SkippedKey},
};
use bytes::Bytes;
use clockwise_commands::{
    collection::{Collection, ValueType},
    limits::WHOLE_BYTES,
    rdb::{PayloadCutter, PayloadError},
};
use clockwise_core::limits::{KEY_BYTES, STRING_BYTES};
use clockwise_wire::resp::{Reply, encode_command};
use std::collections::VecDeque;

/// Most bytes of the values of one batch, besides its last value.
const BATCH_BYTES: u64 = 2 * 1024 * 1024;
/// A source without a limit adds up the memory of this many items. That of a longer collection is estimated from them.
const SAMPLES: &[u8] = b"100000";

/// A key whose value has not been read.
#[derive(Clone)]
struct Measured {
    key: Key,
    kind: ValueType,
    /// The number of items of a collection.
    items: u64,
    /// The length of a string, or the memory of a collection. `None`: the source does not tell.
    bytes: Option<u64>,
    /// Pages have given no exact copy.
    is_undivided: bool,
}

impl Measured {
    /// The command that reads the value. `DUMP` reads a collection at one instant, and shows whether fields expire.
    fn command(&self) -> &'static str {
        if self.kind == ValueType::String { "GET" } else { "DUMP" }
    }

    /// The bytes of the replies with the value and its expiry. Items of unknown size count as the largest that can be copied.
    fn reply_bytes(&self) -> u64 {
        let feared = self.items.saturating_add(1).saturating_mul(STRING_BYTES as u64);
        self.bytes.unwrap_or(feared).saturating_add(2 * FRAME_BYTES)
    }

    fn skip_reason(&self, error: PayloadError) -> SkipReason {
        match error {
            PayloadError::TooLarge => self.too_large(),
            PayloadError::StringTooLong => SkipReason::ItemTooLong,
            PayloadError::FieldExpiry => SkipReason::FieldExpiry,
            error => SkipReason::Encoding(error),
        }
    }

    fn too_large(&self) -> SkipReason {
        SkipReason::CollectionTooLarge { type_name: self.kind.name(), items: self.items }
    }
}

/// A value of the source, or why it cannot be copied.
type SourceValue = Result<Value, SkipReason>;

/// The answer to a command on a key.
enum KeyAnswer {
    Reply(Reply),
    WrongType,
    /// The user lacks the right to the key or to the command, or the source lacks the command.
    Refused(Error),
}

/// Keys of one database of one master that are still to be read.
#[derive(Clone, Default)]
pub(crate) struct PendingKeys {
    pub(super) master: usize,
    pub(super) database: u32,
    pub(super) names: Vec<Bytes>,
    measured: VecDeque<Measured>,
}

impl PendingKeys {
    pub(super) fn new(master: usize, database: u32, names: Vec<Bytes>) -> PendingKeys {
        PendingKeys { master, database, names, measured: VecDeque::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.measured.is_empty()
    }

    /// Reads some of the keys. After an error all of them are still pending.
    pub(super) fn next_batch(
        &mut self,
        server: &mut RedisServer,
        confirms_pages: bool,
        string_bytes: usize,
        progress: &Progress,
    ) -> Result<SourceBatch> {
        let (database, unread) = (self.database, self.measured.clone());
        let mut read = BatchRead {
            server,
            confirms_pages,
            string_bytes,
            progress,
            database,
            unread,
            retyped: Vec::new(),
            refused: Vec::new(),
            batch: SourceBatch::default(),
        };
        let keys = read.storable(&self.names);
        read.measure(keys)?;
        read.read_values()?;
        read.skip_forbidden()?;
        self.names = read.retyped.iter().map(|key| key.name().clone()).collect();
        self.measured = read.unread;
        Ok(read.batch)
    }
}

/// One attempt to read a batch.
struct BatchRead<'a> {
    server: &'a mut RedisServer,
    confirms_pages: bool,
    string_bytes: usize,
    progress: &'a Progress,
    database: u32,
    unread: VecDeque<Measured>,
    /// Keys that got another type between two commands. They are measured again.
    retyped: Vec<Key>,
    refused: Vec<(Key, Error)>,
    batch: SourceBatch,
}

impl BatchRead<'_> {
    /// The keys whose names and database Clockwise can store. Skips the others.
    fn storable(&mut self, names: &[Bytes]) -> Vec<Key> {
        let mut keys = Vec::with_capacity(names.len());
        for name in names {
            match Database::new(self.database) {
                None => self.skip(name, SkipReason::Database),
                Some(_) if name.len() > KEY_BYTES => self.skip(name, SkipReason::KeyTooLong),
                Some(database) => keys.push(Key::new(database, name.clone())),
            }
        }
        keys
    }

    /// Adds the keys whose values may fit to `unread`. Most keys are strings, and take one command.
    fn measure(&mut self, keys: Vec<Key>) -> Result<()> {
        self.ask(keys.iter().map(|key| [b"STRLEN", &key.name()[..]]))?;
        let mut others = Vec::new();
        for key in keys {
            match self.answer()? {
                KeyAnswer::Reply(Reply::Integer(length @ 0..))
                    if length as u64 > self.string_bytes as u64 =>
                {
                    self.skip(key.name(), SkipReason::ValueTooLong(length as u64));
                }
                KeyAnswer::Reply(Reply::Integer(length @ 0..)) => {
                    self.unread.push_back(Measured {
                        key,
                        kind: ValueType::String,
                        items: 0,
                        bytes: Some(length as u64),
                        is_undivided: false,
                    });
                }
                KeyAnswer::Reply(_) => return Err(self.strange("STRLEN")),
                KeyAnswer::WrongType => others.push(key),
                KeyAnswer::Refused(error) => self.refused.push((key, error)),
            }
        }
        let collections = self.find_collections(others)?;
        let counted = self.count_items(collections)?;
        self.weigh(counted)
    }

    /// The collections among keys that were no strings. Skips keys of other types.
    fn find_collections(&mut self, keys: Vec<Key>) -> Result<Vec<(Key, ValueType)>> {
        self.ask(keys.iter().map(|key| [b"TYPE", &key.name()[..]]))?;
        let mut collections = Vec::new();
        for key in keys {
            let name = match self.answer()? {
                KeyAnswer::Reply(reply) => text_of(&reply),
                KeyAnswer::Refused(error) => {
                    self.refused.push((key, error));
                    continue;
                }
                KeyAnswer::WrongType => "unknown".to_owned(),
            };
            match ValueType::from_name(name.as_bytes()) {
                Some(ValueType::String) => self.retyped.push(key),
                Some(kind) => collections.push((key, kind)),
                // The key was deleted since it was read.
                None if name == "none" => self.batch.absent.push(key),
                None => self.skip(key.name(), SkipReason::Type(name)),
            }
        }
        Ok(collections)
    }

    fn count_items(&mut self, collections: Vec<(Key, ValueType)>) -> Result<Vec<Measured>> {
        let command = |kind: &ValueType| match kind {
            ValueType::Hash => "HLEN",
            ValueType::Set => "SCARD",
            ValueType::SortedSet => "ZCARD",
            ValueType::Stream => "XLEN",
            ValueType::List | ValueType::String => "LLEN",
        };
        self.ask(collections.iter().map(|(key, kind)| [command(kind).as_bytes(), key.name()]))?;
        let mut counted = Vec::new();
        for (key, kind) in collections {
            match self.answer()? {
                KeyAnswer::Reply(Reply::Integer(items @ 0..)) => {
                    counted.push(Measured {
                        key,
                        kind,
                        items: items as u64,
                        bytes: None,
                        is_undivided: false,
                    });
                }
                KeyAnswer::Reply(_) => return Err(self.strange(command(&kind))),
                KeyAnswer::WrongType => self.retyped.push(key),
                KeyAnswer::Refused(error) => self.refused.push((key, error)),
            }
        }
        Ok(counted)
    }

    /// Adds collections to `unread`, with their memory in the source.
    fn weigh(&mut self, collections: Vec<Measured>) -> Result<()> {
        // An estimate may miss the largest items.
        let samples = if self.server.headroom()? == Headroom::Unlimited { SAMPLES } else { b"0" };
        self.ask(
            collections.iter().map(|it| [b"MEMORY", &b"USAGE"[..], it.key.name(), b"SAMPLES", samples]),
        )?;
        for mut measured in collections {
            match self.server.receive() {
                Ok(Reply::Integer(bytes @ 0..)) => measured.bytes = Some(bytes as u64),
                Err(error) if error.reply().is_none() => return Err(error),
                // The key is gone, or the source lacks the command.
                _ => {}
            }
            self.unread.push_back(measured);
        }
        Ok(())
    }

    fn read_values(&mut self) -> Result<()> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        let most_bytes = self.server.headroom()?.reply_bytes();
        while bytes < BATCH_BYTES.min(self.server.burst_bytes())
            && self.unread.front().is_some_and(|next| next.reply_bytes() <= most_bytes - bytes)
            && let Some(measured) = self.unread.pop_front()
        {
            bytes += measured.reply_bytes();
            keys.push(measured);
        }
        if keys.is_empty() {
            return self.unread.pop_front().map_or(Ok(()), |large| self.read_in_pages(large));
        }
        self.read_whole(keys)
    }

    fn read_whole(&mut self, keys: Vec<Measured>) -> Result<()> {
        let (expiry, base_ms) = self.expiry_command();
        self.ask(
            keys.iter().flat_map(|it| [it.command(), expiry].map(|name| [name.as_bytes(), it.key.name()])),
        )?;
        let mut undumped = Vec::new();
        for measured in keys {
            let named = |error: Error| error.context(format_args!("key {} could not be read", measured.key));
            let began_bytes = self.server.received_bytes;
            match (self.value(&measured).map_err(named)?, self.answer()?) {
                (Err(KeyAnswer::WrongType), _) => self.retyped.push(measured.key),
                (Err(KeyAnswer::Refused(error)), _) | (_, KeyAnswer::Refused(error)) => {
                    self.refused.push((measured.key, error))
                }
                // The key was deleted or has expired since it was listed.
                (Err(KeyAnswer::Reply(Reply::Null)), _) | (_, KeyAnswer::Reply(Reply::Integer(-2))) => {
                    self.batch.absent.push(measured.key)
                }
                (Ok(read), KeyAnswer::Reply(Reply::Integer(expiry @ -1..))) => {
                    let expires_ms = expiry_time_ms(expiry, base_ms);
                    match read {
                        Ok(value) => self.batch.entries.push(Entry::single(measured.key, value, expires_ms)),
                        Err(SkipReason::NoDump | SkipReason::Encoding(_))
                            if measured.kind != ValueType::Stream =>
                        {
                            undumped.push((measured, expires_ms))
                        }
                        Err(reason) => self.skip_read(&measured, began_bytes, reason),
                    }
                }
                _ => return Err(self.strange(measured.command())),
            }
        }
        undumped.into_iter().try_for_each(|(measured, expires_ms)| self.read_plainly(measured, expires_ms))
    }

    fn read_plainly(&mut self, measured: Measured, expires_ms: Option<u64>) -> Result<()> {
        let began_bytes = self.server.received_bytes;
        if measured.items > plain::ITEMS || measured.bytes > Some(WHOLE_BYTES as u64) {
            self.skip_read(&measured, began_bytes, SkipReason::NoDump);
            return Ok(());
        }
        // A packed number takes less memory than its digits.
        let bytes = measured.reply_bytes() + measured.items * 4 * FRAME_BYTES;
        let headroom = self.server.headroom()?;
        if !measured.is_undivided && bytes > headroom.reply_bytes() {
            return self.read_in_pages(measured);
        }
        if measured.is_undivided && !headroom.takes_alone(bytes) && !self.server.limits.allows_eviction {
            self.skip_read(&measured, began_bytes, SkipReason::NoHeadroom);
            return Ok(());
        }
        match plain::read(self.server, measured.key.name(), measured.kind)? {
            Some(Ok(all)) => {
                self.batch.entries.push(Entry::single(measured.key, Value::Collection(all), expires_ms))
            }
            Some(Err(error)) => self.skip_read(&measured, began_bytes, measured.skip_reason(error)),
            None => self.retyped.push(measured.key),
        }
        Ok(())
    }

    /// The command that tells an expiry, and the time from which its answer counts.
    fn expiry_command(&self) -> (&'static str, u64) {
        if self.server.tells_expiry_time { ("PEXPIRETIME", 0) } else { ("PTTL", now_ms()) }
    }

    fn read_in_pages(&mut self, measured: Measured) -> Result<()> {
        let began_bytes = self.server.received_bytes;
        match self.paged_entry(&measured) {
            Ok((entry, true)) => self.batch.entries.push(entry),
            Ok((entry, false)) => self.read_changing(measured, entry, began_bytes)?,
            Err(Unread::Skipped(SkipReason::NoHeadroom)) => {
                self.read_alone(measured.reply_bytes(), measured, began_bytes)?
            }
            Err(Unread::Replaced) => self.retyped.push(measured.key),
            Err(Unread::Skipped(reason)) => self.skip_read(&measured, began_bytes, reason),
            Err(Unread::Refused) => {
                let name = measured.key.name();
                if self.server.may_read(&[name])? == [false] {
                    self.skip(name, SkipReason::NoPermission);
                } else if self.server.call(&[b"TYPE", name])?.as_bytes()
                    == Some(measured.kind.name().as_bytes())
                {
                    self.read_alone(measured.reply_bytes(), measured, began_bytes)?;
                } else {
                    self.retyped.push(measured.key);
                }
            }
            Err(Unread::Failed(error)) => {
                return Err(error.context(format_args!("key {} could not be read", measured.key)));
            }
        }
        Ok(())
    }

    /// Reads a value in one reply of about this size, or skips it.
    fn read_alone(&mut self, bytes: u64, measured: Measured, began_bytes: u64) -> Result<()> {
        if self.server.headroom()?.takes_alone(bytes) || self.server.limits.allows_eviction {
            return self.read_whole(vec![Measured { is_undivided: true, ..measured }]);
        }
        self.skip_read(&measured, began_bytes, SkipReason::NoHeadroom);
        Ok(())
    }

    /// Reads a key again whose pages were of different moments.
    fn read_changing(&mut self, measured: Measured, paged: Entry, began_bytes: u64) -> Result<()> {
        let value = &paged.siblings[0].value;
        let bytes = measured.bytes.unwrap_or(value.items() as u64 * FRAME_BYTES + value.bytes() as u64);
        let measured = Measured { bytes: Some(bytes.max(value.bytes() as u64)), ..measured };
        let mut bytes = measured.reply_bytes();
        let fits = self.server.headroom()?.takes_alone(bytes);
        // Their positions shift, so their pages are of no use.
        if matches!(measured.kind, ValueType::String | ValueType::List) {
            if !fits {
                bytes = dump_bytes(self.server, value, bytes)?;
            }
            return self.read_alone(bytes, measured, began_bytes);
        }
        if fits {
            let skipped = self.batch.skipped.len();
            self.read_alone(bytes, measured, began_bytes)?;
            if self.batch.skipped.len() == skipped {
                return Ok(());
            }
            // The source has no readable `DUMP`, and the pages are better than nothing.
            self.batch.skipped.truncate(skipped);
            self.batch.skipped_bytes.remove(paged.key.name());
        }
        self.progress.warn_once(format!(
            "key {} changed while it was read in pages, so its items are of different moments",
            paged.key
        ));
        self.batch.entries.push(paged);
        Ok(())
    }

    /// With false if a second pass has found another value.
    fn paged_entry(&mut self, measured: &Measured) -> Result<(Entry, bool), Unread> {
        let key = &measured.key;
        let mut paged = PagedKey {
            server: self.server,
            name: key.name(),
            kind: measured.kind,
            string_bytes: self.string_bytes,
        };
        if let Some(bytes) = measured.bytes {
            paged.require_room(bytes, measured.items)?;
        }
        let (value, is_same) = if self.confirms_pages {
            paged.read_confirmed()?
        } else {
            let warning = "keys that may not fit into the source's free memory are read in pages: their copies are exact only once their writers stop";
            self.progress.warn_once(warning.to_owned());
            (paged.read()?, true)
        };
        let (command, base_ms) = self.expiry_command();
        match self.server.call(&[command.as_bytes(), key.name()])? {
            Reply::Integer(-2) => Err(Unread::Replaced),
            Reply::Integer(expiry) => {
                Ok((Entry::single(key.clone(), value, expiry_time_ms(expiry, base_ms)), is_same))
            }
            _ => Err(self.strange(command).into()),
        }
    }

    /// Receives the answer to [`Measured::command`]. The inner error is an answer without a value.
    fn value(&mut self, measured: &Measured) -> Result<Result<SourceValue, KeyAnswer>> {
        if measured.kind != ValueType::String
            && let Some(decoded) = self.payload()?
        {
            return Ok(Ok(decoded.map_err(|error| measured.skip_reason(error))));
        }
        Ok(match self.answer()? {
            KeyAnswer::Reply(Reply::Bulk(read)) if read.len() > self.string_bytes => {
                Ok(Err(SkipReason::ValueTooLong(read.len() as u64)))
            }
            KeyAnswer::Reply(Reply::Bulk(read)) => Ok(Ok(Value::String(read))),
            KeyAnswer::Refused(_) if measured.kind != ValueType::String => Ok(Err(SkipReason::NoDump)),
            other => Err(other),
        })
    }

    /// `None`: the next answer is no payload.
    fn payload(&mut self) -> Result<Option<Result<Value, PayloadError>>> {
        let (mut cutter, mut parts, mut state) = (PayloadCutter::default(), PartJoiner::default(), Ok(()));
        let received = self.server.client.receive_in_pieces(|piece| {
            self.server.received_bytes += piece.len() as u64;
            let part = state.and_then(|()| cutter.push(piece));
            state = part.map(|part| part.iter().filter_map(Collection::of).for_each(|part| parts.push(part)));
        });
        if !received.map_err(|error| self.server.explain(error))? {
            return Ok(None);
        }
        Ok(Some(match state.and_then(|()| cutter.finish()).map(Value::of) {
            Ok(last) if !parts.is_empty() => {
                parts.push_all(&last)?;
                Ok(distinct(parts.finish().expect("the parts have one type"))?)
            }
            whole => whole,
        }))
    }

    /// Sends the commands in one pipeline.
    fn ask<'k, const N: usize>(&mut self, commands: impl Iterator<Item = [&'k [u8]; N]>) -> Result<()> {
        let mut pipeline = Vec::new();
        commands.for_each(|command| encode_command(&mut pipeline, &command));
        self.server.send(&pipeline)
    }

    fn answer(&mut self) -> Result<KeyAnswer> {
        match self.server.receive() {
            Err(error) if code_of(&error) == "WRONGTYPE" => Ok(KeyAnswer::WrongType),
            Err(error) if lacks_command(&error) => Ok(KeyAnswer::Refused(error)),
            reply => reply.map(KeyAnswer::Reply),
        }
    }

    /// Skips the keys that the user may not read. Any other refusal is an error of the whole copy.
    fn skip_forbidden(&mut self) -> Result<()> {
        let refused = std::mem::take(&mut self.refused);
        let readable =
            self.server.may_read(&Vec::from_iter(refused.iter().map(|(key, _)| &key.name()[..])))?;
        for ((key, error), is_readable) in refused.into_iter().zip(readable) {
            if is_readable || !error.is(ReplyError::NoPermission) {
                return Err(error);
            }
            self.skip(key.name(), SkipReason::NoPermission);
        }
        Ok(())
    }

    /// Skips a key whose value the source has sent since `began_bytes`, perhaps compressed.
    fn skip_read(&mut self, measured: &Measured, began_bytes: u64, reason: SkipReason) {
        let bytes = measured.bytes.unwrap_or(0).max(self.server.received_bytes - began_bytes);
        self.batch.skipped_bytes.insert(measured.key.name().clone(), bytes as usize);
        self.skip(measured.key.name(), reason);
    }

    fn skip(&mut self, name: &Bytes, reason: SkipReason) {
        self.batch.skipped.push(SkippedKey { database: self.database, name: name.clone(), reason });
    }

    fn strange(&self, command: &str) -> Error {
        strange_reply(self.server.client.address(), command)
    }
}

/// `None`: the key does not expire.
fn expiry_time_ms(answer: i64, base_ms: u64) -> Option<u64> {
    u64::try_from(answer).ok().map(|ms| (base_ms + ms).min(i64::MAX as u64))
}
