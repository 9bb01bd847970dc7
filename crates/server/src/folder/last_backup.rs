//! When the last restorable backup of the cluster was made: the modification time of an empty file in the data folder. Only
//! `clockwise backup` knows that a backup is whole, so that command writes the file or sends `CW.BACKUP DONE`. The server
//! reads the time for a metric and its status.

use std::{
    fs::{self, File},
    io,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

const NAME: &str = "last-backup";

/// Notes in a data folder that a backup has the data of this time.
pub fn note(data: &Path, made: SystemTime) -> io::Result<()> {
    // Another user may have made the last backup, and own the file.
    match fs::remove_file(data.join(NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::create_new(data.join(NAME))?.set_modified(made),
    }
}

/// The time of the last backup, since 1970. `None` if no backup is noted.
pub fn time(data: &Path) -> Option<Duration> {
    fs::metadata(data.join(NAME)).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()
}
