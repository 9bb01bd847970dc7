//! The steps of the commands: other clients between them, portions of work, and limits.

use crate::{
    Call, Command, Draft, Step, StepOutcome,
    collection::{Collection, Item, Score, ValueType},
    find,
    limits::{HELD_SOURCE_BYTES, UNION_BYTES, UNPAGED_BYTES},
    no_scripts,
    sorted_sets::tests::{args, run, text},
};
use alloc::{collections::BTreeMap, format, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::changes::change::{Effect, Entry};

/// Keys with their values, and what the last command has needed.
#[derive(Default)]
struct Store {
    keys: BTreeMap<Bytes, Entry>,
    pauses: usize,
    peak_bytes: usize,
}

impl Store {
    /// Stores a set, or a sorted set whose scores are the positions of the members.
    fn put(&mut self, key: &str, kind: ValueType, members: impl IntoIterator<Item = impl Into<String>>) {
        let members: Vec<_> =
            members.into_iter().zip(0..).map(|(m, n)| (m.into(), Score::new(n.into()))).collect();
        let items = members.iter().map(|(member, score)| Item::scored(member.as_bytes(), score)).collect();
        let entry = Collection::from_unordered(kind, items).unwrap().into_entry(Some(5_000));
        self.keys.insert(Bytes::copy_from_slice(key.as_bytes()), entry);
    }

    fn run(&mut self, line: &str) -> String {
        let Command::Steps(mut steps) = Call::parse(&args(line)).unwrap().command else { panic!("{line}") };
        let mut outcome = StepOutcome::Begun;
        (self.pauses, self.peak_bytes) = (0, 0);
        loop {
            outcome = match steps.next(outcome) {
                Step::Read(key) => StepOutcome::Value(self.keys.get(&key).cloned()),
                Step::Pause => {
                    self.pauses += 1;
                    StepOutcome::Begun
                }
                Step::Change(key, change) => {
                    let (result, effect) = change.apply(self.keys.get(&key), 1_000, no_scripts);
                    match effect {
                        Effect::None => {}
                        Effect::Delete => drop(self.keys.remove(&key)),
                        Effect::Set(entry) => drop(self.keys.insert(key, entry)),
                    }
                    StepOutcome::Changed(result)
                }
                Step::Reply(reply) => return text(&reply),
            };
            self.peak_bytes = self.peak_bytes.max(steps.memory_bytes());
        }
    }
}

#[test]
fn large_sources_are_combined_in_portions() {
    let mut store = Store::default();
    store.put("a", ValueType::SortedSet, (0..16_000).map(|n| format!("m{n}")));
    store.put("b", ValueType::Set, (8_000..24_001).map(|n| format!("m{n}")));
    let pairs = |range: core::ops::Range<i32>, more: i32| range.map(move |n| format!("m{n}={}", n + more));
    let joined = |pairs: Vec<String>| pairs.join(" ");
    assert_eq!(store.run("zinter 2 a b withscores"), joined(pairs(8_000..16_000, 1).collect()));
    assert!(store.pauses >= 3, "{}", store.pauses);
    assert_eq!(store.run("zdiff 2 a b withscores"), joined(pairs(0..8_000, 0).collect()));
    assert_eq!(store.run("zunionstore c 2 a b"), "24001");
    assert_eq!(store.run("zintercard 3 a b c"), "8000");
    assert_eq!((store.run("zinter 3 a missing b"), store.pauses), (String::new(), 0));
}

#[test]
fn many_sources_take_bounded_memory() {
    let mut store = Store::default();
    store.put("a", ValueType::Set, ["x".repeat(500_000), "y".into()]);
    let reply = store.run(&format!("zinter 60{} withscores", " a".repeat(60)));
    assert!(reply.ends_with("x=60 y=60"));
    assert!(store.peak_bytes < HELD_SOURCE_BYTES.real + 2 * UNPAGED_BYTES, "{}", store.peak_bytes);
}

#[test]
fn results_beyond_the_limits_are_refused() {
    let mut store = Store::default();
    let names: Vec<String> = (0..=UNION_BYTES / 1_000_000).map(|n| format!("{n:02}")).collect();
    names.iter().for_each(|name| store.put(name, ValueType::Set, [name.repeat(500_000)]));
    store.put("to", ValueType::Set, ["old"]);
    let stored = store.run(&format!("sunionstore to {}", names.join(" ")));
    assert!(stored.starts_with("ERR a union may have at most"));
    assert_eq!(store.run("sunion to"), "old");
    assert_eq!(store.run("sunion 00 01").len(), 2_000_001);
    assert!(store.run(&format!("sunion {}", names.join(" "))).starts_with("ERR a union may have at most"));
}

#[test]
fn a_script_combines_only_its_own_key() {
    crate::limits::ARE_SMALL.set(true);
    let draft = &mut Draft::default();
    run(draft, "zadd k 1 a 2 b 3 c");
    assert_eq!(run(draft, "zunionstore k 2 k k weights 2 0.5"), "3");
    assert_eq!(run(draft, "zrangestore k k 1 -1"), "2");
    for line in ["zunion 2 k other", "zunionstore other 1 k", "zrangestore k other 0 -1"] {
        assert_eq!(run(draft, line), "OtherKey");
    }
    assert_eq!(run(draft, "zinter 1 k withscores"), "b=5 c=7.5");
    let (member, score) = ("x".repeat(500_000), Score::new(1.0));
    let long = Collection::pack(ValueType::SortedSet, [Item::scored(member.as_bytes(), &score)]).unwrap();
    let draft = &mut Draft::new(Some(long.into_entry(None)), 0);
    assert_eq!(run(draft, &format!("zintercard 100{}", " k".repeat(100))), "End(Exceeds(Work(16777216)))");
}

#[test]
fn keys_are_the_destination_and_the_counted_sources() {
    let keys = |line: &str| {
        let args = args(line);
        let spec = find(args.get(0).unwrap()).unwrap();
        let describe = |index| format!("{index}{}", spec.flags_of_key(&args, index)[0].name());
        spec.key_indices(&args, 0).map(describe).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(keys("zunionstore to 2 a b weights 1 2"), "1OW 3RO 4RO");
    assert_eq!(keys("zunionstore to 9223372036854775807 a"), "1OW 3RO");
    assert_eq!(keys("zunionstore to -1 a"), "1OW");
    assert_eq!(keys("sintercard 1 a limit 1"), "2RO");
    assert_eq!(keys("sdiffstore to a b"), "1OW 2RO 3RO");
    assert_eq!(keys("zrangestore to a 0 1"), "1OW 2RO");
}
