//! The times and limits of a failover (rules R70 to R72).

use crate::{Knob, knob};

/// A peer that is awaited, and has been silent for this long, is pinged at once, in milliseconds.
pub const EARLY_PING_MS: u64 = 30;
/// A silent peer is unresponsive when its answer to a ping is this late, in milliseconds: the least time, and the most for a busy peer.
pub const UNRESPONSIVE_MS: (u64, u64) = (180, 750);
/// A silence that began this long before a repeat was sent is not caused by the repeat, in milliseconds. Of two owners that fail together,
/// the second one may get its first unanswered ping an early ping and some ticks later.
pub const SILENT_BEFORE_MS: u64 = UNRESPONSIVE_MS.0 - 3 * EARLY_PING_MS;
/// A late answer to a ping gives its peer more time for this long, in milliseconds.
pub const LATENESS_MEMORY_MS: u64 = 10_000;
/// A shard that has waited this long for its log or its identity file is blocked, in milliseconds.
pub const LOG_STALL_MS: u64 = 250;
/// The same, however long its peers wait for their disks.
pub const LONGEST_LOG_STALL_MS: u64 = 750;
/// A link is broken when servers have disagreed on a peer for this long, in milliseconds. Idle servers notice a failed peer late.
pub const BROKEN_LINK_MS: u64 = 1_000;
/// The same in a namespace, where a needless change of the proposer causes no error.
pub const ORDERED_BROKEN_LINK_MS: u64 = 30;
/// The owners settle a batch whose proposer is unresponsive in turns of this length, plus round trips and work, in milliseconds.
pub const ORPHAN_TURN_MS: u64 = 50;
/// Most bytes of the late answers that a shard keeps.
pub const LATE_ANSWER_BYTES: Knob = knob!(LATE_ANSWER_BYTES, 64 * 1024 * 1024, 1..=512);
