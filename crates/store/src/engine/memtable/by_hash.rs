//! The entries of a closed memtable in the order of their keys' hashes. The first page by hash sorts them, and further pages use that order
//! until the memtable is flushed.

use super::{Memtable, MemtableEntry, arena::Place};
use clockwise_core::records::{key::StoredKey, slot::Slot, storage::HashSelection, tree::point_hash};
use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// A slot, and the key of the hashes.
type OrderName = (Slot, [u8; 16]);

/// The orders of one closed memtable, in 8 bytes for each entry. Only the threads of jobs take the lock.
#[derive(Default)]
pub(crate) struct HashOrders(Mutex<BTreeMap<OrderName, Vec<(u32, Place)>>>);

impl HashOrders {
    /// Offers the selected entries with their hashes, in order, until `offer` returns false.
    pub(crate) fn find(
        &self,
        memtable: &Memtable,
        slot: Slot,
        selection: &HashSelection,
        mut offer: impl FnMut(u32, &MemtableEntry<'_>) -> bool,
    ) {
        let mut orders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let order = orders.entry((slot, selection.digest_key.0)).or_insert_with(|| {
            let hashed =
                |place: Place| (point_hash(&selection.digest_key, memtable.entry(place).key().key), place);
            let mut order: Vec<_> = memtable.places_of(slot).into_iter().map(hashed).collect();
            order.sort_unstable();
            order
        });
        for span in &selection.spans {
            let first = order.partition_point(|(hash, _)| *hash < span.from);
            for &(hash, place) in order[first..].iter().take_while(|(hash, _)| *hash < span.to) {
                let entry = memtable.entry(place);
                if selection.scope.includes(StoredKey::parse(entry.key().key).database())
                    && !offer(hash, &entry)
                {
                    return;
                }
            }
        }
    }
}
