//! Reads blocks that the operating system has in its page cache, on the caller's thread and without an allocation. Such a read
//! does not wait for the block, and never reports an error: the caller starts a job instead, which finds the same error or damage.
//! A miss can wait for the file's extent tree (`docs/internals/decisions/page-cache.md`).

use super::{
    Place, Table,
    compress::{self, PLAIN},
    envelope::{self, Contents},
};
use clockwise_core::{Knob, knob};

/// The longest block that is read here, stored or decompressed, in bytes.
pub(super) const MOST_BYTES: Knob = knob!(MOST_BYTES, 128 * 1024, 128..=1_024);
/// How many bytes of blocks one step of a shard may read: about 2,000 blocks of the default size.
const STEP_BYTES: Knob = knob!(STEP_BYTES, 8 * 1024 * 1024, 4_096..=16_384);
/// What a read counts for at least, in bytes, because the system call takes time too.
const LEAST_BYTES: usize = 4 * 1024;
/// After a miss, the page cache is asked first until so many reads in a row have succeeded.
const HITS_AFTER_MISS: Knob<u32> = knob!(HITS_AFTER_MISS, 4_096, 1..=4);

/// The buffers and the budget for one shard's reads from the page cache.
#[derive(Default)]
pub(crate) struct PageCacheReader {
    /// Each buffer is as long as the longest block so far.
    sealed: Vec<u8>,
    raw: Vec<u8>,
    /// How much of [`STEP_BYTES`] this step has used.
    spent_bytes: usize,
    /// How many of [`HITS_AFTER_MISS`] are left.
    hits_needed: u32,
    /// So many reads wait for the disk that another request could wait for space in the disk's queue.
    pub(crate) is_disk_busy: bool,
}

impl PageCacheReader {
    /// Reads, verifies and decompresses a data block or a partition. `None`: a job must read the block.
    pub(crate) fn read(&mut self, table: &Table, place: Place) -> Option<&[u8]> {
        let length = place.length as usize;
        if length > MOST_BYTES.get() || self.spent_bytes >= STEP_BYTES.get() {
            return None;
        }
        self.spent_bytes += length.max(LEAST_BYTES);
        let sealed = front(&mut self.sealed, length);
        let file = &table.body.as_ref().ok()?.file;
        // A read that misses starts the disk. For that the file system may have to read where the block is, and waits for the answer.
        let is_doubtful = self.is_disk_busy || self.hits_needed > 0;
        let may_read = !is_doubtful || file.is_cached(length, place.offset).unwrap_or(!self.is_disk_busy);
        if !(may_read && file.read_cached(sealed, place.offset)) {
            self.hits_needed = HITS_AFTER_MISS.get();
            return None;
        }
        self.hits_needed = self.hits_needed.saturating_sub(1);
        let Contents { kind, payload, raw_bytes } =
            envelope::verify(table.owner, place.offset, sealed, MOST_BYTES.get())?;
        if kind == PLAIN {
            return Some(payload);
        }
        self.spent_bytes += (raw_bytes * compress::slowness(kind)).saturating_sub(length.max(LEAST_BYTES));
        let raw = front(&mut self.raw, raw_bytes);
        compress::decompress_into(kind, payload, raw).then_some(raw)
    }

    /// Renews the budget.
    #[inline]
    pub(crate) fn end_step(&mut self) {
        self.spent_bytes = 0;
    }

    /// Frees the buffers, so that values that are deleted later do not stay in them.
    pub(crate) fn release(&mut self) {
        (self.sealed, self.raw) = (Vec::new(), Vec::new());
    }
}

/// The first bytes of a buffer, which grows if it is shorter.
fn front(buffer: &mut Vec<u8>, length: usize) -> &mut [u8] {
    if buffer.len() < length {
        *buffer = vec![0; length.next_power_of_two()];
    }
    &mut buffer[..length]
}
