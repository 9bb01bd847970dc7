//! Whether links between servers must be encrypted, and which ones are.
//!
//! A server that wants encryption still has plain links to releases without TLS. Once no member can run such a release, it
//! *requires* encryption, and the record `encrypted` in its folder keeps that across restarts.

use crate::{
    settings::{PeerEncryption, Settings},
    sync::Mutex,
    threads::Control,
    threads::ControlQueue,
};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::message::ProtocolLevel,
};
use clockwise_tls::peer::PeerTls;
use std::{
    io,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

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
#[derive(Debug)]
pub(crate) struct LinkEncryption {
    wanted_by_settings: bool,
    is_required: AtomicBool,
    /// The record is in the folder, or the control thread was asked to write it.
    is_recorded: AtomicBool,
    tls: OnceLock<Result<PeerTls, String>>,
    /// By shard; at most a second old.
    links: Mutex<SmallMap<u16, Vec<LinkReport>>>,
}

impl LinkEncryption {
    pub(crate) fn new(settings: &Settings) -> LinkEncryption {
        let on_loopback = settings.listen.peer.ip().is_loopback();
        LinkEncryption {
            wanted_by_settings: settings.peer_encryption == PeerEncryption::Always || !on_loopback,
            is_required: AtomicBool::new(false),
            is_recorded: AtomicBool::new(false),
            tls: OnceLock::new(),
            links: Mutex::default(),
        }
    }

    /// Takes over what the folder says at the start. A server without a cluster has no older members to consider.
    pub(crate) fn start(&self, has_record: bool, has_cluster: bool) {
        self.is_recorded.store(has_record, Relaxed);
        self.is_required.store(has_record || self.wanted_by_settings && !has_cluster, Relaxed);
    }

    /// Whether links to servers that know TLS must be encrypted.
    pub(crate) fn is_wanted(&self) -> bool {
        self.wanted_by_settings || self.is_required()
    }

    /// Whether all links must be encrypted.
    pub(crate) fn is_required(&self) -> bool {
        self.is_required.load(Relaxed)
    }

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

    /// Requires encryption as soon as no member can return to a release without TLS, and has that recorded.
    pub(crate) fn settle(&self, heard: impl FnOnce() -> ProtocolLevel, control: &ControlQueue) {
        if !self.is_wanted() || self.is_recorded.load(Relaxed) {
            return;
        }
        if self.is_required() || heard() >= ProtocolLevel::V8Ready {
            self.is_required.store(true, Relaxed);
            self.is_recorded.store(control.send(Control::Encrypted), Relaxed);
        }
    }
}
