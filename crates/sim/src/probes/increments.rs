//! An incremental backup of one slot, which reads only the changes between snapshots (rule R153).

use bytes::Bytes;
use clockwise_core::{
    base::ids::Dot,
    limits::CELLS,
    records::slot::Slot,
    requests::{
        feed::CellPosition,
        snapshot::{Committed, SnapshotReader, SnapshotRelay},
    },
    time::hlc::Hlc,
};
use std::collections::{BTreeMap, BTreeSet};

/// What the backups so far have stored.
#[derive(Clone, Default, Debug)]
pub(super) struct IncrementalCopy {
    pub(super) position: CellPosition,
    pub(super) contents: BTreeMap<Bytes, Bytes>,
    /// How many backups have read only the changes.
    pub(super) increments: u64,
    last_flush: Option<Dot>,
    doubtful: BTreeSet<Bytes>,
}

impl IncrementalCopy {
    /// The copy after this snapshot. `None`: a fault has prevented the reading.
    pub(super) fn after(
        mut self,
        slot: Slot,
        mut reader: SnapshotReader<impl SnapshotRelay>,
        committed: &Committed,
    ) -> Option<IncrementalCopy> {
        let (mut changes, last_flush) = (reader.changes(&self.position).ok()?, reader.last_flush(slot).ok()?);
        if last_flush != self.last_flush {
            changes.since[usize::from(slot.number() / CELLS)] = Some(Hlc::ZERO);
        }
        reader.list_only(changes.since, &self.doubtful);
        if reader.lists_all(slot) {
            self.contents.clear()
        } else {
            self.increments += 1
        }
        let mut doubtful = BTreeSet::from_iter(reader.adopted().keys().cloned());
        while let Some((position, listed)) = reader.next_key().ok()? {
            let key = position.key();
            let record = match listed.omitted_bytes {
                0 => listed.record,
                _ => reader
                    .get(std::slice::from_ref(&key))
                    .ok()?
                    .pop()
                    .flatten()
                    .expect("the first key has its record"),
            };
            doubtful.extend(record.lock().map(|_| key.clone()));
            let is_flushed = reader.is_flushed(&key, &record).ok()?;
            match committed.unlocked(record).value(reader.wall_ms()).filter(|_| !is_flushed) {
                Some(value) => self.contents.insert(key, value.bytes),
                None => self.contents.remove(&key),
            };
        }
        Some(IncrementalCopy { position: changes.position, last_flush, doubtful, ..self })
    }
}
