//! Sizes in bytes, and times in milliseconds.

use clockwise_core::{Knob, knob};

/// A frame takes no further item beyond this size.
pub const FRAME_BYTES: Knob = knob!(FRAME_BYTES, 64 << 10, 1..=256);
/// A session sends no further frame while so much is unacknowledged.
pub const WINDOW_BYTES: Knob = knob!(WINDOW_BYTES, 4 << 20, 256..=4_096);
/// Backpressure: the sequencer waits while a reachable peer is so far behind.
pub const LAG_BYTES: Knob = knob!(LAG_BYTES, 8 << 20, 1_024..=8_192);
/// A session is reset when it keeps so much for its peer, ...
pub const BACKLOG_BYTES: usize = 32 << 20;
/// ... or has had no acknowledgement for this long.
pub const BACKLOG_MS: u64 = 60_000;
/// The next sequencer gets at most this backlog of an unreachable peer.
pub const RELAY_BYTES: usize = 1 << 20;
/// How long an acknowledgement waits for a frame that can carry it.
pub const ACK_DELAY_MS: u64 = 20;
/// How often a missing acknowledgement is asked for.
pub const PROBE_MS: u64 = 100;
/// A peer that acknowledges nothing for this long counts as unreachable.
pub const SILENT_MS: u64 = 2_000;
/// How long a candidate waits for an unreachable sequencer, whose link may only be restarting.
pub const TAKEOVER_MS: u64 = 500;
/// A proposer without messages waits for this long before it takes over from a rival or from an unreachable sequencer.
pub const IDLE_TAKEOVER_MS: u64 = 1_000;
/// Subscribers are told of a gap when their sequencer has been unreachable for this long.
pub const UNREACHED_MS: u64 = 30_000;
/// A member that may hold messages, and is unreachable for this long, may never deliver them. That is a gap.
pub const LOST_MS: u64 = 10_000;
/// Timeouts count at most so much of the time between two polls. After a stall of this server, answers wait in its sockets.
pub const STALL_MS: u64 = 400;
/// The batches that a server has on their way to the sequencer.
pub const FORWARDED_BATCHES: Knob = knob!(FORWARDED_BATCHES, 256, 1..=4);
/// The origins whose duplicates are detected: two for each process that has sent something lately.
pub const ORIGINS: usize = 1_024;
/// The memory for the subscriptions of one peer. Beyond it, that peer gets every message, and counts are too low.
pub const INTEREST_BYTES: usize = 32 << 20;
/// The steps of matching one message against the patterns of one server. Beyond them, the same holds.
pub const MATCH_STEPS: usize = 1_000_000;
/// How often caches are dropped while the sequencer or a working owner is unreachable.
pub const STALE_MS: u64 = 1_000;
