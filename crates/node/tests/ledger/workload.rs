//! The writes of one client. Each key has one writer, who mixes plain writes and read-modify-writes.
//! Nothing reads, so that read repair does not help.

use crate::{
    harness::ok,
    ledger::{ACCOUNT, Content, DISTANT_MS, Item, Key, Ledger},
};
use bytes::Bytes;
use clockwise_commands::collection::ValueType::{self, Hash, List, Set, SortedSet};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::time::{SystemTime, UNIX_EPOCH};

const LONGEST_VALUE_BYTES: usize = 10_240;
/// *Blocks* are adjacent keys whose records have just over 4 KiB. Among them, limits of bytes and limits of records are reached at the
/// same key, which random lengths do only once in many megabytes.
const BLOCKS: usize = 1_100;
/// The name and the value of a block.
const BLOCK_BYTES: usize = 4_080;
/// The same in a namespace, whose records have more overhead.
const NAMESPACE_BLOCK_BYTES: usize = 4_030;

/// Where a client writes, and its part of all data.
#[derive(Clone, Copy)]
pub struct Share {
    pub namespace: Option<&'static str>,
    pub prefix: &'static str,
    pub percent: u64,
    pub has_blocks: bool,
}

pub struct Write {
    pub key: Key,
    pub kind: ValueType,
    pub command: Vec<Bytes>,
    pub reply: Reply,
    pub result: Option<Content>,
    /// The key gets no further write.
    pub is_last: bool,
}

impl Write {
    fn new(name: &'static str, key: Key, kind: ValueType, reply: Reply) -> Write {
        let command = vec![name.into(), key.name.clone().into()];
        Write { key, kind, command, reply, result: None, is_last: false }
    }
}

pub struct Workload {
    share: Share,
    rng: Rng,
    /// Random bytes. All values are slices of them, so the ledger needs no copies.
    noise: Bytes,
    /// The keys that may be written again, deleted ones included. Recently written ones are near the end.
    idle: Vec<(Key, ValueType)>,
    blocks_left: usize,
    /// The accounts that may be written again.
    accounts: Vec<Key>,
}

impl Workload {
    pub fn new(share: Share, noise: Bytes, rng: Rng) -> Workload {
        let blocks_left = if share.has_blocks { BLOCKS } else { 0 };
        Workload { share, rng, noise, idle: Vec::new(), blocks_left, accounts: Vec::new() }
    }

    pub fn next_block(&mut self) -> Option<Write> {
        self.blocks_left = self.blocks_left.checked_sub(1)?;
        let key = self.key(&format!("block:{:04}", self.blocks_left));
        let bytes = if key.namespace.is_some() { NAMESPACE_BLOCK_BYTES } else { BLOCK_BYTES };
        let length = bytes - key.name.len();
        Some(Write { is_last: true, ..self.set(key, length) })
    }

    /// Writes a new key.
    pub fn create(&mut self) -> Write {
        let kind = [Hash, List, Set, SortedSet].get(self.rng.usize(..50)).copied();
        let number = self.rng.u64(..);
        self.add(self.key(&format!("key:{number:016x}")), kind.unwrap_or(ValueType::String), None)
    }

    /// Any write. Its key is not chosen again until it is [released](Workload::release).
    pub fn change(&mut self, ledger: &Ledger) -> Write {
        if self.idle.is_empty() || self.rng.u8(..4) == 0 {
            return self.create();
        }
        let first = if self.rng.bool() { 0 } else { self.idle.len().saturating_sub(100) };
        let (key, kind) = self.idle.swap_remove(self.rng.usize(first..self.idle.len()));
        let Some(old) = ledger.acknowledged(&key) else { return self.add(key, kind, None) };
        match self.rng.u8(..10) {
            0..3 => Write::new("DEL", key, kind, Reply::Integer(1)),
            3..5 => self.expire(key, old),
            5..7 if old.items.len() > 1 => self.remove_items(key, old),
            _ => self.add(key, kind, Some(old)),
        }
    }

    /// Two writes that keep the sum of the accounts at zero if both take effect.
    pub fn transfer(&mut self, ledger: &Ledger) -> [Write; 2] {
        let amount = self.rng.i64(1..1_000_000);
        [-amount, amount].map(|amount| {
            let (at, number) = (self.rng.usize(..8), self.rng.u64(..));
            let key = match at < self.accounts.len() {
                true => self.accounts.swap_remove(at),
                false => self.key(&format!("{ACCOUNT}{number:016x}")),
            };
            let balance = ledger.acknowledged(&key).map_or(0, Content::balance) + amount;
            let mut write = Write::new("INCRBY", key, ValueType::String, Reply::Integer(balance));
            write.command.push(amount.to_string().into());
            Write { result: Some(Content::string(balance.to_string().into(), None)), ..write }
        })
    }

    pub fn release(&mut self, write: &Write) {
        if write.key.name.contains(ACCOUNT) {
            self.accounts.push(write.key.clone());
        } else if !write.is_last {
            self.idle.push((write.key.clone(), write.kind));
        }
    }

    fn key(&self, name: &str) -> Key {
        Key { namespace: self.share.namespace, name: format!("{}{name}", self.share.prefix) }
    }

    fn value(&mut self, length: usize) -> Bytes {
        let start = self.rng.usize(..self.noise.len() - length);
        self.noise.slice(start..start + length)
    }

    fn set(&mut self, key: Key, length: usize) -> Write {
        let (mut write, value) = (Write::new("SET", key, ValueType::String, ok()), self.value(length));
        write.command.push(value.clone());
        Write { result: Some(Content::string(value, None)), ..write }
    }

    fn item(&mut self, kind: ValueType, longest_bytes: usize) -> Item {
        let length = self.rng.usize(..=longest_bytes);
        let name = format!("{:032x}", self.rng.u128(..)).into();
        match kind {
            Hash => (name, self.value(length)),
            SortedSet => (name, self.rng.i16(..).to_string().into()),
            Set => (name, Bytes::new()),
            _ => (self.value(length), Bytes::new()),
        }
    }

    /// Replaces a string, or adds items to a collection.
    fn add(&mut self, key: Key, kind: ValueType, old: Option<&Content>) -> Write {
        let name = match kind {
            Hash => "HSET",
            List => "RPUSH",
            Set => "SADD",
            SortedSet => "ZADD",
            _ => {
                let length = self.rng.usize(..=LONGEST_VALUE_BYTES);
                return self.set(key, length);
            }
        };
        // Inline, a few long items, or many pages.
        let (most, longest_bytes) = [(8, 100), (8, LONGEST_VALUE_BYTES), (600, 200)][self.rng.usize(..3)];
        let added = Vec::from_iter((0..self.rng.usize(1..=most)).map(|_| self.item(kind, longest_bytes)));
        let items = [old.map_or(&[][..], |old| &old.items), &added].concat();
        let count = if kind == List { items.len() } else { added.len() };
        let mut write = Write::new(name, key, kind, Reply::Integer(count as i64));
        for (name, value) in added {
            match kind {
                Hash => write.command.extend([name, value]),
                SortedSet => write.command.extend([value, name]),
                _ => write.command.push(name),
            }
        }
        Write { result: Some(Content::new(kind, items, old.and_then(|old| old.expires_ms))), ..write }
    }

    fn remove_items(&mut self, key: Key, old: &Content) -> Write {
        let (mut new, count) = (old.clone(), self.rng.usize(1..old.items.len()));
        let removed = Vec::from_iter(new.items.drain(..count).map(|(name, _)| name));
        let (name, arguments, reply) = match old.kind {
            Hash => ("HDEL", removed, Reply::Integer(count as i64)),
            Set => ("SREM", removed, Reply::Integer(count as i64)),
            SortedSet => ("ZREM", removed, Reply::Integer(count as i64)),
            _ => ("LTRIM", vec![count.to_string().into(), "-1".into()], ok()),
        };
        let mut write = Write::new(name, key, old.kind, reply);
        write.command.extend(arguments);
        Write { result: Some(new), ..write }
    }

    fn expire(&mut self, key: Key, old: &Content) -> Write {
        let mut write;
        if old.kind == ValueType::String && self.rng.bool() {
            write = self.add(key, old.kind, None);
            write.command.push("PXAT".into());
        } else {
            write = Write::new("PEXPIREAT", key, old.kind, Reply::Integer(1));
            write.result = Some(old.clone());
        }
        let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64;
        let is_soon = self.rng.bool();
        let at_ms = if is_soon { now_ms } else { DISTANT_MS } + self.rng.u64(2_000..20_000);
        write.command.push(at_ms.to_string().into());
        if is_soon {
            return Write { result: None, is_last: true, ..write };
        }
        Write { result: write.result.map(|content| Content { expires_ms: Some(at_ms), ..content }), ..write }
    }
}
