//! Samples of the requests for keys, from which the hottest keys are estimated.
//!
//! A shard counts its samples in one table for each period of five seconds, and keeps three periods. So an estimate forgets old
//! requests, and the name of a key leaves the memory about 15 seconds after its last request.
//!
//! A table is a Space-Saving summary (Metwally, Agrawal and El Abbadi), divided into sets like a processor's cache: a sample visits
//! eight entries instead of all. A key with more than an eighth of its set's samples is certainly in the table.

use crate::system::sync::Mutex;
use clockwise_core::{
    base::small_map::SmallMap,
    records::key::{self, Namespace},
};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

/// The mean distance between two samples, in requests.
pub(crate) const SAMPLE_ONE_IN: u32 = 64;
/// The time over which requests are counted.
pub(crate) const WINDOW_MS: u64 = 2 * PERIOD_MS;
const PERIOD_MS: u64 = 5_000;
const SETS: usize = 32;
/// The entries of a set.
const WAYS: usize = 8;
/// An odd number with well-spread bits: 2^64 divided by the golden ratio.
const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

/// Chooses the requests of a shard that become samples.
#[derive(Debug)]
pub(crate) struct Sampler {
    /// The requests up to and including the next sample.
    left: u32,
    random: u64,
    table: Arc<Mutex<Periods>>,
    /// Whether the table may have names. An idle shard does not even lock the table.
    has_samples: bool,
}

impl Sampler {
    /// Counts a request, and returns whether it is a sample. Then [`Sampler::sample`] must follow.
    #[inline(always)]
    pub(crate) fn is_due(&mut self) -> bool {
        self.left = self.left.wrapping_sub(1);
        self.left == 0
    }

    /// Counts a sample of a stored key.
    #[inline(never)]
    pub(crate) fn sample(&mut self, key: &[u8], is_write: bool, now_ms: u64) {
        self.skip();
        // A shard never waits for a reader of the table. The rare sample that meets a reader is lost.
        if let Some(mut table) = self.table.try_lock() {
            table.current(now_ms).add(key, is_write);
            self.has_samples = true;
        }
    }

    /// Chooses the next sample. The distance is random: a fixed one would see only some keys of traffic that repeats itself.
    pub(crate) fn skip(&mut self) {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.left = 1 + (self.random >> 32) as u32 % (2 * SAMPLE_ONE_IN - 1);
    }

    /// Drops the periods that have left the window. Called once a second.
    pub(crate) fn forget_old(&mut self, now_ms: u64) {
        if self.has_samples
            && let Some(mut table) = self.table.try_lock()
        {
            table.forget_old(now_ms);
            self.has_samples = !table.0.is_empty();
        }
    }
}

/// The periods of one shard that have samples, the oldest first.
#[derive(Clone, Debug, Default)]
struct Periods(VecDeque<Period>);

#[derive(Clone, Debug, Default)]
struct Period {
    /// The monotonic time, divided by [`PERIOD_MS`].
    number: u64,
    samples: u64,
    /// Those of the samples that are of namespaces.
    of_namespaces: SmallMap<Option<Namespace>, u64>,
    sets: Vec<[Entry; WAYS]>,
}

#[derive(Clone, Debug, Default)]
struct Entry {
    key: Option<Arc<[u8]>>,
    hash: u64,
    /// The samples of this key and of all keys that had the entry before. The entry with the fewest is replaced.
    inherited: u32,
    /// The samples since the key has got the entry. An estimate uses only these, so that a rare key never looks hot.
    reads: u32,
    writes: u32,
}

impl Periods {
    fn current(&mut self, now_ms: u64) -> &mut Period {
        let number = now_ms / PERIOD_MS;
        if self.0.back().is_none_or(|last| last.number < number) {
            self.forget_old(now_ms);
            self.0.push_back(Period { number, sets: vec![Default::default(); SETS], ..Period::default() });
        }
        self.0.back_mut().expect("a period was added if there was none")
    }

    fn forget_old(&mut self, now_ms: u64) {
        self.0.retain(|period| period.weight(now_ms) > 0.0);
    }
}

impl Period {
    /// The part of the period that lies within the window, from 0 to 1.
    fn weight(&self, now_ms: u64) -> f64 {
        let inside_ms = ((self.number + 1) * PERIOD_MS + WINDOW_MS).saturating_sub(now_ms);
        inside_ms.min(PERIOD_MS) as f64 / PERIOD_MS as f64
    }

    fn add(&mut self, key: &[u8], is_write: bool) {
        self.samples += 1;
        if key::is_namespaced(key) {
            *self.of_namespaces.entry(key::namespace_of(key)).or_default() += 1;
        }
        let hash = hash_of(key);
        let set = &mut self.sets[(hash >> (u64::BITS - SETS.ilog2())) as usize];
        let entry = match set.iter().position(|entry| entry.hash == hash && entry.key.as_deref() == Some(key))
        {
            Some(at) => &mut set[at],
            None => {
                let least = set.iter_mut().min_by_key(|entry| entry.inherited).expect("a set has entries");
                *least =
                    Entry { key: Some(key.into()), hash, inherited: least.inherited, reads: 0, writes: 0 };
                least
            }
        };
        entry.inherited += 1;
        *(if is_write { &mut entry.writes } else { &mut entry.reads }) += 1;
    }
}

/// Keys that collide only share a set, so the hash needs no secret.
fn hash_of(key: &[u8]) -> u64 {
    let mix = |hash: u64, word: u64| (hash.rotate_left(29) ^ word).wrapping_mul(MIX);
    let (words, rest) = key.as_chunks();
    let hash = words.iter().fold(key.len() as u64, |hash, word| mix(hash, u64::from_le_bytes(*word)));
    mix(mix(hash, rest.iter().fold(0, |word, byte| word << 8 | u64::from(*byte))), 0)
}

/// Samples within the window. Those of the oldest period count in part.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct SampleCounts {
    pub(crate) reads: f64,
    pub(crate) writes: f64,
}

/// The tables of all shards.
#[derive(Debug)]
pub(crate) struct HotKeys(Vec<Arc<Mutex<Periods>>>);

impl HotKeys {
    pub(crate) fn new(shards: u16) -> HotKeys {
        HotKeys((0..shards).map(|_| Arc::default()).collect())
    }

    /// The sampler that fills the table of a shard. `seed` should differ between servers.
    pub(crate) fn sampler(&self, shard: u16, seed: u64) -> Sampler {
        let table = Arc::clone(&self.0[usize::from(shard)]);
        let mut sampler = Sampler { left: 0, random: seed.wrapping_mul(MIX) | 1, table, has_samples: false };
        sampler.skip();
        sampler
    }

    /// The samples of each stored key in the tables, and the samples of all keys of one keyspace.
    pub(crate) fn samples(
        &self,
        now_ms: u64,
        namespace: Option<Namespace>,
    ) -> (BTreeMap<Arc<[u8]>, SampleCounts>, f64) {
        let (mut keys, mut all) = (BTreeMap::<_, SampleCounts>::new(), 0.0);
        for table in &self.0 {
            let periods = table.lock().clone();
            for period in periods.0 {
                let weight = period.weight(now_ms);
                let samples = match namespace {
                    Some(_) => period.of_namespaces.get(&namespace).copied().unwrap_or(0),
                    None => period.samples - period.of_namespaces.values().sum::<u64>(),
                };
                all += weight * samples as f64;
                if weight <= 0.0 {
                    continue;
                }
                for entry in period.sets.into_iter().flatten() {
                    let Some(key) = entry.key else { continue };
                    let counts = keys.entry(key).or_default();
                    counts.reads += weight * f64::from(entry.reads);
                    counts.writes += weight * f64::from(entry.writes);
                }
            }
        }
        (keys, all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sends requests evenly from `from_ms` on, 100 in each millisecond. `request` gives the key, and whether it is written.
    fn load(sampler: &mut Sampler, from_ms: u64, requests: u64, request: impl Fn(u64) -> (String, bool)) {
        for number in 0..requests {
            if sampler.is_due() {
                let (key, is_write) = request(number);
                sampler.sample(key.as_bytes(), is_write, from_ms + number / 100);
            }
        }
    }

    #[track_caller]
    fn assert_near(samples: f64, requests: f64) {
        let estimate = samples * f64::from(SAMPLE_ONE_IN);
        assert!((estimate / requests - 1.0).abs() < 0.25, "{estimate} for {requests}");
    }

    #[test]
    fn a_key_with_a_few_percent_is_found_among_a_million_others() {
        let hot = HotKeys::new(1);
        load(&mut hot.sampler(0, 1), 0, 2_300_000, |number| match number % 100 {
            0..3 => ("hot".to_owned(), false),
            3 => ("hot".to_owned(), true),
            _ => (format!("user:{number}"), false),
        });
        let (mut keys, all) = hot.samples(23_000, None);
        assert_near(all, 1_000_000.0);
        assert!(keys.len() <= 3 * SETS * WAYS);
        let counts = keys.remove(&b"hot"[..]).unwrap();
        assert_near(counts.reads, 30_000.0);
        assert_near(counts.writes, 10_000.0);
        assert!(keys.values().all(|counts| counts.reads <= 1.0), "a rare key inherits no samples");
    }

    #[test]
    fn traffic_that_repeats_itself_is_sampled_evenly() {
        for keys in [2, 64, 127] {
            let hot = HotKeys::new(1);
            load(&mut hot.sampler(0, keys), 0, 990_000, |number| {
                (u64::from(number % keys == 0).to_string(), false)
            });
            assert_near(hot.samples(9_900, None).0[&b"1"[..]].reads, 990_000.0 / keys as f64);
        }
    }

    #[test]
    fn keys_of_one_pattern_fill_all_sets() {
        for pattern in ["#", "user:#", "{tag}:#:profile"] {
            let mut sets = [0; SETS];
            for number in 0..3_200 {
                let hash = hash_of(pattern.replace('#', &number.to_string()).as_bytes());
                sets[(hash >> (u64::BITS - SETS.ilog2())) as usize] += 1;
            }
            assert!(sets.iter().all(|keys| (50..150).contains(keys)), "{pattern}: {sets:?}");
        }
    }

    #[test]
    fn the_count_of_a_key_decays_until_it_is_dropped() {
        let hot = HotKeys::new(1);
        let mut sampler = hot.sampler(0, 1);
        load(&mut sampler, 0, 500_000, |_| ("hot".to_owned(), false));
        let reads = |now_ms| hot.samples(now_ms, None).0[&b"hot"[..]].reads;
        assert_eq!(reads(12_500), reads(10_000) / 2.0);
        let name = hot.samples(5_000, None).0.into_keys().next().unwrap();
        assert_eq!(hot.samples(15_000, None), (BTreeMap::new(), 0.0));
        sampler.forget_old(15_000);
        assert!(Arc::strong_count(&name) == 1 && !sampler.has_samples);
    }
}
