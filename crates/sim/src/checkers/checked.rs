//! Checks that checked writes lose no value: each value is replaced once at most, by a write whose client has seen it, and a
//! strict read returns a value that descends from all writes that were done before it began.

use super::Case;
use crate::history::{Class, Operation, Seen};
use std::collections::{BTreeMap, BTreeSet};

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    if case.key.class != Class::Checked {
        return;
    }
    let sighted: BTreeSet<u64> = case.sightings().filter_map(|seen| seen.value).collect();
    for gone in sighted.iter().filter(|number| case.void.contains(number)) {
        found.push(format!("write {gone} was refused, but was read"));
    }
    // What has replaced each value. `None`: the key did not exist.
    let mut heirs: BTreeMap<Option<u64>, u64> = BTreeMap::new();
    for (number, (write, writing)) in &case.writes {
        if !write.acknowledged() && !sighted.contains(number) {
            continue;
        }
        let before = writing.direct.iter().copied().map(Some);
        let first = writing.direct.is_empty().then_some(None);
        for before in before.chain(first) {
            if let Some(other) = heirs.insert(before, *number) {
                found.push(format!("writes {other} and {number} have both replaced {before:?}"));
            }
        }
    }
    for (number, read, versions) in &case.reads {
        if read.level.strict {
            follows(case, *number, read.invoked_us, versions, found);
        }
    }
    if let Some(survivors) = case.survivors() {
        follows(case, u64::MAX, u64::MAX, survivors, found);
    }
}

/// Checks that a read got a single value, which descends from everything that was acknowledged before the read began.
fn follows(case: &Case<'_>, by: u64, began_us: u64, versions: &[Seen], found: &mut Vec<String>) {
    let value = versions.first().and_then(|seen| seen.value);
    if versions.len() > 1 {
        found.push(format!("{by} got {} values", versions.len()));
    }
    let before = value.and_then(|value| case.replaced.get(&value));
    let done = |operation: &Operation| operation.acknowledged() && operation.ended_us < began_us;
    for (number, (write, _)) in &case.writes {
        let is_before = Some(*number) == value || before.is_some_and(|before| before.contains(number));
        if done(write) && !is_before {
            found.push(format!("{by} got {value:?}, which has not followed {number}"));
        }
    }
}
