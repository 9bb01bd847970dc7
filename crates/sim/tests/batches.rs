//! The checkers of batches accept what is promised and find what is not, in histories that are written out step by step.

use clockwise_sim::{
    apps::history::Health,
    batches::{
        checkers::check,
        history::{
            Access::{self, Add, Choose, Derive, Read, Take},
            BLOCK, GroupCall, GroupHistory, GroupKind, ItemId, KeyGroup, KeyIndex, Register, Returned, SIDE,
            Task,
        },
    },
};
use std::ops::Range;

const NONE: [&str; 0] = [];

fn call(key: KeyIndex, task: Task, time: Range<u64>, returned: Returned) -> GroupCall {
    GroupCall {
        group: 0,
        key,
        task,
        invoked_us: time.start,
        ended_us: time.end,
        returned,
        by_stand_in: false,
    }
}

fn registers(read: &[(KeyIndex, &[u32])]) -> Returned {
    let register = |writers: &[u32]| Register { amount: 0, writers: writers.to_vec() };
    Returned::Registers(read.iter().map(|(key, writers)| (*key, register(writers))).collect())
}

fn done(accesses: &[Access], time: Range<u64>, read: &[(KeyIndex, &[u32])]) -> GroupCall {
    call(0, Task::Transaction(accesses.to_vec()), time, registers(read))
}

fn get(key: KeyIndex, time: Range<u64>, writers: &[u32]) -> GroupCall {
    call(key, Task::Get, time, registers(&[(key, writers)]))
}

fn write_both(returned: Returned) -> GroupCall {
    call(0, Task::Transaction(vec![Add(0, 0), Add(1, 0)]), 0..1, returned)
}

fn found_with(health: Health, kind: GroupKind, calls: &[GroupCall]) -> Vec<&'static str> {
    let history =
        GroupHistory { groups: vec![KeyGroup { name: "g".into(), kind }], calls: calls.to_vec(), health };
    check(&history).iter().map(|violation| violation.checker).collect()
}

fn found(kind: GroupKind, calls: &[GroupCall]) -> Vec<&'static str> {
    found_with(Health::Faults, kind, calls)
}

fn is_serializable(calls: &[GroupCall]) -> bool {
    !found(GroupKind::Mixed, calls).contains(&"serializable")
}

#[test]
fn two_transactions_must_not_both_miss_the_other() {
    let first = done(&[Derive(0, 1)], 0..9, &[(0, &[])]);
    assert!(is_serializable(&[first.clone(), done(&[Derive(1, 0)], 0..9, &[(1, &[0])])]));
    assert!(!is_serializable(&[first, done(&[Derive(1, 0)], 0..9, &[(1, &[])])]));
}

#[test]
fn a_transaction_with_an_unknown_outcome_takes_effect_wholly_and_once_or_never() {
    let then = |x: &[u32], y: &[u32]| {
        is_serializable(&[write_both(Returned::Unknown), get(0, 2..3, &[]), get(0, 4..5, x), get(1, 6..7, y)])
    };
    assert!(then(&[], &[]) && then(&[], &[0]) && then(&[0], &[0]));
    assert!(!then(&[0], &[]) && !then(&[0, 0], &[0, 0]));
}

#[test]
fn a_done_transaction_is_seen_and_a_rejected_one_is_not() {
    let then = |returned, y: &[u32]| is_serializable(&[write_both(returned), get(1, 2..3, y)]);
    assert!(then(Returned::Done, &[0]) && then(Returned::Rejected, &[]));
    assert!(!then(Returned::Done, &[]) && !then(Returned::Rejected, &[0]));
}

#[test]
fn deletes_and_keys_that_depend_on_values_are_followed() {
    let before = [write_both(Returned::Done), done(&[Take(0)], 2..3, &[(0, &[0])])];
    let then = |read: &[(KeyIndex, &[u32])]| {
        is_serializable(&[&before[..], &[done(&[Choose(0, 1, 2)], 4..5, read)]].concat())
    };
    assert!(then(&[(0, &[]), (2, &[])]));
    assert!(!then(&[(0, &[0]), (1, &[0])]) && !then(&[(0, &[]), (1, &[0])]));
}

#[test]
fn only_beside_plain_writes_real_time_needs_a_common_key() {
    let slow = done(&[Derive(0, 1)], 0..9, &[(0, &[])]);
    let set = call(0, Task::Set(None), 1..2, Returned::Done);
    assert!(is_serializable(&[slow.clone(), set.clone(), get(1, 3..4, &[])]));
    assert!(!is_serializable(&[slow.clone(), done(&[Add(0, 0)], 1..2, &[(0, &[])]), get(1, 3..4, &[])]));
    assert!(!is_serializable(&[slow, set, done(&[Read(0), Read(1)], 3..4, &[(0, &[1]), (1, &[])])]));
}

#[test]
fn a_read_of_all_accounts_finds_the_sum() {
    let read = |amounts: [i64; 3]| {
        let read = (0..).zip(amounts.map(|amount| Register { amount, writers: Vec::new() })).collect();
        let task = Task::Transaction(vec![Read(0), Read(1), Read(2)]);
        found(GroupKind::Accounts, &[call(0, task, 0..1, Returned::Registers(read))])
    };
    assert_eq!(read([-5, 5, 0]), NONE);
    assert_eq!(read([-5, 0, 0]), ["sum"]);
}

#[test]
fn a_causal_write_stays_unless_another_write_may_have_replaced_it() {
    let after_set = |time| {
        let calls = [
            call(SIDE, Task::Set(None), time, Returned::Done),
            call(SIDE, Task::Sibling, 2..3, Returned::Done),
            call(SIDE, Task::Get, 6..7, Returned::Versions(vec![0])),
        ];
        found(GroupKind::Registers, &calls)
    };
    assert_eq!(after_set(0..1), ["siblings"]);
    assert_eq!(after_set(0..5), NONE);
}

#[test]
fn an_unknown_outcome_needs_a_fault() {
    assert_eq!(
        found_with(Health::Healthy, GroupKind::Registers, &[write_both(Returned::Unknown)]),
        ["unknown"]
    );
}

/// These items of call 0.
fn items(indices: Range<u16>) -> Returned {
    Returned::Items(indices.map(|index| (0, index)).collect::<Vec<ItemId>>())
}

#[test]
fn no_job_is_lost_or_doubled() {
    let ends = |popped: Returned, first: Range<u16>, second: Range<u16>| {
        let calls = [
            call(0, Task::Insert, 0..1, Returned::Done),
            call(0, Task::Pop(1), 2..3, popped),
            call(0, Task::ReadBoth, 4..5, Returned::Items(first.chain(second).map(|it| (0, it)).collect())),
        ];
        found(GroupKind::Jobs, &calls)
    };
    assert_eq!(ends(items(0..1), 2..BLOCK, 1..2), NONE);
    assert_eq!(ends(Returned::Unknown, 2..BLOCK, 1..2), NONE);
    assert_eq!(ends(items(0..1), 2..BLOCK, 0..0), ["jobs"]);
    assert_eq!(ends(items(0..1), 1..BLOCK, 1..2), ["jobs"]);
    assert_eq!(ends(items(0..1), 0..BLOCK, 0..0), ["jobs"]);
    assert_eq!(ends(Returned::Unknown, 2..BLOCK, 0..0), ["jobs"]);
}

#[test]
fn blocks_come_and_go_as_a_whole() {
    let after = |task: Task, returned: Returned, read: Range<u16>| {
        let insert = call(0, Task::Insert, 0..1, Returned::Done);
        found(
            GroupKind::Hashes,
            &[insert, call(0, task, 2..3, returned), call(0, Task::ReadAll, 4..5, items(read))],
        )
    };
    assert_eq!(after(Task::Remove(0), items(0..BLOCK), 0..0), NONE);
    assert_eq!(after(Task::Remove(0), Returned::Unknown, 0..BLOCK), NONE);
    assert_eq!(after(Task::Del, Returned::Done, 0..0), NONE);
    assert_eq!(after(Task::Remove(0), Returned::Unknown, 0..7), ["blocks"]);
    assert_eq!(after(Task::Remove(0), items(0..BLOCK), 0..BLOCK), ["blocks"]);
    assert_eq!(after(Task::Del, Returned::Done, 0..BLOCK), ["blocks"]);
    assert_eq!(after(Task::Del, Returned::Rejected, 0..0), ["blocks"]);
}
