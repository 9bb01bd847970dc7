//! Statistics about clients for `INFO`: connections, keys that were found, errors, and rates per second.

use super::{Metrics, counter::Counter};
use crate::system::sync::{Mutex, Published};
use crate::telemetry::copy_rate::CopySample;
use clockwise_admin::view::{Rates, Traffic};
use clockwise_core::records::counts::DatabaseCounts;
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// The longest error code that is counted whole.
const CODE_BYTES: usize = 64;

/// The most error codes that are counted separately. The server uses fewer codes than this.
const ERROR_CODES: usize = 64;

/// Counters of one shard.
#[derive(Debug, Default)]
pub(crate) struct ShardTraffic {
    /// Connections that wait in `WAIT`.
    pub(crate) blocked: Counter,
    hits: Counter,
    misses: Counter,
    errors: Mutex<BTreeMap<String, u64>>,
}

impl ShardTraffic {
    /// Counts a key that was read for a client.
    #[inline]
    pub(crate) fn looked_up(&self, found: bool) {
        if found { &self.hits } else { &self.misses }.one();
    }

    /// Counts a reply, as it was written, if it is an error.
    pub(crate) fn replied(&self, reply: &[u8]) {
        if let Some(error) = reply.strip_prefix(b"-") {
            self.failed(error);
        }
    }

    #[cold]
    fn failed(&self, error: &[u8]) {
        let code = error_code(error);
        let mut errors = self.errors.lock();
        if errors.len() < ERROR_CODES || errors.contains_key(&code) {
            *errors.entry(code).or_default() += 1;
        }
    }
}

/// The first word of an error. A script chooses its codes, and they must not break the syntax of `INFO`.
pub(crate) fn error_code(error: &[u8]) -> String {
    let end = error.iter().take(CODE_BYTES).take_while(|byte| **byte > b' ').count();
    String::from_utf8_lossy(&error[..end]).replace([':', '#'], "_")
}

/// Numbers of the whole server.
#[derive(Debug, Default)]
pub(crate) struct ServerTraffic {
    pub(crate) accepted: AtomicU64,
    /// The last counts of all keys and of keys that expire, for the plain port and for the cluster port.
    pub(crate) keys: [Published<(DatabaseCounts, DatabaseCounts)>; 2],
    last: Mutex<Measurement>,
}

/// The totals at the last measurement, and the rates since the one before it.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    at_ms: u64,
    totals: Rates,
    rates: Rates,
}

impl Metrics {
    /// Compares the totals with those of a second ago.
    pub(crate) fn measure_rates(&self, now_ms: u64) {
        let mut copy = CopySample {
            at_ms: now_ms,
            data_bytes: self.data_bytes(),
            bytes_left: Some(0),
            ..CopySample::default()
        };
        for shard in &self.shards {
            let rebuild = shard.gauges().shard.rebuild;
            copy.read_bytes += shard.peer_bytes_in.get();
            copy.fetched_bytes += rebuild.bytes_fetched;
            copy.awaited_bytes += rebuild.bytes_awaited;
            copy.slots_left += rebuild.slots_salvaging + rebuild.slots_rebuilding;
            copy.bytes_left =
                copy.bytes_left.zip(rebuild.bytes_left).map(|(sum, bytes)| sum.saturating_add(bytes));
        }
        self.copy_rate.note(copy);
        let mut totals = Rates::default();
        for shard in &self.shards {
            let commands = shard.commands.iter();
            totals.commands +=
                commands.map(|one| one.done.get() + one.rejected.get() + one.unknown.get()).sum::<u64>();
            totals.bytes_in += shard.client_bytes_in.get();
            totals.bytes_out += shard.client_bytes_out.get();
        }
        let mut last = self.traffic.last.lock();
        let passed_ms = now_ms.saturating_sub(last.at_ms).max(1);
        let rate = |now: u64, before: u64| (now - before) * 1000 / passed_ms;
        let rates = Rates {
            commands: rate(totals.commands, last.totals.commands),
            bytes_in: rate(totals.bytes_in, last.totals.bytes_in),
            bytes_out: rate(totals.bytes_out, last.totals.bytes_out),
        };
        *last = Measurement { at_ms: now_ms, totals, rates };
    }

    pub(crate) fn traffic(&self) -> Traffic {
        let last = *self.traffic.last.lock();
        let mut all = Traffic {
            accepted: self.traffic.accepted.load(Relaxed),
            rates: last.rates,
            ..Traffic::default()
        };
        all.blocked = self.shards.iter().map(|shard| shard.blocked_pops.get()).sum();
        for shard in self.shards.iter().map(|shard| &shard.traffic) {
            all.blocked += shard.blocked.get();
            all.hits += shard.hits.get();
            all.misses += shard.misses.get();
            for (code, count) in &*shard.errors.lock() {
                *all.errors.entry(code.clone()).or_default() += count;
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_are_counted_by_code_and_rates_by_the_second() {
        let metrics = Metrics::new(2);
        for reply in [&b"-ERR syntax error\r\n"[..], b"+OK\r\n", b"-ERR x\r\n", b"-TRYAGAIN NOQUORUM\r\n"] {
            metrics.shards[1].traffic.replied(reply);
        }
        metrics.shards[0].traffic.replied(b"-\xffMY:CODE x\r\n");
        metrics.shards[0].traffic.looked_up(true);
        metrics.measure_rates(1_000);
        metrics.shards[1].commands[clockwise_commands::Metric::Get].done.add(50);
        metrics.measure_rates(1_500);
        let traffic = metrics.traffic();
        assert_eq!(
            traffic.errors.into_iter().collect::<Vec<_>>(),
            [("ERR".into(), 2), ("TRYAGAIN".into(), 1), ("\u{fffd}MY_CODE".into(), 1)]
        );
        assert_eq!((traffic.hits, traffic.misses, traffic.rates.commands), (1, 0, 100));
    }
}
