//! Merges neighbouring tables of a cell into one. For each key the newest entry stays. Entries of dropped slots are left out, and so are
//! deletion markers if there is no older table with entries that they could hide. The inputs stay as they are until the manifest has
//! changed.
//!
//! A merge runs in slices, each of which is a job of a few milliseconds. So whoever runs the jobs decides how much CPU
//! time merges get, and what runs in between.

use super::{Done, Pacer};
use crate::{
    disk::{Disk, remove_if_there},
    drops::Drops,
    limits::SLICE_BYTES,
    table::{self, Builder, BuilderOptions, KeyRef, LsnSpan, Merge, MergeError, Merged, Stream, Table},
};
use std::{io, sync::Arc};

/// What a merge must do.
pub(crate) struct CompactPlan {
    pub(crate) cell: u16,
    pub(crate) number: u64,
    /// The tables to merge, newest first.
    pub(crate) inputs: Vec<Arc<Table>>,
    /// About how many keys the merged table will have.
    pub(crate) keys: u64,
    /// Whether the oldest table of the cell is among the inputs.
    pub(crate) bottom: bool,
    /// Durable drops of slots. Entries that they hide are left out, and blocks with no other entries are not even read.
    pub(crate) drops: Drops,
    /// Everything in the inputs is dropped, so none of them has to be read.
    pub(crate) nothing_left: bool,
    pub(crate) builder: BuilderOptions,
}

/// The merged table (`None` if nothing is left). The error says which input could not be read; it is `None` if the
/// table could not be written.
pub(crate) type CompactResult = Result<Option<Arc<Table>>, Option<MergeError>>;

/// A merge between two slices.
pub(crate) struct CompactJob {
    plan: CompactPlan,
    begun: Option<(Merge<Stream>, Builder)>,
    /// Writers are being slowed down until merges have caught up.
    pub(crate) urgent: bool,
}

/// The result of a merge.
pub(crate) struct CompactDone {
    pub(crate) cell: u16,
    /// Newest first.
    pub(crate) inputs: Vec<Arc<Table>>,
    /// The drops that the merge has applied.
    pub(crate) drops: Drops,
    pub(crate) result: CompactResult,
}

/// What stopped a merge.
enum Stopped {
    Reading(MergeError),
    Writing,
}

impl From<MergeError> for Stopped {
    fn from(error: MergeError) -> Stopped {
        Stopped::Reading(error)
    }
}

impl From<io::Error> for Stopped {
    fn from(_: io::Error) -> Stopped {
        Stopped::Writing
    }
}

impl CompactJob {
    pub(crate) fn new(plan: CompactPlan) -> CompactJob {
        CompactJob { plan, begun: None, urgent: false }
    }

    pub(super) fn run(mut self, disk: &dyn Disk, pacer: &mut Pacer<'_>) -> Done {
        let result: CompactResult = match self.slice(disk, pacer) {
            Ok(false) => return Done::Compacting(Box::new(self)),
            Ok(true) => self.finish(disk),
            Err(stopped) => Err(stopped),
        }
        .map_err(|stopped| match stopped {
            Stopped::Reading(error) => Some(error),
            Stopped::Writing => None,
        });
        let CompactPlan { cell, number, inputs, drops, .. } = self.plan;
        if !matches!(result, Ok(Some(_))) {
            // If this fails, recovery removes the file, because no manifest lists it.
            let _garbage_until_recovery = remove_if_there(disk, &table::path(cell, number));
        }
        Done::Compact(CompactDone { cell, inputs, drops, result })
    }

    /// Runs one slice. True if the merge is complete.
    fn slice(&mut self, disk: &dyn Disk, pacer: &mut Pacer<'_>) -> Result<bool, Stopped> {
        if self.plan.nothing_left {
            return Ok(true);
        }
        let plan = &self.plan;
        if self.begun.is_none() {
            let builder = Builder::new(disk, plan.cell, plan.number, plan.keys, plan.builder)?;
            let streams = plan.inputs.iter().map(|table| table.stream_past(&plan.drops, None, None));
            self.begun = Some((Merge::new(streams), builder));
        }
        let Some((merge, builder)) = &mut self.begun else { return Ok(true) };
        let mut done = 0;
        while done < SLICE_BYTES {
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
            if record.is_some() || !plan.bottom {
                builder.add(stored, record)?;
            }
        }
        Ok(false)
    }

    fn finish(&mut self, disk: &dyn Disk) -> Result<Option<Arc<Table>>, Stopped> {
        let Some((_, builder)) = self.begun.take().filter(|(_, builder)| !builder.is_empty()) else {
            return Ok(None);
        };
        let span = self.plan.inputs.iter().map(|table| table.span()).reduce(LsnSpan::join);
        let table = builder.finish(span.unwrap_or_default())?;
        disk.sync_dir(table::DIR)?;
        Ok(Some(Arc::new(table)))
    }
}
