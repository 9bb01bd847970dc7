//! The folder inside the data folder in which a running server keeps a snapshot for a backup, and the rules for removing it.
//!
//! Whoever copies the folder holds a shared lock on its file `LOCK`, and the server removes the folder only under the
//! exclusive lock. The system frees the lock of a reader that dies, so no timeout is needed.

use super::{Folder, format, save_membership};
use clockwise_policy::PolicyRecord;
use clockwise_store::{Disk, SubDisk, checkpoint};
use std::{
    fs::{self, File, TryLockError},
    io,
    path::Path,
};

/// The name of the folder inside the data folder.
pub(crate) const BACKUP: &str = "backup";
const LOCK: &str = "LOCK";
/// An empty file by which a reader declares that it needs the folder only while it holds the lock.
const CLAIMED: &str = "claimed";

/// Completes the folder: adds the server's layout, identity and policy to the data that the engine has put there.
pub(crate) fn complete(folder: &Folder, policy: &PolicyRecord) -> io::Result<()> {
    let record = folder.record.as_ref().ok_or(io::ErrorKind::NotFound)?;
    let disk = SubDisk::new(&*folder.disk, BACKUP);
    disk.create(LOCK)?;
    super::policy::save(&disk, policy)?;
    save_membership(&disk, record, &folder.identity)?;
    format::mark_backup(&disk, folder.format)
}

/// Lets the server remove the folder `kept` as soon as its readers are gone. The caller must hold the shared lock.
pub fn claim(kept: &Path) -> io::Result<()> {
    File::create(kept.join(CLAIMED)).map(drop)
}

/// Whether a reader has claimed the folder in this data folder.
pub(crate) fn is_claimed(data: &Path) -> bool {
    data.join(BACKUP).join(CLAIMED).exists()
}

/// Removes the folder from the data folder at `data`, if there is one. The error has the kind `ResourceBusy` while
/// somebody copies it.
pub(crate) fn remove(disk: &dyn Disk, data: &Path) -> io::Result<()> {
    let kept = data.join(BACKUP);
    let _lock = match File::options().write(true).open(kept.join(LOCK)) {
        Ok(lock) => match lock.try_lock() {
            Ok(()) => Some(lock),
            Err(TryLockError::WouldBlock) => return Err(io::ErrorKind::ResourceBusy.into()),
            Err(TryLockError::Error(error)) => return Err(error),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    // The record `format` is removed first, so that no late reader mistakes the remaining files for a backup.
    match fs::remove_file(kept.join(format::FORMAT)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => checkpoint::remove(disk, BACKUP),
    }
}
