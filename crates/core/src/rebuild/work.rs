//! The phase of each slot that is not complete, and the order of work. A few slots are worked on at a time, each as
//! fast as other owners answer. A slot that cannot continue pauses, and another one takes its turn.

use super::{
    buffer::Absorbing, moved::is_copying, salvage::Salvage, serve::Served, set_back::Keeping,
    source::Rebuilding, stats::RebuildStats, throttle::CopyRate,
};
use crate::{
    ids::{Lsn, MemberNumber},
    limits::{
        REBUILD_PAGE_BYTES, REBUILD_REST_MS, REBUILD_SAVED_BYTES, REBUILD_TIMEOUT_MS, REBUILD_WINDOW,
        REBUILD_WINDOW_BUSY, REBUILD_WINDOW_MOVING,
    },
    message::{OpId, Watermarks},
    rate_limit::RateLimit,
    replica::{Context, Partial},
    slot::Slot,
    storage::{JobId, Page, PageLimit},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// What is being done for a slot.
#[derive(Debug)]
pub(super) enum Phase {
    /// The slot is damaged, and not yet marked so in its metadata.
    Marking,
    /// Readable versions are being offered to the other owners.
    Salvaging(Salvage),
    /// The copy is set back. Its writes above the GC watermark are being moved to the buffer.
    Keeping(Keeping),
    /// The old copy is not needed any more. It is removed once a new incarnation, if one is needed, is on disk.
    /// `has_watermarks`: the slot already has the write fence and GC watermark of a complete owner.
    Dropping { has_watermarks: bool },
    /// Records are being fetched from the other owners.
    Rebuilding(Rebuilding),
    /// All records are fetched, and the buffer is being joined.
    Absorbing(Absorbing),
}

/// A slot that is not complete.
#[derive(Debug)]
pub(super) struct SlotRebuild {
    pub(super) phase: Phase,
    /// When the slot's back-off ends, in monotonic milliseconds.
    paused_until_ms: u64,
    /// When the slot last made progress, in monotonic milliseconds.
    pub(super) progress_ms: u64,
    /// The log position at which the old copy was removed.
    pub(super) dropped: Lsn,
    /// The owners that the slot waits for.
    pub(super) lacks: Vec<MemberNumber>,
}

impl SlotRebuild {
    /// What the replica must know of the slot.
    fn partial(&self) -> Partial {
        match &self.phase {
            Phase::Marking | Phase::Salvaging(_) | Phase::Keeping(_) => {
                Partial { rebuilding: false, void_below: Lsn(u64::MAX) }
            }
            Phase::Dropping { has_watermarks } => {
                Partial { rebuilding: *has_watermarks, void_below: Lsn(u64::MAX) }
            }
            Phase::Rebuilding(_) | Phase::Absorbing(_) => {
                Partial { rebuilding: true, void_below: self.dropped }
            }
        }
    }
}

/// The slots of a shard that are not complete.
#[derive(Debug, Default)]
pub(crate) struct Rebuilds {
    /// Whether the metadata of all slots was read since the start.
    pub(super) known: bool,
    pub(super) slots: BTreeMap<Slot, SlotRebuild>,
    /// Slots found to be set back since the last tick, with the peers' watermarks that showed it.
    pub(super) set_back: BTreeMap<Slot, Watermarks>,
    /// Whether a slot was found to be set back since the start, so that a new incarnation was taken.
    pub(super) was_set_back: bool,
    /// Slots that this server does not keep any more, and whose data is still here.
    pub(super) lost: BTreeSet<Slot>,
    /// The rate limit for copying slots in layout changes.
    pub(super) copies: RateLimit,
    /// The log position of the last change of a slot's state.
    pub(super) changed: Lsn,
    due: VecDeque<Slot>,
    backing_off: BTreeSet<(u64, Slot)>,
    /// Slots that wait for an answer.
    active: BTreeSet<Slot>,
    /// Pending requests to sources, by session.
    pub(super) asked: BTreeMap<u64, (Slot, MemberNumber)>,
    /// Offers of salvaged writes that have no answer yet.
    pub(super) offers: BTreeMap<OpId, (Slot, MemberNumber)>,
    /// Pages that are being read from this server's storage.
    pub(super) pages: BTreeMap<JobId, Slot>,
    /// The number of the latest rebuild. Results of earlier rebuilds of a slot carry lower numbers, and are ignored.
    pub(super) rounds: u64,
    /// Bytes that may be received before the next tick.
    pub(super) budget: i64,
    /// The average size of recent replies in bytes: the estimate for each pending request.
    answer_bytes: usize,
    /// Figures since the start.
    pub(super) counts: RebuildStats,
    pub(super) served: Served,
    share: CopyRate,
}

/// How a slot continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Next {
    /// Immediately, with its next step.
    On,
    /// When an answer arrives.
    Waits,
    /// When the budget allows more requests. No reply is pending.
    Paced,
    /// When the rate limit for layout changes or for other data centres allows more copying. Other slots go first.
    Slowed,
    /// After a pause.
    BacksOff,
    /// Not at all: no work is left.
    Ended,
}

impl Rebuilds {
    /// Whether there are, or may be, slots that are not complete.
    pub(crate) fn has_work(&self) -> bool {
        let rebuilds = !self.slots.is_empty() || !self.set_back.is_empty() || !self.lost.is_empty();
        !self.known || rebuilds || self.served.has_work()
    }

    /// Whether a slot is known to be incomplete.
    pub(crate) fn holds(&self, slot: Slot) -> bool {
        !self.slots.is_empty() && self.slots.contains_key(&slot)
    }

    /// Starts work on a slot, or starts it again, in this phase.
    pub(super) fn begin(&mut self, slot: Slot, phase: Phase, cx: &mut Context<'_>) {
        self.leave(slot, cx);
        let work =
            SlotRebuild { phase, paused_until_ms: 0, progress_ms: 0, dropped: Lsn(0), lacks: Vec::new() };
        cx.set_partial(slot, Some(work.partial()));
        self.slots.insert(slot, work);
        self.due.push_back(slot);
    }

    /// Moves a slot to another phase. Replies to its pending requests will be ignored.
    pub(super) fn set_phase(&mut self, slot: Slot, phase: Phase, cx: &mut Context<'_>) -> Next {
        self.forget_pending(slot);
        let work = self.slots.get_mut(&slot).expect("only a slot in work has a phase");
        work.phase = phase;
        cx.set_partial(slot, Some(work.partial()));
        Next::On
    }

    /// Ends the work on a slot. Replies to its pending requests will be ignored.
    pub(super) fn leave(&mut self, slot: Slot, cx: &mut Context<'_>) {
        // Its entries in `due` and `backing_off` stay, and are skipped when their turn comes.
        self.slots.remove(&slot);
        self.active.remove(&slot);
        self.forget_pending(slot);
        cx.set_partial(slot, None);
    }

    /// Forgets the pending requests of a slot, so that replies to them are ignored.
    pub(super) fn forget_pending(&mut self, slot: Slot) {
        self.asked.retain(|_, (other, _)| *other != slot);
        self.offers.retain(|_, (other, _)| *other != slot);
        self.pages.retain(|_, other| *other != slot);
    }

    pub(super) fn work(&mut self, slot: Slot) -> Option<&mut SlotRebuild> {
        self.slots.get_mut(&slot)
    }

    /// Whether the budget allows another request, on top of the expected replies to the pending requests.
    pub(super) fn may_ask(&self) -> bool {
        self.budget > (self.asked.len() * self.answer_bytes) as i64
    }

    /// Subtracts an answer from the budget.
    pub(super) fn spend(&mut self, bytes: usize) {
        let bytes = bytes + REBUILD_PAGE_BYTES;
        self.budget -= bytes as i64;
        self.answer_bytes = (3 * self.answer_bytes + bytes) / 4;
    }

    /// Queues a slot according to how it continues.
    fn turn(&mut self, slot: Slot, next: Next, now_ms: u64) {
        let Some(work) = self.slots.get_mut(&slot) else { return };
        match next {
            Next::Waits => {
                self.active.insert(slot);
            }
            Next::On | Next::Ended => {
                self.active.remove(&slot);
            }
            Next::Paced => {
                self.active.remove(&slot);
                // The slot goes before slots that have not begun: fetched records become void when the GC watermark of
                // a source rises, so the slot should be finished soon.
                self.due.push_front(slot);
            }
            Next::Slowed => {
                self.active.remove(&slot);
                self.due.push_back(slot);
            }
            Next::BacksOff => {
                self.active.remove(&slot);
                work.paused_until_ms = now_ms + REBUILD_REST_MS;
                self.backing_off.insert((work.paused_until_ms, slot));
            }
        }
    }

    /// Queues slots whose pause is over.
    fn wake(&mut self, now_ms: u64) {
        while let Some(&(until_ms, slot)) = self.backing_off.first()
            && until_ms <= now_ms
        {
            self.backing_off.pop_first();
            if self.slots.get(&slot).is_some_and(|work| work.paused_until_ms == until_ms) {
                self.due.push_back(slot);
            }
        }
    }

    /// Slots that have waited too long for an answer.
    fn late(&self, now_ms: u64) -> Vec<Slot> {
        let late = |slot: &&Slot| {
            self.slots.get(*slot).is_some_and(|work| work.progress_ms + REBUILD_TIMEOUT_MS <= now_ms)
        };
        self.active.iter().filter(late).copied().collect()
    }

    /// Time passed: finds incomplete slots, and advances the slots that are due.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        self.load_states(cx);
        self.handle_set_back(cx);
        self.drop_lost(cx);
        let now_ms = cx.now.mono_ms;
        let moves = is_copying(cx);
        let share = self.share.tick(now_ms, cx.load, moves);
        self.served.refill(share);
        self.serve_waiting(cx);
        if self.slots.is_empty() {
            return;
        }
        // While a layout change copies and clients are served, unused budget does not accumulate: a burst would delay the clients.
        let saved = if moves && cx.load.serving { share } else { REBUILD_SAVED_BYTES.get() };
        self.budget = (self.budget + share as i64).min(saved as i64);
        self.copies.refill(now_ms);
        self.wake(now_ms);
        for slot in self.late(now_ms) {
            self.time_out_pending(slot);
            self.rebuild_step(slot, cx);
        }
        self.advance_due(cx);
    }

    /// Replies for a slot did not arrive in time. Its requests will be repeated.
    pub(super) fn time_out_pending(&mut self, slot: Slot) {
        self.forget_pending(slot);
        match self.work(slot).map(|work| &mut work.phase) {
            Some(Phase::Salvaging(salvage)) => salvage.give_up(),
            Some(Phase::Keeping(keeping)) => keeping.give_up(),
            Some(Phase::Rebuilding(rebuilding)) => rebuilding.give_up(),
            Some(Phase::Absorbing(absorbing)) => absorbing.give_up(),
            _ => {}
        }
    }

    /// Continues with slots that are due, as many at a time as the window and the budget allow.
    pub(super) fn advance_due(&mut self, cx: &mut Context<'_>) {
        let window = match () {
            () if is_copying(cx) && cx.load.serving => REBUILD_WINDOW_MOVING.get(),
            () if cx.load.busy => REBUILD_WINDOW_BUSY.get(),
            () => REBUILD_WINDOW.get(),
        };
        let mut slowed = 0;
        while self.active.len() < window
            && slowed < REBUILD_WINDOW.get()
            && self.may_ask()
            && let Some(slot) = self.due.pop_front()
        {
            if !self.active.contains(&slot) {
                slowed += usize::from(self.rebuild_step(slot, cx) == Next::Slowed);
            }
        }
    }

    /// Advances a slot until it has to wait.
    pub(super) fn rebuild_step(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        let next = loop {
            let Some(work) = self.work(slot) else { return Next::Ended };
            work.progress_ms = cx.now.mono_ms;
            let next = match &work.phase {
                Phase::Marking => self.mark_damage(slot, cx),
                Phase::Salvaging(_) => self.advance_salvage(slot, cx),
                Phase::Keeping(_) => self.advance_keeping(slot, cx),
                Phase::Dropping { has_watermarks } => {
                    let has_watermarks = *has_watermarks;
                    self.begin_rebuilding(slot, has_watermarks, cx)
                }
                Phase::Rebuilding(_) => self.ask_sources(slot, cx),
                Phase::Absorbing(_) => self.advance_absorbing(slot, cx),
            };
            if next != Next::On {
                break next;
            }
        };
        self.turn(slot, next, cx.now.mono_ms);
        next
    }

    /// Advances a slot whose reply or page has arrived, and then the slots that are due.
    pub(super) fn on_progress(&mut self, slot: Slot, cx: &mut Context<'_>) {
        self.rebuild_step(slot, cx);
        self.advance_due(cx);
    }

    /// Handles a page that was read for a local rebuild. Returns false if the page was read for something else.
    pub(crate) fn rebuild_paged(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some(slot) = self.pages.remove(&page.job) else { return false };
        match self.work(slot).map(|work| &work.phase) {
            Some(Phase::Salvaging(_)) => self.salvaged_page(slot, page, cx),
            Some(Phase::Keeping(_)) => self.kept_page(slot, page, cx),
            Some(Phase::Absorbing(_)) => self.buffer_page(slot, page, cx),
            _ => return true,
        }
        self.on_progress(slot, cx);
        true
    }

    /// Reads a page for a slot: from the slot itself, or from its buffer.
    pub(super) fn read_for_rebuild(
        &mut self,
        slot: Slot,
        from: Slot,
        (after, limit): (Option<Bytes>, PageLimit),
        cx: &mut Context<'_>,
    ) {
        let job = cx.page(from, after, limit);
        self.pages.insert(job, slot);
    }
}
