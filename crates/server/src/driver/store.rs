//! The storage that `core` uses: the engine of a shard. When the commit log is behind, it also slows writers down, and
//! finally refuses their writes.

use crate::{
    limits::{SLOW_READ_BYTES, WRITE_PRESSURE},
    state::queues::LogQueue,
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::Lsn,
    base::transfers::WriteLoad,
    records::counts::{DatabaseCounts, HiddenCounts},
    records::slot::Slot,
    records::storage::{
        CompactionFilter, ExpiryCursor, HashSelection, JobId, LoadedRecord, Lookup, Mutation, PageKind,
        PageLimit, PinnedCell, PinnedWork, Pinning, Refusal, Similarity, SpaceUse, Storage,
    },
    records::tree::{RangeSums, Sum, lasting},
    time::hlc::Hlc,
};
use clockwise_store::{Engine, bulk, pinned};
use std::{
    borrow::Cow,
    sync::Arc,
    time::{Duration, Instant},
};

/// Decided writes of more bytes than this go to the log at once, although nothing waits for them.
const DEFERRED_BYTES: usize = 64 * 1024;
/// How long one step of a shard may wait for the records of a large change.
const BLOCKING_READS: Duration = Duration::from_millis(250);

/// The size of the answer to a request, as far as the shard can tell when the request starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReplySize {
    /// The size of the record in this shard's storage, or 0 if there is none.
    Known(usize),
    /// Unknown: the record must be read from disk.
    Cold,
    /// Unknown: another shard or another server has the record.
    Foreign,
}

/// The engine of a shard, with the backpressure of the commit log.
pub(crate) struct Store {
    pub(crate) engine: Engine,
    log: Arc<LogQueue>,
    /// The position up to which the log is written to the operating system. Only used with periodic durability.
    written: Lsn,
    /// While a snapshot is being taken: how far the log is written and durable. `core` learns that afterwards.
    paused: Option<(Lsn, Lsn)>,
    /// Something was applied or looked up since the last flush.
    touched: bool,
    /// About how many bytes of decided writes were applied since then. Alone they do not start a sync of the log.
    deferred_bytes: usize,
    /// How much of [`BLOCKING_READS`] was used since then.
    blocked: Duration,
    /// What the latest lookup found.
    found: ReplySize,
}

impl Store {
    pub(crate) fn new(engine: Engine, log: Arc<LogQueue>) -> Store {
        Store {
            engine,
            log,
            written: Lsn(0),
            paused: None,
            touched: true,
            deferred_bytes: 0,
            blocked: Duration::ZERO,
            found: ReplySize::Foreign,
        }
    }

    /// Whether the engine may have batches or jobs to be taken.
    pub(crate) fn has_work(&self) -> bool {
        self.touched
    }

    /// Returns [`Store::has_work`] and resets it.
    pub(crate) fn take_touched(&mut self) -> bool {
        if self.touched {
            (self.deferred_bytes, self.blocked) = (0, Duration::ZERO);
        }
        std::mem::take(&mut self.touched)
    }

    /// Makes the next flush pass deferred writes to the log.
    pub(crate) fn stop_deferring(&mut self) {
        self.touched |= self.deferred_bytes > 0;
    }

    /// What the latest lookup since the last call found; [`ReplySize::Foreign`] if there was none.
    pub(crate) fn take_found(&mut self) -> ReplySize {
        std::mem::replace(&mut self.found, ReplySize::Foreign)
    }

    /// How long a connection that writes should pause before it reads its socket again, because flushes, merges or the
    /// log are behind. After a read of many bytes the pause is up to `most_ms`, after a small read much shorter, so that a client
    /// that writes little hardly waits for the writes of others. `owed` accumulates pauses that are too short for a timer.
    pub(crate) fn pause(&self, most_ms: u64, read_bytes: usize, owed: &mut Duration) -> Option<Duration> {
        let pause = pause(self.pressure(), most_ms)?;
        let share = read_bytes.clamp(SLOW_READ_BYTES / 32, SLOW_READ_BYTES) as u32;
        due(pause * share / SLOW_READ_BYTES as u32, owed)
    }

    /// How far flushes, merges and the log are behind, from 0 to 1,000. At 1,000 no write is admitted.
    pub(crate) fn pressure(&self) -> u32 {
        self.engine.pressure().max(self.log.pressure())
    }

    /// While writes are held back for the log or for a flush: a number that changes when that work makes progress. A long merge or a
    /// lack of space is no sign of a hung disk.
    pub(super) fn write_stall(&self) -> Option<u64> {
        if self.pressure() < WRITE_PRESSURE || self.log.is_stalled() {
            return None;
        }
        if self.log.pressure() >= WRITE_PRESSURE {
            return Some(self.written.0);
        }
        let stats = self.engine.stats();
        (stats.backlog > 0 && !stats.disk_full).then_some(stats.flushes + stats.compactions)
    }

    /// How many live keys of these slots have an expiry. A slot counts only while its Merkle tree is known.
    pub(crate) fn expiring(&self, slots: impl Iterator<Item = Slot>) -> DatabaseCounts {
        let mut counts = DatabaseCounts::default();
        for (slot, sums) in slots.filter_map(|slot| Some((slot, self.engine.sums(slot)?))) {
            let all = self.engine.live(slot).saturating_sub(lasting(&sums));
            self.engine.hidden(slot).count_expiring(all, &mut counts);
        }
        counts
    }

    /// Notes that the log is written to the operating system up to this position.
    pub(crate) fn on_written(&mut self, written: Lsn) {
        let known = self.paused.as_mut().map_or(&mut self.written, |(written, _)| written);
        *known = written.max(*known);
    }

    /// Notes that the log is durable up to this position.
    pub(crate) fn on_durable(&mut self, durable: Lsn) {
        match &mut self.paused {
            Some((_, known)) => *known = durable.max(*known),
            None => self.engine.on_durable(durable),
        }
    }

    /// Notes that the engine may have batches or jobs to be taken.
    pub(crate) fn touch(&mut self) {
        self.touched = true;
    }
}

/// The pause at a pressure of 0 to 1,000. It grows with the square of the pressure, so that it is short at first.
fn pause(pressure: u32, most_ms: u64) -> Option<Duration> {
    let pressure = u64::from(pressure);
    (pressure > 0).then(|| Duration::from_micros(most_ms * pressure * pressure / 1_000))
}

/// Adds a pause to `owed`, and takes the whole milliseconds out of it. Timers cannot wait for less: with every pause
/// rounded up, the lowest pressure would already cost each read a millisecond.
fn due(pause: Duration, owed: &mut Duration) -> Option<Duration> {
    *owed += pause;
    let due = Duration::from_millis(owed.as_millis() as u64);
    *owed -= due;
    (!due.is_zero()).then_some(due)
}

impl Pinning for Store {
    fn pin(&mut self, cell: Slot) -> Box<dyn PinnedCell> {
        self.touched = true;
        pinned::pin_cell(cell, &mut self.engine)
    }

    fn pause_log(&mut self, is_paused: bool) {
        if is_paused {
            self.paused.get_or_insert_default();
        } else if let Some((written, durable)) = self.paused.take() {
            self.touched = true;
            self.on_written(written);
            self.on_durable(durable);
        }
    }

    fn run(&mut self, slot: Slot, work: PinnedWork) -> JobId {
        self.touched = true;
        pinned::run_on_pin(slot, work, &mut self.engine)
    }

    fn needs_space_of(&self, pinned: &dyn PinnedCell) -> bool {
        pinned::pin_wastes_space(pinned, &self.engine)
    }
}

impl Storage for Store {
    fn get(&mut self, slot: Slot, key: &[u8]) -> Lookup {
        let lookup = self.engine.get(slot, key);
        self.touched |= matches!(lookup, Lookup::Job(_));
        self.found = match &lookup {
            Lookup::Hit(found) => ReplySize::Known(found.record.len()),
            Lookup::Miss(_) => ReplySize::Known(0),
            Lookup::Job(_) => ReplySize::Cold,
        };
        lookup
    }

    fn get_from_memory(&mut self, slot: Slot, key: &[u8]) -> Option<(Bytes, Lsn)> {
        self.engine
            .get_from_memory(slot, key)
            .inspect(|(record, _)| self.found = ReplySize::Known(record.len()))
    }

    fn get_blocking(&mut self, slot: Slot, key: &[u8]) -> Option<LoadedRecord> {
        let began = (self.blocked < BLOCKING_READS).then(Instant::now)?;
        let loaded = self.engine.read_blocking(slot, key);
        self.blocked += began.elapsed();
        self.touched = true;
        loaded
    }

    fn came_from_file(&self, slot: Slot, key: &[u8], record: &[u8]) -> bool {
        self.engine.came_from_file(slot, key, record)
    }

    fn position_of(&self, slot: Slot, key: &[u8]) -> Option<Lsn> {
        self.engine.position_of(slot, key)
    }

    fn page_for(&mut self, kind: PageKind, slot: Slot, after: Option<Bytes>, limit: PageLimit) -> JobId {
        self.touched = true;
        self.engine.page_for(kind, slot, after, limit)
    }

    fn recovered_time(&self, slot: Slot) -> Hlc {
        self.engine.recovered_time(slot)
    }

    fn page_by_hash(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        self.touched = true;
        self.engine.page_by_hash(slot, selection, limit)
    }

    fn page_of_names(&mut self, slot: Slot, selection: HashSelection, limit: PageLimit) -> JobId {
        self.touched = true;
        self.engine.page_of_names(slot, selection, limit)
    }

    fn page_expiring(
        &mut self,
        slot: Slot,
        second: u64,
        from: Option<ExpiryCursor>,
        limit: PageLimit,
    ) -> JobId {
        self.touched = true;
        self.engine.page_expiring(slot, second, from, limit)
    }

    fn range_sums(&self, slot: Slot) -> Option<&RangeSums> {
        self.engine.range_sums(slot)
    }

    fn large_slots(&self, keys: u64) -> Vec<Slot> {
        self.engine.large_slots(keys)
    }

    fn page_is_costly(&self, slot: Slot) -> bool {
        self.engine.page_is_costly(slot)
    }

    fn apply(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        self.touched = true;
        self.engine.apply(slot, mutations)
    }

    fn apply_decided(&mut self, slot: Slot, mutations: &[Mutation<'_>]) -> Lsn {
        let bytes = |it: &Mutation<'_>| if let Mutation::Put { record, .. } = it { record.len() } else { 1 };
        self.deferred_bytes += mutations.iter().map(bytes).sum::<usize>();
        self.touched |= self.deferred_bytes > DEFERRED_BYTES;
        self.engine.apply_decided(slot, mutations)
    }

    fn prefetch(&mut self, slot: Slot, key: &[u8]) {
        self.engine.expect(slot, key, true);
    }

    fn note_similar(&mut self, similarity: Similarity) {
        self.engine.note_similar(similarity);
    }

    fn start_filter(&mut self, slot: Slot, filter: CompactionFilter) {
        self.touched = true;
        self.engine.start_filter(slot, filter);
    }

    fn erase_replaced(&mut self, slot: Slot) {
        self.touched = true;
        self.engine.erase_replaced(slot);
    }

    fn is_filtering(&self, slot: Slot) -> bool {
        self.engine.is_filtering(slot)
    }

    fn slot_meta(&self, slot: Slot) -> Option<Bytes> {
        self.engine.slot_meta(slot)
    }

    fn hidden(&self, slot: Slot) -> &HiddenCounts {
        self.engine.hidden(slot)
    }

    fn live(&self, slot: Slot) -> u64 {
        self.engine.live(slot)
    }

    fn sums(&self, slot: Slot) -> Option<Cow<'_, [Sum]>> {
        self.engine.sums(slot)
    }

    fn leaves_total(&self, slot: Slot) -> Option<u128> {
        self.engine.leaves_total(slot)
    }

    fn next_special(&self, from: Slot) -> Option<Slot> {
        self.engine.next_special(from)
    }

    fn next_summed(&self, from: Slot) -> Option<Slot> {
        self.engine.next_summed(from)
    }

    fn next_kept(&self, from: Slot) -> Option<Slot> {
        self.engine.next_kept(from)
    }

    fn tree_depth(&self, slot: Slot) -> Option<u8> {
        self.engine.tree_depth(slot)
    }

    fn admits_for(&self, usage: SpaceUse) -> Result<(), Refusal> {
        if self.log.is_stalled() {
            return Err(Refusal::DiskFull);
        }
        if self.log.is_behind() {
            return Err(Refusal::Backlog);
        }
        self.engine.admits_for(usage)
    }

    fn skip_log(&mut self, slot: Slot, skips: bool) -> bool {
        bulk::skip_log(slot, skips, &mut self.engine)
    }

    fn flush_unlogged(&mut self, slot: Slot) {
        self.touched = true;
        bulk::flush_unlogged(slot, &mut self.engine);
    }

    fn flushed(&self, slot: Slot) -> Lsn {
        bulk::flushed(slot, &self.engine)
    }

    fn write_load(&self) -> WriteLoad {
        WriteLoad { logged_bytes: self.engine.logged_bytes(), is_behind: self.pressure() > 0 }
    }

    fn pinning(&mut self) -> Option<&mut dyn Pinning> {
        Some(self)
    }

    fn durable(&self) -> Lsn {
        self.engine.durable()
    }

    fn written(&self) -> Lsn {
        self.written.max(self.engine.durable())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{settings::limits::LOG_BACKLOG_BYTES, state::queues::LogMessage};
    use clockwise_store::{Options, SimDisk};

    #[test]
    fn a_lagging_log_causes_backpressure_long_before_refusals() {
        let options = Options { reserve_bytes: 0, reserve_percent: 0, ..Options::default() };
        let opened = clockwise_store::open(Arc::new(SimDisk::new(1)), options).unwrap();
        let log = Arc::new(LogQueue::new(LOG_BACKLOG_BYTES));
        let mut store = Store::new(opened.engines.into_iter().next().unwrap(), Arc::clone(&log));
        let (slot, record) = (Slot::new(0).unwrap(), vec![7; 64 << 10]);
        let mut last = 0;
        // No thread writes the log here.
        while store.admits().is_ok() {
            store.apply(slot, &[Mutation::Put { key: b"key", record: &record, live: 0, sums: &[] }]);
            log.post(LogMessage::Batch(store.engine.take_batch().unwrap()));
            let pressure = store.pressure();
            assert!((last..=last + 3).contains(&pressure), "{last} then {pressure}");
            assert_eq!(pressure > 0, log.backlog_bytes() > LOG_BACKLOG_BYTES / 2 + LOG_BACKLOG_BYTES / 2_000);
            last = pressure;
        }
        assert_eq!((store.admits(), store.engine.admits()), (Err(Refusal::Backlog), Ok(())));
        assert_eq!(last, 1_000);
        log.written(log.backlog_bytes());
        assert_eq!((store.admits(), store.pressure()), (Ok(()), 0));
    }

    #[test]
    fn decided_writes_wait_for_other_work_or_for_many_of_their_kind() {
        let opened = clockwise_store::open(Arc::new(SimDisk::new(1)), Options::default()).unwrap();
        let mut store = Store::new(
            opened.engines.into_iter().next().unwrap(),
            Arc::new(LogQueue::new(LOG_BACKLOG_BYTES)),
        );
        let record = vec![7; DEFERRED_BYTES];
        let put = [Mutation::Put { key: b"key", record: &record, live: 0, sums: &[] }];
        store.take_touched();
        store.apply_decided(Slot::FIRST, &put);
        assert!(!store.take_touched());
        store.stop_deferring();
        assert!(store.take_touched());
        store.stop_deferring();
        assert!(!store.has_work(), "nothing is deferred");
        store.apply_decided(Slot::FIRST, &put);
        store.apply_decided(Slot::FIRST, &put);
        assert!(store.has_work());
    }

    #[test]
    fn short_pauses_add_up() {
        for pressure in [1, 50, 130, 700] {
            let each = pause(pressure, 50).unwrap();
            let mut owed = Duration::ZERO;
            let pauses: Vec<_> = (0..1_000).filter_map(|_| due(each, &mut owed)).collect();
            assert!(pauses.iter().all(|pause| pause.subsec_micros().is_multiple_of(1_000)));
            assert_eq!(pauses.iter().sum::<Duration>() + owed, each * 1_000);
        }
    }

    #[test]
    fn pauses_grow_up_to_their_maximum() {
        assert_eq!(pause(0, 50), None);
        assert_eq!(pause(1, 50), Some(Duration::ZERO), "less than a microsecond");
        assert_eq!(pause(10, 50), Some(Duration::from_micros(5)));
        assert_eq!(pause(500, 50), Some(Duration::from_micros(12_500)), "a quarter at half the way");
        assert_eq!(pause(1_000, 50), Some(Duration::from_millis(50)));
        let pauses: Vec<_> = (0..=1_000).map(|pressure| pause(pressure, 20)).collect();
        assert!(
            pauses.is_sorted()
                && pauses.windows(2).all(|pair| {
                    let step = pair[1].unwrap_or_default() - pair[0].unwrap_or_default();
                    step <= Duration::from_micros(40)
                })
        );
    }
}
