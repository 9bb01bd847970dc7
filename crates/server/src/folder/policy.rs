//! The record with the server's copy of the policy.

use clockwise_policy::PolicyRecord;
use clockwise_store::{Disk, MetaError, meta};
use std::io;

/// The name of the record.
pub(super) const POLICY: &str = "policy";

/// Reads the record. One that cannot be read counts as damaged, never as absent.
pub(super) fn read(disk: &dyn Disk) -> PolicyRecord {
    match meta::read(disk, POLICY) {
        Ok(None) => PolicyRecord::Unedited,
        Ok(Some(bytes)) => PolicyRecord::decode(&bytes),
        Err(MetaError::Damaged | MetaError::Io(_)) => PolicyRecord::Damaged,
    }
}

/// Replaces or removes the record, durably.
pub(super) fn save(disk: &dyn Disk, record: &PolicyRecord) -> io::Result<()> {
    match record.encode() {
        Some(bytes) => meta::save(disk, POLICY, &bytes),
        None => match disk.remove(POLICY) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| disk.sync_dir("")),
        },
    }
}
