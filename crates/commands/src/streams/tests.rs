//! What the random comparison with Redis does not reach: clocks, approximate trims, limits, waiting, and damaged bytes.

use crate::{
    Call, Change, Command, Notice, PagedChange, Pop, PopFinding, Runner, Steps, WaitList,
    collection::{Collection, Item, ValueType},
    load_commands,
    memory_store::{Store, args, words},
    stream_form::*,
};
use alloc::{format, string::String, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::protocol::request::{Outcome, Rejected};
use clockwise_wire::resp::{Args, Reply};

/// Entries with the ids from 1. The consumer `c` of the group `g` has the first ones.
pub(crate) fn stream(len: u64, pending: u64, value_bytes: usize) -> Collection {
    let (mut builder, value, id) =
        (StreamBuilder::new(usize::MAX), vec![b'v'; value_bytes], |ms| StreamId { ms, sequence: 0 });
    (1..=len).for_each(|ms| builder.push(id(ms), [b"f", &value[..]]).unwrap());
    let delivered = PendingEntry { consumer: "c".into(), delivered_ms: 7, deliveries: 1 };
    let group = GroupState {
        position: GroupPosition { last_id: id(pending), entries_read: Some(pending) },
        consumers: [("c".into(), ConsumerTimes { seen_ms: 9, active_ms: Some(7) })].into(),
        pending: (1..=pending).map(|ms| (id(ms), delivered.clone())).collect(),
    };
    let head = StreamHead { last_id: id(len), entries_added: len, ..StreamHead::default() };
    builder.finish(&StreamState { head, groups: [("g".into(), group)].into() }).unwrap()
}

fn empty_store() -> Store {
    Store { has_large_limits: true, ..Store::default() }
}

fn load(store: &mut Store, all: &Collection) -> String {
    let replies = load_commands(&"k".into(), 1, all, None).into_iter().map(|command| {
        let args = Args::from_slices(&command.iter().map(|word| &word[..]).collect::<Vec<_>>());
        words(&store.change(&"k".into(), &Change::Command(args)).into_reply())
    });
    replies.collect::<Vec<_>>().pop().unwrap()
}

fn store_with(all: &Collection) -> Store {
    let mut store = empty_store();
    assert_eq!(load(&mut store, all), "OK");
    store
}

fn expect(store: &mut Store, cases: &[&str]) {
    for (line, wanted) in cases.iter().map(|case| case.split_once(" => ").unwrap()) {
        assert_eq!(words(&store.run(line)), wanted, "{line}");
    }
}

#[test]
fn the_bytes_of_a_stream_are_golden() {
    let items = b"\x05\x06\x03\0\x01\0\x04\x01f\x01v\x01\x01\x06\x01\x01\0\0\0\x01\x02\x02g\x04\0\x01\0\x02\
                  \x04\x03\0\0c\x03\0\x09\x08\x05\x03\0\x01\x01\0\x04\0\x07\x01c\x06\x03\0\x02\0\x01\0\0";
    assert_eq!(stream(1, 1, 1).into_entry(None).bytes, items[..]);
    let (root, _) = crate::collection::build(&stream(1, 1, 1), 2);
    assert_eq!(
        root.bytes,
        b"\x85\x02\0\0\0\0\0\0\0\x01\x02\x01\x06\x36\x01\x01\x01\x01\x01\x06\x03\0\x01\0"[..]
    );
    let keys = [0, 247, 248, 255, 256, 1 << 40, u64::MAX]
        .map(|ms| items::ItemKey::Entry(StreamId { ms, sequence: 0 }));
    assert_eq!(keys[4].encode(), b"\0\xf9\x01\0\0");
    assert!(keys.is_sorted_by_key(|key| key.encode()));
    assert!(keys.iter().all(|key| items::ItemKey::decode(&key.encode()) == Some(*key)));
}

#[test]
fn ids_grow_while_the_clock_goes_back_and_the_stream_is_empty() {
    let mut store = Store { wall_ms: 999, ..empty_store() };
    expect(
        &mut store,
        &[
            "XADD k * f v => 1000-0",
            "XGROUP CREATE k g 0 => OK",
            "XREADGROUP GROUP g c STREAMS k > => k=1000-0 f v",
        ],
    );
    store.wall_ms = 10;
    expect(
        &mut store,
        &[
            "XADD k MAXLEN 0 * f v => 1000-1",
            "XLEN k => 0",
            "XADD k * f v => 1000-2",
            "XPENDING k g - + 1 => 1000-0 c 0 1",
        ],
    );
    expect(&mut store, &[&format!("XSETID k 1000-{} => OK", u64::MAX), "XADD k * f v => 1001-0"]);
    store.wall_ms = 1_999;
    expect(&mut store, &["XADD k * f v => 2000-0", &format!("XSETID k {} => OK", StreamId::MAX)]);
    assert!(words(&store.run("XADD k * f v")).contains("exhausted"));
}

#[test]
fn approximate_trims_remove_whole_steps_within_their_limit() {
    let mut store = store_with(&stream(21_050, 0, 3));
    expect(
        &mut store,
        &["XTRIM k MAXLEN ~ 20951 => 0", "XTRIM k MAXLEN ~ 0 LIMIT 99 => 0", "XTRIM k MINID ~ 250 => 200"],
    );
    expect(
        &mut store,
        &["XTRIM k MAXLEN ~ 5 => 10000", "XTRIM k MAXLEN ~ 5 LIMIT 0 => 10800", "XTRIM k MAXLEN ~ 0 => 50"],
    );
    expect(&mut store_with(&stream(20, 0, 9_000)), &["XTRIM k MAXLEN ~ 17 => 3"]);
}

#[test]
fn the_lag_of_a_group_leaves_out_trimmed_entries_and_is_unknown_before_a_gap() {
    let mut store = store_with(&stream(900, 10, 1));
    for (line, wanted) in [
        ("XREADGROUP GROUP g c COUNT 5 STREAMS k >", "15 885"),
        ("XTRIM k MAXLEN 100", "15 100"),
        ("XREADGROUP GROUP g c COUNT 2 STREAMS k >", "802 98"),
        ("XDEL k 803", "802 nil"),
        ("XREADGROUP GROUP g c COUNT 1 STREAMS k >", "nil nil"),
        ("XREADGROUP GROUP g c STREAMS k >", "900 0"),
        ("XADD k MAXLEN 0 * f v", "900 0"),
    ] {
        store.run(line);
        let groups = store.run("XINFO GROUPS k");
        let Some([Reply::Map(fields)]) = groups.as_elements() else { panic!("{groups:?}") };
        assert_eq!([4, 5].map(|at| words(&fields[at].1)).join(" "), wanted, "{line}");
    }
}

#[test]
fn a_range_has_all_entries_and_a_group_goes_on_after_a_full_reply() {
    let mut store = store_with(&stream(40, 0, 1 << 20));
    let read = PagedChange::Read { seed: 0, args: args("XRANGE k - +") };
    assert!(store.change(&"k".into(), &read.into()).is_error());
    let mut count = |line| match store.run(line) {
        Reply::Streams(streams) => streams[0].1.as_elements().unwrap().len(),
        reply => reply.as_elements().unwrap().len(),
    };
    assert_eq!(["XRANGE k - +", "XREAD STREAMS k 1"].map(&mut count), [40, 39]);
    assert_eq!(["XREADGROUP GROUP g c STREAMS k >"; 3].map(&mut count), [16, 16, 8]);
}

#[test]
fn a_read_across_slots_hides_no_delivery_behind_a_refusal() {
    let (mut store, read) =
        (store_with(&stream(900, 0, 1)), "XREADGROUP GROUP g c COUNT 1 STREAMS k far > >");
    assert!(words(&store.run(read)).starts_with("NOGROUP No such key 'far'"));
    expect(&mut store, &["XADD far 1 f v => 1-0", "XGROUP CREATE far g 0 => OK"]);
    let mut requests = 0;
    let reply = store.run_with(read, |store, _| {
        requests += 1;
        store.failure = (requests == 4).then_some(Outcome::Rejected(Rejected::DiskFull));
    });
    assert_eq!(words(&reply), "k=1-0 f v");
    assert_eq!(words(&store.run(read)), "k=2-0 f v far=1-0 f v");
}

fn pop(line: &str) -> Pop {
    let Command::Steps(Steps::Pop(pop)) = Call::parse(&args(line)).unwrap().command else { panic!("{line}") };
    *pop
}

fn turn(store: &mut Store, pop: &mut Pop) -> PopFinding {
    let ending = store.drive(Runner::of_turn(pop, 0, store.env()), |_, _| {});
    PopFinding::of_turn(pop, &ending)
}

#[test]
fn a_waiting_reader_keeps_its_id_writes_nothing_and_outlasts_failures() {
    let (mut store, unknown) =
        (store_with(&stream(900, 900, 1)), Some(Outcome::Unknown { required: 2, acked: 0 }));
    store.failure.clone_from(&unknown);
    assert_eq!(turn(&mut store, &mut pop("XREAD BLOCK 0 STREAMS k $")), PopFinding::Failed);
    for mut reader in ["XREADGROUP GROUP g c BLOCK 0 STREAMS k >", "XREAD BLOCK 0 STREAMS k $"].map(pop) {
        assert_eq!(turn(&mut store, &mut reader), PopFinding::Nothing);
        let before = store.keys.clone();
        assert!(turn(&mut store, &mut reader) == PopFinding::Nothing && store.keys == before);
        store.run("XADD k * f v");
        store.failure.clone_from(&unknown);
        assert_eq!(
            [(); 2].map(|()| turn(&mut store, &mut reader)),
            [PopFinding::Refused, PopFinding::Elements]
        );
    }
}

#[test]
fn a_busy_stream_keeps_no_reader_from_its_other_streams() {
    let mut list = WaitList::default();
    let mut read = pop("XREAD BLOCK 0 STREAMS a b 0 0");
    read.join_slots();
    let id = list.add_pop((), &read, None, 0);
    read.keys().iter().for_each(|key| list.wake(key));
    (0..3).for_each(|_| list.end_turn(id, PopFinding::Nothing, 0));
    assert_eq!(
        list.take_notices(),
        [Notice::Turn(0), Notice::Blocked, Notice::Turn(1), Notice::Turn(0)].map(|it| ((), it))
    );
    // Without a wake-up, the reader looks again by itself.
    assert!(list.due_probes(1_000).is_empty() && list.take_notices() == [((), Notice::Turn(0))]);
    list.remove(id);
    assert!(list.is_empty());
}

#[test]
fn a_load_of_damaged_items_is_refused_or_makes_no_command_panic() {
    let (all, mut random, mut loaded) = (stream(4, 3, 300), fastrand::Rng::with_seed(1), 0);
    for _ in 0..600 {
        let mut items: Vec<[Vec<u8>; 2]> =
            all.iter().map(|item| [item.key.into(), item.value.into()]).collect();
        items.retain(|_| random.u8(..25) > 0);
        let at = random.usize(..items.len());
        let bytes = &mut items[at][random.usize(..2)];
        if let Some(byte) = bytes.get_mut(random.usize(..6)) {
            *byte = random.u8(..) >> random.u8(..8);
        }
        let (mut store, items) = (empty_store(), items.iter().map(|[key, value]| Item { key, value }));
        if load(&mut store, &Collection::pack(ValueType::Stream, items).unwrap()) == "OK" {
            loaded += 1;
            let lines = "DUMP k;XINFO STREAM k FULL;XPENDING k g;XADD k MAXLEN 3 * f v;XREADGROUP GROUP g c STREAMS k k 0 >;\
                         XAUTOCLAIM k g d 0 0;XGROUP DELCONSUMER k g c;XGROUP DESTROY k g;XTRIM k MAXLEN 0";
            lines.split(';').for_each(|line| drop(store.run(line)));
        }
        assert!(store.run("DEL k") != Reply::Null && !store.keys.contains_key(&Bytes::from("k")));
    }
    assert!((100..500).contains(&loaded), "{loaded}");
}
