//! Which routing map each library on each host has last fetched from this server. A client with an old map may open new
//! connections, which by themselves look like those of a new client.
//!
//! Programs on one host with the same library count as one. Clients that name no library are left out.

use crate::{limits::MAP_FETCHES, system::sync::Mutex};
use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    net::IpAddr,
};

/// A host, and a hash of the name of a library.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Program(IpAddr, u64);

impl Program {
    /// `None` if the client has not named its library.
    pub(crate) fn of(host: IpAddr, library: &[u8]) -> Option<Program> {
        let library = Some(library).filter(|library| !library.is_empty())?;
        let mut hasher = DefaultHasher::new();
        library.hash(&mut hasher);
        Some(Program(host, hasher.finish()))
    }
}

/// The numbers of two maps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetch {
    /// The map that the program has.
    pub(crate) number: u64,
    /// The map that was current when the program was last refused a count of keys.
    pub(crate) warned: u64,
}

/// The last map that each program has fetched.
#[derive(Debug, Default)]
pub(crate) struct Fetches(Mutex<HashMap<Program, Fetch>>);

impl Fetches {
    /// Notes that a program has fetched this map. If there are too many programs, the one with the oldest map is forgotten.
    pub(crate) fn note(&self, program: Program, number: u64) {
        let mut fetches = self.0.lock();
        if fetches.len() >= MAP_FETCHES
            && !fetches.contains_key(&program)
            && let Some((&oldest, _)) = fetches.iter().min_by_key(|(_, fetch)| fetch.number)
        {
            fetches.remove(&oldest);
        }
        fetches.insert(program, Fetch { number, warned: 0 });
    }

    /// Notes that a program was refused a count of keys while this map was current.
    pub(crate) fn warn(&self, program: Program, number: u64) {
        self.0.lock().entry(program).and_modify(|fetch| fetch.warned = number);
    }

    pub(crate) fn get(&self, program: Program) -> Option<Fetch> {
        self.0.lock().get(&program).copied()
    }
}
