//! Checks that read-modify-writes take effect once and in one order, together with strict plain reads and writes. The value of
//! such a key is a list of operations: a plain write begins a new one, an RMW appends itself and returns the list.

use super::Case;
use crate::history::{Class, End, Operation, Seen};
use std::collections::BTreeMap;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    if case.key.class != Class::Log {
        return;
    }
    // What each operation was appended to, and what was appended to it, according to all replies.
    let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
    for (number, operation) in &case.appends {
        let End::Changed(list) = &operation.end else { continue };
        if list.last() != Some(number) {
            found.push(format!("change {number} returned {list:?}"));
        }
        for pair in list.windows(2) {
            let [earlier, later] = [pair[0], pair[1]];
            if before.insert(later, earlier).is_some_and(|other| other != earlier) {
                found.push(format!("change {later} counts twice: {list:?}"));
            }
            if after.insert(earlier, later).is_some_and(|other| other != later) {
                found.push(format!("what change {later} replaced was replaced by another one too: {list:?}"));
            }
        }
        for gone in list.iter().filter(|number| case.void.contains(number)) {
            found.push(format!("change {gone} was rejected, but {number} returned {list:?}"));
        }
        covers(case, *number, operation.invoked_us, list, found);
    }
    let list = |seen: &[Seen]| seen.first().map(|seen| seen.list.clone()).unwrap_or_default();
    for (number, read, versions) in &case.reads {
        if read.level.strict {
            covers(case, *number, read.invoked_us, &list(versions), found);
        }
    }
    if let Some(survivors) = case.survivors() {
        covers(case, u64::MAX, u64::MAX, &list(survivors), found);
    }
}

/// Checks that a list has everything that was acknowledged before some instant, except what a plain write may have
/// replaced.
fn covers(case: &Case<'_>, by: u64, began_us: u64, list: &[u64], found: &mut Vec<String>) {
    let base = list.first().and_then(|first| case.writes.get(first));
    let may_be_replaced =
        |operation: &Operation| base.is_some_and(|(write, _)| write.answered_us() >= operation.invoked_us);
    let changes = case.appends.iter().map(|(number, operation)| (number, *operation));
    let writes = case.writes.iter().map(|(number, (operation, _))| (number, *operation));
    for (number, operation) in changes.chain(writes) {
        let done = operation.acknowledged() && operation.ended_us < began_us;
        if done && !list.contains(number) && !may_be_replaced(operation) {
            found.push(format!("{by} got {list:?}, without {number}, which was done before it began"));
        }
    }
}
