//! Writes closed memtables of several cells, each to its own table. When the job is done, the files and their names are
//! durable, but no manifest lists them yet. A job takes the memtables that were closed while the job before it ran. So
//! the busier an engine is, the fewer syncs its flushes cost.

use super::{Done, Pacer};
use crate::{
    disk::{Disk, remove_if_there},
    engine::cell::Frozen,
    table::{self, Builder, BuilderOptions, LsnSpan, Table},
};
use std::{io, sync::Arc};

pub(crate) struct FlushJob {
    pub(crate) memtables: Vec<Flushing>,
    pub(crate) builder: BuilderOptions,
    /// Writers are being slowed down until flushes have caught up.
    pub(crate) urgent: bool,
}

/// The memtable of a cell, and the number of the table that it becomes.
pub(crate) struct Flushing {
    pub(crate) cell: u16,
    pub(crate) number: u64,
    pub(crate) frozen: Arc<Frozen>,
}

/// The result for one memtable: its table, or `None` if it had no entries.
pub(crate) struct FlushDone {
    pub(crate) cell: u16,
    pub(crate) frozen: Arc<Frozen>,
    pub(crate) result: io::Result<Option<Arc<Table>>>,
}

impl FlushJob {
    pub(super) fn run(self, disk: &dyn Disk, pacer: &mut Pacer<'_>) -> Done {
        let mut done: Vec<FlushDone> = Vec::with_capacity(self.memtables.len());
        for Flushing { cell, number, frozen } in self.memtables {
            let result = build(disk, cell, number, &frozen, self.builder, pacer);
            if result.is_err() {
                // If this fails, recovery removes the file, because no manifest lists it.
                let _garbage_until_recovery = remove_if_there(disk, &table::path(cell, number));
            }
            done.push(FlushDone { cell, frozen, result });
        }
        if done.iter().any(|one| matches!(one.result, Ok(Some(_))))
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
    cell: u16,
    number: u64,
    frozen: &Frozen,
    options: BuilderOptions,
    pacer: &mut Pacer<'_>,
) -> io::Result<Option<Arc<Table>>> {
    let memtable = &frozen.memtable;
    if memtable.len() == 0 {
        return Ok(None);
    }
    let mut builder = Builder::new(disk, cell, number, memtable.len() as u64, options)?;
    let mut key = Vec::new();
    let mut oldest = memtable.last();
    for entry in memtable.sorted() {
        key.clear();
        entry.key().store(&mut key);
        builder.add(&key, entry.record())?;
        pacer.add(key.len() + entry.record().map_or(0, <[u8]>::len));
        oldest = oldest.min(entry.lsn());
    }
    let table = builder.finish(LsnSpan { oldest, newest: memtable.last() })?;
    Ok(Some(Arc::new(table)))
}
