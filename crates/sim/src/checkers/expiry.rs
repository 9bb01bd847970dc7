//! Checks that a value is there until it expires and hidden from then on, within the clock skew between the servers. A process
//! must not show again what it has hidden, as long as the clocks were no further apart than servers tolerate.

use super::Case;
use clockwise_core::limits::CLOCK_SKEW_MS;
use std::collections::BTreeMap;

/// Writer and reader both read their clocks in whole milliseconds.
const ROUNDING_US: u64 = 2_000;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    let bound_us = case.skew_us + ROUNDING_US;
    // By process and value: when the first read ended that did not show the value any more.
    let mut hidden: BTreeMap<(usize, u64, u64), u64> = BTreeMap::new();
    for (number, read, versions) in &case.reads {
        for seen in *versions {
            let Some((value, (write, writing))) = seen.value.and_then(|it| Some((it, case.writes.get(&it)?)))
            else {
                continue;
            };
            let Some(ttl_us) = writing.ttl_ms.map(|ttl_ms| ttl_ms * 1_000) else { continue };
            if seen.expired && read.ended_us + bound_us < write.invoked_us + ttl_us {
                found.push(format!("read {number} did not get write {value}, which had not expired"));
            }
            let latest_us = write.answered_us().saturating_add(ttl_us + bound_us);
            if !seen.expired && read.invoked_us > latest_us {
                found.push(format!("read {number} got write {value}, which had expired"));
            }
            let process = (read.server, read.process_number, value);
            if seen.expired {
                let since_us = hidden.entry(process).or_insert(read.ended_us);
                *since_us = read.ended_us.min(*since_us);
            }
        }
    }
    if case.skew_us > CLOCK_SKEW_MS * 1_000 {
        return;
    }
    for (number, read, versions) in &case.reads {
        let shown = versions.iter().filter(|seen| !seen.expired).filter_map(|seen| seen.value);
        for value in shown {
            let since_us = hidden.get(&(read.server, read.process_number, value));
            if since_us.is_some_and(|since_us| *since_us < read.invoked_us) {
                found.push(format!("read {number} got write {value}, which its server had hidden before"));
            }
        }
    }
}
