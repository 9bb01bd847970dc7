//! What the server's threads share about addresses: those of other members, whether this server's own name can be
//! resolved, and whether a cluster misses a member at the address of this empty server.

use super::{Shared, control::Control, message::ShardMessage, resolve::resolve};
use crate::sync::Mutex;
use clockwise_core::{ids::MemberNumber, layout::Addresses};
use std::{net::SocketAddr, sync::Arc, time::Duration};
use tokio::time::sleep;

/// Pause between attempts to resolve this server's own name.
const RESOLVE_RETRY: Duration = Duration::from_secs(2);

/// What is known about this server's own address.
#[derive(Debug, Default)]
pub(super) struct OwnAddress {
    /// Set if a cluster misses a member at this address, while this server belongs to no cluster.
    awaited: Mutex<Option<Awaited>>,
    /// Why other servers cannot use the name that this server advertises.
    unresolved: Mutex<Option<String>>,
}

impl OwnAddress {
    /// An advertised name counts as unresolved until it has been looked up.
    pub(crate) fn new(advertised: &Addresses) -> OwnAddress {
        let is_name = advertised.peer.parse::<SocketAddr>().is_err();
        let unresolved = is_name.then(|| format!("{} is being looked up", advertised.peer));
        OwnAddress { unresolved: Mutex::new(unresolved), ..OwnAddress::default() }
    }
}

/// A member that a cluster misses at the address of this server, which belongs to no cluster.
#[derive(Clone, Debug)]
pub(crate) struct Awaited {
    /// The missing member.
    member: MemberNumber,
    /// The cluster port of the server that reported the member as missing.
    by: String,
}

impl Shared {
    /// Notes what a peer announced after it proved its identity. `dialled` is the address at which it was reached, if this
    /// server dialled.
    pub(crate) fn learn(
        &self,
        peer: MemberNumber,
        addresses: Addresses,
        shards: u16,
        dialled: Option<String>,
    ) {
        if self.book.learn(peer, addresses, shards, dialled) {
            self.mailboxes.broadcast(|| ShardMessage::PeerShards);
        }
        self.store_addresses();
    }

    /// Has the control thread store the addresses of the others, if they have changed.
    pub(crate) fn store_addresses(&self) {
        if let Some(known) = self.book.unsaved()
            && !self.control.send(Control::Addresses(known))
        {
            self.book.not_saved();
        }
    }

    /// Notes that a cluster has met a member at this address before, where it now finds an empty data folder.
    pub(crate) fn awaited_as(&self, member: MemberNumber, by: Addresses) {
        let new = Awaited { member, by: by.cluster };
        let mut awaited = self.own_address.awaited.lock();
        let is_news = awaited.as_ref().is_none_or(|known| known.member != member);
        *awaited = Some(new);
        drop(awaited);
        if is_news && let Some(advice) = self.rejoin_advice() {
            tracing::warn!("{advice}");
        }
    }

    /// The member that a cluster misses at this server's address, and the cluster port of a server that says so.
    pub(crate) fn awaited_member(&self) -> Option<(MemberNumber, String)> {
        self.own_address.awaited.lock().clone().map(|Awaited { member, by }| (member, by))
    }

    /// Advice for the case that the data folder of a member was lost. `None` if no member is missed here.
    pub(crate) fn rejoin_advice(&self) -> Option<String> {
        let awaited = self.own_address.awaited.lock();
        let Awaited { member, by } = awaited.as_ref()?;
        let data = self.settings.data_dir.display().to_string();
        // Quoted for a shell.
        let data = match data.contains(|c: char| c.is_whitespace() || "'\"$&;()`\\".contains(c)) {
            true => format!("'{}'", data.replace('\'', "'\\''")),
            false => data,
        };
        Some(format!(
            "this data folder is empty, but {by} knows {member} at this address. If the data of {member} is lost, stop \
             this server, run `clockwise rejoin {member} --data {data} --server {by}` and start it again: the others \
             fill it"
        ))
    }

    /// Why other servers cannot use the name that this server advertises. `None` if it has an address.
    pub(crate) fn unresolved(&self) -> Option<String> {
        self.own_address.unresolved.lock().clone()
    }
}

/// Looks up the name that this server advertises until it has an address, which may take a moment in a container.
pub(crate) async fn look_up_own_name(shared: Arc<Shared>) {
    let mut warned = false;
    while shared.unresolved().is_some() {
        let name = &shared.settings.advertise.peer;
        match resolve(name).await {
            Ok(_) => {
                *shared.own_address.unresolved.lock() = None;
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
                *shared.own_address.unresolved.lock() = Some(why);
            }
        }
        sleep(RESOLVE_RETRY).await;
    }
}
