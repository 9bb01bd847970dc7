//! Checks that no outcome is unknown while nothing fails, whatever the load and the limits. An orderly restart is no
//! failure.

use super::Case;
use crate::apps::history::Health;

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    if case.health == Health::Faults {
        return;
    }
    let unclear = case.calls.iter().filter(|(_, call)| call.reply.is_unclear());
    found.extend(unclear.map(|(number, call)| format!("nothing failed, but call {number} is {call}")));
}
