//! A follower between a simulated source and cluster, in virtual time.
//!
//! Writers act between any two calls. Feeds are late, connections break, the source is flushed, and abandoned writes arrive after newer ones.
//! `CLOCKWISE_FIRST_SEED` chooses other seeds.

use super::{
    follower::{Follower, RoundError, Sides},
    ledger::CopyLedger,
    streams::KnownStreams,
    target::ListedCopy,
    throttle::LARGE_BYTES,
};
use crate::{
    Entry, Error, ErrorKind, Key, Result,
    lines::{LineReader, TargetDatabase},
    redis::{
        SourceBatch, SourceKey,
        changes::{SourceChanges, Untold},
    },
    skipped::{SkipReason, SkippedKey},
};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// The source has keys below this number. Only the cluster has the key with this number.
const KEYS: usize = 10;
const LARGE_KEY: usize = 1;
/// Keys from this number are streams, with a group unless their value is 0.
const STREAMS: usize = 7;
/// The value that cannot be copied.
const UNFIT: u8 = 4;

/// What the simulated sides hide from the follower, to show that the checker notices.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Hidden {
    Nothing,
    Flushes,
    GroupChanges,
    LateWrites,
    FeedDelay,
    ClusterKeys,
    LostKeys,
}

struct SimulatedSides {
    random: fastrand::Rng,
    hidden: Hidden,
    now: Instant,
    is_calm: bool,
    has_feed: bool,
    /// For each key, all its values with their times.
    history: Vec<Vec<(Instant, Option<u8>)>>,
    feed: VecDeque<(Instant, usize)>,
    untold: Option<Untold>,
    cursors: [usize; 2],
    asked: Vec<usize>,
    cluster: Vec<Option<Entry>>,
    unacknowledged: Vec<(usize, Option<Entry>)>,
    late: Vec<(usize, Option<Entry>)>,
}

fn name(key: usize) -> SourceKey {
    SourceKey { database: 0, name: vec![b'a' + key as u8].into() }
}

fn number(name: &[u8]) -> usize {
    usize::from(name[0] - b'a')
}

/// What the cluster should have for a value.
fn entry(key: usize, value: Option<u8>) -> Option<Entry> {
    let (value, stored) = (value.filter(|it| *it != UNFIT)?, name(key).storable().unwrap());
    if key < STREAMS {
        return Some(Entry::plain(
            stored,
            vec![value; if key == LARGE_KEY { LARGE_BYTES } else { 1 }].into(),
            None,
        ));
    }
    let groups = if value == 0 {
        String::new()
    } else {
        format!(r#"{{"name":"{value}","last_id":"0-0","entries_read":null,"consumers":[],"pending":[]}}"#)
    };
    let line = format!(r#"{{"key":"s","type":"stream","value":[],"stream":{{"groups":[{groups}]}}}}"#);
    Some(Entry {
        key: stored,
        ..LineReader::new(line.as_bytes(), TargetDatabase::AsNamed).next().unwrap().unwrap()
    })
}

impl SimulatedSides {
    fn value(&self, key: usize) -> Option<u8> {
        self.history[key].last().unwrap().1
    }

    fn happens(&mut self, one_in: u32) -> bool {
        !self.is_calm && self.random.u32(..one_in) == 0
    }

    fn pass_time(&mut self) {
        let longest_ms = if self.happens(10) { 400 } else { 20 };
        self.now += Duration::from_millis(self.random.u64(1..longest_ms));
        if self.happens(200) {
            self.history[1..KEYS].iter_mut().for_each(|values| values.push((self.now, None)));
            self.untold = self.untold.max((self.hidden != Hidden::Flushes).then_some(Untold::Keys));
        } else if self.happens(3) {
            let (key, value) =
                (self.random.usize(1..KEYS), Some(self.random.u8(..7)).filter(|it| *it <= UNFIT));
            match (self.value(key), value) {
                (Some(old @ ..UNFIT), Some(..UNFIT)) if key >= STREAMS => {
                    let untold = if old == 0 { Untold::Streams } else { Untold::StreamsWithGroups };
                    self.untold = self.untold.max((self.hidden != Hidden::GroupChanges).then_some(untold));
                }
                _ => self.feed.push_back((self.now, key)),
            }
            self.history[key].push((self.now, value));
        }
    }

    fn call_source(&mut self) -> Result<()> {
        self.pass_time();
        if !self.happens(120) {
            return Ok(());
        }
        (0..10).for_each(|_| self.pass_time());
        (self.feed, self.untold, self.asked, self.cursors[0]) = (VecDeque::new(), None, Vec::new(), KEYS);
        Err(Error { kind: ErrorKind::Unavailable, message: String::new() })
    }

    /// The first key whose value in the cluster is not one that the source has had since this moment.
    fn stale_key(&self, since: Instant) -> Option<usize> {
        (0..KEYS).find(|key| {
            let values = &self.history[*key];
            let first = values.partition_point(|(at, _)| *at < since).saturating_sub(1);
            values[first..].iter().all(|(_, value)| entry(*key, *value) != self.cluster[*key])
        })
    }
}

impl Sides for SimulatedSides {
    fn now(&self) -> Instant {
        self.now
    }

    fn wall_ms(&self) -> u64 {
        0
    }

    fn changes(&mut self) -> Result<SourceChanges> {
        let asked_at = self.now;
        self.call_source()?;
        let told = self.feed.drain(..self.feed.partition_point(|(at, _)| *at < asked_at));
        Ok(SourceChanges {
            keys: told.filter(|_| self.has_feed).map(|(_, key)| name(key)).collect(),
            gone: Vec::new(),
            untold: if self.has_feed { self.untold.take() } else { Some(Untold::Keys) },
            complete_at: if self.hidden == Hidden::FeedDelay { self.now } else { asked_at },
        })
    }

    fn begin_scan(&mut self) {
        self.cursors[0] = 0;
    }

    fn begin_listing(&mut self) {
        self.cursors[1] = 0;
    }

    fn ask_next_page(&mut self) -> Result<bool> {
        self.call_source()?;
        let page = self.cursors[0]..KEYS.min(self.cursors[0] + 3);
        (self.cursors[0], self.asked) =
            (page.end, page.clone().filter(|key| self.value(*key).is_some()).collect());
        Ok(!page.is_empty())
    }

    fn ask(&mut self, keys: Vec<SourceKey>) {
        self.asked.extend(keys.iter().map(|key| number(&key.name)));
    }

    fn next_batch(&mut self) -> Result<Option<SourceBatch>> {
        let Some(key) = self.asked.pop() else { return Ok(None) };
        self.call_source()?;
        let mut batch = SourceBatch::default();
        match self.value(key) {
            None => batch.absent.extend(name(key).storable()),
            Some(UNFIT) => batch.skipped.push(SkippedKey {
                database: 0,
                name: name(key).name,
                reason: SkipReason::FieldExpiry,
            }),
            value => batch.entries.extend(entry(key, value)),
        }
        Ok(Some(batch))
    }

    fn list_cluster(&mut self) -> Result<Option<Vec<ListedCopy>>> {
        self.pass_time();
        let page = self.cursors[1]..self.cluster.len().min(self.cursors[1] + 4);
        self.cursors[1] = page.end;
        let is_listed = |key: &usize| {
            self.cluster[*key].is_some() && (self.hidden != Hidden::ClusterKeys || *key == KEYS)
        };
        Ok((!page.is_empty()).then(|| page.filter(is_listed).map(|key| (name(key), None)).collect()))
    }

    fn write(&mut self, entry: Entry) -> Result<()> {
        self.unacknowledged.push((number(entry.key.name()), Some(entry)));
        Ok(())
    }

    fn delete(&mut self, key: Key) -> Result<()> {
        self.unacknowledged.push((number(key.name()), None));
        Ok(())
    }

    fn flush(&mut self) -> Result<()> {
        self.pass_time();
        if self.happens(20) {
            self.late.extend(self.unacknowledged.clone());
        }
        self.unacknowledged.drain(..).for_each(|(key, entry)| self.cluster[key] = entry);
        Ok(())
    }

    fn take_doubtful(&mut self) -> Vec<SourceKey> {
        let late = if self.is_calm || self.happens(8) { std::mem::take(&mut self.late) } else { Vec::new() };
        late.iter().for_each(|(key, entry)| self.cluster[*key].clone_from(entry));
        late.iter().filter(|_| self.hidden != Hidden::LateWrites).map(|(key, _)| name(*key)).collect()
    }

    fn report_lost(&mut self, _: u64) -> Result<bool> {
        assert!(self.is_calm || self.hidden != Hidden::Nothing, "no key was lost");
        Ok(self.hidden == Hidden::Nothing)
    }

    fn report(&mut self, _: SkippedKey) -> Result<()> {
        Ok(())
    }
}

/// Checks after each round that the lag is true, and after the writers have stopped that both sides become equal.
fn run(seed: u64, hidden: Hidden) -> Result<(), String> {
    let (mut random, now) = (fastrand::Rng::with_seed(seed), Instant::now());
    let (deletes_extra, has_feed) = (random.bool(), random.u8(..5) > 0);
    let ledger = CopyLedger::new(if deletes_extra && random.bool() { 4 } else { KEYS + 1 });
    let mut follower = Follower::new(deletes_extra, ledger, KnownStreams::new(random.usize(100..1_000)), now);
    let mut sides = SimulatedSides {
        history: (0..=KEYS).map(|key| vec![(now, (key < KEYS).then_some(0))]).collect(),
        cluster: (0..=KEYS).map(|key| entry(key, (key == KEYS || deletes_extra).then_some(1))).collect(),
        random,
        hidden,
        now,
        is_calm: false,
        has_feed,
        feed: VecDeque::new(),
        untold: None,
        cursors: [0; 2],
        asked: Vec::new(),
        unacknowledged: Vec::new(),
        late: Vec::new(),
    };
    for round in 0..40 {
        sides.pass_time();
        match follower.round(&mut sides, false) {
            Ok(()) => {
                if let Some(key) = follower.current_at.and_then(|at| sides.stale_key(at)) {
                    return Err(format!("after round {round}, key {key} is older than the lag says"));
                }
                if !follower.is_scanning() {
                    follower.list_page(&mut sides).unwrap();
                }
            }
            Err(RoundError::Source(_)) => {}
            Err(RoundError::Final(error)) => return Err(error.message),
        }
    }
    sides.is_calm = true;
    sides.pass_time();
    let (stopped_at, is_urgent) = (sides.now, sides.random.bool());
    while follower.current_at < Some(stopped_at) {
        follower.round(&mut sides, is_urgent).unwrap();
        assert!(sides.now < stopped_at + Duration::from_secs(5), "seed {seed} does not catch up");
    }
    let extra = [u64::from(sides.cluster[KEYS].is_some()), follower.extra_keys];
    match sides.stale_key(stopped_at) {
        Some(key) => Err(format!("key {key} differs at the end")),
        None if extra != [u64::from(!deletes_extra); 2] => {
            Err(format!("extra keys, kept and counted: {extra:?}"))
        }
        None if follower.ledger.has_overflowed => Ok(()),
        None => lose_data(follower, sides),
    }
}

/// First the cluster loses a key, which must come back. Then the source is set back, which must not change the cluster.
fn lose_data(mut follower: Follower, mut sides: SimulatedSides) -> Result<(), String> {
    let catch_up = |follower: &mut Follower, sides: &mut SimulatedSides| {
        let now = Some(sides.now);
        while follower.current_at < now {
            follower.round(sides, true)?;
        }
        Ok::<_, RoundError>(())
    };
    let (whole, key) = (sides.cluster.clone(), sides.random.usize(1..KEYS));
    (sides.cluster[key], follower.is_listing) = (None, false);
    while follower.list_page(&mut sides).unwrap().is_some() {}
    catch_up(&mut follower, &mut sides).unwrap();
    let unfit = (0..KEYS).filter(|key| sides.value(*key) == Some(UNFIT)).count() as u64;
    if sides.cluster != whole || follower.ledger.skipped_keys() != unfit {
        return Err(format!("key {key} stays lost, or the skipped keys are miscounted"));
    }
    let older = sides.history[key][sides.random.usize(..sides.history[key].len())].1;
    let is_intact = older == sides.value(key);
    sides.history[key].push((sides.now, older));
    follower.distrusts_source = true;
    follower.scan_again(&sides);
    let has_stopped = catch_up(&mut follower, &mut sides).is_err();
    sides.flush().unwrap();
    if is_intact && has_stopped
        || (whole[key].is_some() || follower.deleted_keys > 0) && sides.cluster != whole
    {
        return Err(format!("a restart with key {key} at {older:?} is misjudged"));
    }
    Ok(())
}

#[test]
fn the_lag_is_true_and_both_sides_become_equal() {
    let first = std::env::var("CLOCKWISE_FIRST_SEED").map_or(0, |seed| seed.parse().unwrap());
    for seed in first..first + 100 {
        assert_eq!(run(seed, Hidden::Nothing), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_checker_notices_each_kind_of_missed_change() {
    for hidden in [
        Hidden::Flushes,
        Hidden::GroupChanges,
        Hidden::LateWrites,
        Hidden::FeedDelay,
        Hidden::ClusterKeys,
        Hidden::LostKeys,
    ] {
        assert!((0..100).any(|seed| run(seed, hidden).is_err()), "{hidden:?}");
    }
}
