//! All limits of this crate, with the relations that must hold between them.

use clockwise_commands::limits::ChangeLimits;
use clockwise_core::limits::UNRESPONSIVE_MS;
use clockwise_wire::limits::REPLY_ELEMENTS;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;

/// Most CPU time that the scripts of one read-modify-write may take, in milliseconds. Other requests of the shard wait
/// meanwhile. The checks of the budget make Lua several times slower than in Redis.
pub(crate) const TIME_MS: u64 = 400;
/// So many milliseconds of their commands do not count.
pub(crate) const COMMAND_TIME_MS: u64 = 1_500;
/// Each further key that a script uses earns it so many microseconds, ...
pub(crate) const KEY_TIME_US: u64 = 10;
/// ... up to so many milliseconds for one read-modify-write.
pub(crate) const KEYS_TIME_MS: u64 = 2_000;
/// So many microseconds of each script count like a command, so that a transaction can have many short scripts.
pub(crate) const START_TIME_US: u64 = 100;
/// Scripts that need more milliseconds than this for themselves, their commands or their keys make their read-modify-write a large change.
/// The shard is silent meanwhile, and its peers must not take that for a failure.
pub(crate) const SHORT_TIME_MS: u64 = 50;
/// If earlier scripts leave one less than this many milliseconds, and that is not enough, their transaction is divided.
pub(crate) const LEAST_TIME_MS: u64 = 200;
/// Replaces `TIME_MS` after a script has run out of time in the same step of the shard.
pub(crate) const LATE_TIME_MS: u64 = 5;
/// Most memory that the interpreter of a thread may use, in bytes.
pub(crate) const MEMORY_BYTES: usize = 128 * MIB;
/// Longest string that a library function builds, and longest arguments of one call together, in bytes.
pub(crate) const STRING_BYTES: usize = ChangeLimits::LARGE.script_bytes;
/// Most values in the answer of a script, all levels together.
pub(crate) const ANSWER_VALUES: usize = REPLY_ELEMENTS / 4;
/// Longest text of an error, in characters.
pub(crate) const ERROR_CHARS: usize = 1_000;
/// Longest message of `redis.log`, in characters.
pub(crate) const LOG_CHARS: usize = 1_000;
/// Most messages that the scripts of one read-modify-write may log.
pub(crate) const LOG_LINES: usize = 100;
/// Deepest nesting of JSON, as in Redis.
pub(crate) const JSON_DEPTH: i32 = 1_000;
/// Longest JSON text, in bytes. A table may be referenced many times, so the text can be far larger than the script's memory.
pub(crate) const JSON_BYTES: usize = STRING_BYTES;
/// `cmsgpack.pack` writes tables inside this many tables as nil, as in Redis.
pub(crate) const MSGPACK_PACK_DEPTH: usize = 16;
/// Deepest nesting that `cmsgpack.unpack` reads.
pub(crate) const MSGPACK_UNPACK_DEPTH: usize = 1_000;
/// Most arguments of `cmsgpack.pack`, and most results of one `unpack` of `cmsgpack` or `struct`. Each may need one of the
/// interpreter's 8,000 handles, and each level of nesting two.
pub(crate) const PACKED_VALUES: usize = 4_000;
/// Most captures of a pattern.
pub(crate) const PATTERN_CAPTURES: usize = 32;
/// Deepest nesting of a search for a pattern.
pub(crate) const PATTERN_DEPTH: usize = 200;
/// Bytes that a search compares between two checks of the clock.
pub(crate) const PATTERN_STEPS: usize = 10_000;

/// Instructions between two checks of the clock, by the size of the script's largest object in bytes. Above the last
/// size, the clock is read at every instruction.
///
/// One instruction may read a whole object: a comparison of strings takes up to 10 ns for each byte. Five instructions can
/// make a string four times as long. With these numbers, the instructions between two checks read at most about 24 MiB.
pub(crate) const SAMPLE_EVERY: [(usize, u32); 5] =
    [(2 * KIB, 32), (192 * KIB, 16), (2 * MIB, 8), (5 * MIB, 4), (10 * MIB, 2)];
/// A loop in a C function of Lua cannot be stopped. It may run if its steps times the size of the largest object are at
/// most this, in bytes.
pub(crate) const UNWATCHED_BYTES: usize = 32 * MIB;

/// Most compiled scripts that a thread keeps, ...
pub(crate) const COMPILED: usize = 500;
/// ... and how long their sources may be together, in bytes.
pub(crate) const COMPILED_BYTES: usize = MIB;
/// Garbage is collected after a run that leaves more than this behind, in bytes, ...
pub(crate) const LEFT_BYTES: usize = 4 * MIB;
/// ... or had a larger object than this. Lua interns strings, so the next script could get a long one without allocating it.
pub(crate) const LEFT_OBJECT_BYTES: usize = 512 * KIB;
/// An interpreter that holds more than this after a collection is replaced, in bytes.
pub(crate) const KEPT_BYTES: usize = 8 * MIB;

const _: () = assert!(3 * SHORT_TIME_MS < UNRESPONSIVE_MS.0);
const _: () = assert!(STRING_BYTES < MEMORY_BYTES && KEPT_BYTES + LEFT_BYTES < MEMORY_BYTES / 2);
/// A script that makes a longer string, or grows a table by more bytes, runs on a worker thread, where each key costs two
/// switches of threads. Below this, an array has 65,536 elements, and a table that grows has 16,384 keys that might collide.
pub(crate) const INLINE_OBJECT_BYTES: usize = 600 * KIB;
/// An array that is made at once counts with this many bytes for each element, like one that has doubled its size.
pub(crate) const ELEMENT_BYTES: usize = 8;
/// A worker is abandoned when its script has exceeded its budget by this many milliseconds of CPU time, ...
pub(crate) const WORKER_GRACE_MS: u64 = 150;
/// ... which is checked this often, in milliseconds.
pub(crate) const WORKER_POLL_MS: u64 = 20;
/// While this many abandoned workers of a shard still run, the shard's scripts with large objects fail.
pub(crate) const ABANDONED_WORKERS: usize = 2;

/// How long after its start a script on a worker still gets keys, in milliseconds of wall time.
pub(crate) const WORKER_LOOKUP_MS: u64 = 2 * (TIME_MS + COMMAND_TIME_MS);
/// Lua values from at most so many bytes are made without a check of the memory limit.
pub(crate) const UNPROTECTED_BYTES: usize = 2 * KIB;
