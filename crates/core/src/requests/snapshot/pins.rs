//! An owner's part of snapshots: its pins, and the pause of its acknowledgements.

use super::{
    lookup::PinnedState,
    query::{CHAINED, SnapshotQuery, SnapshotQuestion, VERSION},
};
use crate::{
    Knob,
    base::ids::MemberNumber,
    bug::Bug,
    knob,
    limits::SNAPSHOT_IDLE_MS,
    local::replica::Context,
    records::slot::Slot,
    records::storage::{JobId, Page},
    requests::feed::{CellPosition, MomentReport},
    time::hlc::Hlc,
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use bytes::Bytes;

/// Most ids among the pins of a shard. Each may keep the memtables of its cells in memory.
const IDS: usize = 4;
/// Most jobs that read pins.
const JOBS: Knob = knob!(JOBS, 16, 1..=4);
/// Acknowledgements pause for twice the coordinator's wait at most, plus this time for its tick.
const PAUSE_MARGIN_MS: u64 = 50;

/// The server that asks, and its number for the question.
pub(super) type Asker = (MemberNumber, u64);
/// The cell and the id of a snapshot.
type PinName = (Slot, u64);

/// Why a job of the storage runs.
#[derive(Debug)]
pub(super) enum PinJob {
    Answer(Asker),
    Free,
}

/// The pins of a shard.
#[derive(Debug, Default)]
pub(super) struct Pins {
    /// Each with the time at which it expires, in monotonic milliseconds.
    pins: BTreeMap<PinName, (Arc<PinnedState>, u64)>,
    /// The pins for which acknowledgements pause. Only those of one id at a time, so that pauses do not add up.
    pausing: BTreeSet<PinName>,
    jobs: BTreeMap<JobId, PinJob>,
    /// No hint of the shard is older at the present question.
    pub(super) oldest_hint: Hlc,
}

impl Pins {
    pub(super) fn is_pausing(&self) -> bool {
        !self.pausing.is_empty()
    }

    /// Returns the answer, unless the question has none or a job gives it. An empty answer is a refusal.
    pub(super) fn asked(
        &mut self,
        asker: Asker,
        query: SnapshotQuery,
        cx: &mut Context<'_>,
    ) -> Option<Bytes> {
        let name = (query.cell, query.id);
        match query.question {
            SnapshotQuestion::Take(wait_ms) => Some(self.pin(name, wait_ms, None, cx).unwrap_or_default()),
            SnapshotQuestion::Hold(wait_ms, since) => {
                Some(self.pin(name, wait_ms, since, cx).unwrap_or_default())
            }
            SnapshotQuestion::Resume | SnapshotQuestion::Release => {
                self.resume(name, cx);
                // A pin whose pause has ended too early is gone.
                Some(self.renew(name, cx).map(|_| Bytes::from_static(&[VERSION])).unwrap_or_default())
            }
            SnapshotQuestion::Keep => {
                self.renew(name, cx);
                None
            }
            SnapshotQuestion::End => {
                self.end(name, cx);
                None
            }
            question => match self.renew(name, cx) {
                Some(pin) if self.jobs.len() < JOBS.get() => {
                    let job = cx.pinning()?.run(query.cell, Box::new(move || pin.answer(&question)));
                    self.jobs.insert(job, PinJob::Answer(asker));
                    None
                }
                _ => Some(Bytes::new()),
            },
        }
    }

    /// The answer says for each slot of the cell whether the pin counts.
    fn pin(
        &mut self,
        name @ (cell, id): PinName,
        wait_ms: u64,
        since: Option<CellPosition>,
        cx: &mut Context<'_>,
    ) -> Option<Bytes> {
        let others = BTreeSet::from_iter(self.pins.keys().map(|it| it.1).filter(|other| *other != id));
        if self.pausing.iter().any(|it| it.1 != id) || others.len() >= IDS || self.pins.contains_key(&name) {
            return None;
        }
        let (bug, mut proposals) = (cx.config.bug, cx.acceptor().proposals_of_cell(cell.cell()));
        if bug.is(Bug::ProposalsNotPinned) {
            proposals.clear();
        }
        let predecessors = cx.acceptor().predecessors_of_cell(cell.cell());
        let chained = BTreeSet::from_iter(
            predecessors.iter().flat_map(|it| it.writes.first()).map(|it| Slot::of(&it.key)),
        );
        let until_ms = cx.now.mono_ms + 2 * wait_ms + PAUSE_MARGIN_MS;
        let may_have = |slot: &Slot| !cx.has_sums(*slot) || cx.storage().hidden(*slot).has_internal_keys();
        let with_internal_keys = Slot::of_cell(cell.cell()).filter(may_have).collect();
        let arrivals = since.map_or_default(|it| MomentReport::write(&it, cell.cell(), self.oldest_hint, cx));
        let store = cx.pinning()?;
        if !self.is_pausing() {
            store.pause_log(!bug.is(Bug::PinnedWithoutPause));
        }
        let pin =
            PinnedState { records: store.pin(cell), proposals, predecessors, with_internal_keys, arrivals };
        self.pins.insert(name, (Arc::new(pin), until_ms));
        self.pausing.insert(name);
        let mark = |slot| match cx.has_whole_state(slot) {
            true if chained.contains(&slot) => CHAINED,
            counts => counts.into(),
        };
        Some([VERSION].into_iter().chain(Slot::of_cell(cell.cell()).map(mark)).collect())
    }

    /// Extends the life of a pin whose pause has ended.
    fn renew(&mut self, name: PinName, cx: &Context<'_>) -> Option<Arc<PinnedState>> {
        if self.pausing.contains(&name) {
            return None;
        }
        let (pin, until_ms) = self.pins.get_mut(&name)?;
        *until_ms = cx.now.mono_ms + SNAPSHOT_IDLE_MS;
        Some(Arc::clone(pin))
    }

    fn resume(&mut self, name: PinName, cx: &mut Context<'_>) {
        if self.pausing.remove(&name)
            && !self.is_pausing()
            && let Some(store) = cx.pinning()
        {
            store.pause_log(false);
        }
    }

    fn end(&mut self, name: PinName, cx: &mut Context<'_>) {
        self.resume(name, cx);
        let Some(((pin, _), store)) = self.pins.remove(&name).zip(cx.pinning()) else { return };
        // Freeing a memtable would hold up the shard.
        let free = move || {
            drop(pin);
            Ok(Bytes::new())
        };
        self.jobs.insert(store.run(name.0, Box::new(free)), PinJob::Free);
    }

    /// Ends the pins that have expired, or whose disk space the writers need.
    pub(super) fn tick(&mut self, cx: &mut Context<'_>) {
        while let Some((&name, _)) = self.pins.iter().find(|(_, (pin, until_ms))| {
            *until_ms <= cx.now.mono_ms
                || cx.pinning().is_some_and(|store| store.needs_space_of(&*pin.records))
        }) {
            self.end(name, cx);
        }
    }

    /// `None`: the job is not one of these.
    pub(super) fn job_done(&mut self, page: &Page) -> Option<PinJob> {
        self.jobs.remove(&page.job)
    }
}
