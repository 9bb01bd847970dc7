//! Merges several sorted inputs of one cell. Of entries with the same key only the newest is returned. Inputs can be tables and
//! memtables, and are known only as [`Entries`]. After an error a merge can only continue after the damage, with
//! [`Merge::skip_damage`].

use clockwise_core::records::storage::LoadError;
use std::cmp::Ordering;

/// Entries in the order of their keys, with each key once.
pub trait Entries {
    /// Moves to the next entry, whose stored key replaces the contents of `key`. False after the last entry.
    fn advance(&mut self, key: &mut Vec<u8>) -> Result<bool, LoadError>;

    /// The record of the current entry; `None` for a deletion marker.
    fn record(&self) -> Option<&[u8]>;

    /// Continues after the damage at which [`Entries::advance`] stopped. Returns a stored key: entries before it may be lost.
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
    /// The record of the key in that input; `None` for a deletion marker.
    pub record: Option<&'a [u8]>,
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
    /// There is a next entry.
    has_entry: bool,
    /// The newer input whose next key was the same at the last comparison.
    same_as: Option<usize>,
}

impl<E: Entries> Merge<E> {
    /// Starts a merge. The newest input must come first.
    pub fn new(inputs: impl IntoIterator<Item = E>) -> Merge<E> {
        let input = |entries| Input { entries, due: true, key: Vec::new(), has_entry: false, same_as: None };
        Merge { inputs: inputs.into_iter().map(input).collect(), gaps: Vec::new() }
    }

    /// The input with this number.
    pub(crate) fn input(&self, at: usize) -> &E {
        &self.inputs[at].entries
    }

    /// The next key with its newest value.
    pub fn next_entry(&mut self) -> Result<Option<Merged<'_>>, MergeError> {
        loop {
            let Some(at) = self.lowest()? else { return Ok(None) };
            self.inputs[at].due = true;
            for older in &mut self.inputs[at + 1..] {
                older.due = older.same_as == Some(at);
            }
            if !self.gaps.iter().any(|(newer, end)| *newer < at && self.inputs[at].key < *end) {
                let Input { entries, key, .. } = &self.inputs[at];
                return Ok(Some(Merged { input: at, key, record: entries.record() }));
            }
        }
    }

    /// The input with the lowest next key. If several have the same key, it is the newest of them.
    fn lowest(&mut self) -> Result<Option<usize>, MergeError> {
        let mut lowest: Option<(usize, &[u8])> = None;
        for (at, input) in self.inputs.iter_mut().enumerate() {
            if input.due {
                input.has_entry =
                    input.entries.advance(&mut input.key).map_err(|error| MergeError { input: at, error })?;
                input.due = false;
            }
            input.same_as = None;
            if input.has_entry {
                match lowest.map_or(Ordering::Less, |(_, key)| input.key[..].cmp(key)) {
                    Ordering::Less => lowest = Some((at, &input.key)),
                    Ordering::Equal => input.same_as = lowest.map(|(at, _)| at),
                    Ordering::Greater => {}
                }
            }
        }
        Ok(lowest.map(|(at, _)| at))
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
