//! A namespace refuses what is too large for one change, and names the limit.

use crate::{
    Answer, Change, ChangeResult, Environment, Exceeded, RunState, RunThread, Runner,
    sorted_sets::tests::args,
};
use crate::{Call, Execution, Watched, limits::ChangeLimits};
use alloc::{format, string::String};
use clockwise_core::records::key::{self, Database, Namespace};

fn env() -> Environment {
    Environment::with_defaults(1).within(Database::ZERO.within(Namespace::new(1, 7)))
}

#[test]
fn a_command_gets_the_limit_that_its_proposer_has_found() {
    for limit in [Exceeded::Items(2), Exceeded::ReadBytes(1 << 20)] {
        let result = ChangeResult::too_large(Change::Command(args("sadd k a b c")).encode(), limit.text());
        let key = key::stored(env().database, "k".into());
        let mut runner = Runner::after_too_large(&key, &result.encode(), env()).unwrap();
        let RunState::Ended(Ok(Answer::Result(result))) = runner.advance(0, RunThread::Worker) else {
            panic!("it goes on")
        };
        assert_eq!(result, ChangeResult::error(limit.text()));
    }
}

#[test]
fn a_transaction_gets_the_limit_that_it_passes() {
    crate::limits::ARE_SMALL.set(true);
    let (env, limits) = (env(), ChangeLimits::SMALL);
    let check = |count: usize, line: fn(usize) -> String, limit: Exceeded| {
        let command = |at| {
            let args = args(&line(at));
            let mut call = Call::parse_in(&args, env.database).unwrap();
            call.command.enter(env.database);
            (call, args)
        };
        let (calls, arguments) = (0..count).map(command).unzip();
        assert_eq!(Execution::plan(calls, arguments, Watched::new(), &env).unwrap_err().text(), limit.text());
    };
    check(10_001, |_| "incr k".into(), Exceeded::Commands(limits.commands));
    check(100, |at| format!("set k {at:060000}"), Exceeded::RequestBytes(limits.change_bytes));
}
