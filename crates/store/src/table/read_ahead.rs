//! Read-ahead for a transfer, which reads a table slot by slot in small pieces. The system's read-ahead is off, because of lookups.

use crate::limits::STREAM_BYTES;
use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// Where bulk pages read in a table. A race between threads only repeats or omits an advice.
#[derive(Default)]
pub(super) struct ReadAhead {
    last_end: AtomicU64,
    advised_end: AtomicU64,
}

impl ReadAhead {
    /// Notes a read. If the reads are nearly sequential, returns the next part of the file that is worth prefetching.
    pub(super) fn note(&self, read: Range<u64>) -> Option<Range<u64>> {
        let window = STREAM_BYTES.get() as u64;
        let is_sequential = self.last_end.swap(read.end, Relaxed).abs_diff(read.start) <= window;
        let advised = self.advised_end.load(Relaxed);
        let start = if (read.end..read.end + 4 * window).contains(&advised) { advised } else { read.end };
        (is_sequential && start < read.end + window).then(|| {
            self.advised_end.store(start + window, Relaxed);
            start..start + window
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nearly_sequential_reads_are_prefetched_once_and_sparse_ones_never() {
        let advised = |distance: u64| {
            let ahead = ReadAhead::default();
            Vec::from_iter((1..=100).filter_map(|at| ahead.note(at * distance..at * distance + 10_000)))
        };
        let near = advised(30_000);
        assert!(near.windows(2).all(|pair| pair[0].end == pair[1].start));
        assert!((3_010_000..3_600_000).contains(&near.last().unwrap().end));
        assert_eq!(advised(1_000_000), []);
    }
}
