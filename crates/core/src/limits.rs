//! All limits and timeouts of this crate, with the relations that must hold between them.

mod batch;
mod failover;
pub(crate) mod knobs;
mod lease;

pub use batch::{
    BATCH_BYTES, BATCH_COMMIT_TRIES, BATCH_INBOX_BYTES, BATCH_KEY_BYTES, BATCH_KEY_MS, BATCH_KEYS,
    BATCH_LOADS, BATCH_PAUSE_MS, BATCH_QUICK_TRIES, BATCH_REPEATS, BATCH_ROUND_MS, BATCH_RUN_BYTES,
    BATCH_RUN_US, BATCH_SETTLE_TRIES, CHAIN_LINGER_MS, EARLY_RUN_PAUSE_MS, EXTENDED_TIMEOUT_MS,
    LARGE_EXTENSION_MS, LARGE_HELD_BYTES, LARGE_KEYS_PER_MS, LARGE_PATIENCE_MS, LARGE_TRIES, LARGE_WAIT_MS,
    LATE_COMMIT_MS, LATE_VOTE_BYTES, LOADED_BYTES, LOADED_MS, PARALLEL_READS, RELEASED_BATCHES,
    REMEMBERED_BATCHES, REPORTED_RECORDS, RESERVATION_MS, ROOTS_DIFFER_MS, SLOT_PROBE_MS, SMALL_BATCH_BYTES,
    SMALL_BATCH_KEYS, SMALL_RUN_BYTES, SMALL_RUN_LOADS, UNNEEDED_BYTES,
};
pub use failover::{
    BROKEN_LINK_MS, EARLY_PING_MS, LATE_ANSWER_BYTES, LATENESS_MEMORY_MS, LOG_STALL_MS, LONGEST_LOG_STALL_MS,
    ORDERED_BROKEN_LINK_MS, ORPHAN_TURN_MS, SILENT_BEFORE_MS, UNRESPONSIVE_MS,
};
pub use lease::{GRANT_MS, GRANT_PAUSE_MS, LEASE_IDLE_MS, LEASE_MS, LEASE_RENEW_MS, LEASE_TRIP_MS};

use crate::{Knob, knob};

/// Partitions of the key space, as in Redis Cluster.
pub const SLOTS: u16 = 16_384;
/// Slots as they are stored: after the slots of keys there is one more for the hints of each.
pub const STORED_SLOTS: u16 = 2 * SLOTS;
/// Cells of a data folder. A slot is in cell `slot mod CELLS`.
pub const CELLS: u16 = 16;
/// Longest key of a client, in bytes.
pub const KEY_BYTES: usize = 4 * 1024;
/// Longest stored key, in bytes: a [hidden key](crate::records::key) has a prefix.
pub const STORED_KEY_BYTES: usize = KEY_BYTES + 32;
/// Longest string of a client, in bytes: a value, an element, a member or a field.
pub const STRING_BYTES: usize = 8 * 1024 * 1024;
/// Longest stored value, in bytes: a page with the longest string, its field or score, and the page's head.
pub const VALUE_BYTES: usize = STRING_BYTES + 64 * 1024;
/// Longest encoded read-modify-write, and longest reply to one, in bytes. A transaction may carry several values.
pub const CHANGE_BYTES: usize = 48 * 1024 * 1024;
/// A longer value takes the slow path and gets more time, in bytes.
pub const SMALL_VALUE_BYTES: usize = 1024 * 1024;
/// A longer change, or one with a longer reply, is a large change (rule R58), in bytes.
pub const SMALL_CHANGE_BYTES: usize = 4 * 1024 * 1024;
/// An owner's report to a proposer takes no more records once it has this many bytes.
pub const REPORT_BYTES: usize = 8 * 1024 * 1024;
/// Smaller messages may overtake a message of this many bytes on a link between servers.
pub const LARGE_MESSAGE_BYTES: Knob = knob!(LARGE_MESSAGE_BYTES, 16 * 1024, 256..=2_048);
/// Most concurrent versions of one key; a write that would add another is refused.
pub const SIBLINGS: usize = 64;
/// Longest encoded record, in bytes; a write that would exceed it is refused.
pub const RECORD_BYTES: usize = 32 * 1024 * 1024;
/// Longest encoded context token, in bytes.
pub const TOKEN_BYTES: usize = 1024;
/// Most ranges that a decoded set of dots may have.
pub const DOT_RANGES: usize = 65_536;
/// Default clock threshold: pairs of a printed vector clock.
pub const CLOCK_PAIRS: usize = 10;
/// Most replicas of a slot.
pub const REPLICAS: usize = 16;
/// A slot has this many times N stand-ins, if there are so many servers.
pub const STAND_INS_PER_REPLICA: usize = 2;
/// Deliveries of hints that an owner works on at a time.
pub const DELIVERIES: Knob = knob!(DELIVERIES, 256, 1..=4);
/// A delivery of hints takes no more writes once it has this many bytes.
pub const DELIVERY_BYTES: Knob = knob!(DELIVERY_BYTES, 32 * 1024, 1..=256);
/// The lowest rate of a shard's background transfers, in bytes per millisecond.
pub const TRANSFER_LEAST_RATE: u64 = 3 * 1024;
/// An owner with this many unanswered bytes refuses further deliveries: their senders would time out before the answer.
pub const UNANSWERED_BYTES: Knob = knob!(UNANSWERED_BYTES, 4 * 1024 * 1024, 256..=4_096);
/// A delivery without an answer is repeated after this, in milliseconds.
pub const DELIVERY_TIMEOUT_MS: u64 = 5_000;
/// Bytes of hints that are read at a time.
pub const HINT_PAGE_BYTES: Knob = knob!(HINT_PAGE_BYTES, 256 * 1024, 1..=512);
/// Pause between two passes over the hints for an owner, in milliseconds.
pub const HINT_REST_MS: u64 = 500;
/// After this time without an answer, a read asks other servers too and a sloppy write uses stand-ins, in milliseconds.
pub const HEDGE_MS: u64 = 250;
/// An acknowledged write is kept this long while a relay in another data centre passes it on, in milliseconds.
pub const RELAY_MS: u64 = 1_000;
/// Most writes that a shard keeps for pending relays.
pub const RELAY_WRITES: Knob = knob!(RELAY_WRITES, 8_192, 1..=4);
/// Most bytes of keys and values that a shard keeps for pending relays.
pub const RELAY_BYTES: Knob = knob!(RELAY_BYTES, 16 * 1024 * 1024, 64..=1_024);
/// A forwarded read is hedged if its first owner is silent for this long, in milliseconds. That
/// leaves the first owner time to ask a second one.
pub const FORWARD_SILENT_MS: u64 = 20;
/// A read that has asked only some owners asks the rest if an asked owner is silent for this long, in milliseconds.
pub const HEDGE_READ_SILENT_MS: u64 = 5;
/// Short waits for another owner grow by a millisecond for so many operations in flight.
pub const QUEUED_OPERATIONS_A_MS: u64 = 8;
/// Such waits grow by at most this, in milliseconds.
pub const QUEUEING_MS: u64 = 15;
/// Such a read asks the remaining owners after this time in any case, in milliseconds.
pub const HEDGE_READ_MS: u64 = 50;
/// After a read had to ask the remaining owners, all reads ask all owners for this long, in milliseconds.
pub const ASK_ALL_MS: u64 = 5_000;
/// An owner from which nothing was heard for this long is asked last, in milliseconds.
pub const ASK_LAST_MS: u64 = 20;
/// A stand-in that has refused hints for an owner is not asked again for this long, in milliseconds.
pub const REFUSAL_MS: u64 = 1_000;
/// Most hints in one delivery.
pub const DELIVERED_WRITES: Knob = knob!(DELIVERED_WRITES, 256, 1..=4);
/// Most members of a layout.
pub const MEMBERS: usize = 4_096;
/// Hashed virtual nodes per unit of weight.
pub const VIRTUAL_NODES: u32 = 256;
/// Most allocated virtual nodes of a layout: one for each replica of each slot, and one for each member without slots.
pub const POSITIONS: usize = SLOTS as usize * REPLICAS + MEMBERS;
/// Weight of all members together.
pub const TOTAL_WEIGHT: u32 = 16_384;
/// Rows of the routing map.
pub const MAP_ROWS: usize = 2_000;
/// Longest name of a data centre or rack, and longest address, in bytes.
pub const NAME_BYTES: usize = 255;
/// Clocks that are at most this far apart agree, in milliseconds. A timestamp that is further ahead is not adopted.
pub const CLOCK_SKEW_MS: u64 = 500;
/// A time that is further ahead of the wall clock stems from clocks that have since been set back, in milliseconds.
pub const CLOCK_AHEAD_MS: u64 = 30_000;
/// A value that expires within so many milliseconds may do so before the reply to a read is written.
pub const EXPIRY_WINDOW_MS: u64 = 2 * CLOCK_SKEW_MS + DEFAULT_TIMEOUT_MS;
/// Clocks are compared this often, in milliseconds.
pub const CLOCK_JUDGE_MS: u64 = 50;
/// A longer round trip says nothing about a clock, in milliseconds.
pub const CLOCK_TRIP_MS: u64 = 1_000;
/// A measurement of another server's clock counts for this long, in milliseconds.
pub const CLOCK_MEMORY_MS: u64 = 10_000;
/// A server that has just started waits this long for a majority of clocks that agree, in milliseconds.
pub const CLOCK_PATIENCE_MS: u64 = 1_000;
/// After a step of its own clock a server measures the others for this long before it judges the step, in milliseconds.
pub const CLOCK_SETTLE_MS: u64 = 600;
/// After the clock has jumped forward, no deleted or expired record is collected for this long, in milliseconds.
pub const CLOCK_LEAP_REST_MS: u64 = 3_600_000;
/// Fewest leaves of a slot's digest tree, as a power of two. A tree starts with them.
pub const TREE_DEPTH_LEAST: u8 = 2;
/// Most leaves of a slot's digest tree, as a power of two.
pub const TREE_DEPTH: u8 = 10;
/// With more live keys than this for each 4 leaves, the leaves of a slot are split. Below a quarter of it they are merged.
pub const TREE_SPLIT_KEYS: Knob<u64> = knob!(TREE_SPLIT_KEYS, 500, 4..=16);
/// A slot with more live keys gets range sums and a hash index.
pub const LARGE_SLOT_KEYS: Knob<u64> = knob!(LARGE_SLOT_KEYS, 16_000, 1..=64);
/// Fewest ranges of a large slot, as a power of two. They double with its keys.
pub const RANGE_DEPTH_LEAST: Knob<u8> = knob!(RANGE_DEPTH_LEAST, 7, 1..=4);
/// Most ranges of a slot, as a power of two.
pub const RANGE_DEPTH: u8 = 18;
/// Most spans of hashes that one page reads.
pub const RANGE_SPANS: Knob = knob!(RANGE_SPANS, 64, 1..=4);
/// If more than one in this many ranges must be read, reading the whole slot in key order is cheaper.
pub const RANGE_SHARE: Knob = knob!(RANGE_SHARE, 8, 1..=2);
/// Records in one page of a scrub, which reads a slot through to count its sums.
pub const SCRUB_RECORDS: Knob = knob!(SCRUB_RECORDS, 1_000, 1..=8);
/// Bytes in one page of a scrub.
pub const SCRUB_BYTES: Knob = knob!(SCRUB_BYTES, 256 * 1024, 2..=1_024);
/// How fast slots are read for more or fewer leaves or ranges, while the shard serves clients.
pub const RESIZE_RECORDS_PER_MS: Knob = knob!(RESIZE_RECORDS_PER_MS, 40, 1..=4);
/// A load is filling a large slot if that has grown by more than this many keys in a second, ...
pub const FILLING_KEYS: Knob<u64> = knob!(FILLING_KEYS, 1_000, 2..=64);
/// ... and by more than one in this many. So a steady load counts for this many seconds.
pub const FILLING_PART: Knob<u64> = knob!(FILLING_PART, 128, 2..=8);
/// Pause between two pages of the regular scrub, in milliseconds.
pub const SCRUB_PAUSE_MS: u64 = 1_000;
/// The regular scrub waits for at most this many pauses for a page that would close a memtable.
pub const SCRUB_WAITS: Knob<u32> = knob!(SCRUB_WAITS, 60, 1..=2);
/// A slot that could not be read through is tried again after this, in milliseconds.
pub const SCRUB_AGAIN_MS: u64 = 10_000;
/// Most slots that wait for a scrub, and most changes of records that a scrub keeps pending. More are left for later.
pub const SCRUB_WAITING: Knob = knob!(SCRUB_WAITING, 4_096, 1..=8);
/// Neighbouring slots of a cell whose roots are compared as one sum.
pub const EXCHANGE_GROUP: usize = 128;
/// Slots that an exchange compares concurrently.
pub const EXCHANGE_WINDOW: Knob = knob!(EXCHANGE_WINDOW, 8, 1..=2);
/// Most slots that an exchange with another data centre compares concurrently, to hide the round trips.
pub const EXCHANGE_FAR_WINDOW: Knob = knob!(EXCHANGE_FAR_WINDOW, 128, 32..=48);
/// Most sums of a slot, or names of sums, in one message. With more, all keys are compared.
pub const EXCHANGE_SUMS: Knob = knob!(EXCHANGE_SUMS, 2_000, 1..=8);
/// The sums of a slot with more than a page of keys are compared this often before keys are listed. Only sums that
/// differ every time are listed.
pub const EXCHANGE_COMPARISONS: Knob<u8> = knob!(EXCHANGE_COMPARISONS, 4, 1..=2);
/// Keys in one list.
pub const EXCHANGE_KEYS: Knob = knob!(EXCHANGE_KEYS, 512, 1..=4);
/// A list of keys, or an answer with records, ends once it has this many bytes.
pub const EXCHANGE_BYTES: Knob = knob!(EXCHANGE_BYTES, 256 * 1024, 1..=512);
/// Records that are requested at a time.
pub const EXCHANGE_RECORDS: Knob = knob!(EXCHANGE_RECORDS, 64, 1..=4);
/// Pause between two exchanges of a shard, in milliseconds.
pub const EXCHANGE_PAUSE_MS: u64 = 100;
/// The pause grows up to this factor with each round that finds no difference while no record changes.
pub const EXCHANGE_QUIET: u64 = 4;
/// The pause grows by a millisecond for this many changed records since the last exchange.
pub const EXCHANGE_CHANGES_A_MS: u64 = 32;
/// The longest pause, in milliseconds.
pub const EXCHANGE_BUSY_PAUSE_MS: u64 = 4_000;
/// A question of repair waits at least this long for its answer, in milliseconds. On a slow link it waits longer.
pub const ANSWER_PATIENCE_MS: u64 = 5_000;
/// A long record or hint is waited for as if its link had this rate, in bytes per millisecond.
pub const SLOWEST_LINK_RATE: u64 = 16;
/// Most bytes of pages that a shard has requested, and most that it reads for others, at a time.
pub const PULL_WINDOW_BYTES: Knob = knob!(PULL_WINDOW_BYTES, 2 * 1024 * 1024, 32_768..=65_536);
/// Most questions of other owners that wait in a shard.
pub const PULLS_QUEUED: Knob = knob!(PULLS_QUEUED, 4_096, 24..=32);
/// Pages that a shard prepares for other owners at a time.
pub const PULLS_SERVED: Knob = knob!(PULLS_SERVED, 32, 4..=8);
/// What an answer is charged beside its content, in bytes.
pub const PULL_PAGE_BYTES: usize = 256;
/// What a listed key is charged, in bytes: both owners read its record.
pub const LISTED_KEY_BYTES: usize = 256;
/// Slots that a shard salvages or rebuilds at a time. A simulated server has all 16,384 too, so only the next window gets tiny.
pub const REBUILD_WINDOW: Knob = knob!(REBUILD_WINDOW, 64, 32..=48);
/// [`REBUILD_WINDOW`] while the shard is busy.
pub const REBUILD_WINDOW_BUSY: Knob = knob!(REBUILD_WINDOW_BUSY, 8, 1..=2);
/// Most concurrent fetches, and most concurrent comparisons, of a shard that catches up.
pub const CATCH_UP_FETCHES: Knob = knob!(CATCH_UP_FETCHES, 16, 1..=4);
/// A shard that has copied so many keys fetches the writes of that time with a resync before it catches up.
pub const CATCH_UP_RESYNC_KEYS: Knob<u64> = knob!(CATCH_UP_RESYNC_KEYS, 10_000, 1..=4);
/// While a new owner copies a slot with so many keys, neither GC nor anti-entropy compares that copy.
pub const UNCOMPARED_COPY_KEYS: Knob<u64> = knob!(UNCOMPARED_COPY_KEYS, 64, 1..=4);
/// Catch-up repeats a failed request after this long, in milliseconds.
pub const CATCH_UP_REST_MS: u64 = 200;
/// Catch-up waits this long for an old owner that loses a slot and is out of reach but not down, in milliseconds.
pub const CATCH_UP_PATIENCE_MS: u64 = 15_000;
/// How often a shard checks which slots have caught up, in milliseconds.
pub const CATCH_UP_CHECK_MS: u64 = 50;
/// Slots that a shard has lost by a layout change and whose data it removes in one tick.
pub const LOST_SLOTS_A_TICK: Knob = knob!(LOST_SLOTS_A_TICK, 64, 4..=16);
/// Records in one page for an owner that rebuilds a slot.
pub const REBUILD_RECORDS: Knob = knob!(REBUILD_RECORDS, 1_024, 1..=4);
/// The most keys in a page of a buffer.
pub const REBUILD_FEW_RECORDS: usize = 256;
/// Most lookups of rebuilds, exchanges, deliveries and GC that wait for the disk in a shard.
/// A page is requested again if one of its lookups is refused.
pub const BACKGROUND_LOOKUPS: Knob =
    knob!(BACKGROUND_LOOKUPS, REBUILD_WINDOW.real * REBUILD_FEW_RECORDS, 4..=32);
/// A rebuild that cannot continue at the moment is tried again after this, in milliseconds.
pub const REBUILD_REST_MS: u64 = 200;
/// When no owner of a slot has a complete copy, the other owners are polled this often, in milliseconds.
pub const REBUILD_AGAIN_MS: u64 = 5_000;
/// A rebuild repeats an unanswered offer or local read after this, in milliseconds.
pub const REBUILD_TIMEOUT_MS: u64 = 5_000;
/// Once one owner has settled the salvaged writes, salvage waits this long for the others that can be reached, in
/// milliseconds.
pub const SALVAGE_PATIENCE_MS: u64 = 5_000;
/// A GC round covers only writes that are at least this old, in milliseconds.
pub const ROUND_MARGIN_MS: u64 = 2_000;
/// GC rounds that a shard coordinates at a time; a quarter of it while the shard is busy.
pub const ROUNDS: Knob = knob!(ROUNDS, 256, 4..=8);
/// GC rounds of other coordinators that a shard takes part in at a time.
pub const ROUND_PARTICIPATIONS: Knob = knob!(ROUND_PARTICIPATIONS, 2_048, 1..=4);
/// A GC round is void if it has not ended this long after its start or its last fetch, in milliseconds.
pub const ROUND_TIMEOUT_MS: u64 = 10_000;
/// An owner that fetches for a GC round tells the others this often, in milliseconds.
pub const ROUND_RENEW_MS: u64 = ROUND_TIMEOUT_MS / 4;
/// Back-off of the first owner in the preference list after a failed round, in milliseconds.
pub const ROUND_BACKOFF_MS: u64 = 1_000;
/// Additional back-off of each later owner, in milliseconds: more than a shard needs to scan all slots once.
pub const ROUND_TURN_MS: u64 = 4_000;
/// If a slot has waited for a GC round for this long, any owner may coordinate it, in milliseconds.
pub const ROUND_SILENCE_MS: u64 = 60_000;
/// Steps of rounds in one message.
pub const ROUND_STEPS: Knob = knob!(ROUND_STEPS, 256, 1..=4);
/// Slots that a shard fetches for GC rounds at a time, as coordinator or as another owner.
pub const ROUND_FETCHES: Knob = knob!(ROUND_FETCHES, 8, 1..=2);
/// Slots that GC checks for garbage per tick.
pub const GC_TICK_SLOTS: usize = 256;
/// Least pause between two sweeps of a slot, in milliseconds.
pub const SWEEP_PAUSE_MS: u64 = 5_000;
/// The pause grows by a millisecond for this many records that a sweep has read in vain.
pub const SWEEP_RECORDS_PER_PAUSE_MS: u64 = 10;
/// Records that a sweep may read per collected record before the rest count as read in vain.
pub const SWEEP_READS_PER_KEY: Knob = knob!(SWEEP_READS_PER_KEY, 32, 1..=2);
/// Slots that a shard sweeps concurrently; an eighth of it while the shard is busy.
pub const SWEEPS: Knob = knob!(SWEEPS, 64, 8..=9);
/// Records that sweeps read per tick; an eighth of it while the shard is busy.
pub const SWEEP_TICK_RECORDS: Knob = knob!(SWEEP_TICK_RECORDS, 2_000, 8..=64);
/// What a page of a sweep is charged, in records.
pub const SWEEP_PAGE_RECORDS: usize = 30;
/// Most GC candidates that are collected per tick; half as many while the shard is busy.
pub const GC_TICK_KEYS: Knob = knob!(GC_TICK_KEYS, 500, 2..=4);
/// A server's memory for GC candidates, in bytes.
pub const GC_CANDIDATE_BYTES: Knob = knob!(GC_CANDIDATE_BYTES, 16 * 1024 * 1024, 1..=1_024);
/// A key becomes a GC candidate only if it is collectable within this time, in milliseconds.
pub const GC_CANDIDATE_MS: u64 = 300_000;
/// Most keys in one list.
pub const LIST_KEYS: Knob = knob!(LIST_KEYS, 4_096, 2..=8);
/// Most keys that a flush deletes in one request.
pub const LISTED_DELETES: Knob = knob!(LISTED_DELETES, 256, 1..=4);
/// Most bytes of keys in one list. The rest is left for the next list.
pub const LIST_BYTES: Knob = knob!(LIST_BYTES, 128 * 1024, 128..=512);
/// Slots that are read for one list, so that it is ready long before its deadline on a busy machine too.
pub const LIST_SLOTS: Knob = knob!(LIST_SLOTS, 128, 1..=4);
/// Lists that a shard coordinates at a time. Further ones are refused.
pub const LISTS: Knob = knob!(LISTS, 240, 2..=8);
/// Lists that a shard builds for coordinators concurrently.
pub const LISTS_SERVED: Knob = knob!(LISTS_SERVED, 32, 1..=2);
/// Pages that a shard reads for lists concurrently, besides one for each list.
pub const LIST_PAGES: Knob = knob!(LIST_PAGES, 64, 1..=2);
/// Most queued requests for lists.
pub const LISTS_WAITING: Knob = knob!(LISTS_WAITING, 1_024, 8..=16);
/// Most bytes of a question about a snapshot, and of an answer with several records.
pub const SNAPSHOT_PAGE_BYTES: Knob = knob!(SNAPSHOT_PAGE_BYTES, 512 * 1024, 1..=1_024);
/// Longest wait for the members to pin a snapshot. Writes are not acknowledged meanwhile.
pub const SNAPSHOT_WAIT_MS: u64 = 800;
/// A change feed stays this far behind the present, so that all owners have a write when they are asked for it.
pub const FEED_DELAY_MS: u64 = 50;
/// While a feed is read, owners refuse a client's write that has been under way for this long (rule R151).
pub const FEED_FENCE_MS: Knob<u64> = knob!(FEED_FENCE_MS, 10_000, 2_000..=3_000);
/// Owners list a longer record without its values. The reader of a feed then reads the key.
pub const FEED_VALUE_BYTES: Knob = knob!(FEED_VALUE_BYTES, 64 * 1024, 16..=256);
/// A snapshot ends when its client has been silent for this long.
pub const SNAPSHOT_IDLE_MS: u64 = 30_000;
/// Keys that are read for one list, because its owners do not agree about them. The rest is left for the next list.
pub const LIST_READS: Knob = knob!(LIST_READS, 64, 1..=4);
/// With more operations in flight, a shard is busy and background work waits.
pub const BUSY_OPERATIONS: Knob = knob!(BUSY_OPERATIONS, 4, 0..=1);
/// A shard without a request for this long does not count as serving clients, in milliseconds.
pub const SERVING_MS: u64 = 200;
/// Admission limit: most requests in flight per shard. Forwarded requests may use half of it; their
/// senders retry a refusal.
pub const OPERATIONS: usize = 16_384;
/// Most operations in flight per shard. This includes reads that writes need, and reads that are answered but not yet
/// compared with all replicas. Further requests are refused before anything is applied.
pub const ALL_OPERATIONS: usize = 2 * OPERATIONS;

/// A proposer remembers for this long that a server waits for a key, and at most twice as long, in milliseconds (rule R46).
pub const WAKE_NOTE_MS: u64 = 30_000;
/// A shard remembers this many of the latest waiting servers with their keys, and at most twice as many.
pub const WAKE_NOTES: Knob = knob!(WAKE_NOTES, 32_768, 1..=4);
/// The longest message about the uses of keys, in bytes.
pub const USES_MESSAGE_BYTES: usize = 64 * 1024;
/// Most read-modify-writes of a key that are batched into one proposal.
pub const RMW_BATCH: usize = 128;
/// Most pages that one batch of the sweep deletes.
pub const PAGE_SWEEP_PAGES: Knob = knob!(PAGE_SWEEP_PAGES, 128, 4..=8);
/// The shortest pause between two passes of the sweep, in milliseconds.
pub const PAGE_SWEEP_PAUSE_MS: u64 = 5_000;
/// The pause between two batches of the sweep while the shard is busy, in milliseconds.
pub const PAGE_SWEEP_BUSY_MS: u64 = 50;
/// A slot whose scan would close a memtable is swept only in one of so many passes.
pub const PAGE_SWEEP_WAITS: Knob<u64> = knob!(PAGE_SWEEP_WAITS, 12, 1..=2);

/// The longest lock of a transaction across slots: the old value, the new one, and changed pages. No stored value is longer.
pub const LOCK_BYTES: usize = RECORD_BYTES - 1024 * 1024;
/// The longest wait at a lock, in milliseconds, unless the client has set a deadline.
pub const LOCK_WAIT_MS: u64 = LARGE_EXTENSION_MS;
/// While requests wait at a lock, its transaction is looked up at this interval, in milliseconds.
pub const LOCK_INQUIRY_MS: u64 = 100;
/// The owners of a pending record abort its attempt one after another, at this interval in milliseconds.
pub const FINISH_TURN_MS: u64 = 1_000;
/// Most records of transactions that a shard keeps in memory. A scan finds the others when half of these are gone.
pub const NOTED_TRANSACTIONS: Knob = knob!(NOTED_TRANSACTIONS, 8_192, 2..=4);
/// Most transactions that a shard finishes at a time, and most that it looks up.
pub const DUTIES: Knob = knob!(DUTIES, 1_024, 1..=4);
/// Most transactions in a group.
pub const GROUP_TRANSACTIONS: Knob = knob!(GROUP_TRANSACTIONS, 256, 2..=4);
/// With so many owners a proposer and any other owner are a majority, so a proposal can be attached to its prepare.
pub const ATTACHING_OWNERS: usize = 3;
/// One step of a proposer's back-off, in milliseconds. A back-off has one to four steps, or more under congestion (rule R30).
pub const PAXOS_BACKOFF_MS: u64 = 10;
/// After one acceptor has refused a Paxos round, the others are awaited for this long, in
/// milliseconds. The time doubles with each of the first three failed rounds.
pub const PAXOS_PATIENCE_MS: u64 = 50;
/// A write is neither forwarded nor proposed in the last third of its timeout. That margin is capped at this many milliseconds.
pub const LAST_START_MS: u64 = 500;
/// A forwarded write's deadline is this much earlier at the receiver, in milliseconds, so that a rejection gets back in time.
pub const ANSWER_MS: u64 = 100;
/// A full disk still accepts writes of other servers for this long, in milliseconds: their next ping tells them that it is full.
pub const FULL_GRACE_MS: u64 = 2 * PING_MS;
/// Retry tokens that a key remembers at least.
pub const RETRIES: usize = 128;
/// Retry tokens that a key remembers at most, while many clients use it.
pub const RETRIES_IN_USE: usize = 1_024;
/// Retry tokens without a sequence number stay beyond [`RETRIES`] for this long, in milliseconds.
pub const RETRY_SINGLE_MS: u64 = 60_000;
/// Longest reply that is remembered with its retry token.
pub const RETRY_ANSWER_BYTES: usize = 64;
/// How long a key remembers a retry token, unless it has too many, in milliseconds.
pub const RETRY_MS: u64 = 3_600_000;
/// A retry token may come from a clock that is this far ahead, in milliseconds.
pub const RETRY_AHEAD_MS: u64 = 60_000;
/// Keys of a shard for which promises to proposers are remembered one by one.
pub const PROMISES: usize = 65_536;
/// Most proposals that a shard has accepted and that are not decided as far as it knows.
pub const PROPOSALS: usize = 16_384;
/// Another server completes a proposal that was accepted this long ago, in milliseconds.
pub const SETTLE_MS: u64 = 1_000;
/// Only slots with this many owners answer a read-modify-write as soon as a majority has accepted it. In such a slot a server that has lost
/// data rebuilds from all other owners or not at all, and one of these owners has the write, or waits for it (rule R36).
pub const EARLY_OWNERS: usize = 3;
/// Replaces [`SETTLE_MS`] if a read waits for the decision. Longer than a proposer needs, even from another data centre.
pub const SETTLE_AWAITED_MS: u64 = 250;
/// With this many reads of a slot within a tick, reads of the same key are coalesced.
pub const HOT_READS: Knob<u8> = knob!(HOT_READS, 32, 1..=2);
/// Size of a buffer that short-lived copies of records share, in bytes.
pub const COPIES_BYTES: Knob = knob!(COPIES_BYTES, 4 * 1024, 16..=256);
/// Keys of a shard whose reads are coalesced at a time.
pub const COALESCED_KEYS: Knob = knob!(COALESCED_KEYS, 64, 1..=2);
/// A strict read starts again at most this often because its read repair has found something newer.
pub const READS_AGAIN: u8 = 16;
/// Default timeout of a request, in milliseconds. It is below the default socket timeouts of common clients, which
/// begin at 2 seconds: a client that gives up first would repeat a write without knowing its outcome.
pub const DEFAULT_TIMEOUT_MS: u64 = 1_500;
/// Longest timeout that a request may have, in milliseconds.
pub const MAX_TIMEOUT_MS: u64 = 60_000;
/// For this long after its start, a server does not treat members that it has not met as down, in milliseconds.
pub const STARTING_MS: u64 = 1_000;
/// For this long after its own start or the loss of another server, requests that too few servers can answer wait
/// instead of being refused, in milliseconds.
pub const AWAIT_MS: u64 = 3_000;
/// Shortest time between two requests for the same layout to a peer, or between two answers, in milliseconds.
pub const LAYOUT_AGAIN_MS: u64 = 250;
/// A peer that has been silent for this long is asked last, in milliseconds.
pub const SILENT_MS: u64 = 1_000;
/// Replaces [`SILENT_MS`] for the owners of a slot with a large change.
pub const LONG_STEP_MS: u64 = 4_000;
/// A quiet link is pinged this often, in milliseconds.
pub const PING_MS: u64 = 250;
/// A peer that answers a ping this much later than its fastest answer is slow, in milliseconds.
pub const SLOW_MS: u64 = 100;
/// Other peers are preferred to a slow peer for this long, in milliseconds.
pub const SLOW_MEMORY_MS: u64 = 5_000;
/// A peer that leaves a ping unanswered for this long is stalled, in milliseconds.
pub const STALLED_MS: u64 = 500;
/// Default milliseconds between two rounds of gossip.
pub const GOSSIP_INTERVAL_MS: u64 = 200;
/// A heartbeat that is stalled for this long is stale by default, in milliseconds.
pub const DOWN_AFTER_MS: u64 = 3_000;
/// A heartbeat is stale only after this many of its mean intervals, if that is longer than [`DOWN_AFTER_MS`].
pub const GOSSIP_INTERVALS: u64 = 8;
/// A single gap between heartbeats counts as at most this long in the mean interval, in milliseconds.
pub const GOSSIP_WINDOW_MS: u64 = 3_000;
/// If a server itself was stalled for this long, that time does not count as silence of other servers, in milliseconds.
pub const GOSSIP_STALL_MS: u64 = 500;
/// A newer layout is requested at most this often, in milliseconds.
pub const GOSSIP_PULL_MS: u64 = 1_000;
/// Longest gossip message, in bytes, without the frame around it.
pub const GOSSIP_BYTES: Knob = knob!(GOSSIP_BYTES, 8 * 1024, 1_024..=2_048);
/// Most members whose stale heartbeats an entry reports.
pub const GOSSIP_SUSPECTS: usize = 32;
/// Shortest time between two changes of the load in an entry, in milliseconds.
pub const GOSSIP_LOAD_MS: u64 = 5_000;
/// Highest heartbeat. A counter above it is forged.
pub const HEARTBEATS: u64 = 1 << 48;
/// Most layout records in one message.
pub const RECORDS: Knob = knob!(RECORDS, 256, 1..=2);
/// Most bytes of layout records in one message, unless a single record is larger.
pub const RECORDS_BYTES: Knob = knob!(RECORDS_BYTES, 4 << 20, 1..=1_024);
/// When a layout change can continue, a member proposes its next step within this time, in milliseconds.
pub const ADVANCE_MS: u64 = 200;
/// A proposal for the next layout that is not decided is tried again after this long or up to twice as long, in
/// milliseconds.
pub const BALLOT_TRY_MS: u64 = 1_000;
/// An acceptor proposes an accepted but undecided record again after this long or up to twice as
/// long, in milliseconds. Its proposer may have stopped.
pub const BALLOT_FINISH_MS: u64 = 5_000;
/// The half-life of a server's smoothed load, in milliseconds.
pub const SCALE_SMOOTH_MS: u64 = 20_000;
/// Like [`SCALE_SMOOTH_MS`], for the trend of the load.
pub const SCALE_TREND_MS: u64 = 30_000;
/// The load is forecast this far ahead, in milliseconds: about the time that a new server needs to start and to copy its slots.
pub const SCALE_LEAD_MS: u64 = 60_000;
/// The forecast load is at most this multiple of the current load, in permille.
pub const SCALE_EXPECT_PERMILLE: u32 = 1_250;
/// A process reports no load for this long after its start, in milliseconds.
pub const SCALE_FIRST_MS: u64 = 20_000;
/// The load needs this long to reflect a layout change, in milliseconds.
pub const SCALE_SETTLE_MS: u64 = 60_000;
/// Servers are added until the forecast load falls to this share of the target, in permille.
pub const SCALE_AIM_PERMILLE: u32 = 900;
/// A server is removed if the load of the remaining servers stays below this share of the target, in permille. A policy may have a lower
/// value, down to [`SCALE_SPARE_LEAST_PERMILLE`].
pub const SCALE_SPARE_PERMILLE: u32 = 700;
/// See [`SCALE_SPARE_PERMILLE`].
pub const SCALE_SPARE_LEAST_PERMILLE: u32 = 100;
/// Most servers that are added by one decision.
pub const SCALE_STEP_SERVERS: u16 = 32;
/// After a layout change, adding servers waits for the cool-down divided by this number.
pub const SCALE_GROW_PART: u64 = 5;
/// Growth within this many cool-downs after shrinking counts as oscillation.
pub const SCALE_SOON: u64 = 12;
/// After an oscillation the wait before shrinking grows by this factor.
pub const SCALE_LONGER: u64 = 4;
/// The longest wait before shrinking, in cool-downs.
pub const SCALE_LONGEST: u64 = 64;
/// A decision must stand for this long before a server acts, in milliseconds.
pub const SCALE_SURE_MS: u64 = 15_000;
/// If a server does not act on a decision, the next server acts after this long, in milliseconds.
pub const SCALE_TURN_MS: u64 = 30_000;
/// Servers that may carry out decisions: those with the lowest numbers.
pub const SCALE_ACTORS: usize = 4;
/// A layout change that was proposed begins within this time, or has failed, in milliseconds.
pub const SCALE_PROPOSE_MS: u64 = 30_000;
/// A server that was started and is not needed any more is released after this long, in milliseconds.
pub const SCALE_KEEP_MS: u64 = 60_000;
/// After the provider has failed to start a server, that server may still appear for this long, in milliseconds.
pub const SCALE_LATE_MS: u64 = 3_600_000;
/// A late server that is not needed is released after this long, in milliseconds.
pub const SCALE_LATE_KEEP_MS: u64 = 300_000;
/// The provider may stop a server this long after it has left, in milliseconds. The server exits by itself before that.
pub const SCALE_LEAVE_MS: u64 = 10_000;
/// Back-off after the first failure, in milliseconds. It doubles with each further failure.
pub const SCALE_BACKOFF_MS: u64 = 60_000;
/// How often the back-off doubles at most.
pub const SCALE_BACKOFF_DOUBLINGS: u32 = 6;
/// How many times the provider is asked to stop a server.
pub const SCALE_STOPS: u32 = 5;
/// Most servers that are started and not yet members, and most that the provider has yet to stop.
pub const SCALE_HELD: usize = 64;
/// Most operations per second that a server reports.
pub const SCALE_OPERATIONS: u32 = 8_000_000;
/// Lowest target for the load of a machine, in percent.
pub const SCALE_TARGET_LEAST: u32 = 5;
/// Highest target, in percent.
pub const SCALE_TARGET_MOST: u32 = 95;
/// Default cool-down of automatic scaling, in milliseconds.
pub const SCALE_COOL_DOWN_MS: u64 = 300_000;
/// Shortest cool-down, in milliseconds.
pub const SCALE_COOL_DOWN_LEAST_MS: u64 = 60_000;
/// Longest cool-down, in milliseconds.
pub const SCALE_COOL_DOWN_MOST_MS: u64 = 86_400_000;
/// How far ahead the clock is reserved on disk, in milliseconds.
///
/// The next process starts above the reservation, so its clock can be this far ahead at first.
pub const HLC_RESERVE_MS: u64 = 4_000;
/// Reservation of a clock that is ahead of the wall clock: this far above its latest time, in milliseconds. Each
/// millisecond has 65,536 timestamps.
pub const HLC_MARGIN_MS: u64 = 100;

const _: () = assert!(SLOTS.is_multiple_of(CELLS) && STORED_SLOTS == 2 * SLOTS);
const _: () = assert!(RECORD_BYTES > VALUE_BYTES + STORED_KEY_BYTES + TOKEN_BYTES);
const _: () = assert!(PING_MS * 3 < SILENT_MS && PING_MS + SLOW_MS < SILENT_MS);
const _: () = assert!(
    LIST_BYTES.real >= 16 * STORED_KEY_BYTES && LISTS.real + LIST_READS.real * LISTS.real <= OPERATIONS
);
const _: () = assert!(UNANSWERED_BYTES.real / (TRANSFER_LEAST_RATE as usize) < DELIVERY_TIMEOUT_MS as usize);
const _: () = assert!(EXCHANGE_WINDOW.real * 4 <= EXCHANGE_FAR_WINDOW.real);
const _: () = assert!(SLOTS as u64 / GC_TICK_SLOTS as u64 * 10 + ROUND_BACKOFF_MS < ROUND_TURN_MS);
const _: () = assert!(ROUND_TIMEOUT_MS < ROUND_SILENCE_MS);
const _: () = assert!(ROUND_MARGIN_MS > 2 * CLOCK_SKEW_MS && ROUND_MARGIN_MS <= HLC_RESERVE_MS);
const _: () = assert!(DEFAULT_TIMEOUT_MS <= MAX_TIMEOUT_MS && SILENT_MS < DEFAULT_TIMEOUT_MS);
const _: () = assert!(HEDGE_MS < RELAY_MS && RELAY_BYTES.real > VALUE_BYTES + STORED_KEY_BYTES);
const _: () = assert!(HEDGE_MS * 4 < DEFAULT_TIMEOUT_MS && DEFAULT_TIMEOUT_MS < 2_000);
const _: () = assert!(TREE_DEPTH_LEAST < TREE_DEPTH);
const _: () = assert!(GOSSIP_INTERVALS * GOSSIP_INTERVAL_MS < DOWN_AFTER_MS && SILENT_MS < DOWN_AFTER_MS);
const _: () = assert!(GOSSIP_STALL_MS * 2 < DOWN_AFTER_MS);
const _: () = assert!(BALLOT_FINISH_MS > 2 * BALLOT_TRY_MS, "a proposer gets time to try again itself");
const _: () = assert!(
    SCALE_AIM_PERMILLE * 1_000 / SCALE_EXPECT_PERMILLE > SCALE_SPARE_PERMILLE,
    "servers that were added for nothing more than a trend are not removed at once"
);
const _: () = assert!(SCALE_HELD >= SCALE_STEP_SERVERS as usize && SCALE_TURN_MS > 2 * GOSSIP_LOAD_MS);
const _: () = assert!(SCALE_SETTLE_MS >= 3 * SCALE_SMOOTH_MS && SCALE_COOL_DOWN_LEAST_MS >= SCALE_SETTLE_MS);
const _: () = assert!(RETRIES <= RETRIES_IN_USE / 2 && RETRY_SINGLE_MS < RETRY_MS);
const _: () = assert!(HLC_RESERVE_MS > 4 * CLOCK_SKEW_MS);
const _: () = assert!(CLOCK_SETTLE_MS > 2 * PING_MS && CLOCK_PATIENCE_MS > CLOCK_SETTLE_MS);
const _: () = assert!(CLOCK_MEMORY_MS > CLOCK_TRIP_MS + PING_MS);
const _: () = assert!(MEMBERS * 4 <= TOTAL_WEIGHT as usize && MEMBERS <= u16::MAX as usize);
const _: () = assert!(TOTAL_WEIGHT as u64 * VIRTUAL_NODES as u64 <= 1 << 22, "the ring stays small");
