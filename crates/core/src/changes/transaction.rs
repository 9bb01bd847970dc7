//! What a transaction across slots stores: a [`Lock`] in place of each value that it changes, and one [`TransactionRecord`].
//!
//! Both are ordinary values, so repair, GC and layout changes need no rule for them. `docs/internals/transactions.md` has the protocol,
//! and `docs/internals/formats/transactions.md` the bytes.

use crate::{
    base::ids::MemberNumber,
    base::varint::{Reader, put_bytes, put_u64},
    changes::change::{Effect, Entry},
    records::key::TransactionKey,
    records::slot::Slot,
    records::version::{Kind, LOCK_TYPE, Record, Retries, Version},
};
use alloc::{sync::Arc, vec, vec::Vec};
use bytes::Bytes;

/// A change that begins with this byte gets locks as values. Any other change waits until they are gone.
pub const SEES_LOCKS: u8 = 0xfc;

/// A change that begins with this byte is a whole transaction, which the proposer of its key runs in a [group](Duty::Group).
pub const GROUPED: u8 = 0xfb;

const RECORD_VERSION: u8 = 1;

/// One attempt to commit a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct AttemptId {
    /// When the first attempt began, in wall-clock milliseconds, then 48 random bits, then the number of earlier attempts.
    pub id: u128,
    /// The slot of the [record](TransactionRecord).
    pub primary: Slot,
}

impl AttemptId {
    /// The id of the first attempt. `unique` has the wall clock in its upper half, and is random below.
    pub fn first(unique: u128) -> u128 {
        unique & !u128::from(u16::MAX)
    }

    /// How many attempts of the transaction came before.
    pub fn retries(self) -> u16 {
        self.id as u16
    }

    /// When the transaction began, in wall-clock milliseconds.
    pub fn began_ms(self) -> u64 {
        (self.id >> 64) as u64
    }

    /// Wait-die: an attempt that holds locks waits only for a younger transaction, or for an ended attempt of its own.
    pub fn may_wait_for(self, holder: AttemptId) -> bool {
        AttemptId::first(self.id) <= AttemptId::first(holder.id)
    }

    /// The stored key of the record.
    pub fn record_key(self) -> Bytes {
        TransactionKey::Record.key(self.primary.number(), self.id)
    }

    /// The reverse of [`AttemptId::record_key`].
    pub fn of_record_key(key: &[u8]) -> Option<AttemptId> {
        Some(AttemptId { id: TransactionKey::Record.id(key)?, primary: Slot::of(key) })
    }

    /// The attempt that holds the lock with this value.
    pub fn of_lock(value: &Entry) -> Option<AttemptId> {
        value.is_lock().then(|| AttemptId::decode(&mut Reader::new(value.bytes.slice(1..))))?
    }

    /// The attempt that holds the lock in a record.
    pub fn holding(record: &Record) -> Option<AttemptId> {
        AttemptId::of_lock(&record.lock()?)
    }

    /// Appends 18 bytes.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.extend(self.id.to_be_bytes());
        out.extend(self.primary.number().to_be_bytes());
    }

    /// The reverse of [`AttemptId::encode`].
    pub fn decode(input: &mut Reader) -> Option<AttemptId> {
        let id = u128::from_be_bytes(input.array().ok()?);
        Some(AttemptId { id, primary: Slot::new(u16::from_be_bytes(input.array().ok()?))? })
    }
}

/// The value of a key from the prepare of an attempt until the key is resolved.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lock {
    /// Who holds it.
    pub attempt: AttemptId,
    /// The key's record before the lock, as [`Lock::keep`] encodes it.
    pub before: Bytes,
    /// What a commit does to the key. [`Effect::None`]: the key is only read.
    pub after: Effect,
    /// In the lock of a header: what a commit does to the pages of its generation, by their numbers.
    pub pages: Vec<(u64, Effect)>,
}

impl Lock {
    /// What a lock keeps of a record. The retry tokens stay with the key, and an expired value must not return.
    pub fn keep(record: &Record, has_value: bool) -> Bytes {
        let (mut kept, mut encoded) = (record.clone(), Vec::new());
        kept.versions.retain(|_| has_value);
        if let Some((_, retries)) = &mut kept.retries {
            *retries = Arc::new(Retries { repeated: retries.repeated, ..Retries::default() });
        }
        if !kept.is_empty() {
            kept.encode(&mut encoded);
        }
        encoded.into()
    }

    /// The stored value. It never expires.
    pub fn entry(&self) -> Entry {
        let mut out = Vec::with_capacity(64 + self.before.len());
        out.push(LOCK_TYPE);
        self.attempt.encode(&mut out);
        put_bytes(&mut out, &self.before);
        self.after.encode(&mut out);
        for (number, effect) in &self.pages {
            put_u64(&mut out, *number);
            effect.encode(&mut out);
        }
        Entry::new(out.into(), None, true)
    }

    /// The reverse of [`Lock::entry`]. `None`: the value is no lock.
    pub fn of(value: &Entry) -> Option<Lock> {
        let mut input = Reader::new(value.is_lock().then(|| value.bytes.slice(1..))?);
        let (attempt, before) = (AttemptId::decode(&mut input)?, input.bytes().ok()?);
        let mut lock = Lock { attempt, before, after: Effect::decode(&mut input)?, pages: Vec::new() };
        while input.remaining() > 0 {
            lock.pages.push((input.u64().ok()?, Effect::decode(&mut input)?));
        }
        Some(lock)
    }

    /// The lock in a record.
    pub fn within(record: &Record) -> Option<Lock> {
        Lock::of(&record.lock()?)
    }

    /// The key's record before the lock.
    pub fn old_record(&self) -> Record {
        Record::decode(self.before.clone()).unwrap_or_default()
    }

    /// The value that an abort writes again. Causal versions are never replaced by a lock.
    pub fn old_value(&self) -> Option<Entry> {
        self.old_record().versions.iter().find(|it| it.kind == Kind::Register)?.entry()
    }

    /// What a reader sees of a locked record if the attempt aborts. Its context does not cover the lock.
    pub fn aborted(&self, locked: &Record) -> Record {
        let mut record = self.old_record();
        record.versions.retain(|it| it.kind == Kind::Register);
        for sibling in locked.versions.iter().filter(|it| it.kind == Kind::Causal) {
            record.seen.add(sibling.dot);
            record.hi = record.hi.max(sibling.time);
            record
                .versions
                .insert(record.versions.partition_point(|it| it.dot < sibling.dot), sibling.clone());
        }
        record
    }

    /// The same if it commits.
    pub fn committed(&self, locked: &Record) -> Record {
        let new = match &self.after {
            Effect::None => return self.aborted(locked),
            Effect::Set(new) => Some(new),
            Effect::Delete => None,
        };
        let (mut record, replaced) = (locked.clone(), self.old_record().seen);
        record.versions.retain_mut(|version: &mut Version| match (version.is_lock(), new) {
            (true, Some(new)) => {
                version.set(new.clone());
                true
            }
            (is_lock, _) => !is_lock && !replaced.contains(version.dot),
        });
        record
    }
}

/// How far an attempt has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptState {
    /// It may still commit.
    Pending,
    /// Its locks stand for their new values.
    Committed,
    /// Its locks stand for their old values, as do those of an attempt without a record.
    Aborted,
}

impl AttemptState {
    /// The states by their stored numbers.
    pub const ALL: [AttemptState; 3] =
        [AttemptState::Pending, AttemptState::Committed, AttemptState::Aborted];
}

/// The hidden key that decides whether an attempt has committed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionRecord {
    /// Changes once.
    pub state: AttemptState,
    /// The server that runs the attempt.
    pub coordinator: MemberNumber,
    /// For how long an owner leaves the record to that server, in milliseconds.
    pub patience_ms: u32,
    /// The stored keys that may have a lock. The list is complete once the attempt has committed.
    pub keys: Vec<Bytes>,
}

impl TransactionRecord {
    /// The stored value.
    pub fn entry(&self) -> Entry {
        let mut out = vec![RECORD_VERSION, self.state as u8];
        put_u64(&mut out, self.coordinator.0.into());
        put_u64(&mut out, self.patience_ms.into());
        self.keys.iter().for_each(|key| put_bytes(&mut out, key));
        Entry::string(out.into(), None)
    }

    /// The reverse of [`TransactionRecord::entry`].
    pub fn of(value: &Entry) -> Option<TransactionRecord> {
        let mut input = Reader::new(value.bytes.clone());
        let [RECORD_VERSION, state] = input.array().ok()? else { return None };
        let mut record = TransactionRecord {
            state: *AttemptState::ALL.get(usize::from(state))?,
            coordinator: MemberNumber(input.u32().ok()?),
            patience_ms: input.u32().ok()?,
            keys: Vec::new(),
        };
        while input.remaining() > 0 {
            record.keys.push(input.bytes().ok()?);
        }
        Some(record)
    }
}

/// Work on transactions that a shard leaves to its program, which knows the commands. The program runs each duty in the background, and
/// then calls [`Shard::on_duty_done`](crate::shard::Shard::on_duty_done).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Duty {
    /// Aborts a pending attempt. Resolves the locks of any other one, and deletes its record.
    Finish(AttemptId, TransactionRecord),
    /// Reads the record of an attempt, and resolves these keys unless it is pending.
    Inquire(AttemptId, Vec<Bytes>),
    /// Runs these [transactions](GROUPED) as one, with this primary key.
    Group(Bytes, Vec<Bytes>),
    /// Ends the `RENAME` of a release up to 0.6 that has left this [intent](TransactionKey::RenameIntent).
    Rename(Bytes),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt() -> AttemptId {
        AttemptId { id: 5 << 64 | 2, primary: Slot::new(0x0102).unwrap() }
    }

    #[test]
    fn a_lock_keeps_its_bytes() {
        let lock = Lock {
            attempt: attempt(),
            before: Bytes::new(),
            after: Effect::Set(Entry::string("v".into(), Some(9))),
            pages: vec![(3, Effect::Delete), (4, Effect::Set(Entry::new("p".into(), None, true)))],
        };
        let head = [&[0x7f][..], &[0; 7], &[5], &[0; 7], &[2, 1, 2]].concat();
        assert_eq!(lock.entry().bytes, [&head[..], b"\x00\x06\x09\x01v\x03\x01\x04\x03\x01p"].concat());
        assert_eq!(
            (AttemptId::of_lock(&lock.entry()), Lock::of(&lock.entry())),
            (Some(attempt()), Some(lock))
        );
        assert_eq!(Lock::of(&Entry::string(head.into(), None)), None, "a string is never a lock");
    }

    #[test]
    fn a_record_keeps_its_bytes() {
        let record = TransactionRecord {
            state: AttemptState::Committed,
            coordinator: MemberNumber(7),
            patience_ms: 300,
            keys: vec!["a".into(), "bc".into()],
        };
        assert_eq!(&record.entry().bytes[..], b"\x01\x01\x07\xac\x02\x01a\x02bc");
        assert_eq!(TransactionRecord::of(&record.entry()), Some(record));
        let key = attempt().record_key();
        assert_eq!(key[8..], [&[3, 1, 2][..], &[255; 16], &[4], &attempt().id.to_be_bytes()].concat());
        assert_eq!(AttemptId::of_record_key(&key), Some(attempt()));
    }

    #[test]
    fn of_two_transactions_only_the_older_waits() {
        let younger = AttemptId { id: 6 << 64, ..attempt() };
        assert!(attempt().may_wait_for(younger) && !younger.may_wait_for(attempt()));
        assert!(attempt().may_wait_for(AttemptId { id: 5 << 64 | 1, ..attempt() }));
    }
}
