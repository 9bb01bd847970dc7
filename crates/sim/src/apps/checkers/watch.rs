//! Checks that no update is lost: of the transactions that have watched the same value, at most one commits. No value is
//! written twice, so a value that was replaced never returns.

use super::Case;
use crate::apps::history::{Command, Reply, Value};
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
}
