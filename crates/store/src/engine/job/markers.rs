//! The deletion markers that a flush or merge meets. A marker is left out if no older table can have its key.
//!
//! For the others, a sample is looked up in the older tables. That estimates how many bytes their [erasure](crate::engine::erase) frees:
//! the lengths of deleted values may differ from the average by any factor. While GC is held up, records without a value are
//! sampled in the same way.

use crate::table::{self, KeyRef, MarkerFacts, Table, TableValue};
use clockwise_core::{Knob, knob, records::storage::is_valueless};
use std::sync::Arc;

/// Most markers of a table that are looked up.
const SAMPLED_MARKERS: Knob = knob!(SAMPLED_MARKERS, 32, 1..=2);

/// Some of the keys that were added.
#[derive(Default)]
struct Sample {
    count: u64,
    /// The stored keys whose hashes have no bit of `mask`, with these hashes.
    keys: Vec<(Vec<u8>, u64)>,
    mask: u64,
}

impl Sample {
    fn add(&mut self, key: KeyRef<'_>) {
        let hash = table::hash(key);
        self.count += 1;
        if hash & self.mask != 0 {
            return;
        }
        self.keys.push((key.to_stored(), hash));
        if self.keys.len() > SAMPLED_MARKERS.get() {
            self.mask = self.mask << 1 | 1;
            self.keys.retain(|(_, hash)| hash & self.mask == 0);
        }
    }

    /// Estimates the sum over all keys. `None`: the sample is empty.
    fn total(self, bytes: impl Fn(KeyRef<'_>, u64) -> u64) -> Option<u64> {
        let keys = self.keys.iter().filter_map(|(stored, hash)| Some(bytes(KeyRef::parse(stored)?, *hash)));
        (keys.sum::<u64>() * self.count).checked_div(self.keys.len() as u64)
    }
}

/// The markers of the table that is being written.
pub(crate) struct Markers {
    /// The tables in which the markers may hide entries, newest first in each key range.
    older: Vec<Arc<Table>>,
    since_tick: Option<u64>,
    markers: Sample,
    /// `None`: records without a value are left to GC.
    valueless: Option<Sample>,
}

impl Markers {
    /// For `since_tick` see [`MarkerFacts`].
    pub(crate) fn new(older: &[Arc<Table>], since_tick: Option<u64>, samples_valueless: bool) -> Markers {
        let valueless = (samples_valueless && !older.is_empty()).then(Sample::default);
        Markers { older: older.to_vec(), since_tick, markers: Sample::default(), valueless }
    }

    /// Whether the marker of a key may hide an entry.
    pub(super) fn is_needed(&self, key: KeyRef<'_>) -> bool {
        let hash = table::hash(key);
        self.older.iter().any(|table| table.spans(key) && table.may_hold(hash))
    }

    /// Notes an entry that the table has got: a record, or with `None` a marker.
    #[inline]
    pub(super) fn add(&mut self, key: KeyRef<'_>, record: Option<&[u8]>) {
        match (record, &mut self.valueless) {
            (None, _) => self.markers.add(key),
            (Some(record), Some(valueless)) if is_valueless(key.slot, record) => valueless.add(key),
            _ => {}
        }
    }

    /// Ends a table.
    pub(super) fn take_facts(&mut self) -> MarkerFacts {
        let (markers, valueless) =
            (std::mem::take(&mut self.markers), self.valueless.as_mut().map(std::mem::take));
        let replaced_bytes = valueless.and_then(|it| it.total(|key, hash| self.hidden_bytes(key, hash)));
        MarkerFacts {
            freed_bytes: markers.total(|key, hash| key_bytes(key) + self.hidden_bytes(key, hash)),
            replaced_bytes: replaced_bytes.unwrap_or(0),
            since_tick: self.since_tick,
        }
    }

    /// What the older entries of a key take on the disk. An entry that cannot be read does not count.
    fn hidden_bytes(&self, key: KeyRef<'_>, hash: u64) -> u64 {
        let mut bytes = 0;
        for table in &self.older {
            match table.find(key, hash) {
                Ok(Some(TableValue::Record(record))) => {
                    let raw = u128::from(key_bytes(key) + record.len() as u64);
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

fn key_bytes(key: KeyRef<'_>) -> u64 {
    (size_of::<u16>() + key.key.len()) as u64
}
