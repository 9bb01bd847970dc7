//! Tests the checkers of applications, on histories that are written out. Each has one that is right and one that is
//! wrong in a single reply.

use clockwise_sim::apps::{
    checkers,
    history::{
        AppKey, Call,
        Command::{self, *},
        Handed, Health, History,
        Reply::{self, Aborted, Done, Flag, Missing, Rejected, Unknown},
        Use, Value,
    },
};

const NONE: [&str; 0] = [];
const ABSENT: Reply = Reply::Value(Value::Absent);

/// A call at the sloppy level that lasts from one instant to another.
fn call(client: usize, (invoked_us, ended_us): (u64, u64), command: Command, reply: Reply) -> Call {
    Call {
        client,
        key: 0,
        command,
        strict: false,
        invoked_us,
        ended_us,
        handed: None,
        reply,
        by_stand_in: false,
    }
}

/// Calls of one client, each after the reply to the one before.
fn in_turn(calls: &[(Command, Reply)]) -> Vec<Call> {
    let turn =
        |(at, (command, reply)): (u64, (Command, Reply))| call(0, (10 * at, 10 * at + 5), command, reply);
    (0..).zip(calls.iter().cloned()).map(turn).collect()
}

fn list(calls: &[u64]) -> Reply {
    Reply::Value(Value::List(calls.to_vec()))
}

fn number(number: i64) -> Reply {
    Reply::Value(Value::Number(number))
}

/// The checkers that find a violation.
fn found_in(health: Health, used_as: Use, calls: Vec<Call>) -> Vec<&'static str> {
    let history = History { keys: vec![AppKey { name: "k".into(), used_as }], calls, health, skew_us: 0 };
    let mut names: Vec<_> = checkers::check(&history).into_iter().map(|it| it.checker).collect();
    names.dedup();
    names
}

fn found(used_as: Use, calls: Vec<Call>) -> Vec<&'static str> {
    found_in(Health::Faults, used_as, calls)
}

#[test]
fn two_holders_of_a_lock_are_found_unless_a_delete_is_unknown() {
    let calls = |release| {
        let take = |client, at_us| call(client, (at_us, at_us + 1), SetNx, Flag(true));
        vec![take(0, 0), call(0, (2, 3), Del, release), take(1, 4), take(2, 6)]
    };
    assert_eq!(found(Use::Lock, calls(Flag(true))), ["lock", "linearizable"]);
    assert_eq!(found(Use::Lock, calls(Flag(true))[..3].to_vec()), NONE);
    assert_eq!(found(Use::Lock, calls(Rejected)[..3].to_vec()), ["lock", "linearizable"]);
    // Even an unknown delete takes effect only once.
    assert_eq!(found(Use::Lock, calls(Unknown)), ["linearizable"]);
}

#[test]
fn a_counter_counts_what_is_done_and_may_count_what_is_unknown() {
    let ends_at = |last| {
        let calls = [(Incr, Unknown), (Incr, number(1)), (Incr, Rejected), (Incr, number(last))];
        found(Use::Counter, in_turn(&calls))
    };
    assert_eq!([ends_at(2), ends_at(3)], [NONE; 2]);
    assert_eq!([ends_at(1), ends_at(4)], [["counter", "linearizable"]; 2]);
}

#[test]
fn a_token_has_one_winner_where_deletes_count_exactly() {
    let race = |command: Command, first, second| {
        vec![
            call(0, (0, 1), Set, Done),
            call(0, (2, 5), command.clone(), first),
            call(0, (2, 5), command, second),
        ]
    };
    let healthy = |calls| found_in(Health::Healthy, Use::Token, calls);
    assert_eq!(healthy(race(Del, Flag(false), Flag(true))), NONE);
    assert_eq!(healthy(race(Del, Flag(true), Flag(true))), ["token", "linearizable"]);
    assert_eq!(healthy(race(Del, Flag(false), Flag(false))), ["token", "linearizable"]);
    assert_eq!(found(Use::Token, race(Del, Flag(true), Flag(true))), NONE);
    assert_eq!(found(Use::Token, race(GetDel, list(&[0]), list(&[0]))), ["token", "linearizable"]);
    let strict = race(Del, Flag(true), Flag(true)).into_iter().map(|call| Call { strict: true, ..call });
    assert_eq!(found(Use::Token, strict.collect()), ["token", "linearizable"]);
}

#[test]
fn two_commits_on_one_watched_value_are_found() {
    let first = || SetIf(Value::List(vec![0]));
    let calls =
        |last| in_turn(&[(SetIf(Value::Absent), Flag(true)), (first(), Flag(true)), (first(), Flag(last))]);
    assert_eq!(found(Use::Watch, calls(false)), NONE);
    assert_eq!(found(Use::Watch, calls(true)), ["watch", "linearizable"]);
}

#[test]
fn an_abort_needs_a_write_or_a_fault_and_has_no_effect() {
    let mut calls = in_turn(&[(Get, ABSENT), (SetIf(Value::Absent), Aborted)]);
    assert_eq!(found(Use::Watch, calls.clone()), NONE);
    assert_eq!(found_in(Health::Healthy, Use::Watch, calls.clone()), ["watch"]);
    calls.push(call(1, (11, 12), SetIf(Value::Absent), Flag(true)));
    assert_eq!(found_in(Health::Healthy, Use::Watch, calls.clone()), NONE);
    calls.push(call(1, (20, 21), Look, list(&[1])));
    assert_eq!(found(Use::Watch, calls), ["linearizable"]);
}

#[test]
fn a_write_that_overtakes_another_is_found_only_within_one_process() {
    let calls = |process, seen| {
        let set =
            |process, order| Call { handed: Some(Handed { process, order }), ..call(0, (0, 5), Set, Done) };
        vec![set((0, 1), 1), set(process, 2), call(0, (6, 7), Get, list(&[seen]))]
    };
    assert_eq!(found(Use::Pipeline, calls((0, 1), 1)), NONE);
    assert_eq!(found(Use::Pipeline, calls((0, 1), 0)), ["pipeline"]);
    assert_eq!(found(Use::Pipeline, calls((1, 1), 0)), NONE);
}

#[test]
fn a_change_sees_a_set_unless_a_stand_in_acknowledged_it() {
    let mut calls = in_turn(&[(Set, Done), (Append, list(&[1])), (Look, list(&[0]))]);
    assert_eq!(found(Use::Mixed, calls.clone()), ["linearizable"]);
    calls[0].by_stand_in = true;
    assert_eq!(found(Use::Mixed, calls), NONE);
}

#[test]
fn a_write_takes_effect_once_at_most_and_a_rejected_one_never() {
    for first in [Done, Unknown] {
        let calls =
            |last: &[u64]| in_turn(&[(Set, first.clone()), (Append, list(&[0, 1])), (Append, list(last))]);
        assert_eq!(found(Use::Mixed, calls(&[0, 1, 2])), NONE);
        assert_eq!(found(Use::Mixed, calls(&[0, 2])), ["linearizable"]);
    }
    assert_eq!(found(Use::Mixed, in_turn(&[(Set, Unknown), (Look, ABSENT), (Look, list(&[0]))])), NONE);
    assert_eq!(found(Use::Mixed, in_turn(&[(Set, Rejected), (Look, list(&[0]))])), ["linearizable"]);
}

#[test]
fn many_unknown_writes_do_not_hide_a_violation() {
    let mut calls: Vec<_> =
        [Set, Append, Del, GetSet].into_iter().cycle().take(24).map(|it| (it, Unknown)).collect();
    calls.extend([(Expire, Flag(true)), (Look, list(&[0, 5, 1])), (Look, ABSENT)]);
    assert_eq!(found(Use::Mixed, in_turn(&calls)), NONE);
    calls.push((Look, list(&[0])));
    let history = History {
        keys: vec![AppKey { name: "k".into(), used_as: Use::Mixed }],
        calls: in_turn(&calls),
        ..History::default()
    };
    assert!(checkers::check(&history)[0].what.starts_with("no order fits"));
}

#[test]
fn an_unknown_outcome_is_found_where_nothing_fails() {
    for reply in [Unknown, Missing] {
        let calls = in_turn(&[(Incr, reply)]);
        assert_eq!(found(Use::Counter, calls.clone()), NONE);
        assert_eq!(found_in(Health::Healthy, Use::Counter, calls), ["unknown"]);
    }
}

#[test]
fn a_sloppy_read_may_miss_a_change_only_among_faults() {
    let after_a_change = in_turn(&[(Set, Done), (Append, list(&[0, 1])), (Get, list(&[0]))]);
    assert_eq!(found(Use::Mixed, after_a_change.clone()), NONE);
    assert_eq!(found_in(Health::Healthy, Use::Mixed, after_a_change), ["linearizable"]);
    let after_a_set = in_turn(&[(Append, list(&[0])), (Set, Done), (Get, list(&[0]))]);
    assert_eq!(found(Use::Mixed, after_a_set), ["linearizable"]);
}

#[test]
fn a_key_expires_in_time_and_stays_gone() {
    // Calls are 100 ms apart.
    let strict = |calls: &[(Command, Reply)]| {
        let stretch = |call: Call| Call {
            strict: true,
            invoked_us: call.invoked_us * 10_000,
            ended_us: call.invoked_us * 10_000 + 1,
            ..call
        };
        found(Use::Mixed, in_turn(calls).into_iter().map(stretch).collect())
    };
    let reads = |ttl_ms, first, second| strict(&[(SetPx(ttl_ms), Done), (Get, first), (Get, second)]);
    assert_eq!(reads(150, list(&[0]), ABSENT), NONE);
    assert_eq!(reads(150, ABSENT, ABSENT), ["linearizable"], "too early");
    assert_eq!(reads(150, list(&[0]), list(&[0])), ["linearizable"], "too late");
    let back = [(SetPx(50), Unknown), (Get, list(&[0])), (Get, ABSENT), (Get, list(&[0]))];
    assert_eq!(strict(&back[..3]), NONE);
    assert_eq!(strict(&back), ["linearizable"]);
    let extended = |reply| strict(&[(SetPx(150), Done), (Expire, reply), (Get, list(&[0]))]);
    assert_eq!([extended(Flag(true)), extended(Unknown)], [NONE; 2]);
    assert_eq!(extended(Rejected), ["linearizable"]);
    let appended =
        |last| strict(&[(Set, Done), (Pexpire(150), Flag(true)), (Append, list(&[0, 2])), (Get, last)]);
    assert_eq!(appended(ABSENT), NONE);
    assert_eq!(appended(list(&[0, 2])), ["linearizable"]);
}
