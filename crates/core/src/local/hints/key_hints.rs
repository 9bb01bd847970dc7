//! A stand-in's hints for one key: the unchanged writes that owners have missed, each with its *targets*, the owners
//! that still need it.
//!
//! Hints are not joined (rule R6): owners get them one by one and judge each by its own time. A hint is dropped before
//! its delivery only if a later hint for the same owner includes all its dots and its mark. The stand-in joins the
//! hints only when it reads the key itself.

use crate::{
    Knob,
    base::ids::{Dot, MemberNumber},
    base::varint::{Malformed, Reader, put_u64},
    knob,
    limits::{MEMBERS, REPLICAS, SIBLINGS},
    protocol::task::Targets,
    records::version::{Record, Write},
};
use alloc::vec::Vec;
use bytes::Bytes;

/// First byte of the stored form.
const FORMAT: u8 = 1;
/// The maximum number of hints for one key. Further hints are refused.
pub(crate) const HINTS_PER_KEY: Knob = knob!(HINTS_PER_KEY, SIBLINGS, 1..=4);

/// A write that a stand-in holds for owners.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Hint {
    /// Exactly as it was created.
    pub(crate) write: Write,
    /// Owners to which this server has not delivered the write yet. Sorted, and never empty.
    pub(crate) targets: Targets,
}

/// All hints for a key, in the order in which they came.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeyHints {
    pub(crate) hints: Vec<Hint>,
}

impl KeyHints {
    /// Adds a hint for `targets`. Returns false if the key has too many hints.
    pub(crate) fn add(&mut self, write: &Write, targets: &[MemberNumber]) -> bool {
        if let Some(hint) = self.hints.iter_mut().find(|hint| hint.write.dot == write.dot) {
            targets.iter().for_each(|&target| insert(&mut hint.targets, target));
            return true;
        }
        let mut ours = Targets::new();
        targets.iter().for_each(|&target| insert(&mut ours, target));
        if ours.is_empty() {
            return true;
        }
        // The targets of this write no longer need the earlier hints that it supersedes.
        for hint in self.hints.iter_mut().filter(|hint| supersedes(write, &hint.write)) {
            hint.targets.retain(|target| !ours.contains(target));
        }
        self.hints.retain(|hint| !hint.targets.is_empty());
        if self.hints.len() >= HINTS_PER_KEY.get() {
            return false;
        }
        self.hints.push(Hint { write: write.clone(), targets: ours });
        true
    }

    /// Drops the hint for an owner that has the write. Returns whether that changes anything.
    pub(crate) fn delivered(&mut self, dot: Dot, target: MemberNumber) -> bool {
        let before = self.shape();
        for hint in self.hints.iter_mut().filter(|hint| hint.write.dot == dot) {
            hint.targets.retain(|other| *other != target);
        }
        self.hints.retain(|hint| !hint.targets.is_empty());
        before != self.shape()
    }

    /// Directs hints for servers that no longer own the slot to its present owners. Returns whether that changes
    /// anything.
    pub(crate) fn retarget(&mut self, owners: &[MemberNumber]) -> bool {
        let mut changed = false;
        for hint in &mut self.hints {
            if hint.targets.iter().any(|target| !owners.contains(target)) {
                hint.targets.clear();
                owners.iter().for_each(|&owner| insert(&mut hint.targets, owner));
                changed = true;
            }
        }
        changed
    }

    /// Adds targets to all hints, and drops those that a later hint then supersedes for all their targets.
    pub(crate) fn add_targets(&mut self, targets: &[MemberNumber]) {
        if targets.is_empty() {
            return;
        }
        for mut hint in core::mem::take(&mut self.hints) {
            targets.iter().for_each(|&target| insert(&mut hint.targets, target));
            self.hints.retain(|earlier| {
                earlier.targets.iter().any(|it| !hint.targets.contains(it))
                    || !supersedes(&hint.write, &earlier.write)
            });
            self.hints.push(hint);
        }
    }

    /// Whether [`KeyHints::add_targets`] would change anything.
    pub(crate) fn lacks_targets(&self, targets: &[MemberNumber]) -> bool {
        let lacks = |hint: &Hint| targets.iter().any(|target| !hint.targets.contains(target));
        self.hints.iter().any(lacks)
    }

    /// Drops the hints that have at most `most` targets left. Returns whether that changes anything.
    pub(crate) fn drop_with_few_targets(&mut self, most: usize) -> bool {
        let before = self.hints.len();
        self.hints.retain(|hint| hint.targets.len() > most);
        before != self.hints.len()
    }

    /// What the stand-in knows of the key: the join of all hints.
    pub(crate) fn view(&self) -> Record {
        let mut view = Record::default();
        self.hints.iter().for_each(|hint| view.join_write(&hint.write));
        view
    }

    fn shape(&self) -> (usize, usize) {
        (self.hints.len(), self.hints.iter().map(|hint| hint.targets.len()).sum())
    }

    /// Appends the stored form, which is empty if there are no hints.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        if self.hints.is_empty() {
            return;
        }
        out.push(FORMAT);
        put_u64(out, self.hints.len() as u64);
        for hint in &self.hints {
            put_u64(out, hint.targets.len() as u64);
            hint.targets.iter().for_each(|target| put_u64(out, u64::from(target.0)));
            hint.write.encode(out);
        }
    }

    /// Reads the stored form. Keys and values share its buffer.
    pub(crate) fn decode(bytes: Bytes) -> Result<KeyHints, Malformed> {
        if bytes.is_empty() {
            return Ok(KeyHints::default());
        }
        let mut reader = Reader::new(bytes);
        if reader.u8()? != FORMAT {
            return Err(Malformed);
        }
        let count = reader.u64()?;
        if count == 0 || count > HINTS_PER_KEY.real as u64 {
            return Err(Malformed);
        }
        let mut hints = Vec::new();
        for _ in 0..count {
            let targets = get_targets(&mut reader)?;
            hints.push(Hint { write: Write::decode(&mut reader)?, targets });
        }
        reader.end()?;
        Ok(KeyHints { hints })
    }
}

/// Reads a list of members. It must be sorted, without duplicates, and not empty.
fn get_targets(reader: &mut Reader) -> Result<Targets, Malformed> {
    let count = reader.u64()?;
    if count == 0 || count > REPLICAS.min(MEMBERS) as u64 {
        return Err(Malformed);
    }
    let mut targets = Targets::new();
    for _ in 0..count {
        let target = MemberNumber(reader.u32()?);
        if targets.last().is_some_and(|last| *last >= target) {
            return Err(Malformed);
        }
        targets.push(target);
    }
    Ok(targets)
}

fn insert(targets: &mut Targets, target: MemberNumber) {
    if let Err(at) = targets.binary_search(&target) {
        targets.insert(at, target);
    }
}

/// Whether `later` supersedes `earlier`. An owner that gets `later` judges both writes by the later time.
fn supersedes(later: &Write, earlier: &Write) -> bool {
    let (later_delta, delta) = (later.delta(), earlier.delta());
    delta.seen.is_subset(&later_delta.seen) && delta.mark <= later_delta.mark && earlier.time < later.time
}

#[cfg(test)]
mod tests;
