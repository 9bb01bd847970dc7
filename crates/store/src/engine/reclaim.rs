//! Frees the space that dropped slots take on disk. A table is rewritten without them if they take a large share of it. A
//! damaged table is also rewritten if everything in its damaged blocks is dropped, which removes the damage. A table of which
//! everything is dropped is deleted, whether it can be read or not.

use super::{cell::Cell, damage::Damages};
use crate::{drops::Drops, table::Table};

/// A table is rewritten when at least 1/`DROPPED_PART` of its bytes is dropped.
const DROPPED_PART: u64 = 4;
/// [`DROPPED_PART`] on a full disk. One more server in a cluster of ten takes only an eleventh of each table.
const DROPPED_PART_WHEN_FULL: u64 = 128;

/// A table that is worth rewriting or deleting.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Waste {
    /// Everything in the table is dropped.
    pub(super) whole: bool,
    /// Dropped keys and records, in bytes.
    pub(super) bytes: u64,
    /// Its index among the cell's tables.
    pub(super) table: usize,
}

/// The table of a cell with the most dropped data, if it is worth rewriting or deleting. `free_bytes_if_full`: the free space, if the
/// disk is nearly full. Tables that do not fit wait until smaller ones have freed space. `erases`: any dropped data is worth a rewrite,
/// because its keys may be deleted at their new owners.
pub(super) fn most_wasteful(
    cell: &Cell,
    drops: &Drops,
    damages: &Damages,
    free_bytes_if_full: Option<u64>,
    erases: bool,
) -> Option<Waste> {
    let part = if free_bytes_if_full.is_some() { DROPPED_PART_WHEN_FULL } else { DROPPED_PART };
    let older = cell.tables.iter().enumerate().filter(|(_, table)| drops.can_hide(table.info().newest));
    let wastes = older.filter_map(|(at, table)| {
        let all = table.info().raw_bytes;
        let bytes = dropped_bytes(table, drops);
        let waste = Waste { whole: bytes > 0 && bytes >= all, bytes, table: at };
        let much = bytes > 0 && (erases || bytes >= all / part) || damages.is_damaged(table);
        let stays = u128::from(table.info().file_bytes) * u128::from(all.saturating_sub(bytes))
            / u128::from(all.max(1));
        let fits = free_bytes_if_full.is_none_or(|free_bytes_if_full| stays < u128::from(free_bytes_if_full));
        (waste.whole || much && fits && damages.is_mergeable(table, drops)).then_some(waste)
    });
    wastes.max()
}

/// How many bytes of keys and records in a table are dropped.
fn dropped_bytes(table: &Table, drops: &Drops) -> u64 {
    let newest = table.info().newest;
    match table.properties() {
        Some(properties) => {
            let dropped = properties.slots().filter(|count| drops.hides(count.slot, newest));
            dropped.map(|count| count.raw_bytes).sum()
        }
        // A broken table does not say how much it has of each slot.
        None if drops.hide_all(table.slots(), newest) => table.info().raw_bytes,
        None => 0,
    }
}
