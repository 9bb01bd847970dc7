//! Takes expired values out of records, and out of the files (rule R140).

use super::{Context, Current};
use crate::records::{slot::Slot, version::Value};

/// Stores a record without the bytes of its versions. Returns false if it is not kept.
pub(crate) fn free_values(slot: Slot, key: &[u8], current: &Current, cx: &mut Context<'_>) -> bool {
    let (before, mut freed) = (cx.before(slot, key, current), current.record.clone());
    freed.versions.iter_mut().for_each(|version| version.value = Value::Freed);
    erase_replaced(slot, cx);
    cx.keep(slot, key, &before, &freed).is_ok()
}

/// See [`Storage::erase_replaced`](crate::records::storage::Storage::erase_replaced).
pub(crate) fn erase_replaced(slot: Slot, cx: &mut Context<'_>) {
    if cx.admits_cleanup() {
        cx.store.erase_replaced(slot);
    }
}
