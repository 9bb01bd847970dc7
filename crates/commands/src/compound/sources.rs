//! Chooses what to read of the sources of an intersection or a difference.
//!
//! The result is a part of one source: the smallest, or for a difference the first. So the sources in pages are put off until all sizes
//! are known, and only the members of that one source are looked up in the much larger ones.

use super::algebra::Operation;
use crate::collection::Collection;
use alloc::collections::BTreeSet;

/// Looking a member up takes about as long as reading this many neighbouring ones.
const LOOKUP_MEMBERS: usize = 4;

/// What a step needs of a collection in pages. It also takes all items instead.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Extent<'a> {
    Root,
    /// The items with the keys of these.
    Members(&'a Collection),
    Whole,
    /// All of a long string, and the root of anything else.
    String,
}

/// The progress through the sources of one command.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct SourceOrder {
    /// How many sources have been read or put off.
    seen: usize,
    /// The number of members and the index of each source that was put off.
    deferred: BTreeSet<(usize, usize)>,
    /// The result has no other members than these.
    candidates: Option<Collection>,
}

impl SourceOrder {
    /// The index of the source to read now, out of `count`.
    pub(super) fn current(&self, count: usize) -> Option<usize> {
        if self.seen < count {
            return Some(self.seen);
        }
        let is_decided = self.candidates.as_ref().is_some_and(Collection::is_empty);
        if is_decided { None } else { self.deferred.first().map(|(_, index)| *index) }
    }

    /// What is needed of the current source.
    pub(super) fn extent(&self, operation: Operation, count: usize) -> Extent<'_> {
        match (operation, &self.candidates, self.deferred.first()) {
            (Operation::Union, ..) | (Operation::Difference, None, _) => Extent::Whole,
            _ if self.seen < count => Extent::Root,
            (_, Some(few), Some((len, _))) if few.len() * LOOKUP_MEMBERS <= *len => Extent::Members(few),
            _ => Extent::Whole,
        }
    }

    /// Puts off the current source, which has `len` members.
    pub(super) fn defer(&mut self, len: usize) {
        self.deferred.insert((len, self.seen));
        self.seen += 1;
    }

    /// Goes past a source of which only the type matters.
    pub(super) fn skip(&mut self) {
        self.seen += 1;
    }

    /// Takes what was read of the current source. Returns the number of members of the whole source.
    pub(super) fn take(&mut self, read: &Collection, operation: Operation, count: usize) -> usize {
        let narrows = match operation {
            Operation::Union => false,
            Operation::Intersection => self.candidates.as_ref().is_none_or(|old| read.len() < old.len()),
            Operation::Difference => self.candidates.is_none(),
        };
        if narrows {
            self.candidates = Some(read.clone());
        }
        if self.seen == count {
            return self.deferred.pop_first().expect("there is a current source").0;
        }
        self.seen += 1;
        read.len()
    }
}
