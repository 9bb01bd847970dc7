//! Divides the memory for cached table blocks among the shards. Each shard has its own cache, so that no lookup waits
//! for a lock. How much memory a shard can use depends on which keys are hot. So memory moves, a little at a time, from
//! the shard with the fewest misses to the one with the most. No shard gives away what its indexes and filters need.

use crate::system::sync::Mutex;

/// Reports of shard 0 between two moves of memory. A shard reports about once a second.
const REPORTS: u32 = 10;
/// Each shard keeps at least an equal share divided by this ...
const LEAST_PART: usize = 4;
/// ... and at least this many times the size of its indexes and filters.
const LEAST_PER_INDEX: usize = 2;
/// Each move transfers an equal share divided by this.
const STEP_PART: usize = 8;
/// Memory moves only if one shard has this many times as many misses as the other.
const MISS_RATIO: u64 = 2;

#[derive(Debug, Default)]
struct Parts {
    bytes: Vec<usize>,
    /// Cold reads of each shard, as last reported and at the last move.
    reported: Vec<u64>,
    moved_at: Vec<u64>,
    /// Bytes of indexes and filters of each shard, as last reported.
    index_bytes: Vec<usize>,
    reports: u32,
}

/// The cache size of each shard.
#[derive(Debug)]
pub(crate) struct CacheParts {
    parts: Mutex<Parts>,
}

impl CacheParts {
    /// Gives each shard an equal share.
    pub(crate) fn new(bytes: usize, shards: usize) -> CacheParts {
        let parts = Parts {
            bytes: vec![bytes / shards; shards],
            reported: vec![0; shards],
            moved_at: vec![0; shards],
            index_bytes: vec![0; shards],
            reports: 0,
        };
        CacheParts { parts: Mutex::new(parts) }
    }

    /// Takes the report that each shard makes about once a second: how many lookups have gone to the disk since its
    /// start, and how many bytes its indexes and filters take. Returns the size of its cache in bytes.
    pub(crate) fn report(&self, shard: usize, cold_reads: u64, index_bytes: usize) -> usize {
        let mut parts = self.parts.lock();
        parts.reported[shard] = cold_reads;
        parts.index_bytes[shard] = index_bytes;
        if shard == 0 {
            parts.reports += 1;
            if parts.reports >= REPORTS {
                parts.reports = 0;
                parts.balance();
            }
        }
        parts.bytes[shard]
    }
}

impl Parts {
    fn balance(&mut self) {
        let shards = self.bytes.len();
        let missed: Vec<u64> =
            self.reported.iter().zip(&self.moved_at).map(|(now, then)| now.saturating_sub(*then)).collect();
        self.moved_at.clone_from(&self.reported);
        let equal = self.bytes.iter().sum::<usize>() / shards;
        let step = equal / STEP_PART;
        let least = |shard: usize| (equal / LEAST_PART).max(LEAST_PER_INDEX * self.index_bytes[shard]);
        let gives = |shard: &usize| self.bytes[*shard] >= least(*shard) + step;
        let receiver = (0..shards).max_by_key(|&shard| missed[shard]).expect("a server has a shard");
        let Some(donor) = (0..shards).filter(gives).min_by_key(|&shard| missed[shard]) else { return };
        if step > 0 && missed[receiver] > (missed[donor] + 1) * MISS_RATIO {
            self.bytes[donor] -= step;
            self.bytes[receiver] += step;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reports for a while; shard `s` misses `misses[s]` times in each second.
    fn after(parts: &CacheParts, seconds: u64, misses: &[u64], index_bytes: usize) -> Vec<usize> {
        let mut last = Vec::new();
        for second in 1..=seconds {
            let report = |shard: usize| parts.report(shard, misses[shard] * second, index_bytes);
            last = (0..misses.len()).map(report).collect();
        }
        last
    }

    #[test]
    fn memory_follows_the_misses_and_every_shard_keeps_some() {
        let parts = CacheParts::new(4 << 20, 4);
        assert_eq!(after(&parts, 60, &[100, 90, 110, 120], 0), [1 << 20; 4], "the difference is too small");
        let parts = CacheParts::new(4 << 20, 4);
        let moved = after(&parts, 1_000, &[0, 0, 0, 50], 0);
        assert!(moved[..3].iter().all(|&bytes| bytes >= (1 << 20) / 4), "{moved:?}");
        assert!(moved[3] > 3 << 20, "{moved:?}");
        assert!(moved.iter().sum::<usize>() <= 4 << 20);
        // The load moves on, and the memory follows.
        let back = after(&parts, 1_000, &[50_000, 0, 0, 50], 0);
        assert!(back[0] > 3 << 20 && back[3] < 1 << 20, "{back:?}");
    }

    #[test]
    fn no_shard_gives_away_what_its_indexes_need() {
        let parts = CacheParts::new(4 << 20, 4);
        let moved = after(&parts, 1_000, &[0, 0, 0, 50], 400 << 10);
        assert!(moved[..3].iter().all(|&bytes| bytes >= 800 << 10), "{moved:?}");
        assert!(moved[3] > 1 << 20, "{moved:?}");
    }

    #[test]
    fn one_shard_keeps_all() {
        let parts = CacheParts::new(1 << 20, 1);
        assert_eq!(after(&parts, 100, &[1_000], 0), [1 << 20]);
    }
}
