//! The entries of a closed memtable in the order of their keys. The first page of a slot sorts them, and further pages use that order until
//! the memtable is flushed. So a page costs what it returns, and copies nothing else.

use super::{Memtable, MemtableEntry, arena::Place};
use clockwise_core::records::slot::Slot;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// The orders of one closed memtable, in 4 bytes for each entry. Only the threads of jobs take the lock.
#[derive(Default)]
pub(crate) struct KeyOrders(Mutex<BTreeMap<Slot, Arc<[Place]>>>);

/// A position in the order of a slot.
pub(crate) struct KeyCursor {
    order: Arc<[Place]>,
    next: usize,
}

impl KeyOrders {
    /// A cursor before the first key of a slot that is not below `from`.
    pub(crate) fn seek(&self, memtable: &Memtable, slot: Slot, from: &[u8]) -> KeyCursor {
        let key = |place: &Place| memtable.entry(*place).key().key;
        let mut orders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let order = orders.entry(slot).or_insert_with(|| {
            let mut places = memtable.places_of(slot);
            places.sort_by_cached_key(key);
            places.into()
        });
        KeyCursor { next: order.partition_point(|place| key(place) < from), order: Arc::clone(order) }
    }
}

impl KeyCursor {
    pub(crate) fn advance<'m>(&mut self, memtable: &'m Memtable) -> Option<MemtableEntry<'m>> {
        self.next += 1;
        self.current(memtable)
    }

    pub(crate) fn current<'m>(&self, memtable: &'m Memtable) -> Option<MemtableEntry<'m>> {
        self.order.get(self.next.checked_sub(1)?).map(|place| memtable.entry(*place))
    }
}
