//! Links a shard's tables into the folder of a checkpoint and writes the manifests beside them.

use crate::{
    checkpoint::Part,
    disk::{Disk, SubDisk},
    engine::{Draft, replaced::PinnedTables},
    manifest, meta, table,
};
use std::io;

/// The manifest of a cell as the checkpoint needs it.
pub(crate) struct Noted {
    pub(crate) cell: u16,
    pub(crate) manifest: Draft,
    /// Other cells may have to merge before they can flush.
    pub(crate) _pin: PinnedTables,
}

pub(crate) struct CheckpointJob {
    pub(crate) dir: String,
    pub(crate) cells: Vec<Noted>,
}

impl CheckpointJob {
    pub(super) fn run(self, disk: &dyn Disk) -> io::Result<Part> {
        disk.create_dir(&self.dir)?;
        let folder = SubDisk::new(disk, &self.dir);
        let is_used = |cell: &Noted| !matches!(meta::load(&folder, &manifest::name(cell.cell)), Ok(None));
        if self.cells.iter().any(is_used) {
            // An earlier checkpoint has used the folder. Its tables may have other names, and would stay among the new
            // ones.
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        folder.create_dir(table::DIR)?;
        let mut part = Part::default();
        for cell in &self.cells {
            for table in &cell.manifest.tables {
                if !table.is_broken() {
                    disk.link(table.path(), &folder.outside(table.path()))?;
                    part.bytes += table.info().file_bytes;
                }
            }
            if cell.manifest.flushed.0 > 0 {
                meta::save(&folder, &manifest::name(cell.cell), &cell.manifest.manifest().encode())?;
            }
            part.flushed.push((cell.cell, cell.manifest.flushed));
        }
        folder.sync_dir(table::DIR)?;
        folder.sync_dir("")?;
        Ok(part)
    }
}
