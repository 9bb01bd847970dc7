//! Checks that nothing comes back that was replaced, beaten or deleted.

use super::{Case, time_of};
use crate::clock::WALL_BASE_MS;

/// Servers read their clocks in whole milliseconds.
const ROUNDING_US: u64 = 2_000;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    check_ranks(case, found);
    let Some(survivors) = case.survivors() else { return };
    let acknowledged = || case.writes.iter().filter(|(_, (write, _))| write.acknowledged());
    for seen in survivors {
        let Some(value) = seen.value else { continue };
        let Some((write, writing)) = case.writes.get(&value) else { continue };
        for (by, (winner, over)) in acknowledged().filter(|(by, _)| **by != value) {
            if !over.plain {
                if case.replaced.get(by).is_some_and(|replaced| replaced.contains(&value)) {
                    found.push(format!("write {value} is back although write {by} replaced it"));
                }
                continue;
            }
            // A record keeps its highest plain time long after the value is gone.
            let rank = over.rank.filter(|_| over.delete).or(time_of(winner));
            if writing.plain && rank.is_some_and(|time| seen.time < time) {
                found.push(format!("plain write {value} is back although write {by} beat it"));
            }
            // A plain write covers everything that its coordinator has seen. That includes all earlier writes through
            // the same coordinator.
            let same = write.process_number == winner.process_number
                && write.server == winner.server
                && write.owner
                && winner.owner;
            if !writing.plain && same && write.answered_us() < winner.invoked_us {
                found.push(format!(
                    "causal write {value} is back although write {by} on its server covered it"
                ));
            }
        }
    }
}

/// A sloppy delete with too low a rank would excuse the values that come back after it. So a rank before the delete's own time must not be
/// earlier than the slowest clock was when the client sent the delete. A strict delete keeps the rank of what it has read (rule R38).
fn check_ranks(case: &Case<'_>, found: &mut Vec<String>) {
    for (number, (delete, writing)) in case.writes.iter().filter(|(_, (_, it))| it.plain && it.delete) {
        let Some(rank) = writing.rank.filter(|_| !delete.level.strict) else { continue };
        let earliest_us =
            (WALL_BASE_MS * 1_000 + delete.invoked_us - ROUNDING_US).saturating_sub(case.skew_us);
        if Some(rank) < time_of(delete) && rank.wall_ms() * 1_000 < earliest_us {
            found.push(format!("delete {number} ranks before it was sent"));
        }
    }
}
