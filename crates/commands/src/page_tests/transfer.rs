//! `CW.LOAD` and `CW.FETCH`.

use super::*;
use crate::{
    ReadProgress, WholeRead,
    collection::{Item, Score, ValueType},
    fetch_command, load_commands,
    reply::{integer, ok},
};
use alloc::{format, string::ToString};

fn collection(kind: ValueType, len: usize, width: usize) -> Collection {
    let all = Vec::from_iter(
        (0..len).map(|it| (format!("{}{it:05}", "m".repeat(width)), Score::new((it % 97) as f64))),
    );
    let items = all.iter().map(|(name, score)| Item::scored(name.as_bytes(), score));
    Collection::from_unordered(kind, items.collect()).unwrap()
}

fn send(shelf: &mut Shelf, command: &[Bytes]) -> Reply {
    let args = Args::from_slices(&Vec::from_iter(command.iter().map(|word| &word[..])));
    shelf.change(|draft| execute(&args, draft)).unwrap()
}

fn assert_refused(shelf: &mut Shelf, command: &[Bytes], cause: &str) {
    let (before, reply) = (shelf.keys.clone(), send(shelf, command));
    assert!(matches!(reply, Reply::Error(_)) && format!("{reply:?}").contains(cause), "{reply:?}");
    assert!(shelf.keys == before, "{cause}: something was stored");
}

#[test]
#[ignore = "long: several seconds of CPU"]
fn gate_a_load_appears_with_its_last_part_and_parts_may_be_repeated() {
    let sizes = [(500, 20, 2), (60_000, 20, 3), (9_400, 2_100, 4), (3, 600_000, 2)];
    for (kind, (len, width, levels)) in
        ValueType::ALL[1..5].iter().flat_map(|kind| sizes.map(|it| (*kind, it)))
    {
        let (all, mut shelf) = (collection(kind, len, width), Shelf::default());
        shelf.run("RPUSH k old");
        let (old, commands) = (shelf.entry(&KEY), load_commands(&KEY, u64::MAX, &all, Some(1 << 40)));
        let (last, others) = commands.split_last().unwrap();
        for command in others {
            if levels < 4 {
                shelf.cool();
            }
            assert_eq!([send(&mut shelf, command), send(&mut shelf, command)], [ok(), ok()]);
            assert_eq!(shelf.entry(&KEY), old);
        }
        assert_eq!(send(&mut shelf, last), ok());
        assert_eq!((shelf.entry(&KEY).unwrap().expires_ms, shelf.levels()), (Some(1 << 40), levels));
        assert!(shelf.items() == Shelf::with(&all).items(), "{kind:?} of {len}");
        let remove = ["", "HDEL k", "SREM k", "ZREM k", "LREM k 1"][kind as usize];
        for item in all.iter().take(len * 2 / 3).step_by(len / 20 + 1) {
            assert_eq!(shelf.run(&format!("{remove} {}", item.key.escape_ascii())), integer(1));
        }
    }
}

#[test]
fn a_part_that_would_damage_the_tree_is_refused() {
    let (all, mut shelf) = (collection(ValueType::SortedSet, 1_500, 1_000), Shelf::default());
    let commands = load_commands(&KEY, 1, &all, None);
    let with = |nth: usize, index: usize, word: &[u8]| {
        let mut command = commands[nth].clone();
        command[index] = Bytes::copy_from_slice(word);
        command
    };
    let scored = |nth: usize, score: f64| {
        let items = &commands[nth][6];
        with(nth, 6, &[&items[..items.len() - 8], &score.to_le_bytes()].concat())
    };
    assert_refused(&mut shelf, &commands[1], "TRYAGAIN");
    assert_eq!(send(&mut shelf, &commands[0]), ok());
    let small = load_commands(&KEY, 2, &collection(ValueType::List, 3, 1), None).remove(0);
    for (command, cause) in [
        (commands[2].clone(), "TRYAGAIN"),
        (with(1, 2, b"2"), "TRYAGAIN"),
        (with(1, 3, b"1501"), "length"),
        (with(1, 3, b"0"), "out of range"),
        (with(1, 5, b"-1"), "out of range"),
        (with(1, 6, &commands[0][6]), "out of order"),
        (with(1, 6, &commands[1][6][..5_000]), "not a packed"),
        (with(1, 6, b""), "not a packed"),
        (with(1, 6, &small[6]), "type"),
        (scored(1, f64::NAN), "not a packed"),
        (scored(1, -1.0), "out of order"),
        (small, "RESTORE"),
    ] {
        assert_refused(&mut shelf, &command, cause);
    }
    let last = commands.len() - 1;
    commands[1..last].iter().for_each(|command| assert_eq!(send(&mut shelf, command), ok()));
    assert_refused(&mut shelf, &scored(last, 0.5), "different members or scores");
    assert_eq!(send(&mut shelf, &commands[last]), ok());
    assert!(shelf.items() == Some(all));
}

#[test]
fn a_client_fetches_a_changing_collection_as_it_is_at_the_last_request() {
    let mut shelf = Shelf::with(&collection(ValueType::Hash, 12_000, 1_000));
    let (mut read, mut change) = WholeRead::begin_in_client(&shelf.entry(&KEY).unwrap()).unwrap();
    let mut requests = 0;
    let value = loop {
        requests += 1;
        (0..20).for_each(|field| drop(shelf.run(&format!("HSET k {field} {requests}"))));
        match read.on_result(send(&mut shelf, &fetch_command(&KEY, &change).unwrap()).into()).unwrap() {
            ReadProgress::Ask(next) => change = next,
            ReadProgress::Whole { value, .. } => break Collection::of(&value).unwrap(),
            ReadProgress::Replaced => panic!("the generation is the same"),
        }
    };
    assert!(requests > 5 && value.find(b"0").unwrap().1.value == requests.to_string().as_bytes());
    assert!(shelf.items() == Some(value));
    assert_eq!(shelf.run("CW.FETCH k 8 0 1 1"), Reply::Null, "only pages of the key's own root are answered");
}

#[test]
fn a_load_with_nx_yields_to_a_write_before_its_last_part() {
    let (all, mut shelf) = (collection(ValueType::List, 1_500, 1_000), Shelf::default());
    let mut commands = load_commands(&KEY, 1, &all, None);
    assert_refused(&mut shelf, &[&commands[0][..], &["XX".into()]].concat(), "syntax");
    commands.iter_mut().for_each(|command| command.push("NX".into()));
    let (last, others) = commands.split_last().unwrap();
    others.iter().for_each(|command| assert_eq!(send(&mut shelf, command), ok()));
    shelf.run("RPUSH k new");
    assert_refused(&mut shelf, last, "BUSYKEY");
    shelf.run("LPOP k");
    assert_eq!(send(&mut shelf, last), ok());
    assert!(shelf.items() == Some(all));
}
