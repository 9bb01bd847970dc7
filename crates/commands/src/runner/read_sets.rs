//! What a transaction or command in pieces has seen of its keys. Each change of the slot carries the notes of the keys that it may use,
//! so a write between two pieces is noticed however the commands are divided.

use super::environment::Environment;
use crate::{
    Change, ChangeResult,
    change::{
        NamedKeys,
        piece::{self, KeyNote, OVERTAKEN, TRUNCATED},
    },
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use clockwise_core::{bug::Bug, changes::pages::name_hash, records::slot::Slot};

/// The keys of one slot, by their hashes.
#[derive(Debug, Default)]
struct ReadSet {
    /// `None`: a single command, whose pieces do not depend on each other. Only an expiry stops it.
    named_keys: Option<NamedKeys>,
    /// Each with its key, if a command has read it by name.
    notes: BTreeMap<u64, (KeyNote, Option<Bytes>)>,
    is_overtaken: bool,
}

/// The keys that a piece in flight reads.
#[derive(Debug)]
pub(super) struct PieceReads {
    slot: Slot,
    /// The keys that it names, by their hashes. With the key if it is read.
    named: BTreeMap<u64, Option<Bytes>>,
    has_unnamed_keys: bool,
}

/// The slots in which a command of the runner goes in pieces.
#[derive(Debug, Default)]
pub(crate) struct ReadSets(BTreeMap<Slot, ReadSet>);

impl ReadSets {
    /// Returns whether the caller has got a new set, which it must [end](ReadSets::end).
    pub(crate) fn begin(&mut self, slot: Slot, named_keys: Option<NamedKeys>, env: &Environment) -> bool {
        let begins = !self.0.contains_key(&slot) && !env.bug.is(Bug::PiecesUnchecked);
        if begins {
            self.0.insert(slot, ReadSet { named_keys, ..ReadSet::default() });
        }
        begins
    }

    pub(crate) fn end(&mut self, slot: Slot) {
        self.0.remove(&slot);
    }

    /// Whether a write of this key must be a change, so that it is checked.
    pub(crate) fn cover(&self, key: &Bytes) -> bool {
        !self.0.is_empty() && self.0.contains_key(&Slot::of(key))
    }

    pub(crate) fn is_overtaken(&self, slot: Slot) -> bool {
        self.0.get(&slot).is_some_and(|set| set.is_overtaken)
    }

    /// The keys that were read, and not written since. A write has compared its key, and another client's later write is no conflict.
    pub(crate) fn unwritten(&self, slot: Slot) -> impl Iterator<Item = Bytes> {
        let notes = self.0.get(&slot).into_iter().flat_map(|set| set.notes.values());
        notes.filter(|(note, _)| !note.is_written).filter_map(|(_, key)| key.clone())
    }

    /// Whether one envelope holds all notes.
    pub(crate) fn fit(&self, slot: Slot, env: &Environment) -> bool {
        self.0.get(&slot).is_none_or(|set| set.notes.len() <= env.limits().batch_keys)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.values().map(|set| set.notes.len() * size_of::<(u64, KeyNote, Bytes)>()).sum()
    }

    /// Encodes a change of `key`, in an envelope if it is a piece.
    pub(super) fn encode(
        &self,
        key: &Bytes,
        change: &Change,
        env: &Environment,
    ) -> (Bytes, Option<PieceReads>) {
        if !self.cover(key) {
            return (change.encode(), None);
        }
        let mut reads = PieceReads {
            slot: Slot::of(key),
            named: [(name_hash(key), None)].into(),
            has_unnamed_keys: false,
        };
        let set = &self.0[&reads.slot];
        if let Some(named_keys) = set.named_keys {
            named_keys(key, change, &mut |key, uses| {
                let read = reads.named.entry(name_hash(key)).or_default();
                *read = read.take().or_else(|| uses.reads.then(|| key.clone()));
                reads.has_unnamed_keys |= uses.has_unnamed_keys;
            });
        }
        let is_truncated = reads.has_unnamed_keys && !self.fit(reads.slot, env);
        // In a truncated envelope, only a blank note shows that a key was not read.
        let blank = |hash| is_truncated.then(|| KeyNote { hash, ..KeyNote::default() });
        let named = reads.named.keys().filter_map(|hash| set.notes.get(hash).map(|it| it.0).or(blank(*hash)));
        let others = set.notes.values().map(|it| it.0).take_while(|_| reads.has_unnamed_keys);
        let all = named.chain(others.filter(|note| !reads.named.contains_key(&note.hash)));
        let notes: Vec<KeyNote> =
            blank(TRUNCATED).into_iter().chain(all).take(env.limits().batch_keys).collect();
        (piece::wrap(&notes, &change.encode()), Some(reads))
    }

    /// Takes the envelope off the encoded result of a piece. Returns false if the piece was refused because a note did not hold.
    pub(super) fn take_report(&mut self, reads: &PieceReads, result: &mut Bytes) -> bool {
        let set = self.0.get_mut(&reads.slot).expect("a set ends after its requests");
        let Some((report, contents)) = piece::open(result) else {
            let is_overtaken = *result == ChangeResult::error(OVERTAKEN).encode();
            set.is_overtaken |= is_overtaken;
            return !is_overtaken;
        };
        *result = contents;
        for mut note in report {
            let (old, name) = set.notes.remove(&note.hash).unwrap_or_default();
            let named = reads.named.get(&note.hash);
            note.is_read = old.is_read || named.map_or(reads.has_unnamed_keys, Option::is_some);
            if note.is_read || note.expires_ms > 0 {
                set.notes.insert(note.hash, (note, name.or_else(|| named?.clone())));
            }
        }
        true
    }
}
