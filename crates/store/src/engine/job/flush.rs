//! Writes closed memtables of several cells, each to its own tables. When the job is done, the files and their names are
//! durable, but no manifest lists them yet. A job takes the memtables that were closed while the job before it ran. So
//! the busier an engine is, the fewer syncs its flushes cost.

use super::{Done, Markers, Output, Pacer};
use crate::{
    disk::Disk,
    engine::cell::Frozen,
    limits::SPARE_AFTER_FLUSH_BYTES,
    shortage::Shortage,
    table::{self, Builder, BuilderOptions, LsnSpan, Table},
};
use std::{io, sync::Arc};

pub(crate) struct FlushJob {
    pub(crate) memtables: Vec<Flushing>,
    pub(crate) builder: BuilderOptions,
    pub(crate) shortage: Arc<Shortage>,
    /// Writers are being slowed down until flushes have caught up.
    pub(crate) urgent: bool,
}

/// The memtable of a cell, and the tables that it becomes.
pub(crate) struct Flushing {
    pub(crate) output: Output,
    pub(crate) frozen: Arc<Frozen>,
    pub(crate) markers: Markers,
}

/// The result for one memtable: its tables.
pub(crate) struct FlushDone {
    pub(crate) cell: u16,
    pub(crate) frozen: Arc<Frozen>,
    pub(crate) result: io::Result<Vec<Arc<Table>>>,
}

impl FlushJob {
    pub(super) fn run(self, disk: &dyn Disk, pacer: &mut Pacer<'_>) -> Done {
        let mut done: Vec<FlushDone> = Vec::with_capacity(self.memtables.len());
        for Flushing { output, frozen, mut markers } in self.memtables {
            let mut write = || {
                build(disk, &output, &frozen, &mut markers, self.builder, pacer)
                    .inspect_err(|_| output.discard(disk))
            };
            let result = match self.shortage.is_blocking(output.cell) {
                true => self.shortage.with_loan(disk, SPARE_AFTER_FLUSH_BYTES, write),
                false => write(),
            };
            done.push(FlushDone { cell: output.cell, frozen, result });
        }
        if done.iter().any(|one| one.result.as_ref().is_ok_and(|tables| !tables.is_empty()))
            && let Err(error) = disk.sync_dir(table::DIR)
        {
            let kind = error.kind();
            done.iter_mut().for_each(|one| one.result = Err(kind.into()));
        }
        Done::Flush(done)
    }
}

fn build(
    disk: &dyn Disk,
    output: &Output,
    frozen: &Frozen,
    markers: &mut Markers,
    options: BuilderOptions,
    pacer: &mut Pacer<'_>,
) -> io::Result<Vec<Arc<Table>>> {
    let memtable = &frozen.memtable;
    // Each filter needs the number of its keys in advance.
    let mut counts = vec![0; output.cuts.len() + 1];
    match output.cuts.is_empty() {
        true => counts[0] = memtable.len(),
        false => memtable.iter().for_each(|entry| {
            counts[output.cuts.partition_point(|cut| entry.key().cmp_stored(cut).is_ge())] += 1;
        }),
    }
    let (mut entries, mut key, mut tables) = (memtable.sorted(), Vec::new(), Vec::new());
    for (number, count) in (output.number..).zip(counts).filter(|(_, count)| *count > 0) {
        let (mut open, mut oldest) = (None, memtable.last());
        for entry in entries.by_ref().take(count) {
            pacer.add(entry.key().key.len() + entry.record().map_or(0, <[u8]>::len));
            if entry.record().is_none() && !markers.is_needed(entry.key()) {
                continue;
            }
            markers.add(entry.key(), entry.record());
            let builder = match &mut open {
                Some(builder) => builder,
                None => open.insert(Builder::new(disk, output.cell, number, count as u64, options)?),
            };
            key.clear();
            entry.key().store(&mut key);
            builder.add(&key, entry.record())?;
            oldest = oldest.min(entry.lsn());
        }
        let Some(builder) = open else { continue };
        let mut table = builder.finish(LsnSpan { oldest, newest: memtable.last() })?;
        table.markers = markers.take_facts();
        tables.push(Arc::new(table));
    }
    assert!(entries.next().is_none(), "every entry was counted");
    Ok(tables)
}
