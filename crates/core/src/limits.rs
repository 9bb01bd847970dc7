//! All limits and timeouts of this crate, with the relations that must hold between them.

/// Partitions of the key space, as in Redis Cluster.
pub const SLOTS: u16 = 16_384;
/// Slots as they are stored: after the slots of keys there is one more for the hints of each.
pub const STORED_SLOTS: u16 = 2 * SLOTS;
/// Cells of a data folder. A slot is in cell `slot mod CELLS`.
pub const CELLS: u16 = 16;
/// Longest key, in bytes.
pub const KEY_BYTES: usize = 4 * 1024;
/// Longest value, in bytes.
pub const VALUE_BYTES: usize = 1024 * 1024;
/// Longest encoded change, and longest answer to one, in bytes. One change may write or read several values.
pub const CHANGE_BYTES: usize = 4 * 1024 * 1024;
/// Smaller messages may overtake a message of this many bytes on a link between servers.
pub const LARGE_MESSAGE_BYTES: usize = 16 * 1024;
/// Most concurrent versions of one key; a write that would add another is refused.
pub const SIBLINGS: usize = 64;
/// Longest encoded record, in bytes; a write that would exceed it is refused.
pub const RECORD_BYTES: usize = 8 * 1024 * 1024;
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
pub const DELIVERIES: usize = 256;
/// A delivery of hints takes no more writes once it has this many bytes.
pub const DELIVERY_BYTES: usize = 32 * 1024;
/// Bytes of deliveries that an owner's shard writes in a tick of 10 ms, because it delays its answers ...
pub const DELIVERY_TICK_BYTES: usize = 96 * 1024;
/// ... or in this many ticks while it serves clients: 1.2 MB/s.
pub const DELIVERY_TICKS: u32 = 8;
/// An owner with this many unanswered bytes refuses further deliveries: their senders would time out before the answer.
pub const UNANSWERED_BYTES: usize = 4 * 1024 * 1024;
/// A delivery without an answer is repeated after this, in milliseconds.
pub const DELIVERY_TIMEOUT_MS: u64 = 5_000;
/// Bytes of hints that are read at a time.
pub const HINT_PAGE_BYTES: usize = 256 * 1024;
/// Pause between two passes over the hints for an owner, in milliseconds.
pub const HINT_REST_MS: u64 = 500;
/// After this time without an answer, a read asks other servers too and a sloppy write uses stand-ins, in milliseconds.
pub const HEDGE_MS: u64 = 250;
/// An acknowledged write is kept this long until owners in other data centres have got it from each other, in
/// milliseconds.
pub const UNPASSED_MS: u64 = 1_000;
/// Most such writes of a shard ...
pub const UNPASSED_WRITES: usize = 8_192;
/// ... and most bytes of their keys and values.
pub const UNPASSED_BYTES: usize = 16 * 1024 * 1024;
/// A read that was forwarded goes to other owners too if nothing is heard from the first one for this long, in milliseconds.
/// It leaves that owner the time to ask a second one.
pub const FORWARD_SILENT_MS: u64 = 20;
/// A read that has asked only some owners asks the others after this time if nothing is heard from one of the first, in
/// milliseconds.
pub const SPARED_SILENT_MS: u64 = 5;
/// It asks the others after this time in any case, in milliseconds.
pub const SPARED_MS: u64 = 50;
/// After that, all reads ask all owners at once for this long, in milliseconds.
pub const SPARE_NONE_MS: u64 = 5_000;
/// An owner from which nothing was heard for this long is asked last, in milliseconds.
pub const SPARED_LAST_MS: u64 = 20;
/// A stand-in that had no room for the hints of an owner is not asked again for this long, in milliseconds.
pub const REFUSAL_MS: u64 = 1_000;
/// Most hints in one delivery.
pub const DELIVERED_WRITES: usize = 256;
/// Most members of a layout.
pub const MEMBERS: usize = 4_096;
/// Virtual nodes per unit of weight.
pub const VIRTUAL_NODES: u32 = 256;
/// Weight of all members together.
pub const TOTAL_WEIGHT: u32 = 16_384;
/// Rows of the routing map.
pub const MAP_ROWS: usize = 2_000;
/// Longest name of a data centre or rack, and longest address, in bytes.
pub const NAME_BYTES: usize = 255;
/// Clocks that are at most this far apart agree, in milliseconds. A timestamp that is further ahead is not adopted.
pub const CLOCK_SKEW_MS: u64 = 500;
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
/// After the time has leapt ahead, no deleted or expired record is collected for this long, in milliseconds.
pub const CLOCK_LEAP_REST_MS: u64 = 3_600_000;
/// Fewest leaves of a slot's digest tree, as a power of two. A tree starts with them.
pub const TREE_DEPTH_LEAST: u8 = 2;
/// Most leaves of a slot's digest tree, as a power of two.
pub const TREE_DEPTH: u8 = 10;
/// With more live keys than this for each 4 leaves, the leaves of a slot are split.
pub const TREE_SPLIT_KEYS: u64 = 500;
/// With fewer live keys than this for each 4 leaves, the leaves of a slot are merged.
pub const TREE_MERGE_KEYS: u64 = 125;
/// Records in one page of a scrub, which reads a slot through to count its sums.
pub const SCRUB_RECORDS: usize = 1_000;
/// Bytes in one page of a scrub.
pub const SCRUB_BYTES: usize = 256 * 1024;
/// Pause between two pages of the regular scrub, in milliseconds.
pub const SCRUB_PAUSE_MS: u64 = 1_000;
/// The regular scrub waits for at most this many pauses for a page that would close a memtable.
pub const SCRUB_WAITS: u32 = 60;
/// A slot that could not be read through is tried again after this, in milliseconds.
pub const SCRUB_AGAIN_MS: u64 = 10_000;
/// Most slots that wait for a scrub, and most changes of records that a scrub holds back. More are left for later.
pub const SCRUB_WAITING: usize = 4_096;
/// Neighbouring slots of a cell whose roots are compared as one sum.
pub const EXCHANGE_GROUP: usize = 128;
/// Slots that an exchange looks into at a time.
pub const EXCHANGE_WINDOW: usize = 8;
/// The same with an owner in another data centre, where most of the time goes into round trips: at most this many.
pub const EXCHANGE_FAR_WINDOW: usize = 128;
/// With more excess bytes than this, fewer slots of such an owner are looked into at a time.
pub const EXCHANGE_FAR_DEBT_BYTES: usize = 256 * 1024;
/// Lists of keys and of records that a shard prepares for other servers' exchanges at a time.
pub const EXCHANGE_SERVED: usize = 32;
/// Most sums of a slot, or names of sums, in one message. With more, all keys are compared.
pub const EXCHANGE_SUMS: usize = 2_000;
/// The sums of a slot with more than a page of keys are compared this often before keys are listed. Only sums that
/// differ every time are listed.
pub const EXCHANGE_LOOKS: u8 = 4;
/// Keys in one list.
pub const EXCHANGE_KEYS: usize = 512;
/// A list of keys, or an answer with records, ends once it has this many bytes.
pub const EXCHANGE_BYTES: usize = 256 * 1024;
/// Records that are asked for at a time.
pub const EXCHANGE_RECORDS: usize = 64;
/// Pause between two exchanges of a shard, in milliseconds.
pub const EXCHANGE_PAUSE_MS: u64 = 100;
/// The pause grows up to this factor with each round that finds no difference while no record changes.
pub const EXCHANGE_QUIET: u64 = 4;
/// The pause grows by a millisecond for this many changed records since the last exchange.
pub const EXCHANGE_CHANGES_A_MS: u64 = 32;
/// The longest pause, in milliseconds.
pub const EXCHANGE_BUSY_PAUSE_MS: u64 = 4_000;
/// An exchange without progress is given up after this, in milliseconds.
pub const EXCHANGE_TIMEOUT_MS: u64 = 5_000;
/// Bytes that an exchange of a shard may receive in a tick ...
pub const EXCHANGE_TICK_BYTES: usize = 128 * 1024;
/// ... or in this many ticks while the shard serves clients ...
pub const EXCHANGE_SERVING_TICKS: u32 = 8;
/// ... or in this many while it also receives hints, which may contain the same records.
pub const EXCHANGE_HINTED_TICKS: u32 = 32;
/// Bytes that may have been saved up.
pub const EXCHANGE_SAVED_BYTES: usize = 1024 * 1024;
/// Most excess bytes that are subtracted from the budget of later ticks. With more, a shard that serves clients would
/// wait so long that its exchange times out.
pub const EXCHANGE_DEBT_BYTES: usize = 1024 * 1024;
/// A slot whose sums are not known is compared key by key with each other owner, at most this often, in milliseconds.
pub const EXCHANGE_WHOLE_MS: u64 = 60_000;
/// Slots that a shard salvages or rebuilds at a time.
pub const REBUILD_WINDOW: usize = 64;
/// The same while the shard is busy, ...
pub const REBUILD_WINDOW_BUSY: usize = 8;
/// ... and for a change of the layout while it serves clients, which wait behind the answers for all of these slots.
pub const REBUILD_WINDOW_MOVING: usize = 4;
/// Questions of other owners for pages that a shard holds, waiting or being read.
pub const REBUILD_SERVED: usize = 128;
/// While new owners catch up: fetches of a shard that are under way at the same time, and questions.
pub const CATCH_UP_FETCHES: usize = 64;
/// A question without an answer is repeated after this long, in milliseconds, ...
pub const CATCH_UP_TIMEOUT_MS: u64 = 2_000;
/// ... one that has failed after this long, ...
pub const CATCH_UP_REST_MS: u64 = 200;
/// ... and this often the shard looks which slots have caught up.
pub const CATCH_UP_LOOK_MS: u64 = 50;
/// Slots that a shard has lost by a change of the layout and whose data it removes in one tick.
pub const LOST_SLOTS_A_TICK: usize = 64;
/// Records in one page for an owner that rebuilds a slot.
pub const REBUILD_RECORDS: usize = 256;
/// Bytes that a shard may receive for rebuilds between two ticks, and as many that it may send, ...
pub const REBUILD_TICK_BYTES: usize = 512 * 1024;
/// ... the most for a change of the layout while it serves clients, ...
pub const REBUILD_MOST_BYTES: usize = 32 * 1024;
/// ... the least, ...
pub const REBUILD_LEAST_BYTES: usize = 16 * 1024;
/// ... how much the number grows with each tick that comes in time, ...
pub const REBUILD_MORE_BYTES: usize = 2 * 1024;
/// ... what a page costs beside its records, ...
pub const REBUILD_PAGE_BYTES: usize = 512;
/// ... and the time between two ticks, in milliseconds, after which the second one is late.
pub const REBUILD_LATE_MS: u64 = 11;
/// Bytes that may have been saved up.
pub const REBUILD_SAVED_BYTES: usize = 4 * 1024 * 1024;
/// A rebuild that cannot continue at the moment is tried again after this, in milliseconds.
pub const REBUILD_REST_MS: u64 = 200;
/// When no owner of a slot is complete, the others are asked this often whether they are by now, in milliseconds.
pub const REBUILD_AGAIN_MS: u64 = 5_000;
/// A rebuild repeats an unanswered question after this, in milliseconds.
pub const REBUILD_TIMEOUT_MS: u64 = 5_000;
/// Once one owner has settled the salvaged writes, salvage waits this long for the others that can be reached, in
/// milliseconds.
pub const SALVAGE_PATIENCE_MS: u64 = 5_000;
/// A GC round covers only writes that are at least this old, in milliseconds.
pub const ROUND_MARGIN_MS: u64 = 2_000;
/// GC rounds that a shard coordinates at a time; a quarter of it while the shard is busy.
pub const ROUNDS: usize = 256;
/// GC rounds of other coordinators that a shard takes part in at a time.
pub const ROUND_NOTES: usize = 2_048;
/// A GC round that has not ended after this is void, in milliseconds.
pub const ROUND_TIMEOUT_MS: u64 = 10_000;
/// After a round without a result, the first owner of the preference list waits this long, in milliseconds ...
pub const ROUND_REST_MS: u64 = 1_000;
/// ... and each later owner this much longer than the one before: more than a shard needs to look at all slots once.
pub const ROUND_TURN_MS: u64 = 4_000;
/// If a slot has waited for a GC round for this long, any owner may coordinate it, in milliseconds.
pub const ROUND_SILENCE_MS: u64 = 60_000;
/// Steps of rounds in one message.
pub const ROUND_STEPS: usize = 256;
/// Slots that a shard fetches for GC rounds at a time, as coordinator or as another owner.
pub const ROUND_FETCHES: usize = 8;
/// A fetch of a GC round without progress has failed after this, in milliseconds.
pub const ROUND_FETCH_MS: u64 = 5_000;
/// Fetches by other owners for which this one notes whether a repair has changed the slot. Further fetches get all keys
/// of the slot.
pub const ROUND_WATCHED: usize = 128;
/// Slots looked at in a tick for something to collect.
pub const COLLECT_LOOKS: usize = 256;
/// A slot that was read through and still has something to collect is read again after this, in milliseconds.
pub const COLLECT_REST_MS: u64 = 5_000;
/// Plus a millisecond for this many records that were read for nothing ...
pub const COLLECT_RECORDS_A_MS: u64 = 10;
/// ... which are those beyond this many for each collected record.
pub const COLLECT_READS_A_KEY: usize = 32;
/// Slots that a shard reads through at a time to find records to collect; an eighth of it while the shard is busy.
pub const SWEEPS: usize = 64;
/// Records that a shard reads for this in a tick; an eighth of it while the shard is busy ...
pub const COLLECT_TICK_RECORDS: usize = 2_000;
/// ... and the cost of a page, in records.
pub const COLLECT_PAGE_RECORDS: usize = 30;
/// Records with known keys that are collected in a tick; half as many while the shard is busy.
pub const COLLECT_TICK_KEYS: usize = 500;
/// Memory of a server for the keys of records that may soon be collected, in bytes.
pub const COLLECT_LISTED_BYTES: usize = 16 * 1024 * 1024;
/// Keys of records that can only be collected later than this are not kept, in milliseconds.
pub const COLLECT_LISTED_MS: u64 = 300_000;
/// Keys in one list, ...
pub const LIST_KEYS: usize = 4_096;
/// ... and their bytes. The rest is left for the next list.
pub const LIST_BYTES: usize = 128 * 1024;
/// Slots that are read for one list, so that it is ready long before its deadline on a busy machine too.
pub const LIST_SLOTS: usize = 128;
/// Lists that a shard coordinates at a time. Further ones are refused.
pub const LISTS: usize = 240;
/// Lists that a shard makes for coordinators at a time, ...
pub const LISTS_SERVED: usize = 32;
/// ... pages that it reads for them at a time, besides one for each list, ...
pub const LIST_PAGES: usize = 64;
/// ... and questions that wait for that.
pub const LISTS_WAITING: usize = 1_024;
/// Keys that are read for one list, because its owners do not agree about them. The rest is left for the next list.
pub const LIST_READS: usize = 64;
/// With more operations in flight, a shard is busy and background work waits.
pub const BUSY_OPERATIONS: usize = 4;
/// A shard without a request for this long does not count as serving clients, in milliseconds.
pub const SERVING_MS: u64 = 200;
/// Most requests in flight per shard. Other servers may use half of it for requests that they forward, and offer again
/// what finds no room.
pub const OPERATIONS: usize = 16_384;
/// Most operations in flight per shard. This includes reads that writes need, and reads that are answered but not yet
/// compared with all replicas. Further requests are refused before anything is applied.
pub const ALL_OPERATIONS: usize = 2 * OPERATIONS;
/// Most changes of a key that are decided together.
pub const CHANGE_RIDERS: usize = 128;
/// How often a change is computed again, because others have written the key meanwhile.
pub const CHANGE_TRIES: u8 = 8;
/// After two servers have proposed changes of a key at the same time, one tries again after this time and another one after
/// up to four times as long, in milliseconds.
pub const CHANGE_AGAIN_MS: u64 = 10;
/// After one owner has refused a round of a change, the others are awaited for this long, in milliseconds. The time doubles with
/// each of the first three rounds that fail.
pub const CHANGE_PATIENCE_MS: u64 = 50;
/// Proposals of other servers that a proposer remembers, to find out whether one of its own has taken effect.
pub const ATTEMPT_LINKS: usize = 4_096;
/// If it still cannot tell after this many failed rounds, the outcome is unknown.
pub const UNCLEAR_TRIES: u8 = 16;
/// A write is neither forwarded nor proposed in the last third of its time, or in at most this many milliseconds.
pub const LAST_START_MS: u64 = 500;
/// A forwarded write ends this much earlier at the other server, in milliseconds, so that a refusal gets back in time.
pub const ANSWER_MS: u64 = 100;
/// A plain write that one owner finds beaten waits this long for the other owners, in milliseconds.
pub const CONTESTED_MS: u64 = 20;
/// Recent plain writes whose fate a shard remembers.
pub const OBSERVED_WRITES: usize = 32_768;
/// A full disk takes writes of other servers for this long, in milliseconds: they learn of it with their next ping.
pub const FULL_GRACE_MS: u64 = 2 * PING_MS;
/// Names of changes that a key remembers at least, so that none of them takes effect twice, ...
pub const RETRIES: usize = 128;
/// ... and at most, while many clients change it.
pub const RETRIES_IN_USE: usize = 1_024;
/// Names without a number stay beyond [`RETRIES`] for this long, in milliseconds.
pub const RETRY_SINGLE_MS: u64 = 60_000;
/// Longest answer to a change that is remembered with its name.
pub const RETRY_ANSWER_BYTES: usize = 64;
/// For how long a key remembers the name of a change at least, unless it has too many, in milliseconds.
pub const RETRY_MS: u64 = 3_600_000;
/// A name may be from a clock that is this far ahead, in milliseconds.
pub const RETRY_AHEAD_MS: u64 = 60_000;
/// Keys of a shard for which a proposer remembers that it holds the promises.
pub const HELD_KEYS: usize = 1_024;
/// Promises that were not used for this long are asked for again, in milliseconds. Another server may have got them, while this
/// one could not be reached.
pub const HELD_MS: u64 = 1_000;
/// Keys of a shard for which promises to proposers are remembered one by one.
pub const PROMISES: usize = 65_536;
/// Most proposals that a shard has accepted and that are not decided as far as it knows.
pub const PROPOSALS: usize = 16_384;
/// A proposal that was accepted this long ago is decided by another server, in milliseconds.
pub const SETTLE_MS: u64 = 1_000;
/// Changes are answered when a majority has accepted them only in slots with this many owners: then a server that has lost
/// data gets it back from all others, or not at all, and one of these has the change in its record.
pub const EARLY_OWNERS: usize = 3;
/// The same as [`SETTLE_MS`] if a read waits for the decision. Longer than the proposer needs, also in another data centre.
pub const SETTLE_AWAITED_MS: u64 = 250;
/// With this many reads of a slot within a tick, reads of the same key are combined.
pub const HOT_READS: u8 = 32;
/// Size of a buffer that short-lived copies of records share, in bytes.
pub const COPIES_BYTES: usize = 4 * 1024;
/// Keys of a shard whose reads are combined at a time.
pub const HOT_LINES: usize = 64;
/// One of this many reads that need not ask all owners asks them all the same, to repair those that are behind.
pub const LONE_READS_A_CHECK: u32 = 256;
/// So many of these reads follow each other, ...
pub const CHECKS_TOGETHER: u32 = 16;
/// ... if they would all be due within this time, in milliseconds.
pub const CHECKS_TOGETHER_MS: u64 = 500;
/// A strict read starts again at most this often because its read repair has found something newer.
pub const READS_AGAIN: u8 = 16;
/// Default timeout of a request, in milliseconds. It is below the default socket timeouts of common clients, which
/// begin at 2 seconds: a client that gives up first would repeat a write without knowing its outcome.
pub const DEFAULT_TIMEOUT_MS: u64 = 1_500;
/// Longest timeout that a request may have, in milliseconds.
pub const MAX_TIMEOUT_MS: u64 = 60_000;
/// For this long after its start, a server does not treat members that it has not met as down, in milliseconds.
pub const STARTING_MS: u64 = 1_000;
/// For this long after its start, a server holds back the changes of a key until it has met all owners, in milliseconds.
pub const STARTING_PROPOSER_MS: u64 = 300;
const _: () = assert!(STARTING_PROPOSER_MS <= STARTING_MS);
/// For this long after its own start or the loss of another server, requests that too few servers can answer wait
/// instead of being refused, in milliseconds.
pub const AWAIT_MS: u64 = 3_000;
/// Shortest time between two requests for the same layout to a peer, or between two answers, in milliseconds.
pub const LAYOUT_AGAIN_MS: u64 = 250;
/// A peer that has been silent for this long is asked last, in milliseconds.
pub const SILENT_MS: u64 = 1_000;
/// A quiet link is pinged this often, in milliseconds.
pub const PING_MS: u64 = 250;
/// A peer that answers a ping this much later than it has before is slow, in milliseconds. Where there is a choice, another
/// one is preferred ...
pub const SLOW_MS: u64 = 100;
/// ... for this long.
pub const SLOW_MEMORY_MS: u64 = 5_000;
/// A peer that leaves a ping unanswered for this long gets no deletes, in milliseconds.
pub const STALLED_MS: u64 = 500;
/// Default milliseconds between two rounds of gossip.
pub const GOSSIP_INTERVAL_MS: u64 = 200;
/// A heartbeat that stands still for this long is stale by default, in milliseconds.
pub const DOWN_AFTER_MS: u64 = 3_000;
/// ... or after this many of its usual intervals, if that is longer.
pub const GOSSIP_INTERVALS: u64 = 8;
/// A single silence counts as at most this long in the usual interval, in milliseconds.
pub const GOSSIP_WINDOW_MS: u64 = 3_000;
/// If a server itself stood still for this long, it does not count the silence of others meanwhile, in milliseconds.
pub const GOSSIP_STALL_MS: u64 = 500;
/// A newer layout is asked for at most this often, in milliseconds.
pub const GOSSIP_PULL_MS: u64 = 1_000;
/// Longest gossip message, in bytes, without the frame around it.
pub const GOSSIP_BYTES: usize = 8 * 1024;
/// Most members whose stale heartbeats an entry reports.
pub const GOSSIP_SUSPECTS: usize = 32;
/// Most numbers that an entry has about the load.
pub const GOSSIP_LOADS: usize = 8;
/// Shortest time between two changes of the load in an entry, in milliseconds.
pub const GOSSIP_LOAD_MS: u64 = 5_000;
/// Highest heartbeat. A counter above it is forged.
pub const HEARTBEATS: u64 = 1 << 48;
/// Most records of layouts in one message.
pub const RECORDS: usize = 256;
/// Most bytes of them, unless a single record is larger.
pub const RECORDS_BYTES: usize = 4 << 20;
/// When a change can go on, a member proposes its next step within this time, in milliseconds.
pub const ADVANCE_MS: u64 = 200;
/// A proposal for the next layout that is not decided is tried again after this long or up to twice as long, in
/// milliseconds.
pub const BALLOT_TRY_MS: u64 = 1_000;
/// A record that was accepted but not decided is proposed again by a voter after this long or up to twice as long, in
/// milliseconds. Its proposer may have stopped.
pub const BALLOT_FINISH_MS: u64 = 5_000;
/// Time in which the smoothed load of a server follows a change by half, in milliseconds.
pub const SCALE_SMOOTH_MS: u64 = 20_000;
/// The same for the trend of the load.
pub const SCALE_TREND_MS: u64 = 30_000;
/// The load is expected for this long ahead, in milliseconds: about what a new server needs to start and to copy.
pub const SCALE_LEAD_MS: u64 = 60_000;
/// The expected load is at most this much of the present one, in permille.
pub const SCALE_EXPECT_PERMILLE: u32 = 1_250;
/// A process says nothing of its load before this, in milliseconds.
pub const SCALE_FIRST_MS: u64 = 20_000;
/// After a change the load needs this long to show it, in milliseconds.
pub const SCALE_SETTLE_MS: u64 = 60_000;
/// So many servers are added that the expected load falls to this much of the target, in permille.
pub const SCALE_AIM_PERMILLE: u32 = 900;
/// A server is removed if the load of the others stays below this much of the target, in permille. A policy may have a lower
/// value, down to [`SCALE_SPARE_LEAST_PERMILLE`].
pub const SCALE_SPARE_PERMILLE: u32 = 700;
/// See [`SCALE_SPARE_PERMILLE`].
pub const SCALE_SPARE_LEAST_PERMILLE: u32 = 100;
/// Most servers that are added by one decision.
pub const SCALE_AT_ONCE: u16 = 32;
/// After a change, servers are added after the cool-down divided by this.
pub const SCALE_GROW_PART: u64 = 5;
/// If the cluster grows within this many cool-downs after it has shrunk, ...
pub const SCALE_SOON: u64 = 12;
/// ... it waits this many times as long before it shrinks again, ...
pub const SCALE_LONGER: u64 = 4;
/// ... but at most this many cool-downs.
pub const SCALE_LONGEST: u64 = 64;
/// A decision must stand for this long before a server acts, in milliseconds.
pub const SCALE_SURE_MS: u64 = 15_000;
/// If nobody acts, the next server does after this, in milliseconds.
pub const SCALE_TURN_MS: u64 = 30_000;
/// Servers that may carry out decisions: those with the lowest numbers.
pub const SCALE_ACTORS: usize = 4;
/// A change of the layout that was proposed begins within this time, or has failed, in milliseconds.
pub const SCALE_PROPOSE_MS: u64 = 30_000;
/// A server that was started and is not needed any more is given back after this, in milliseconds.
pub const SCALE_KEEP_MS: u64 = 60_000;
/// A server of an order that has failed is expected for this long, in milliseconds ...
pub const SCALE_LATE_MS: u64 = 3_600_000;
/// ... and if it is not needed, it is given back after it has waited for this long.
pub const SCALE_LATE_KEEP_MS: u64 = 300_000;
/// The provider may stop a server this long after it has left, in milliseconds. The server ends by itself before.
pub const SCALE_LEAVE_MS: u64 = 10_000;
/// After a failure the next attempt waits this long, in milliseconds, and twice as long after each further one ...
pub const SCALE_AGAIN_MS: u64 = 60_000;
/// ... at most this many times.
pub const SCALE_AGAIN_DOUBLINGS: u32 = 6;
/// The provider is asked this often to stop a server.
pub const SCALE_STOPS: u32 = 5;
/// Most servers that are started and not yet members, and most that the provider has yet to stop.
pub const SCALE_HELD: usize = 64;
/// Most operations in a second that a server reports.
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
const _: () = assert!(RECORD_BYTES > VALUE_BYTES + KEY_BYTES + TOKEN_BYTES);
const _: () = assert!(PING_MS * 3 < SILENT_MS && PING_MS + SLOW_MS < SILENT_MS);
const _: () = assert!(LIST_BYTES >= 16 * KEY_BYTES && LISTS + LIST_READS * LISTS <= OPERATIONS);
const _: () = assert!(
    UNANSWERED_BYTES / DELIVERY_TICK_BYTES * DELIVERY_TICKS as usize * 10 < DELIVERY_TIMEOUT_MS as usize
);
const _: () = assert!(
    EXCHANGE_DEBT_BYTES / EXCHANGE_TICK_BYTES * EXCHANGE_HINTED_TICKS as usize * 10
        < EXCHANGE_TIMEOUT_MS as usize
);
const _: () =
    assert!(EXCHANGE_WINDOW * 4 <= EXCHANGE_FAR_WINDOW && EXCHANGE_FAR_DEBT_BYTES < EXCHANGE_DEBT_BYTES);
const _: () = assert!(SLOTS as u64 / COLLECT_LOOKS as u64 * 10 + ROUND_REST_MS < ROUND_TURN_MS);
const _: () = assert!(ROUND_FETCH_MS < ROUND_TIMEOUT_MS && ROUND_TIMEOUT_MS < ROUND_SILENCE_MS);
const _: () = assert!(ROUND_MARGIN_MS > 2 * CLOCK_SKEW_MS && ROUND_MARGIN_MS <= HLC_RESERVE_MS);
const _: () = assert!(DEFAULT_TIMEOUT_MS <= MAX_TIMEOUT_MS && SILENT_MS < DEFAULT_TIMEOUT_MS);
const _: () = assert!(HEDGE_MS < UNPASSED_MS && UNPASSED_BYTES > VALUE_BYTES + KEY_BYTES);
const _: () = assert!(HEDGE_MS * 4 < DEFAULT_TIMEOUT_MS && DEFAULT_TIMEOUT_MS < 2_000);
const _: () = assert!(TREE_DEPTH_LEAST < TREE_DEPTH && TREE_MERGE_KEYS * 2 < TREE_SPLIT_KEYS);
const _: () = assert!(GOSSIP_INTERVALS * GOSSIP_INTERVAL_MS < DOWN_AFTER_MS && SILENT_MS < DOWN_AFTER_MS);
const _: () = assert!(GOSSIP_STALL_MS * 2 < DOWN_AFTER_MS);
const _: () = assert!(BALLOT_FINISH_MS > 2 * BALLOT_TRY_MS, "a proposer gets time to try again itself");
const _: () = assert!(
    SCALE_AIM_PERMILLE * 1_000 / SCALE_EXPECT_PERMILLE > SCALE_SPARE_PERMILLE,
    "servers that were added for nothing more than a trend are not removed at once"
);
const _: () = assert!(SCALE_HELD >= SCALE_AT_ONCE as usize && SCALE_TURN_MS > 2 * GOSSIP_LOAD_MS);
const _: () = assert!(SCALE_SETTLE_MS >= 3 * SCALE_SMOOTH_MS && SCALE_COOL_DOWN_LEAST_MS >= SCALE_SETTLE_MS);
const _: () = assert!(RETRIES <= RETRIES_IN_USE / 2 && RETRY_SINGLE_MS < RETRY_MS);
const _: () = assert!(HLC_RESERVE_MS > 4 * CLOCK_SKEW_MS);
const _: () = assert!(CLOCK_SETTLE_MS > 2 * PING_MS && CLOCK_PATIENCE_MS > CLOCK_SETTLE_MS);
const _: () = assert!(CLOCK_MEMORY_MS > CLOCK_TRIP_MS + PING_MS);
const _: () = assert!(MEMBERS * 4 <= TOTAL_WEIGHT as usize && MEMBERS <= u16::MAX as usize);
const _: () = assert!(TOTAL_WEIGHT as u64 * VIRTUAL_NODES as u64 <= 1 << 22, "the ring stays small");
