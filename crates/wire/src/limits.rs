//! All limits of this crate, with the relations that must hold between them.

use clockwise_core::{
    Knob, knob,
    limits::{
        self as core_limits, DOT_RANGES, GOSSIP_BYTES, KEY_BYTES, MEMBERS, NAME_BYTES, RECORD_BYTES,
        REPLICAS, TOKEN_BYTES, VALUE_BYTES,
    },
};

/// Most arguments of one command.
pub const ARGUMENTS: usize = 1_048_576;
/// Longest argument that is kept, in bytes. Larger than the limit of a value, so that a value slightly over it gets the
/// error of its command. A command with a longer argument is read, dropped and answered with an error of its own.
pub const BULK_BYTES: usize = 9 * 1024 * 1024;
/// A command or a string of a reply with more bytes does not share its buffer with the input behind it.
pub(crate) const SHARED_INPUT_BYTES: usize = 2 * 1024 * 1024;
/// Longest payload of `DUMP` and `RESTORE`, in bytes. That of a collection of 256 MiB may be a 64th longer than the collection.
pub const PAYLOAD_BYTES: usize = 264 * 1024 * 1024;
/// Longest argument that Redis accepts, in bytes. A longer one closes the connection, as in Redis.
pub const REDIS_BULK_BYTES: i64 = 512 * 1024 * 1024;
/// Longest whole command, in bytes; a longer one is read, dropped and answered with an error.
pub const COMMAND_BYTES: usize = 48 * 1024 * 1024;
/// Longest inline command, in bytes.
pub const INLINE_BYTES: usize = 64 * 1024;
/// Longest `*n` or `$n` line, in bytes.
pub const HEADER_BYTES: usize = 32;
/// Most arguments of a command before authentication.
pub const UNAUTHENTICATED_ARGUMENTS: usize = 10;
/// Longest argument before authentication, in bytes.
pub const UNAUTHENTICATED_BULK_BYTES: usize = 16 * 1024;
/// Longest command that is kept before authentication, in bytes: enough for user, password and name. Longer ones would
/// be refused anyway.
pub const UNAUTHENTICATED_COMMAND_BYTES: usize = 4 * 1024;
/// Longest line of a reply (simple string, error, number), in bytes.
pub const REPLY_LINE_BYTES: usize = 64 * 1024;
/// Longest reply that [`ReplyParser`](crate::resp::ReplyParser) accepts, in bytes: a payload and its siblings.
pub const REPLY_BYTES: usize = PAYLOAD_BYTES + RECORD_BYTES;
/// Most elements of one reply, all levels together.
pub const REPLY_ELEMENTS: usize = 1_048_576;
/// Deepest nesting of a reply.
pub const REPLY_DEPTH: usize = 256;
/// Longest part of a client's input that an error message quotes, in bytes.
pub const ECHOED_BYTES: usize = 128;
/// Longest connection or library name, in bytes.
pub const CLIENT_NAME_BYTES: usize = 255;
/// Longest user name or password, in bytes.
pub const CREDENTIAL_BYTES: usize = 1024;

/// Longest text form of a context token, in bytes.
pub const CONTEXT_TEXT_BYTES: usize = TOKEN_BYTES.div_ceil(3) * 4;

/// A message with more bytes of key and records gets a frame of its own, because a receiver may have to copy batched messages.
pub const BATCHED_BYTES: Knob = knob!(BATCHED_BYTES, 4 * 1024, 16..=256);
/// A batch of this length takes no further message, so that the receiver need not wait long for its checksum.
pub const BATCH_BYTES: Knob = knob!(BATCH_BYTES, 16 * 1024, 64..=512);
/// Longest frame between servers, in bytes, without its length field.
pub const FRAME_BYTES: usize = 256 * 1024 * 1024;
/// Longest frame before the peer is authenticated, in bytes.
pub const HANDSHAKE_BYTES: usize = 4 * 1024;
/// Most records in one repair: one from each replica.
pub const REPAIR_RECORDS: usize = REPLICAS;
/// Most acknowledgements in a receipt: owners and stand-ins.
pub const RECEIPT_ACKS: usize = 4 * REPLICAS;
/// Longest encoded read-modify-write, and longest reply to one, in bytes.
pub const CHANGE_BYTES: usize = core_limits::CHANGE_BYTES;
/// The longest message about the policy: a document, which is a value, and a header.
pub const POLICY_MESSAGE_BYTES: usize = core_limits::SMALL_VALUE_BYTES + 1024;
/// The longest message of publish and subscribe, in bytes. Only a list of channels gets that long.
pub const PUBSUB_MESSAGE_BYTES: usize = 8 * 1024 * 1024;
/// The same for a batch of published messages, which holds the longest string and its channel.
pub const PUBSUB_BATCH_BYTES: usize = clockwise_core::limits::VALUE_BYTES;
/// Longest message about a snapshot.
pub const SNAPSHOT_MESSAGE_BYTES: usize = RECORD_BYTES + clockwise_core::limits::SNAPSHOT_PAGE_BYTES.real;
/// Most slot ranges in a `Count` message.
pub const COUNT_RANGES: usize = 16_384;
/// Most keys in one server's reply to a `List` message.
pub const LIST_KEYS: usize = core_limits::LIST_KEYS.real;
/// Most slots that a server may report as impossible to list: all slots of a cell.
pub const LIST_SLOTS: usize = (core_limits::SLOTS / core_limits::CELLS) as usize;
/// Most keys in one page that a coordinator has put together.
pub const LISTED_KEYS: usize = core_limits::LIST_KEYS.real + core_limits::LIST_READS.real;
/// Most roots in one step of an exchange.
pub const EXCHANGE_ROOTS: usize = 1_024;
/// Most sums, or names of sums, in one step of an exchange.
pub const EXCHANGE_SUMS: usize = core_limits::EXCHANGE_SUMS.real;
/// Most keys in one list of an exchange.
pub const EXCHANGE_KEYS: usize = core_limits::EXCHANGE_KEYS.real;
/// Most records in one request or reply of an exchange.
pub const EXCHANGE_RECORDS: usize = core_limits::EXCHANGE_RECORDS.real;
/// Most records in one answer during a rebuild.
pub const REBUILD_RECORDS: usize = core_limits::REBUILD_RECORDS.real;
/// Most steps of GC rounds in one message.
pub const ROUND_STEPS: usize = core_limits::ROUND_STEPS.real;
/// Longest encoded layout, in bytes.
pub const LAYOUT_BYTES: usize = 8 * 1024 * 1024;
/// Longest layout record, in bytes: it can hold two layouts.
pub const LAYOUT_RECORD_BYTES: usize = 2 * LAYOUT_BYTES + 64 * 1024;
/// Most layout records in one message.
pub const RECORDS: usize = core_limits::RECORDS.real;
/// Longest gossip message, in bytes.
pub const GOSSIP_BODY_BYTES: usize = GOSSIP_BYTES.real;
/// Longest reason in a refused handshake, in bytes.
pub const REASON_BYTES: usize = 512;
/// Most shards that a server may report in its hello.
pub const SHARDS: usize = 16;

const _: () = assert!(BULK_BYTES > VALUE_BYTES && VALUE_BYTES > KEY_BYTES && BULK_BYTES > CONTEXT_TEXT_BYTES);
const _: () = assert!(COMMAND_BYTES > 4 * BULK_BYTES && (BULK_BYTES as i64) < REDIS_BULK_BYTES);
const _: () = assert!(UNAUTHENTICATED_BULK_BYTES > CREDENTIAL_BYTES && UNAUTHENTICATED_ARGUMENTS >= 7);
const _: () = assert!(UNAUTHENTICATED_COMMAND_BYTES > 2 * CREDENTIAL_BYTES + CLIENT_NAME_BYTES + 256);
const _: () =
    assert!(COMMAND_BYTES + PAYLOAD_BYTES < u32::MAX as usize && (PAYLOAD_BYTES as i64) < REDIS_BULK_BYTES);
const _: () = assert!(
    FRAME_BYTES > 3 * (RECORD_BYTES + core_limits::STORED_KEY_BYTES + 4096)
        && FRAME_BYTES > LAYOUT_RECORD_BYTES + 4096
);
const _: () = assert!(CHANGE_BYTES < FRAME_BYTES / 4);
const _: () = assert!(FRAME_BYTES > core_limits::BATCH_BYTES + core_limits::BATCH_KEYS * 512);
const _: () = assert!(HANDSHAKE_BYTES > 8 * NAME_BYTES);
const _: () = assert!(LAYOUT_BYTES > MEMBERS * 1600 + 4 * core_limits::POSITIONS);
const _: () = assert!(DOT_RANGES * 30 < RECORD_BYTES);
const _: () = assert!(BATCHED_BYTES.real <= KEY_BYTES && BATCHED_BYTES.real <= u16::MAX as usize);
