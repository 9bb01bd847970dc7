//! Checks that nothing comes back that was replaced, beaten or deleted.

use super::{Case, time_of};

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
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
