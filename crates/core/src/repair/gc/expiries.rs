//! For each range of a large slot: when the first record that is no candidate becomes collectable. A sweep then reads only the ranges
//! that are due.
//!
//! Like the candidates, this is in memory and inexact. If garbage remains and no range is due, the whole slot is swept.

use crate::{
    limits::RANGE_SHARE,
    records::tree::{POINT_HASH_BITS, RangeSums, UnreadSpans, point_hash},
    records::version::DigestKey,
    time::hlc::Hlc,
};
use alloc::{vec, vec::Vec};

const NEVER: Hlc = Hlc(u64::MAX);

/// The earliest end of a bucket in each range of a slot.
#[derive(Debug)]
pub(super) struct RangeExpiries {
    digest_key: DigestKey,
    ends: Vec<Hlc>,
}

impl RangeExpiries {
    pub(super) fn new(ranges: &RangeSums) -> RangeExpiries {
        RangeExpiries { digest_key: ranges.digest_key(), ends: vec![NEVER; 1 << ranges.depth()] }
    }

    /// Whether the slot still has the same ranges.
    pub(super) fn fits(&self, ranges: &RangeSums) -> bool {
        self.ends.len() == 1 << ranges.depth()
    }

    /// The key's record becomes collectable at the GC watermark `end`.
    pub(super) fn note(&mut self, key: &[u8], end: Hlc) {
        let at = (point_hash(&self.digest_key, key) >> (POINT_HASH_BITS - self.ends.len().ilog2())) as usize;
        self.ends[at] = self.ends[at].min(end);
    }

    /// The ranges that are due, unless they are none or too many. The sweep must note their remaining records again.
    pub(super) fn take_due(&mut self, watermark: Hlc) -> Option<UnreadSpans> {
        let (all, due) = (self.ends.len(), self.ends.iter().filter(|end| **end <= watermark).count());
        if due == 0 || due * RANGE_SHARE.get() > all {
            return None;
        }
        let mut spans = Vec::with_capacity(due);
        for (end, name) in self.ends.iter_mut().zip(all as u32..).filter(|(end, _)| **end <= watermark) {
            *end = NEVER;
            spans.push(RangeSums::span(name));
        }
        Some(UnreadSpans::new(spans))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_swept_singly_up_to_an_eighth_of_them() {
        for (due, is_taken) in [(0, false), (1, true), (8, true), (9, false)] {
            let mut expiries =
                RangeExpiries { digest_key: DigestKey([0; 16]), ends: (1..=64).map(Hlc).collect() };
            assert_eq!(expiries.take_due(Hlc(due)).is_some(), is_taken, "{due}");
        }
    }
}
