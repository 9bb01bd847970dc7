//! Reads one database of the source: `SCAN`, then the length of each value, then values and expiries.
//!
//! Redis buffers the replies of a whole pipeline. The lengths keep each pipeline of `GET`s small, and values above the limit unread.

use super::{SkipReason, SkippedKey, SourceBatch, server::RedisServer};
use crate::{
    Entry, Key, Result,
    entry::{Database, now_ms},
    error::strange_reply,
};
use bytes::Bytes;
use clockwise_core::limits::{KEY_BYTES, VALUE_BYTES};
use clockwise_wire::resp::{Reply, encode_command};
use std::collections::VecDeque;

/// Keys that one `SCAN` examines. Redis takes about a millisecond for them.
const COUNT: &[u8] = b"1000";
/// Most bytes of the values of one batch, besides its last value.
const BATCH_BYTES: u64 = 2 * 1024 * 1024;

/// The answer to a command on a key.
enum KeyAnswer {
    Reply(Reply),
    WrongType,
    NoPermission,
}

pub(super) struct DatabaseScan<'a> {
    server: &'a mut RedisServer,
    database: u32,
    pattern: Option<Bytes>,
    /// `None` after the last page.
    cursor: Option<Bytes>,
    /// Strings of the last page that are not read yet, with their lengths.
    unread: VecDeque<(Key, u64)>,
    batch: SourceBatch,
}

impl<'a> DatabaseScan<'a> {
    /// Selects the database. Scans of one connection must go from lower to higher numbers.
    pub(super) fn new(server: &'a mut RedisServer, database: u32, pattern: Option<Bytes>) -> Result<Self> {
        if database != 0 {
            server.call(&[b"SELECT", database.to_string().as_bytes()])?;
        }
        let (cursor, unread) = (Some(Bytes::from_static(b"0")), VecDeque::new());
        Ok(DatabaseScan { server, database, pattern, cursor, unread, batch: SourceBatch::default() })
    }

    /// The next keys, which may be none. `None` at the end of the database.
    pub(super) fn next_batch(&mut self) -> Result<Option<SourceBatch>> {
        if self.unread.is_empty() {
            let Some(cursor) = self.cursor.take() else { return Ok(None) };
            let keys = self.list(&cursor)?;
            self.measure(keys)?;
        }
        self.read_values()?;
        Ok(Some(std::mem::take(&mut self.batch)))
    }

    /// The keys of the next page whose names and database Clockwise can store.
    fn list(&mut self, cursor: &[u8]) -> Result<Vec<Key>> {
        let mut command = vec![&b"SCAN"[..], cursor, b"COUNT", COUNT];
        command.extend(self.pattern.iter().flat_map(|pattern| [&b"MATCH"[..], pattern]));
        let reply = self.server.call(&command)?;
        let Some([Reply::Bulk(next), Reply::Array(names)]) = reply.as_elements() else {
            return Err(self.strange("SCAN"));
        };
        self.cursor = Some(next.clone()).filter(|next| &next[..] != b"0");
        let mut keys = Vec::with_capacity(names.len());
        for name in names {
            let Reply::Bulk(name) = name else { return Err(self.strange("SCAN")) };
            match Database::new(self.database) {
                None => self.skip(name, SkipReason::Database),
                Some(_) if name.len() > KEY_BYTES => self.skip(name, SkipReason::KeyTooLong),
                Some(database) => keys.push(Key::new(database, name.clone())),
            }
        }
        Ok(keys)
    }

    /// Adds the strings that are short enough to `unread`.
    fn measure(&mut self, keys: Vec<Key>) -> Result<()> {
        self.ask(&[b"STRLEN"], &keys)?;
        let mut others = Vec::new();
        for key in keys {
            match self.answer()? {
                KeyAnswer::Reply(Reply::Integer(length @ 0..)) if length as u64 > VALUE_BYTES as u64 => {
                    self.skip(key.name(), SkipReason::ValueTooLong(length as u64));
                }
                KeyAnswer::Reply(Reply::Integer(length @ 0..)) => self.unread.push_back((key, length as u64)),
                KeyAnswer::Reply(_) => return Err(self.strange("STRLEN")),
                KeyAnswer::WrongType => others.push(key),
                KeyAnswer::NoPermission => self.skip(key.name(), SkipReason::NoPermission),
            }
        }
        self.skip_by_type(others)
    }

    fn read_values(&mut self) -> Result<()> {
        let (mut keys, mut bytes, mut others) = (Vec::new(), 0, Vec::new());
        while bytes < BATCH_BYTES
            && let Some((key, length)) = self.unread.pop_front()
        {
            keys.push(key);
            bytes += length;
        }
        let (is_absolute, asked_ms) = (self.server.tells_expiry_time, now_ms());
        self.ask(&[b"GET", if is_absolute { b"PEXPIRETIME" } else { b"PTTL" }], &keys)?;
        for key in keys {
            match (self.answer()?, self.answer()?) {
                (KeyAnswer::WrongType, _) => others.push(key),
                (KeyAnswer::NoPermission, _) | (_, KeyAnswer::NoPermission) => {
                    self.skip(key.name(), SkipReason::NoPermission);
                }
                // The key was deleted or has expired since it was listed.
                (KeyAnswer::Reply(Reply::Null), _) | (_, KeyAnswer::Reply(Reply::Integer(-2))) => {}
                (KeyAnswer::Reply(Reply::Bulk(value)), _) if value.len() > VALUE_BYTES => {
                    self.skip(key.name(), SkipReason::ValueTooLong(value.len() as u64));
                }
                (KeyAnswer::Reply(Reply::Bulk(value)), KeyAnswer::Reply(Reply::Integer(expiry @ -1..))) => {
                    let base_ms = if is_absolute { 0 } else { asked_ms };
                    let expires_ms = u64::try_from(expiry).ok().map(|ms| (base_ms + ms).min(i64::MAX as u64));
                    self.batch.entries.push(Entry::plain(key, value, expires_ms));
                }
                _ => return Err(self.strange("GET")),
            }
        }
        self.skip_by_type(others)
    }

    /// Skips keys that were no strings, with the name of their type.
    fn skip_by_type(&mut self, keys: Vec<Key>) -> Result<()> {
        self.ask(&[b"TYPE"], &keys)?;
        for key in keys {
            let name = match self.answer()? {
                KeyAnswer::Reply(reply) => {
                    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
                }
                KeyAnswer::WrongType | KeyAnswer::NoPermission => "unknown".to_owned(),
            };
            match &name[..] {
                // The key was deleted, or replaced by a string, since it was read.
                "none" => {}
                "string" => self.unread.push_back((key, VALUE_BYTES as u64)),
                _ => self.skip(key.name(), SkipReason::Type(name)),
            }
        }
        Ok(())
    }

    /// Sends each of the commands for each key.
    fn ask(&mut self, commands: &[&[u8]], keys: &[Key]) -> Result<()> {
        let mut pipeline = Vec::new();
        for key in keys {
            commands.iter().for_each(|command| encode_command(&mut pipeline, &[command, key.name()]));
        }
        self.server.send(&pipeline)
    }

    fn answer(&mut self) -> Result<KeyAnswer> {
        self.server.client.receive().map(KeyAnswer::Reply).or_else(|error| match error.reply() {
            Some(reply) if reply.starts_with("WRONGTYPE") => Ok(KeyAnswer::WrongType),
            // The lack of a right to the command is an error of the whole copy.
            Some(reply) if reply.starts_with("NOPERM") && reply.contains("to access") => {
                Ok(KeyAnswer::NoPermission)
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
