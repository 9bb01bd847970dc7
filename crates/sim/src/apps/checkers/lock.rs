//! Checks that two clients never hold one lock. A client holds it from the reply to its `SET NX` until it sends a release
//! that is not rejected.

use super::Case;
use crate::apps::history::{Command, Reply};

pub fn check(case: &Case<'_>, found: &mut Vec<String>) {
    // A `DEL` with an unknown outcome may remove the lock of any later holder, whose own `DEL` then does the same.
    let unclear = case.calls.iter().find(|(_, call)| call.command == Command::Del && call.reply.is_unclear());
    let sure_until_us = unclear.map_or(u64::MAX, |(_, call)| call.invoked_us);
    let mut holds = Vec::new();
    for (at, (number, take)) in case.calls.iter().enumerate() {
        if take.command == Command::SetNx && take.reply == Reply::Flag(true) {
            let mut later = case.calls[at..].iter().filter(|(_, call)| call.client == take.client);
            let release = later.find(|(_, call)| matches!(call.command, Command::Del | Command::DelIf(_)));
            let until_us = release.map_or(u64::MAX, |(_, call)| call.invoked_us).min(sure_until_us);
            holds.push((take.ended_us, until_us, *number));
        }
    }
    holds.retain(|(from_us, until_us, _)| from_us < until_us);
    holds.sort_unstable();
    for pair in holds.windows(2) {
        let [(_, until_us, first), (from_us, _, second)] = [pair[0], pair[1]];
        if from_us < until_us {
            found.push(format!("calls {first} and {second} both hold the lock at {from_us} us"));
        }
    }
}
