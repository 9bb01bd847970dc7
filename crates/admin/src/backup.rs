//! Asks a running server for a checkpoint: a point-in-time snapshot of its data, in a folder that stays unchanged. Copies nothing.

use crate::{
    Credentials,
    client::{Client, connect},
    error::{Result, bail, err},
    reply_error::ReplyError,
    view::{Identified, MemberView, Mismatch, StatusView},
};
use serde::Deserialize;
use std::{
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

/// How long to wait for another backup of the same server to end.
const OTHER_BACKUP: Duration = Duration::from_secs(600);
/// The pause before a server is asked again.
pub const RETRY: Duration = Duration::from_millis(200);

/// A server to back up.
pub struct BackupSource {
    /// Its cluster port or plain port.
    pub address: String,
    /// The cluster id and node id that it must have, if a layout names them.
    pub expected: Option<(String, String)>,
}

/// The answer to `CW.BACKUP`.
#[derive(Deserialize)]
pub struct Checkpoint {
    /// The folder, on the server's machine.
    pub path: PathBuf,
    /// The server's node id.
    pub node: String,
}

impl BackupSource {
    /// All members of a cluster.
    pub fn members(status: StatusView) -> Result<Vec<BackupSource>> {
        let cluster = status.identity.cluster;
        let cluster =
            cluster.ok_or_else(|| err!(NotFound, "this server belongs to no cluster: it has no data"))?;
        let source = |member: MemberView| BackupSource {
            address: member.addresses.cluster,
            expected: Some((cluster.clone(), member.node)),
        };
        Ok(status.members.into_iter().map(source).collect())
    }

    /// Whether the server is expected to have this node id.
    pub fn is_node(&self, node: &str) -> bool {
        self.expected.as_ref().is_some_and(|(_, expected)| expected == node)
    }

    /// Connects, and checks the identity. Each answer may take up to `timeout`.
    pub fn connect(&self, credentials: &Credentials, timeout: Duration) -> Result<Client> {
        let (client, found) = connect(&self.address, credentials)?.wait_up_to(timeout)?.identified()?;
        let Some((cluster, node)) = &self.expected else { return Ok(client) };
        let who = match found.mismatch(cluster, node) {
            None => return Ok(client),
            Some(Mismatch::NoCluster { .. }) => "belongs to no cluster".to_owned(),
            Some(Mismatch::OtherCluster(other)) => {
                format!("belongs to another cluster: {other}, not {cluster}")
            }
            Some(Mismatch::OtherNode) => format!("is another node: {}, not {node}", found.node),
        };
        bail!(WrongServer, "the server at this address {who}")
    }
}

/// Requests a checkpoint. Returns it with the server's identity, read just before the request. Calls `on_wait` if another
/// backup must end first.
pub fn checkpoint(client: &mut Client, on_wait: impl FnOnce()) -> Result<(Identified, Checkpoint)> {
    let (began, mut on_wait) = (Instant::now(), Some(on_wait));
    loop {
        let before = client.identify()?;
        match client.json(&[b"CW.BACKUP"]) {
            Err(error) if error.is(ReplyError::BackupUnderWay) && began.elapsed() < OTHER_BACKUP => {
                if let Some(on_wait) = on_wait.take() {
                    on_wait();
                }
                sleep(RETRY);
            }
            answer => return Ok((before, answer?)),
        }
    }
}

/// A connection that releases the server's checkpoint when dropped.
pub struct Release(pub Client);

impl Drop for Release {
    fn drop(&mut self) {
        // A refusal means that another backup uses the folder. A server that has stopped removes the folder at its next start.
        let _ = self.0.call(&[b"CW.BACKUP", b"RELEASE"]);
    }
}
