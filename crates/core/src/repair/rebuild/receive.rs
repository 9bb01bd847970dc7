//! Stores what the sources send. Records are joined under the stamp of their page (R5). A page with a higher GC
//! watermark than the earlier pages voids all records fetched so far: their values may have been deleted and collected
//! since.

use super::{
    pending::ItemOutcome,
    phase::Phase,
    progress::{FetchScope, SourceProgress, SourceState},
    source::PageVerdict,
    throttle::is_moving_here,
    work::Rebuilds,
};
use crate::{
    Knob,
    base::ids::MemberNumber,
    bug::Bug,
    knob,
    local::replica::Trees,
    local::replica::{Context, Current, bulk},
    protocol::message::{Exchange, ListEnd, Stamp, StampedRecord},
    protocol::task::{BufferTask, RebuildTask, Task},
    records::version::{Record, SlotState, Write},
    records::{slot::Slot, storage::SpaceUse},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

/// A slot of fewer bytes goes through the log, which is quicker than a flush.
const UNLOGGED_BYTES: Knob = knob!(UNLOGGED_BYTES, 2_048, 0..=64);

impl Rebuilds {
    /// Whether the session belongs to a pending request of a rebuild.
    pub(crate) fn is_rebuild_session(&self, session: u64) -> bool {
        self.pending.fetches.contains_key(&session)
    }

    /// Handles a source's reply.
    pub(crate) fn answered(&mut self, from: MemberNumber, answer: Exchange, cx: &mut Context<'_>) {
        let session = answer.session();
        let Some(&(slot, _)) = self.pending.fetches.get(&session).filter(|(_, owner)| *owner == from) else {
            return;
        };
        if let Exchange::SlotSize { keys, .. } = answer {
            // The page follows.
            return self.fetching(slot).into_iter().for_each(|it| it.presizing.announce(keys));
        }
        self.budget.pages.spend(answer.bytes(), cx);
        cx.fetched(from, answer.bytes());
        if is_moving_here(slot, cx) {
            self.budget.moves.spend(answer.bytes());
        }
        let source = self.source(slot, from);
        let wants_all = source.as_ref().is_some_and(|source| source.scope == FetchScope::All);
        match answer {
            Exchange::Supplemented { stamp, records, end, omitted, .. } if !wants_all => {
                source.into_iter().for_each(|source| source.omitted = omitted);
                self.store_records(slot, (from, session), stamp, records, end, cx);
            }
            Exchange::Rebuilt { stamp, records, end, .. } if wants_all => {
                self.store_records(slot, (from, session), stamp, records, end, cx);
            }
            // A layout change copies only from a complete source.
            Exchange::Buffered { .. } if is_moving_here(slot, cx) => {
                self.request_failed(slot, from, session, cx)
            }
            Exchange::Buffered { writes, end, .. } => {
                self.store_writes(slot, (from, session), writes, end, cx);
            }
            // The source is salvaging the slot, or is too busy.
            _ => self.request_failed(slot, from, session, cx),
        }
    }

    fn store_records(
        &mut self,
        slot: Slot,
        (from, session): (MemberNumber, u64),
        stamp: Stamp,
        mut records: Vec<(Bytes, Bytes)>,
        end: ListEnd<Bytes>,
        cx: &mut Context<'_>,
    ) {
        let has_foreign_keys = records.iter().any(|(key, _)| Slot::of(key) != slot);
        if has_foreign_keys
            || !records.is_sorted_by(|left, right| left.0 < right.0)
            || !self.accept_stamp(slot, from, stamp, cx)
        {
            return self.request_failed(slot, from, session, cx);
        }
        self.pending.fetches.remove(&session);
        self.counts.records_fetched += records.len() as u64;
        let fetching = self.fetching(slot).expect("`accept_stamp` has found it");
        let attempt = fetching.attempt;
        let source = fetching.sources.get_mut(&from).expect("`accept_stamp` has found it");
        source.receipt.note_page(records.iter().map(|(key, _)| key), &end);
        if cx.config.bug.is(Bug::RecordNotStored) {
            records.pop();
        }
        let is_small = source.after.is_none()
            && end == ListEnd::Complete
            && records.iter().map(|(_, record)| record.len()).sum::<usize>() < UNLOGGED_BYTES.get();
        let began_empty =
            !cx.config.bug.is(Bug::GainedSlotKeepsData) && !cx.config.bug.is(Bug::FillingServes);
        let known =
            records.partition_point(|(key, _)| !began_empty || Some(key) <= fetching.last_key.as_ref());
        let new = records.split_off(known);
        source.begin_storing(records.len(), end);
        source.incarnation = Some(stamp.incarnation);
        for (key, record) in records {
            let record = StampedRecord { stamp, record };
            let task = RebuildTask::JoinFetched { attempt, from, record };
            cx.look_up(slot, key, Task::Rebuild(Box::new(task)));
        }
        let outcome = self.append(slot, from, &new, !is_small, cx);
        self.source_item_ended(slot, from, outcome, cx);
    }

    /// Rule R109: stores records whose keys are above all that were fetched before.
    fn append(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        records: &[(Bytes, Bytes)],
        may_skip_log: bool,
        cx: &mut Context<'_>,
    ) -> ItemOutcome {
        let Some((last, _)) = records.last() else { return ItemOutcome::Done };
        let rebuild = self.slots.get_mut(&slot).expect("the caller has found it");
        let Phase::Fetching(fetching) = &mut rebuild.phase else {
            unreachable!("the caller has matched the phase")
        };
        let source = fetching.sources.get_mut(&from).expect("the caller has found it");
        // A copy, so that the page is freed.
        fetching.last_key = Some(Bytes::copy_from_slice(last));
        let (older, is_compared, mut stored) = (&mut fetching.older, !is_moving_here(slot, cx), 0);
        let unlogged = bulk::append(slot, records, may_skip_log, cx, |key, record, cx| {
            source.receipt.note_stored(key);
            stored += 1;
            if is_compared {
                older.sum = older.sum.wrapping_add(older.digest(slot, key, record, cx));
            }
        });
        if let Some(lsn) = unlogged {
            rebuild.unlogged = lsn;
            self.unflushed.note_records(slot, cx.now.mono_ms);
        }
        if stored == records.len() { ItemOutcome::Done } else { ItemOutcome::Failed }
    }

    /// Joins a record of the current attempt to the stored record of its key.
    pub(super) fn join_fetched(
        &mut self,
        (slot, key): (Slot, &[u8]),
        from: MemberNumber,
        fetched: StampedRecord,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        let older = &mut self.fetching(slot).expect("the caller has matched the phase").older;
        let is_newer = Record::decode(fetched.record.clone()).is_ok_and(|record| record.hi > older.since);
        let replaced = if is_newer { older.digest(slot, key, &current.record, cx) } else { 0 };
        if cx.join_records(slot, key, &[fetched], current, SpaceUse::Data).is_err() {
            return self.source_item_ended(slot, from, ItemOutcome::Failed, cx);
        }
        older.sum = older.sum.wrapping_sub(replaced);
        self.source_item_stored(slot, from, key, cx);
    }

    /// A source that is rebuilding the slot itself has sent a page of its buffer.
    fn store_writes(
        &mut self,
        slot: Slot,
        (from, session): (MemberNumber, u64),
        writes: Vec<Write>,
        end: ListEnd<Bytes>,
        cx: &mut Context<'_>,
    ) {
        self.pending.fetches.remove(&session);
        let Some(fetching) = self.fetching(slot) else { return };
        if fetching.sources.get(&from).is_some_and(SourceProgress::has_sent_records) {
            // The source has sent records before, but its copy is no longer complete. Those records may be wrong.
            self.discard_fetched(slot, None, cx);
            return self.on_progress(slot, cx);
        }
        let attempt = fetching.attempt;
        let Some(source) = fetching.sources.get_mut(&from) else { return };
        if writes.iter().any(|write| Slot::of(&write.key) != slot) {
            return self.request_failed(slot, from, session, cx);
        }
        source.receipt.note_page(writes.iter().map(|write| &write.key), &end);
        // A buffer is sent whole, whatever was asked for.
        source.scope = FetchScope::All;
        source.begin_storing(writes.len(), end);
        for write in writes {
            let key = write.key.clone();
            cx.look_up_buffer(slot, key, BufferTask::Fetched(attempt, from, Arc::new(write)));
        }
        self.source_item_ended(slot, from, ItemOutcome::Done, cx);
    }

    /// Whether records with this stamp may be joined now. If so, the local watermarks are raised to the stamp first.
    fn accept_stamp(&mut self, slot: Slot, from: MemberNumber, stamp: Stamp, cx: &mut Context<'_>) -> bool {
        let is_current = stamp.sender == from && cx.incarnations.accept(stamp.sender, stamp.incarnation);
        if !is_current || stamp.epoch != cx.layout.epoch() || cx.storage().admits().is_err() {
            return false;
        }
        let mut meta = cx.stored_meta(slot);
        if stamp.fence < meta.fence || stamp.watermark < meta.watermark || stamp.watermark > stamp.fence {
            return false;
        }
        let Some(fetching) = self.fetching(slot) else { return false };
        match fetching.judge_page(stamp, meta.watermark, cx.config.bug) {
            PageVerdict::Join => {}
            PageVerdict::Reject => return false,
            PageVerdict::StartOver => {
                self.discard_fetched(slot, Some(stamp), cx);
                return false;
            }
        }
        let raised = stamp.fence > meta.fence || stamp.watermark > meta.watermark || !fetching.has_watermarks;
        fetching.has_watermarks = true;
        if raised {
            (meta.fence, meta.watermark) = (stamp.fence, stamp.watermark);
            meta.state = SlotState::Rebuilding { has_watermarks: true };
            cx.mark_slot(slot, &meta, false);
        }
        true
    }

    /// Drops all fetched records and starts to fetch again. The buffer stays. A stamp raises the watermarks.
    fn discard_fetched(&mut self, slot: Slot, stamp: Option<Stamp>, cx: &mut Context<'_>) {
        let mut meta = cx.stored_meta(slot);
        let mut has_watermarks = matches!(meta.state, SlotState::Rebuilding { has_watermarks: true });
        if let Some(stamp) = stamp {
            meta.fence = meta.fence.max(stamp.fence);
            meta.watermark = meta.watermark.max(stamp.watermark);
            has_watermarks = true;
        }
        meta.state = SlotState::Rebuilding { has_watermarks };
        self.counts.discarded += 1;
        Trees::drop_count(slot, cx);
        cx.mark_slot(slot, &meta, true);
        self.begin_fetching(slot, has_watermarks, cx);
    }

    fn source(&mut self, slot: Slot, owner: MemberNumber) -> Option<&mut SourceProgress> {
        self.fetching(slot)?.sources.get_mut(&owner)
    }

    /// A source has refused a request for the slot, because it still works under an older layout.
    pub(crate) fn source_lags(&mut self, slot: Slot, from: MemberNumber, cx: &mut Context<'_>) {
        if let Some(&mut SourceProgress { state: SourceState::Requested { session }, .. }) =
            self.source(slot, from)
        {
            self.request_failed(slot, from, session, cx);
        }
    }

    /// A request got no usable answer. It is repeated after a pause.
    pub(super) fn request_failed(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        session: u64,
        cx: &mut Context<'_>,
    ) {
        self.pending.fetches.remove(&session);
        if let Some(source) = self.source(slot, from) {
            source.request_failed(session);
        }
        self.on_progress(slot, cx);
    }

    /// What a source has sent for a key in the current attempt is stored.
    pub(super) fn source_item_stored(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        key: &[u8],
        cx: &mut Context<'_>,
    ) {
        if let Some(source) = self.source(slot, from) {
            source.receipt.note_stored(key);
        }
        self.source_item_ended(slot, from, ItemOutcome::Done, cx);
    }

    /// Storing a record or write of the current attempt has ended.
    pub(super) fn source_item_ended(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        outcome: ItemOutcome,
        cx: &mut Context<'_>,
    ) {
        let Some(source) = self.source(slot, from) else { return };
        let was_last = source.item_ended(outcome, cx.config.bug);
        if was_last {
            self.on_progress(slot, cx);
        }
    }
}
