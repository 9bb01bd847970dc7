//! Has one running server keep its data of one instant, and holds that data until it is copied. Writes no backup.

use crate::cli::out;
use clockwise::{
    BACKUP_MS,
    folder::{BootError, Copied, kept},
};
use clockwise_admin::{
    client::{Client, ClientError, connect},
    hex::hex,
    view::{BACKUP_UNDER_WAY, Identified},
};
use serde::Deserialize;
use std::{
    error::Error,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

/// How long `clockwise backup` waits for another backup of the same server, in milliseconds.
pub(super) const BACKUP_WAIT_MS: u64 = 600_000;
/// How often `clockwise backup` takes a snapshot while the layout keeps changing.
pub(super) const BACKUP_ATTEMPTS: u32 = 10;
/// The pause before `clockwise backup` asks a server again, in milliseconds.
pub(super) const BACKUP_AGAIN_MS: u64 = 200;

/// A server to back up, and who it must be.
pub(super) struct Source {
    pub(super) address: String,
    /// Cluster id and node id, if a layout names them.
    pub(super) expected: Option<(String, String)>,
}

/// The answer to `CW.BACKUP`.
#[derive(Deserialize)]
struct Kept {
    path: PathBuf,
    node: String,
}

/// The data that a server keeps unchanged until this is dropped.
pub(super) struct Snapshot {
    pub(super) copy: Copied,
    /// Dropped after `copy`, whose lock would make the server refuse.
    _release: Release,
}

/// Has the server remove the kept data when it is dropped.
struct Release(Client);

impl Drop for Release {
    fn drop(&mut self) {
        // A refusal means that another backup uses the folder. A server that has stopped removes it when it starts.
        let _ = self.0.call(&[b"CW.BACKUP", b"RELEASE"]);
    }
}

impl Snapshot {
    /// Waits for other backups of the server, and takes a snapshot that lies within one epoch. Otherwise the layout
    /// in it could name slots that its data lacks.
    pub(super) fn take(source: &Source, password: Option<&str>) -> Result<Snapshot, Box<dyn Error>> {
        // The server answers when all shards have written what was in memory.
        let mut client =
            connect(&source.address, password)?.wait_up_to(Duration::from_millis(2 * BACKUP_MS))?;
        source.verify(&client.json(&[b"CW.IDENTIFY"])?)?;
        let mut answer = keep(&mut client, &source.address)?;
        let mut release = Release(client);
        let mut attempts = 1;
        loop {
            let (before, kept) = answer;
            // A copy that is not taken must be closed before the server is asked again, or its lock is in the way.
            let why = match (open(&kept, &before), release.0.json::<Identified>(&[b"CW.IDENTIFY"])?) {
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
            sleep(Duration::from_millis(BACKUP_AGAIN_MS));
            answer = keep(&mut release.0, &source.address)?;
        }
    }
}

impl Source {
    /// Whether it is expected to have this node id.
    pub(super) fn is_node(&self, node: &str) -> bool {
        self.expected.as_ref().is_some_and(|(_, expected)| expected == node)
    }

    fn verify(&self, found: &Identified) -> Result<(), String> {
        let Some((cluster, node)) = &self.expected else { return Ok(()) };
        match &found.cluster {
            None => Err("the server at this address belongs to no cluster".to_owned()),
            Some(other) if other != cluster => {
                Err(format!("the server at this address belongs to another cluster: {other}, not {cluster}"))
            }
            Some(_) if found.node != *node => {
                Err(format!("the server at this address is another node: {}, not {node}", found.node))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Asks until no other backup is in the way. Returns who the server was just before it kept its data.
fn keep(client: &mut Client, address: &str) -> Result<(Identified, Kept), ClientError> {
    let (began, mut told) = (Instant::now(), false);
    loop {
        let before = client.json(&[b"CW.IDENTIFY"])?;
        match client.json(&[b"CW.BACKUP"]) {
            Err(ClientError::Refused(why))
                if why.contains(BACKUP_UNDER_WAY)
                    && began.elapsed() < Duration::from_millis(BACKUP_WAIT_MS) =>
            {
                if !std::mem::replace(&mut told, true) {
                    out::complain(&format!("{address}: waiting for another backup to end"));
                }
                sleep(Duration::from_millis(BACKUP_AGAIN_MS));
            }
            kept => return Ok((before, kept?)),
        }
    }
}

/// Opens and locks the kept folder. On another machine the same path may lead to the data of another server.
fn open(kept: &Kept, server: &Identified) -> Result<Copied, String> {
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
