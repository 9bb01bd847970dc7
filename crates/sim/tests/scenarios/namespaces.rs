//! Plain writes that reach `core` with a key of a namespace, and the checker of namespaces on histories that are written out.

use super::*;
use clockwise_core::{
    records::key::{self, Database, Namespace},
    records::slot::Slot,
};
use clockwise_sim::{
    apps::history::Health,
    commands::{
        history::{SentCommand, TrialHistory},
        trials::SERIALIZABLE,
    },
    world::namespaces::forbidden_siblings,
};

/// A Redis connection turns `SET` into a change, so no seed sends such a request.
#[test]
fn a_plain_write_is_decided_and_goes_to_no_stand_in() {
    let key = key::stored(Database::ZERO.within(Namespace::new(1, 7)), "cart".into());
    let slot = Slot::of(&key);
    for (bug, is_wrong) in [(Bug::None, false), (Bug::NamespaceWrittenPlainly, true)] {
        let mut lab = Lab::new(5, bug);
        lab.world.history.keys[lab.key].name = key.clone();
        lab.wait_ms(3_500);
        let owners: Vec<usize> = (1..=5).filter(|server| lab.world.servers[server - 1].owns(slot)).collect();
        lab.set(owners[0], QUORUM);
        lab.wait_ms(100);
        let found = forbidden_siblings(&mut lab.world.servers[owners[0] - 1], slot, lab.world.queue.now_us());
        assert_eq!(found.is_some(), is_wrong, "{found:?}");

        owners[1..].iter().for_each(|owner| lab.stop(*owner, Stop::Kill));
        lab.wait_ms(3_500);
        let answer = lab.ask(owners[0], plain(), QUORUM, None);
        assert_eq!(lab.world.broken.is_some_and(|why| why.starts_with("a stand-in gets")), is_wrong);
        assert!(is_wrong || matches!(answer, Some(ClientAnswer::Rejected { .. })), "{answer:?}");
    }
}

/// `;` divides times, `|` concurrent connections, and `,` commands. `=` precedes a reply, and `+` a command of a transaction.
fn passes(text: &str) -> bool {
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect();
    let mut history = TrialHistory::default();
    for (time, connections) in (0..).zip(text.split("; ")) {
        let command = |text: &str| {
            let (line, reply) = text.split_once('=').unwrap_or((text, "OK"));
            SentCommand {
                words: words(line.trim_start_matches('+')),
                reply: if reply.starts_with(['U', 'T']) { Err(reply.to_owned()) } else { Ok(words(reply)) },
                is_queued: line.starts_with('+'),
                began_us: time,
                ended_us: time,
            }
        };
        history.visits.extend(connections.split(" | ").map(|it| it.split(", ").map(command).collect()));
    }
    SERIALIZABLE.judge(&history, Health::Faults).next().is_none()
}

#[test]
fn each_anomaly_fails_the_check_and_a_similar_history_passes() {
    let pairs = [
        ("SET a #1 | GET a=", "SET a #1; GET a="),
        ("SET a #1, SET b #2 | GET a=, GET b=#2", "SET a #1, SET b #2 | GET b=#2, GET a="),
        ("SET a #1, GET b= | SET b #2, GET a=#1", "SET a #1, GET b= | SET b #2, GET a="),
        ("SET a #1, SET b #2 | MGET a b=#1", "+SET a #1, +SET b #2 | MGET a b=#1"),
        ("MSET a #1 b #2=UNKNOWN; GET b=; GET a=#1", "MSET a #1 b #2=UNKNOWN; GET a=#1; GET b="),
        ("SET a #1=UNKNOWN; GET a=#1", "SET a #1=TRYAGAIN; GET a=#1"),
        ("SET a #1=UNKNOWN; DEL a=1", "DEL a=1; SET a #1=UNKNOWN"),
        ("SET a #1; DEL a=1 | DEL a=0", "SET a #1; DEL a=1 | DEL a=1"),
        ("INCR count=2 | INCR count=1", "INCR count=1 | INCR count=1"),
        ("INCR count=UNKNOWN; INCR count=2", "INCR count=UNKNOWN; INCR count=3"),
        ("SET a #1; GET a=#1", "SET a #1; GET a=#2"),
        ("SET a #1, SET b #2=TRYAGAIN", "+SET a #1, +SET b #2=TRYAGAIN"),
        ("+SET a #1=TRYAGAIN", "+SET a #1=TOOLARGE"),
        (
            "WATCH a, MGET a=, +SET b #1 | MGET b=, +SET a #2",
            "WATCH a, MGET a=, +SET b #1 | WATCH b, MGET b=, +SET a #2",
        ),
    ];
    for (right, wrong) in pairs {
        assert!(passes(right), "{right}");
        assert!(!passes(wrong), "{wrong}");
    }
}
