//! A local scan that copies writes: from an old copy to the buffer, or from the buffer to the new copy.

use super::pending::{ItemOutcome, PendingRequests, WaitFor};
use crate::{
    base::ids::MemberNumber,
    local::hints::KeyHints,
    local::replica::{Context, Cursor, Progress},
    records::{slot::Slot, storage::Page, version::Write},
};
use alloc::vec::Vec;
use bytes::Bytes;

/// The progress of one pass. After a failure the scan pauses, and starts again.
#[derive(Debug, Default)]
pub(super) struct WriteScan {
    cursor: Cursor,
    is_reading: bool,
    has_read_all: bool,
    /// How many writes are not stored yet.
    open_items: usize,
    has_failed: bool,
}

impl WriteScan {
    /// Another pass. Lookups that are under way stay counted: their results must not stand for those of that pass.
    pub(super) fn restarted(&self) -> WriteScan {
        WriteScan { open_items: self.open_items, ..WriteScan::default() }
    }

    pub(super) fn time_out(&mut self) {
        *self = WriteScan { has_failed: true, ..self.restarted() };
    }

    /// Reads on in the old copy, once the last page is stored.
    pub(super) fn advance_in_copy(
        &mut self,
        slot: Slot,
        pending: &mut PendingRequests,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        if self.open_items > 0 && !self.has_failed {
            return Err(WaitFor::Answer);
        }
        self.advance(slot, pending, cx)
    }

    /// Reads on in the buffer. New writes add items all the time, so the read does not wait for them.
    pub(super) fn advance_in_buffer(
        &mut self,
        slot: Slot,
        pending: &mut PendingRequests,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        self.has_read_all |= cx.storage().live(slot.hints()) == 0;
        self.advance(slot.hints(), pending, cx)
    }

    fn advance(
        &mut self,
        stored: Slot,
        pending: &mut PendingRequests,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        if self.has_failed {
            *self = self.restarted();
            return Err(WaitFor::Backoff);
        }
        if self.has_read_all && self.open_items == 0 {
            return Ok(());
        }
        if !self.has_read_all && !self.is_reading {
            self.is_reading = true;
            pending.read_page(stored, &self.cursor, cx);
        }
        Err(WaitFor::Answer)
    }

    /// Moves past a page, and returns its records.
    pub(super) fn take_page<'a>(&mut self, page: &'a Page) -> &'a [(Bytes, Bytes)] {
        self.is_reading = false;
        let (records, progress) = self.cursor.read(page);
        match progress {
            Progress::More => {}
            Progress::Done => self.has_read_all = true,
            Progress::Retry => self.has_failed = true,
        }
        records
    }

    pub(super) fn add_items(&mut self, count: usize) {
        self.open_items += count;
    }

    pub(super) fn item_ended(&mut self, outcome: ItemOutcome) {
        self.open_items = self.open_items.saturating_sub(1);
        self.has_failed |= outcome == ItemOutcome::Failed;
    }

    /// Whether the scan waits neither for a page nor for a lookup.
    pub(super) fn is_idle(&self) -> bool {
        self.open_items == 0 && !self.is_reading
    }
}

/// The buffered writes in a page of an owner's hints: those whose target is that owner itself.
pub(super) fn buffered_writes(hints: &[(Bytes, Bytes)], owner: MemberNumber) -> Vec<Write> {
    let stored = hints.iter().filter_map(|(_, record)| KeyHints::decode(record.clone()).ok());
    let ours = stored.flat_map(|stored| stored.hints).filter(|hint| hint.targets.contains(&owner));
    ours.map(|hint| hint.write).collect()
}
