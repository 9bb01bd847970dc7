//! Switches local reads on and off at each server, and checks that the holder of a lease is behind no other server (rule R115).

use crate::{
    clock::WALL_BASE_MS,
    profile::RunPlan,
    random::{chance, stream},
    server::SimServer,
};
use bytes::Bytes;
use clockwise_core::{
    limits::SLOTS,
    protocol::request::Level,
    records::{key, slot::Slot, storage::Storage, version::Record},
};
use fastrand::Rng;
use std::collections::{BTreeSet, VecDeque};

/// How many keys of the last requests are read.
const KEYS: usize = 4;
/// No record is collected so soon after its write.
const RECENT_MS: u64 = 1_000;
/// Per mille of the ticks at which a server has local reads switched off.
const OFF_PER_MILLE: u32 = 2;

/// Per mille of a holder's ticks after which it is paused or cut off.
const STRIKES_PER_MILLE: u32 = 60;

/// A client at every server, also at a paused one, that only takes reads which need no message.
#[derive(Debug)]
pub struct LeaseCheck {
    has_local_reads: bool,
    /// A frozen holder may read old values.
    expects_fresh: bool,
    rng: Rng,
    keys: VecDeque<Bytes>,
    slots: BTreeSet<Slot>,
    /// The server that has answered the last read.
    holder: Option<usize>,
    /// How many of its reads were answered.
    pub reads: u64,
    /// The first one that was stale.
    pub stale: Option<String>,
}

impl LeaseCheck {
    pub(super) fn new(plan: &RunPlan) -> LeaseCheck {
        LeaseCheck {
            has_local_reads: plan.local_reads,
            expects_fresh: !plan.freezes_clocks,
            rng: stream(plan.seed, "leases", 0),
            keys: VecDeque::new(),
            slots: BTreeSet::from_iter(Slot::new(SLOTS - 1)),
            holder: None,
            reads: 0,
            stale: None,
        }
    }

    pub(super) fn note_request(&mut self, key: &Bytes) {
        if self.has_local_reads && key::is_namespaced(key) && !self.keys.contains(key) {
            self.keys.push_front(key.clone());
            self.keys.truncate(KEYS);
            self.slots.insert(Slot::of(key));
        }
    }

    /// Servers learn of a new mode at different times, so each one changes it on its own.
    pub(super) fn on_tick(&mut self, server: &mut SimServer) {
        if !self.has_local_reads {
            return;
        }
        let is_on = !chance(&mut self.rng, OFF_PER_MILLE);
        for shard in 0..server.shards() {
            let own = self.slots.iter().copied().filter(|it| is_on && server.shard_of(Some(*it)) == shard);
            let own = Vec::from_iter(own);
            server.process.iter_mut().for_each(|it| it.units[shard].shard.set_local_reads(&own));
        }
    }

    /// Whether a fault should hit a server after its tick, which may have sent a renewal.
    pub(super) fn strikes(&mut self, server: usize) -> bool {
        self.holder.take_if(|it| *it == server).is_some() && chance(&mut self.rng, STRIKES_PER_MILLE)
    }

    /// Reads one key at all servers. Records have only decided writes, so a later one elsewhere may have reached a client.
    pub(super) fn read(&mut self, servers: &mut [SimServer], at_us: u64) {
        let Some(key) = self.rng.choice(&self.keys) else { return };
        for holder in 0..servers.len() {
            let Some(own) = read_locally(&mut servers[holder], key, at_us) else { continue };
            (self.reads, self.holder) = (self.reads + 1, Some(holder));
            // An old record that is missing may be collected here, and not yet elsewhere.
            let is_recent = |it: &Record| WALL_BASE_MS + at_us / 1_000 < it.hi.wall_ms() + RECENT_MS;
            let is_later =
                |it: &Record| it.last_decided() > own.last_decided() && (!own.is_empty() || is_recent(it));
            let later = servers.iter_mut().filter_map(|it| stored(it, key)).find(is_later);
            if let Some(later) = later.filter(|it| self.expects_fresh && value_of(it) != value_of(&own)) {
                let what = format!(
                    "at {at_us} us s{} reads {own:?} of {key:?}, but {later:?} is decided",
                    holder + 1
                );
                self.stale.get_or_insert(what);
            }
        }
    }
}

fn read_locally(server: &mut SimServer, key: &Bytes, at_us: u64) -> Option<Record> {
    let (shard, now) = (server.shard_of(Some(Slot::of(key))), server.clock.now(at_us));
    let unit = &mut server.process.as_mut()?.units[shard];
    Some(unit.shard.read_from_memory(key, Level::SLOPPY, now, &mut unit.store, &mut unit.out)?.record)
}

fn stored(server: &mut SimServer, key: &Bytes) -> Option<Record> {
    let (slot, shard) = (Slot::of(key), server.shard_of(Some(Slot::of(key))));
    Record::decode(server.process.as_mut()?.units[shard].store.get_from_memory(slot, key)?.0).ok()
}

fn value_of(record: &Record) -> Option<Bytes> {
    Some(record.plain(0)?.entry()?.bytes)
}
