//! Every number of a shard, declared once: `CW.STATUS`, `/metrics` and `INFO` take their numbers from this table.

use super::{ShardMetrics, gauges::Gauges};
use clockwise_admin::view::MetricGroup;
use clockwise_core::time::hlc::Hlc;

/// One number of a shard.
#[derive(Debug)]
pub(crate) struct Number {
    pub(crate) part: MetricGroup,
    /// Its name in `CW.STATUS`.
    pub(crate) name: &'static str,
    pub(super) read: fn(&ShardMetrics, &Gauges) -> u64,
    /// Metrics of their own in `/metrics`. Numbers without one appear only in the family of their part, such as
    /// `clockwise_engine{number="…"}`.
    pub(crate) metrics: &'static [Metric],
}

/// How a number is exported to Prometheus.
#[derive(Debug)]
pub(crate) struct Metric {
    /// Without the prefix `clockwise_`, the unit and `_total`.
    pub(crate) name: &'static str,
    pub(crate) help: &'static str,
    /// A counter; otherwise a gauge.
    pub(crate) counts: bool,
    /// `bytes`, or `seconds` for a number that is in milliseconds.
    pub(crate) unit: Option<&'static str>,
}

impl Metric {
    const fn bytes(self) -> Metric {
        Metric { unit: Some("bytes"), ..self }
    }

    const fn seconds(self) -> Metric {
        Metric { unit: Some("seconds"), ..self }
    }
}

const fn counter(name: &'static str, help: &'static str) -> Metric {
    Metric { name, help, counts: true, unit: None }
}

const fn gauge(name: &'static str, help: &'static str) -> Metric {
    Metric { name, help, counts: false, unit: None }
}

/// Each row: name in `CW.STATUS`, how to read the value, metrics.
macro_rules! numbers {
    ($($part:ident |$counters:pat_param, $gauges:pat_param| {
        $($name:literal $read:expr $(=> $($metric:expr),+)?;)+
    })+) => {
        pub(crate) static NUMBERS: &[Number] = &[$($(Number {
            part: MetricGroup::$part,
            name: $name,
            read: |$counters, $gauges| $read,
            metrics: &[$($($metric),+)?],
        }),+),+];
    };
}

numbers! {
    Own |_, Gauges { shard, .. }| {
        "operations" shard.operations as u64 => gauge("operations", "Requests in progress");
        "loading" shard.loading as u64 => gauge("loading", "Requests that wait for a read from disk");
        "shared_reads" shard.shared_reads
            => counter("shared_reads", "Reads of hot keys answered together with another read");
        "hedged" shard.hedged => counter("hedged", "Requests sent to a further server because one was slow");
        "straggling_shards" u64::from(shard.is_unfit)
            => gauge("straggling_shards", "Shards of this server that others avoid because they are slow");
        "attached_proposals" shard.attached.sent
            => counter("attached_proposals", "Proposals for changes that were sent together with their prepare");
        "declined_proposals" shard.attached.declined
            => counter("declined_proposals", "Attached proposals that were not decided in their round");
        "late_reads" shard.late_reads
            => counter("late_reads", "Reads for other servers that the disk did not answer in time");
        "writes_without_lookup" shard.writes_without_lookup
            => counter("writes_without_lookup", "Writes of other servers that were stored without reading the old record");
        "reads_without_lookup" shard.reads_without_lookup
            => counter("reads_without_lookup", "Reads of other servers that were confirmed without reading the record");
        "slot_checks" shard.slot_checks.confirmed
            => counter("slot_checks", "Checks of a whole namespace, for reads, that another owner has confirmed");
        "slot_checks_failed" shard.slot_checks.failed
            => counter("slot_checks_failed", "Such checks that have failed, so that their reads took a slower path");
        "namespace_reads_local" shard.namespace_reads.local
            => counter("namespace_reads_local", "Reads of namespaces that this server has answered alone, under a lease");
        "namespace_reads_quorum" shard.namespace_reads.quorum
            => counter("namespace_reads_quorum", "Reads of namespaces that have needed another owner");
        "hints" shard.hints.held => gauge("hints", "Writes held for servers that are down");
        "hint_bytes" shard.hints.bytes => gauge("hint_bytes", "Bytes of writes held for servers that are down");
        "hint_oldest_ms" shard.hints.oldest.map_or(0, Hlc::wall_ms)
            => gauge("hint_oldest_ms", "When the oldest held write was made, in milliseconds since 1970; 0 if none is held"),
               gauge("hint_oldest_timestamp", "When the oldest held write was made, since 1970; 0 if none is held").seconds();
        "hints_delivered" shard.hints.delivered => counter("hints_delivered", "Held writes delivered to their owners");
        "hints_refused" shard.hints.refused
            => counter("hints_refused", "Writes not held because the space for hints is used up");
        "hints_taken" shard.hints.taken => counter("hints_taken", "Held writes received from stand-ins");
        "hints_lost" shard.hints.lost => counter("hints_lost", "Held writes lost to damage on the disk");
        "hint_slots_behind" shard.hints.behind
            => gauge("hint_slots_behind", "Slots in which an owner missed a write that nobody holds");
    }
    Own |_, gauges| {
        "live_keys" gauges.live_keys => gauge("live_keys", "Keys with a value on this server; each replica counts");
    }
    Own |counters, _| {
        "clients" counters.clients.get() => gauge("clients", "Client connections");
        "links_up" counters.links_up.get() => gauge("links_up", "Connections to other servers");
        "links_wanted" counters.links_wanted.get()
            => gauge("links_wanted", "Connections to other servers that there should be");
        "flushes" counters.flushes.get()
            => counter("flushes", "Times that the shard carried out the effects of its work");
        "client_bytes_in" counters.client_bytes_in.get() => counter("client_bytes_in", "Bytes read from clients");
        "client_bytes_out" counters.client_bytes_out.get() => counter("client_bytes_out", "Bytes written to clients");
        "peer_bytes_in" counters.peer_bytes_in.get() => counter("peer_bytes_in", "Bytes read from other servers");
        "peer_bytes_out" counters.peer_bytes_out.get() => counter("peer_bytes_out", "Bytes written to other servers");
        "messages_in" counters.messages_in.get() => counter("messages_in", "Messages from other servers");
        "messages_out" counters.messages_out.get()
            => counter("messages_out", "Messages to other servers; each receiver counts");
        "send_failures" counters.send_failures.get()
            => counter("send_failures", "Messages whose connection was down or full");
        "messages_crossed" counters.messages_crossed.get()
            => counter("messages_crossed", "Messages that arrived at one shard and belonged to another");
        "late_ticks" counters.late_ticks.get();
        "slow_clients" counters.slow_clients.get()
            => counter("slow_clients", "Clients disconnected because they did not read their replies");
        "cut_off_clients" counters.cut_off_clients.get()
            => counter("cut_off_clients", "Clients disconnected because this server reached no majority or was unfit");
        "moved_clients" counters.moved_clients.get()
            => counter("moved_clients", "Connections that have moved to the shard of their namespace");
        "sentinel_switches" counters.sentinel_switches.get()
            => counter("sentinel_switches", "Times that the Sentinel port has named another master");
        "blocked_clients" counters.blocked_pops.get() + counters.traffic.blocked.get()
            => gauge("blocked_clients", "Clients that wait in a blocking pop or in WAIT");
        "pops_pushed_back" counters.pushed_back.get()
            => counter("pops_pushed_back", "Blocking pops whose elements were pushed back because the client had gone");
        "pops_not_pushed_back" counters.not_pushed_back.get()
            => counter("pops_not_pushed_back", "Blocking pops whose client had gone, and whose elements may be lost");
        "transaction_commits" counters.transaction_commits.get()
            => counter("transaction_commits", "Transactions and commands across slots that have committed");
        "transaction_retries" counters.transaction_retries.get()
            => counter("transaction_retries", "Attempts of such transactions that were aborted and made again");
        "watches_across_slots" counters.watches_across_slots.get()
            => counter("watches_across_slots", "Transactions across slots with WATCH");
        "commands_key_by_key" counters.commands_key_by_key.get()
            => counter("commands_key_by_key", "Commands on one slot that could not be atomic, and ran key by key");
        "pubsub_clients" counters.pubsub.subscribers.get() => gauge("pubsub_clients", "Connections with subscriptions");
        "pubsub_subscriptions" counters.pubsub.subscriptions.get()
            => gauge("pubsub_subscriptions", "Subscriptions to channels and patterns");
        "pubsub_published" counters.pubsub.published.get()
            => counter("pubsub_published", "Messages that clients of this server have published");
        "pubsub_delivered" counters.pubsub.delivered.get()
            => counter("pubsub_delivered", "Messages for subscribers of this server; each subscription counts");
        "pubsub_dropped_batches" counters.pubsub.dropped.get()
            => counter("pubsub_dropped_batches", "Batches of published messages, and questions of PUBSUB, that a full queue or a broken link has refused");
        "pubsub_closed_clients" counters.pubsub.closed.get()
            => counter("pubsub_closed_clients", "Subscribers disconnected because they did not read, had too slow patterns, lost a right, or may have missed messages");
        "pubsub_gaps" counters.pubsub.gaps.get()
            => counter("pubsub_gaps", "Times that a subscriber may have missed messages");
        "io_uring_reads" counters.ring_reads.get()
            => counter("io_uring_reads", "Lookups on disk that io_uring has served without a thread");
        "paused_ms" counters.paused_ms.get()
            => counter("paused_ms", "Milliseconds that writing connections were made to wait, all added up"),
               counter("paused", "Time that writing connections were made to wait, all added up").seconds();
        "slowed_writes" counters.slowed_writes.get();
        "evicted_keys" counters.evicted_keys.get()
            => counter("evicted_keys", "Keys that this server has evicted from the cluster");
        "evicted_bytes" counters.evicted_bytes.get() => counter("evicted", "Bytes of the values of these keys").bytes();
        "eviction_blocked" counters.eviction_blocked.get()
            => gauge("eviction_blocked", "1 while disk space is short and eviction cannot free any");
    }
    Engine |_, Gauges { engine, .. }| {
        "active_bytes" engine.active_bytes => gauge("engine_active", "Memory of memtables that take writes").bytes();
        "frozen_bytes" engine.frozen_bytes => gauge("engine_frozen", "Memory of memtables being flushed").bytes();
        "retained_bytes" engine.retained_bytes => gauge("engine_retained", "Memory of flushed memtables that stay for lookups").bytes();
        "cache_bytes" engine.cache_bytes => gauge("engine_cache", "Memory of cached blocks").bytes();
        "record_bytes" engine.record_bytes => gauge("engine_records", "Memory of cached records").bytes();
        "records" engine.records;
        "index_bytes" engine.index_bytes => gauge("engine_index", "Memory of indexes and filters of tables").bytes();
        "tables" engine.tables => gauge("engine_tables", "Tables on the disk");
        "most_tables" engine.most_tables;
        "table_bytes" engine.table_bytes => gauge("engine_tables", "Size of the tables on the disk").bytes();
        "table_entries" engine.table_entries;
        "applies" engine.applies => counter("engine_applies", "Changes applied");
        "logged_bytes" engine.logged_bytes
            => counter("engine_logged", "Bytes of changes given to the commit log").bytes();
        "memtable_hits" engine.memtable_hits => counter("engine_memtable_hits", "Lookups answered by a memtable");
        "record_hits" engine.record_hits
            => counter("engine_record_hits", "Lookups answered by the cache of records");
        "cache_hits" engine.cache_hits => counter("engine_cache_hits", "Lookups answered by cached blocks");
        "filtered" engine.filtered
            => counter("engine_filtered", "Lookups of missing keys answered by filters alone");
        "cold_reads" engine.cold_reads => counter("engine_cold_reads", "Lookups that read from the disk");
        "page_cache_reads" engine.page_cache_reads
            => counter("engine_page_cache_reads", "Cold reads that the page cache answered without waiting");
        "blocks_read" engine.blocks_read => counter("engine_blocks_read", "Blocks read from the disk");
        "bloom_skips" engine.bloom_skips;
        "bloom_false" engine.bloom_false;
        "damaged_reads" engine.damaged_reads => counter("engine_damaged_reads", "Reads that met damage");
        "failed_reads" engine.failed_reads
            => counter("engine_failed_reads", "Reads that the disk answered with an error");
        "scans" engine.scans;
        "flushes" engine.flushes => counter("engine_flushes", "Memtables written to tables");
        "flushed_bytes" engine.flushed_bytes => counter("engine_flushed", "Bytes written by flushes").bytes();
        "compactions" engine.compactions => counter("engine_compactions", "Merges of tables");
        "compacted_in_bytes" engine.compacted_in_bytes
            => counter("engine_compacted_in", "Bytes read by merges").bytes();
        "compacted_out_bytes" engine.compacted_out_bytes
            => counter("engine_compacted_out", "Bytes written by merges").bytes();
    }
    Engine |_, _| {
        // Always 0: there is no compaction filter. The number stays for readers of `CW.STATUS` and `/metrics`.
        "filtered_entries" 0;
    }
    Engine |_, Gauges { engine, .. }| {
        "damaged_tables" engine.damaged_tables;
        "failed_jobs" engine.failed_jobs => counter("engine_failed_jobs", "Failed flushes and merges");
        "pressure" engine.pressure;
        "backlog" engine.backlog;
        "refusals" engine.refusals
            => counter("engine_refusals", "Writes refused because the memory for them was used up");
        "disk_full" u64::from(engine.disk_full)
            => gauge("disk_full", "1 while writes are refused because the disk is nearly full");
        "disk_free_bytes" engine.disk_free_bytes
            => gauge("disk_free", "Free disk space, the same for each shard").bytes();
        "disk_reserve_bytes" engine.disk_reserve_bytes;
    }
    Exchange |_, Gauges { shard, .. }| {
        "sessions" shard.exchange.sessions
            => counter("exchange_sessions", "Anti-entropy exchanges with other owners");
        "given_up" shard.exchange.given_up;
        "slots_differed" shard.exchange.slots_differed;
        "keys_listed" shard.exchange.keys_listed;
        "records_fetched" shard.exchange.records_fetched
            => counter("exchange_records_fetched", "Records fetched because they differed");
        "sent_bytes" shard.exchange.sent_bytes => counter("exchange_sent", "Bytes sent by anti-entropy").bytes();
        "received_bytes" shard.exchange.bytes
            => counter("exchange_received", "Bytes received by anti-entropy").bytes();
        "received_record_bytes" shard.exchange.record_bytes;
        "slots_in_doubt" shard.exchange.slots_in_doubt
            => gauge("exchange_slots_in_doubt", "Slots that may differ from other owners");
        "oldest_doubt_ms" shard.exchange.oldest_doubt_ms
            => gauge("exchange_oldest_doubt", "How long the oldest of these slots has been in doubt").seconds();
        "round_age_ms" shard.exchange.round_age_ms
            => gauge("exchange_round_age", "Time since all slots were compared").seconds();
        "oldest_lack_ms" shard.exchange.oldest_lack_ms;
        "slots_counted" shard.exchange.slots_counted;
        "trees_repaired" shard.exchange.trees_repaired;
        "slots_waiting" shard.exchange.slots_waiting;
        "mismatches" shard.exchange.mismatches
            => gauge("exchange_mismatches", "Transfers of slots that have failed their audit, and are repeated");
    }
    Fill |_, Gauges { shard, .. }| {
        "slots_salvaging" shard.rebuild.slots_salvaging;
        "slots_filling" shard.rebuild.slots_rebuilding
            => gauge("fill_slots_filling", "Slots being rebuilt from other owners");
        "slots_waiting" shard.rebuild.slots_waiting
            => gauge("fill_slots_waiting", "Slots whose rebuild waits for an owner that does not answer");
        "slots_damaged" shard.rebuild.slots_damaged;
        "slots_filled" shard.rebuild.slots_rebuilt => counter("fill_slots_filled", "Slots rebuilt");
        "slots_set_back" shard.rebuild.slots_set_back;
        "slots_forced" shard.rebuild.slots_forced;
        "writes_salvaged" shard.rebuild.writes_salvaged;
        "versions_not_salvaged" shard.rebuild.versions_not_salvaged;
        "records_fetched" shard.rebuild.records_fetched;
        "writes_buffered" shard.rebuild.writes_buffered;
        "discarded" shard.rebuild.discarded;
    }
    Collect |_, Gauges { shard, .. }| {
        "rounds_begun" shard.collect.rounds_begun;
        "rounds_done" shard.collect.rounds_done;
        "rounds_void" shard.collect.rounds_void;
        "frames" shard.collect.frames;
        "fetches" shard.collect.fetches;
        "fetches_failed" shard.collect.fetches_failed;
        "fetched_bytes" shard.collect.fetched_bytes;
        "records_collected" shard.collect.collected
            => counter("collect_records", "Deleted and expired records removed from the disk");
        "records_expired" shard.collect.expired
            => counter("collect_records_expired", "Expired records removed from the disk");
        "records_uncollected" shard.collect.uncollected
            => gauge("collect_records_left", "Deleted and expired records still on the disk");
        "slots_swept" shard.collect.slots_swept;
        "slots_waiting" shard.collect.slots_waiting;
        "oldest_wait_ms" shard.collect.oldest_wait_ms
            => gauge("collect_oldest_wait", "How long the oldest of these records could have been removed").seconds();
        "values_freed" shard.collect.freed
            => counter("collect_values_freed", "Expired values removed from the disk while their records had to stay");
        "records_ahead" shard.collect.ahead
            => gauge("collect_records_ahead", "Deleted and expiring records that wait for the clocks to reach their times");
        "ahead_ms" shard.collect.ahead_ms => gauge("collect_ahead", "How long the last of these must still wait").seconds();
        "leap_ms" shard.collect.leap_ms
            => gauge("collect_clock_leap", "The leap of the time for which garbage collection rests, or 0").seconds();
    }
}
