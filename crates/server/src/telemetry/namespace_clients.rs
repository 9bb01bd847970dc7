//! Counts the connections and commands of each namespace, for its `INFO`.
//!
//! Once a second, a server tells the others what it has counted since. So `INFO` covers all servers, and waits for none.

use super::metrics::error_code;
use crate::system::sync::Mutex;
use clockwise_commands::{Access, COMMANDS, Metric};
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap},
    records::{counts::KeyTally, key::Namespace},
};
use clockwise_policy::Namespaces;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// The gauges of another server count for this long after its report, in milliseconds.
const REPORT_MS: u64 = 3_000;
/// Scripts choose error codes freely. Further ones count only in the total.
const ERROR_CODES: usize = 64;
/// The counter of writes beyond the size limit. Health depends on it, so it is always kept.
const REFUSALS: &str = "errorstat_OOM";
/// The counters of each command, as `commandstats` names them.
const COMMAND_FIELDS: [&str; 3] = ["calls", "usec", "failed_calls"];
/// The counters of so many commands are allocated together, at the first call of one. Those of all would take 6 KiB for each namespace.
const CHUNK_COMMANDS: usize = 16;
/// The names of the [`Total`]s in `INFO`.
pub(crate) const TOTALS: [&str; 10] = [
    "total_connections_received",
    "total_commands_processed",
    "total_net_input_bytes",
    "total_net_output_bytes",
    "expired_keys",
    "evicted_keys",
    "keyspace_hits",
    "keyspace_misses",
    "total_error_replies",
    "clockwise_flushes",
];

#[derive(Clone, Copy)]
pub(crate) enum Total {
    Connections,
    Commands,
    InputBytes,
    OutputBytes,
    ExpiredKeys,
    EvictedKeys,
    Hits,
    Misses,
    Errors,
    /// Also those in scripts, which `commandstats` lacks.
    Flushes,
}

#[derive(Clone, Copy, PartialEq, Default, Debug)]
pub(crate) struct ClientGauges {
    pub(crate) connected: u64,
    pub(crate) blocked: u64,
    pub(crate) tracking: u64,
    pub(crate) commands_per_s: u64,
    /// The names with subscribers, for each [`Topic`](clockwise_commands::Topic).
    pub(crate) names: [u64; 3],
}

#[derive(Clone, PartialEq, Default, Debug)]
pub(crate) struct ClientReport {
    pub(crate) gauges: ClientGauges,
    /// By the names in [`TOTALS`], `errorstat_CODE`, and `COMMAND:FIELD`. None is 0.
    pub(crate) counters: BTreeMap<String, u64>,
}

impl ClientReport {
    pub(crate) fn get(&self, name: &str) -> u64 {
        self.counters.get(name).copied().unwrap_or(0)
    }

    /// The error codes with their counts.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (&str, u64)> {
        self.counters.iter().filter_map(|(name, count)| Some((name.strip_prefix("errorstat_")?, *count)))
    }

    /// The calls, microseconds and errors of a command.
    pub(crate) fn of_command(&self, name: &str) -> [u64; 3] {
        COMMAND_FIELDS.map(|field| self.get(&format!("{name}:{field}")))
    }

    fn add(&mut self, name: &str, count: u64) {
        if let Some(sum) = self.counters.get_mut(name) {
            *sum = sum.saturating_add(count);
        } else if !name.starts_with("errorstat_") || name == REFUSALS || self.errors().count() < ERROR_CODES {
            self.counters.insert(name.into(), count);
        }
    }
}

/// Counts since this server's start, which `CONFIG RESETSTAT` leaves alone.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientTotals {
    /// At this server.
    pub(crate) commands: u64,
    /// At this server.
    pub(crate) errors: u64,
    /// `OOM` replies of all servers: the owners, which know the size, may have no client.
    pub(crate) refusals: u64,
}

#[derive(Debug, Default)]
struct Sums {
    /// Of all servers, since this one's start or `CONFIG RESETSTAT`.
    all: ClientReport,
    /// What this server has counted since its last report, and the gauges of that report.
    unreported: ClientReport,
    totals: ClientTotals,
    /// The last count of keys.
    tally: KeyTally,
    /// With the monotonic time of their arrival.
    peers: SmallMap<MemberNumber, (u64, ClientGauges)>,
}

impl Sums {
    fn add_own(&mut self, name: &str, count: u64) {
        self.totals.refusals += if name == REFUSALS { count } else { 0 };
        self.all.add(name, count);
        self.unreported.add(name, count);
    }
}

type CounterChunk = [[AtomicU64; COMMAND_FIELDS.len()]; CHUNK_COMMANDS];

/// Commands add to the atomics, and readers move these to the sums.
#[derive(Debug)]
struct Counters {
    totals: [AtomicU64; TOTALS.len()],
    commands: Box<[OnceLock<Box<CounterChunk>>]>,
    blocked: AtomicU64,
    tracking: AtomicU64,
    sums: Mutex<Sums>,
}

impl Default for Counters {
    fn default() -> Counters {
        let (totals, blocked, tracking, sums) = Default::default();
        Counters {
            totals,
            commands: COMMANDS.chunks(CHUNK_COMMANDS).map(|_| OnceLock::new()).collect(),
            blocked,
            tracking,
            sums,
        }
    }
}

impl Counters {
    fn with_sums<T>(&self, read: impl FnOnce(&mut Sums) -> T) -> T {
        let (sums, totals) = (&mut self.sums.lock(), self.totals.each_ref().map(|it| it.swap(0, Relaxed)));
        sums.totals.commands += totals[Total::Commands as usize];
        sums.totals.errors += totals[Total::Errors as usize];
        TOTALS
            .iter()
            .zip(totals)
            .filter(|(_, count)| *count > 0)
            .for_each(|(name, count)| sums.add_own(name, count));
        let chunks = COMMANDS.chunks(CHUNK_COMMANDS).zip(&self.commands);
        let used = chunks.filter_map(|(specs, chunk)| Some(specs.iter().zip(chunk.get()?.iter())));
        for (spec, counters) in used.flatten() {
            for (field, counter) in COMMAND_FIELDS.iter().zip(counters).filter(|(_, it)| it.load(Relaxed) > 0)
            {
                sums.add_own(&format!("{}:{field}", spec.name), counter.swap(0, Relaxed));
            }
        }
        read(sums)
    }

    fn count_error(&self, error: &[u8]) {
        self.totals[Total::Errors as usize].fetch_add(1, Relaxed);
        self.sums.lock().add_own(&format!("errorstat_{}", error_code(error)), 1);
    }

    /// The table has one reference, and each connection another.
    fn gauges(self: &Arc<Counters>, commands_per_s: u64) -> ClientGauges {
        ClientGauges {
            connected: Arc::strong_count(self) as u64 - 1,
            blocked: self.blocked.load(Relaxed),
            tracking: self.tracking.load(Relaxed),
            commands_per_s,
            names: [0; 3],
        }
    }
}

/// The counters of the namespaces that have had a client.
#[derive(Debug, Default)]
pub(crate) struct NamespaceClients(Mutex<SmallMap<Namespace, Arc<Counters>>>);

/// Counts as a connection of its namespace until it is dropped.
#[derive(Clone, Debug)]
pub(crate) struct NamespaceClient(Arc<Counters>);

impl NamespaceClients {
    pub(crate) fn enter(&self, namespace: Namespace) -> NamespaceClient {
        let client = NamespaceClient(Arc::clone(self.0.lock().entry(namespace).or_default()));
        client.add(Total::Connections, 1);
        client
    }

    /// The open connections of a namespace at this server.
    pub(crate) fn connected(&self, namespace: Namespace) -> usize {
        self.0.lock().get(&namespace).map_or(0, |it| it.gauges(0).connected as usize)
    }

    /// `None` if the namespace has had no client.
    pub(crate) fn totals(&self, namespace: Namespace) -> Option<ClientTotals> {
        Some(self.0.lock().get(&namespace)?.with_sums(|sums| sums.totals))
    }

    /// Counts a request that has come over HTTP, with the text of its error.
    pub(crate) fn count_request(&self, namespace: Namespace, error: Option<&[u8]>) {
        let mut all = self.0.lock();
        let counters = all.entry(namespace).or_default();
        counters.totals[Total::Commands as usize].fetch_add(1, Relaxed);
        error.into_iter().for_each(|error| counters.count_error(error));
    }

    pub(crate) fn count_trackers(&self, namespace: Namespace, by: i32) {
        if let Some(it) = self.0.lock().get(&namespace) {
            it.tracking.store(it.tracking.load(Relaxed).saturating_add_signed(by.into()), Relaxed);
        }
    }

    pub(crate) fn count_keys(&self, namespace: Namespace, total: Total, keys: u64) {
        self.0.lock().entry(namespace).or_default().totals[total as usize].fetch_add(keys, Relaxed);
    }

    /// What the other servers are to be told, if anything.
    pub(crate) fn take_report(
        &self,
        namespace: Namespace,
        commands_per_s: u64,
        names: [u64; 3],
    ) -> Option<ClientReport> {
        let all = self.0.lock();
        let counters = all.get(&namespace)?;
        let next = ClientReport {
            gauges: ClientGauges { names, ..counters.gauges(commands_per_s) },
            counters: BTreeMap::new(),
        };
        let last = counters.with_sums(|sums| std::mem::replace(&mut sums.unreported, next.clone()));
        (last != next || next.gauges.connected > 0).then_some(ClientReport { gauges: next.gauges, ..last })
    }

    pub(crate) fn on_report(
        &self,
        namespace: Namespace,
        from: MemberNumber,
        report: ClientReport,
        now_ms: u64,
    ) {
        self.0.lock().entry(namespace).or_default().with_sums(|sums| {
            report.counters.iter().for_each(|(name, count)| sums.all.add(name, *count));
            sums.totals.refusals = sums.totals.refusals.saturating_add(report.get(REFUSALS));
            sums.peers.retain(|_, (at_ms, _)| now_ms < *at_ms + REPORT_MS);
            sums.peers.insert(from, (now_ms, report.gauges));
        });
    }

    /// `CONFIG RESETSTAT`.
    pub(crate) fn reset(&self, namespace: Namespace) {
        self.0.lock().entry(namespace).or_default().with_sums(|sums| {
            sums.all.counters.clear();
            sums.unreported.counters.clear();
        });
    }

    pub(crate) fn keep_only(&self, namespaces: &Namespaces) {
        self.0.lock().retain(|namespace, _| namespaces.find(*namespace).is_some());
    }
}

impl NamespaceClient {
    #[inline]
    pub(crate) fn add(&self, total: Total, count: usize) {
        self.0.totals[total as usize].fetch_add(count as u64, Relaxed);
    }

    pub(crate) fn set_blocked(&self, is_blocked: bool) {
        match is_blocked {
            true => self.0.blocked.fetch_add(1, Relaxed),
            false => self.0.blocked.fetch_sub(1, Relaxed),
        };
    }

    /// `command` is a position in [`COMMANDS`].
    pub(crate) fn count_call(&self, command: Option<u16>, reply: &[u8], took_us: u64) {
        let Some(at) = command.map(usize::from) else { return };
        let chunk = self.0.commands[at / CHUNK_COMMANDS].get_or_init(Box::default);
        let [calls, usec, failed] = &chunk[at % CHUNK_COMMANDS];
        calls.fetch_add(1, Relaxed);
        usec.fetch_add(took_us, Relaxed);
        if reply.starts_with(b"-") {
            failed.fetch_add(1, Relaxed);
        }
    }

    /// Returns a new count of keys, or without one the last.
    pub(crate) fn latest_tally(&self, counted: Option<KeyTally>) -> KeyTally {
        let last = &mut self.0.sums.lock().tally;
        counted.into_iter().for_each(|it| *last = it);
        last.clone()
    }

    /// Counts a reply as it was written, and its command unless that is counted.
    #[inline(never)]
    pub(crate) fn count_reply(&self, reply: &[u8], command: Option<(Metric, Option<u16>, u64)>) {
        let error = reply.strip_prefix(b"-");
        if let Some(error) = error {
            self.0.count_error(error);
        }
        let Some((metric, command, took_us)) = command else { return };
        self.count_call(command, reply, took_us);
        if error.is_none() && metric.access() == Some(Access::Read) {
            look_ups(metric, reply, |is_hit| self.add(if is_hit { Total::Hits } else { Total::Misses }, 1));
        }
    }

    /// The numbers of all servers. Those of the others are about a second old. `names` has only the others.
    pub(crate) fn statistics(&self, now_ms: u64) -> ClientReport {
        self.0.with_sums(|sums| {
            let mut gauges = self.0.gauges(sums.unreported.gauges.commands_per_s);
            for (_, peer) in sums.peers.values().filter(|(at_ms, _)| now_ms < at_ms + REPORT_MS) {
                gauges.connected += peer.connected;
                gauges.blocked += peer.blocked;
                gauges.tracking += peer.tracking;
                gauges.names = std::array::from_fn(|topic| gauges.names[topic] + peer.names[topic]);
                gauges.commands_per_s += peer.commands_per_s;
            }
            ClientReport { gauges, counters: sums.all.counters.clone() }
        })
    }

    /// The open connections of the namespace at this server.
    pub(crate) fn connected(&self) -> usize {
        self.0.gauges(0).connected as usize
    }
}

/// Tells hits from misses by the reply to a read, because the keys may have been looked up at another server.
fn look_ups(metric: Metric, mut reply: &[u8], mut count: impl FnMut(bool)) {
    if metric != Metric::Mget {
        return count(!matches!(
            reply,
            [b'_', ..]
                | [b'$' | b'*', b'-', ..]
                | [b'*' | b'%' | b'~' | b':', b'0', ..]
                | b":-2\r\n"
                | b"+none\r\n"
        ));
    }
    while let Some(end @ 1..) = reply.iter().position(|byte| *byte == b'\r') {
        let length = reply[..end]
            .strip_prefix(b"$")
            .and_then(|digits| str::from_utf8(digits).ok()?.parse::<usize>().ok());
        if reply[0] != b'*' {
            count(length.is_some());
        }
        reply = reply.get(end + 2 + length.map_or(0, |length| length + 2)..).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_are_allocated_on_use_and_keep_their_commands() {
        let client = NamespaceClient(Arc::default());
        for (at, spec) in (0..).zip(COMMANDS) {
            client.count_call(Some(at), b"-ERR", 7);
            assert_eq!(client.statistics(0).of_command(spec.name), [1, 7, 1], "{}", spec.name);
            let allocated = client.0.commands.iter().filter_map(OnceLock::get).count();
            assert_eq!(allocated, usize::from(at) / CHUNK_COMMANDS + 1);
        }
    }
}
