//! Creates an empty folder in place of a lost one. Its server goes on as the same member with a new node id and a new
//! incarnation, and rebuilds its slots from the others.
//!
//! A folder that a server created by itself and that never had a layout has never held data, so it counts as empty.

use super::{
    ADDRESSES, BootError, IDENTITY, KnownAddresses, LAYOUT, OUTLIVED, Problem, format, layout_record, load,
    lock, now, policy,
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::{identity::Identity, layout_log::LayoutRecord},
    repair::rebuild,
};
use clockwise_policy::PolicyRecord;
use clockwise_store::{Disk, OpenError, Options, meta, vacant};
use std::{io, path::Path, sync::Arc};

/// Whether [`rejoin`] can create the folder.
pub fn may_rejoin(path: &Path) -> Result<(), BootError> {
    open(path).map(|_| ())
}

/// Opens the folder, which must be empty or that of a server that never belonged to a cluster. The flag is true in the
/// second case.
fn open(path: &Path) -> Result<(Arc<dyn Disk>, bool), BootError> {
    let disk: Arc<dyn Disk> = lock(path)?;
    let is_new = format::check(&*disk, path)?.is_none();
    if !is_new && !never_served(&*disk, path)? {
        return Err(Problem::NotEmpty.at(path));
    }
    Ok((disk, !is_new))
}

/// Creates the folder for the member as the record names it. `met` is the highest start count of this member that is
/// known to a majority of the others. `addresses` are those of the other members.
///
/// The identity is written last. An incomplete folder has none, so no server starts on it.
pub fn rejoin(
    path: &Path,
    record: &LayoutRecord,
    member: MemberNumber,
    met: u32,
    addresses: &KnownAddresses,
) -> Result<(), BootError> {
    let io = |doing| move |error| Problem::Io(doing, error).at(path);
    let (disk, was_started) = open(path)?;
    if was_started {
        // Without an identity no server starts on the folder until it is complete.
        disk.remove(IDENTITY).and_then(|()| disk.sync_dir("")).map_err(io("remove its identity"))?;
    }
    let node = record.member(member).expect("the caller found the member in this layout").node;
    format::mark(&*disk, format::FormatVersion::CURRENT).map_err(io("mark it"))?;
    vacant(Arc::clone(&disk), Options::default(), rebuild::vacant(record, member)).map_err(|error| {
        let error = match error {
            OpenError::Io(error) => error,
            other => io::Error::other(other.to_string()),
        };
        io("write the states of its slots")(error)
    })?;
    meta::save(&*disk, ADDRESSES, &addresses.encode()).map_err(io("write where the others are"))?;
    policy::save(&*disk, &PolicyRecord::Awaited).map_err(io("note that it lacks the users"))?;
    let name = layout_record(record.epoch());
    meta::save(&*disk, &name, &record.encode()).map_err(io("write the layout"))?;
    meta::save(&*disk, LAYOUT, &record.layout().encode()).map_err(io("write the layout"))?;
    let identity = Identity::rejoin(node, met, record.epoch(), now());
    meta::save(&*disk, IDENTITY, &identity.encode()).map_err(io("write its identity"))
}

/// Whether the folder is that of a server that never belonged to a cluster.
fn never_served(disk: &dyn Disk, path: &Path) -> Result<bool, BootError> {
    let Some(identity) = load(disk, path, IDENTITY)? else { return Ok(false) };
    let identity = Identity::decode(identity).map_err(|_| Problem::Damaged(IDENTITY).at(path))?;
    Ok(identity.epoch.0 == 0 && load(disk, path, LAYOUT)?.is_none() && load(disk, path, OUTLIVED)?.is_none())
}
