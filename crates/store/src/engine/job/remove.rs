//! Removes the file of a replaced table. Freeing a large file at once can keep the disk busy for hundreds of milliseconds, above all if
//! the file system discards the blocks, and lookups and the log wait meanwhile. So the file loses its name first, and then shrinks in
//! slices, each of which is a job. If the process ends before that, the system frees the rest.

use super::{Done, Pacer};
use crate::{
    disk::{Disk, DiskFile, remove_if_there},
    table::Table,
};
use clockwise_core::{Knob, knob};
use std::sync::Arc;

/// How many bytes a slice frees. That takes about a millisecond. A slice of a merge writes less, so removals keep up with merges.
const SLICE_BYTES: Knob<u64> = knob!(SLICE_BYTES, 2 << 20, 1_024..=4_096);

/// A file without a name.
pub(crate) struct TruncateJob {
    file: Box<dyn DiskFile>,
    length: u64,
    /// The space is needed, or writers wait for merges: the rest is freed at once.
    pub(crate) urgent: bool,
}

/// Removes the name of a table, and frees the memory of its index and filter.
pub(super) fn remove(disk: &dyn Disk, table: Arc<Table>, urgent: bool) -> Done {
    let (result, length) = (remove_if_there(disk, table.path()), table.info().file_bytes);
    match Arc::into_inner(table).and_then(Table::into_file) {
        // A checkpoint may have another name for the file.
        Some(file) if !urgent && length > SLICE_BYTES.get() && file.is_unlinked() => {
            Done::Truncating(TruncateJob { file, length, urgent })
        }
        _ => Done::Remove(result),
    }
}

impl TruncateJob {
    pub(super) fn run(mut self, pacer: &mut Pacer<'_>) -> Done {
        self.length = self.length.saturating_sub(SLICE_BYTES.get());
        if self.urgent || self.length == 0 || self.file.set_len(self.length).is_err() {
            // Closing the file frees the rest.
            return Done::Remove(Ok(()));
        }
        pacer.add(SLICE_BYTES.get() as usize);
        Done::Truncating(self)
    }
}
