//! Checks what the clients of batches were promised against what they saw. `docs/contributing/promises.md` explains the promises.

mod items;
mod serializable;

use super::history::{Access, GroupCall, GroupHistory, REGISTERS, Returned, SIDE, Task};
use crate::{apps::history::Health, batches::history::GroupKind, checkers::Violation};
use std::collections::BTreeSet;

/// The calls of one group that were not rejected, with their numbers. So no checker can explain a result by a rejected call.
type Calls<'a> = [(u32, &'a GroupCall)];

/// Runs every checker over every group.
pub fn check(history: &GroupHistory) -> Vec<Violation> {
    let mut by_group = vec![Vec::new(); history.groups.len()];
    for (number, call) in (0u32..).zip(&history.calls).filter(|(_, call)| call.returned != Returned::Rejected)
    {
        by_group[call.group].push((number, call));
    }
    let mut violations = Vec::new();
    for (group, calls) in history.groups.iter().zip(&by_group) {
        let mut report = |checker, found: Result<(), String>| {
            violations.extend(found.err().map(|what| Violation { checker, key: group.name.clone(), what }));
        };
        if group.kind == GroupKind::Accounts {
            report("sum", sum(calls));
        }
        if group.kind.has_registers() {
            report("serializable", serializable::check(calls));
            report("siblings", siblings(calls));
        } else if group.kind == GroupKind::Jobs {
            report("jobs", items::jobs(calls));
        } else {
            report("blocks", items::blocks(calls));
        }
        if history.health != Health::Faults {
            report("unknown", unknown(calls));
        }
    }
    violations
}

/// Every read of all accounts finds the sum 0.
fn sum(calls: &Calls<'_>) -> Result<(), String> {
    for (number, call) in calls {
        let Returned::Registers(read) = &call.returned else { continue };
        let sum: i64 = read.iter().map(|(_, register)| register.amount).sum();
        let keys: BTreeSet<_> = read.iter().map(|(key, _)| key).collect();
        if keys.len() == usize::from(REGISTERS) && sum != 0 {
            return Err(format!("call {number} finds the sum {sum}: {call}"));
        }
    }
    Ok(())
}

/// A batch that only reads a key leaves its causal versions as they are.
fn siblings(calls: &Calls<'_>) -> Result<(), String> {
    let replaces = |call: &GroupCall| match &call.task {
        Task::Transaction(accesses) => accesses.iter().any(|access| matches!(access, Access::WriteSide(_))),
        task => call.key == SIDE && matches!(task, Task::Set(_)),
    };
    for (number, write) in calls.iter().filter(|(_, call)| call.task == Task::Sibling) {
        if calls.iter().any(|(_, other)| replaces(other) && !other.precedes(write)) {
            continue;
        }
        let lacks =
            |read: &GroupCall| matches!(&read.returned, Returned::Versions(it) if !it.contains(number));
        if let Some((by, read)) = calls.iter().find(|(_, read)| write.precedes(read) && lacks(read)) {
            return Err(format!("the causal write {number} is missing in call {by}: {read}"));
        }
    }
    Ok(())
}

/// No client gets an unknown outcome while nothing fails. Stand-ins also answer for owners whose flushes are behind.
fn unknown(calls: &Calls<'_>) -> Result<(), String> {
    let unclear = calls.iter().find(|(_, call)| !call.is_done() && !call.by_stand_in);
    unclear.map_or(Ok(()), |(number, call)| Err(format!("nothing failed, but call {number} is {call}")))
}
