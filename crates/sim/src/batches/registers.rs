//! Transactions on registers, as changes: their encoding, and how a proposer applies them.

use super::history::{Access, KeyIndex, Register, SIDE};
use bytes::{Buf, BufMut, Bytes};
use clockwise_core::changes::change::{Changed, Conditions, Effect, Entry, Target, Unavailable};
use std::collections::BTreeMap;

/// The first byte of such a change. No change of the crate `commands` begins with it.
const MARK: u8 = 0xFF;

/// The change for a transaction.
pub fn encode(call: u32, accesses: &[Access]) -> Bytes {
    let part = |access: &Access| match *access {
        Access::Read(key) => [0, key, 0, 0],
        Access::Add(key, amount) => [1, key, amount.cast_unsigned(), 0],
        Access::Take(key) => [2, key, 0, 0],
        Access::Derive(from, to) => [3, from, to, 0],
        Access::Choose(by, present, absent) => [4, by, present, absent],
        Access::ReadSide => [5, 0, 0, 0],
        Access::WriteSide(lives) => [6, lives, 0, 0],
    };
    [MARK].into_iter().chain(call.to_be_bytes()).chain(accesses.iter().flat_map(part)).collect()
}

fn access_in(part: &[u8; 4]) -> Access {
    match *part {
        [0, key, ..] => Access::Read(key),
        [1, key, amount, _] => Access::Add(key, amount.cast_signed()),
        [2, key, ..] => Access::Take(key),
        [3, from, to, _] => Access::Derive(from, to),
        [4, by, present, absent] => Access::Choose(by, present, absent),
        [5, ..] => Access::ReadSide,
        [_, lives, ..] => Access::WriteSide(lives),
    }
}

/// The stored form of a register.
pub fn value_of(register: &Register) -> Bytes {
    let writers = register.writers.iter().flat_map(|call| call.to_be_bytes());
    register.amount.to_be_bytes().into_iter().chain(writers).collect()
}

/// The reverse of [`value_of`].
pub fn register_in(mut value: &[u8]) -> Register {
    let amount = value.get_i64();
    Register { amount, writers: value.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect() }
}

/// The registers in the reply to a transaction.
pub fn registers_in(mut reply: &[u8]) -> Vec<(KeyIndex, Register)> {
    let mut registers = Vec::new();
    while !reply.is_empty() {
        let (key, length) = (reply.get_u8(), usize::from(reply.get_u16()));
        registers.push((key, register_in(&reply[..length])));
        reply.advance(length);
    }
    registers
}

/// Applies a transaction on registers. Every other change is one of the crate `commands`.
pub fn apply(change: &Bytes, target: Target<'_>, conditions: Conditions) -> Changed {
    let Some(mut rest) = change.strip_prefix(&[MARK]) else {
        return crate::apps::apply(change, target, conditions);
    };
    let mut run = RegisterRun { target, call: rest.get_u32(), written: BTreeMap::new(), reply: Vec::new() };
    let mut accesses = rest.as_chunks().0.iter().map(access_in);
    if accesses.try_for_each(|access| run.perform(access, conditions.wall_ms)).is_err() {
        // The proposer discards this result. If it does not, the client finds no register in the reply.
        return Changed::new(Effect::None, Bytes::new());
    }
    let effect = |entry: Option<Entry>| entry.map_or(Effect::Delete, Effect::Set);
    let own = run.written.remove(target.key).map_or(Effect::None, effect);
    let others = run.written.into_iter().map(|(key, entry)| (key, effect(entry))).collect();
    Changed { others, ..Changed::new(own, run.reply.into()) }
}

/// One run of a transaction.
struct RegisterRun<'a> {
    target: Target<'a>,
    call: u32,
    written: BTreeMap<Bytes, Option<Entry>>,
    reply: Vec<u8>,
}

impl RegisterRun<'_> {
    fn perform(&mut self, access: Access, wall_ms: u64) -> Result<(), Unavailable> {
        match access {
            Access::Read(key) => drop(self.read(key)?),
            Access::Add(key, amount) => {
                let old = self.read(key)?;
                self.write(key, Register { amount: old.amount + i64::from(amount), ..old }, None);
            }
            Access::Take(key) => {
                self.read(key)?;
                self.written.insert(self.name(key), None);
            }
            Access::Derive(from, to) => {
                let source = self.read(from)?;
                self.write(to, source, None);
            }
            Access::Choose(by, present, absent) => {
                let key = if self.read(by)?.writers.is_empty() { absent } else { present };
                self.perform(Access::Add(key, 0), wall_ms)?;
            }
            Access::ReadSide => drop(self.entry(SIDE)?),
            Access::WriteSide(lives) => {
                self.write(SIDE, Register::default(), Some(wall_ms + 10 * u64::from(lives)));
            }
        }
        Ok(())
    }

    fn name(&self, key: KeyIndex) -> Bytes {
        [&self.target.key[..self.target.key.len() - 1], &[b'0' + key]].concat().into()
    }

    fn entry(&self, key: KeyIndex) -> Result<Option<Entry>, Unavailable> {
        let name = self.name(key);
        match self.written.get(&name) {
            Some(written) => Ok(written.clone()),
            None if name == self.target.key => Ok(self.target.old.cloned()),
            None => self.target.others.get(&name),
        }
    }

    /// Reads a register, and adds it to the reply.
    fn read(&mut self, key: KeyIndex) -> Result<Register, Unavailable> {
        let register = self.entry(key)?.map_or_else(Register::default, |entry| register_in(&entry.bytes));
        let value = value_of(&register);
        self.reply.put_u8(key);
        self.reply.put_u16(value.len() as u16);
        self.reply.put(value);
        Ok(register)
    }

    /// Writes a register with this call appended.
    fn write(&mut self, key: KeyIndex, mut register: Register, expires_ms: Option<u64>) {
        register.writers.push(self.call);
        self.written
            .insert(self.name(key), Some(Entry { bytes: value_of(&register), expires_ms, typed: false }));
    }
}
