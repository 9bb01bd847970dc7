//! Checks a stream against the `XADD`s that made it: each confirmed entry is there once with its id, and ids grow with real time.

use clockwise_sim::{apps::Ending, commands::history::SentCommand};
use std::collections::BTreeMap;

/// `entries` has the ids and values of the whole stream, in its order.
pub fn check(appends: &[SentCommand], entries: &[(String, String)]) -> Result<(), String> {
    let possible = appends.iter().filter(|append| append.ending() != Ending::Rejected);
    let mut left: BTreeMap<_, _> =
        possible.flat_map(|append| append.values().map(move |it| (it, append))).collect();
    let (mut last_id, mut latest_us) = (Vec::new(), 0);
    for (id, value) in entries {
        let append =
            left.remove(value).ok_or_else(|| format!("{id} {value} is doubled, refused or foreign"))?;
        let numbers: Vec<u64> = id.split('-').map(|part| part.parse().expect("an id has numbers")).collect();
        if numbers <= last_id {
            return Err(format!("{id} follows {last_id:?}"));
        }
        if append.is_done() && append.found()[0] != *id {
            return Err(format!("{append} has the id {id}"));
        }
        if append.is_done() && append.ended_us < latest_us {
            return Err(format!("{append} follows an entry that was sent at {latest_us} us"));
        }
        (last_id, latest_us) = (numbers, latest_us.max(append.began_us));
    }
    left.values().find(|append| append.is_done()).map_or(Ok(()), |lost| Err(format!("{lost} is lost")))
}

#[test]
fn lost_doubled_and_reordered_entries_are_found() {
    let passes = |replies: [&str; 2], entries: &[(&str, &str)]| {
        let append = |at: u64| SentCommand {
            words: vec!["XADD".to_owned(), format!("#{at}")],
            reply: match replies[at as usize].to_owned() {
                id if id.contains('-') => Ok(vec![id]),
                error => Err(error),
            },
            is_queued: false,
            began_us: at,
            ended_us: at,
        };
        let entries = Vec::from_iter(entries.iter().map(|&(id, value)| (id.to_owned(), value.to_owned())));
        check(&[0, 1].map(append), &entries).is_ok()
    };
    let (both, swapped) = ([("9-0", "#0"), ("10-0", "#1")], [("9-0", "#1"), ("10-0", "#0")]);
    assert!(passes(["9-0", "10-0"], &both) && passes(["UNKNOWN", "9-0"], &swapped));
    assert!(!passes(["9-0", "10-0"], &both[..1]) && !passes(["10-0", "9-0"], &swapped));
    assert!(!passes(["9-0", "TRYAGAIN"], &both) && !passes(["9-0", "9-1"], &both));
    assert!(!passes(["UNKNOWN"; 2], &[both[0], swapped[1]]) && !passes(["9-0"; 2], &[both[0], swapped[0]]));
}
