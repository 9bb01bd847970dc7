//! Writes the manifests of several cells, each after the changes to its [sum log](crate::sum_log).

use super::Done;
use crate::{
    disk::{Disk, remove_if_there},
    engine::remembered::{Draft, Remembered},
    limits::SPARE_AFTER_MANIFEST_BYTES,
    manifest, meta,
    shortage::Shortage,
    sum_log::{self, SumLogEnd},
};
use std::{io, sync::Arc};

pub(crate) struct InstallJob {
    pub(crate) manifests: Vec<NextManifest>,
    pub(crate) shortage: Arc<Shortage>,
}

/// A cell's next manifest, and what the one on disk relies on.
pub(crate) struct NextManifest {
    pub(crate) cell: u16,
    pub(crate) draft: Draft,
    pub(crate) old_slots: Arc<Remembered>,
    pub(crate) sum_log: SumLogEnd,
}

/// The result of writing manifests.
pub(crate) enum Installed {
    /// With the new end of each cell's sum log.
    Durably(Vec<SumLogEnd>),
    /// The old manifests are still in place.
    Not(io::Error),
    /// Each cell may have its old or its new manifest.
    Perhaps,
}

impl NextManifest {
    /// Does everything but replace the manifest.
    fn prepare(&self, disk: &dyn Disk) -> io::Result<SumLogEnd> {
        let mut manifest = self.draft.manifest();
        let end = self.sum_log.save(disk, self.cell, || self.old_slots.slots(), &manifest)?;
        sum_log::strip(&mut manifest);
        meta::prepare(disk, &manifest::name(self.cell), &manifest.encode())?;
        Ok(end)
    }
}

impl InstallJob {
    pub(super) fn run(self, disk: &dyn Disk) -> Done {
        Done::Install {
            cells: self.manifests.iter().map(|next| next.cell).collect(),
            result: self.install(disk),
        }
    }

    fn install(&self, disk: &dyn Disk) -> Installed {
        let names: Vec<String> = self.manifests.iter().map(|next| manifest::name(next.cell)).collect();
        let prepare = || {
            let ends: io::Result<Vec<_>> = self.manifests.iter().map(|next| next.prepare(disk)).collect();
            ends.inspect_err(|_| names.iter().for_each(|name| meta::discard_prepared(disk, name)))
        };
        let ends = match self.shortage.with_loan(disk, SPARE_AFTER_MANIFEST_BYTES, prepare) {
            Ok(ends) => ends,
            Err(error) => return Installed::Not(error),
        };
        if meta::replace_all(disk, names.iter().map(String::as_str)).is_err() {
            return Installed::Perhaps;
        }
        for (next, end) in
            self.manifests.iter().zip(&ends).filter(|(next, end)| end.frees_file_of(next.sum_log))
        {
            for path in end.unused_paths(next.cell) {
                let _garbage_until_recovery = remove_if_there(disk, &path);
            }
        }
        Installed::Durably(ends)
    }
}
