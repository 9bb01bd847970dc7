//! Chooses which tables of a cell to merge, by their sizes alone. A merge takes the newest tables, without gaps. For
//! the reasons see `docs/internals/decisions/own-engine.md`.
//!
//! A merge by the first two rules needs [`COMPACT_RUNS`] tables. Slight ones go along, but do not count: otherwise the flush of a few deletes
//! would have much larger tables rewritten, with no gain in space.
//!
//! There are four rules:
//! - *Space*: if the newer tables together are as large as the oldest one, all tables are merged. So outdated entries
//!   never take more space than live ones and a few flushes. While filters and indexes are short of memory, half as large is
//!   enough, because outdated entries take that memory too.
//! - *Reads*: otherwise as many of the newest tables as possible are merged, as long as the oldest of them is at most
//!   half as large as the others together. So an entry is rewritten about once each time its table triples. Where
//!   nothing can be merged, sizes grow by half from each table to the next older one. So the number of tables grows
//!   only with the logarithm of the data.
//! - *Headroom*: small flushes into a large range make that logarithm large. So before writers are slowed down, the merge
//!   is made that comes closest to these rules.
//! - *Progress*: if there are so many tables that flushes wait, the newest are merged whatever their sizes. No new table
//!   would come to satisfy the other rules.

use crate::limits::{COMPACT_RUNS, SLOW_RUNS, stall_runs};

/// The oldest table of a merge is at most as large as all others together, divided by this.
const DOMINANCE: u64 = 2;

/// A table is slight beside one that is more than this many times as large.
const SLIGHT_PART: u64 = 256;

/// A table as the rules see it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Run {
    /// Bytes of its file.
    pub(crate) bytes: u64,
    /// Whether it can be merged. A damaged table cannot, and no merge reaches across it.
    pub(crate) mergeable: bool,
}

/// How many of the newest tables to merge now; 0 for none. `runs` begins with the newest.
pub(crate) fn pick(runs: &[Run], short_of_memory: bool) -> usize {
    let mergeable = runs.iter().take_while(|run| run.mergeable).count();
    let mut newer = 0u64;
    let mut best = 0;
    // The highest share of the needed bytes that the newer tables have, in thousandths, and the tables of that merge.
    let mut closest = (0, 0);
    for (at, run) in runs[..mergeable].iter().enumerate() {
        let count = at + 1;
        let needed = match count == runs.len() {
            true if short_of_memory => run.bytes / 2,
            true => run.bytes,
            false => run.bytes.saturating_mul(DOMINANCE),
        };
        if count >= COMPACT_RUNS.get() {
            if needed <= newer && count_significant(&runs[..count]) >= COMPACT_RUNS.get() {
                best = count;
            } else {
                closest = closest.max((u128::from(newer) * 1_000 / u128::from(needed), count));
            }
        }
        newer = newer.saturating_add(run.bytes);
    }
    if best == 0 && runs.len() >= stall_runs() && mergeable > 1 {
        return mergeable.min(runs.len() + 1 - SLOW_RUNS.get());
    }
    // The inputs of a running merge do not count, or each flush would rewrite all that came since its start.
    if best == 0 && mergeable >= SLOW_RUNS.get() - SLOW_RUNS.get() / 5 {
        return closest.1;
    }
    best
}

/// The tables of a merge that are not slight beside its largest one.
fn count_significant(runs: &[Run]) -> usize {
    let largest = runs.iter().map(|run| run.bytes).max().unwrap_or(0);
    runs.iter().filter(|run| run.bytes >= largest / SLIGHT_PART).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pick(runs: &[Run]) -> usize {
        super::pick(runs, false)
    }

    fn runs(bytes: &[u64]) -> Vec<Run> {
        bytes.iter().map(|&bytes| Run { bytes, mergeable: true }).collect()
    }

    #[test]
    fn waits_for_enough_tables_of_a_size() {
        assert_eq!(pick(&runs(&[1, 1, 1])), 0);
        assert_eq!(pick(&runs(&[1, 1, 1, 100])), 0);
        assert_eq!(pick(&runs(&[1, 1, 1, 1, 100])), 4);
        assert_eq!(pick(&runs(&[1, 1, 4, 4, 4, 1000])), 5, "the newer ones go along");
    }

    #[test]
    fn slight_tables_cause_no_merge_of_large_ones() {
        assert_eq!(pick(&runs(&[1, 7_000, 18_000, 18_000])), 0);
        assert_eq!(pick(&runs(&[7_000, 18_000, 18_000, 1])), 0);
        assert_eq!(pick(&runs(&[1, 1, 1, 1, 7_000, 18_000, 18_000])), 4, "they are merged with each other");
        assert_eq!(pick(&runs(&[1, 500, 7_000, 18_000, 18_000])), 5);
    }

    #[test]
    fn merges_tables_of_any_sizes_while_flushes_wait() {
        let doubling: Vec<u64> = (0..stall_runs()).map(|at| 1 << at).collect();
        assert_eq!(pick(&runs(&doubling[..15])), 0);
        assert_eq!(doubling.len() + 1 - pick(&runs(&doubling)), SLOW_RUNS.real);
    }

    #[test]
    fn small_flushes_into_the_largest_range_slow_no_writer_down() {
        let (mut sizes, mut rng) = (vec![31 << 30], fastrand::Rng::with_seed(1));
        let (mut flushed, mut written, mut most_runs) = (0, 0, 0);
        for _ in 0..120_000 {
            sizes.insert(0, rng.u64(50_000..150_000));
            flushed += sizes[0];
            most_runs = most_runs.max(sizes.len());
            while let count @ 1.. = pick(&runs(&sizes)) {
                let merged = sizes.drain(..count).sum();
                written += merged;
                sizes.insert(0, merged);
            }
        }
        assert!(most_runs < SLOW_RUNS.real, "{most_runs} tables");
        assert!(written <= flushed * 9, "write amplification of {}", written / flushed);
    }

    #[test]
    fn merges_all_when_half_may_be_dead() {
        assert_eq!(pick(&runs(&[10, 10, 10, 31])), 0);
        assert_eq!(pick(&runs(&[10, 40, 50, 100])), 4);
    }

    #[test]
    fn merges_all_earlier_when_memory_is_short() {
        assert_eq!(super::pick(&runs(&[10, 10, 10, 60]), true), 4);
        assert_eq!(super::pick(&runs(&[10, 10, 10, 62]), true), 0);
    }

    #[test]
    fn never_reaches_across_a_damaged_table() {
        let mut list = runs(&[1; 10]);
        list[3].mergeable = false;
        assert_eq!(pick(&list), 0);
        list[3].mergeable = true;
        list[5].mergeable = false;
        assert_eq!(pick(&list), 5);
    }

    #[test]
    fn an_overwrite_heavy_run_stays_bounded() {
        // Flushes of size 1 into a cell with live data of size 100. No merged table is larger than the live data.
        let mut sizes: Vec<u64> = Vec::new();
        let (mut written, mut most, mut most_runs) = (0, 0, 0);
        for _ in 0..5000 {
            sizes.insert(0, 1);
            let count = pick(&runs(&sizes));
            if count > 0 {
                let merged = sizes.drain(..count).sum::<u64>().min(100);
                written += merged;
                sizes.insert(0, merged);
            }
            most = most.max(sizes.iter().sum());
            most_runs = most_runs.max(sizes.len());
        }
        assert!(most <= 210, "{most} bytes for 100 live ones");
        assert!(most_runs <= 16, "{most_runs} tables");
        assert!(written <= 5000 * 6, "write amplification of {}", written / 5000);
    }
}
