//! Commands that need several requests, one after another: each may depend on the outcome of the one before.
//!
//! This module only chooses the next request. The proposer runs it inside one change, or the runner sends it: in a transaction across
//! slots if the command writes.

pub(crate) mod algebra;
pub(crate) mod derivation;
pub(crate) mod moving;
pub(crate) mod pop;
pub(crate) mod rename;
pub(crate) mod restore;
pub(crate) mod sort;
mod sources;
pub(crate) mod stream_read;
pub(crate) mod timeout;
pub(crate) mod watched;

pub(crate) use sources::Extent;

use crate::{
    Change, ChangeResult, Derivation, Expiry, Keys, Rename, SetReply,
    collection::{Collection, ValueType, WRONG_TYPE, segments},
    limits::SEGMENT_BYTES,
    reply::error,
};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;
use clockwise_core::{changes::change::Entry, limits::STRING_BYTES, records::key::Database};
use clockwise_wire::resp::Reply;

/// The error of a `COPY` or `MOVE` of a key onto itself.
pub(crate) const SAME_KEY: &str = "ERR source and destination objects are the same";

/// A command with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Steps {
    /// `COPY`.
    Copy {
        /// The key to read.
        from: Bytes,
        /// The key to write.
        to: Bytes,
        /// `DB`: the database of `to`, if the command names one.
        database: Option<Database>,
        /// `REPLACE`: overwrite `to` if it exists.
        replaces: bool,
    },
    /// `RENAME`, `RENAMENX` and `MOVE`.
    Rename(Rename),
    /// `LMOVE`, `RPOPLPUSH` and `SMOVE` across slots.
    Move(Box<moving::Moving>),
    /// `BITOP`.
    Combine {
        /// What is done with the values.
        operation: BitOperation,
        /// The key for the result.
        to: Bytes,
        /// The keys to read.
        from: Keys,
        /// How many keys have been read.
        read: usize,
        /// The result for the keys read so far.
        result: Option<Vec<u8>>,
    },
    /// `SINTER`, `ZUNIONSTORE`, `ZRANGESTORE` and their relatives.
    Derive(Box<Derivation>),
    /// `MSETNX`.
    SetNew(SetNew),
    /// `SORT` with patterns or `STORE`.
    Sort(Box<sort::Sort>),
    /// `LMPOP`, `ZMPOP`, the blocking pops, `XREAD` and `XREADGROUP`. The server runs a pop that may wait in another way.
    Pop(Box<pop::Pop>),
    /// `RESTORE` with a long payload.
    Restore(restore::Restore),
    /// `WATCH`.
    Watch {
        /// The keys.
        keys: Keys,
    },
}

/// What a command needs next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Read the value of a key.
    Read(Bytes),
    /// Run a read-modify-write on a key.
    Change(Bytes, Change),
    /// Let other clients run, then go on with [`StepOutcome::Begun`].
    Pause,
    /// Finished, with this reply.
    Reply(Reply),
}

/// The outcome of the last step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StepOutcome {
    /// No step has run yet, or a pause has ended.
    Begun,
    /// The value of the key.
    Value(Option<Entry>),
    /// The result of the read-modify-write.
    Changed(ChangeResult),
}

impl Steps {
    /// What the last [`Step::Read`] needs of a collection in pages.
    pub(crate) fn extent(&self) -> Extent<'_> {
        match self {
            Steps::Derive(derivation) => derivation.extent(),
            Steps::Copy { .. } | Steps::Rename(_) | Steps::Sort(_) => Extent::Whole,
            Steps::Combine { .. } => Extent::String,
            _ => Extent::Root,
        }
    }

    /// Whether the command stores what it makes of the values that it reads.
    pub(crate) fn stores_sources(&self) -> bool {
        self.writes() && !matches!(self, Steps::SetNew(_) | Steps::Restore(_))
    }

    /// Whether the command may write a key.
    pub fn writes(&self) -> bool {
        match self {
            Steps::Derive(derivation) => derivation.writes(),
            Steps::Sort(sort) => sort.stores(),
            Steps::Pop(pop) => pop.writes(),
            Steps::Watch { .. } => false,
            _ => true,
        }
    }

    /// Visits the keys of a command that has not begun, each with the database that the command names for the key.
    pub(crate) fn for_each_key(&mut self, mut visit: impl FnMut(&mut Bytes, Option<Database>)) {
        match self {
            Steps::Copy { from, to, database, .. } => {
                visit(from, None);
                visit(to, *database);
            }
            Steps::Rename(rename) => rename.for_each_key(visit),
            Steps::Move(moving) => moving.keys.iter_mut().for_each(|key| visit(key, None)),
            Steps::Combine { to, from, .. } => from.iter_mut().chain([to]).for_each(|key| visit(key, None)),
            Steps::Derive(derivation) => derivation.keys_mut().for_each(|key| visit(key, None)),
            Steps::SetNew(new) => new.pairs.iter_mut().for_each(|(key, _)| visit(key, None)),
            Steps::Sort(sort) => sort.for_each_key(visit),
            Steps::Watch { keys, .. } => keys.iter_mut().for_each(|key| visit(key, None)),
            Steps::Pop(pop) => pop
                .keys
                .iter_mut()
                .chain(pop.moving.iter_mut().flat_map(|it| &mut it.keys))
                .for_each(|key| visit(key, None)),
            Steps::Restore(restore) => visit(&mut restore.key, None),
        }
    }

    /// Memory of the values that have been read.
    pub fn memory_bytes(&self) -> usize {
        match self {
            Steps::Combine { result, .. } => result.as_ref().map_or(0, Vec::len),
            Steps::Derive(derivation) => derivation.memory_bytes(),

            Steps::Sort(sort) => sort.memory_bytes(),
            Steps::Pop(pop) => pop.memory_bytes(),
            Steps::Restore(restore) => restore.payload.len(),
            Steps::Copy { .. }
            | Steps::Rename(_)
            | Steps::Move(_)
            | Steps::SetNew(_)
            | Steps::Watch { .. } => 0,
        }
    }

    /// Takes the outcome of the last step, and returns the next step.
    pub fn next(&mut self, answer: StepOutcome) -> Step {
        if let StepOutcome::Changed(ChangeResult::Reply(Reply::Error(text))) = answer {
            return Step::Reply(Reply::Error(text));
        }
        match self {
            Steps::Copy { from, to, .. } if from == to => Step::Reply(Reply::Error(SAME_KEY.into())),
            Steps::Copy { from, to, replaces, .. } => match answer {
                StepOutcome::Begun => Step::Read(from.clone()),
                StepOutcome::Value(None) => Step::Reply(Reply::Integer(0)),
                StepOutcome::Value(Some(value)) => {
                    Step::Change(to.clone(), set_entry(value, (!*replaces).then_some(false)))
                }
                StepOutcome::Changed(result) => Step::Reply(result.into_reply()),
            },
            Steps::Rename(rename) => rename.next(answer),
            Steps::Move(moving) => moving.next(answer),
            Steps::Combine { operation, to, from, read, result } => {
                match answer {
                    StepOutcome::Begun => {}
                    StepOutcome::Value(Some(value)) if value.typed => {
                        let Some(all) = Collection::of(&value).filter(|it| it.kind() == ValueType::String)
                        else {
                            return Step::Reply(error(WRONG_TYPE));
                        };
                        let parts = all.iter().map(|segment| segment.key);
                        *result = Some(operation.combine_segments(result.take(), all.shown_len(), parts));
                        *read += 1;
                    }
                    StepOutcome::Value(value) => {
                        let bytes = value.map(|value| value.bytes).unwrap_or_default();
                        *result = Some(operation.combine(result.take(), &bytes));
                        *read += 1;
                    }
                    StepOutcome::Changed(_) => {
                        let length = result.as_ref().map_or(0, Vec::len) as i64;
                        return Step::Reply(Reply::Integer(length));
                    }
                }
                if let Some(key) = from.get(*read) {
                    return Step::Read(key.clone());
                }
                let change = match result.as_deref().unwrap_or_default() {
                    [] => Change::Delete,
                    string => set_entry(string_entry(string), None),
                };
                Step::Change(to.clone(), change)
            }
            Steps::Derive(derivation) => derivation.next(answer),
            Steps::SetNew(new) => new.next(answer),
            Steps::Sort(sort) => sort.next(answer),
            Steps::Pop(pop) => pop.next(answer),
            Steps::Restore(restore) => restore.next(answer),
            Steps::Watch { .. } => Step::Reply(error("ERR WATCH inside MULTI is not allowed")),
        }
    }
}

/// A copy of a string: as it is, or as segments if it is too long for that.
fn string_entry(string: &[u8]) -> Entry {
    match string.len() > STRING_BYTES {
        true => segments::split(string).into_entry(None),
        false => Entry::string(Bytes::copy_from_slice(string), None),
    }
}

/// Writes a value with its expiry. The result is 1 if it was written.
pub(crate) fn set_entry(value: Entry, only_if: Option<bool>) -> Change {
    let expiry = value.expires_ms.map(Expiry::AtMs);
    if value.typed {
        return Change::Put { value: value.bytes, expiry, only_if, reply: SetReply::Number };
    }
    Change::Set { value: value.bytes, expiry, keeps_expiry: false, only_if, reply: SetReply::Number }
}

/// What `BITOP` does with values. Shorter ones count as if zeros followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BitOperation {
    /// `AND`.
    And,
    /// `OR`.
    Or,
    /// `XOR`.
    Xor,
    /// `NOT`, of one value.
    Not,
}

impl BitOperation {
    /// Combines the result so far with the next value. `result` is `None` for the first value.
    pub(crate) fn combine(self, result: Option<Vec<u8>>, value: &[u8]) -> Vec<u8> {
        self.combine_segments(result, value.len(), value.chunks(SEGMENT_BYTES))
    }

    /// The same for the segments of a value of `length` bytes.
    fn combine_segments<'s>(
        self,
        result: Option<Vec<u8>>,
        length: usize,
        mut segments: impl Iterator<Item = &'s [u8]>,
    ) -> Vec<u8> {
        let start = if matches!(self, BitOperation::And | BitOperation::Not) { 0xff } else { 0 };
        let mut result = result.unwrap_or_else(|| alloc::vec![start; length]);
        result.resize(result.len().max(length), 0);
        for place in result.chunks_mut(SEGMENT_BYTES) {
            let segment = segments.next().unwrap_or_default();
            let (stored, zeros) = place.split_at_mut(segment.len().min(place.len()));
            let pairs = stored.iter_mut().zip(segment);
            match self {
                BitOperation::And => {
                    pairs.for_each(|(byte, other)| *byte &= other);
                    zeros.fill(0);
                }
                BitOperation::Or => pairs.for_each(|(byte, other)| *byte |= other),
                BitOperation::Xor | BitOperation::Not => pairs.for_each(|(byte, other)| *byte ^= other),
            }
        }
        result
    }
}

/// `MSETNX` with its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SetNew {
    /// In the order of their distinct keys.
    pub(crate) pairs: Vec<(Bytes, Bytes)>,
    /// The pairs in the order of the arguments, which is that of their notifications.
    order: Box<[usize]>,
    /// Each pair is read, and then each of `order` is written.
    step: usize,
}

impl SetNew {
    pub(crate) fn new(pairs: Vec<(Bytes, Bytes)>) -> SetNew {
        // For a repeated key, the last value wins.
        let distinct = Vec::from_iter(BTreeMap::from_iter(pairs.iter().cloned()));
        let order = pairs.iter().map(|(key, _)| distinct.partition_point(|(it, _)| it < key)).collect();
        SetNew { pairs: distinct, order, step: 0 }
    }

    fn next(&mut self, answer: StepOutcome) -> Step {
        match answer {
            StepOutcome::Value(None) | StepOutcome::Changed(_) => self.step += 1,
            StepOutcome::Value(Some(_)) => return Step::Reply(Reply::Integer(0)),
            StepOutcome::Begun => {}
        }
        if let Some((key, _)) = self.pairs.get(self.step) {
            return Step::Read(key.clone());
        }
        let next = self.order.get(self.step - self.pairs.len()).map(|at| self.pairs[*at].clone());
        next.map_or(Step::Reply(Reply::Integer(1)), |(key, value)| {
            Step::Change(key, Change::set(value, None))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorter_values_end_with_zeros() {
        let of = |operation: BitOperation, values: &[&[u8]]| {
            values.iter().fold(None, |result, value| Some(operation.combine(result, value)))
        };
        let values: [&[u8]; 2] = [b"\xff\x0f\x01", b"\x0f\xff"];
        assert_eq!(of(BitOperation::And, &values).unwrap(), b"\x0f\x0f\x00");
        assert_eq!(of(BitOperation::Or, &[values[1], values[0]]).unwrap(), b"\xff\xff\x01");
        assert_eq!(of(BitOperation::Xor, &values).unwrap(), b"\xf0\xf0\x01");
        assert_eq!(of(BitOperation::Not, &values[..1]).unwrap(), b"\x00\xf0\xfe");
    }
}
