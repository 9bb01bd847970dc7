//! Numbers of a running server. Each has one writer and any number of readers.
//!
//! This module holds the counters, [`gauges`] the state of the shards, [`table`] the name, type and help text of every
//! number of a shard, and [`snapshot`] all numbers at one moment.

mod counter;
mod gauges;
mod snapshot;
mod table;
mod traffic;

pub(crate) use gauges::{Gauges, ServerLoad};
pub(crate) use table::{Metric, NUMBERS};
pub(super) use traffic::error_code;

use crate::system::sync::{Mutex, Published};
use clockwise_admin::view::Numbers;
use clockwise_commands::{Access, Metric as CommandMetric};
use clockwise_core::protocol::outbox::Event;
use clockwise_store::{LogStats, RecoveryReport};
use counter::{Counter, Histogram};
use std::sync::{Arc, OnceLock, atomic::AtomicU64};
use traffic::{ServerTraffic, ShardTraffic};

/// The outcomes and the total time of a command. `CommandCounts` explains the fields.
#[derive(Debug, Default)]
pub(crate) struct CommandCounters {
    pub(crate) done: Counter,
    pub(crate) rejected: Counter,
    pub(crate) unknown: Counter,
    pub(crate) took_us: Counter,
}

/// The counters for each command label.
#[derive(Debug)]
pub(crate) struct PerCommand([CommandCounters; CommandMetric::ALL.len()]);

impl Default for PerCommand {
    fn default() -> PerCommand {
        PerCommand(std::array::from_fn(|_| CommandCounters::default()))
    }
}

impl PerCommand {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &CommandCounters> {
        self.0.iter()
    }
}

impl std::ops::Index<CommandMetric> for PerCommand {
    type Output = CommandCounters;

    #[inline]
    fn index(&self, metric: CommandMetric) -> &CommandCounters {
        &self.0[metric.index()]
    }
}

/// Names of events, in the order of [`event_number`].
const EVENTS: [&str; 17] = [
    "peer_suspected",
    "peer_alive",
    "peer_skewed",
    "own_clock_skewed",
    "amnesia",
    "offer_declined",
    "beaten_below_majority",
    "read_repair",
    "clock_cut",
    "damaged",
    "member_down",
    "member_up",
    "tree_repaired",
    "changes_undone",
    "straggling",
    "transfer_mismatch",
    "lock_wait",
];

fn event_number(event: Event) -> usize {
    match event {
        Event::PeerSuspected(_) => 0,
        Event::PeerAlive(_) => 1,
        Event::PeerSkewed(_) => 2,
        Event::OwnClockSkewed => 3,
        Event::Amnesia => 4,
        Event::OfferDeclined => 5,
        Event::BeatenBelowMajority => 6,
        Event::ReadRepair => 7,
        Event::ClockCut => 8,
        Event::Damaged => 9,
        Event::MemberDown(_) => 10,
        Event::MemberUp(_) => 11,
        Event::TreeRepaired => 12,
        Event::ChangesUndone => 13,
        Event::Straggling { .. } => 14,
        Event::TransferMismatch { .. } => 15,
        Event::LockWait => 16,
    }
}

/// Why a `GET` or `SET` does not take the fast path in the Redis layer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SlowReason {
    Unauthenticated,
    /// After `MULTI` or `WATCH`.
    Transaction,
    /// After `CLIENT REPLY OFF` or `SKIP`, and for a subscriber.
    ReplyMode,
    /// The connection has a level that counts data centres.
    DcLevel,
    Closing,
    /// The command must wait for an earlier one of its connection, or for the earlier command's reply.
    Ordering,
    /// The value is large, other writes wait, or the connection has its share of requests in flight.
    Admission,
    /// The connection owes too many replies.
    Backpressure,
    /// The client may have an outdated routing map.
    RoutingMap,
    /// `CLIENT PAUSE`.
    Paused,
    /// The slow log records every command.
    SlowLog,
}

impl SlowReason {
    /// The labels in the metrics, in the order of the variants.
    const NAMES: [&str; SlowReason::SlowLog as usize + 1] = [
        "unauthenticated",
        "transaction",
        "reply_mode",
        "dc_level",
        "closing",
        "ordering",
        "admission",
        "backpressure",
        "routing_map",
        "paused",
        "slow_log",
    ];
}

/// The numbers of publish and subscribe in one shard.
#[derive(Debug, Default)]
pub(crate) struct PubSubMetrics {
    pub(crate) subscribers: Counter,
    pub(crate) subscriptions: Counter,
    pub(crate) published: Counter,
    pub(crate) delivered: Counter,
    pub(crate) dropped: Counter,
    pub(crate) closed: Counter,
    pub(crate) gaps: Counter,
}

/// Counters of one shard. Its thread is the only writer, but the eviction thread writes those of eviction.
#[derive(Debug, Default)]
pub(crate) struct ShardMetrics {
    pub(crate) commands: PerCommand,
    pub(crate) reads: Histogram,
    pub(crate) writes: Histogram,
    pub(crate) clients: Counter,
    pub(crate) slow_clients: Counter,
    pub(crate) cut_off_clients: Counter,
    pub(crate) moved_clients: Counter,
    pub(crate) sentinel_switches: Counter,
    /// Connections that wait in a blocking pop.
    pub(crate) blocked_pops: Counter,
    /// Pops of clients that had gone, by whether their elements were pushed back.
    pub(crate) pushed_back: Counter,
    pub(crate) not_pushed_back: Counter,
    /// Transactions across slots.
    pub(crate) transaction_commits: Counter,
    pub(crate) transaction_retries: Counter,
    pub(crate) watches_across_slots: Counter,
    pub(crate) commands_key_by_key: Counter,
    pub(crate) pubsub: PubSubMetrics,
    pub(crate) client_bytes_in: Counter,
    pub(crate) client_bytes_out: Counter,
    pub(crate) peer_bytes_in: Counter,
    pub(crate) peer_bytes_out: Counter,
    pub(crate) messages_in: Counter,
    pub(crate) messages_out: Counter,
    pub(crate) send_failures: Counter,
    pub(crate) messages_crossed: Counter,
    pub(crate) flushes: Counter,
    pub(crate) late_ticks: Counter,
    pub(crate) paused_ms: Counter,
    /// Lookups that a read through io_uring has ended.
    pub(crate) ring_reads: Counter,
    /// Writes that waited for memory.
    pub(crate) slowed_writes: Counter,
    pub(crate) evicted_keys: Counter,
    pub(crate) evicted_bytes: Counter,
    pub(crate) eviction_blocked: Counter,
    pub(crate) links_up: Counter,
    pub(crate) links_wanted: Counter,
    events: [Counter; EVENTS.len()],
    /// `GET`s and `SET`s that have left the fast path in the Redis layer, by [`SlowReason`].
    pub(crate) slow_path: [Counter; SlowReason::NAMES.len()],
    pub(crate) traffic: ShardTraffic,
    gauges: Mutex<Gauges>,
}

impl ShardMetrics {
    /// Records how long a command took.
    #[inline]
    pub(crate) fn record_time(&self, metric: CommandMetric, took_us: u64) {
        self.commands[metric].took_us.add(took_us);
        match metric.access() {
            Some(Access::Write) => self.writes.record(took_us),
            Some(Access::Read) => self.reads.record(took_us),
            None => {}
        }
    }

    pub(crate) fn event(&self, event: Event) {
        self.events[event_number(event)].one();
    }
}

/// All numbers of a server.
#[derive(Debug, Default)]
pub(crate) struct Metrics {
    pub(crate) shards: Vec<Arc<ShardMetrics>>,
    /// Durations of the syncs of the commit log.
    pub(crate) log_syncs: Histogram,
    pub(crate) log: Published<LogStats>,
    pub(crate) refused_clients: AtomicU64,
    pub(crate) http_slow_clients: AtomicU64,
    pub(crate) copy_rate: super::copy_rate::CopyRate,
    pub(crate) traffic: ServerTraffic,
    /// What recovery found when the server started.
    recovery: OnceLock<Numbers>,
}

impl Metrics {
    pub(crate) fn new(shards: usize) -> Metrics {
        Metrics { shards: (0..shards).map(|_| Arc::default()).collect(), ..Metrics::default() }
    }

    /// The keys that this server has evicted since its start.
    pub(crate) fn evicted_keys(&self) -> u64 {
        self.shards.iter().map(|shard| shard.evicted_keys.get()).sum()
    }

    pub(crate) fn recovered(&self, report: &RecoveryReport) {
        self.recovery.get_or_init(|| snapshot::recovery_numbers(report));
    }
}
