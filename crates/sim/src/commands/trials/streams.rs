//! The ids of a stream only grow, and a group delivers each entry exactly once (rule R66).

use super::{
    Trial,
    composer::{Composer, multi},
};
use crate::{
    apps::Ending,
    commands::history::{SentCommand, TrialHistory},
};
use clockwise_commands::stream_form::StreamId;
use std::collections::{BTreeMap, BTreeSet};

/// Producers and the consumers of one group share three streams in two slots.
pub const STREAMS: Trial = Trial { name: "streams", visits: 80, needs_owners: false, next, check };

/// The `COUNT` of each read.
const COUNT: usize = 2;
/// A few entries of this length give their stream pages.
const LONG_BYTES: usize = 600;

fn add(with: &mut Composer, key: &str) -> String {
    let padding = if with.rng.u8(..4) == 0 { LONG_BYTES } else { 0 };
    format!("XADD {key} * {key} {}{}", with.value(), "_".repeat(padding))
}

fn next(with: &mut Composer, sent: &[SentCommand]) -> Vec<String> {
    let mut keys = [with.key(0, "stream"), with.key(0, "stream2"), with.key(1, "stream")];
    with.rng.shuffle(&mut keys);
    let ([key, other, _], read) =
        (&keys, format!("XREADGROUP GROUP g c{} COUNT {COUNT} STREAMS", with.visit % 3));
    match (sent, with.rng.u8(..8)) {
        ([], _) if with.visit.is_multiple_of(20) => {
            keys.iter().map(|key| format!("XGROUP CREATE {key} g 0 MKSTREAM")).collect()
        }
        ([], 0..3) => vec![add(with, key), add(with, key)],
        ([], 3) => multi(vec![add(with, key), add(with, other)]),
        ([], 4..6) => vec![format!("{read} {key} >")],
        ([], _) => vec![format!("{read} {key} {other} > >")],
        ([read], 1..) => entries(read).map(|((key, id), _)| format!("XACK {key} g {id}")).collect(),
        _ => Vec::new(),
    }
}

/// The entries in a reply: key and id, and the value. The field of an entry is its key.
fn entries(read: &SentCommand) -> impl Iterator<Item = ((&str, StreamId), &String)> {
    read.found()
        .windows(3)
        .filter_map(|it| Some(((it[1].as_str(), StreamId::parse(it[0].as_bytes())?), &it[2])))
}

fn check(history: &TrialHistory) -> Option<String> {
    let stored: BTreeMap<_, _> = history.last.iter().flat_map(entries).collect();
    if stored.values().collect::<BTreeSet<_>>().len() < stored.len() {
        return Some("an entry is stored twice".into());
    }
    let added = history.commands().filter(|it| it.is("XADD") && it.is_done());
    let id_of = |add: &SentCommand| StreamId::parse(add.found()[0].as_bytes()).expect("XADD answers an id");
    for add in added.clone() {
        if stored.get(&(add.key(), id_of(add))).copied() != add.words.last() {
            return Some(format!("the entry of {add} is lost"));
        }
        let mut earlier = added.clone().filter(|it| it.key() == add.key() && it.ended_us < add.began_us);
        if let Some(earlier) = earlier.find(|it| id_of(it) >= id_of(add)) {
            return Some(format!("{add} has no higher id than {earlier}"));
        }
    }
    let (reads, mut delivered) = (history.commands().filter(|it| it.is("XREADGROUP")), BTreeMap::new());
    for read in reads.clone() {
        for (place, value) in entries(read) {
            if stored.get(&place) != Some(&value) {
                return Some(format!("{read} has an entry that is not stored"));
            } else if let Some(other) = delivered.insert(place, read) {
                return Some(format!("an entry is delivered twice: {other} and {read}"));
            }
        }
    }
    let positions: BTreeMap<&str, StreamId> = delivered.keys().copied().collect();
    for (key, position) in positions {
        let passed = stored.range((key, StreamId::default())..(key, position));
        let skipped = passed.filter(|(place, _)| !delivered.contains_key(place)).count();
        let unclear = reads
            .clone()
            .filter(|it| it.ending() == Ending::Unclear && it.words.iter().any(|word| word == key));
        if skipped > COUNT * unclear.count() {
            return Some(format!("the group has skipped {skipped} entries of {key}"));
        }
    }
    history
        .commands()
        .find(|it| it.is("XACK") && it.found() == ["0"])
        .map(|it| format!("{it} finds nothing pending"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(lines: &[&str]) -> String {
        let words = |text: &str| text.split(' ').map(str::to_owned).collect();
        let command = |(line, at_us): (&&str, u64)| {
            let (sent, reply) = line.split_once(" => ").unwrap();
            SentCommand {
                words: words(sent),
                reply: Ok(words(reply)),
                is_queued: false,
                began_us: at_us,
                ended_us: at_us,
            }
        };
        let last = vec![command((&"XRANGE k => 1-0 k #1 2-0 k #2", 9))];
        check(&TrialHistory { visits: vec![lines.iter().zip(0..).map(command).collect()], last })
            .unwrap_or_default()
    }

    #[test]
    fn each_broken_promise_is_found() {
        let (first, second, read) = ("XADD k #1 => 1-0", "XADD k #2 => 2-0", "XREADGROUP k => k 1-0 k #1");
        assert_eq!(verdict(&[first, second, read, "XACK k => 1"]), "");
        assert!(verdict(&[second, first]).contains("no higher id"));
        assert!(verdict(&["XADD k #3 => 2-0"]).contains("is lost"));
        assert!(verdict(&[read, read]).contains("delivered twice"));
        assert!(verdict(&["XREADGROUP k => k 2-0 k #2"]).contains("skipped 1"));
        assert!(verdict(&[read, "XACK k => 0"]).contains("nothing pending"));
    }
}
