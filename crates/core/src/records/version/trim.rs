//! Decides which ranges the token in the reply to a write leaves out when it is too long (rule R17).
//!
//! A token gets many ranges if a client writes a key again and again through one server, each time with the token of
//! the last reply and without reading, while other clients write there too. Then its dots are not adjacent, and the
//! lowest ranges are the client's oldest writes. So a range with more ranges of the same actor above it is less
//! important.

use super::{DotRange, DotSet};
use crate::base::ids::Dot;
use alloc::vec::Vec;

impl DotSet {
    /// The ranges, the most important first: the range with `newest`, then the highest range of each actor, then the second highest of each, and so on.
    /// Within each of these steps, higher counters come first.
    pub(super) fn by_importance(&self, newest: Dot) -> Vec<DotRange> {
        let holds =
            |range: &DotRange| range.actor == newest.actor && (range.lo..=range.hi).contains(&newest.counter);
        let groups = self.ranges().chunk_by(|a, b| a.actor == b.actor);
        let mut ranked: Vec<(bool, usize, u64, DotRange)> = groups
            .flat_map(|group| group.iter().rev().enumerate())
            .map(|(rank, range)| (!holds(range), rank, u64::MAX - range.hi, *range))
            .collect();
        ranked.sort_unstable();
        ranked.into_iter().map(|(.., range)| range).collect()
    }
}
