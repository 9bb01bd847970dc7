//! The fast path of `GET`s in a namespace: they run at once, and their replies wait for a slot check (rule R114).
//!
//! The connection starts nothing else meanwhile. If the check fails, the commands are parsed and run like any others.

use crate::{
    driver::{Driver, RequestPart},
    limits::{CONNECTION_READS, PACED_REPLY_BYTES},
    redis::{
        connection::{Pending, PendingWork, Ready, UncheckedValues},
        render::ReplyKind,
        session::Session,
    },
    telemetry::namespace_clients::Total,
};
use clockwise_commands::{Metric, find, position_of};
use clockwise_core::{records::key, shard::CheckedGets};
use clockwise_wire::resp::RequestParser;
use std::sync::LazyLock;

/// The place of `GET` in the statistics of commands.
pub(crate) static GET_POSITION: LazyLock<Option<u16>> = LazyLock::new(|| find(b"get").and_then(position_of));

/// The keys of the `GET`s at the start of `input`, each with the length of its command.
fn leading_gets(mut input: &[u8]) -> impl Iterator<Item = (&[u8], usize)> {
    let next = move || RequestParser::leading_get(input).inspect(|(_, length)| input = &input[*length..]);
    std::iter::from_fn(next).take(CONNECTION_READS)
}

/// Whether the input is empty, or begins like a `GET`. Any other command should share the round of the `GET`s before it.
fn may_be_get(input: &[u8]) -> bool {
    input.iter().zip(b"*2\r\n$3\r\nGET\r\n").all(|(byte, wanted)| byte.eq_ignore_ascii_case(wanted))
}

impl UncheckedValues {
    /// Runs the `GET`s at the start of `input`. The outcome of their check goes to `part`. `None`: nothing has changed.
    pub(crate) fn read(
        input: &[u8],
        session: &Session,
        part: RequestPart,
        driver: &mut Driver,
    ) -> Option<UncheckedValues> {
        let allowed = leading_gets(input).take_while(|(name, _)| session.login.may_get(name));
        let (count, input_bytes) =
            allowed.fold((0, 0), |(count, bytes), (_, length)| (count + 1, bytes + length));
        if count == 0 || count < CONNECTION_READS && !may_be_get(&input[input_bytes..]) {
            return None;
        }
        let keys =
            &mut leading_gets(&input[..input_bytes]).map(|(name, _)| key::hidden(session.database, name));
        let (slot, level, timeout_ms) =
            (session.database.namespace()?.into(), session.levels.read, session.timeout_ms);
        let gets = CheckedGets { slot, keys, level, timeout_ms, most_bytes: PACED_REPLY_BYTES };
        Some(UncheckedValues { found: driver.submit_checked_gets(part, gets)?, input_bytes })
    }

    /// The check is confirmed: counts the commands, which started at this time, and returns their replies.
    pub(super) fn into_replies(
        self,
        started_us: u64,
        session: &Session,
        driver: &mut Driver,
    ) -> impl Iterator<Item = Ready> + use<> {
        if let Some(counters) = session.login.counters() {
            counters.add(Total::Commands, self.found.len());
        }
        for (key, value) in &self.found {
            driver.hot_keys.count(key, false, driver.reading.now.mono_ms);
            driver.metrics.traffic.looked_up(value.is_some());
        }
        self.found.into_iter().map(move |(key, value)| {
            let pending = Pending::new(Metric::Get, started_us, PendingWork::One(ReplyKind::Value));
            Ready::Value(Pending { key, command: *GET_POSITION, ..pending }, value)
        })
    }
}
