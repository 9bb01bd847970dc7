//! Finds the ranges in which two copies of a large slot differ, from the whole slot down to the narrowest ranges (rule R59).
//!
//! A range whose sums are equal once is done: this server then has every record that the peer had in that range.

use super::Unlisted;
use crate::{
    Knob, knob,
    limits::{EXCHANGE_SUMS, RANGE_SHARE},
    records::tree::{HashSpan, RangeSums, UnreadSpans},
};
use alloc::{collections::BTreeMap, vec::Vec};

/// A range that differs is split into this many parts, as a power of two.
const STEP_DEPTH: Knob<u32> = knob!(STEP_DEPTH, 4, 1..=2);
/// How often a narrowest range must differ before it is listed. A transient difference is a write in flight.
const COMPARISONS: u8 = 3;

/// A search for differing ranges. It holds at most one entry for each range.
#[derive(Debug)]
pub(super) struct Descent {
    /// The ranges to compare, and how often each has differed.
    open: BTreeMap<u32, u8>,
    differing: Vec<HashSpan>,
}

impl Descent {
    pub(super) fn new() -> Descent {
        Descent { open: BTreeMap::from([(1, 0)]), differing: Vec::new() }
    }

    /// The ranges to ask for next.
    pub(super) fn names(&self) -> Vec<u32> {
        self.open.keys().take(EXCHANGE_SUMS.get()).copied().collect()
    }

    /// Takes the peer's sums for [`Descent::names`].
    /// Returns what is left to list, once the search has ended or was abandoned.
    pub(super) fn compare(
        &mut self,
        own: Option<&RangeSums>,
        their_depth: u8,
        theirs: &[u64],
    ) -> Option<Unlisted> {
        let names = self.names();
        let Some(own) = own else { return Some(Unlisted::Keys { after: None }) };
        if theirs.len() != names.len() {
            return Some(Unlisted::Keys { after: None });
        }
        let depth = u32::from(own.depth().min(their_depth));
        for (name, theirs) in names.into_iter().zip(theirs) {
            let times = self.open.remove(&name).expect("it was asked for") + 1;
            if own.sum(name) == Some(*theirs) {
                continue;
            }
            match depth.saturating_sub(name.ilog2()).min(STEP_DEPTH.get()) {
                0 if times < COMPARISONS => _ = self.open.insert(name, times),
                0 => self.differing.push(RangeSums::span(name)),
                step => self.open.extend((name << step..(name + 1) << step).map(|part| (part, 0))),
            }
        }
        if self.differing.len() * RANGE_SHARE.get() > 1 << depth {
            Some(Unlisted::Keys { after: None })
        } else if self.open.is_empty() {
            Some(Unlisted::Spans(UnreadSpans::new(core::mem::take(&mut self.differing))))
        } else {
            None
        }
    }
}
