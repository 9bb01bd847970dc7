//! Reads a page of a slot's records, on another thread than the shard's.

use super::Done;
use crate::{engine::Scan, table::KeyRef};
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::copies::Copies,
    knob,
    records::slot::Slot,
    records::storage::{JobId, LoadError, Page, PageEnd, PageLimit},
};

/// The size of the buffers of a bulk page.
const BULK_BUFFER_BYTES: Knob = knob!(BULK_BUFFER_BYTES, 16 * 1024, 16..=512);
/// The first records of another page get no shared buffer. Most slots have few keys, and a buffer is overwritten when it is freed.
const UNSHARED_RECORDS: Knob = knob!(UNSHARED_RECORDS, 8, 1..=2);

pub(crate) struct ScanJob {
    pub(crate) id: JobId,
    pub(crate) slot: Slot,
    pub(crate) scan: Scan,
    pub(crate) limit: PageLimit,
    pub(crate) is_bulk: bool,
}

impl ScanJob {
    pub(super) fn run(mut self) -> Done {
        let (mut records, mut damaged) = (Vec::new(), Vec::new());
        let (mut copies, mut buffer) = (Copies::default(), BulkBuffer::default());
        let mut push = |KeyRef { key, .. }: KeyRef<'_>, record: &[u8]| match self.is_bulk {
            true => buffer.push(key, record, &mut records),
            false if records.len() < UNSHARED_RECORDS.get() => {
                records.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(record)))
            }
            false => records.push((Bytes::copy_from_slice(key), copies.of(record))),
        };
        let result = match self.scan.next_page_past_damage(self.limit, &mut push, &mut damaged) {
            Ok(_) if !damaged.is_empty() => Err(LoadError::Damaged),
            result => result,
        };
        buffer.drain_into(&mut records);
        let page = Page {
            job: self.id,
            slot: self.slot,
            records,
            result: result.map(|more| if more { PageEnd::More } else { PageEnd::Done }),
        };
        Done::Scan { page, damaged }
    }
}

/// Keys and records that will share one allocation. Small blocks that another thread frees would cost more than the read.
#[derive(Default)]
struct BulkBuffer {
    bytes: Vec<u8>,
    /// Of each key and its record.
    lengths: Vec<(usize, usize)>,
}

impl BulkBuffer {
    fn push(&mut self, key: &[u8], record: &[u8], page: &mut Vec<(Bytes, Bytes)>) {
        let length = key.len() + record.len();
        if self.bytes.len() + length > self.bytes.capacity() {
            self.drain_into(page);
            self.bytes.reserve_exact(length.max(BULK_BUFFER_BYTES.get()));
        }
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(record);
        self.lengths.push((key.len(), record.len()));
    }

    fn drain_into(&mut self, page: &mut Vec<(Bytes, Bytes)>) {
        let mut bytes = Bytes::from(std::mem::take(&mut self.bytes));
        page.extend(
            self.lengths.drain(..).map(|(key, record)| (bytes.split_to(key), bytes.split_to(record))),
        );
    }
}
