//! Whether links between servers must be encrypted, and which ones are.

use crate::system::sync::Mutex;
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};
use clockwise_tls::peer::PeerTls;
use std::{io, sync::OnceLock};

/// What is known of one link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LinkReport {
    pub(crate) peer: MemberNumber,
    pub(crate) is_encrypted: bool,
    /// The peer has proven this server's extra secret.
    pub(crate) has_extra_secret: bool,
    /// The peer has a secret that this server lacks.
    pub(crate) has_other_secret: bool,
}

/// The rule for encryption, the key, and the state of the links.
#[derive(Debug, Default)]
pub(crate) struct LinkEncryption {
    /// Whether all links must be encrypted.
    pub(crate) is_required: bool,
    tls: OnceLock<Result<PeerTls, String>>,
    /// By shard; at most a second old.
    links: Mutex<SmallMap<u16, Vec<LinkReport>>>,
}

impl LinkEncryption {
    /// The key is made when the first connection needs it.
    pub(crate) fn tls(&self) -> io::Result<&PeerTls> {
        let made =
            self.tls.get_or_init(|| PeerTls::new().map_err(|error| format!("no key for TLS: {error}")));
        made.as_ref().map_err(|why| io::Error::other(why.clone()))
    }

    pub(crate) fn report(&self, shard: u16, links: Vec<LinkReport>) {
        self.links.lock().insert(shard, links);
    }

    /// The links of all shards.
    pub(crate) fn links(&self) -> Vec<LinkReport> {
        self.links.lock().values().flatten().copied().collect()
    }
}
