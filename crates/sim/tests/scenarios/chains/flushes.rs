//! Flushes of a namespace between writes, reads and listings, under the faults of a chain (rules R88, R90 and R112).
//!
//! The flushes share no key with most writes, so only the marker orders them. The check goes by the times of the commands.

use super::{Workload, find, many_seeds, pass};
use clockwise_core::{
    bug::Bug,
    records::key::{self, Namespace},
    records::{storage::Storage, version::Record},
};
use clockwise_sim::{
    probes::{Calls, ProbeTarget},
    world::World,
};
use fastrand::Rng;
use std::collections::BTreeMap;

const KEYS: usize = 8;

/// A command that has taken effect in this time. If the outcome is unknown, the time has no end.
#[derive(Clone, Copy, Debug)]
struct Span {
    call: u64,
    began_us: u64,
    ended_us: u64,
}

#[derive(Debug)]
enum Seen {
    Value(String),
    /// A listing has the key.
    Name,
}

struct Flushers {
    target: ProbeTarget,
    calls: Calls,
    rng: Rng,
    /// A flush comes once in so many calls.
    rarity: u32,
    numbered: usize,
    open: BTreeMap<u64, String>,
    flushes: Vec<Span>,
    /// Each with its key and the text that it appends.
    writes: Vec<(Span, String, String)>,
    reads: Vec<(Span, String, Seen)>,
    /// The replies of the last call.
    last: Vec<Result<Vec<String>, String>>,
}

impl Flushers {
    fn send(&mut self, server: usize, pipeline: String, world: &mut World) {
        self.open.insert(self.calls.send(world, ProbeTarget { server, ..self.target }, &pipeline), pipeline);
    }

    fn note(&mut self, line: &str, mut span: Span, reply: &Result<Vec<String>, String>) {
        match reply {
            Ok(_) => {}
            Err(error) if error.starts_with("UNKNOWN") => span.ended_us = u64::MAX,
            Err(_) => return,
        }
        match (&Vec::from_iter(line.split(' '))[..], reply) {
            (["FLUSHDB" | "FLUSHALL"], _) => self.flushes.push(span),
            (&["APPEND", key, text], _) => self.writes.push((span, key.into(), text.into())),
            (&["GET", key], Ok(value)) => self.reads.push((span, key.into(), Seen::Value(value.concat()))),
            (["KEYS", _], Ok(names)) => {
                for key in (0..KEYS).map(|it| format!("k{it}")) {
                    let seen = if names.contains(&key) { Seen::Name } else { Seen::Value(String::new()) };
                    self.reads.push((span, key, seen));
                }
            }
            _ => {}
        }
    }

    /// Once the marker has no counts any more, `DBSIZE` relies on those of the owners.
    fn check_counts(&self, keys: u64, world: &mut World) -> Result<(), String> {
        let slot = self.target.slots.0;
        for store in world.servers.iter_mut().flat_map(|it| &mut it.process).map(|it| &mut it.units[0].store)
        {
            let marker = store.get_blocking(slot, &key::flush_marker(slot.number())).unwrap().result.unwrap();
            let value = marker.and_then(|it| Record::decode(it.record).unwrap().versions[0].entry());
            let counted = store.live(slot) - store.hidden(slot).internal();
            if value.is_some_and(|it| it.bytes[10] == 1) && counted > keys {
                return Err(format!(
                    "the space counts as reclaimed, but an owner has {counted} keys for {keys}"
                ));
            }
        }
        Ok(())
    }

    fn check_history(&self) -> Result<(), String> {
        let mut certain = self.flushes.clone();
        for (read, key, seen) in &self.reads {
            let Seen::Value(value) = seen else { continue };
            let missing = self
                .writes
                .iter()
                .filter(|(it, own, text)| own == key && it.ended_us < read.began_us && !value.contains(text));
            let Some((write, _, text)) = missing.max_by_key(|it| it.0.began_us) else { continue };
            if !self.flushes.iter().any(|it| {
                it.call != write.call && write.began_us <= it.ended_us && it.began_us <= read.ended_us
            }) {
                return Err(format!("{read:?} of {key} lacks {text} of {write:?}, without a flush"));
            }
            // A flush is atomic, so this read proves it for all keys.
            certain.push(Span { began_us: write.began_us, ..*read });
        }
        for (read, key, seen) in &self.reads {
            let flushed_us = certain
                .iter()
                .filter(|it| it.ended_us < read.began_us)
                .map(|it| it.began_us)
                .max()
                .unwrap_or(0);
            let mut writes =
                self.writes.iter().filter(|(it, own, _)| own == key && it.began_us <= read.ended_us);
            let has_returned = match seen {
                Seen::Value(value) => {
                    writes.any(|(it, _, text)| it.ended_us < flushed_us && value.contains(text))
                }
                Seen::Name => writes.all(|(it, ..)| it.ended_us < flushed_us),
            };
            if has_returned {
                return Err(format!(
                    "{read:?} of {key} finds {seen:?} from before the flush at {flushed_us}"
                ));
            }
        }
        Ok(())
    }
}

impl Workload for Flushers {
    fn new(target: ProbeTarget, mut rng: Rng, _: &mut World) -> Result<Flushers, String> {
        let target = ProbeTarget { namespace: Namespace::new(1, target.slots.0.number()), ..target };
        let (numbered, open, flushes, writes, reads, last) = Default::default();
        let (calls, rarity) = (Calls::new(rng.fork()), rng.u32(6..40));
        Ok(Flushers { target, calls, rng, rarity, numbered, open, flushes, writes, reads, last })
    }

    fn in_flight(&self) -> usize {
        self.open.len()
    }

    fn begin(&mut self, server: usize, only_writes: bool, world: &mut World) {
        self.numbered += 1;
        let [x, y] = [(); 2].map(|()| self.rng.usize(..KEYS));
        let append = format!("APPEND k{x} <{}>", self.numbered);
        let pipeline = match (self.rng.u32(..self.rarity), self.rng.u8(..if only_writes { 3 } else { 8 })) {
            (0, 0) => "FLUSHALL".into(),
            (0, 1 | 3) => format!("MULTI; FLUSHDB; {append}; EXEC"),
            (0, _) => "FLUSHDB".into(),
            (_, 0..3) => append,
            (_, 3) => "KEYS k*".into(),
            (_, 4 | 5) => format!("GET k{x}; GET k{y}"),
            _ => format!("GET k{x}"),
        };
        self.send(server, pipeline, world);
    }

    fn step(&mut self, world: &mut World) -> Result<(), String> {
        if !self.calls.step(world) {
            return Err(format!("{:?}", world.broken));
        }
        while let Some((call, sent)) = self.calls.replies.pop_first() {
            let pipeline = self.open.remove(&call).unwrap();
            for (line, it) in pipeline.split("; ").filter(|it| !["MULTI", "EXEC"].contains(it)).zip(&sent) {
                self.note(line, Span { call, began_us: it.began_us, ended_us: it.ended_us }, &it.reply);
            }
            self.last = sent.into_iter().map(|it| it.reply).collect();
        }
        Ok(())
    }

    fn check(&mut self, world: &mut World) -> Result<(), String> {
        let reads = String::from_iter((0..KEYS).map(|key| format!("; GET k{key}")));
        // Meanwhile the space of the flushed keys returns.
        for pause_us in [0, 4_000_000, 8_000_000] {
            world.run_for(pause_us);
            self.send(self.target.server, format!("KEYS *; DBSIZE{reads}"), world);
            while self.in_flight() > 0 {
                self.step(world)?;
            }
            let replies: Vec<_> = self.last.drain(..).collect::<Result<_, _>>()?;
            let values = replies[2..].iter().filter(|it| it.concat().contains('<')).count();
            if replies[0].len() != values || replies[1] != [values.to_string()] {
                return Err(format!("KEYS, DBSIZE and the values differ: {replies:?}"));
            }
            if self.check_counts(values as u64, world).is_err() {
                // An owner may have missed a tombstone, which the next GC round brings.
                world.run_for(60_000_000);
                self.check_counts(values as u64, world)?;
            }
        }
        self.check_history()
    }
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_flush_is_atomic_and_final_under_faults() {
    pass::<Flushers>(0..30);
}

#[test]
#[ignore = "long: many seeds"]
fn a_flush_is_atomic_and_final_in_many_seeds() {
    pass::<Flushers>(many_seeds());
}

#[test]
#[ignore = "long: runs seeds until one finds the bug"]
fn seeds_find_the_bugs_of_flushes() {
    find::<Flushers>(Bug::OF_FLUSHES.into_iter());
}
