//! A simulated client. It runs one operation at a time and keeps contexts for later writes. It has a home server, which
//! it changes when that server cannot answer.

use crate::{
    history::{Class, Seen},
    random::chance,
};
use bytes::Bytes;
use clockwise_core::{
    protocol::request::{Level, Outcome, Rejected},
    records::version::Record,
    time::hlc::Hlc,
};
use fastrand::Rng;
use std::collections::BTreeMap;

/// Contexts that a client keeps for a key.
const CONTEXTS: usize = 4;

/// An answer, as it arrives at a client.
#[derive(Clone, Debug)]
pub enum ClientAnswer {
    /// The versions of a key, with the sealed context.
    Read { seen: Vec<Seen>, context: Option<Bytes> },
    /// An acknowledgement, with the sealed context.
    Written { time: Hlc, rank: Option<Hlc>, context: Option<Bytes> },
    /// The new list.
    Changed(Vec<u64>),
    /// Each owner's copy of the key.
    Explained(Vec<(u32, Option<Record>)>),
    /// For an application: the whole outcome, and the time by which its server hides expired values.
    Outcome { outcome: Box<Outcome>, wall_ms: u64 },
    /// Certainly not applied.
    Rejected(Rejected),
    /// May have been applied.
    Unknown,
    /// No process listens at the server, so the request was not sent.
    Refused,
    /// The connection broke while the client waited.
    Broken,
}

/// A sealed context, with the operations whose values came with it.
#[derive(Clone, Debug, Default)]
pub struct Context {
    pub sealed: Bytes,
    pub direct: Vec<u64>,
}

/// A key that only this client uses.
#[derive(Clone, Debug)]
pub struct Own {
    pub key: usize,
    pub class: Class,
    /// The context that its next write passes on.
    pub context: Option<Context>,
    /// For [`Class::Loner`](crate::history::Class::Loner): whether the client has the context for its next write.
    /// Otherwise it reads first.
    pub has_read: bool,
    pub read_level: Level,
    pub write_level: Level,
}

/// One of the servers in a data centre.
fn any_server(rng: &mut Rng, servers: usize, (dc, dcs): (usize, usize)) -> usize {
    rng.usize(0..servers / dcs) * dcs + dc
}

/// A client.
#[derive(Debug)]
pub struct Client {
    pub rng: Rng,
    /// Its data centre, and how many there are.
    pub dc: (usize, usize),
    pub home: usize,
    /// How often it asks a random server instead of its home, per mille.
    pub hops_per_mille: u32,
    /// The operation whose answer it waits for.
    pub open: Option<u64>,
    /// How often it has sent that operation again.
    pub tries: u8,
    pub contexts: BTreeMap<usize, Vec<Context>>,
    pub own: Option<Own>,
}

impl Client {
    /// A client that has not done anything yet.
    pub fn new(mut rng: Rng, servers: usize, dc: (usize, usize)) -> Client {
        let home = any_server(&mut rng, servers, dc);
        let hops_per_mille = [0, 100, 1000][rng.usize(0..3)];
        Client { rng, dc, home, hops_per_mille, open: None, tries: 0, contexts: BTreeMap::new(), own: None }
    }

    /// Changes to another server.
    pub fn move_on(&mut self, servers: usize) {
        self.home = any_server(&mut self.rng, servers, self.dc);
    }

    /// The server for the next request.
    pub fn server(&mut self, servers: usize) -> usize {
        match chance(&mut self.rng, self.hops_per_mille) {
            true => any_server(&mut self.rng, servers, self.dc),
            false => self.home,
        }
    }

    /// Keeps a context for later.
    pub fn keep(&mut self, key: usize, context: Context) {
        let contexts = self.contexts.entry(key).or_default();
        if contexts.len() == CONTEXTS {
            // Removes a random context instead of the oldest one, so that some contexts get very old.
            let gone = self.rng.usize(0..CONTEXTS);
            contexts.remove(gone);
        }
        contexts.push(context);
    }

    /// The newest context of a key.
    pub fn newest(&self, key: usize) -> Option<Context> {
        self.contexts.get(&key).and_then(|contexts| contexts.last().cloned())
    }

    /// Any context of a key.
    pub fn any(&mut self, key: usize) -> Option<Context> {
        let contexts = self.contexts.get(&key)?;
        let at = self.rng.usize(0..contexts.len().max(1));
        contexts.get(at).cloned()
    }
}
