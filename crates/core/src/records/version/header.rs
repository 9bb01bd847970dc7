//! The fast path of minting: a plain write that replaces a whole record. Nearly all plain writes
//! do, because their coordinator has seen what the replicas hold. Then the new record follows from
//! the write alone, and the old record need not be decoded, joined and checked.

use super::{DotSet, Kind, Mark, Payload, Write};
use crate::{records::key::is_sharded_client_key, time::hlc::Hlc};

/// A record with at most one version, without its value.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct RecordHeader {
    /// As in [`super::Record`].
    pub(crate) seen: DotSet,
    /// As in [`super::Record`].
    pub(crate) mark: Mark,
    /// As in [`super::Record`].
    pub(crate) hi: Hlc,
    /// Whether there is a version.
    pub(crate) has_version: bool,
    /// Whether its value is no string.
    pub(crate) is_typed: bool,
    /// The instant from which the version is hidden, in wall-clock milliseconds.
    pub(crate) expires_ms: Option<u64>,
    /// The length of the stored form before the version's dot, or of all of it if there is no version. Records with the same
    /// prefix have the same digest and the same version.
    pub(crate) head: usize,
}

impl RecordHeader {
    /// The header after a write, if the write replaces everything in this record.
    pub(crate) fn after(&self, write: &Write) -> Option<RecordHeader> {
        let Write { dot, ctx, time, .. } = write;
        let (has_version, expires_ms) = match write.payload {
            Payload::Value { expires_ms, .. } => (true, expires_ms),
            // The slow path has further duties for other keys.
            Payload::Delete if is_sharded_client_key(&write.key) => (false, None),
            Payload::Delete | Payload::Freed { .. } => return None,
        };
        let is_plain = write.kind == Kind::Register
            && !dot.actor.decides()
            && write.retries.is_none()
            && (ctx.top(dot.actor) + 1..=dot.counter).contains(&write.lo)
            && *time > self.hi;
        if !is_plain || write.cmark != self.mark || *ctx != self.seen {
            return None;
        }
        let mut seen = ctx.clone();
        seen.add_range(dot.actor, write.lo, dot.counter);
        let mark = Some((*time, *dot));
        let is_typed = matches!(write.payload, Payload::Value { typed: true, .. });
        Some(RecordHeader { seen, mark, hi: *time, has_version, is_typed, expires_ms, head: 0 })
    }

    /// Whether there is a value that does not expire.
    pub(crate) fn is_lasting(&self) -> bool {
        self.has_version && self.expires_ms.is_none()
    }

    /// Whether there is a value at this instant.
    pub(crate) fn has_value(&self, wall_ms: u64) -> bool {
        self.has_version && self.expires_ms.is_none_or(|at| at > wall_ms)
    }
}
