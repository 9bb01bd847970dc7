//! Merges several sorted inputs of one cell. Of entries with the same key only the newest is returned. Inputs can be tables and
//! memtables, and are known only as [`Entries`]. After an error a merge can only continue after the damage, with
//! [`Merge::skip_damage`].

use super::TableValue;
use clockwise_core::storage::LoadError;

/// Entries in the order of their keys, with each key once.
pub trait Entries {
    /// The value of the next entry; `None` after the last one. Its stored key replaces the contents of `key`.
    fn next(&mut self, key: &mut Vec<u8>) -> Result<Option<TableValue>, LoadError>;

    /// Continues after the damage at which [`Entries::next`] stopped. Returns a stored key: entries before it may be lost.
    fn skip_damage(&mut self) -> Result<Vec<u8>, LoadError>;
}

/// The error of an input, at which a merge stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MergeError {
    /// The input that cannot be read, counted from 0.
    pub input: usize,
    /// Why the input cannot be read.
    pub error: LoadError,
}

/// An entry that a merge returns.
#[derive(Debug)]
pub struct Merged<'a> {
    /// The input that has the entry, counted from 0.
    pub input: usize,
    /// The stored key.
    pub key: &'a [u8],
    /// The value of the key in that input.
    pub value: TableValue,
}

/// A merge. It has the next entry of each input, beginning with the newest input.
pub struct Merge<E> {
    inputs: Vec<Input<E>>,
    /// The inputs in which damage was skipped. Each may have lost entries before the stored key.
    gaps: Vec<(usize, Vec<u8>)>,
}

struct Input<E> {
    entries: E,
    /// The next entry is not read yet.
    due: bool,
    /// The stored key of the next entry.
    key: Vec<u8>,
    /// The value of the next entry; `None` after the last one.
    value: Option<TableValue>,
}

impl<E: Entries> Merge<E> {
    /// Starts a merge. The newest input must come first.
    pub fn new(inputs: impl IntoIterator<Item = E>) -> Merge<E> {
        let input = |entries| Input { entries, due: true, key: Vec::new(), value: None };
        Merge { inputs: inputs.into_iter().map(input).collect(), gaps: Vec::new() }
    }

    /// The next key with its newest value.
    pub fn next_entry(&mut self) -> Result<Option<Merged<'_>>, MergeError> {
        loop {
            let Some(at) = self.lowest()? else { return Ok(None) };
            let (newer, older) = self.inputs.split_at_mut(at + 1);
            let input = &mut newer[at];
            input.due = true;
            for other in older {
                other.due |= other.value.is_some() && other.key == input.key;
            }
            if !self.gaps.iter().any(|(newer, end)| *newer < at && input.key < *end) {
                let input = &mut self.inputs[at];
                return Ok(input.value.take().map(|value| Merged { input: at, key: &input.key, value }));
            }
        }
    }

    /// The input with the lowest next key. If several have the same key, it is the newest of them.
    fn lowest(&mut self) -> Result<Option<usize>, MergeError> {
        let mut lowest: Option<usize> = None;
        for at in 0..self.inputs.len() {
            let input = &mut self.inputs[at];
            if input.due {
                input.value =
                    input.entries.next(&mut input.key).map_err(|error| MergeError { input: at, error })?;
                input.due = false;
            }
            let input = &self.inputs[at];
            if input.value.is_some() && lowest.is_none_or(|lowest| input.key < self.inputs[lowest].key) {
                lowest = Some(at);
            }
        }
        Ok(lowest)
    }

    /// Continues after the damage that stopped the merge at an input. Entries of older inputs are left out for the keys that
    /// may be lost there, because they may be outdated.
    pub fn skip_damage(&mut self, at: usize) -> Result<(), MergeError> {
        let end = self.inputs[at].entries.skip_damage().map_err(|error| MergeError { input: at, error })?;
        self.gaps.retain(|(input, _)| *input != at);
        self.gaps.push((at, end));
        Ok(())
    }
}
