//! The commit log of one server. One thread owns it: it takes the batches of all shards, and reports up to which
//! position their changes are durable.
//!
//! What [`Log::synced`] reports survives a power loss. After the first error nothing more is reported. A segment is
//! freed when every cell has flushed everything in it, the oldest one first. The format is described in
//! `docs/internals/formats/log.md`, the rule for torn tails in [`scan`].

use crate::{
    disk::{Disk, DiskFile},
    error::LogError,
    shortage::Shortage,
    spare,
};
use batch::LogBatch as Batch;
use clockwise_core::{Knob, base::ids::Lsn, knob, limits::CELLS};
use recover::Kept;
use segment::{Blank, Header};
use std::{
    collections::VecDeque,
    io,
    sync::{Arc, Mutex, PoisonError},
};

pub(crate) mod batch;
mod close;
pub(crate) mod deltas;
mod erase;
mod prepare;
pub(crate) mod recover;
mod remove;
mod scan;
mod segment;

pub use batch::LogBatch;
pub use prepare::Preparing;

/// Tells the log that the tables of a cell durably contain its changes up to a position.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Flushed {
    /// The cell.
    pub cell: u16,
    /// The tables contain all changes of the cell up to this position.
    pub lsn: Lsn,
}

/// The folder of the segments.
pub(crate) use segment::{DIR, path as segment_path};

/// Length of a segment that begins on a full disk, in bytes, unless a frame needs more.
const SHORT_SEGMENT_BYTES: u64 = 16 * 1024;
/// From this many bytes on, the time of a sync depends on the bytes alone. Preallocated blocks would not make the sync faster,
/// and preparing the next segment would only compete with it for the disk.
const BULK_BYTES: Knob<u64> = knob!(BULK_BYTES, 256 * 1024, 64..=1_024);
/// Fewer unsynced bytes than this are left to the sync at the end of a segment.
const LAST_SYNC_BYTES: Knob<u64> = knob!(LAST_SYNC_BYTES, 64 * 1024, 1..=1_024);
/// The size of a block of common file systems, in bytes.
const BLOCK_BYTES: u64 = 4096;
/// Most files of freed segments that wait to be reused. Cells are flushed in bursts, so several segments may become
/// free while one is filled.
const SPARES: Knob = knob!(SPARES, 8, 1..=2);

/// The commit log.
pub struct Log {
    disk: Arc<dyn Disk>,
    segment_bytes: u64,
    /// Batches that are not in frames yet.
    pending: VecDeque<Batch>,
    current: Current,
    next: Arc<Mutex<NextSegment>>,
    /// Whether the last sync had so much to write that preparing the next segment is not worth it.
    in_bulk: bool,
    /// Whether writes wait for syncs. If not, preparing the next segment is not worth it.
    syncs_are_awaited: bool,
    /// Segments before the current one, oldest first.
    old: VecDeque<Kept>,
    /// Segments of the full length that no cell needs, oldest first, to be reused. Until then a file keeps its old
    /// content, which a recovery would read and free again.
    spares: VecDeque<u64>,
    /// Segments whose files wait to be removed by another thread, and how many may.
    unused: VecDeque<u64>,
    most_unused: usize,
    /// Segments with a lower number than this are removed instead of reused when no cell needs them.
    erased_below: u64,
    /// Whether a key was removed whose records the log may still contain.
    forgotten: bool,
    flushed: [u64; CELLS as usize],
    shards: Vec<Positions>,
    floor: Lsn,
    failed: Option<LogError>,
    frames: Vec<u8>,
    /// The last batch that was written, wiped, for its buffer.
    spent: Option<Batch>,
    shortage: Arc<Shortage>,
    stats: LogStats,
}

/// The segment that frames go to.
struct Current {
    number: u64,
    file: Arc<dyn DiskFile>,
    length: u64,
    /// Where the next frame goes.
    end: u64,
    /// Below this offset everything is synced.
    synced: u64,
    last: [u64; CELLS as usize],
}

/// The segment that comes next. The thread that prepares it locks only this struct while it waits for the disk, not the log.
/// Numbers are assigned here, so that segments are used in their order.
struct NextSegment {
    blank: Option<Blank>,
    number: u64,
}

/// A sync of the current segment, up to what was written when this value was created.
pub struct Syncing {
    /// The file to sync; `None` if everything in it is synced already.
    pub file: Option<Arc<dyn DiskFile>>,
    segment: u64,
    is_early: bool,
    end: u64,
    written: Vec<Lsn>,
}

/// The last positions of one shard that are appended, written and synced.
#[derive(Clone, Copy, Default)]
struct Positions {
    appended: Lsn,
    written: Lsn,
    synced: Lsn,
}

/// Statistics of a log since it was opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LogStats {
    /// Batches written.
    pub batches: u64,
    /// Bytes of frames written.
    pub bytes: u64,
    /// Syncs of frames.
    pub syncs: u64,
    /// Segments begun.
    pub segments_begun: u64,
    /// Segments that reuse the file of an older one.
    pub segments_recycled: u64,
    /// Segments that are kept, the current one included.
    pub segments_kept: u64,
    /// Bytes of kept segments.
    pub kept_bytes: u64,
}

/// What a log begins with.
pub(crate) struct Start {
    pub(crate) shards: usize,
    pub(crate) first_segment_bytes: u64,
    pub(crate) segment_bytes: u64,
    pub(crate) floor: Lsn,
    pub(crate) flushed: [Lsn; CELLS as usize],
    pub(crate) found: recover::Recovered,
    pub(crate) shortage: Arc<Shortage>,
}

/// The result of [`Log::try_write`].
#[derive(Debug)]
pub enum TryWrite {
    /// The operating system has the batch. Pass the returned batch to [`Engine::reuse`](crate::Engine::reuse).
    Written(LogBatch),
    /// The disk did not accept the batch, and the log keeps it. [`Log::write`] tries again, or returns the error.
    Kept,
    /// The batch must be appended, because other batches wait before it or the segment is full.
    Refused(LogBatch),
}

impl Log {
    /// Continues after what recovery has found, in a new segment.
    pub(crate) fn begin(disk: Arc<dyn Disk>, start: Start) -> io::Result<Log> {
        let number = start.found.next_number;
        let (previous, previous_end) = start.found.last;
        let flushed = start.flushed.map(|lsn| lsn.0);
        let (floor, manifests) = (start.floor, manifests(&flushed));
        let mut blank =
            spare::with_room(&*disk, || Blank::create(&*disk, number, start.first_segment_bytes))?;
        spare::with_room(&*disk, || {
            blank.complete(SHORT_SEGMENT_BYTES)?;
            let length = blank.length;
            blank.begin(&Header { number, previous, previous_end, floor, recycled: false, manifests, length })
        })?;
        let mut log = Log {
            disk,
            segment_bytes: start.segment_bytes,
            pending: VecDeque::new(),
            current: Current::new(blank),
            next: Arc::new(Mutex::new(NextSegment { blank: None, number: number + 1 })),
            in_bulk: false,
            syncs_are_awaited: true,
            old: start.found.kept.into(),
            spares: VecDeque::new(),
            unused: VecDeque::new(),
            most_unused: 0,
            erased_below: 0,
            forgotten: false,
            flushed,
            shards: vec![Positions::default(); start.shards],
            floor,
            failed: None,
            frames: Vec::new(),
            spent: None,
            shortage: start.shortage,
            stats: LogStats { segments_begun: 1, ..LogStats::default() },
        };
        log.free();
        // The segments that are left may contain records of keys that were removed before the restart.
        log.forgotten = !log.old.is_empty();
        Ok(log)
    }

    /// Adds a batch, in memory only. The batches of a shard must come in the order in which its engine returned them.
    pub fn append(&mut self, batch: LogBatch) {
        if !batch.is_empty() && self.failed.is_none() {
            self.note_appended(&batch);
            self.pending.push_back(batch);
        }
    }

    fn note_appended(&mut self, batch: &Batch) {
        self.shards[batch.shard()].appended = batch.last;
        self.forgotten |= batch.forgets;
    }

    /// Adds the frame of a batch to those that wait to be written. The segment must have space for it.
    fn add_frame(&mut self, batch: &Batch) {
        for (last, &lsn) in self.current.last.iter_mut().zip(&batch.cells) {
            if lsn > 0 {
                *last = lsn;
            }
        }
        let offset = self.current.end + self.frames.len() as u64;
        batch.frame(self.current.number, offset, self.current.synced, &mut self.frames);
        self.stats.batches += 1;
    }

    /// Writes what was appended to the file. Nothing is synced, except a segment that is full. An
    /// error is permanent unless [`LogError::waits`] is set.
    pub fn write(&mut self) -> Result<(), LogError> {
        self.unless_failed(|log| {
            loop {
                // All batches for which the segment has space are written together.
                while log.pending.front().is_some_and(|batch| log.has_room(batch))
                    && let Some(batch) = log.pending.pop_front()
                {
                    log.add_frame(&batch);
                    log.spent = batch.wiped();
                }
                if !log.frames.is_empty() {
                    log.write_frames().map_err(LogError::unless_it_waits("writing frames"))?;
                    log.current.end += log.frames.len() as u64;
                    log.stats.bytes += log.frames.len() as u64;
                    log.frames.clear();
                    if log.frames.capacity() > 1 << 20 {
                        log.frames = Vec::new();
                    }
                }
                let Some(batch) = log.pending.front() else { break };
                log.rotate(batch.frame_bytes())?;
            }
            for shard in &mut log.shards {
                shard.written = shard.appended;
            }
            Ok(())
        })
    }

    /// An empty batch whose buffer [`Engine::reuse`](crate::Engine::reuse) can take.
    pub fn take_spent(&mut self) -> Option<LogBatch> {
        self.spent.take()
    }

    /// Writes the frames at the end of the segment. If they reach into a new block, the rest of that block is filled with zeros. The system
    /// may have dropped a reused or prepared file from its cache, and would then read each block from the disk before it changes part of
    /// the block.
    fn write_frames(&mut self) -> io::Result<()> {
        let (Current { file, end, length, .. }, bytes) = (&self.current, self.frames.len());
        let block_end = (end + bytes as u64).next_multiple_of(BLOCK_BYTES);
        if block_end > end.next_multiple_of(BLOCK_BYTES) {
            self.frames.resize((block_end.min(*length) - end) as usize, 0);
        }
        let written = file.write_at(&self.frames, *end);
        self.frames.truncate(bytes);
        written
    }

    /// The fast path of periodic durability: writes a batch without a sync, if that takes only one
    /// write to the current segment.
    pub fn try_write(&mut self, batch: LogBatch) -> TryWrite {
        let waiting = !self.pending.is_empty() || !self.frames.is_empty();
        if waiting || self.failed.is_some() || !self.has_room(&batch) {
            return TryWrite::Refused(batch);
        }
        if !batch.is_empty() {
            self.note_appended(&batch);
            self.add_frame(&batch);
        }
        match self.write() {
            Ok(()) => TryWrite::Written(batch),
            Err(_) => TryWrite::Kept,
        }
    }

    /// Writes and syncs what was appended. An error is permanent unless [`LogError::waits`] is set.
    pub fn sync(&mut self) -> Result<(), LogError> {
        let syncing = self.begin_sync()?;
        self.prepare()?;
        let synced = syncing.file.as_ref().map_or(Ok(()), |file| file.sync());
        self.end_sync(syncing, synced)
    }

    /// Writes what was appended. The caller must sync the file, for which the log need not be locked, and pass the
    /// result to [`Log::end_sync`].
    pub fn begin_sync(&mut self) -> Result<Syncing, LogError> {
        self.write()?;
        let current = &self.current;
        Ok(Syncing {
            file: (current.synced < current.end).then(|| Arc::clone(&current.file)),
            segment: current.number,
            is_early: self.in_bulk && self.wants_sync(),
            end: current.end,
            written: self.shards.iter().map(|shard| shard.written).collect(),
        })
    }

    /// Whether a sync should begin now, even if none is due. A segment is synced before the next one begins, and all writes
    /// wait for that sync. So syncs come more and more often towards the end of a segment, and leave little to the last one.
    pub fn wants_sync(&self) -> bool {
        let Current { length, end, synced, .. } = self.current;
        end - synced >= LAST_SYNC_BYTES.get().max(2 * length.saturating_sub(end))
    }

    /// Whether [`Log::write`] would begin a new segment. That must not happen between [`Log::begin_sync`] and
    /// [`Log::end_sync`].
    pub fn needs_segment(&self) -> bool {
        let waiting = self.frames.len() as u64 + self.pending.iter().map(Batch::frame_bytes).sum::<u64>();
        self.current.end + waiting > self.current.length
    }

    /// Takes the result of a sync. After an error the log stays failed and nothing more is synced.
    pub fn end_sync(&mut self, syncing: Syncing, synced: io::Result<()>) -> Result<(), LogError> {
        self.unless_failed(|log| {
            synced.map_err(LogError::of("syncing frames"))?;
            assert_eq!(syncing.segment, log.current.number, "no segment begins during a sync");
            // Early syncs near the end of a segment are small even under heavy writes, so they count as bulk too.
            log.in_bulk =
                syncing.is_early || syncing.end.saturating_sub(log.current.synced) >= BULK_BYTES.get();
            log.current.synced = syncing.end;
            log.stats.syncs += u64::from(syncing.file.is_some());
            for (shard, written) in log.shards.iter_mut().zip(syncing.written) {
                shard.synced = written;
            }
            Ok(())
        })
    }

    /// Writes a marker that the last batch was synced, unless a later frame already records that. Without such a
    /// marker, damage to the batch would look like a torn tail. The marker itself needs no sync.
    pub fn note_sync(&mut self) -> Result<(), LogError> {
        self.unless_failed(|log| {
            let is_new = log.current.end > segment::HEADER_BYTES && log.current.synced == log.current.end;
            let waiting = !log.pending.is_empty() || !log.frames.is_empty();
            let note = Batch { last: log.highest(), ..Batch::default() };
            if !is_new || waiting || !log.has_room(&note) {
                return Ok(());
            }
            log.pending.push_back(note);
            log.write()
        })
    }

    /// Everything of this shard up to this position survives a power loss.
    pub fn synced(&self, shard: usize) -> Lsn {
        self.shards[shard].synced
    }

    /// Everything of this shard up to this position survives the end of the process.
    pub fn written(&self, shard: usize) -> Lsn {
        self.shards[shard].written
    }

    /// Learns that a cell has everything up to a position in its tables, and frees segments.
    pub fn on_flushed(&mut self, flushed: Flushed) {
        let known = &mut self.flushed[usize::from(flushed.cell)];
        *known = flushed.lsn.0.max(*known);
        self.free();
    }

    /// Statistics since the log was opened.
    pub fn stats(&self) -> LogStats {
        let kept_bytes = self.old.iter().map(|kept| kept.length).sum::<u64>() + self.current.length;
        LogStats { segments_kept: self.old.len() as u64 + 1, kept_bytes, ..self.stats }
    }

    /// The first error, if there was one.
    pub fn failure(&self) -> Option<&LogError> {
        self.failed.as_ref()
    }

    fn unless_failed(&mut self, act: impl FnOnce(&mut Log) -> Result<(), LogError>) -> Result<(), LogError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let result = act(self);
        if let Err(error) = &result
            && !error.waits
        {
            self.failed = Some(error.clone());
            self.pending = VecDeque::new();
        }
        result
    }

    fn highest(&self) -> Lsn {
        self.shards.iter().map(|shard| shard.appended).max().unwrap_or_default().max(self.floor)
    }

    /// Whether the frame of a batch fits after those that wait to be written.
    fn has_room(&self, batch: &Batch) -> bool {
        self.current.end + self.frames.len() as u64 + batch.frame_bytes() <= self.current.length
    }

    /// Ends the current segment, synced, and begins the next. No frame may wait to be written.
    fn rotate(&mut self, frame_bytes: u64) -> Result<(), LogError> {
        if self.current.synced < self.current.end {
            self.current.file.sync().map_err(LogError::of("syncing a full segment"))?;
            self.current.synced = self.current.end;
            self.stats.syncs += 1;
        }
        let (next, shortage) = (Arc::clone(&self.next), Arc::clone(&self.shortage));
        let mut next = next.lock().unwrap_or_else(PoisonError::into_inner);
        let _no_loans = shortage.exclude_loans(&*self.disk);
        next.make(&*self.disk, self.next_length())
            .map_err(LogError::unless_it_waits("making the file of a segment"))?;
        let Some(mut blank) = next.blank.take() else { return Ok(()) };
        if let Err(error) = self.begin_segment(&mut blank, frame_bytes) {
            // Keeps the prepared part for the next attempt, and frees space by removing the files that wait for reuse.
            next.blank = Some(blank);
            self.remove_spares(0);
            self.remove_unused(0);
            return Err(error);
        }
        drop(next);
        self.stats.segments_begun += 1;
        self.stats.segments_recycled += u64::from(blank.recycled);
        let old = std::mem::replace(&mut self.current, Current::new(blank));
        self.old.push_back(Kept { number: old.number, length: old.length, last: old.last });
        self.free();
        Ok(())
    }

    /// Makes a segment ready for frames, with space for one of this length.
    fn begin_segment(&self, blank: &mut Blank, frame_bytes: u64) -> Result<(), LogError> {
        let least = (segment::HEADER_BYTES + frame_bytes).max(SHORT_SEGMENT_BYTES);
        blank.length = blank.length.max(least);
        blank.complete(least).map_err(LogError::unless_it_waits("making room for a segment"))?;
        blank.sync().map_err(LogError::of("syncing a new segment"))?;
        let header = Header {
            number: blank.number,
            previous: self.current.number,
            previous_end: self.current.end,
            floor: self.floor,
            recycled: blank.recycled,
            manifests: manifests(&self.flushed),
            length: blank.length,
        };
        blank
            .file
            .write_at(&header.encode(), 0)
            .map_err(LogError::unless_it_waits("writing a segment's header"))?;
        blank.file.sync().map_err(LogError::of("syncing a segment's header"))
    }

    fn next_length(&self) -> u64 {
        self.current.length.saturating_mul(2).min(self.segment_bytes)
    }

    /// Frees the oldest segments that no cell needs. While writes go on, those of the full length are kept to be
    /// reused; when everything is in tables or the disk is short of space, they are removed.
    fn free(&mut self) {
        let mut blocking = 0;
        while let Some(oldest) = self.old.front() {
            let cells = oldest.last.iter().zip(&self.flushed).rev();
            blocking = cells.fold(0u16, |bits, (last, flushed)| (bits << 1) | u16::from(last > flushed));
            if blocking != 0 {
                break;
            }
            let (number, length) = (oldest.number, oldest.length);
            self.old.pop_front();
            if length == self.segment_bytes && number >= self.erased_below {
                self.spares.push_back(number);
            } else {
                self.remove(number);
            }
        }
        self.shortage.set_blocking_cells(blocking);
        self.recycle();
        self.remove_spares(if self.shortage.take_report() || self.old.is_empty() { 0 } else { SPARES.get() });
    }

    /// Removes files that wait to be reused until at most this many are left.
    fn remove_spares(&mut self, most: usize) {
        while self.spares.len() > most
            && let Some(number) = self.spares.pop_front()
        {
            self.remove(number);
        }
    }

    /// Makes the oldest file that waits to be reused the next segment, unless one is prepared already.
    fn recycle(&mut self) {
        // If the lock is taken, a segment is being prepared.
        let Ok(mut next) = self.next.try_lock() else { return };
        if next.blank.is_none()
            && self.failed.is_none()
            && let Some(old) = self.spares.pop_front()
        {
            next.blank = Blank::recycle(&*self.disk, old, next.number, self.segment_bytes).ok();
            next.number += 1;
        }
    }
}

/// Writes the first segment of an empty log, for cells that are flushed up to these positions.
pub(crate) fn write_empty(
    disk: &dyn Disk,
    flushed: [Lsn; CELLS as usize],
    segment_bytes: u64,
) -> io::Result<()> {
    let floor = flushed.iter().copied().max().unwrap_or_default();
    let manifests = manifests(&flushed.map(|lsn| lsn.0));
    let mut blank = Blank::create(disk, 1, segment_bytes)?;
    blank.complete(segment_bytes)?;
    let length = blank.length;
    blank.begin(&Header {
        number: 1,
        previous: 0,
        previous_end: 0,
        floor,
        recycled: false,
        manifests,
        length,
    })
}

/// The cells that have been flushed at least once.
fn manifests(flushed: &[u64; CELLS as usize]) -> u16 {
    flushed.iter().enumerate().fold(0, |bits, (cell, &lsn)| bits | u16::from(lsn > 0) << cell)
}

impl NextSegment {
    /// Creates the file, unless it exists.
    fn make(&mut self, disk: &dyn Disk, length: u64) -> io::Result<()> {
        if self.blank.is_none() {
            self.number += 1;
            self.blank = Some(Blank::create(disk, self.number - 1, length)?);
        }
        Ok(())
    }
}

impl Current {
    fn new(blank: Blank) -> Current {
        Current {
            number: blank.number,
            file: blank.file.into(),
            length: blank.length,
            end: segment::HEADER_BYTES,
            synced: segment::HEADER_BYTES,
            last: [0; CELLS as usize],
        }
    }
}
