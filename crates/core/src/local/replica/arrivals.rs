//! Notes when records change here, so that a change feed finds a write whose time is older than its arrival (rule R150).
//!
//! Each change gets a *stamp*: the time of its record, or if readers have already asked up to that time, the next time that they will ask
//! for. Nothing is noted in a cell until a reader has asked about it, and nothing is stored.

use super::Context;
use crate::{
    Knob,
    base::copies::Copies,
    base::ids::{Epoch, Lsn},
    bug::Bug,
    knob,
    limits::{CELLS, FEED_DELAY_MS, FEED_FENCE_MS, SLOTS},
    records::{slot::Slot, version::Record},
    time::hlc::Hlc,
};
use alloc::{collections::VecDeque, vec::Vec};
use bytes::Bytes;

/// The most memory for the recent keys of a shard.
const RECENT_BYTES: Knob = knob!(RECENT_BYTES, 8 << 20, 64..=4_096);
/// How long recent keys are kept, and for how long after a question they are noted.
const RECENT_MS: u64 = 10_000;
/// The most steps of late arrivals in a cell. Merging two only makes a scan begin earlier.
const LATE_STEPS: Knob = knob!(LATE_STEPS, 256, 1..=4);

/// A write that has arrived lately.
#[derive(Debug)]
pub(crate) struct RecentKey {
    stamp: Hlc,
    /// The highest stamp up to this one, by which the list is sorted.
    top: Hlc,
    pub(crate) time: Hlc,
    pub(crate) slot: Slot,
    pub(crate) key: Bytes,
}

impl RecentKey {
    fn bytes(&self) -> usize {
        size_of::<RecentKey>() + self.key.len()
    }
}

/// The arrivals in one cell.
#[derive(Debug, Default)]
pub(crate) struct CellArrivals {
    /// The highest stamp that a reader has asked for.
    asked: Hlc,
    /// When a feed last asked, in monotonic milliseconds. `None`: long ago, so no recent keys are noted.
    pub(crate) asked_ms: Option<u64>,
    /// Stamps, each with the lowest time that has arrived with that stamp or a higher one. Both rise.
    late: VecDeque<(Hlc, Hlc)>,
    /// The highest stamp so far.
    top: Hlc,
    /// For each slot, `top` at its last arrival, and the stamp of its last late one.
    slots: Vec<(Hlc, Hlc)>,
    recent: VecDeque<RecentKey>,
    /// `recent` has all writes with a higher stamp.
    dropped: Hlc,
    /// Writes of clients up to this time are refused.
    pub(crate) fence: Hlc,
    /// How often a copy of a slot has become complete.
    pub(crate) completions: u64,
    /// The epoch and that count when all copies were last known to be complete.
    pub(crate) steady: (Epoch, u64),
    /// The log position of the last change.
    pub(crate) lsn: Lsn,
}

impl CellArrivals {
    pub(crate) fn asked(&self) -> Hlc {
        self.asked
    }

    /// All records that have got a stamp above `stamp` have a time above the result.
    pub(crate) fn times_after(&self, stamp: Hlc) -> Hlc {
        let late = self.late.iter().find(|(at, _)| *at > stamp);
        late.map_or(stamp, |(_, time)| stamp.min(Hlc(time.0.saturating_sub(1))))
    }

    /// The same for one slot. `None`: no record has got such a stamp.
    pub(crate) fn slot_times_after(&self, slot: Slot, stamp: Hlc) -> Option<Hlc> {
        let (highest, late) = self.slots[usize::from(slot.number() / CELLS)];
        (highest > stamp).then(|| if late > stamp { self.times_after(stamp) } else { stamp })
    }

    /// The writes with a stamp in this span. `None`: some of them are forgotten.
    pub(crate) fn between(&self, after: Hlc, until: Hlc) -> Option<impl Iterator<Item = &RecentKey>> {
        let rest = self.recent.range(self.recent.partition_point(|it| it.top <= after)..);
        (after >= self.dropped).then(|| rest.filter(move |it| after < it.stamp && it.stamp <= until))
    }

    fn note_late(&mut self, stamp: Hlc, time: Hlc) {
        while self.late.pop_back_if(|(_, lowest)| *lowest >= time).is_some() {}
        if self.late.back().is_none_or(|(last, _)| *last < stamp) {
            self.late.push_back((stamp, time));
        }
        if self.late.len() > LATE_STEPS.get()
            && let Some((_, lowest)) = self.late.pop_front()
        {
            self.late[0].1 = lowest;
        }
    }

    /// Forgets the oldest recent key if it meets the condition. Returns its size.
    fn drop_oldest(&mut self, is_due: impl FnOnce(&mut RecentKey) -> bool) -> Option<usize> {
        let oldest = self.recent.pop_front_if(is_due)?;
        self.dropped = self.dropped.max(oldest.stamp);
        Some(oldest.bytes())
    }
}

/// How far a change feed lets GC watermarks rise.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FeedHold {
    /// `None`: in all slots.
    pub slot: Option<Slot>,
    /// The highest watermark.
    pub time: Hlc,
}

/// The arrivals of a shard.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    /// By cell. Empty until a reader asks.
    cells: Vec<Option<CellArrivals>>,
    keys: Copies,
    recent_bytes: usize,
    pub(crate) holds: Vec<FeedHold>,
}

impl Arrivals {
    #[inline]
    pub(crate) fn cell(&self, cell: u16) -> Option<&CellArrivals> {
        self.cells.get(usize::from(cell))?.as_ref()
    }

    /// A reader asks for the stamps up to `until`. Later arrivals get higher ones.
    pub(crate) fn ask(&mut self, cell: u16, until: Hlc) -> &mut CellArrivals {
        self.cells.resize_with(usize::from(CELLS), || None);
        let arrivals = self.cells[usize::from(cell)].get_or_insert_default();
        arrivals.slots.resize(usize::from(SLOTS / CELLS), Default::default());
        arrivals.asked = arrivals.asked.max(until);
        arrivals
    }

    pub(super) fn note_complete(&mut self, slot: Slot) {
        if let Some(Some(cell)) = self.cells.get_mut(usize::from(slot.cell())) {
            cell.completions += 1;
        }
    }

    /// A record has changed. `stored`: its new form.
    #[inline(always)]
    pub(in crate::local) fn note(slot: Slot, key: &[u8], stored: &[u8], lsn: Lsn, cx: &mut Context<'_>) {
        if !cx.replica.arrivals.cells.is_empty() && !cx.withholds(slot) {
            Arrivals::note_asked(slot, key, stored, lsn, cx);
        }
    }

    #[inline(never)]
    fn note_asked(slot: Slot, key: &[u8], stored: &[u8], lsn: Lsn, cx: &mut Context<'_>) {
        let all = &mut cx.replica.arrivals;
        let (Some(cell), Some(time)) = (&mut all.cells[usize::from(slot.cell())], Record::time_of(stored))
        else {
            return;
        };
        cell.lsn = lsn;
        let mut stamp = time.min(Hlc::from_wall_ms(cx.now.wall_ms + FEED_DELAY_MS));
        let at = usize::from(slot.number() / CELLS);
        if stamp <= cell.asked && !cx.config.bug.is(Bug::TimeTakenForArrival) {
            stamp = cell.asked.next();
            cell.note_late(stamp, time);
            cell.slots[at].1 = stamp;
        }
        // The cell's stamp is a bound that needs no load: the slot's own entry is rarely in a cache.
        cell.top = cell.top.max(stamp);
        cell.slots[at].0 = cell.top;
        if cell.asked_ms.is_none() {
            cell.dropped = cell.dropped.max(stamp);
            return;
        }
        let recent = RecentKey { stamp, top: cell.top, time, slot, key: all.keys.of(key) };
        all.recent_bytes += recent.bytes();
        cell.recent.push_back(recent);
        while all.recent_bytes > RECENT_BYTES.get()
            && let Some(bytes) = cell.drop_oldest(|_| true)
        {
            all.recent_bytes -= bytes;
        }
    }

    /// Time passed: forgets old keys.
    pub(crate) fn tick(cx: &mut Context<'_>) {
        let (all, now) = (&mut cx.replica.arrivals, cx.now);
        let old = Hlc::from_wall_ms(now.wall_ms.saturating_sub(RECENT_MS));
        for cell in all.cells.iter_mut().flatten() {
            cell.asked_ms.take_if(|asked_ms| *asked_ms + RECENT_MS <= now.mono_ms);
            let is_unread = cell.asked_ms.is_none();
            while let Some(bytes) = cell.drop_oldest(|it| is_unread || it.stamp <= old) {
                all.recent_bytes -= bytes;
            }
            if is_unread {
                cell.recent.shrink_to_fit();
            }
        }
    }

    /// The slots of a cell whose arrivals are not noted, because this server [withholds](Context::withholds) them. Ascending.
    pub(crate) fn incomplete_slots(cell: u16, cx: &Context<'_>) -> Vec<Slot> {
        if cx.replica.partials.is_known_empty() {
            return Vec::new();
        }
        Slot::of_cell(cell).filter(|slot| cx.withholds(*slot)).collect()
    }

    /// The highest GC watermark that the feeds allow.
    pub(crate) fn hold(slot: Slot, cx: &Context<'_>) -> Hlc {
        let holds = cx.replica.arrivals.holds.iter().filter(|_| !cx.config.bug.is(Bug::FeedWithoutHold));
        let own = holds.filter(|it| it.slot.is_none_or(|only| only == slot));
        own.map(|it| it.time).min().unwrap_or(Hlc(u64::MAX))
    }

    /// Writes of clients up to this time are too old for the readers of the slot's cell (rule R151). It follows clocks that are set back.
    #[inline]
    pub(crate) fn fence(slot: Slot, cx: &Context<'_>) -> Hlc {
        let all = &cx.replica.arrivals;
        if all.cells.is_empty() && all.holds.is_empty() || cx.config.bug.is(Bug::FeedWithoutFence) {
            return Hlc::ZERO;
        }
        // No fence of an earlier process was later.
        let started = crate::time::clock::promisable(cx.config.clock_floor).wall_ms();
        let inherited = Hlc::from_wall_ms(started.saturating_sub(FEED_FENCE_MS.get()));
        let fence = all.cell(slot.cell()).map_or(inherited, |cell| cell.fence.max(inherited));
        fence.min(Hlc::from_wall_ms(cx.now.wall_ms.saturating_sub(FEED_FENCE_MS.get())))
    }
}
