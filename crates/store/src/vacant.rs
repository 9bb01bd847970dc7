//! Creates the engine's part of a new data folder that has slot metadata but no records.

use crate::{disk::Disk, error::OpenError, open::open, options::Options};
use clockwise_core::{
    records::slot::Slot,
    records::storage::{Mutation, Storage},
};
use std::{io, sync::Arc};

/// Creates the engine's files in an empty folder. They are durable when this returns, and the folder opens like one that was stopped
/// cleanly.
pub fn vacant(
    disk: Arc<dyn Disk>,
    options: Options,
    slot_meta: impl Iterator<Item = (Slot, Vec<u8>)>,
) -> Result<(), OpenError> {
    let mut opened = open(disk, options)?;
    let shards = opened.engines.len();
    for (slot, slot_meta) in slot_meta {
        opened.engines[usize::from(slot.cell()) % shards].apply(slot, &[Mutation::SlotMeta(&slot_meta)]);
    }
    for engine in &mut opened.engines {
        if let Some(batch) = engine.take_batch() {
            opened.log.append(batch);
        }
    }
    opened.log.close().map_err(|error| OpenError::Io(io::Error::new(error.kind, error.to_string())))
}

#[cfg(test)]
mod tests {
    use super::{Options, open, vacant};
    use crate::disk::SimDisk;
    use clockwise_core::records::{slot::Slot, storage::Storage};
    use std::sync::Arc;

    #[test]
    fn it_opens_with_its_slot_meta_after_a_power_cut() {
        let disk = SimDisk::new(1);
        let slot_meta = |slot: &Slot| (*slot, slot.number().to_le_bytes().to_vec());
        let some = || Slot::all().filter(|slot| slot.number() % 3 == 1);
        vacant(Arc::new(disk.clone()), Options::default(), some().map(|slot| slot_meta(&slot))).unwrap();
        disk.power_loss();
        let opened = open(Arc::new(disk), Options { shards: 2, ..Options::default() }).unwrap();
        assert!(opened.report.clean && !opened.report.created, "{:?}", opened.report);
        for slot in Slot::all() {
            let found = opened.engines[usize::from(slot.cell()) % 2].slot_meta(slot);
            let expected = (slot.number() % 3 == 1).then(|| slot_meta(&slot).1);
            assert_eq!(found.map(|found| found.to_vec()), expected, "{slot:?}");
        }
    }
}
