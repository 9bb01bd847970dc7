//! `CW.BACKUP`: preserves the server's data as of one instant in a folder inside the data folder, while the server
//! keeps running. `clockwise backup` copies that folder and then has it removed. The folder's tables are hard links, so
//! it takes space only for tables that are merged away meanwhile.
//!
//! A separate thread waits for the shards, and the control thread adds the server's identity and layout. There is one
//! backup at a time, and the folder is never removed while somebody copies it (`folder::kept`). A backup that was not
//! released is removed when its reader has died, by the next backup, or at the next start.

use crate::{
    folder::{
        Folder,
        kept::{self, BACKUP},
        last_backup,
    },
    limits::BACKUP_MS,
    state::Shared,
    state::queues::{Control, ReplyTo, ShardMessage},
};
use clockwise_admin::reply_error::BACKUP_UNDER_WAY;
use clockwise_store::{Disk, Options, checkpoint};
use serde_json::json;
use std::{
    io,
    sync::{Arc, mpsc},
    thread,
    time::{Duration, SystemTime},
};

/// The state of the server's backup. Belongs to the control thread.
#[derive(Debug)]
pub(super) enum Backups {
    Idle,
    /// The shards are writing their parts.
    Making,
    /// The folder waits to be copied and released.
    Kept,
}

impl Backups {
    /// Removes what an earlier process has left, unless it is still being copied.
    pub(super) fn begin(shared: &Shared, folder: &Folder) -> Backups {
        let mut backups = Backups::Kept;
        if let Err(error) = backups.remove(shared, folder)
            && error.kind() != io::ErrorKind::ResourceBusy
        {
            tracing::warn!(%error, "what an earlier backup left in the data folder cannot be removed");
        }
        backups
    }

    /// Called periodically: frees the space of a backup whose reader has died.
    pub(super) fn poll(&mut self, shared: &Shared, folder: &Folder) {
        if matches!(self, Backups::Kept)
            && kept::is_claimed(&shared.settings.data_dir)
            && self.remove(shared, folder).is_ok()
        {
            tracing::info!("nobody copies the data that was kept for a backup any more: it is removed");
        }
    }

    fn remove(&mut self, shared: &Shared, folder: &Folder) -> io::Result<()> {
        if matches!(self, Backups::Making) {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        kept::remove(&*folder.disk, &shared.settings.data_dir)?;
        *self = Backups::Idle;
        Ok(())
    }

    /// A client asks for a backup, or has copied it and releases it.
    pub(super) fn on_request(&mut self, shared: &Arc<Shared>, folder: &Folder, release: bool, to: ReplyTo) {
        if let Err(error) = self.remove(shared, folder) {
            let why = match error.kind() {
                io::ErrorKind::ResourceBusy => BACKUP_UNDER_WAY.to_owned(),
                _ => format!("the folder `{BACKUP}` in the data folder cannot be removed: {error}"),
            };
            return to.send(&shared.mailboxes, Err(why));
        }
        if release {
            return to.send(&shared.mailboxes, Ok("{}".to_owned()));
        }
        if folder.record.is_none() {
            return to.send(
                &shared.mailboxes,
                Err("this server belongs to no cluster: it has no data".to_owned()),
            );
        }
        let (for_thread, disk) = (Arc::clone(shared), Arc::clone(&folder.disk));
        let started = thread::Builder::new().name("backup".to_owned()).spawn(move || {
            let result = make(&for_thread, &*disk);
            for_thread.control.send_blocking(Control::BackupMade { result, to });
        });
        match started {
            Ok(_) => *self = Backups::Making,
            Err(error) => to.send(&shared.mailboxes, Err(format!("the backup cannot be made: {error}"))),
        }
    }

    /// Completes the backup once the shards have written their parts, and answers the client.
    pub(super) fn on_made(&mut self, shared: &Shared, folder: &Folder, result: io::Result<u64>, to: ReplyTo) {
        *self = Backups::Kept;
        let result = result.and_then(|bytes| {
            kept::complete(folder, &shared.policy.record())?;
            let path = shared.settings.data_dir.canonicalize()?.join(BACKUP);
            let member = folder.record.as_ref().and_then(|record| record.by_node(shared.node));
            tracing::info!(bytes, "the data is kept as of now, for a backup");
            Ok(json!({
                "path": path.display().to_string(),
                "member": member.map(|member| member.number.to_string()),
                "node": shared.node.to_string(),
                "bytes": bytes,
            }))
        });
        if let Err(error) = &result {
            tracing::warn!(%error, "a backup could not be made");
            // The next backup removes what is left of it.
            let _ = self.remove(shared, folder);
        }
        let text = result.map(|made| made.to_string());
        to.send(&shared.mailboxes, text.map_err(|error| format!("the backup could not be made: {error}")));
    }
}

/// `CW.BACKUP DONE`: notes the time, for the metric and the status.
pub(super) fn on_done(shared: &Shared, to: ReplyTo) {
    let noted = last_backup::note(&shared.settings.data_dir, SystemTime::now()).map(|()| "{}".to_owned());
    to.send(
        &shared.mailboxes,
        noted.map_err(|error| format!("the time of the backup cannot be noted: {error}")),
    );
}

/// Has every shard preserve its data as of now. Returns the number of bytes.
fn make(shared: &Shared, disk: &dyn Disk) -> io::Result<u64> {
    let (sender, parts) = mpsc::channel();
    shared.mailboxes.broadcast(|| ShardMessage::Checkpoint(sender.clone()));
    drop(sender);
    // Wait for all shards, even if one has failed: a late shard would write into the folder of the next backup.
    let part = |_| parts.recv_timeout(Duration::from_millis(BACKUP_MS)).map_err(|_| too_late());
    let parts = (0..shared.shards).map(part).collect::<io::Result<Vec<_>>>()?;
    let parts = parts.into_iter().collect::<io::Result<Vec<_>>>()?;
    checkpoint::seal(disk, BACKUP, &parts, &Options::default())?;
    Ok(parts.iter().map(|part| part.bytes).sum())
}

fn too_late() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the server is stopping, or its disk is too slow")
}
