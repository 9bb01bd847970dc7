//! Chooses how many bits a key the filter of a new table gets, and whether its whole index stays in memory.
//!
//! The choice looks at all data of the engine, so that the tables that come first do not take the memory of those that come later.
//! An index in memory saves every lookup one read. So filters give up bits for the indexes, down to [`LEAST_BITS`]. Beyond that
//! large indexes are partitioned, and the filters get their memory.
//!
//! Small tables get more bits than large ones: a false positive costs the same in each table, and is cheaper to avoid in a small one
//! (Dayan, Athanassoulis, Idreos, "Monkey: Optimal Navigable Key-Value Store", 2017).

/// The fewest bits for each key that filters of the largest tables keep for the sake of indexes. They exclude 90 % of absent keys.
const LEAST_BITS: u64 = 5;
/// What an index in memory takes for each block, in bits.
const BLOCK_BITS: u64 = 80;

/// The data of an engine.
#[derive(Clone, Copy, Default)]
pub(super) struct DataSize {
    pub(super) live_keys: u64,
    /// The entries of all tables, including replaced ones.
    pub(super) entries: u64,
    /// The blocks of all tables.
    pub(super) blocks: u64,
    /// The entries of all tables of the largest cell.
    pub(super) cell_entries: u64,
}

/// What a new table may keep in memory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Allowance {
    /// Bits for each key in its filter. May be more than are useful.
    pub(super) bits: u64,
    /// Whether there is memory for the indexes of all tables.
    pub(super) whole_index: bool,
}

/// The allowance of a table with this many keys, if all filters and indexes are to fit into `budget_bytes`.
pub(super) fn allowance(data: DataSize, budget_bytes: usize, keys: u64) -> Allowance {
    // Between two merges of a whole cell, overwrites raise the entries from one to two for each key.
    let expected = data.entries.max(data.live_keys.saturating_add(data.live_keys / 2)).max(1);
    let all_bits = (budget_bytes as u64).saturating_mul(8) / expected;
    let index_bits = (BLOCK_BITS * data.blocks + data.entries / 2) / data.entries.max(1);
    let whole_index = all_bits >= index_bits + LEAST_BITS;
    let bits = if whole_index { all_bits - index_bits } else { all_bits };
    // One and a half bits halve the false positives.
    let halvings = (data.cell_entries.saturating_mul(3) / 2 / keys.max(1)).max(1).ilog2();
    Allowance { bits: bits + u64::from(halvings * 3 / 2), whole_index }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The allowance of the table that has this part of a cell, with values of 200 bytes and 80 MiB.
    fn allowed(millions: u64, part: u64) -> (u64, bool) {
        let keys = millions * 1_000_000;
        let data = DataSize { live_keys: keys, entries: keys, blocks: keys / 17, cell_entries: keys / 16 };
        let Allowance { bits, whole_index } = allowance(data, 80 << 20, keys / 16 / part);
        (bits.min(10), whole_index)
    }

    #[test]
    fn filters_of_large_tables_give_way_to_indexes_until_too_little_is_left() {
        assert_eq!(
            [4, 25, 40, 50, 100].map(|millions| allowed(millions, 1)),
            [(10, true), (10, true), (6, true), (8, false), (4, false)]
        );
        assert_eq!([2, 4, 60].map(|part| allowed(40, part).0), [7, 9, 10]);
    }
}
