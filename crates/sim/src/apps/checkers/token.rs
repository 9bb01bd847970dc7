//! Checks that of the clients that race for a one-time token at most one wins, and one does if all got an answer.
//! `GETDEL` always counts, and `DEL` where its count is exact.

use super::Case;
use crate::apps::history::{Call, Command, Reply, Value};

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    let is_racer = |call: &Call| matches!(call.command, Command::Del | Command::GetDel);
    let is_exact = |call: &Call| call.command == Command::GetDel || case.counts_exactly(call);
    let wins = |call: &Call| matches!(call.reply, Reply::Flag(true) | Reply::Value(Value::List(_)));
    let racers = || case.calls.iter().filter(|(_, call)| is_racer(call));
    let winners: Vec<u64> =
        racers().filter(|(_, call)| is_exact(call) && wins(call)).map(|(number, _)| *number).collect();
    if winners.len() > 1 {
        found.push(format!("calls {winners:?} all got the token"));
    }
    let is_clear = case.calls.iter().all(|(_, call)| call.reply.is_done() && !call.by_stand_in);
    if winners.is_empty() && is_clear && racers().count() > 0 && racers().all(|(_, call)| is_exact(call)) {
        found.push("no call got the token".to_owned());
    }
}
