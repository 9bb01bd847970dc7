//! Checks that no update is lost: of the transactions that have watched the same value, at most one commits. No value is
//! written twice, so a value that was replaced never returns. Without faults, only a write aborts a transaction.

use super::Case;
use crate::apps::history::{Call, Command, Health, Reply, Value};
use std::collections::BTreeMap;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    let mut committed = BTreeMap::new();
    for (number, call) in case.calls.iter().filter(|(_, call)| call.reply == Reply::Flag(true)) {
        if let Command::SetIf(Value::List(watched)) | Command::DelIf(Value::List(watched)) = &call.command
            && let Some(other) = committed.insert(watched, number)
        {
            found.push(format!("calls {other} and {number} both replaced {watched:?}"));
        }
    }
    for (at, (number, call)) in case.calls.iter().enumerate() {
        if case.health == Health::Healthy
            && call.reply == Reply::Aborted
            && let Some((_, watch)) = case.calls[..at].iter().rfind(|(_, it)| it.client == call.client)
            && !case.calls.iter().any(|(_, other)| writes_between(other, watch, call))
        {
            found.push(format!("call {number} was aborted, but nobody wrote the key"));
        }
    }
}

fn writes_between(call: &Call, watch: &Call, exec: &Call) -> bool {
    let writes = call.command == Command::Del || call.reply == Reply::Flag(true);
    writes && call.ended_us >= watch.invoked_us && call.invoked_us <= exec.ended_us
}
