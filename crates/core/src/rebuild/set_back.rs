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

use super::{
    Rebuilds,
    work::{Next, Phase},
};
use crate::{
    message::Watermarks,
    outbox::Forgets,
    replica::{Context, Cursor, Progress},
    slot::Slot,
    storage::Page,
    task::BufferTask,
    version::{Record, SlotState, Write},
};
use alloc::{sync::Arc, vec::Vec};

/// Progress in moving writes from the old copy to the buffer.
#[derive(Debug, Default)]
pub(super) struct Keeping {
    cursor: Cursor,
    reading: bool,
    /// The whole copy was read.
    read: bool,
    /// How many writes are not in the buffer yet.
    left: usize,
    /// Something could not be read or buffered. The copy is read again after a pause.
    failed: bool,
}

impl Keeping {
    /// Reading or buffering takes too long. The copy is read again from the start, after a pause.
    pub(super) fn give_up(&mut self) {
        *self = Keeping { failed: true, ..self.restarted() };
    }

    /// Another pass. Lookups that are under way stay counted: their results must not stand for those of that pass.
    pub(super) fn restarted(&self) -> Keeping {
        Keeping { left: self.left, ..Keeping::default() }
    }
}

impl Rebuilds {
    /// Another owner's watermarks show that this copy of the slot is set back. The next tick handles it.
    pub(crate) fn note_set_back(&mut self, slot: Slot, theirs: Watermarks) {
        let known = self.set_back.entry(slot).or_insert(theirs);
        known.fence = known.fence.max(theirs.fence);
        known.watermark = known.watermark.max(theirs.watermark);
    }

    /// Marks the slots that were found to be set back, and starts to move their later writes to the buffer.
    pub(super) fn handle_set_back(&mut self, cx: &mut Context<'_>) {
        if self.set_back.is_empty() || cx.admits().is_err() {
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
            cx.drop_count(slot);
            cx.mark_slot(slot, &meta, false);
            self.counts.slots_set_back += 1;
            self.begin(slot, Phase::Keeping(Keeping::default()), cx);
        }
    }

    fn keeping(&mut self, slot: Slot) -> Option<&mut Keeping> {
        match &mut self.work(slot)?.phase {
            Phase::Keeping(keeping) => Some(keeping),
            _ => None,
        }
    }

    pub(super) fn advance_keeping(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        let keeping = self.keeping(slot).expect("the caller has matched the phase");
        if core::mem::take(&mut keeping.failed) {
            *keeping = keeping.restarted();
            return Next::BacksOff;
        }
        if keeping.read && keeping.left == 0 {
            return self.set_phase(slot, Phase::Dropping { has_watermarks: false }, cx);
        }
        if !keeping.read && !keeping.reading && keeping.left == 0 {
            keeping.reading = true;
            let next = keeping.cursor.next();
            self.read_for_rebuild(slot, slot, next, cx);
        }
        Next::Waits
    }

    /// Moves writes from a page of the old copy to the buffer.
    pub(super) fn kept_page(&mut self, slot: Slot, page: &Page, cx: &mut Context<'_>) {
        let (epoch, closed) = (cx.layout.epoch(), cx.stored_meta(slot).watermark);
        let keeping = self.keeping(slot).expect("the caller has matched the phase");
        keeping.reading = false;
        let (records, progress) = keeping.cursor.read(page);
        match progress {
            Progress::More => {}
            Progress::Done => keeping.read = true,
            Progress::Retry => keeping.failed = true,
        }
        let (mut writes, mut lost) = (Vec::new(), 0);
        for (key, record) in records {
            match Record::decode(record.clone()) {
                Ok(record) => lost += Write::replay_all(key, &record, closed, epoch, &mut writes),
                Err(_) => lost += 1,
            }
        }
        keeping.left += writes.len();
        self.counts.versions_not_salvaged += lost;
        for write in writes {
            let key = write.key.clone();
            cx.look_up_buffer(slot, key, BufferTask::Keep(Arc::new(write)));
        }
    }

    /// Buffering a write of the old copy has ended.
    pub(super) fn kept(&mut self, slot: Slot, ok: bool, cx: &mut Context<'_>) {
        let Some(keeping) = self.keeping(slot) else { return };
        keeping.left = keeping.left.saturating_sub(1);
        keeping.failed |= !ok;
        if keeping.left == 0 && !keeping.reading {
            self.on_progress(slot, cx);
        }
    }
}
