//! Reads this server's copy of a cell on the eviction thread. A request for each slot would cost the shard more than the deletes do.

use super::shards::{Interrupted, ShardAccess};
use crate::state::queues::{copy_reads::CopyState, eviction::EvictionRequest};
use bytes::Bytes;
use clockwise_core::records::slot::Slot;
use clockwise_store::{Scan, ScanRange, Scanned};
use std::{
    sync::mpsc::channel,
    time::{Duration, Instant},
};

/// The bytes that are read at a time.
const PAGE_BYTES: usize = 64 << 10;
/// A scan keeps replaced tables on the disk, so a new one takes its place after this time.
const SCAN_TIME: Duration = Duration::from_secs(1);

/// Divides slots of a cell into those of which this server owns a complete copy, and the others.
pub(super) fn readable(
    shards: &mut ShardAccess<'_>,
    of: Slot,
    slots: Vec<Slot>,
) -> Result<(Vec<Slot>, Vec<Slot>), Interrupted> {
    let (mut unread, slots): (Vec<Slot>, Vec<Slot>) = slots.into_iter().partition(|slot| slot.keeps_hints());
    let mut read = Vec::new();
    for (slot, state) in shards.copy_states(of, slots)? {
        if matches!(state, CopyState::Lacking) { unread.push(slot) } else { read.push(slot) }
    }
    Ok((read, unread))
}

/// Reads some slots of a cell in order.
pub(super) struct CellReader<'a> {
    /// The slots that are not read to their end, and the last key that was read in the first one.
    slots: &'a [Slot],
    after: Option<Bytes>,
    scan: Option<(Scan, Instant)>,
    /// Slots in which reading has failed.
    pub(super) failed: Vec<Slot>,
}

impl CellReader<'_> {
    pub(super) fn new(slots: &[Slot]) -> CellReader<'_> {
        CellReader { slots, after: None, scan: None, failed: Vec::new() }
    }

    /// Lets go of the tables before a pause.
    pub(super) fn release(&mut self) {
        self.scan = None;
    }

    /// The next records; `None` at the end.
    pub(super) fn next(&mut self, shards: &mut ShardAccess<'_>) -> Result<Option<Vec<Scanned>>, Interrupted> {
        let Some((&first, &last)) = self.slots.first().zip(self.slots.last()) else { return Ok(None) };
        shards.keep_pace()?;
        let (mut scan, began) = match self.scan.take().filter(|(_, began)| began.elapsed() < SCAN_TIME) {
            Some(open) => open,
            None => {
                let ((reply, scan), range) =
                    (channel(), ScanRange { first, last, after: self.after.clone() });
                shards.request(first, EvictionRequest::Scan { range, reply });
                (shards.receive(&scan)?.ok_or(Interrupted)?, Instant::now())
            }
        };
        let mut page = Vec::new();
        let result = scan.next_page(PAGE_BYTES, &mut page);
        page.retain(|it| self.slots.binary_search(&it.slot).is_ok());
        if let Some(Scanned { slot, key, .. }) = page.last() {
            self.slots = &self.slots[self.slots.partition_point(|earlier| earlier < slot)..];
            self.after = Some(key.clone());
        }
        match result {
            // A new scan would read the records of other slots again.
            Ok(true) if page.is_empty() => self.scan = Some((scan, Instant::now())),
            Ok(true) => self.scan = Some((scan, began)),
            Ok(false) => self.slots = &[],
            Err(_) => {
                self.failed.push(self.slots[0]);
                (self.slots, self.after) = (&self.slots[1..], None);
            }
        }
        Ok(Some(page))
    }
}
