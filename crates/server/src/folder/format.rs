//! The record `format`: it distinguishes a data folder from other folders, and one version of the format from the next.

use super::{BootError, Problem};
use clockwise_store::{Disk, MetaError, meta, spare, table};
use std::{io, path::Path};

/// The name of the record, which is the first one that is written to a new folder.
pub(super) const FORMAT: &str = "format";

/// The version of a data folder or a backup. Each allows more contents than the one before, and none converts data.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FormatVersion(pub u8);

impl FormatVersion {
    /// Clients could still write any key.
    pub(super) const FIRST: FormatVersion = FormatVersion(1);
    /// What this build writes. Older programs refuse such a folder.
    pub const CURRENT: FormatVersion = FormatVersion(7);
}

/// The content of the record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Format {
    pub(super) version: FormatVersion,
    /// A backup has another text than a data folder, so that no server starts on it.
    pub(super) is_backup: bool,
}

impl Format {
    /// The error is the beginning of the unknown text.
    fn parse(found: &[u8]) -> Result<Format, String> {
        let versions = (FormatVersion::FIRST.0..=FormatVersion::CURRENT.0).map(FormatVersion);
        let mut all =
            versions.flat_map(|version| [false, true].map(|is_backup| Format { version, is_backup }));
        let known = all.find(|format| format.text().as_bytes() == found);
        known.ok_or_else(|| String::from_utf8_lossy(&found[..found.len().min(64)]).into_owned())
    }

    fn text(self) -> String {
        format!("clockwise {}{}", if self.is_backup { "backup " } else { "" }, self.version.0)
    }

    fn save(self, disk: &dyn Disk) -> io::Result<()> {
        meta::save(disk, FORMAT, self.text().as_bytes())
    }
}

/// The version of a data folder; `None` if the folder is new. Any other folder is refused.
pub(super) fn check(disk: &dyn Disk, path: &Path) -> Result<Option<FormatVersion>, BootError> {
    let io = |doing| move |error| Problem::Io(doing, error).at(path);
    match meta::load(disk, FORMAT) {
        Ok(Some(found)) => match Format::parse(&found) {
            Ok(Format { is_backup: true, .. }) => Err(Problem::IsBackup.at(path)),
            Ok(Format { version, .. }) => Ok(Some(version)),
            Err(found) => Err(Problem::OtherFormat(found).at(path)),
        },
        Ok(None) => match foreign(disk).map_err(io("list it"))? {
            None => Ok(None),
            Some(found) => Err(Problem::NotOurs(found).at(path)),
        },
        Err(MetaError::Damaged) => Err(Problem::Damaged(FORMAT).at(path)),
        Err(MetaError::Io(error)) => Err(io("read its format")(error)),
    }
}

/// The format of a backup or a data folder. If it is neither, the error says why.
pub(super) fn read(disk: &dyn Disk) -> Result<Format, String> {
    match meta::read(disk, FORMAT) {
        Ok(Some(found)) => Format::parse(&found)
            .map_err(|found| format!("it has the format `{found}`, which this version does not read")),
        Ok(None) if disk.list(table::DIR).is_ok() => {
            Err("it has data but no record `format`: the backup or restore that made it was interrupted"
                .to_owned())
        }
        Ok(None) => Err("it is not a data folder: it has no record `format`".to_owned()),
        Err(MetaError::Damaged) => {
            Err("its record `format` is damaged: nothing says what the rest is".to_owned())
        }
        Err(MetaError::Io(error)) => Err(super::error::unread(FORMAT, &error)),
    }
}

/// Whether the folder has data but no record `format`, as an interrupted backup or restore leaves it.
pub fn is_unfinished(path: &Path) -> bool {
    path.join(table::DIR).is_dir() && !path.join(FORMAT).exists()
}

/// Writes the record `format` of a backup. Must come after all other files.
pub(super) fn mark_backup(disk: &dyn Disk, version: FormatVersion) -> io::Result<()> {
    Format { version, is_backup: true }.save(disk)
}

/// Writes the record `format` of a data folder.
pub(super) fn mark(disk: &dyn Disk, version: FormatVersion) -> io::Result<()> {
    Format { version, is_backup: false }.save(disk)
}

/// Whether the folder holds only files that a new folder may have.
pub(super) fn is_empty(disk: &dyn Disk) -> io::Result<bool> {
    Ok(foreign(disk)?.is_none())
}

/// The name of a file that does not belong to a new folder: it was left neither by a start that was interrupted before
/// the identity was written, nor by the system that created the volume.
fn foreign(disk: &dyn Disk) -> io::Result<Option<String>> {
    let own = |name: &str| {
        name == "LOCK" || name == spare::NAME || name.starts_with("format") || name == "identity.tmp"
    };
    let others = disk.list("")?.into_iter().filter(|name| !own(name) && !is_system_file(name));
    for name in others {
        if !MAY_BE_EMPTY.contains(&name.as_str()) {
            return Ok(Some(name));
        }
        match disk.list(&name) {
            // A folder that this user may not read holds no data of this server.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            Err(_) => return Ok(Some(name)),
            Ok(inside) => {
                if let Some(first) = inside.first() {
                    return Ok(Some(format!("{name}/{first}")));
                }
            }
        }
    }
    Ok(None)
}

/// Folders that new volumes of ext4 and Kubernetes contain. If one has something in it, the volume is not new:
/// `lost+found` holds what a repair of the file system has found, perhaps a data folder.
const MAY_BE_EMPTY: [&str; 2] = ["lost+found", "..data"];

/// Whether storage systems or desktops create files of this name on their own.
fn is_system_file(name: &str) -> bool {
    const WHOLE: [&str; 12] = [
        ".snapshot",
        ".snapshots",
        ".zfs",
        ".DS_Store",
        ".Trashes",
        ".fseventsd",
        ".Spotlight-V100",
        ".TemporaryItems",
        "System Volume Information",
        "aquota.user",
        "aquota.group",
        ".gitkeep",
    ];
    WHOLE.contains(&name) || name.starts_with(".Trash-") || name.starts_with(".nfs")
}
