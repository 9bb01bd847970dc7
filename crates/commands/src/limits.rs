//! All limits of this crate, with the relations that must hold between them.

use clockwise_core::limits::VALUE_BYTES;
use clockwise_wire::limits::CHANGE_BYTES;

/// The maximum number of commands in a transaction that is one change, and of steps in one `BITFIELD`.
pub const CHANGES: usize = 10_000;
/// The maximum number of bytes that the commands of a transaction or a script write in total.
pub const DRAFT_BYTES: usize = 16 * 1024 * 1024;
/// A command on a collection counts against [`DRAFT_BYTES`] with one byte for each item, and one for this many bytes that it copies.
pub(crate) const COPIED_BYTES_PER_WORK: usize = 32;
/// The maximum number of `BITCOUNT`s and `BITPOS`s in one change. Each may read a whole value, which blocks the proposer.
pub(crate) const SCANS: usize = 16;
/// The largest collection that is held in memory as a whole, in bytes of its packed form.
pub const WHOLE_BYTES: usize = 256 * 1024 * 1024;
/// The longest element, member with its score, or field with its value. The rest of a stored value is for the head of a page.
pub const ITEM_BYTES: usize = VALUE_BYTES - 32;
/// The most neighbouring items that one command copies from pages, ...
pub const SLICE_ITEMS: usize = 65_536;
/// ... and the most bytes of the pages that hold them.
pub const SLICE_BYTES: usize = 4 * 1024 * 1024;
/// The most items that one command finds, picks or changes one by one in pages.
pub const NAMED_ITEMS: usize = 8_192;
/// The same for a write that can run in pieces instead, ...
pub(crate) const SCATTERED_ITEMS: usize = 1_024;
/// ... on a tree with more than this many pages. To change so many items would take most keys of a batch.
pub(crate) const SCATTERED_PAGES: usize = 2_048;
/// The same two limits for a piece, which need not be as large as possible. The pages are those of all trees.
pub(crate) const SCATTERED_PIECE_ITEMS: usize = 384;
pub(crate) const SCATTERED_PIECE_PAGES: usize = 768;
/// The most items that a write which can run in pieces sorts into a new tree. A member of a sorted set counts twice.
pub(crate) const SORTED_ITEMS: usize = 16_384;
/// The client's server fetches the pages for a read of more pages than this, if it names more items than this, ...
pub(crate) const SCATTERED_READS: usize = 512;
/// ... or picks more than this. Random picks need all pages there.
pub(crate) const SCATTERED_PICKS: usize = 1_024;
/// A read that fits into one change never becomes a whole read of more bytes than this.
pub(crate) const OPTIONAL_WHOLE_BYTES: usize = 64 * 1024 * 1024;
/// A removal of most items from pages builds a new collection if about this many bytes or fewer stay.
pub(crate) const REBUILT_BYTES: usize = 256 * 1024;
/// The largest collection that is stored as one value, or decoded while other clients wait, in bytes.
pub const UNPAGED_BYTES: usize = 1024 * 1024;
/// The longest published message, in bytes.
pub(crate) const MESSAGE_BYTES: usize = 1024 * 1024;
/// The longest pattern over channels, in bytes.
pub const CHANNEL_PATTERN_BYTES: usize = 1_024;
/// The most messages that one script may publish.
pub const SCRIPT_MESSAGES: usize = 10_000;
/// Upper limit for the encoding of one change or result without its strings, in bytes.
pub(crate) const ENCODING_BYTES: usize = 64;
/// The maximum product of the lengths of the two values of `LCS`. That much work takes a few milliseconds.
pub(crate) const LCS_CELLS: usize = 4 * 1024 * 1024;
/// The maximum size of a reply that repeats items of a collection, as that of `HMGET` and `SRANDMEMBER` may.
pub(crate) const ITEMS_REPLY_BYTES: usize = CHANGE_BYTES;
/// The maximum number of keys that the patterns of one `SORT` name. Each is a read of its own.
pub(crate) const SORT_READS: usize = 50_000;
/// A command on several collections combines the sources that it has read once they have this many bytes.
pub(crate) const HELD_SOURCE_BYTES: usize = 8 * 1024 * 1024;
/// The work that such a command does before it lets other clients run, in comparisons of members: about 2 milliseconds.
pub(crate) const PORTION_WORK: usize = 160_000;
/// The maximum number of members in a union. Each takes about 128 bytes while the union is made.
pub(crate) const UNION_MEMBERS: usize = 1_500_000;
/// The maximum length of these members together, in bytes.
pub(crate) const UNION_BYTES: usize = 64 * 1024 * 1024;
/// Inside a change, a command with steps cannot pause. Each byte that it reads counts this many times against [`DRAFT_BYTES`].
pub(crate) const SCRIPT_STEP_WORK: usize = 4;

/// How many portions of [`PORTION_WORK`] a change may do beyond the first. More makes the client's server run the steps.
pub(crate) const CHANGE_PAUSES: usize = 10;
/// The same for a change that is only this command.
pub(crate) const COMMAND_PAUSES: usize = 6;
/// The longest change that a result can repeat, with the error that follows it.
pub(crate) const ECHO_BYTES: usize = CHANGE_BYTES - 4 * ENCODING_BYTES;

const _: () = assert!(CHANGE_BYTES > VALUE_BYTES + ENCODING_BYTES * CHANGES);

/// The most keys of one pop. Each step of a blocked client visits the queues of all its keys.
pub const POP_KEYS: usize = 1_024;

/// The answer to a reader of a whole collection ends with the page that reaches this many bytes.
pub(crate) const FETCH_BYTES: usize = 2 * 1024 * 1024;
/// The same for the part of that answer with the pages that have changed since the last one.
pub(crate) const CHANGED_PAGE_BYTES: usize = FETCH_BYTES * 3 / 4;
/// A reader gives up after this many times the requests that a collection without changes needs, ...
pub(crate) const FETCH_ROUNDS: usize = 8;
/// ... and this many more.
pub(crate) const SPARE_FETCHES: usize = 32;
/// How often a command reads a key again whose collection was replaced during the read.
pub(crate) const REPLACED_READS: usize = 16;
/// A change that stores a part of a new collection ends with the page that reaches this many bytes, ...
pub(crate) const LOAD_BYTES: usize = 2 * 1024 * 1024;
/// ... or this many pages.
pub(crate) const LOAD_PAGES: usize = 512;
/// Backups, exports and imports move a collection with more bytes than this in parts, so that no server holds all of it.
pub const UNDIVIDED_BYTES: usize = 8 * 1024 * 1024;
/// The size of such a part in `CW.LOAD`.
pub(crate) const LOAD_PART_BYTES: usize = 512 * 1024;
/// The pages of a new collection are given up if no further part arrives for this many milliseconds.
pub(crate) const LOAD_EXPIRY_MS: u64 = 60_000;
/// The most items, or commands of a transaction, in the first piece of a write that is too large for one change, ...
pub(crate) const FIRST_PIECE_ITEMS: usize = 256;
/// ... and in any piece.
pub(crate) const PIECE_ITEMS: usize = 8_192;
/// A piece ends with the item that reaches this many bytes.
pub(crate) const PIECE_BYTES: usize = 1024 * 1024;
/// One step of `LPOS`, `LREM` or `LINSERT` searches about this many bytes, ...
pub(crate) const SEARCH_BYTES: usize = 1024 * 1024;
/// ... and up to this many while other clients write more than that between two steps.
pub(crate) const MOST_SEARCH_BYTES: usize = 8 * SEARCH_BYTES;
/// A search gives up after this many steps that have not brought it closer to its end.
pub(crate) const STALLED_SEARCHES: usize = 64;
/// The most ranges that a search remembers as not searched. The last one covers all further ones.
pub(crate) const UNSEARCHED_RANGES: usize = 1_024;
/// The most leaves with matches that a search remembers.
pub(crate) const MATCHED_PAGES: usize = 16_384;
/// Steps whose values have more bytes than this take too long for a thread that serves other clients.
pub(crate) const SHARD_VALUE_BYTES: usize = 128 * 1024;

// The last page may be as long as a value.
const _: () = assert!(FETCH_BYTES + VALUE_BYTES < CHANGE_BYTES && LOAD_BYTES + VALUE_BYTES < CHANGE_BYTES);

/// Requests in flight for one command over many keys.
pub const RUN_WINDOW: usize = 256;
/// Most keys that one `SCAN` examines, whatever its `COUNT` is, ...
pub const SCAN_KEYS: u64 = 100_000;
/// ... and bytes of keys after which it ends.
pub const SCAN_BYTES: usize = 1024 * 1024;
/// Most key scans on a server that list several cells concurrently. Further scans list one cell after another.
pub const PREFETCHING_SCANS: usize = 8;
/// Reply bytes of one command with many keys.
pub const GATHER_BYTES: usize = 48 * 1024 * 1024;
/// A write that has waited this long for admission is refused, in milliseconds, unless the client has set a deadline.
/// Common clients wait no longer.
pub const SLOWED_MS: u64 = 10_000;

/// The most pipelined commands that share a round, ...
pub(crate) const ROUND_COMMANDS: usize = 1_000;
/// ... and the most arguments of each.
pub(crate) const ROUND_COMMAND_ARGUMENTS: usize = 256;

/// How long the receipt of a `RENAME` is kept if its intent cannot be deleted, in milliseconds, ...
pub(crate) const RECEIPT_MS: u64 = 30 * 24 * 3_600_000;
/// ... and how long after that deletion, for servers that have read the parked value before.
pub(crate) const SPENT_RECEIPT_MS: i64 = 600_000;
/// How long a `RENAMENX` keeps others from its destination at most, in milliseconds.
pub(crate) const RESERVATION_MS: u64 = 5_000;
/// A `RENAME` has one millisecond for so many bytes of a large collection, before another server moves them too.
pub(crate) const RENAME_BYTES_PER_MS: usize = 4_096;
