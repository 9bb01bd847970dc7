//! Streams in pages: the same replies and items as inline, and what a command costs.

use super::*;
use crate::{
    compound::stream_read::StreamRead,
    stream_form::StreamState,
    streams::{
        reads::{ReplyBudget, read_source},
        tests::stream,
    },
};
use alloc::format;

pub(super) fn execute_line(line: &str, draft: &mut Draft) -> Reply {
    let Ok(read) = StreamRead::parse(&args(line)) else { return execute(&args(line), draft) };
    let entries = read_source(&read, &read.sources[0], &mut ReplyBudget::new(1 << 20), draft);
    entries.map_or_else(|error| Reply::from(&error), |entries| entries.unwrap_or(Reply::Null))
}

fn random_line(random: &mut fastrand::Rng) -> String {
    let [id, other] = [(); 2].map(|()| random.u32(..1_200));
    let (group, count) = (["g", "g", "h"][random.usize(..3)], random.u32(1..60));
    let consumer = format!("a-name-that-is-longer-than-a-separator-{}", random.u32(..60));
    match random.u32(..60) {
        0..14 => format!("XADD k MAXLEN 1000 * f {}", "v".repeat(random.usize(..3_000))),
        14..22 => format!("XREADGROUP GROUP {group} {consumer} COUNT {count} STREAMS k >"),
        22..26 => format!("XREADGROUP GROUP {group} {consumer} STREAMS k 0"),
        26..32 => format!("XACK k {group} {id} {other}"),
        32..36 => format!("XDEL k {id} {other}"),
        36..40 => format!("XAUTOCLAIM k {group} {consumer} 5 {id} COUNT {count}"),
        40..43 => format!("XCLAIM k {group} {consumer} 0 {id} {other} FORCE"),
        43..46 => format!("XPENDING k {group} IDLE 20 {id} + {count}"),
        46..49 => format!("XREVRANGE k {id} ({other} COUNT {count}"),
        49..52 => format!("XGROUP CREATE k {group} {id}"),
        52..54 => format!("XGROUP DELCONSUMER k {group} {consumer}"),
        54 => format!("XGROUP SETID k {group} {id}"),
        55 => format!("XGROUP DESTROY k {group}"),
        56 => format!("XTRIM k MINID {id}"),
        _ => "XINFO STREAM k FULL".into(),
    }
}

#[test]
fn cold_pages_answer_as_an_inline_stream_does() {
    for seed in 0..3 {
        let (mut random, all) = (fastrand::Rng::with_seed(seed), stream(1_000, 300, 250));
        let (mut shelf, mut inline) = (Shelf::with(&all), Some(all.into_entry(None)));
        assert_eq!(shelf.levels(), 3);
        for step in 0..200 {
            let line = random_line(&mut random);
            let paged = shelf.change(|draft| execute_line(&line, draft)).unwrap();
            let mut draft = Draft::new(inline, shelf.wall_ms);
            assert_eq!(paged, execute_line(&line, &mut draft), "seed {seed}: {line:.80}");
            inline = draft.entry().cloned();
            if step % 10 == 9 {
                let items = shelf.items().unwrap();
                assert!(
                    StreamState::of(&items).is_some() && Some(items.into_entry(None)) == inline,
                    "seed {seed}"
                );
                shelf.cool();
            }
        }
    }
}

/// The pages that a command reads, and the bytes that it writes.
fn cost(shelf: &mut Shelf, line: &str) -> (usize, usize) {
    let before = shelf.keys.clone();
    assert!(!matches!(
        shelf.change(|draft| execute_line(line, draft)).unwrap(),
        Reply::Error(_) | Reply::Null | Reply::Integer(0)
    ));
    let written = shelf.keys.iter().filter(|(key, entry)| BTreeMap::get(&before, *key) != Some(entry));
    (shelf.reads.get(), written.map(|(_, entry)| entry.bytes.len()).sum())
}

#[test]
fn a_command_uses_a_few_paths_however_long_the_stream_is() {
    for len in [2_000, 60_000] {
        let mut shelf = Shelf::with(&stream(len, len / 2, 40));
        let path = usize::from(shelf.levels()) - 1;
        for (line, paths) in [
            ("XLEN k", 0),
            ("XADD k MAXLEN ~ 100000 * f v", 1),
            ("XREADGROUP GROUP g c COUNT 1 STREAMS k >", 6),
            ("XACK k g 500", 4),
            ("XTRIM k MINID 10", 2),
        ] {
            let (pages, bytes) = cost(&mut shelf, line);
            assert!(
                pages <= paths * path && bytes <= 2_200 * (1 + paths * path),
                "{line} on {len}: {pages} pages, {bytes} bytes"
            );
        }
    }
}

#[test]
fn an_entry_writes_little_of_a_short_stream_and_an_idle_trim_nothing() {
    let mut shelf = Shelf { wall_ms: 1 << 40, ..Shelf::default() };
    let bytes: usize = (0..500).map(|_| cost(&mut shelf, "XADD k * event completed jobId 123456").1).sum();
    assert!(bytes / 500 < 1_400, "{bytes}");
    let before = shelf.keys.clone();
    assert!(shelf.run("XTRIM k MAXLEN ~ 401") == Reply::Integer(0) && shelf.keys == before);
    shelf.run("XTRIM k MAXLEN 0");
    assert!(shelf.root().is_none() && shelf.keys.len() == 1);
}
