//! Reads named keys of one database of the source: the size of each value, then values and expiries.
//!
//! Redis buffers the replies of a whole pipeline. The sizes keep each pipeline of `GET`s and `DUMP`s small. A `DUMP` is decoded while it arrives.

use super::{
    SourceBatch, plain,
    server::{RedisServer, lacks_command},
};
use crate::{
    Entry, Key, Result, Value,
    entry::{Database, now_ms},
    error::{strange_reply, within},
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
/// The source adds up the memory of this many items. That of a longer collection is estimated from them.
const SAMPLES: &[u8] = b"100000";

/// A key whose value has not been read.
#[derive(Clone)]
struct Measured {
    key: Key,
    kind: ValueType,
    /// The number of items of a collection.
    items: u64,
    /// The length of a string, or the memory of a collection.
    bytes: u64,
}

impl Measured {
    /// The command that reads the value. `DUMP` reads a collection at one instant, and shows whether fields expire.
    fn command(&self) -> &'static str {
        if self.kind == ValueType::String { "GET" } else { "DUMP" }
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
    NoPermission,
    /// The source lacks `DUMP`, or forbids it.
    NoDump,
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
    pub(super) fn next_batch(&mut self, server: &mut RedisServer) -> Result<SourceBatch> {
        let (database, unread) = (self.database, self.measured.clone());
        let mut read =
            BatchRead { server, database, unread, retyped: Vec::new(), batch: SourceBatch::default() };
        let keys = read.storable(&self.names);
        read.measure(keys)?;
        read.read_values()?;
        self.names = read.retyped.iter().map(|key| key.name().clone()).collect();
        self.measured = read.unread;
        Ok(read.batch)
    }
}

/// One attempt to read a batch.
struct BatchRead<'a> {
    server: &'a mut RedisServer,
    database: u32,
    unread: VecDeque<Measured>,
    /// Keys that got another type between two commands. They are measured again.
    retyped: Vec<Key>,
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
                KeyAnswer::Reply(Reply::Integer(length @ 0..)) if length as u64 > STRING_BYTES as u64 => {
                    self.skip(key.name(), SkipReason::ValueTooLong(length as u64));
                }
                KeyAnswer::Reply(Reply::Integer(length @ 0..)) => {
                    self.unread.push_back(Measured {
                        key,
                        kind: ValueType::String,
                        items: 0,
                        bytes: length as u64,
                    });
                }
                KeyAnswer::Reply(_) | KeyAnswer::NoDump => return Err(self.strange("STRLEN")),
                KeyAnswer::WrongType => others.push(key),
                KeyAnswer::NoPermission => self.skip(key.name(), SkipReason::NoPermission),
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
                KeyAnswer::Reply(reply) => {
                    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
                }
                _ => "unknown".to_owned(),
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
                    counted.push(Measured { key, kind, items: items as u64, bytes: BATCH_BYTES });
                }
                KeyAnswer::Reply(_) | KeyAnswer::NoDump => return Err(self.strange(command(&kind))),
                KeyAnswer::WrongType => self.retyped.push(key),
                KeyAnswer::NoPermission => self.skip(key.name(), SkipReason::NoPermission),
            }
        }
        Ok(counted)
    }

    /// Adds collections to `unread`, with their memory in the source.
    fn weigh(&mut self, collections: Vec<Measured>) -> Result<()> {
        self.ask(
            collections.iter().map(|it| [b"MEMORY", &b"USAGE"[..], it.key.name(), b"SAMPLES", SAMPLES]),
        )?;
        for mut measured in collections {
            match self.server.client.receive() {
                Ok(Reply::Integer(bytes @ 0..)) => measured.bytes = bytes as u64,
                Err(error) if error.reply().is_none() => return Err(self.server.explain(error)),
                // The key is gone, or the source lacks the command. Then the collection counts as a whole batch.
                _ => {}
            }
            self.unread.push_back(measured);
        }
        Ok(())
    }

    fn read_values(&mut self) -> Result<()> {
        let (mut keys, mut bytes) = (Vec::new(), 0);
        while bytes < BATCH_BYTES
            && let Some(measured) = self.unread.pop_front()
        {
            bytes += measured.bytes;
            keys.push(measured);
        }
        let (is_absolute, asked_ms) = (self.server.tells_expiry_time, now_ms());
        let expiry = if is_absolute { "PEXPIRETIME" } else { "PTTL" };
        self.ask(
            keys.iter().flat_map(|it| [it.command(), expiry].map(|name| [name.as_bytes(), it.key.name()])),
        )?;
        let mut undumped = Vec::new();
        for measured in keys {
            let named = |error| within(format_args!("key {} could not be read", measured.key), error);
            match (self.value(&measured).map_err(named)?, self.answer()?) {
                (Err(KeyAnswer::WrongType), _) => self.retyped.push(measured.key),
                (Err(KeyAnswer::NoPermission), _) | (_, KeyAnswer::NoPermission) => {
                    self.skip(measured.key.name(), SkipReason::NoPermission);
                }
                // The key was deleted or has expired since it was listed.
                (Err(KeyAnswer::Reply(Reply::Null)), _) | (_, KeyAnswer::Reply(Reply::Integer(-2))) => {
                    self.batch.absent.push(measured.key)
                }
                (Ok(read), KeyAnswer::Reply(Reply::Integer(expiry @ -1..))) => {
                    let base_ms = if is_absolute { 0 } else { asked_ms };
                    let expires_ms = u64::try_from(expiry).ok().map(|ms| (base_ms + ms).min(i64::MAX as u64));
                    match read {
                        Ok(value) => self.batch.entries.push(Entry::single(measured.key, value, expires_ms)),
                        Err(SkipReason::NoDump | SkipReason::Encoding(_))
                            if measured.kind != ValueType::Stream =>
                        {
                            undumped.push((measured, expires_ms))
                        }
                        Err(reason) => self.skip(measured.key.name(), reason),
                    }
                }
                _ => return Err(self.strange(measured.command())),
            }
        }
        undumped.into_iter().try_for_each(|(measured, expires_ms)| self.read_plainly(measured, expires_ms))
    }

    fn read_plainly(&mut self, measured: Measured, expires_ms: Option<u64>) -> Result<()> {
        if measured.items > plain::ITEMS || measured.bytes > WHOLE_BYTES as u64 {
            self.skip(measured.key.name(), SkipReason::NoDump);
            return Ok(());
        }
        match plain::read(self.server, measured.key.name(), measured.kind)? {
            Some(Ok(all)) => {
                self.batch.entries.push(Entry::single(measured.key, Value::Collection(all), expires_ms))
            }
            Some(Err(error)) => self.skip(measured.key.name(), measured.skip_reason(error)),
            None => self.retyped.push(measured.key),
        }
        Ok(())
    }

    /// Receives the answer to [`Measured::command`]. The inner error is an answer without a value.
    fn value(&mut self, measured: &Measured) -> Result<Result<SourceValue, KeyAnswer>> {
        if measured.kind != ValueType::String
            && let Some(decoded) = self.payload()?
        {
            return Ok(Ok(decoded.map_err(|error| measured.skip_reason(error))));
        }
        Ok(match self.answer()? {
            KeyAnswer::Reply(Reply::Bulk(read)) if read.len() > STRING_BYTES => {
                Ok(Err(SkipReason::ValueTooLong(read.len() as u64)))
            }
            KeyAnswer::Reply(Reply::Bulk(read)) => Ok(Ok(Value::String(read))),
            KeyAnswer::NoDump => Ok(Err(SkipReason::NoDump)),
            other => Err(other),
        })
    }

    /// `None`: the next answer is no payload.
    fn payload(&mut self) -> Result<Option<Result<Value, PayloadError>>> {
        let (mut cutter, mut parts, mut state) = (PayloadCutter::default(), PartJoiner::default(), Ok(()));
        let received = self.server.client.receive_in_pieces(|piece| {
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
        self.server.client.receive().map(KeyAnswer::Reply).or_else(|error| match error.reply() {
            Some(reply) if reply.starts_with("WRONGTYPE") => Ok(KeyAnswer::WrongType),
            // The lack of a right to the command is an error of the whole copy.
            Some(reply) if reply.starts_with("NOPERM") && reply.contains("to access") => {
                Ok(KeyAnswer::NoPermission)
            }
            Some(reply)
                if lacks_command(reply)
                    && reply.split("with args").take(1).any(|head| head.to_lowercase().contains("dump")) =>
            {
                Ok(KeyAnswer::NoDump)
            }
            _ => Err(self.server.explain(error)),
        })
    }

    fn skip(&mut self, name: &Bytes, reason: SkipReason) {
        self.batch.skipped.push(SkippedKey { database: self.database, name: name.clone(), reason });
    }

    fn strange(&self, command: &str) -> crate::Error {
        strange_reply(self.server.client.address(), command)
    }
}
