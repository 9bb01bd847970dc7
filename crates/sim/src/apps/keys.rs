//! The keys that applications use now. A key is retired after a while, so that its history stays short enough to be searched for an order.

use super::history::{AppKey, Reply, Use};
use bytes::Bytes;
use fastrand::Rng;

/// After this many calls that were not rejected, a key gets no new work.
const CALLS: usize = 80;
/// After this many calls that may take effect at any time, a key gets no new work. Each such call multiplies the possible orders.
const UNCLEAR: usize = 8;
/// Most calls of a key that were not rejected, without the last read.
const MOST_CALLS: usize = 120;

/// Keys that all clients use in the same way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pool {
    /// Locks.
    Locks,
    /// Counters for which clients compete.
    HotCounters,
    /// So many counters that the servers' Paxos tables fill.
    ManyCounters,
    /// Watched keys.
    Watched,
    /// Keys with all kinds of writes.
    Mixed,
}

impl Pool {
    /// The use of its keys, and how many it has.
    fn shape(self) -> (Use, usize) {
        match self {
            Pool::Locks => (Use::Lock, 2),
            Pool::HotCounters => (Use::Counter, 2),
            Pool::ManyCounters => (Use::Counter, 96),
            Pool::Watched => (Use::Watch, 2),
            Pool::Mixed => (Use::Mixed, 3),
        }
    }
}

/// How many calls a key has had, and how many of them have an unknown outcome.
#[derive(Clone, Copy, Debug, Default)]
struct Wear {
    calls: usize,
    unclear: usize,
}

/// All keys of a run.
#[derive(Debug, Default)]
pub struct KeyPools {
    /// In the order of their first use.
    pub all: Vec<AppKey>,
    wear: Vec<Wear>,
    pools: [Vec<usize>; 5],
}

impl KeyPools {
    /// A key that nobody has used.
    pub fn fresh(&mut self, used_as: Use, rng: &mut Rng) -> usize {
        let name = format!("{used_as:?}-{}-{:x}", self.all.len(), rng.u32(..)).to_lowercase();
        self.all.push(AppKey { name: Bytes::from(name), used_as });
        self.wear.push(Wear::default());
        self.all.len() - 1
    }

    /// Any key of a pool.
    pub fn any(&mut self, pool: Pool, rng: &mut Rng) -> usize {
        let (used_as, size) = pool.shape();
        let at = rng.usize(0..size);
        let present = self.pools[pool as usize].get(at).copied();
        if let Some(key) = present.filter(|key| !self.is_worn(*key)) {
            return key;
        }
        let key = self.fresh(used_as, rng);
        match present {
            Some(_) => self.pools[pool as usize][at] = key,
            None => self.pools[pool as usize].push(key),
        }
        key
    }

    /// Whether a key should get no new work.
    pub fn is_worn(&self, key: usize) -> bool {
        self.wear[key].calls >= CALLS || self.wear[key].unclear >= UNCLEAR
    }

    /// Counts calls. False if the key has had too many.
    pub fn admit(&mut self, key: usize, calls: usize) -> bool {
        let has_room = self.wear[key].calls + calls <= MOST_CALLS;
        self.wear[key].calls += calls * usize::from(has_room);
        has_room
    }

    /// Notes how a call of a key has ended.
    pub fn note(&mut self, key: usize, reply: &Reply, by_stand_in: bool) {
        let wear = &mut self.wear[key];
        wear.calls = wear.calls.saturating_sub(usize::from(*reply == Reply::Rejected));
        wear.unclear += usize::from(reply.is_unclear() || by_stand_in);
    }

    /// The keys for which clients compete now. Faults aim at their owners.
    pub fn contended(&self) -> impl Iterator<Item = &Bytes> {
        let pools = [Pool::Locks, Pool::HotCounters, Pool::Watched, Pool::Mixed].into_iter();
        pools.flat_map(|pool| &self.pools[pool as usize]).map(|key| &self.all[*key].name)
    }
}
