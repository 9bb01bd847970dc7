//! This shard's own copies of pages, for a read that has got its root at its level.

use super::{Driver, store::Store};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Entry, Unavailable, View},
    records::{slot::Slot, storage::Storage, version::Record},
};
use std::cell::{Cell, RefCell};

/// The pages that are in memory or in the page cache, up to a number of bytes.
pub(crate) struct LocalPages<'a> {
    store: RefCell<&'a mut Store>,
    slot: Slot,
    left_bytes: Cell<usize>,
}

impl<'a> LocalPages<'a> {
    /// `None`: the slot belongs to another shard.
    pub(crate) fn new(slot: Slot, most_bytes: usize, driver: &'a mut Driver) -> Option<LocalPages<'a>> {
        (driver.owner_of(slot) == driver.id).then(|| LocalPages {
            store: RefCell::new(&mut driver.store),
            slot,
            left_bytes: Cell::new(most_bytes),
        })
    }

    fn find(&self, key: &[u8]) -> Option<Entry> {
        // After one miss the read goes on in a runner anyway.
        let left_bytes = Some(self.left_bytes.take()).filter(|bytes| *bytes > 0)?;
        let (record, _) = self.store.borrow_mut().get_from_memory(self.slot, key)?;
        let view = Record::glance(&record)?;
        let bytes = record.slice(view.value?);
        self.left_bytes.set(left_bytes.checked_sub(bytes.len())?);
        Some(Entry::new(bytes, view.expires_ms, view.typed))
    }
}

impl View for LocalPages<'_> {
    fn get(&self, _: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.left_bytes.set(0);
        Err(Unavailable)
    }

    fn peek(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        self.find(key).map(Some).ok_or(Unavailable)
    }
}
