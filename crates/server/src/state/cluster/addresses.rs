//! Whether this server's own name can be resolved, and whether a cluster misses a member at the address of this empty server.

use super::resolve::resolve;
use crate::system::sync::Mutex;
use clockwise_core::{base::ids::MemberNumber, placement::layout::Addresses};
use std::{net::SocketAddr, path::PathBuf, time::Duration};
use tokio::time::sleep;

/// Pause between attempts to resolve this server's own name.
const RESOLVE_RETRY: Duration = Duration::from_secs(2);

/// What is known about this server's own address.
#[derive(Debug)]
pub(crate) struct OwnAddress {
    /// The advertised name for peers.
    name: String,
    data_dir: PathBuf,
    /// The member that a cluster misses at the address of this empty server, and the cluster port of a server that says so.
    awaited: Mutex<Option<(MemberNumber, String)>>,
    /// Why other servers cannot use the name that this server advertises.
    unresolved: Mutex<Option<String>>,
}

impl OwnAddress {
    /// An advertised name counts as unresolved until it has been looked up.
    pub(crate) fn new(advertised: &Addresses, data_dir: PathBuf) -> OwnAddress {
        let is_name = advertised.peer.parse::<SocketAddr>().is_err();
        let unresolved = is_name.then(|| format!("{} is being looked up", advertised.peer));
        OwnAddress {
            unresolved: Mutex::new(unresolved),
            name: advertised.peer.clone(),
            data_dir,
            awaited: Mutex::default(),
        }
    }

    /// Notes that a cluster has met a member at this address before, where it now finds an empty data folder.
    pub(crate) fn awaited_as(&self, member: MemberNumber, by: Addresses) {
        let is_news =
            self.awaited.lock().replace((member, by.cluster)).is_none_or(|(known, _)| known != member);
        if is_news && let Some(advice) = self.rejoin_advice() {
            tracing::warn!("{advice}");
        }
    }

    /// The member that a cluster misses at this server's address, and the cluster port of a server that says so.
    pub(crate) fn awaited_member(&self) -> Option<(MemberNumber, String)> {
        self.awaited.lock().clone()
    }

    /// Advice for the case that the data folder of a member was lost. `None` if no member is missed here.
    pub(crate) fn rejoin_advice(&self) -> Option<String> {
        let (member, by) = self.awaited_member()?;
        let data = self.data_dir.display().to_string();
        // Quoted for a shell.
        let data = match data.contains(|c: char| c.is_whitespace() || "'\"$&;()`\\".contains(c)) {
            true => format!("'{}'", data.replace('\'', "'\\''")),
            false => data,
        };
        Some(format!(
            "this data folder is empty, but {by} knows {member} at this address. If the data of {member} is lost, stop \
             this server, run `clockwise rejoin {member} --data {data} --server {by}` and start it again: the others \
             fill it. If half of the members have lost their data, run `clockwise cluster recover --server {by}` instead"
        ))
    }

    /// Why other servers cannot use the name that this server advertises. `None` if it has an address.
    pub(crate) fn unresolved(&self) -> Option<String> {
        self.unresolved.lock().clone()
    }

    /// Looks up the name that this server advertises until it has an address, which may take a moment in a container.
    pub(crate) async fn look_up(&self) {
        let mut warned = false;
        while self.unresolved().is_some() {
            let name = &self.name;
            match resolve(name).await {
                Ok(_) => {
                    *self.unresolved.lock() = None;
                    if warned {
                        tracing::info!(name, "the advertised name has an address now");
                    }
                    return;
                }
                Err(error) => {
                    let why =
                        format!("the advertised name has no address ({name}: {error}); see --advertise-host");
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!("{why}");
                    }
                    *self.unresolved.lock() = Some(why);
                }
            }
            sleep(RESOLVE_RETRY).await;
        }
    }
}
