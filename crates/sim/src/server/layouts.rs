//! A cache of decoded layout records, by their stored bytes. Decoding one takes as long as many steps of a simulation, and all
//! servers of a cluster use the same records.

use crate::server::storage::Disk;
use bytes::Bytes;
use clockwise_core::{base::ids::Epoch, membership::layout_log::LayoutRecord};
use std::{cell::RefCell, collections::VecDeque, sync::Arc};

/// How many of the last records are remembered.
const LAYOUTS: usize = 8;

thread_local! {
    static KNOWN: RefCell<VecDeque<(Bytes, Arc<LayoutRecord>)>> = const { RefCell::new(VecDeque::new()) };
}

/// The record of this epoch on a disk, if there is one.
pub fn stored(disk: &Disk, epoch: Epoch) -> Option<Arc<LayoutRecord>> {
    decode(&disk.layout_record(epoch)?)
}

/// Decodes a record; `None` if the bytes are not one.
fn decode(stored: &Bytes) -> Option<Arc<LayoutRecord>> {
    KNOWN.with_borrow_mut(|known| {
        if let Some((_, record)) = known.iter().find(|(bytes, _)| bytes == stored) {
            return Some(Arc::clone(record));
        }
        let newest = known.front().map(|(_, record)| &**record);
        let record = Arc::new(LayoutRecord::decode_after(stored.clone(), newest).ok()?);
        known.truncate(LAYOUTS - 1);
        known.push_front((stored.clone(), Arc::clone(&record)));
        Some(record)
    })
}
