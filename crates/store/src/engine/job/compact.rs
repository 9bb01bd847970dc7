//! Merges neighbouring tables of a key range into one run. For each key the newest entry stays. Entries of dropped slots are left out, and so are
//! [deletion markers](super::markers) that hide nothing in older tables. The inputs stay as they are until the manifest has
//! changed.
//!
//! A merge runs in slices, each of which is a job of a few milliseconds. So whoever runs the jobs decides how much CPU
//! time merges get, and what runs in between.

use super::{Done, Markers, Output, Pacer};
use crate::{
    disk::Disk,
    drops::Drops,
    limits::SLICE_BYTES,
    table::{self, Builder, BuilderOptions, KeyRef, LsnSpan, Merge, MergeError, Merged, Stream, Table},
};
use bytes::Bytes;
use clockwise_core::records::{slot::Slot, storage::CompactionFilter};
use std::{io, sync::Arc};

/// What a merge must do.
pub(crate) struct CompactPlan {
    pub(crate) output: Output,
    /// The tables to merge, newest first.
    pub(crate) inputs: Vec<Arc<Table>>,
    /// About how many keys the merged table will have.
    pub(crate) keys: u64,
    /// Durable drops of slots. Entries that they hide are left out, and blocks with no other entries are not even read.
    pub(crate) drops: Drops,
    /// The records that these filters select are dropped too.
    pub(crate) filters: Vec<(Slot, CompactionFilter)>,
    /// Everything in the inputs is dropped, so none of them has to be read.
    pub(crate) nothing_left: bool,
    pub(crate) builder: BuilderOptions,
    /// The memory that is reserved for the filters.
    pub(crate) promised_bytes: usize,
}

impl CompactPlan {
    /// Whether a new table may have far fewer keys than were planned. Only the keys of the whole cell are counted.
    fn overestimates_keys(&self) -> bool {
        !self.output.cuts.is_empty() || !self.filters.is_empty()
    }

    #[inline]
    fn filters_out(&self, key: KeyRef<'_>, record: &[u8]) -> bool {
        self.filters.iter().any(|(slot, filter)| *slot == key.slot && filter(key.key, record))
    }
}

/// The merged tables. The error says which input could not be read; it is `None` if the
/// table could not be written.
pub(crate) type CompactResult = Result<Vec<Arc<Table>>, Option<MergeError>>;

/// A merge between two slices.
pub(crate) struct CompactJob {
    plan: CompactPlan,
    merge: Option<Merge<Stream>>,
    written: Written,
    /// Writers are being slowed down until merges have caught up.
    pub(crate) urgent: bool,
}

/// What a merge has written so far.
struct Written {
    markers: Markers,
    tables: Vec<Arc<Table>>,
    /// The table that is not complete, with the cut at which it ends.
    open: Option<(Builder, Option<Bytes>)>,
}

impl Written {
    /// Completes the open table, and begins the one for a stored key.
    #[cold]
    fn begin(&mut self, disk: &dyn Disk, plan: &CompactPlan, key: &[u8]) -> io::Result<&mut Builder> {
        self.complete(plan)?;
        let (number, end) = plan.output.part_of(key);
        let keys = if plan.overestimates_keys() { plan.keys.next_multiple_of(2_048) } else { plan.keys };
        Ok(&mut self.open.insert((Builder::new(disk, plan.output.cell, number, keys, plan.builder)?, end)).0)
    }

    fn complete(&mut self, plan: &CompactPlan) -> io::Result<()> {
        let Some((mut builder, _)) = self.open.take() else { return Ok(()) };
        if plan.overestimates_keys() {
            builder.fit_filter();
        }
        let span = plan.inputs.iter().map(|table| table.span()).reduce(LsnSpan::join);
        let mut table = builder.finish(span.unwrap_or_default())?;
        table.markers = self.markers.take_facts();
        self.tables.push(Arc::new(table));
        Ok(())
    }
}

/// The result of a merge.
pub(crate) struct CompactDone {
    pub(crate) plan: CompactPlan,
    pub(crate) result: CompactResult,
}

impl CompactJob {
    pub(crate) fn new(plan: CompactPlan, markers: Markers) -> CompactJob {
        CompactJob {
            plan,
            merge: None,
            written: Written { markers, tables: Vec::new(), open: None },
            urgent: false,
        }
    }

    pub(super) fn run(mut self, disk: &dyn Disk, pacer: &mut Pacer<'_>) -> Done {
        let result = match self.slice(disk, pacer) {
            Ok(false) => return Done::Compacting(Box::new(self)),
            Ok(true) => self.finish(disk).or(Err(None)),
            Err(stopped) => Err(stopped),
        };
        if result.is_err() {
            self.plan.output.discard(disk);
        }
        Done::Compact(CompactDone { plan: self.plan, result })
    }

    /// Runs one slice. True if the merge is complete.
    fn slice(&mut self, disk: &dyn Disk, pacer: &mut Pacer<'_>) -> Result<bool, Option<MergeError>> {
        if self.plan.nothing_left {
            return Ok(true);
        }
        let plan = &self.plan;
        let streams = plan.inputs.iter().map(|table| table.stream_past(&plan.drops, None, None));
        let merge = self.merge.get_or_insert_with(|| Merge::new(streams));
        let mut done = 0;
        while done < SLICE_BYTES.get() {
            let Some(Merged { input, key: stored, record }) = merge.next_entry()? else { return Ok(true) };
            let Some(key) = KeyRef::parse(stored) else { continue };
            // A drop that hides the newest entry of a key hides the older ones too.
            if plan.drops.hides(key.slot, plan.inputs[input].info().newest) {
                done += stored.len();
                pacer.add(stored.len());
                continue;
            }
            let bytes = stored.len() + record.map_or(0, <[u8]>::len);
            done += bytes;
            pacer.add(bytes);
            let record = record.filter(|record| !plan.filters_out(key, record));
            if record.is_some() || self.written.markers.is_needed(key) {
                let builder = match &mut self.written.open {
                    Some((builder, end)) if end.as_ref().is_none_or(|end| *stored < end[..]) => builder,
                    _ => self.written.begin(disk, plan, stored).or(Err(None))?,
                };
                builder.add(stored, record).or(Err(None))?;
                self.written.markers.add(key, record);
            }
        }
        Ok(false)
    }

    fn finish(&mut self, disk: &dyn Disk) -> io::Result<Vec<Arc<Table>>> {
        self.written.complete(&self.plan)?;
        if !self.written.tables.is_empty() {
            disk.sync_dir(table::DIR)?;
        }
        Ok(std::mem::take(&mut self.written.tables))
    }
}
