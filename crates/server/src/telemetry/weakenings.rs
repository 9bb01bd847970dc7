//! Counts and logs the commands that run with a weaker guarantee than in Redis, and remembers their recent clients.
//!
//! Some libraries wrap every pipeline in `MULTI`. So all cases are counted, but only a sample takes the lock.

use super::metrics::ShardMetrics;
use crate::system::{clock::Clock, sync::Mutex};
use clockwise_admin::view::{FlushClient, WeakenedClient, WeakeningView};
use clockwise_commands::Weakening;
use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

/// In the long run, one case of each kind is sampled in this time.
const SAMPLE_INTERVAL_MS: u64 = 10;
/// After a quiet time, this many cases in a row are sampled.
const SAMPLE_BURST: u64 = 100;
/// The least time between two log lines about one kind.
const LOG_INTERVAL_MS: u64 = 60_000;
/// Longer texts of a client are cut.
const TEXT_BYTES: usize = 128;

/// Who has sent a command.
#[derive(Clone, Debug)]
pub(crate) struct ClientDescription {
    address: SocketAddr,
    name: String,
    library: String,
    user: String,
}

impl ClientDescription {
    pub(crate) fn new(address: SocketAddr, name: &[u8], library: &[u8], user: &[u8]) -> ClientDescription {
        ClientDescription {
            address,
            name: printable(name),
            library: printable(library),
            user: printable(user),
        }
    }

    /// The port does not count, so that one pool of connections cannot displace all other clients.
    fn is_same_program(&self, other: &ClientDescription) -> bool {
        self.address.ip() == other.address.ip()
            && self.name == other.name
            && self.library == other.library
            && self.user == other.user
    }
}

impl From<ClientDescription> for FlushClient {
    fn from(ClientDescription { address, name, user, .. }: ClientDescription) -> FlushClient {
        FlushClient { user, address: address.to_string(), name }
    }
}

/// A client's text in a form that cannot steer a terminal or forge a line.
fn printable(text: &[u8]) -> String {
    let mut shown = String::new();
    for &byte in text.iter().take(TEXT_BYTES) {
        match byte {
            b' '..=b'~' => shown.push(char::from(byte)),
            _ => shown.push_str(&format!("\\x{byte:02x}")),
        }
    }
    shown
}

/// The weaker guarantees of one server.
#[derive(Debug)]
pub(crate) struct Weakenings {
    clock: Arc<Clock>,
    /// The metrics of the shard under which all cases are counted.
    metrics: Arc<ShardMetrics>,
    kinds: [CaseSampler; Weakening::ALL.len()],
}

#[derive(Debug, Default)]
struct CaseSampler {
    /// The time up to which the samples so far have used up the rate.
    spent_until_ms: AtomicU64,
    recent: Mutex<RecentCases>,
}

#[derive(Debug, Default)]
struct RecentCases {
    /// One for each client, the latest first.
    cases: VecDeque<SampledCase>,
    next_log_ms: u64,
}

#[derive(Debug)]
struct SampledCase {
    client: ClientDescription,
    command: String,
    at_ms: u64,
}

impl Weakenings {
    pub(crate) fn new(clock: Arc<Clock>, metrics: Arc<ShardMetrics>) -> Weakenings {
        Weakenings { clock, metrics, kinds: Default::default() }
    }

    /// Counts one case. `command` is a name without arguments. `client` is called only if the case is sampled.
    pub(crate) fn record(&self, kind: Weakening, command: &str, client: impl FnOnce() -> ClientDescription) {
        let count = self.metrics.count_weakening(kind);
        let sampler = &self.kinds[kind as usize];
        let at_ms = self.clock.mono_ms();
        if !sampler.admits(at_ms) {
            return;
        }
        let client = client();
        let case = SampledCase { client: client.clone(), command: command.to_ascii_uppercase(), at_ms };
        if sampler.remember(case) {
            let ClientDescription { address, name, library, user } = client;
            tracing::warn!(
                kind = kind.name(), count, command, client = %address, name, library, user, remedy = kind.remedy(),
                "weaker than Redis: {}", kind.message()
            );
        }
    }

    /// The kinds that have occurred. `server` is the name of this member.
    pub(crate) fn view(&self, server: &str) -> Vec<WeakeningView> {
        let now_ms = self.clock.mono_ms();
        let client = |SampledCase { client, command, at_ms }: &SampledCase| WeakenedClient {
            server: server.to_owned(),
            address: client.address.to_string(),
            name: client.name.clone(),
            library: client.library.clone(),
            user: client.user.clone(),
            command: command.clone(),
            age_ms: now_ms.saturating_sub(*at_ms),
        };
        let view = |kind: Weakening| WeakeningView {
            kind: kind.name().to_owned(),
            message: kind.message().to_owned(),
            remedy: kind.remedy().to_owned(),
            count: self.metrics.weakenings(kind),
            clients: self.kinds[kind as usize].recent.lock().cases.iter().map(client).collect(),
        };
        Weakening::ALL.into_iter().filter(|kind| self.metrics.weakenings(*kind) > 0).map(view).collect()
    }
}

impl CaseSampler {
    /// Whether the rate allows another sample.
    fn admits(&self, now_ms: u64) -> bool {
        let spend = |until_ms: u64| {
            let until_ms = until_ms.max(now_ms) + SAMPLE_INTERVAL_MS;
            (until_ms <= now_ms + SAMPLE_BURST * SAMPLE_INTERVAL_MS).then_some(until_ms)
        };
        self.spent_until_ms.try_update(Relaxed, Relaxed, spend).is_ok()
    }

    /// Returns whether a log line is due.
    fn remember(&self, case: SampledCase) -> bool {
        let mut recent = self.recent.lock();
        let is_due = case.at_ms >= recent.next_log_ms;
        if is_due {
            recent.next_log_ms = case.at_ms + LOG_INTERVAL_MS;
        }
        recent.cases.retain(|earlier| !earlier.client.is_same_program(&case.client));
        recent.cases.push_front(case);
        recent.cases.truncate(WeakeningView::CLIENTS);
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(port: u16, name: &[u8]) -> ClientDescription {
        ClientDescription::new(([127, 0, 0, 1], port).into(), name, b"library", b"user")
    }

    #[test]
    fn samples_and_log_lines_keep_their_rates() {
        let sampler = CaseSampler::default();
        let samples =
            [0, 9, 50, 3_600_000].map(|now_ms| (0..1_000).filter(|_| sampler.admits(now_ms)).count());
        assert_eq!(samples, [100, 0, 5, 100]);
        let logs =
            |at_ms| sampler.remember(SampledCase { client: client(1, b""), command: String::new(), at_ms });
        assert_eq!([0, 59_999, 60_000, 60_001].map(logs), [true, false, true, false]);
    }

    #[test]
    fn each_kind_counts_all_cases_and_keeps_few_clients() {
        let all = Weakenings::new(Arc::new(Clock::start()), Arc::default());
        (0..20)
            .for_each(|name| all.record(Weakening::WatchAcrossSlots, "exec", || client(1, &[b'a' + name])));
        (0..5_000).for_each(|port| all.record(Weakening::WriteInPieces, "sadd", || client(port, b"pool")));
        let summary = |view: &WeakeningView| {
            let names: String = view.clients.iter().map(|client| client.name.as_str()).collect();
            format!("{} {} {names}", view.kind, view.count)
        };
        let summaries = Vec::from_iter(all.view("s1").iter().map(summary));
        assert_eq!(summaries, ["watch_across_slots 20 tsrqponm", "write_in_pieces 5000 pool"]);
    }

    #[test]
    fn texts_of_clients_are_short_and_printable() {
        assert_eq!(printable(b"a\n\x1b[2J\xff"), r"a\x0a\x1b[2J\xff");
        assert_eq!(printable(&[b'a'; 1_000]).len(), TEXT_BYTES);
    }
}
