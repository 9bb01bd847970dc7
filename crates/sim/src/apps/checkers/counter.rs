//! Checks that a counter has every `INCR` that was done and no other, except those with an unknown outcome, and that no
//! two of them return the same number.

use super::Case;
use crate::apps::history::{Call, Command, Reply, Value};
use std::collections::BTreeMap;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    let count = |counts: &dyn Fn(&Call) -> bool| {
        case.calls.iter().filter(|(_, call)| call.command == Command::Incr && counts(call)).count() as i64
    };
    let mut returned = BTreeMap::new();
    for (number, call) in &case.calls {
        let got = match call.reply {
            Reply::Value(Value::Number(got)) => got,
            Reply::Value(Value::Absent) => 0,
            _ => continue,
        };
        let is_incr = call.command == Command::Incr;
        if is_incr && let Some(other) = returned.insert(got, number) {
            found.push(format!("calls {other} and {number} both counted to {got}"));
        }
        let least = count(&|it| it.reply.is_done() && it.ended_us < call.invoked_us) + i64::from(is_incr);
        let most = count(&|it| it.invoked_us <= call.ended_us);
        if !(least..=most).contains(&got) {
            found.push(format!("call {number} got {got} instead of {least} to {most}"));
        }
    }
}
