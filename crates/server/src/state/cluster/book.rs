//! The addresses of peers, and how many shards they have.
//!
//! An address only says where to dial: the server that answers must prove its node id each time. A peer is first
//! dialled at its own addresses: the one that it announces (in its handshake or by gossip), the one where it was last
//! found, and the one in the layout. Every second attempt goes to some other address that the cluster knows, because
//! servers may have swapped addresses, or to one that an operator named (`--seeds`, `clockwise meet`). If another
//! member answers there, the book notes where, so that one attempt is enough to learn who has moved there.

use crate::{
    folder::KnownAddresses,
    limits::{SEEDS, TROUBLE_BYTES},
    system::sync::Mutex,
};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    membership::layout_log::LayoutRecord,
    placement::layout::Addresses,
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// Where to dial.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct DialTarget {
    pub(crate) address: String,
    /// The peer itself was or should be at this address. Otherwise any server may be there.
    pub(crate) at_home: bool,
}

#[derive(Clone, Debug, Default)]
struct PeerEntry {
    /// Its addresses in the layout.
    listed: Addresses,
    /// The addresses that it announced, perhaps to an earlier process of this server.
    announced: Option<Addresses>,
    /// An address at which this peer answered when another member was dialled. It is tried next.
    found: Option<String>,
    /// Where it last proved its identity, if that is not the address that it announces.
    reached: Option<String>,
    /// It has proven its identity to this process.
    met: bool,
    shards: Option<u16>,
    /// Why there is no connection to it.
    trouble: Option<String>,
    /// The trouble is that nothing listens at its address.
    is_refused: bool,
}

#[derive(Debug, Default)]
struct Book {
    entries: SmallMap<MemberNumber, PeerEntry>,
    /// This server's own address, at which no peer can be.
    own: String,
    /// Addresses from `--seeds`.
    seeds: Vec<String>,
    /// Addresses that `clockwise meet` gave to this process or an earlier one.
    given: Vec<String>,
    /// The next address to try, as an index into [`Book::elsewhere`].
    next: usize,
    /// Addresses have changed and must be stored.
    unsaved: bool,
}

/// The addresses of the other members, and why they cannot be reached.
#[derive(Debug, Default)]
pub(crate) struct PeerBook(Mutex<Book>);

impl PeerBook {
    /// Starts with the server's settings and with the addresses that earlier processes stored.
    pub(crate) fn new(own: &Addresses, seeds: &[String], kept: KnownAddresses) -> PeerBook {
        let announced = kept.announced.into_iter();
        let entries = announced
            .map(|(peer, announced)| (peer, PeerEntry { announced: Some(announced), ..PeerEntry::default() }))
            .collect();
        PeerBook(Mutex::new(Book {
            entries,
            own: own.peer.clone(),
            seeds: seeds.to_vec(),
            given: kept.given,
            ..Book::default()
        }))
    }

    /// Adopts a record: members that are no longer in it are forgotten.
    pub(crate) fn follow(&self, record: &LayoutRecord) {
        let entries = &mut self.0.lock().entries;
        entries.retain(|&number, _| record.member(number).is_some());
        for member in record.everyone() {
            entries.entry(member.number).or_default().listed = member.addresses.clone();
        }
    }

    /// Notes what a peer announced in its handshake, and where it was dialled, if this server dialled. Returns true if its
    /// number of shards is new.
    pub(crate) fn learn(
        &self,
        peer: MemberNumber,
        addresses: Addresses,
        shards: u16,
        dialled: Option<String>,
    ) -> bool {
        let mut book = self.0.lock();
        let Some(entry) = book.entries.get_mut(&peer) else { return false };
        (entry.met, entry.trouble, entry.found) = (true, None, None);
        if dialled.is_some() {
            entry.reached = dialled.filter(|at| *at != addresses.peer);
        }
        let news = entry.shards != Some(shards);
        entry.shards = Some(shards);
        book.hear(peer, &addresses);
        news
    }

    /// Notes addresses that a peer announced and other servers passed on. So two servers find each other even if
    /// neither is where the layout says.
    pub(crate) fn hear(&self, peer: MemberNumber, addresses: &Addresses) {
        self.0.lock().hear(peer, addresses);
    }

    /// Notes that this peer answered at an address where another peer was expected.
    pub(crate) fn found(&self, peer: MemberNumber, at: String) {
        if let Some(entry) = self.0.lock().entries.get_mut(&peer) {
            entry.found = Some(at);
        }
    }

    /// Notes addresses that an operator named, at which peers may be.
    pub(crate) fn add_given(&self, addresses: &[String]) {
        let mut book = self.0.lock();
        let earlier = std::mem::take(&mut book.given);
        let kept = earlier.into_iter().filter(|address| !addresses.contains(address));
        book.given = addresses.iter().cloned().chain(kept).take(SEEDS).collect();
        (book.unsaved, book.next) = (true, 0);
    }

    /// The addresses to store on the disk, if they have changed.
    pub(crate) fn unsaved(&self) -> Option<KnownAddresses> {
        let mut book = self.0.lock();
        if !std::mem::take(&mut book.unsaved) {
            return None;
        }
        let announced =
            book.entries.iter().filter_map(|(&peer, entry)| Some((peer, entry.announced.clone()?)));
        Some(KnownAddresses { announced: announced.collect(), given: book.given.clone() })
    }

    /// The addresses could not be stored: [`PeerBook::unsaved`] returns them again.
    pub(crate) fn not_saved(&self) {
        self.0.lock().unsaved = true;
    }

    /// The addresses at which a peer is reached.
    pub(crate) fn addresses(&self, peer: MemberNumber) -> Option<Addresses> {
        let book = self.0.lock();
        let entry = book.entries.get(&peer)?;
        Some(entry.announced.as_ref().unwrap_or(&entry.listed).clone())
    }

    /// Where to dial a peer in this attempt, counted from 1: alternately at its own addresses and at those of others.
    pub(crate) fn dial_address(&self, peer: MemberNumber, attempt: usize) -> Option<DialTarget> {
        let mut book = self.0.lock();
        let entry = book.entries.get_mut(&peer)?;
        if let Some(found) = entry.found.take() {
            return Some(DialTarget { address: found, at_home: false });
        }
        let places = entry.places();
        let elsewhere = book.elsewhere(&places);
        if attempt.is_multiple_of(2) && !elsewhere.is_empty() {
            book.next += 1;
            let address = elsewhere[(book.next - 1) % elsewhere.len()].clone();
            return Some(DialTarget { address, at_home: false });
        }
        let turn = if elsewhere.is_empty() { attempt.saturating_sub(1) } else { attempt / 2 };
        let address = places.get(turn % places.len().max(1))?.clone();
        Some(DialTarget { address, at_home: true })
    }

    /// The number of shards of a peer, if it is known.
    pub(crate) fn shards(&self, peer: MemberNumber) -> Option<u16> {
        self.0.lock().entries.get(&peer)?.shards
    }

    /// Notes why a peer was not reached.
    pub(crate) fn note_trouble(&self, peer: MemberNumber, why: &str, is_refused: bool) {
        if let Some(entry) = self.0.lock().entries.get_mut(&peer) {
            entry.is_refused = is_refused;
            entry.trouble = Some(why.chars().take(TROUBLE_BYTES).collect());
        }
    }

    /// Whether the peer's machine has refused the last connection. A silent peer may still serve others; this one does not run.
    pub(crate) fn is_stopped(&self, peer: MemberNumber) -> bool {
        self.0.lock().entries.get(&peer).is_some_and(|entry| entry.trouble.is_some() && entry.is_refused)
    }

    /// Why a peer could not be reached, if an attempt has failed since the last contact.
    pub(crate) fn trouble(&self, peer: MemberNumber) -> Option<String> {
        self.0.lock().entries.get(&peer)?.trouble.clone()
    }
}

impl Book {
    fn hear(&mut self, peer: MemberNumber, addresses: &Addresses) {
        if addresses.peer.is_empty() {
            return;
        }
        let Some(entry) = self.entries.get_mut(&peer) else { return };
        if entry.announced.as_ref() != Some(addresses) {
            entry.announced = Some(addresses.clone());
            self.unsaved = true;
        }
    }

    /// Addresses other than the peer's `own`: addresses that operators named, and members' addresses that are not known
    /// to be in use.
    fn elsewhere(&self, own: &[String]) -> Vec<String> {
        let taken = |address: &String| {
            let announced = |entry: &PeerEntry| {
                entry.announced.as_ref().is_some_and(|announced| announced.peer == *address)
            };
            self.entries.values().any(|entry| entry.met && announced(entry))
        };
        let places = self.entries.values().flat_map(PeerEntry::places).filter(|address| !taken(address));
        let mut found: Vec<String> = Vec::new();
        for address in self.given.iter().chain(&self.seeds).cloned().chain(places) {
            if address != self.own && !own.contains(&address) && !found.contains(&address) {
                found.push(address);
            }
        }
        found
    }
}

impl PeerEntry {
    /// Where this peer should be, beginning with the most likely address.
    fn places(&self) -> Vec<String> {
        let announced = self.announced.as_ref().map(|announced| &announced.peer);
        let mut places: Vec<String> = Vec::with_capacity(3);
        for place in announced.into_iter().chain(&self.reached).chain([&self.listed.peer]) {
            if !place.is_empty() && !places.contains(place) {
                places.push(place.clone());
            }
        }
        places
    }
}

/// Why a peer with another secret is refused.
pub(crate) const SECRETS_DIFFER: &str = "the cluster secrets differ";
/// Why a server with another version of the protocol is refused.
pub(crate) const VERSIONS_DIFFER: &str = "the versions of the protocol between servers differ";
/// Ends every reason that names another version of the protocol as the certain or a possible cause.
pub(crate) const RESTART_TOGETHER: &str = "restart all servers together with the same program";
/// Why a server of another cluster is refused.
pub(crate) const CLUSTERS_DIFFER: &str = "the clusters differ";

#[cfg(test)]
pub(crate) mod tests;

/// Why connections on the peer port were refused. Each reason is logged once per address, up to a limit.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<BTreeSet<(IpAddr, String)>>);

impl Refusals {
    /// The number of reasons that are remembered. After that, refusals are not logged.
    const REMEMBERED: usize = 256;

    pub(crate) fn log_once(&self, from: SocketAddr, why: &str) {
        let mut seen = self.0.lock();
        if seen.len() < Refusals::REMEMBERED && seen.insert((from.ip(), why.to_owned())) {
            tracing::warn!(%from, why, "a peer's connection is refused; the same again will not be logged");
        }
    }
}
