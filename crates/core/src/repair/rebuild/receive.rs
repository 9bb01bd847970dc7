//! Stores what the sources send. Records are joined under the stamp of their page (R5). An answer with a higher GC
//! watermark than the earlier ones voids all records fetched so far: their values may have been deleted and collected
//! since.

use super::{
    phase::Phase,
    scan::buffered_writes,
    source::{Part, Source},
    work::Rebuilds,
};
use crate::{
    Knob,
    bug::Bug,
    knob,
    local::replica::Trees,
    local::replica::{Context, Current, bulk, is_moving_here},
    protocol::message::{Answer, Declined, ListEnd, Stamp},
    protocol::task::{BufferTask, FetchId, FetchTask},
    records::slot::Slot,
    records::storage::LoadError,
    records::version::{Record, SlotState},
    repair::pull::{Fetch, FetchResult, Fetches},
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;

/// A slot of fewer bytes goes through the log, which is quicker than a flush.
const UNLOGGED_BYTES: Knob = knob!(UNLOGGED_BYTES, 2_048, 0..=64);

impl Fetches for Rebuilds {
    fn fetch(&mut self, id: FetchId) -> Option<&mut Fetch> {
        Some(&mut self.source(id)?.fetch)
    }

    fn go_on(&mut self, id: FetchId, cx: &mut Context<'_>) {
        self.on_progress(id.slot, cx);
    }

    fn answered(&mut self, id: FetchId, mut answer: Answer, cx: &mut Context<'_>) {
        self.counts.bytes_fetched += answer.bytes() as u64;
        self.remaining.note_answer(id.slot, &answer);
        let Some(&mut Source { part, incarnation, .. }) = self.source(id) else {
            return self.advance_due(cx);
        };
        if answer == Answer::Declined(Declined::Rebuilding) && incarnation.is_some() {
            // The source has sent records before, but its copy is no longer complete. Those records may be wrong.
            self.discard_fetched(id.slot, None, cx);
        } else if part != Part::Buffer
            && answer.stamp().is_some_and(|stamp| !self.accept_stamp(id, stamp, cx))
        {
            answer = Answer::Declined(Declined::Busy);
        }
        let mut is_whole = false;
        if let (Answer::Page(page), Some(fetching)) = (&answer, self.fetching(id.slot)) {
            is_whole = fetching.last_key.is_none() && page.end == ListEnd::Complete;
            if part == Part::All && page.live > cx.config.capacity.large_slot_keys {
                fetching.presizing.announce(page.live);
            }
        }
        match self.fetch(id).and_then(|fetch| fetch.take_records(answer, cx)) {
            Some((_, hints)) if part == Part::Buffer => self.store_writes(id, hints, cx),
            Some((stamp, records)) => self.store_records(id, stamp, records, is_whole, cx),
            None => {}
        }
        self.on_progress(id.slot, cx);
    }

    fn run(
        &mut self,
        id: FetchId,
        task: FetchTask,
        current: Result<Current, LoadError>,
        cx: &mut Context<'_>,
    ) {
        let Some(fetching) = self.fetching(id.slot) else { return };
        if fetching.sources.get(&id.peer).is_none_or(|source| source.fetch.id != id) {
            return;
        }
        let older = &mut fetching.older;
        let is_newer = |encoded: &Bytes| Record::time_of(encoded) > Some(older.since);
        let replaced = match (&task, &current) {
            (FetchTask::Join(key, fetched), Ok(current)) if is_newer(&fetched.record) => {
                older.digest(id.slot, key, &current.record, cx)
            }
            _ => 0,
        };
        let result = task.run(id, current, cx);
        if matches!(result, FetchResult::Stored(_)) {
            older.sum = older.sum.wrapping_sub(replaced);
        }
        self.task_ended(id, result, cx);
    }
}

impl Rebuilds {
    fn source(&mut self, id: FetchId) -> Option<&mut Source> {
        self.fetching(id.slot)?.sources.get_mut(&id.peer).filter(|source| source.fetch.id == id)
    }

    /// Rule R109: records whose keys are above all that were fetched before need no lookup. `is_whole`: they are all of the slot.
    fn store_records(
        &mut self,
        id: FetchId,
        stamp: Stamp,
        mut records: Vec<(Bytes, Bytes)>,
        is_whole: bool,
        cx: &mut Context<'_>,
    ) {
        let slot = id.slot;
        self.counts.records_fetched += records.len() as u64;
        let rebuild = self.slots.get_mut(&slot).expect("the caller has found it");
        let Phase::Fetching(fetching) = &mut rebuild.phase else {
            unreachable!("the caller has found the fetch")
        };
        let fetch = &mut fetching.sources.get_mut(&id.peer).expect("the caller has found it").fetch;
        let is_small =
            is_whole && records.iter().map(|(_, it)| it.len()).sum::<usize>() < UNLOGGED_BYTES.get();
        let began_empty =
            !cx.config.bug.is(Bug::GainedSlotKeepsData) && !cx.config.bug.is(Bug::FillingServes);
        let known =
            records.partition_point(|(key, _)| !began_empty || Some(key) <= fetching.last_key.as_ref());
        let new = records.split_off(known);
        fetch.join(stamp, records, cx);
        let Some((last, _)) = new.last() else { return };
        // A copy, so that the page is freed.
        fetching.last_key = Some(Bytes::copy_from_slice(last));
        let (older, is_compared, mut stored) = (&mut fetching.older, !is_moving_here(slot, cx), 0);
        let unlogged = bulk::append(slot, &new, !is_small, cx, |key, record, cx| {
            stored += 1;
            if is_compared {
                older.sum = older.sum.wrapping_add(older.digest(slot, key, record, cx));
            }
        });
        fetch.add_tasks(new.len());
        for (at, (key, _)) in new.into_iter().enumerate() {
            fetch.task_ended(if at < stored { FetchResult::Stored(key) } else { FetchResult::Failed });
        }
        if let Some(lsn) = unlogged {
            rebuild.unlogged = lsn;
            self.unflushed.note_records(slot, cx.now.mono_ms);
        }
    }

    /// A source that is rebuilding the slot itself has sent a page of its buffer.
    fn store_writes(&mut self, id: FetchId, hints: Vec<(Bytes, Bytes)>, cx: &mut Context<'_>) {
        let fetch = self.fetch(id).expect("the caller has found it");
        for record in hints {
            let mut writes = buffered_writes(core::slice::from_ref(&record), id.peer);
            writes.retain(|write| write.key == record.0);
            fetch.add_tasks(writes.len().max(1));
            if writes.is_empty() {
                fetch.task_ended(FetchResult::Stored(record.0));
            }
            for write in writes {
                cx.look_up_buffer(id.slot, write.key.clone(), BufferTask::Fetched(id, Arc::new(write)));
            }
        }
    }

    /// Whether an answer with this stamp may be taken now. If so, the local watermarks are raised to the stamp first.
    fn accept_stamp(&mut self, id: FetchId, stamp: Stamp, cx: &mut Context<'_>) -> bool {
        let is_current = stamp.sender == id.peer && cx.incarnations.accept(stamp.sender, stamp.incarnation);
        if !is_current || stamp.epoch != cx.layout.epoch() || cx.storage().admits().is_err() {
            return false;
        }
        let mut meta = cx.stored_meta(id.slot);
        if stamp.fence < meta.fence || stamp.watermark < meta.watermark || stamp.watermark > stamp.fence {
            return false;
        }
        let fetching = self.fetching(id.slot).expect("the caller has found it");
        let are_records_outdated = stamp.watermark > meta.watermark
            && fetching.sources.values().any(|source| source.incarnation.is_some())
            && !cx.config.bug.is(Bug::FillKeptAboveItsLine);
        let source = fetching.sources.get_mut(&id.peer).expect("the caller has found it");
        if are_records_outdated || source.incarnation.is_some_and(|known| known != stamp.incarnation) {
            self.discard_fetched(id.slot, Some(stamp), cx);
            return false;
        }
        (source.incarnation, source.failures) = (Some(stamp.incarnation), 0);
        let raised = stamp.fence > meta.fence || stamp.watermark > meta.watermark || !fetching.has_watermarks;
        fetching.has_watermarks = true;
        if raised {
            (meta.fence, meta.watermark) = (stamp.fence, stamp.watermark);
            meta.state = SlotState::Rebuilding { has_watermarks: true };
            cx.mark_slot(id.slot, &meta, false);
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
}
