//! The deletion markers that a flush or merge meets. A marker is left out if no older table can have its key.
//!
//! For the others, a sample is looked up in the older tables. That estimates how many bytes their [erasure](crate::engine::erase) frees:
//! the lengths of deleted values may differ from the average by any factor.

use crate::table::{self, KeyRef, MarkerFacts, Table, TableValue};
use clockwise_core::{Knob, knob};
use std::sync::Arc;

/// Most markers of a table that are looked up.
const SAMPLED_MARKERS: Knob = knob!(SAMPLED_MARKERS, 32, 1..=2);

/// The markers of the table that is being written.
pub(crate) struct Markers {
    /// The tables in which the markers may hide entries, newest first in each key range.
    older: Vec<Arc<Table>>,
    since_tick: Option<u64>,
    count: u64,
    /// The stored keys whose hashes have no bit of `mask`, with these hashes.
    sample: Vec<(Vec<u8>, u64)>,
    mask: u64,
}

impl Markers {
    /// For `since_tick` see [`MarkerFacts`].
    pub(crate) fn new(older: &[Arc<Table>], since_tick: Option<u64>) -> Markers {
        Markers { older: older.to_vec(), since_tick, count: 0, sample: Vec::new(), mask: 0 }
    }

    /// Whether the marker of a key may hide an entry.
    pub(super) fn is_needed(&self, key: KeyRef<'_>) -> bool {
        let hash = table::hash(key);
        self.older.iter().any(|table| table.spans(key) && table.may_hold(hash))
    }

    /// Notes a marker that the table has got.
    pub(super) fn add(&mut self, key: KeyRef<'_>) {
        let hash = table::hash(key);
        self.count += 1;
        if hash & self.mask != 0 {
            return;
        }
        self.sample.push((key.to_stored(), hash));
        if self.sample.len() > SAMPLED_MARKERS.get() {
            self.mask = self.mask << 1 | 1;
            self.sample.retain(|(_, hash)| hash & self.mask == 0);
        }
    }

    /// Ends a table.
    pub(super) fn take_facts(&mut self) -> MarkerFacts {
        let (sample, count) = (std::mem::take(&mut self.sample), std::mem::take(&mut self.count));
        self.mask = 0;
        let keys = sample.iter().filter_map(|(stored, hash)| Some((KeyRef::parse(stored)?, *hash)));
        let bytes: u64 = keys.map(|(key, hash)| self.freed_bytes(key, hash)).sum();
        MarkerFacts {
            freed_bytes: (bytes * count).checked_div(sample.len() as u64),
            since_tick: self.since_tick,
        }
    }

    /// What a marker and the entries that it hides take on the disk. An entry that cannot be read does not count.
    fn freed_bytes(&self, key: KeyRef<'_>, hash: u64) -> u64 {
        let key_bytes = (size_of::<u16>() + key.key.len()) as u64;
        let mut bytes = key_bytes;
        for table in &self.older {
            match table.find(key, hash) {
                Ok(Some(TableValue::Record(record))) => {
                    let raw = u128::from(key_bytes + record.len() as u64);
                    let info = table.info();
                    bytes += (raw * u128::from(info.file_bytes) / u128::from(info.raw_bytes.max(1))) as u64;
                }
                // The estimate of that table has the older entries.
                Ok(Some(TableValue::Forgotten)) => break,
                Ok(None) | Err(_) => {}
            }
        }
        bytes
    }
}
