//! The tables that one flush or merge writes: one for each part between the cuts of the cell's [key ranges](crate::engine::ranges).

use crate::{
    disk::{Disk, remove_if_there},
    engine::cell::Cell,
    table,
};
use bytes::Bytes;

/// Where the entries of a job go.
pub(crate) struct Output {
    pub(crate) cell: u16,
    /// The number of the table before the first cut. Each further part has the next number.
    pub(crate) number: u64,
    pub(crate) cuts: Vec<Bytes>,
}

impl Output {
    /// Takes the numbers for the tables of a flush or merge.
    pub(crate) fn next_of(cell: &mut Cell) -> Output {
        let output =
            Output { cell: cell.number, number: cell.next_number, cuts: cell.ranges.cuts().to_vec() };
        cell.next_number += output.cuts.len() as u64 + 1;
        output
    }

    /// The number of the table for a stored key, and the cut at which that table ends.
    pub(super) fn part_of(&self, key: &[u8]) -> (u64, Option<Bytes>) {
        let part = self.cuts.partition_point(|cut| cut[..] <= *key);
        (self.number + part as u64, self.cuts.get(part).cloned())
    }

    /// Removes the files of a job that has failed.
    pub(super) fn discard(&self, disk: &dyn Disk) {
        for number in self.number..=self.number + self.cuts.len() as u64 {
            // If this fails, recovery removes the file, because no manifest lists it.
            let _garbage_until_recovery = remove_if_there(disk, &table::path(self.cell, number));
        }
    }
}
