//! Stores what the sources send. Records are joined under the stamp of their page (R5). A page with a higher GC
//! watermark than the earlier pages voids all records fetched so far: their values may have been deleted and collected
//! since.

use super::{
    Rebuilds,
    moved::copies,
    source::{Rebuilding, ReceivedPage, SourceProgress},
    work::{Next, Phase},
};
use crate::{
    bug::Bug,
    ids::MemberNumber,
    message::{Exchange, ListEnd, Stamp, StampedRecord},
    replica::{Context, Current},
    slot::Slot,
    storage::SpaceUse,
    task::{BufferTask, RebuildTask, Task},
    version::{SlotState, Write},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

impl Rebuilds {
    /// Whether the session belongs to a pending request of a rebuild.
    pub(crate) fn is_rebuild_session(&self, session: u64) -> bool {
        self.asked.contains_key(&session)
    }

    /// Handles a source's reply.
    pub(crate) fn answered(&mut self, from: MemberNumber, answer: Exchange, cx: &mut Context<'_>) {
        let session = answer.session();
        let Some(&(slot, _)) = self.asked.get(&session).filter(|(_, of)| *of == from) else { return };
        self.spend(answer.bytes());
        cx.fetched(from, answer.bytes());
        if copies(slot, cx) {
            self.copies.spend(answer.bytes());
        }
        match answer {
            Exchange::Rebuilt { stamp, records, end, .. } => {
                self.records_given(slot, (from, session), stamp, records, end, cx);
            }
            // A layout change copies only from a complete source.
            Exchange::Buffered { .. } if copies(slot, cx) => self.source_refused(slot, from, session, cx),
            Exchange::Buffered { writes, end, .. } => {
                self.writes_given(slot, (from, session), writes, end, cx);
            }
            // The source is salvaging the slot, or is too busy.
            _ => self.source_refused(slot, from, session, cx),
        }
    }

    fn records_given(
        &mut self,
        slot: Slot,
        (from, session): (MemberNumber, u64),
        stamp: Stamp,
        mut records: Vec<(Bytes, Bytes)>,
        end: ListEnd<Bytes>,
        cx: &mut Context<'_>,
    ) {
        let strays = records.iter().any(|(key, _)| Slot::of(key) != slot);
        if strays || !self.may_take(slot, from, stamp, cx) {
            return self.source_refused(slot, from, session, cx);
        }
        self.asked.remove(&session);
        self.counts.records_fetched += records.len() as u64;
        let rebuilding = self.rebuilding(slot).expect("`may_take` has found it");
        let round = rebuilding.round;
        let source = rebuilding.sources.get_mut(&from).expect("`may_take` has found it");
        source.receipt.note_page(records.iter().map(|(key, _)| key), &end);
        if cx.config.bug.is(Bug::RecordNotStored) {
            records.pop();
        }
        (source.open, source.storing) = (None, Some(ReceivedPage::new(records.len(), end)));
        (source.incarnation, source.complete) = (Some(stamp.incarnation), true);
        for (key, record) in records {
            let record = StampedRecord { stamp, record };
            let task = RebuildTask::Join { round, from, record };
            cx.look_up(slot, key, Task::Rebuild(Box::new(task)));
        }
        self.source_item_stored(slot, round, from, true, cx);
    }

    /// A source that is rebuilding the slot itself has sent a page of its buffer.
    fn writes_given(
        &mut self,
        slot: Slot,
        (from, session): (MemberNumber, u64),
        writes: Vec<Write>,
        end: ListEnd<Bytes>,
        cx: &mut Context<'_>,
    ) {
        self.asked.remove(&session);
        let strays = writes.iter().any(|write| Slot::of(&write.key) != slot);
        let gave = |source: &SourceProgress| source.incarnation.is_some();
        let Some(rebuilding) = self.rebuilding(slot) else { return };
        if rebuilding.sources.get(&from).is_some_and(gave) {
            // The source has sent records before, but its copy is no longer complete. Those records may be wrong.
            self.discard_fetched(slot, None, cx);
            return self.on_progress(slot, cx);
        }
        let round = rebuilding.round;
        let Some(source) = rebuilding.sources.get_mut(&from) else { return };
        if strays {
            (source.open, source.refused) = (None, true);
            return self.on_progress(slot, cx);
        }
        source.receipt.note_page(writes.iter().map(|write| &write.key), &end);
        (source.open, source.storing) = (None, Some(ReceivedPage::new(writes.len(), end)));
        for write in writes {
            let key = write.key.clone();
            cx.look_up_buffer(slot, key, BufferTask::Adopt(round, from, Arc::new(write)));
        }
        self.source_item_stored(slot, round, from, true, cx);
    }

    /// Whether records with this stamp may be joined now. If so, the local watermarks are raised to the stamp first.
    fn may_take(&mut self, slot: Slot, from: MemberNumber, stamp: Stamp, cx: &mut Context<'_>) -> bool {
        let alive = stamp.sender == from && cx.incarnations.accept(stamp.sender, stamp.incarnation);
        if !alive || stamp.epoch != cx.layout.epoch() || cx.admits().is_err() {
            return false;
        }
        let mut meta = cx.stored_meta(slot);
        if stamp.fence < meta.fence || stamp.watermark < meta.watermark || stamp.watermark > stamp.fence {
            return false;
        }
        let keeps = cx.config.bug.is(Bug::FillKeptAboveItsLine);
        let Some(rebuilding) = self.rebuilding(slot) else { return false };
        let Some(source) = rebuilding.sources.get_mut(&from) else { return false };
        let incarnation = source.incarnation;
        if incarnation.is_none() && source.after.take().is_some() {
            // So far the source has sent its buffer, so this page only has records after the last buffered key. The
            // source must start again with its first record.
            return false;
        }
        let void = stamp.watermark > meta.watermark && rebuilding.has_taken() && !keeps;
        if void || incarnation.is_some_and(|known| known != stamp.incarnation) {
            // This page is fetched again too.
            self.discard_fetched(slot, Some(stamp), cx);
            return false;
        }
        let raised =
            stamp.fence > meta.fence || stamp.watermark > meta.watermark || !rebuilding.has_watermarks;
        rebuilding.has_watermarks = true;
        if raised {
            (meta.fence, meta.watermark) = (stamp.fence, stamp.watermark);
            meta.state = SlotState::Rebuilding { has_watermarks: true };
            cx.mark_slot(slot, &meta, false);
        }
        true
    }

    /// Drops all fetched records and starts to fetch again. The buffer stays. A stamp raises the watermarks.
    pub(super) fn discard_fetched(&mut self, slot: Slot, stamp: Option<Stamp>, cx: &mut Context<'_>) -> Next {
        let mut meta = cx.stored_meta(slot);
        let mut has_watermarks = matches!(meta.state, SlotState::Rebuilding { has_watermarks: true });
        if let Some(stamp) = stamp {
            meta.fence = meta.fence.max(stamp.fence);
            meta.watermark = meta.watermark.max(stamp.watermark);
            has_watermarks = true;
        }
        meta.state = SlotState::Rebuilding { has_watermarks };
        self.counts.discarded += 1;
        cx.mark_slot(slot, &meta, true);
        self.rounds += 1;
        let rebuilding = Rebuilding::new(self.rounds, has_watermarks);
        self.set_phase(slot, Phase::Rebuilding(rebuilding), cx)
    }

    /// Runs a task with the record of its key.
    pub(crate) fn run(
        &mut self,
        slot: Slot,
        key: &Bytes,
        task: RebuildTask,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        match task {
            RebuildTask::Join { round, from, record } => {
                if self.rebuilding(slot).is_none_or(|rebuilding| rebuilding.round != round) {
                    return;
                }
                let joined = cx.join_records(slot, key, &[record], current, SpaceUse::Data).is_ok();
                if joined {
                    self.note_stored(slot, from, key);
                }
                self.source_item_stored(slot, round, from, joined, cx);
            }
            RebuildTask::Absorb { round, write } => self.absorb(slot, round, &write, current, cx),
        }
    }

    /// The record cannot or must not be read, so the task fails.
    pub(crate) fn refused(&mut self, slot: Slot, task: RebuildTask, cx: &mut Context<'_>) {
        match task {
            RebuildTask::Join { round, from, .. } => self.source_item_stored(slot, round, from, false, cx),
            RebuildTask::Absorb { round, .. } => self.absorbed(slot, round, false, cx),
        }
    }

    /// Tells the receipt of a source that what it has sent for a key is stored.
    pub(super) fn note_stored(&mut self, slot: Slot, from: MemberNumber, key: &[u8]) {
        if let Some(source) = self.rebuilding(slot).and_then(|rebuilding| rebuilding.sources.get_mut(&from)) {
            source.receipt.note_stored(key);
        }
    }

    /// Storing a record or write from a source has ended.
    pub(super) fn source_item_stored(
        &mut self,
        slot: Slot,
        round: u64,
        from: MemberNumber,
        ok: bool,
        cx: &mut Context<'_>,
    ) {
        let Some(rebuilding) = self.rebuilding(slot).filter(|rebuilding| rebuilding.round == round) else {
            return;
        };
        let Some(source) = rebuilding.sources.get_mut(&from) else { return };
        let Some(page) = &mut source.storing else { return };
        page.left -= 1;
        page.failed |= !ok;
        let Some(page) = source.storing.take_if(|page| page.left == 0) else { return };
        match page.end {
            // The same page is requested again.
            _ if page.failed => source.refused = true,
            _ if cx.config.bug.is(Bug::CursorDropped) => source.done = true,
            ListEnd::More(last) => source.after = Some(last),
            ListEnd::Complete => source.done = true,
        }
        self.on_progress(slot, cx);
    }
}
