//! The merges that an engine runs side by side. Their slices take turns, so a small merge ends long before a large one.
//!
//! A further merge begins only if it is much smaller than all that run. So new tables are merged while a whole key range is
//! rewritten, merges need little more free space than the largest one, and at some point none runs.

use super::ranges::file_bytes;
use crate::table::Table;
use clockwise_core::{Knob, knob};
use std::sync::Arc;

/// Most merges of an engine at a time.
const MERGES: Knob = knob!(MERGES, 4, 1..=2);
/// A further merge has at most this part of the bytes of each one that runs.
const SMALLER_PART: Knob<u64> = knob!(SMALLER_PART, 4, 1..=2);

/// A merge, from its first slice until the manifest has its result.
struct RunningMerge {
    /// The [`Table::owner`] of each input.
    inputs: Vec<u64>,
    bytes: u64,
    /// It began when no other merge ran.
    is_first: bool,
}

/// An engine's merges, in the order of their start.
#[derive(Default)]
pub(super) struct RunningMerges(Vec<RunningMerge>);

impl RunningMerges {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The most bytes of tables that a merge may take if it begins now.
    pub(super) fn room_bytes(&self) -> u64 {
        match self.0.last() {
            None => u64::MAX,
            Some(_) if self.0.len() >= MERGES.get() => 0,
            Some(smallest) => smallest.bytes.saturating_sub(1) / SMALLER_PART.get(),
        }
    }

    /// Whether a merge reads this table.
    pub(super) fn has(&self, table: &Table) -> bool {
        self.0.iter().any(|merge| merge.inputs.contains(&table.owner()))
    }

    pub(super) fn begin(&mut self, tables: &[Arc<Table>]) {
        let inputs = tables.iter().map(|table| table.owner()).collect();
        self.0.push(RunningMerge { inputs, bytes: file_bytes(tables), is_first: self.is_empty() });
    }

    /// Ends the merges of these tables. Returns whether one of them began when no other merge ran.
    pub(super) fn end(&mut self, tables: &[Arc<Table>]) -> bool {
        let has_ended =
            |merge: &mut RunningMerge| tables.iter().any(|table| merge.inputs.contains(&table.owner()));
        self.0.extract_if(.., has_ended).filter(|merge| merge.is_first).count() > 0
    }
}
