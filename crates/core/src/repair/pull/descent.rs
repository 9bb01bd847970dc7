//! Finds the ranges in which two copies of a large slot differ, from the whole slot down to the narrowest ranges.
//!
//! A range whose sums are equal once is done: this server then has every record that the peer had in that range.

use crate::{
    Knob, knob,
    limits::{EXCHANGE_SUMS, RANGE_SHARE},
    records::tree::{HashSpan, RangeSums},
    time::hlc::Hlc,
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
    /// For the list of the whole slot, if the search is abandoned.
    pub(super) above: Hlc,
}

/// An owner has no range sums, or so many ranges differ that reading the slot in key order costs less.
#[derive(Debug)]
pub(super) struct Abandoned;

impl Descent {
    pub(super) fn new(above: Hlc) -> Descent {
        Descent { open: BTreeMap::from([(1, 0)]), differing: Vec::new(), above }
    }

    /// The ranges to ask for next.
    pub(super) fn names(&self) -> Vec<u32> {
        self.open.keys().take(EXCHANGE_SUMS.get()).copied().collect()
    }

    /// Takes the peer's sums for [`Descent::names`].
    /// Returns the differing hashes in order, once the search has ended.
    pub(super) fn compare(
        &mut self,
        own: Option<&RangeSums>,
        their_depth: u8,
        theirs: &[u64],
    ) -> Result<Option<Vec<HashSpan>>, Abandoned> {
        let names = self.names();
        let own = own.filter(|_| theirs.len() == names.len()).ok_or(Abandoned)?;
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
            return Err(Abandoned);
        }
        self.differing.sort_unstable();
        Ok(self.open.is_empty().then(|| core::mem::take(&mut self.differing)))
    }
}
