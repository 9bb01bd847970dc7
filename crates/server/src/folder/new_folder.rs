//! Makes a backup or a restored data folder from a copy.
//!
//! What is written is read again and compared with its source. The record `format` is written last, so that an unfinished
//! folder counts neither as a backup nor as a data folder. A folder that is dropped unfinished is removed.

use super::{
    BootError, Copied, IDENTITY, LAYOUT, LAYOUT_RECORDS, Problem,
    backup::is_complete,
    contents::{CONTENTS, DataSummary, ENGINE_FOLDERS},
    format, layout_record, now,
    policy::{self, POLICY},
    save_membership,
};
use bytes::Bytes;
use clockwise_core::{
    membership::{identity::Identity, layout_log::LayoutRecord},
    records::version::{SlotMeta, SlotState},
    records::{slot::Slot, storage::Storage},
};
use clockwise_store::{Disk, Options, RealDisk, check::CheckReport, checkpoint, meta, open, vacant};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A folder that was empty, and is locked until it is finished.
pub struct NewFolder {
    path: PathBuf,
    disk: Arc<dyn Disk>,
    existed: bool,
    finished: bool,
    contents: DataSummary,
}

impl NewFolder {
    /// Creates and locks the folder, which must be missing or empty.
    pub fn create(path: &Path) -> Result<NewFolder, BootError> {
        let (existed, path) = (path.exists(), path.to_path_buf());
        let disk = match RealDisk::open(&path) {
            Ok(disk) if matches!(format::check(&disk, &path), Ok(None)) => Arc::new(disk),
            Err(error) if error.kind() != io::ErrorKind::ResourceBusy => {
                return Err(Problem::Unwritten("create it", error).at(&path));
            }
            _ => return Err(Problem::Taken.at(&path)),
        };
        Ok(NewFolder { path, disk, existed, finished: false, contents: DataSummary::default() })
    }

    /// The path of the folder.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Copies the files of the storage engine. Returns the number of bytes.
    pub fn fill(&mut self, from: &Copied) -> Result<u64, BootError> {
        let source_data = DataSummary::of_engine(&from.disk).map_err(self.failed("read its source"))?;
        let bytes = checkpoint::copy(&from.disk, &*self.disk).map_err(self.failed("copy the data"))?;
        self.contents = DataSummary::of_engine(&*self.disk).map_err(self.failed("read the data again"))?;
        match source_data.differences(&self.contents).first() {
            None => Ok(bytes),
            Some((path, how)) => {
                Err(self.failed("copy the data")(io::Error::other(format!("{path}: {how}"))))
            }
        }
    }

    /// Finishes the folder as a backup. The report names the damage that the server's data had already.
    pub fn into_backup(mut self, from: &Copied) -> Result<CheckReport, BootError> {
        let report = clockwise_store::check::check(&*self.disk).map_err(self.failed("check it"))?;
        self.save(from, &from.record, &from.identity)?;
        let mut contents = std::mem::take(&mut self.contents);
        let policy = from.policy.encode().map(|_| POLICY);
        for name in [&layout_record(from.record.epoch()), LAYOUT, IDENTITY].into_iter().chain(policy) {
            contents.add(&*self.disk, name).map_err(self.failed("read its records again"))?;
        }
        meta::save(&*self.disk, CONTENTS, &contents.encode()).map_err(self.failed("list its files"))?;
        format::mark_backup(&*self.disk, from.format).map_err(self.failed("mark it"))?;
        self.finished = true;
        Ok(report)
    }

    /// The slots that are not complete, once the commit log is replayed.
    pub fn incomplete(&self) -> Result<BTreeSet<Slot>, BootError> {
        let lines = self.slot_metas()?.into_iter();
        Ok(lines.filter(|(_, lines)| !is_complete(Some(lines.clone()))).map(|(slot, _)| slot).collect())
    }

    /// Finishes the folder as the data folder of the copied member in another cluster, whose first record is `record`. The slots
    /// in `states` begin in these states.
    pub fn into_restored(
        mut self,
        from: &Copied,
        record: &LayoutRecord,
        states: &[(Slot, SlotState)],
    ) -> Result<(), BootError> {
        if !states.is_empty() {
            let stored = self.slot_metas()?;
            let lines = states.iter().map(|&(slot, state)| {
                let lines = stored.get(&slot).and_then(|lines| SlotMeta::decode(lines.clone()).ok());
                let mut encoded = Vec::new();
                SlotMeta { state, ..lines.unwrap_or_default() }.encode(&mut encoded);
                (slot, encoded)
            });
            vacant(Arc::clone(&self.disk), Options::default(), lines)
                .map_err(|error| self.failed("mark the slots that it lacks")(other(error)))?;
        }
        let member = record.member(from.member().number).expect("the caller made the layout for this copy");
        self.save(from, record, &from.identity.restore(member.node, record.epoch(), now()))?;
        // No older server is a member of the new cluster, and a minority of the copies must be able to start.
        format::mark(&*self.disk, format::FormatVersion::CURRENT).map_err(self.failed("mark it"))?;
        self.finished = true;
        Ok(())
    }

    fn slot_metas(&self) -> Result<BTreeMap<Slot, Bytes>, BootError> {
        let failed = |error| self.failed("read the states of its slots")(error);
        let opened =
            open(Arc::clone(&self.disk), Options::default()).map_err(|error| failed(other(error)))?;
        let engine = |slot: Slot| &opened.engines[usize::from(slot.cell()) % opened.engines.len()];
        let lines = Slot::all().filter_map(|slot| Some((slot, engine(slot).slot_meta(slot)?))).collect();
        opened.log.close().map_err(|error| failed(other(error)))?;
        Ok(lines)
    }

    fn save(&self, from: &Copied, record: &LayoutRecord, identity: &Identity) -> Result<(), BootError> {
        policy::save(&*self.disk, &from.policy).map_err(self.failed("write its users and settings"))?;
        save_membership(&*self.disk, record, identity).map_err(self.failed("write its records"))
    }

    fn failed(&self, doing: &'static str) -> impl FnOnce(io::Error) -> BootError + use<> {
        let path = self.path.clone();
        move |error| Problem::Unwritten(doing, error).at(&path)
    }
}

fn other(error: impl ToString) -> io::Error {
    io::Error::other(error.to_string())
}

impl Drop for NewFolder {
    /// Errors are ignored: whatever remains has no record `format`, and the error that led here is the one to report.
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let written = |name: &&String| {
            let name = name.trim_end_matches(".tmp");
            [format::FORMAT, IDENTITY, LAYOUT, POLICY, CONTENTS].contains(&name)
                || name.starts_with(LAYOUT_RECORDS)
        };
        for name in self.disk.list("").unwrap_or_default().iter().filter(written) {
            let _ = self.disk.remove(name);
        }
        for dir in ENGINE_FOLDERS {
            let _ = fs::remove_dir_all(self.path.join(dir));
        }
        if !self.existed {
            let _ = self.disk.remove("LOCK");
            let _ = fs::remove_dir(&self.path);
        }
    }
}
