//! Shows that the judge can fail: with falsified histories of a real run, and with written ones at the edge of each
//! promise.

use super::{
    history::{
        Answer::{self, Did},
        Command::{self, Add, Commit, Del, Get, GetDel, GetSet, Release, Set, SetNx},
        History, Operation,
        Outcome::{self, Done, Refused, Unknown},
        SPACING, Workload,
    },
    judge::Judge,
    record::Record,
};
use std::time::Duration;

/// Answers that no server can have given beside this one, whatever else happened. Empty if it is not suitable.
type Forgery = fn(Command, Outcome) -> Vec<(Command, Outcome)>;

const FORGERIES: [(&str, Workload, Forgery); 5] = [
    ("a lock that was denied is held", Workload::Lock, |command, outcome| match (command, outcome) {
        (SetNx(holder), NO) => vec![(Release(holder), YES)],
        _ => Vec::new(),
    }),
    ("two INCRs get the same number", Workload::Counter, |command, outcome| match (command, outcome) {
        (Add(_), Done(_)) => vec![(command, outcome)],
        _ => Vec::new(),
    }),
    ("a token is taken twice", Workload::Token, |command, _| match command {
        Set(token) | SetNx(token) => vec![(GetDel, value(token)); 2],
        _ => Vec::new(),
    }),
    ("two transactions replace one value", Workload::Watch, |command, outcome| match (command, outcome) {
        (Commit { read, .. }, YES) => vec![(Commit { read, write: -SPACING }, YES)],
        _ => Vec::new(),
    }),
    ("GET returns what nobody wrote", Workload::Pipeline, |_, _| vec![(Get, value(-SPACING))]),
];

const YES: Outcome = Done(Did(true));
const NO: Outcome = Done(Did(false));

const fn value(number: i64) -> Outcome {
    Done(Answer::Value(Some(number)))
}

/// Adds false answers to histories of a real run. The judge must notice each.
pub fn forgeries_are_noticed(record: &Record) {
    for (name, workload, forge) in FORGERIES {
        let forged = record.histories.iter().filter(|it| it.workload == workload).find_map(|history| {
            let real = history.operations.iter().find(|it| !forge(it.command, it.outcome).is_empty())?;
            let mut forged = history.clone();
            for (command, outcome) in forge(real.command, real.outcome) {
                // No real connection has the number 0.
                forged.operations.push(Operation { connection: 0, command, outcome, ..*real });
            }
            Some(forged)
        });
        let forged = forged.unwrap_or_else(|| panic!("no history is suitable for: {name}"));
        let violation = record.judge.check(&forged);
        assert!(violation.is_some_and(|it| it.check != "undecided"), "not noticed: {name}\n{forged:#?}");
    }
}

/// A command: its connection, when it was sent in milliseconds, and its outcome. It takes 5 ms.
type Line = (u64, u64, Command, Outcome);

/// Whether a history is legal: at a strict level, at a sloppy level without stand-ins, and with stand-ins.
fn legal(lines: &[Line], last: Option<i64>) -> [bool; 3] {
    let operation = |(&(connection, sent_ms, command, outcome), sequence): (&Line, u64)| {
        let (sent, ended) = (Duration::from_millis(sent_ms), Duration::from_millis(sent_ms + 5));
        Operation { server: 0, connection, sequence, sent, ended, command, outcome }
    };
    let operations = lines.iter().zip(0..).map(operation).collect();
    let history = History { key: "key".to_owned(), workload: Workload::Mixed, operations, last };
    let always = Duration::ZERO..Duration::MAX;
    let judges = [
        Judge { is_strict: true, ..Judge::default() },
        Judge { without_stand_ins: vec![always], ..Judge::default() },
        Judge::default(),
    ];
    judges.map(|judge| judge.check(&history).is_none())
}

const ALWAYS: [bool; 3] = [true; 3];
const NEVER: [bool; 3] = [false; 3];

#[test]
fn an_unknown_write_takes_effect_at_most_once_and_a_refused_one_never() {
    let counted = |first, sum| legal(&[(1, 0, Add(1), first), (2, 10, Add(1), value(1))], Some(sum));
    assert_eq!([1, 2, 3].map(|sum| counted(Unknown, sum)), [ALWAYS, ALWAYS, NEVER]);
    assert_eq!([1, 2].map(|sum| counted(Refused, sum)), [ALWAYS, NEVER]);
    let chain = [(1, 0, Add(1), Unknown), (2, 10, Set(1_000), Unknown), (3, 20, GetDel, value(1_001))];
    assert_eq!(legal(&chain, None), ALWAYS);
    let twice = [(1, 0, Set(1_000), YES), (2, 10, GetDel, value(1_000)), (3, 20, GetDel, value(1_000))];
    assert_eq!(legal(&twice, None), NEVER);
}

#[test]
fn a_lock_has_one_holder_at_every_level() {
    let lock = [(1, 0, SetNx(1_000), YES), (1, 10, Del, YES), (2, 20, SetNx(2_000), YES)];
    assert_eq!([Some(2_000), None].map(|last| legal(&lock, last)), [ALWAYS, NEVER]);
    assert_eq!(legal(&[(1, 0, SetNx(1_000), YES), (1, 10, Del, YES), (2, 10, Del, YES)], None), NEVER);
    assert_eq!(
        legal(&[(1, 0, SetNx(1_000), YES), (1, 10, Del, YES), (2, 20, SetNx(2_000), NO)], None),
        NEVER
    );
}

#[test]
fn only_a_write_that_stand_ins_took_may_be_late() {
    assert_eq!(
        legal(&[(1, 0, Set(1_000), YES), (2, 10, Add(1), value(1))], Some(1_000)),
        [false, false, true]
    );
    assert_eq!(legal(&[(1, 0, Set(1_000), YES)], None), NEVER);
    let replaced = |sent_ms| legal(&[(1, 0, Set(1_000), YES), (2, sent_ms, Set(2_000), YES)], Some(1_000));
    assert_eq!([0, 10, 600].map(replaced), [ALWAYS, [false, false, true], NEVER]);
}

#[test]
fn a_sloppy_read_may_be_stale_but_not_ahead() {
    let stale = [(1, 0, Set(1_000), YES), (1, 10, Set(2_000), YES), (2, 20, Get, value(1_000))];
    assert_eq!(legal(&stale, Some(2_000)), [false, true, true]);
    assert_eq!(legal(&[(1, 0, Get, value(1_000)), (1, 0, Set(1_000), YES)], Some(1_000)), NEVER);
}

#[test]
fn a_pipeline_keeps_its_order() {
    let sets = [(1, 0, Set(1_000), YES), (1, 0, Set(2_000), YES)];
    assert_eq!([2_000, 1_000].map(|last| legal(&sets, Some(last))), [ALWAYS, NEVER]);
    assert_eq!(legal(&[(1, 0, Set(1_000), YES), (1, 0, Del, NO)], Some(1_000)), NEVER);
    assert_eq!(legal(&[(1, 0, Add(1), value(2)), (1, 0, Add(1), value(1))], Some(2)), NEVER);
    assert_eq!(legal(&[(1, 0, GetSet(1_000), value(2_000)), (1, 0, Set(2_000), YES)], Some(1_000)), NEVER);
}
