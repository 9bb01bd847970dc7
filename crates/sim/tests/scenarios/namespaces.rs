//! The checker of namespaces, on histories that are written out.

use clockwise_sim::{
    apps::history::Health,
    commands::{
        history::{SentCommand, TrialHistory},
        trials::SERIALIZABLE,
    },
};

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
