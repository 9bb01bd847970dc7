//! Backups: the records that identify the server in one, and data folders that are made from copies.

use super::{BootError, Folder, IDENTITY, LAYOUT, format, layout_record, now};
use clockwise_core::{chain::LayoutRecord, identity::Identity, layout::Layout};
use clockwise_store::{Disk, RealDisk, SubDisk, checkpoint, meta};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Completes a backup: adds the server's layout and identity to the data that the engine has copied into `dir`, a
/// folder inside the data folder.
pub(crate) fn save_backup(folder: &Folder, dir: &str) -> io::Result<()> {
    let layout = folder.record.as_ref().map(|record| record.layout()).ok_or(io::ErrorKind::NotFound)?;
    let disk = SubDisk::new(&*folder.disk, dir);
    meta::save(&disk, LAYOUT, &layout.encode())?;
    meta::save(&disk, IDENTITY, &folder.identity.encode())?;
    format::mark_backup(&disk)
}

/// A copy of a server's data: a backup, or the data folder of a server that is not running.
pub(crate) struct Copied {
    path: PathBuf,
    disk: RealDisk,
    identity: Identity,
    /// The newest layout that the server had installed.
    pub(crate) layout: Layout,
}

impl Copied {
    /// Opens a copy and reads its identity and layout.
    pub(crate) fn open(path: &Path) -> Result<Copied, BootError> {
        let not_a_copy = |why| BootError::NotACopy { path: path.to_path_buf(), why };
        let disk = RealDisk::open_to_read(path).map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => {
                not_a_copy("a server runs on it: `clockwise backup` copies it".to_owned())
            }
            _ => BootError::Io { path: path.to_path_buf(), doing: "open it", error },
        })?;
        format::is_copy(&disk).map_err(not_a_copy)?;
        let record = |name| match meta::read(&disk, name) {
            Ok(Some(bytes)) => Ok(bytes),
            Ok(None) if name == LAYOUT => Err(not_a_copy("its server belonged to no cluster".to_owned())),
            _ => Err(not_a_copy(format!("its record `{name}` is damaged or missing"))),
        };
        let damaged = |name| not_a_copy(format!("its record `{name}` is damaged"));
        let identity = Identity::decode(record(IDENTITY)?).map_err(|_| damaged(IDENTITY))?;
        let layout = Layout::decode(record(LAYOUT)?).map_err(|_| damaged(LAYOUT))?;
        if layout.by_node(identity.node).is_none() {
            return Err(not_a_copy("its server is still joining its cluster, or has left it".to_owned()));
        }
        Ok(Copied { path: path.to_path_buf(), disk, identity, layout })
    }

    /// The member that was copied, as its layout describes it.
    pub(crate) fn member(&self) -> &clockwise_core::layout::Member {
        self.layout.by_node(self.identity.node).expect("looked at when it was opened")
    }

    /// Where it is.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes a backup into a new folder. Returns the number of bytes.
    pub(crate) fn back_up(&self, to: &Path) -> Result<u64, BootError> {
        self.write(to, &self.layout, &self.identity, format::mark_backup)
    }

    /// Makes a data folder from the copy, for the member with the same number in this layout of another cluster.
    pub(crate) fn restore(&self, to: &Path, layout: &Layout) -> Result<u64, BootError> {
        let member = layout.member(self.member().number).expect("the caller made the layout of this one");
        let identity = self.identity.restore(member.node, layout.epoch(), now());
        self.write(to, layout, &identity, format::mark)
    }

    /// Writes the mark last, so that an incomplete folder counts neither as a backup nor as a data folder.
    fn write(
        &self,
        to: &Path,
        layout: &Layout,
        identity: &Identity,
        mark: fn(&dyn Disk) -> io::Result<()>,
    ) -> Result<u64, BootError> {
        let io = |doing| move |error| BootError::Io { path: to.to_path_buf(), doing, error };
        let disk = RealDisk::open(to).map_err(|error| match error.kind() {
            io::ErrorKind::ResourceBusy => BootError::InUse { path: to.to_path_buf() },
            _ => io("open it")(error),
        })?;
        if !matches!(format::check(&disk, to), Ok(true)) {
            return Err(BootError::Taken { path: to.to_path_buf() });
        }
        let bytes = checkpoint::copy(&self.disk, &disk).map_err(io("copy the data"))?;
        // For a restored cluster this layout is the first one.
        let record = LayoutRecord::first(Arc::new(layout.clone()));
        meta::save(&disk, &layout_record(record.epoch()), &record.encode())
            .map_err(io("write the layout"))?;
        meta::save(&disk, LAYOUT, &layout.encode()).map_err(io("write the layout"))?;
        meta::save(&disk, IDENTITY, &identity.encode()).map_err(io("write its identity"))?;
        mark(&disk).map_err(io("mark it"))?;
        Ok(bytes)
    }
}
