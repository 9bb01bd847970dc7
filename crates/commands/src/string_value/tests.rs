//! Long strings through the commands, against a vector of bytes.

use crate::{
    Change, ChangeResult,
    collection::{Collection, Item, Root, ValueType, build, segments},
    limits::{LONG_STRING_BYTES, SEGMENT_BYTES},
    load_commands,
    memory_store::{args, words},
    no_scripts,
    reply::{integer, ok},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    format,
    string::String,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    changes::change::{Conditions, Effect, Entry, Target, Unavailable, View},
    limits::STRING_BYTES,
    records::key::{self, Database, Namespace},
};
use clockwise_wire::resp::{Args, Reply};
use core::{cell::RefCell, ops::Range};
use fastrand::Rng;

/// The keys at a proposer that must load each key in each change.
struct ColdSlot {
    keys: BTreeMap<Bytes, Entry>,
    database: Database,
    conditions: Conditions,
    asked: RefCell<Vec<Bytes>>,
    /// Of the last change.
    loaded: BTreeSet<Bytes>,
    written_bytes: usize,
}

impl View for ColdSlot {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        if !self.loaded.contains(key) {
            self.asked.borrow_mut().push(key.clone());
            return Err(Unavailable);
        }
        Ok(BTreeMap::get(&self.keys, key).cloned())
    }
}

impl ColdSlot {
    fn new() -> ColdSlot {
        let (keys, asked, loaded) = Default::default();
        let database = Database::ZERO.within(Namespace::new(1, 5));
        ColdSlot { keys, database, conditions: Conditions::at(1), asked, loaded, written_bytes: 0 }
    }

    fn change(&mut self, name: Bytes, change: &Change) -> Reply {
        let (key, change) = (key::stored(self.database, name), change.encode());
        self.loaded.clear();
        let changed = loop {
            let target = Target { key: &key, old: BTreeMap::get(&self.keys, &key), others: &*self };
            let changed = crate::apply(&change, target, self.conditions, no_scripts);
            if self.asked.borrow().is_empty() {
                break changed;
            }
            self.loaded.extend(self.asked.take());
        };
        self.written_bytes = 0;
        for (key, effect) in changed.others.into_iter().chain([(key, changed.effect)]) {
            match effect {
                Effect::None => {}
                Effect::Delete => drop(self.keys.remove(&key)),
                Effect::Set(entry) => {
                    self.written_bytes += entry.bytes.len();
                    self.keys.insert(key, entry);
                }
            }
        }
        ChangeResult::decode(&changed.reply).unwrap().into_reply()
    }

    fn run(&mut self, line: &str) -> Reply {
        self.change(args(line).bytes(1).unwrap(), &Change::Command(args(line)))
    }

    /// Each line is a command, ` = `, and the start of its reply.
    fn expect(&mut self, lines: &str) {
        for (line, start) in lines.lines().map(|line| line.trim().split_once(" = ").unwrap()) {
            let reply = words(&self.run(line));
            let is_error = start.starts_with(char::is_uppercase) && reply.contains(start);
            assert!(reply == start || is_error, "{line}: {reply:.200}");
        }
    }

    /// The first reply that is not OK.
    fn load(&mut self, all: &Collection) -> Option<String> {
        load_commands(&"k".into(), all.len() as u64, all, None).into_iter().find_map(|command| {
            let args = Args::from_slices(&Vec::from_iter(command.iter().map(|word| &word[..])));
            Some(self.change("k".into(), &Change::Command(args))).filter(|it| *it != ok()).as_ref().map(words)
        })
    }
}

struct ByteModel(Vec<u8>);

impl ByteModel {
    fn grow(&mut self, length: usize) {
        self.0.extend_from_slice(&alloc::vec![0; length.saturating_sub(self.0.len())]);
    }

    fn bits(&self, bits: Range<usize>) -> u64 {
        bits.fold(0, |all, at| {
            all << 1 | self.0.get(at / 8).map_or(0, |byte| u64::from(byte >> (7 - at % 8) & 1))
        })
    }

    /// Returns the old bits.
    fn set_bits(&mut self, bits: Range<usize>, number: u64) -> Reply {
        self.grow(bits.end.div_ceil(8));
        let old = self.bits(bits.clone());
        for (place, at) in bits.rev().enumerate() {
            self.0[at / 8] ^= (((old ^ number) >> place & 1) as u8) << (7 - at % 8);
        }
        integer(old)
    }

    fn write(&mut self, at: usize, text: &str) -> Reply {
        self.grow(at + text.len());
        self.0[at..][..text.len()].copy_from_slice(text.as_bytes());
        integer(self.0.len())
    }

    /// The offset of a bit, mostly near the border of a segment or the end of the string.
    fn place(&self, random: &mut Rng) -> usize {
        let border =
            [0, STRING_BYTES / 2, self.0.len()][random.usize(..3)] / SEGMENT_BYTES + random.usize(..4);
        let near = if random.u8(..5) == 0 { self.0.len() } else { border * SEGMENT_BYTES };
        let spread = [8, 80, 80_000][random.usize(..3)];
        (near * 8 + random.usize(..spread)).saturating_sub(spread / 2)
    }

    /// Applies a random command, and returns it with its reply.
    fn step(&mut self, random: &mut Rng) -> (String, Reply) {
        let (at, other, bit) = (self.place(random), self.place(random), random.u64(..2));
        let count = [1, 9, 9_000][random.usize(..3)];
        let text = ["\0", "x", "\x7f"][random.usize(..3)].repeat(random.usize(1..=count));
        let (last, length) = (at + random.usize(..count * 8), self.0.len());
        let mut span = at..(last + 1).min(length * 8);
        match random.u8(..9) {
            0 => (format!("SETBIT k {at} {bit}"), self.set_bits(at..at + 1, bit)),
            1 => (format!("SETRANGE k {} {text}", at / 8), self.write(at / 8, &text)),
            2 => (format!("APPEND k {text}"), self.write(length, &text)),
            3 => {
                let number = random.u64(..1 << 61) * bit;
                let replies = [self.set_bits(at..at + 61, number), integer(self.bits(other..other + 40))];
                (format!("BITFIELD k SET u61 {at} {number} GET u40 {other}"), Reply::Array(replies.into()))
            }
            4 => (format!("GETBIT k {at}"), integer(self.bits(at..at + 1))),
            5 => (
                format!("BITCOUNT k {at} {last} BIT"),
                integer(span.map(|at| self.bits(at..at + 1)).sum::<u64>()),
            ),
            6 => {
                let found = span.find(|&at| self.bits(at..at + 1) == bit);
                (format!("BITPOS k {bit} {at} {last} BIT"), found.map_or(Reply::Integer(-1), integer))
            }
            7 => {
                let part = self.0.get(at / 8..length.min(last / 8 + 1)).unwrap_or_default();
                (format!("GETRANGE k {} {}", at / 8, last / 8), Reply::Bulk(Bytes::copy_from_slice(part)))
            }
            _ => ("STRLEN k".into(), integer(length)),
        }
    }
}

#[test]
fn random_commands_agree_with_a_vector() {
    for seed in 0..4 {
        let (mut random, mut slot, mut model) =
            (Rng::with_seed(seed), ColdSlot::new(), ByteModel(Vec::new()));
        let end = STRING_BYTES + 10_000 - seed as usize * 20_000;
        assert_eq!(slot.run(&format!("SETRANGE k {end} x")), model.write(end, "x"));
        for _ in 0..250 {
            let (lines, replies): (Vec<_>, Vec<_>) =
                (0..random.u8(1..5)).map(|_| model.step(&mut random)).unzip();
            let got = match &lines[..] {
                [line] => Reply::Array([slot.run(line)].into()),
                _ => slot.change(
                    "k".into(),
                    &Change::Transaction(lines.iter().map(|it| Change::Command(args(it))).collect()),
                ),
            };
            assert!(got == Reply::Array(replies), "seed {seed}: {:.500}", lines.join(";"));
        }
        assert!(model.0.len() > STRING_BYTES);
        assert!(slot.run("GET k") == Reply::Bulk(model.0.into()), "seed {seed}");
    }
}

#[test]
fn a_command_costs_the_pages_that_it_touches() {
    let mut slot = ColdSlot::new();
    slot.expect("SETBIT k 536870911 1 = 0");
    assert!(slot.written_bytes < 24 * 1024, "zeros are not stored");
    assert_eq!(slot.load(&segments::split(&alloc::vec![1; STRING_BYTES + 9])), None);
    for (line, pages, written_bytes) in [
        ("STRLEN k = 8388617", 0, 0),
        ("GETBIT k 5000007 = 1", 2, 0),
        ("SETBIT k 5000007 1 = 1", 2, 0),
        ("SETBIT k 5000007 0 = 1", 2, 6_000),
        ("BITFIELD k SET u8 8 2 GET u8 60000000 = 1 1", 4, 6_000),
        ("BITCOUNT k 100000 100009 = 10", 2, 0),
        ("BITPOS k 1 = 7", 2, 0),
        ("SETRANGE k 3000000 ab = 8388617", 2, 6_000),
        ("APPEND k ab = 8388619", 2, 6_000),
        ("GETRANGE k -2 -1 = ab", 2, 0),
    ] {
        slot.expect(line);
        assert!(slot.loaded.len() <= pages && slot.written_bytes <= written_bytes, "{line}");
    }
}

#[test]
fn other_commands_see_a_string() {
    ColdSlot::new().expect(
        "SET k 7 PXAT 900 = OK
        SETBIT k 70000000 1 = 0
        PEXPIRETIME k = 900
        TYPE k = string
        LLEN k = WRONGTYPE
        RPUSH k a = WRONGTYPE
        HGET k f = WRONGTYPE
        XLEN k = WRONGTYPE
        SORT k = WRONGTYPE
        SORT k STORE to = WRONGTYPE
        SUNION k other = WRONGTYPE
        PFADD k a = WRONGTYPE Key is not a valid
        INCR k = ERR value is not an integer
        INCRBYFLOAT k 1 = ERR value is not a valid float
        SET k v IFEQ 7 = nil
        DELIFEQ k 7 = 0
        LCS k k = ERR the values are too long
        COPY k copy = 1
        RENAME copy moved = OK
        SETBIT moved 80000000 1 = 0
        PEXPIRETIME moved = 900
        SET short 1 = OK
        BITOP XOR to k moved short = 10000001
        BITCOUNT to = 4
        BITPOS to 1 1 = 80000000
        BITOP AND to moved k = 10000001
        BITCOUNT to = 6
        BITOP OR short short to = 10000001
        BITCOUNT short = 6
        BITOP NOT to k = 8750001
        BITCOUNT to = 70000002
        BITPOS to 0 8000000 = 70000000
        BITPOS to 0 70000001 -1 BIT = -1
        SADD set a = 1
        BITOP OR to k set = WRONGTYPE",
    );
}

#[test]
#[ignore = "long: copies 64 MiB several times"]
fn the_longest_string_without_zeros_is_copied_in_one_change() {
    let mut slot = ColdSlot::new();
    assert_eq!(slot.load(&segments::split(&alloc::vec![b'x'; LONG_STRING_BYTES])), None);
    slot.expect("COPY k copy = 1\nGETRANGE copy 67108862 -1 = xx");
}

#[test]
fn a_refusal_names_its_limit_and_changes_nothing() {
    let mut slot = ColdSlot::new();
    slot.expect(
        "SETBIT k 536870912 1 = ERR string exceeds maximum allowed size (64 MiB
        BITFIELD k SET u8 0 1 SET u8 536870905 1 = ERR string exceeds maximum allowed size (64 MiB
        EXISTS k = 0
        SETRANGE k 67108863 x = 67108864
        APPEND k x = ERR string exceeds maximum allowed size (64 MiB
        GETDEL k = TOOLARGE one atomic change may answer at most 48 MiB
        MGET k k = TOOLARGE one atomic change may answer at most 48 MiB
        STRLEN k = 67108864",
    );
    let (least, most) = (STRING_BYTES / SEGMENT_BYTES, LONG_STRING_BYTES / SEGMENT_BYTES);
    for (leading, last) in
        [(least - 1, &b"x"[..]), (most, b"x"), (least, b""), (least, &[1; SEGMENT_BYTES + 1])]
    {
        let items = core::iter::repeat_n(&[][..], leading).chain([last]).map(Item::member);
        assert!(slot.load(&Collection::pack(ValueType::String, items).unwrap()).unwrap().contains("64 MiB"));
    }
}

#[test]
fn only_a_namespace_has_long_strings() {
    let mut slot = ColdSlot { database: Database::ZERO, ..ColdSlot::new() };
    slot.expect("SETBIT k 67108864 1 = ERR string exceeds\nBITFIELD k SET u8 67108864 1 = ERR bit offset");
    assert!(slot.load(&segments::split_padded(b"", STRING_BYTES + 1)).unwrap().contains("at most 8 MiB"));
    assert!(slot.keys.is_empty());
    let mut slot = ColdSlot::new();
    slot.expect("SETBIT k 67108863 1 = 0");
    assert!(slot.keys.values().all(|value| !value.typed), "a string of 8 MiB is one value");
}

#[test]
fn the_bytes_of_a_long_string_are_golden() {
    let (root, pages) = build(&segments::split_padded(b"a", 2 * SEGMENT_BYTES + 1), 258);
    assert_eq!(root.bytes, &b"\x80\x02\x01\0\0\0\0\0\0\x01\x02\x01\x03\x05\x81\x40\x01\x01\x01\x01\x03"[..]);
    assert_eq!(pages, [(1, Bytes::from_static(b"\x40\x01\0\x03\x01a\0\x01\0"))]);
    assert_eq!(Root::of(&root).unwrap().shown_len(), 2 * SEGMENT_BYTES + 1);
}
