//! Writes to a namespace with a size limit and to the sharded keys of its slot, also in transactions with a second slot, and reads snapshots of both as a backup does.
//!
//! A proposer that has missed writes judges by its old counters (rule R65). So the size is checked only after a repair.

use super::{
    calls::{Calls, ProbeTarget, database, serving, tag_of},
    ledger::{Ledger, LedgerWrite, SlotContents},
};
use crate::{
    checkers::Violation,
    server::{ProcessState, ShardInput},
    world::World,
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    limits::DEFAULT_TIMEOUT_MS,
    local::eviction::{Eviction, Quota},
    protocol::request::{Level, Need, Op, Outcome, Request, Ticket},
    records::key::{self, Namespace},
    records::{slot::Slot, storage::Storage},
    requests::snapshot::Committed,
    requests::snapshot::{SnapshotQuery, SnapshotQuestion, SnapshotReader, SnapshotRelay, SnapshotSources},
};
use fastrand::Rng;

/// The most snapshots during the faults of a run.
const SNAPSHOTS: usize = 8;
/// How many writes surround a snapshot, and how many of them run at once.
const BURST: usize = 8;
const WRITERS: usize = 3;
/// What a key counts beside its name and its value.
const KEY_BYTES: usize = 64;
/// No write adds more.
const WRITE_BYTES: u64 = 2 * (KEY_BYTES as u64 + 120);
/// How long the answer to a request is awaited.
const ANSWER_US: u64 = 2_000_000;
/// How often a step is tried in a healed cluster.
const TRIES: usize = 5;

/// The second slot, in another cell.
const OTHER: Slot = Slot::FIRST;

/// The writers and the backup.
pub(super) struct Tenant<'a> {
    world: &'a mut World,
    calls: &'a mut Calls,
    ledger: &'a mut Ledger,
    rng: Rng,
    quota: Quota,
    slot: Slot,
    tags: [String; 2],
    /// The calls under way, each with its place in the ledger.
    open: Vec<(u64, usize)>,
    /// How many writes are still to begin.
    due: usize,
    /// The server that the backup asks, and the id of its snapshot.
    backup: (usize, u64),
    /// The slot whose cell the backup asks about.
    asked: Slot,
}

fn violation(checker: &'static str, what: String) -> Violation {
    Violation { checker, key: String::new(), what }
}

/// The size of the namespace, as the manual defines it.
fn size_of(namespace: Namespace, found: &SlotContents) -> u64 {
    let own = found.iter().filter(|(key, _)| key::namespace_of(key) == Some(namespace));
    own.map(|(key, value)| (KEY_BYTES + key::name(key).len() + value.len()) as u64).sum()
}

impl<'a> Tenant<'a> {
    /// `None`: the plan has no size limit, or the run has broken off.
    pub(super) fn new(
        world: &'a mut World,
        calls: &'a mut Calls,
        ledger: &'a mut Ledger,
        rng: Rng,
    ) -> Option<Tenant<'a>> {
        let quota = world.plan.quota.clone().filter(|_| world.broken.is_none())?;
        let slot = Slot::of_namespace(quota.namespace);
        Some(Tenant {
            world,
            calls,
            ledger,
            rng,
            quota,
            slot,
            tags: [slot, OTHER].map(tag_of),
            open: Vec::new(),
            due: 0,
            backup: (0, 0),
            asked: slot,
        })
    }

    /// Takes snapshots amid writes, until the faults end.
    pub(super) fn work(mut self, until_us: u64) -> Result<(), Violation> {
        let longest_pause_us = if self.world.plan.faults == 0 { 1 } else { 600_000 };
        for _ in 0..SNAPSHOTS {
            let pause_us = self.rng.u64(..longest_pause_us);
            self.wait(pause_us, |it| it.world.healing);
            if self.world.healing || self.world.queue.now_us() >= until_us {
                break;
            }
            self.due = BURST;
            let left = self.rng.usize(1..BURST - WRITERS);
            self.wait(ANSWER_US, |it| it.due <= left || it.world.healing);
            self.snapshot()?;
        }
        self.calls.hang_up();
        Ok(())
    }

    /// In the healed cluster: writes more than the namespace holds, and checks its size.
    pub(super) fn fill(mut self) -> Result<(), Violation> {
        self.repaired_size()?;
        // Owners with different keys may have counted the same bytes by chance.
        self.repair();
        let before = self.repaired_size()?;
        let (first, limit) = (self.ledger.writes.len(), self.quota.max_bytes);
        let server = self.rng.choice(serving(self.world)).expect("the cluster is healed");
        for _ in 0..2 * BURST {
            self.write(server, Some(self.quota.namespace));
        }
        self.wait(5 * ANSWER_US, |it| it.open.is_empty());
        let after = self.repaired_size()?;
        let writes = &self.ledger.writes[first..];
        let has_refused = writes.iter().any(|write| write.refused_us.is_some());
        let fault = match self.quota.eviction {
            _ if after > before.max(limit) => "has grown beyond its limit",
            _ if writes.iter().any(|it| it.acknowledged_us.or(it.refused_us).is_none()) => {
                "has neither taken nor refused a write"
            }
            Eviction::All | Eviction::AllBy(_) if has_refused => "has refused a write instead of evicting",
            Eviction::None if has_refused && after + WRITE_BYTES <= limit => "has refused a write that fits",
            _ => return Ok(()),
        };
        Err(violation(
            "size-limit",
            format!("the namespace {fault}: from {before} to {after} of {limit} bytes"),
        ))
    }

    /// Repairs all owners. Returns the size, on which their counters and a snapshot must agree.
    fn repaired_size(&mut self) -> Result<u64, Violation> {
        let (mut size, mut counters) = (None, Vec::new());
        for _ in 0..TRIES {
            size = self.snapshot()?.map(|found| size_of(self.quota.namespace, &found));
            let owners = self.world.servers.iter().filter(|server| server.owns(self.slot));
            let units = owners.filter_map(|it| it.process.as_ref()?.units.get(it.shard_of(Some(self.slot))));
            counters =
                units.map(|unit| unit.store.hidden(self.slot).bytes_of(self.quota.namespace)).collect();
            if let Some(size) = size.filter(|size| counters.iter().all(|counter| counter == size)) {
                return Ok(size);
            }
            self.repair();
        }
        Err(violation(
            "size-limit",
            format!("after healing a snapshot has {size:?} bytes, and the owners count {counters:?}"),
        ))
    }

    fn repair(&mut self) {
        let keys = self.ledger.writes.iter().flat_map(|write| write.keys.clone());
        for key in Vec::from_iter(keys.filter(|key| key::is_namespaced(key))) {
            let level = Level { need: Need::All, strict: true };
            let request = Request { key, op: Op::Get, level, timeout_ms: DEFAULT_TIMEOUT_MS };
            self.request(self.slot, |ticket| ShardInput::Request(ticket, request));
        }
    }

    fn write(&mut self, server: usize, namespace: Option<Namespace>) {
        let number = self.ledger.writes.len();
        let [a, b] = ["a", "b"].map(|name| format!("{}{name}{number}", self.tags[0]));
        let c = format!("{}c{number}", self.tags[1]);
        let value = format!("{number:_<width$}", width = self.rng.usize(..100));
        let (pipeline, names, expires) = match self.rng.u8(..3) {
            0 => (format!("MULTI; SET {a} {value}; SET {b} {value}; EXEC"), vec![a, b], false),
            1 if namespace.is_some() => (format!("SET {a} {value} EX 86400"), vec![a], true),
            1 => (format!("MULTI; SET {a} {value}; SET {c} {value}; EXEC"), vec![a, c], false),
            2 if namespace.is_none() && self.rng.bool() => {
                (format!("MSETNX {c} {value} {a} {value}"), vec![a, c], false)
            }
            _ => (format!("SET {a} {value}"), vec![a], false),
        };
        let is_evictable = self.quota.eviction.gives_up(expires);
        self.ledger.writes.push(LedgerWrite {
            keys: names.into_iter().map(|name| key::stored(database(namespace), name.into())).collect(),
            value,
            began_us: self.world.queue.now_us(),
            acknowledged_us: None,
            refused_us: None,
            may_vanish: namespace.is_some() && is_evictable,
        });
        let call = self.send(server, namespace, &pipeline);
        self.open.push((call, number));
    }

    fn delete_any(&mut self, server: usize) {
        let Some(write) = self.rng.choice(&mut self.ledger.writes) else { return };
        write.may_vanish = true;
        let key = write.keys[0].clone();
        self.send(
            server,
            key::namespace_of(&key),
            &format!("DEL {}", String::from_utf8_lossy(key::name(&key))),
        );
    }

    fn send(&mut self, server: usize, namespace: Option<Namespace>, pipeline: &str) -> u64 {
        // A snapshot need not have what stand-ins have acknowledged.
        let target = ProbeTarget { server, namespace, level: Level::MAJORITY, slots: (self.slot, self.slot) };
        self.calls.send(self.world, target, pipeline)
    }

    /// Lets the cluster and the writers work for this time, or until the condition holds.
    fn wait(&mut self, span_us: u64, is_over: impl Fn(&Self) -> bool) {
        let until_us = self.world.queue.now_us() + span_us;
        while !is_over(self) && self.world.queue.now_us() < until_us && self.calls.step(self.world) {
            self.open.retain(|(call, number)| {
                let Some(commands) = self.calls.replies.remove(call) else { return true };
                let (write, ended_us) = (&mut self.ledger.writes[*number], commands[0].ended_us);
                match &commands[0].reply {
                    Ok(_) => write.acknowledged_us = Some(ended_us),
                    Err(error) if error.contains("OOM") => {
                        write.refused_us = Some(ended_us);
                        self.ledger.at_limit += 1;
                    }
                    Err(_) => {}
                }
                false
            });
            while self.due > 0
                && self.open.len() < WRITERS
                && let Some(server) = self.rng.choice(serving(self.world))
            {
                self.due -= 1;
                match self.rng.u8(..6) {
                    0 => self.delete_any(server),
                    1 | 2 => self.write(server, None),
                    _ => self.write(server, Some(self.quota.namespace)),
                }
            }
        }
    }

    fn request(&mut self, slot: Slot, input: impl FnOnce(Ticket) -> ShardInput) -> Option<Outcome> {
        let (server, _) = self.backup;
        if self.world.servers[server].state != ProcessState::Running {
            return None;
        }
        let ticket = self.calls.ask(self.world, server, slot, input);
        self.wait(ANSWER_US, |it| it.calls.outcomes.contains_key(&ticket));
        self.calls.outcomes.remove(&ticket)
    }

    /// Takes, reads and checks a snapshot. `None`: a fault has prevented that.
    fn snapshot(&mut self) -> Result<Option<SlotContents>, Violation> {
        let Some(server) = self.rng.choice(serving(self.world)) else { return Ok(None) };
        self.backup = (server, self.rng.u64(..));
        let began_us = self.world.queue.now_us();
        let has_copies = self.world.plan.has_feeds;
        let hold = self
            .ledger
            .copies
            .each_ref()
            .map(|it| SnapshotQuestion::Hold(100, has_copies.then(|| it.position.clone())));
        let (held, released) =
            (self.ask_cells(hold), self.ask_cells([SnapshotQuestion::Release, SnapshotQuestion::Release]));
        let taken_us = began_us..self.world.queue.now_us();
        let found = held.zip(released).and_then(|(mut sources, released)| {
            sources.iter_mut().zip(&released).for_each(|(sources, released)| sources.narrow_to(released));
            self.read(sources)
        });
        self.ask_cells([SnapshotQuestion::End, SnapshotQuestion::End]);
        if let Some(found) = &found {
            self.ledger.check(found, taken_us.clone()).map_err(|what| violation("snapshot", what))?;
            if has_copies {
                self.ledger.check_copies(found, taken_us).map_err(|what| violation("increment", what))?;
            }
        }
        Ok(found)
    }

    fn ask_cells(mut self: &mut Self, [one, other]: [SnapshotQuestion; 2]) -> Option<[SnapshotSources; 2]> {
        let [first, second] = [(self.slot, one), (OTHER, other)].map(|(slot, question)| {
            self.asked = slot;
            SnapshotSources::decode(SnapshotRelay::ask(&mut self, question)).ok()
        });
        Some([first?, second?])
    }

    fn read(&mut self, sources: [SnapshotSources; 2]) -> Option<SlotContents> {
        let (mut committed, mut found) = (Committed::default(), SlotContents::new());
        let cells = [self.slot, OTHER].into_iter().zip(sources);
        for (slot, sources) in cells.clone() {
            self.asked = slot;
            if !self.world.plan.bug.is(Bug::BackupIgnoresRecord) {
                committed.add(&mut SnapshotReader::new(&mut *self, sources, vec![slot], None).ok()?).ok()?;
            }
        }
        let mut copies = self.ledger.copies.clone();
        for ((slot, sources), copy) in cells.zip(&mut copies) {
            self.asked = slot;
            self.read_slot(sources.clone(), &committed, &mut found)?;
            if self.world.plan.has_feeds {
                *copy = std::mem::take(copy).after(
                    slot,
                    SnapshotReader::new(&mut *self, sources, vec![slot], None).ok()?,
                    &committed,
                )?;
            }
        }
        self.ledger.copies = copies;
        Some(found)
    }

    fn read_slot(
        &mut self,
        sources: SnapshotSources,
        committed: &Committed,
        found: &mut SlotContents,
    ) -> Option<()> {
        let slots = vec![self.asked];
        let mut reader = SnapshotReader::new(self, sources, slots, None).ok()?;
        while let Some((position, listed)) = reader.next_key().ok()? {
            reader.list_values(found.len() % 8 >= 4);
            let record = match listed.omitted_bytes {
                0 => listed.record,
                _ => {
                    reader.get(&[position.key()]).ok()?.pop().flatten().expect("the first key has its record")
                }
            };
            let entry =
                committed.unlocked(record).plain(reader.wall_ms()).and_then(|version| version.entry());
            found.extend(entry.map(|entry| (position.key(), entry.bytes)));
        }
        Some(())
    }
}

impl SnapshotRelay for &mut Tenant<'_> {
    fn ask(&mut self, question: SnapshotQuestion) -> Bytes {
        let cell = Slot::new(self.asked.cell()).expect("a cell begins with the slot of its number");
        let query = SnapshotQuery { cell, id: self.backup.1, question };
        match self.request(cell, |ticket| ShardInput::Snapshot(ticket, query)) {
            Some(Outcome::Changed(answer)) => answer.reply,
            _ => Bytes::new(),
        }
    }
}
