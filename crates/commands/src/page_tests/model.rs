//! Random commands on pages, against the same commands on an inline collection without a limit.

use super::*;
use crate::collection::{ValueType, changed_pages, needs_pages, read_page};
use alloc::{format, string::ToString};
use fastrand::Rng;

/// Makes random commands.
struct Commands {
    random: Rng,
    kind: ValueType,
    /// Whether all scores are equal, as ranges of members need.
    is_lex: bool,
    len: usize,
    is_growing: bool,
}

impl Commands {
    /// Short names, integers, and long names that differ only at their end.
    fn name(&mut self) -> String {
        let id = self.random.usize(..if self.kind == ValueType::List { 300 } else { 3_000 });
        match id % 8 {
            0 => id.to_string(),
            1 => format!("{id:->16}"),
            2 if id % 256 == 2 => format!("{id:x<9000}"),
            2..5 => format!("{id:_>900}"),
            _ => format!("{id:.<700}"),
        }
    }

    fn score(&mut self) -> String {
        match self.random.i32(-60..60) {
            _ if self.is_lex => "0".into(),
            59 => "inf".into(),
            -60 => "-inf".into(),
            58 => "-0".into(),
            score => (f64::from(score) / 2.0).to_string(),
        }
    }

    fn rank(&mut self) -> i64 {
        self.random.i64(-(self.len as i64) - 2..self.len as i64 + 2)
    }

    /// Fills in a pattern: `N` is a name, `S` a score, `B` and `L` are bounds of scores and members, `R` is a rank, `W` two ranks that
    /// are close, `C` a count, and `I` a small integer. What follows `*` is repeated.
    fn fill(&mut self, pattern: &str) -> String {
        let (once, repeated) = pattern.split_once(" * ").unwrap_or((pattern, ""));
        let repeats = if self.random.bool() { 1 } else { self.random.usize(1..40) };
        let words = once.split(' ').chain((0..repeats).flat_map(|_| repeated.split_whitespace()));
        let mut word = |word: &str| match word {
            "N" => self.name(),
            "S" => self.score(),
            "B" => format!("{}{}", ["", "("][self.random.usize(..2)], self.score()),
            "L" if self.random.u8(..8) == 0 => ["-", "+"][self.random.usize(..2)].into(),
            "L" => format!("{}{}", ["[", "("][self.random.usize(..2)], self.name()),
            "R" => self.rank().to_string(),
            "W" => Some(self.rank()).map(|rank| format!("{rank} {}", rank + self.random.i64(0..60))).unwrap(),
            "C" => self.random.usize(1..30).to_string(),
            "I" => self.random.i32(-3..4).to_string(),
            _ => word.into(),
        };
        words.map(&mut word).collect::<Vec<_>>().join(" ")
    }

    fn next(&mut self) -> String {
        let [adds, removes, others] = patterns(self.kind, self.is_lex);
        let group = match self.random.u8(..20) {
            0..10 => others,
            10 if self.is_growing => removes.split(',').next().unwrap(),
            _ if self.is_growing => adds,
            _ => removes,
        };
        let pattern = self.random.choice(group.split(',').collect::<Vec<_>>()).unwrap();
        self.fill(pattern.trim())
    }
}

/// Commands that add, that remove, and others.
fn patterns(kind: ValueType, is_lex: bool) -> [&'static str; 3] {
    match kind {
        ValueType::Hash => [
            "hset k * N I, hset k * N N, hsetnx k N N, hincrby k N I, hincrbyfloat k N 0.5",
            "hdel k * N",
            "hget k N, hmget k * N, hexists k N, hstrlen k N, hlen k",
        ],
        ValueType::Set => ["sadd k * N", "srem k * N", "sismember k N, smismember k * N, scard k"],
        ValueType::List => [
            "lpush k * N, rpush k * N, linsert k before N N, linsert k after N N",
            "lrem k I N, lpop k, rpop k, lpop k C, rpop k C, ltrim k C -9, ltrim k 0 -7",
            "llen k, lindex k R, lrange k W, lrange k R R, lset k R N, lpos k N, lpos k N rank I count C, \
             lpos k N rank -1 count 0 maxlen 200, lmove k k left right, lmove k k left left, rpoplpush k k",
        ],
        _ if is_lex => [
            "zadd k * S N",
            "zrem k * N, zpopmin k C, zremrangebyrank k W, zremrangebylex k [2 (21",
            "zrank k N, zlexcount k L L, zrangebylex k L L limit I C, zrevrangebylex k L L limit C I, zcount k B B",
        ],
        _ => [
            "zadd k * S N, zadd k gt ch * S N, zadd k nx * S N, zincrby k S N",
            "zrem k * N, zpopmin k, zpopmax k C, zremrangebyrank k W, zremrangebyscore k 3 4",
            "zcard k, zscore k N, zmscore k * N, zrank k N withscore, zrevrank k N, zcount k B B, zrevrange k W, \
             zrange k W withscores, zrangebyscore k B B limit I C, zrevrangebyscore k B B limit C I, zadd k xx * S N",
        ],
    }
}

/// The order of a hash's fields depends on its form.
fn comparable(collection: Option<Collection>) -> Option<Collection> {
    let collection = collection?;
    let mut items = collection.to_vec();
    if collection.kind() == ValueType::Hash {
        items.sort_by_key(|item| item.key);
    }
    Collection::pack(collection.kind(), items).ok()
}

/// Reads the collection a few pages at a time while it changes.
#[derive(Default)]
struct Follower {
    snapshot: Option<Snapshot>,
    completed: usize,
}

impl Follower {
    fn step(&mut self, shelf: &Shelf, expected: impl Fn() -> Option<Collection>) {
        let Some(root) = shelf.root() else { return };
        let snapshot = self.snapshot.get_or_insert_with(|| Snapshot::new(root.clone()));
        let since = snapshot.root().changes();
        snapshot.set_root(root.clone());
        let slot = SlotDraft::new(&KEY, &shelf.keys, Conditions::at(0));
        for (number, page) in
            changed_pages(&root, crate::collection::WhichTree::First, since, &slot, 20_000).unwrap()
        {
            snapshot.add(number, page);
        }
        for (number, version) in snapshot.missing(8) {
            assert_eq!(read_page(&root, number, version + 1, &slot).unwrap(), None);
            snapshot.add(number, read_page(&root, number, version, &slot).unwrap().unwrap());
        }
        if snapshot.missing(1).is_empty() {
            assert!(snapshot.memory_bytes() > root.item_bytes());
            assert!(
                comparable(self.snapshot.take().unwrap().into_collection(usize::MAX).ok())
                    == comparable(expected())
            );
            self.completed += 1;
        }
    }
}

fn grow_and_shrink(kind: ValueType, is_lex: bool, seed: u64) {
    let mut commands = Commands { random: Rng::with_seed(seed), kind, is_lex, len: 0, is_growing: true };
    let (mut shelf, mut model, mut follower) = (Shelf::default(), Draft::default(), Follower::default());
    let (mut most_levels, mut step) = (0, 0);
    while commands.is_growing
        || commands.len > 20
        || model.entry().is_some_and(|all| all.bytes.len() > 10_000)
    {
        step += 1;
        assert!(step < 20_000, "the collection stays at {} items", commands.len);
        let line = commands.next();
        match commands.random.u8(..40) {
            0 => shelf.cool(),
            1 => shelf.stale = shelf.keys.clone(),
            _ => {}
        }
        let (reply, expected) = (shelf.run(&line), execute(&args(&line), &mut model));
        assert!(reply == expected, "seed {seed}, step {step}: {line:.100}");
        assert!(shelf.runs < 60, "{} runs of {line:.100}", shelf.runs);
        let expected = || model.entry().and_then(Collection::of);
        assert!(shelf.root().is_some() || expected().is_none_or(|all| !needs_pages(&all)));
        follower.step(&shelf, expected);
        commands.len = model.len_of(kind).unwrap();
        commands.is_growing &= commands.len < 1_600;
        if step % 16 == 0 {
            assert!(comparable(shelf.items()) == comparable(expected()), "seed {seed}, step {step}");
            most_levels = most_levels.max(shelf.levels());
        }
    }
    assert_eq!((most_levels, shelf.root()), (3, None));
    assert!(comparable(shelf.items()) == comparable(model.entry().and_then(Collection::of)));
    assert!(follower.completed > 5);
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_hashes_in_pages_agree_with_inline_ones() {
    (0..2).for_each(|seed| grow_and_shrink(ValueType::Hash, false, seed));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_sets_in_pages_agree_with_inline_ones() {
    (0..2).for_each(|seed| grow_and_shrink(ValueType::Set, false, seed));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_lists_in_pages_agree_with_inline_ones() {
    (0..4).for_each(|seed| grow_and_shrink(ValueType::List, false, seed));
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_sorted_sets_in_pages_agree_with_inline_ones() {
    (0..4).for_each(|seed| grow_and_shrink(ValueType::SortedSet, seed % 2 == 1, seed));
}
