//! The limits and timeouts of batches.

use crate::{Knob, knob};

/// Most keys that a batch reads or writes.
pub const BATCH_KEYS: usize = 196_608;
/// Most bytes of keys and values that one change may put into a batch, and most bytes of records that it may read.
pub const BATCH_BYTES: usize = 128 * 1024 * 1024;
/// A change is *large* if it uses more keys than this (rule R58), ...
pub const SMALL_BATCH_KEYS: usize = 1_024;
/// ... or writes more bytes, with seals and retry tokens, ...
pub const SMALL_BATCH_BYTES: usize = 6 * 1024 * 1024;
/// ... or reads and answers more bytes, ...
pub const SMALL_RUN_BYTES: usize = 12 * 1024 * 1024;
/// ... or has run more often than this without having all its records.
pub const SMALL_RUN_LOADS: Knob<u8> = knob!(SMALL_RUN_LOADS, 64, 1..=4);
/// How far the deadlines in the slot of a large change are extended at a time, in milliseconds.
pub const LARGE_EXTENSION_MS: u64 = 10_000;
/// A request that has waited this long without being proposed gets no further extension, in milliseconds.
pub const LARGE_WAIT_MS: u64 = 30_000;
/// A shorter timeout is never extended, in milliseconds: its client prefers an error to a wait.
pub const EXTENDED_TIMEOUT_MS: u64 = 500;
/// The reservation of a slot ends after this, in milliseconds. Its proposer renews it five times as often.
pub const RESERVATION_MS: u64 = 5_000;
/// A large change is refused after so many failed checks. Each try holds up the shard.
pub const LARGE_TRIES: u8 = 12;
/// Most bytes of the large batches of other proposers that a shard holds, or has queued.
pub const LARGE_HELD_BYTES: usize = 2 * BATCH_BYTES;
/// After a majority has accepted a large batch, the other owners are awaited for at most this long, in milliseconds.
pub const LARGE_PATIENCE_MS: u64 = 2_000;
/// No further change joins a batch whose changes have written, or read and answered, so many bytes. It bounds the time of one step.
pub const BATCH_RUN_BYTES: Knob = knob!(BATCH_RUN_BYTES, 4 * 1024 * 1024, 1..=1_024);
/// The same for the time that the changes of a namespace have taken, in microseconds (rule R63).
pub const BATCH_RUN_US: u64 = 10_000;
/// After a run of at least the first time, its slot pauses for as long as the run took, up to the second time. In milliseconds.
pub const BATCH_PAUSE_MS: (u64, u64) = (50, 100);
/// After this time without enough answers, the proposer of a batch repeats the request of a round, in milliseconds. The time doubles with
/// each of the first three repetitions or failures.
pub const BATCH_ROUND_MS: u64 = 400;
/// How often that request is repeated if no client waits for a proposal.
pub const BATCH_REPEATS: u8 = 2;
/// Waits for the work of other owners grow by this for each key of a small batch, in milliseconds, ...
pub const BATCH_KEY_MS: u64 = 3;
/// ... and by a millisecond for so many further keys.
pub const LARGE_KEYS_PER_MS: u64 = 16;
/// So many bytes of a batch take about as long as one key.
pub const BATCH_KEY_BYTES: usize = 4_096;
/// How often a batch runs again without a back-off, when records differ or its ballot is preempted.
pub const BATCH_QUICK_TRIES: u8 = 3;
/// How many failed rounds end a commit for which no client waits. After that the owners settle the batch.
pub const BATCH_COMMIT_TRIES: u8 = 3;
/// How many failed rounds end an attempt to settle a proposal for which no client waits.
pub const BATCH_SETTLE_TRIES: u8 = 3;
/// Most bytes of requests about batches that wait for a shard's disk. A single request may be longer.
pub const BATCH_INBOX_BYTES: Knob = knob!(BATCH_INBOX_BYTES, 64 * 1024 * 1024, 131_072..=262_144);
/// Most released batches that a proposer keeps for owners that have not acknowledged the commit.
pub const RELEASED_BATCHES: Knob = knob!(RELEASED_BATCHES, 32, 1..=2);
/// A chain keeps a further batch for the vote of a far owner, if all rounds with batches of that size would fit into so many bytes.
pub const LATE_VOTE_BYTES: Knob = knob!(LATE_VOTE_BYTES, 4 * 1024 * 1024, 1..=1_024);
/// A batch that is committed so long after its proposal may use the disk space for catching up, in milliseconds.
pub const LATE_COMMIT_MS: u64 = 5_000;
/// How long after a slow run nothing runs during the votes, in milliseconds (rule R86).
pub const EARLY_RUN_PAUSE_MS: u64 = 60_000;
/// How many decided batches a shard remembers for proposers in doubt.
pub const REMEMBERED_BATCHES: Knob = knob!(REMEMBERED_BATCHES, 16_384, 2..=32);
/// Most bytes of records that a shard keeps for batches after the disk has returned them. Those of one small batch must fit.
pub const LOADED_BYTES: Knob = knob!(LOADED_BYTES, 64 * 1024 * 1024, 131_072..=262_144);
/// A batch holds about so many bytes of values that it does not need. Further ones are replaced by placeholders (rule R89).
pub const UNNEEDED_BYTES: Knob = knob!(UNNEEDED_BYTES, 8 * 1024 * 1024, 1..=512);
/// Most records of one slot that the disk reads for batches at a time.
pub const BATCH_LOADS: Knob = knob!(BATCH_LOADS, 4_096, 1..=4);
/// How long a loaded record is kept without use, and how long a request about a batch waits for records, in milliseconds.
pub const LOADED_MS: u64 = 2_000;
/// Most records in one report. Each may need two lookups at the proposer.
pub const REPORTED_RECORDS: Knob = knob!(REPORTED_RECORDS, 16_384, 1..=4);
/// How long a chain waits for its next batch before it ends with an ordinary commit, in milliseconds.
pub const CHAIN_LINGER_MS: u64 = 10;
/// After a slot check has failed, one without reads is sent this often, plus a round trip. In milliseconds.
pub const SLOT_PROBE_MS: u64 = 10;
/// Owners compare a slot before all others when slot checks have found different roots for this long, in milliseconds.
pub const ROOTS_DIFFER_MS: u64 = 1_000;
/// Most checks of reads that a slot has in flight beside its queue. Further reads wait, and share the next check.
pub const PARALLEL_READS: Knob = knob!(PARALLEL_READS, 4, 1..=2);
