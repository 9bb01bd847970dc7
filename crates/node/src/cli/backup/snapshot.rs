//! Opens and locks the checkpoint of a running server until it is copied. Writes no backup.

use crate::out::{self, CommandResult};
use clockwise::{
    BACKUP_MS,
    folder::{BootError, Copied, kept},
};
use clockwise_admin::{
    backup::{BackupSource, Checkpoint, RETRY, Release, checkpoint},
    hex::hex,
    view::Identified,
};
use std::{thread::sleep, time::Duration};

/// How often a snapshot is taken while the layout keeps changing.
pub(super) const BACKUP_ATTEMPTS: u32 = 10;

/// The data that a server keeps unchanged until this is dropped.
pub(super) struct Snapshot {
    pub(super) copy: Copied,
    /// Dropped after `copy`, whose lock would make the server refuse.
    _release: Release,
}

impl Snapshot {
    /// Waits for other backups of the server, and takes a snapshot that lies within one epoch. Otherwise the layout
    /// in it could name slots that its data lacks.
    pub(super) fn take(source: &BackupSource, password: Option<&str>) -> CommandResult<Snapshot> {
        // The server answers when all shards have written what was in memory.
        let mut client = source.connect(password, Duration::from_millis(2 * BACKUP_MS))?;
        let on_wait = || out::complain(&format!("{}: waiting for another backup to end", source.address));
        let mut answer = checkpoint(&mut client, on_wait)?;
        let mut release = Release(client);
        let mut attempts = 1;
        loop {
            let (before, kept) = answer;
            // A copy that is not taken must be closed before the server is asked again, or its lock is in the way.
            let why = match (open(&kept, &before), release.0.identify()?) {
                (Ok(copy), after) if before.epoch == after.epoch && copy.record.epoch().0 == after.epoch => {
                    // Without the right to write there, only the release below or the next backup frees the space.
                    let _ = kept::claim(&kept.path);
                    return Ok(Snapshot { copy, _release: release });
                }
                (Ok(_), _) => {
                    "its layout changes all the time: try again when the change is complete".to_owned()
                }
                // Another backup may have replaced the folder before it was locked. A folder on another machine stays
                // out of reach.
                (Err(why), _) if kept.path.parent().is_some_and(|data| data.read_dir().is_ok()) => why,
                (Err(why), _) => return Err(why.into()),
            };
            if attempts == BACKUP_ATTEMPTS {
                return Err(why.into());
            }
            attempts += 1;
            sleep(RETRY);
            answer = checkpoint(&mut release.0, on_wait)?;
        }
    }
}

/// Opens and locks the kept folder. On another machine the same path may lead to the data of another server.
fn open(kept: &Checkpoint, server: &Identified) -> Result<Copied, String> {
    let elsewhere = format!(
        "its data folder {} cannot be read here: run `clockwise backup` on the server's machine, as its user",
        kept.path.parent().unwrap_or(&kept.path).display()
    );
    let copy = Copied::open(&kept.path).map_err(|error| match error {
        BootError::NotACopy { why, .. } => why,
        error => format!("{elsewhere} ({error})"),
    })?;
    let same_cluster = server.cluster == Some(hex(&copy.layout().spec().cluster));
    if same_cluster && copy.member().node.to_string() == kept.node { Ok(copy) } else { Err(elsewhere) }
}
