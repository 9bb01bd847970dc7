//! Slots whose copy is *set back*: older than what this owner has confirmed, because its data folder was replaced by a
//! backup.
//!
//! The watermarks reveal this. An owner has a write fence on disk before any GC watermark may rise to that fence. So if
//! another owner's GC watermark is above the local write fence, the local copy is too old. Its values may have been
//! deleted since, and the tombstones collected. If the copy counted as complete, it would resurrect deleted values.
//!
//! Unlike damaged data, this data is correct, only old. All its writes up to the other owner's GC watermark were at
//! every owner when the watermark rose. So the other owners still have these writes, or have collected them. Later
//! writes and deletes may exist nowhere else, so they are moved to the buffer. Then the slot is rebuilt like any other.

use super::{phase::Phase, scan::WriteScan, work::Rebuilds};
use crate::{
    local::replica::Context,
    local::replica::Trees,
    protocol::{message::Watermarks, outbox::Forgets, task::BufferTask},
    records::version::{Record, SlotState, Write},
    records::{slot::Slot, storage::Page},
};
use alloc::{sync::Arc, vec::Vec};

impl Rebuilds {
    /// Another owner's watermarks show that this copy of the slot is set back. The next tick handles it.
    pub(crate) fn note_set_back(&mut self, slot: Slot, theirs: Watermarks) {
        let known = self.set_back.entry(slot).or_insert(theirs);
        known.fence = known.fence.max(theirs.fence);
        known.watermark = known.watermark.max(theirs.watermark);
    }

    /// Marks the slots that were found to be set back, and starts to move their later writes to the buffer.
    pub(super) fn handle_set_back(&mut self, cx: &mut Context<'_>) {
        if self.set_back.is_empty() || cx.storage().admits().is_err() {
            return;
        }
        if !self.was_set_back {
            // The data folder does not know which writes this server has created since the backup was made.
            self.was_set_back = true;
            cx.take_incarnation(Forgets::Damaged);
        }
        for (slot, theirs) in core::mem::take(&mut self.set_back) {
            if cx.is_partial(slot) || !cx.holds_with_others(slot) {
                continue;
            }
            let mut meta = cx.stored_meta(slot);
            meta.state = SlotState::SetBack;
            meta.fence = meta.fence.max(theirs.fence).max(theirs.watermark);
            meta.watermark = meta.watermark.max(theirs.watermark);
            Trees::drop_count(slot, cx);
            cx.mark_slot(slot, &meta, false);
            self.counts.slots_set_back += 1;
            self.begin(slot, Phase::Buffering(WriteScan::default()), cx);
        }
    }

    /// Moves writes from a page of the old copy to the buffer.
    pub(super) fn buffer_old_page(&mut self, slot: Slot, page: &Page, cx: &mut Context<'_>) {
        let (epoch, watermark) = (cx.layout.epoch(), cx.stored_meta(slot).watermark);
        let Some(Phase::Buffering(scan)) = self.phase_mut(slot) else { return };
        let (mut writes, mut lost) = (Vec::new(), 0);
        for (key, record) in scan.take_page(page) {
            match Record::decode(record.clone()) {
                Ok(record) => lost += Write::replay_all(key, &record, watermark, epoch, &mut writes),
                Err(_) => lost += 1,
            }
        }
        scan.add_items(writes.len());
        self.counts.versions_not_salvaged += lost;
        for write in writes {
            let key = write.key.clone();
            cx.look_up_buffer(slot, key, BufferTask::FromOldCopy(Arc::new(write)));
        }
    }
}
