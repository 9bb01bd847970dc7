//! Clients that append to the long strings of one slot, and read them.

use super::{
    Workload,
    history::{self, Atom, Fate},
};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    world::World,
};
use fastrand::Rng;
use std::{collections::BTreeMap, iter::once};

const ITEM_BYTES: usize = 5;

#[derive(Clone, Copy)]
enum Access {
    Get(usize),
    Append(usize),
}

pub struct Clients {
    pub target: ProbeTarget,
    pub calls: Calls,
    pub atoms: BTreeMap<usize, Atom>,

    keys: usize,
    rng: Rng,
    numbered: usize,
    /// By call: the number and the accesses of each atom.
    open: BTreeMap<u64, Vec<(usize, Vec<Access>)>>,
}

/// A short value, values with deltas, and one with previews.
fn padding(key: usize) -> usize {
    [9_000, 1].get(key).copied().unwrap_or(300)
}

fn items(key: usize, reply: &[String]) -> Result<Vec<usize>, String> {
    let bytes = reply
        .first()
        .and_then(|it| it.as_bytes().get(padding(key)..))
        .ok_or_else(|| format!("key {key} is {reply:?}"))?;
    Ok(bytes.chunks(ITEM_BYTES).map(|it| str::from_utf8(it).unwrap().parse().unwrap()).collect())
}

impl Clients {
    /// The replies of a pipeline that must succeed.
    fn must(&mut self, pipeline: &str, world: &mut World) -> Result<Vec<Vec<String>>, String> {
        let call = self.calls.send(world, self.target, pipeline);
        while !self.calls.replies.contains_key(&call) {
            self.step(world)?;
        }
        let replies = self.calls.replies.remove(&call).unwrap().into_iter();
        replies.map(|it| it.reply.map_err(|error| format!("no progress: {pipeline:.60}: {error}"))).collect()
    }
}

impl Workload for Clients {
    fn new(target: ProbeTarget, mut rng: Rng, world: &mut World) -> Result<Clients, String> {
        let (calls, keys) = (Calls::new(rng.fork()), rng.usize(3..12));
        let mut clients =
            Clients { target, calls, atoms: BTreeMap::new(), keys, rng, numbered: 0, open: BTreeMap::new() };
        for key in 0..keys {
            clients.must(&format!("APPEND {{k}}{key} {}", "-".repeat(padding(key))), world)?;
        }
        Ok(clients)
    }

    /// Reads all keys in a transaction that writes, which no held batch may block.
    fn check(&mut self, world: &mut World) -> Result<(), String> {
        let reads = String::from_iter((0..self.keys).map(|key| format!("GET {{k}}{key}; ")));
        let reply = self.must(&format!("MULTI; {reads}INCR {{k}}last; EXEC"), world)?;
        let last: Result<Vec<_>, _> =
            (0..self.keys).zip(&reply).map(|(key, value)| items(key, value)).collect();
        history::check(&self.atoms, &last?)
    }

    fn in_flight(&self) -> usize {
        self.open.len()
    }

    fn begin(&mut self, server: usize, only_writes: bool, world: &mut World) {
        use Access::{Append, Get};
        let mut keys = Vec::from_iter(0..self.keys);
        self.rng.shuffle(&mut keys);
        let [x, y, z] = [keys[0], keys[1], keys[2]];
        let atoms = match self.rng.u8(if only_writes { 7..10 } else { 0..10 }) {
            0 => vec![vec![Get(x)]],
            1 | 2 => vec![vec![Get(x)], vec![Get(y)]],
            3 => vec![vec![Append(x)]],
            4 => vec![vec![Get(x)], vec![Append(y)]],
            5 => vec![vec![Get(x), Get(y)]],
            6 => vec![vec![Get(x), Append(y), Get(z)]],
            _ => vec![vec![Append(x), Append(y)]],
        };
        let atoms = Vec::from_iter((self.numbered..).zip(atoms));
        self.numbered += atoms.len();
        let mut lines = Vec::new();
        for (number, accesses) in &atoms {
            let commands = accesses.iter().map(|access| match access {
                Get(key) => format!("GET {{k}}{key}"),
                Append(key) => format!("APPEND {{k}}{key} {number:0ITEM_BYTES$}"),
            });
            match accesses.len() {
                1 => lines.extend(commands),
                // The expiring key keeps GC rounds going.
                _ if number % 16 == 0 => lines.extend(
                    once("MULTI".into()).chain(commands).chain([format!("SET {{k}}t{number} 1 PX 1; EXEC")]),
                ),
                _ => lines.extend(once("MULTI".into()).chain(commands).chain(["EXEC".into()])),
            }
        }
        self.open
            .insert(self.calls.send(world, ProbeTarget { server, ..self.target }, &lines.join("; ")), atoms);
    }

    fn step(&mut self, world: &mut World) -> Result<(), String> {
        if !self.calls.step(world) {
            return Err(format!("{:?}", world.broken));
        }
        let ended =
            Vec::from_iter(self.open.keys().copied().filter(|call| self.calls.replies.contains_key(call)));
        for call in ended {
            let (sent, mut follows) = (self.calls.replies.remove(&call).unwrap(), None);
            let mut sent = sent.iter();
            for (number, accesses) in self.open.remove(&call).unwrap() {
                let (appends, reads) = Default::default();
                let mut atom = Atom { number, fate: Fate::Done, times_us: (0, 0), follows, appends, reads };
                for (access, command) in accesses.into_iter().zip(&mut sent) {
                    atom.times_us = (command.began_us, command.ended_us);
                    match (access, &command.reply) {
                        (Access::Append(key), Ok(length)) => atom.appends.push((
                            key,
                            Some(
                                length[0]
                                    .parse::<usize>()
                                    .unwrap()
                                    .saturating_sub(padding(key))
                                    .max(ITEM_BYTES)
                                    / ITEM_BYTES,
                            ),
                        )),
                        (_, Err(error)) => {
                            atom.fate =
                                if error.starts_with("UNKNOWN") { Fate::Unknown } else { Fate::Refused };
                            atom.appends.extend(if let Access::Append(key) = access {
                                Some((key, None))
                            } else {
                                None
                            });
                        }
                        (Access::Get(key), Ok(reply)) => atom.reads.push((key, items(key, reply)?)),
                    }
                }
                follows = (atom.fate == Fate::Done && self.target.namespace.is_some()).then_some(number);
                self.atoms.insert(number, atom);
            }
        }
        Ok(())
    }
}
