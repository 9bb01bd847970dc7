//! All limits of this crate, with the relations that must hold between them.

use clockwise_core::limits::{BATCH_BYTES, BATCH_KEYS, SMALL_CHANGE_BYTES};
use clockwise_core::{Knob, knob, limits::VALUE_BYTES};
use clockwise_wire::limits::{CHANGE_BYTES, REPLY_ELEMENTS};

/// The limits of one atomic change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChangeLimits {
    /// Bytes of its request, and of its reply.
    pub change_bytes: usize,
    /// Keys and pages of its batch.
    pub batch_keys: usize,
    /// Commands of a transaction, with the comparisons of `WATCH`. Also the messages of a script.
    pub commands: usize,
    /// Bytes of strings that the commands write, and items that they pass. Limits the time that the change takes.
    pub work: usize,
    /// Bytes of a script with its arguments, and of the strings in its answer.
    pub script_bytes: usize,
    /// Bytes of the messages of a script.
    pub published_bytes: usize,
    /// Bytes of the pages that the commands read.
    pub(crate) read_bytes: usize,
    /// Bytes of the keys and pages that they write.
    pub(crate) written_bytes: usize,
    /// Neighbouring items that one command copies from pages, ...
    pub(crate) slice_items: usize,
    /// ... and the bytes of the pages that hold them.
    pub(crate) slice_bytes: usize,
    /// Items that one command finds, picks or changes one by one in pages.
    pub(crate) named_items: usize,
    /// Portions of [`PORTION_WORK`] beyond the first. More makes the client's server run the steps.
    pub(crate) pauses: usize,
}

impl ChangeLimits {
    /// The limits of a read that can take a snapshot instead, and so need not hold up the slot's proposer.
    pub const SMALL: ChangeLimits = ChangeLimits {
        change_bytes: SMALL_CHANGE_BYTES,
        batch_keys: 1_024,
        commands: 10_000,
        work: 16 << 20,
        script_bytes: 2 << 20,
        published_bytes: 5 << 18,
        read_bytes: 24 << 20,
        written_bytes: 4 << 20,
        slice_items: 65_536,
        slice_bytes: 4 << 20,
        named_items: 8_192,
        pauses: 10,
    };

    /// The limits of every other change.
    pub const LARGE: ChangeLimits = ChangeLimits {
        change_bytes: CHANGE_BYTES,
        batch_keys: BATCH_KEYS,
        commands: CHANGES,
        work: 384 << 20,
        script_bytes: 40 << 20,
        published_bytes: 16 << 20,
        read_bytes: USED_BYTES,
        written_bytes: USED_BYTES,
        slice_items: 262_144,
        slice_bytes: CHANGE_BYTES,
        named_items: 262_144,
        pauses: 128,
    };

    /// The limits of a change.
    #[inline]
    pub fn get() -> &'static ChangeLimits {
        #[cfg(test)]
        if ARE_SMALL.get() {
            return &ChangeLimits::SMALL;
        }
        &ChangeLimits::LARGE
    }

    /// The longest change that a result can repeat, with the error that follows it.
    pub(crate) fn echo_bytes(&self) -> usize {
        self.change_bytes - 4 * ENCODING_BYTES
    }
}

#[cfg(test)]
std::thread_local! {
    /// Gives all changes the small limits, which a test exceeds quickly.
    pub(crate) static ARE_SMALL: core::cell::Cell<bool> = const { core::cell::Cell::new(false) };
}

// The client's server parses a result, in which an item may be an array of two strings.
const _: () = assert!(3 * ChangeLimits::LARGE.slice_items < REPLY_ELEMENTS);

/// The most bytes of keys and pages that a change reads, and that it writes. The rest of a batch is for the other parts of their
/// records: a change can be divided only if it reaches its own limit first.
pub(crate) const USED_BYTES: usize = BATCH_BYTES / 8 * 7;
/// The most commands in a change, and the most steps of one `BITFIELD`.
pub const CHANGES: usize = 200_000;
/// So many bytes of pages that a command passes or changes count as one unit of [work](ChangeLimits::work).
pub(crate) const PAGE_BYTES_PER_WORK: usize = 8;
/// The same for the bits that `BITCOUNT` and `BITPOS` pass.
pub(crate) const SCANNED_BITS_PER_WORK: usize = 16;
/// A command on a collection counts against [`ChangeLimits::work`] with one byte for each item, and one for this many bytes that it copies.
pub(crate) const COPIED_BYTES_PER_WORK: usize = 32;
/// The largest collection that is held in memory as a whole, in bytes of its packed form.
pub const WHOLE_BYTES: usize = 256 * 1024 * 1024;
/// The longest string in a namespace. One that is too long for a value is kept in pages.
pub const LONG_STRING_BYTES: usize = 64 * 1024 * 1024;
/// Each item in those pages stands for so many bytes. This is a part of the stored form.
pub(crate) const SEGMENT_BYTES: usize = 4096;
/// The longest element, member with its score, or field with its value. The rest of a stored value is for the head of a page.
pub const ITEM_BYTES: usize = VALUE_BYTES - 32;
/// The client's server fetches the pages for a read of more pages than this, if it names more items than this, ...
pub(crate) const SCATTERED_READS: Knob = knob!(SCATTERED_READS, 512, 1..=4);
/// ... or picks more than this. Random picks need all pages there.
pub(crate) const SCATTERED_PICKS: Knob = knob!(SCATTERED_PICKS, 1_024, 1..=4);
/// A read that fits into one change never becomes a whole read of more bytes than this.
pub(crate) const OPTIONAL_WHOLE_BYTES: Knob = knob!(OPTIONAL_WHOLE_BYTES, 64 * 1024 * 1024, 1..=4_096);
/// A removal of most items from pages builds a new collection if about this many bytes or fewer stay.
pub(crate) const REBUILT_BYTES: Knob = knob!(REBUILT_BYTES, 256 * 1024, 64..=1_024);
/// The largest collection that is stored as one value, or decoded while other clients wait, in bytes.
pub const UNPAGED_BYTES: usize = 1024 * 1024;
/// The longest `PUBSUB NUMSUB`, in bytes.
pub(crate) const NUMSUB_BYTES: usize = 1024 * 1024;
/// The longest pattern over channels, in bytes.
pub const CHANNEL_PATTERN_BYTES: usize = 1_024;
/// Upper limit for the encoding of one change or result without its strings, in bytes.
pub(crate) const ENCODING_BYTES: usize = 64;
/// The maximum product of the lengths of the two values of `LCS`. That much work takes a few milliseconds.
pub(crate) const LCS_CELLS: usize = 4 * 1024 * 1024;
/// The maximum size of a reply that repeats items of a collection, as that of `HMGET` and `SRANDMEMBER` may.
pub(crate) const ITEMS_REPLY_BYTES: usize = CHANGE_BYTES;
/// The maximum number of keys that the patterns of one `SORT` name. Each is a read of its own.
pub(crate) const SORT_READS: usize = 131_072;
/// A command on several collections combines the sources that it has read once they have this many bytes.
pub(crate) const HELD_SOURCE_BYTES: Knob = knob!(HELD_SOURCE_BYTES, 8 * 1024 * 1024, 1..=256);
/// The work that such a command does before it lets other clients run, in comparisons of members: about 2 milliseconds.
pub(crate) const PORTION_WORK: Knob = knob!(PORTION_WORK, 160_000, 16..=256);
/// The maximum number of members in a union. Each takes about 128 bytes while the union is made.
pub(crate) const UNION_MEMBERS: usize = 1_500_000;
/// The maximum length of these members together, in bytes.
pub(crate) const UNION_BYTES: usize = 64 * 1024 * 1024;
/// Inside a change, a command with steps cannot pause. Each byte that it reads counts this many times against [`ChangeLimits::work`].
pub(crate) const SCRIPT_STEP_WORK: usize = 4;

const _: () = assert!(CHANGE_BYTES > VALUE_BYTES + ENCODING_BYTES * CHANGES && BATCH_KEYS < CHANGES);

/// The most keys of one pop. Each step of a blocked client visits the queues of all its keys.
pub const POP_KEYS: usize = 1_024;
/// The longest name of a consumer group or a consumer, in bytes.
pub(crate) const STREAM_NAME_BYTES: usize = 4 * 1024;
/// A reply that a client continues with its next command, as that of `XREADGROUP`, ends with the entry that reaches this much memory.
pub(crate) const STREAM_REPLY_BYTES: Knob = knob!(STREAM_REPLY_BYTES, 16 * 1024 * 1024, 1..=1_024);

/// The answer to a reader of a whole collection ends with the page that reaches this many bytes. Pages that have changed since the
/// last answer take up to three quarters of it.
pub(crate) const FETCH_BYTES: Knob = knob!(FETCH_BYTES, 2 * 1024 * 1024, 4_096..=16_384);
/// A reader gives up after this many times the requests that a collection without changes needs, ...
pub(crate) const FETCH_ROUNDS: usize = 8;
/// ... and this many more.
pub(crate) const SPARE_FETCHES: usize = 32;
/// How often a command reads a key again whose collection was replaced during the read.
pub(crate) const REPLACED_READS: usize = 16;
/// How often a read below a majority gets pages that do not fit their root, before it asks the proposer.
pub(crate) const COPY_ATTEMPTS: usize = 8;
/// A change that stores a part of a new collection ends with the page that reaches this many bytes, ...
pub(crate) const LOAD_BYTES: Knob = knob!(LOAD_BYTES, 2 * 1024 * 1024, 1..=4_096);
/// ... or this many pages.
pub(crate) const LOAD_PAGES: Knob = knob!(LOAD_PAGES, 512, 1..=4);
/// Backups, exports and imports move a collection with more bytes than this in parts, so that no server holds all of it.
pub const UNDIVIDED_BYTES: usize = 8 * 1024 * 1024;
// They move exactly the strings in pages in this way too.
const _: () = assert!(UNDIVIDED_BYTES == clockwise_core::limits::STRING_BYTES);
/// The size of such a part in `CW.LOAD`.
pub const LOAD_PART_BYTES: usize = 512 * 1024;
/// The pages of a new collection are given up if no further part arrives for this many milliseconds.
pub(crate) const LOAD_EXPIRY_MS: u64 = 60_000;
/// One step of `LPOS`, `LREM` or `LINSERT` searches about this many bytes, ...
pub(crate) const SEARCH_BYTES: Knob = knob!(SEARCH_BYTES, 1024 * 1024, 2_048..=8_192);
/// ... and up to this many while other clients write more than that between two steps.
pub(crate) const MOST_SEARCH_BYTES: Knob = knob!(MOST_SEARCH_BYTES, 8 * SEARCH_BYTES.real, 8_192..=16_384);
/// A search gives up after this many steps that have not brought it closer to its end.
pub(crate) const STALLED_SEARCHES: usize = 64;
/// The most ranges that a search remembers as not searched. The last one covers all further ones.
pub(crate) const UNSEARCHED_RANGES: Knob = knob!(UNSEARCHED_RANGES, 1_024, 2..=4);
/// The most leaves with matches that a search remembers.
pub(crate) const MATCHED_PAGES: Knob = knob!(MATCHED_PAGES, 16_384, 1..=4);
/// Steps whose values have more bytes than this take too long for a thread that serves other clients.
pub(crate) const SHARD_VALUE_BYTES: usize = 128 * 1024;

// The last page may be as long as a value.
const _: () =
    assert!(FETCH_BYTES.real + VALUE_BYTES < CHANGE_BYTES && LOAD_BYTES.real + VALUE_BYTES < CHANGE_BYTES);

/// Requests in flight for one command over many keys.
pub const RUN_WINDOW: Knob = knob!(RUN_WINDOW, 256, 1..=4);
/// The same for the reads of watched keys, whose values may be large.
pub(crate) const WATCH_WINDOW: Knob = knob!(WATCH_WINDOW, 16, 1..=2);
/// Most keys that one `SCAN` examines, whatever its `COUNT` is, ...
pub const SCAN_KEYS: Knob<u64> = knob!(SCAN_KEYS, 100_000, 1..=8);
/// ... and bytes of keys after which it ends.
pub const SCAN_BYTES: Knob = knob!(SCAN_BYTES, 1024 * 1024, 1..=64);
/// Most key scans on a server that list several cells concurrently. Further scans list one cell after another.
pub const PREFETCHING_SCANS: usize = 8;
/// An `MGET` of one slot with more bytes than this first learns their number, so that its server can reserve the memory.
pub(crate) const UNRESERVED_BYTES: Knob = knob!(UNRESERVED_BYTES, 512 * 1024, 1..=256);
/// Reply bytes of one command with many keys.
pub const GATHER_BYTES: usize = 48 * 1024 * 1024;
/// A write that has waited this long for admission is refused, in milliseconds, unless the client has set a deadline.
/// Common clients wait no longer.
pub const SLOWED_MS: u64 = 10_000;

/// The most pipelined commands that share a round, ...
pub(crate) const ROUND_COMMANDS: Knob = knob!(ROUND_COMMANDS, 1_000, 2..=4);
/// ... and the most arguments of each.
pub(crate) const ROUND_COMMAND_ARGUMENTS: Knob = knob!(ROUND_COMMAND_ARGUMENTS, 256, 2..=4);
/// A round hands over its results when they have this many bytes, ...
pub(crate) const ROUND_RESULT_BYTES: Knob = knob!(ROUND_RESULT_BYTES, 1024 * 1024, 1..=64);
/// ... and a change of its reads ends with the result that exceeds this many.
pub(crate) const ROUND_READ_BYTES: Knob = knob!(ROUND_READ_BYTES, 4 * 1024 * 1024, 1..=64);

/// A transaction or script with more commands runs as a large change, even if it uses few keys.
pub(crate) const LONG_RUN_COMMANDS: Knob = knob!(LONG_RUN_COMMANDS, 10_000, 2..=4);

/// A `SCAN` inside a change examines at least so many keys, because each page is a request of the client's server.
pub(crate) const LISTING_PAGE_KEYS: u64 = 1_000;
/// How often a change is sent again with further listings.
pub(crate) const LISTING_RUNS: u32 = 256;
/// So many bytes of a source do not count as memory of each command that names it.
pub(crate) const CACHED_SOURCE_BYTES: usize = 64 * 1024;
/// A command of a namespace waits so long for a majority before it is refused, in milliseconds.
pub(crate) const FAILOVER_MS: u64 = 2_000;
/// In a round, a script counts as so many commands. Short rounds let the client work while the next scripts run.
pub(crate) const SCRIPT_COMMANDS: usize = 40;

/// The most bytes of locks, with the pages that they replace, that a transaction across slots holds in one slot. One batch reads them,
/// and writes as much again.
pub(crate) const LOCKED_BYTES: usize = USED_BYTES / 2;
/// The most bytes of the keys that such a transaction locks. Its record lists them.
pub(crate) const LOCKED_NAME_BYTES: usize = 16 * 1024 * 1024;
/// The owners of a pending record leave it to a live coordinator for so many milliseconds, ...
pub(crate) const ATTEMPT_PATIENCE_MS: u32 = 2_500;
/// ... and for one more for so many prepares.
pub(crate) const SLOTS_PER_PATIENCE_MS: usize = 2;
/// A transaction is retried so often even if its attempts take long, unless the client has set a deadline.
pub(crate) const LEAST_ATTEMPTS: u16 = 3;
/// The most commands of a transaction that joins a group, ...
pub(crate) const GROUPED_COMMANDS: Knob = knob!(GROUPED_COMMANDS, 64, 2..=4);
/// ... and their bytes.
pub(crate) const GROUPED_BYTES: Knob = knob!(GROUPED_BYTES, 64 * 1024, 16..=256);
