//! Takes each incomplete slot through its phases, and decides the order of work. A few slots are worked on at a time, each as
//! fast as other owners answer. A slot that cannot continue pauses, and another one takes its turn.

use super::{
    pending::{PendingRequests, WaitFor},
    phase::{BufferJoin, IncompleteSlots, Phase, SlotRebuild},
    presizing::Presizing,
    remaining::Remaining,
    salvage::Salvage,
    scan::WriteScan,
    source::Fetching,
    stats::RebuildStats,
    unflushed::Unflushed,
};
use crate::{
    base::ids::{Lsn, MemberNumber},
    base::small_map::SmallMap,
    bug::Bug,
    limits::{REBUILD_REST_MS, REBUILD_TIMEOUT_MS, REBUILD_WINDOW, REBUILD_WINDOW_BUSY},
    local::replica::Trees,
    local::replica::{Context, Throttle, bulk, transfers},
    protocol::message::Watermarks,
    records::{slot::Slot, version::SlotState},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};

/// The slots of a shard that are not complete.
#[derive(Debug, Default)]
pub(crate) struct Rebuilds {
    /// Whether the metadata of all slots was read since the start.
    pub(super) has_loaded_states: bool,
    pub(super) slots: IncompleteSlots,
    /// Slots found to be set back since the last tick, with the peers' watermarks that showed it.
    pub(super) set_back: BTreeMap<Slot, Watermarks>,
    /// Whether a slot was found to be set back since the start, so that a new incarnation was taken.
    pub(super) was_set_back: bool,
    /// Slots that this server does not hold, and whose data may still be here. Also damaged slots for hints, until they are empty.
    pub(super) to_drop: BTreeSet<Slot>,
    /// The log position of the last change of a slot's state.
    pub(super) states_lsn: Lsn,
    due: VecDeque<Slot>,
    /// Whether slots have begun since `due` was sorted.
    has_new_slots: bool,
    /// The end of each pause. All pauses are equally long, so slots that fail together stay in the order of their cells.
    backing_off: VecDeque<(u64, Slot)>,
    /// Slots that wait for an answer.
    active: BTreeSet<Slot>,
    pub(super) pending: PendingRequests,
    pub(super) remaining: Remaining,
    pub(super) unflushed: Unflushed,
    /// Figures since the start.
    pub(super) counts: RebuildStats,
}

impl Rebuilds {
    /// Whether there are, or may be, slots that are not complete.
    pub(crate) fn has_work(&self) -> bool {
        // Slots for hints come last, and may wait as long as an owner is down.
        let drops = self.to_drop.first().is_some_and(|slot| !slot.keeps_hints());
        let rebuilds = !self.slots.is_empty() || !self.set_back.is_empty() || drops;
        !self.has_loaded_states || rebuilds
    }

    /// Whether a slot is known to be incomplete.
    pub(super) fn is_incomplete(&self, slot: Slot) -> bool {
        !self.slots.is_empty() && self.slots.contains_key(&slot)
    }

    /// Starts work on a slot, or starts it again, in this phase.
    pub(super) fn begin(&mut self, slot: Slot, phase: Phase, cx: &mut Context<'_>) {
        self.end(slot, cx);
        let rebuild = SlotRebuild {
            phase,
            paused_until_ms: 0,
            progress_ms: 0,
            dropped: Lsn(0),
            unlogged: Lsn(0),
            awaited: Vec::new(),
        };
        cx.set_partial(slot, Some(rebuild.partial()));
        self.slots.insert(slot, rebuild);
        self.due.push_back(slot);
        self.has_new_slots = true;
    }

    /// Moves a slot to another phase. Replies to its pending requests will be ignored.
    fn set_phase(&mut self, slot: Slot, phase: Phase, cx: &mut Context<'_>) {
        self.pending.forget(slot);
        let rebuild = self.slots.get_mut(&slot).expect("only an incomplete slot has a phase");
        rebuild.phase = phase;
        cx.set_partial(slot, Some(rebuild.partial()));
    }

    /// Ends the work on a slot. Replies to its pending requests will be ignored.
    pub(super) fn end(&mut self, slot: Slot, cx: &mut Context<'_>) {
        // Its entries in `due` and `backing_off` stay, and are skipped when their turn comes.
        self.slots.remove(&slot);
        self.active.remove(&slot);
        self.pending.forget(slot);
        cx.set_partial(slot, None);
    }

    /// Schedules the removal of a slot that this server no longer holds, unless nothing of the slot is stored.
    pub(super) fn schedule_drop(&mut self, slot: Slot, cx: &Context<'_>) {
        let is_empty = cx.storage().sums(slot).is_some_and(|sums| sums.is_empty());
        if !is_empty || cx.stored_meta(slot).state != SlotState::Complete {
            self.to_drop.insert(slot);
        }
    }

    pub(super) fn phase(&self, slot: Slot) -> Option<&Phase> {
        Some(&self.slots.get(&slot)?.phase)
    }

    pub(super) fn phase_mut(&mut self, slot: Slot) -> Option<&mut Phase> {
        Some(&mut self.slots.get_mut(&slot)?.phase)
    }

    pub(super) fn fetching(&mut self, slot: Slot) -> Option<&mut Fetching> {
        if let Phase::Fetching(fetching) = self.phase_mut(slot)? { Some(fetching) } else { None }
    }

    pub(super) fn joining(&mut self, slot: Slot) -> Option<&mut BufferJoin> {
        if let Phase::Joining(joining) = self.phase_mut(slot)? { Some(joining) } else { None }
    }

    /// Queues a slot according to what it waits for.
    fn enqueue(&mut self, slot: Slot, wait: WaitFor, now_ms: u64) {
        self.active.remove(&slot);
        match wait {
            WaitFor::Answer => _ = self.active.insert(slot),
            // The slot goes before slots that have not begun: fetched records become void when the GC watermark of
            // a source rises, so the slot should be finished soon.
            WaitFor::Throttle(Throttle::Budget) => self.due.push_front(slot),
            WaitFor::Throttle(Throttle::RateLimit) => self.due.push_back(slot),
            WaitFor::Flush(lsn) => self.unflushed.wait(slot, lsn),
            WaitFor::Backoff => {
                let rebuild = self.slots.get_mut(&slot).expect("only an incomplete slot waits");
                rebuild.paused_until_ms = now_ms + REBUILD_REST_MS;
                self.backing_off.push_back((rebuild.paused_until_ms, slot));
            }
        }
    }

    /// Queues slots whose pause is over, continues those that are flushed or counted, and repeats the requests that have timed out.
    pub(super) fn run_timers(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        while let Some(&(until_ms, slot)) = self.backing_off.front()
            && until_ms <= now_ms
        {
            self.backing_off.pop_front();
            if self.slots.get(&slot).is_some_and(|rebuild| rebuild.paused_until_ms == until_ms) {
                self.due.push_back(slot);
            }
        }
        // A slot that was put back to the end of the queue must not hold up the flush of its cell.
        let next = || self.active.iter().chain(self.due.iter().take(REBUILD_WINDOW.get()));
        let expects_more = |cell| next().any(|slot| slot.cell() == cell);
        for slot in self.unflushed.tick(expects_more, cx) {
            if self.joining(slot).is_some() {
                self.advance(slot, cx);
            }
        }
        let is_counting = |slot: &&Slot| matches!(self.phase(**slot), Some(Phase::Fetching(it)) if it.presizing == Presizing::Counting);
        for slot in self.active.iter().filter(is_counting).copied().collect::<Vec<_>>() {
            self.advance(slot, cx);
        }
        let is_late = |slot: &&Slot| {
            self.slots.get(*slot).is_some_and(|rebuild| {
                let bytes =
                    if let Phase::Salvaging(salvage) = &rebuild.phase { salvage.offered_bytes() } else { 0 };
                rebuild.progress_ms + REBUILD_TIMEOUT_MS + transfers::transit_ms(bytes) <= now_ms
            })
        };
        for slot in self.active.iter().filter(is_late).copied().collect::<Vec<_>>() {
            self.time_out_pending(slot);
            self.advance(slot, cx);
        }
    }

    /// Replies for a slot did not arrive in time. Its requests will be repeated.
    pub(super) fn time_out_pending(&mut self, slot: Slot) {
        self.pending.forget(slot);
        match self.phase_mut(slot) {
            Some(Phase::Salvaging(salvage)) => salvage.time_out(),
            Some(Phase::Buffering(scan) | Phase::Joining(BufferJoin { scan, .. })) => scan.time_out(),
            // Each question of a fetch gets an answer.
            Some(Phase::Marking | Phase::Dropping { .. } | Phase::Fetching(_)) | None => {}
        }
    }

    /// Continues with slots that are due, as many at a time as the window and the budget allow.
    pub(super) fn advance_due(&mut self, cx: &mut Context<'_>) {
        let window = if cx.load.busy { REBUILD_WINDOW_BUSY.get() } else { REBUILD_WINDOW.get() };
        if core::mem::take(&mut self.has_new_slots) {
            // Cell by cell, so that flushes write few, large tables.
            self.due.make_contiguous().sort_by_key(|slot| slot.cell());
        }
        let mut rate_limited = 0;
        while self.active.len() < window
            && rate_limited < REBUILD_WINDOW.get()
            && let Some(slot) = self.due.pop_front()
        {
            match (!self.active.contains(&slot)).then(|| self.advance(slot, cx)).flatten() {
                Some(WaitFor::Throttle(Throttle::Budget)) => return,
                Some(WaitFor::Throttle(Throttle::RateLimit)) => rate_limited += 1,
                _ => {}
            }
        }
    }

    /// Advances a slot whose reply or page has arrived, and then the slots that are due.
    pub(super) fn on_progress(&mut self, slot: Slot, cx: &mut Context<'_>) {
        self.advance(slot, cx);
        self.advance_due(cx);
    }

    /// Advances a slot as far as possible. Returns what it waits for, if anything.
    pub(super) fn advance(&mut self, slot: Slot, cx: &mut Context<'_>) -> Option<WaitFor> {
        while self.is_incomplete(slot) {
            if let Err(wait) = self.finish_phase(slot, cx) {
                self.enqueue(slot, wait, cx.now.mono_ms);
                return Some(wait);
            }
        }
        None
    }

    /// Does the work of a slot's phase. If that is done, enters the next phase.
    fn finish_phase(&mut self, slot: Slot, cx: &mut Context<'_>) -> Result<(), WaitFor> {
        let rebuild = self.slots.get_mut(&slot).expect("only an incomplete slot has a phase");
        rebuild.progress_ms = cx.now.mono_ms;
        match &mut rebuild.phase {
            Phase::Marking => self.mark_damage(slot, cx)?,
            Phase::Salvaging(salvage) => {
                salvage.advance(slot, &mut rebuild.awaited, &mut self.pending, &mut self.counts, cx)?;
                self.set_phase(slot, Phase::Dropping { has_watermarks: false }, cx);
            }
            Phase::Buffering(scan) => {
                scan.advance_in_copy(slot, &mut self.pending, cx)?;
                self.set_phase(slot, Phase::Dropping { has_watermarks: false }, cx);
            }
            &mut Phase::Dropping { has_watermarks } => {
                rebuild.dropped = drop_old_copy(slot, has_watermarks, cx)?;
                self.begin_fetching(slot, has_watermarks, cx);
            }
            Phase::Fetching(fetching) => {
                fetching.advance(slot, &mut rebuild.awaited, cx)?;
                self.begin_joining(slot, cx);
            }
            Phase::Joining(joining) => {
                joining.scan.advance_in_buffer(slot, &mut self.pending, cx)?;
                if !bulk::is_flushed(slot, rebuild.unlogged, cx) {
                    return Err(WaitFor::Flush(rebuild.unlogged));
                }
                self.mark_complete(slot, cx)?;
            }
        }
        Ok(())
    }

    /// Notes in the slot metadata that a slot is damaged, and starts salvage.
    pub(super) fn mark_damage(&mut self, slot: Slot, cx: &mut Context<'_>) -> Result<(), WaitFor> {
        if !cx.admits_cleanup() {
            return Err(WaitFor::Backoff);
        }
        let mut meta = cx.stored_meta(slot);
        if meta.state != SlotState::Salvaging {
            meta.state = SlotState::Salvaging;
            cx.mark_slot(slot, &meta, false);
        }
        self.set_phase(slot, Phase::Salvaging(Salvage::default()), cx);
        Ok(())
    }

    pub(super) fn begin_fetching(&mut self, slot: Slot, has_watermarks: bool, cx: &mut Context<'_>) {
        self.set_phase(slot, Phase::Fetching(Fetching::new(has_watermarks, cx)), cx);
    }

    pub(super) fn begin_joining(&mut self, slot: Slot, cx: &mut Context<'_>) {
        let has_watermarks = self.fetching(slot).expect("the caller has matched the phase").has_watermarks;
        let joining =
            BufferJoin { attempt: cx.next_request_id(), has_watermarks, scan: WriteScan::default() };
        self.set_phase(slot, Phase::Joining(joining), cx);
    }

    /// Notes in the slot metadata that the slot is complete. From then on it is served.
    ///
    /// A GC round could make a slot complete too, since it gives each owner what any other owner has. But a round needs all
    /// owners, and when all are up, the rebuild soon finishes anyway. So a round for an incomplete slot is void (rule R7).
    pub(super) fn mark_complete(&mut self, slot: Slot, cx: &mut Context<'_>) -> Result<(), WaitFor> {
        if !cx.admits_cleanup() {
            return Err(WaitFor::Backoff);
        }
        let mut meta = cx.stored_meta(slot);
        meta.state = SlotState::Complete;
        self.states_lsn = cx.mark_slot(slot, &meta, false);
        self.counts.slots_rebuilt += 1;
        // Anti-entropy fetches the writes that the other owners have accepted since they sent their records.
        self.end(slot, cx);
        Ok(())
    }

    /// The current figures.
    pub(crate) fn stats(&self) -> RebuildStats {
        let rebuilds = || self.slots.values();
        let rebuilding = rebuilds().filter(|rebuild| rebuild.phase.has_new_copy()).count();
        RebuildStats {
            slots_salvaging: (self.slots.len() - rebuilding) as u64,
            slots_rebuilding: rebuilding as u64,
            slots_waiting: rebuilds().filter(|rebuild| !rebuild.awaited.is_empty()).count() as u64,
            bytes_left: if self.slots.is_empty() { Some(0) } else { self.remaining.bytes_left },
            ..self.counts
        }
    }

    /// The slots that are not complete. `None` until the states of all slots were read.
    pub(crate) fn incomplete(&self) -> Option<impl ExactSizeIterator<Item = Slot> + '_> {
        self.has_loaded_states.then(|| self.slots.keys().copied())
    }

    /// For each other owner, how many slots that are not complete wait for it.
    pub(crate) fn wait_for(&self) -> SmallMap<MemberNumber, u64> {
        let mut waits = SmallMap::new();
        for owner in self.slots.values().flat_map(|rebuild| &rebuild.awaited) {
            *waits.entry(*owner).or_default() += 1;
        }
        waits
    }
}

/// Removes the old copy of a slot, and returns the log position of the removal.
fn drop_old_copy(slot: Slot, has_watermarks: bool, cx: &mut Context<'_>) -> Result<Lsn, WaitFor> {
    // Removing the old copy also removes this server's own counters. So a new incarnation must be on disk first, or
    // a dot could be used twice.
    if cx.incarnations.is_changing() || !cx.admits_cleanup() || !cx.holds_with_others(slot) {
        return Err(WaitFor::Backoff);
    }
    let mut meta = cx.stored_meta(slot);
    meta.state = SlotState::Rebuilding { has_watermarks };
    Trees::drop_count(slot, cx);
    let keeps_data = cx.config.bug.is(Bug::GainedSlotKeepsData) && cx.gains(slot);
    let lsn = cx.mark_slot(slot, &meta, !keeps_data);
    Ok(if keeps_data { Lsn(0) } else { lsn })
}
