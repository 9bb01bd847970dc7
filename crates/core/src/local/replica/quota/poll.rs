//! Compares the size of a namespace with the counts of a majority, before that size evicts a key or refuses a write (rule R65).
//!
//! An owner that has missed deletes counts too much, and the check of a batch covers only the batch's keys.

use super::super::Context;
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    local::eviction::Quota,
    protocol::message::{Body, OpId},
    protocol::request::{Level, ListKind, ListScope},
    protocol::task::Members,
    records::{counts::KeyTally, key::Databases, point::Point, slot::Slot},
};
use alloc::{collections::BTreeSet, vec, vec::Vec};

/// A verdict holds for at most this long after its question, in milliseconds, ...
const VALID_MS: u64 = 1_000;
/// ... and not after this time without a use. Another owner takes longer to replace a silent proposer.
const UNUSED_MS: u64 = 100;
/// How long a poll waits for equal counts once a majority has answered, in milliseconds. Then it also repeats lost questions.
const PATIENCE_MS: u64 = 250;
/// A poll is given up after this time, because its answers would be too old. In milliseconds.
const POLL_MS: u64 = 3_000;
/// Counts agree if they differ by at most this part of the limit: each owner collects expired keys at its own pace.
const TOLERANCE_PART: u64 = 32;

/// The outcome of a poll. Times are monotonic milliseconds.
#[derive(Debug)]
pub(super) struct SizeVerdict {
    /// `None`: a majority has this server's count. Otherwise the size that holds for one batch.
    pub(super) bytes: Option<u64>,
    until_ms: u64,
    used_ms: u64,
    trip_ms: u64,
}

impl SizeVerdict {
    pub(super) fn is_valid(&self, now_ms: u64) -> bool {
        now_ms <= self.until_ms.min(self.used_ms + UNUSED_MS + 2 * self.trip_ms)
    }

    /// Corrects this server's count.
    pub(super) fn apply(&mut self, own_bytes: u64, now_ms: u64) -> u64 {
        self.used_ms = now_ms;
        self.bytes.map_or(own_bytes, |bytes| bytes.min(own_bytes))
    }
}

/// The question to the other owners. The queue of the slot waits meanwhile, so their counts stop changing.
#[derive(Debug)]
pub(super) struct SizePoll {
    pub(super) op: OpId,
    /// Monotonic milliseconds.
    began_ms: u64,
    counts: SmallMap<MemberNumber, u64>,
    /// The owners whose counts are missing or may lack an open proposal, each with the time of the next question.
    awaited: SmallMap<MemberNumber, u64>,
    /// Those of them that could not count. They are awaited only if a majority needs them.
    unable: BTreeSet<MemberNumber>,
}

impl SizePoll {
    pub(super) fn new(slot: Slot, own_bytes: u64, cx: &mut Context<'_>) -> SizePoll {
        let (op, me) = (cx.next_delivery_id(), cx.config.me);
        let awaited = cx.counted_owners(slot).iter().filter(|it| **it != me).map(|it| (*it, 0)).collect();
        SizePoll {
            op,
            began_ms: cx.now.mono_ms,
            counts: [(me, own_bytes)].into(),
            awaited,
            unable: BTreeSet::new(),
        }
    }

    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        self.began_ms + POLL_MS < now_ms
    }

    /// Sends the questions that are due.
    pub(super) fn ask(&mut self, quota: &Quota, cx: &mut Context<'_>) {
        let slot = Slot::from(quota.namespace);
        let scope = ListScope { databases: Databases::All(Some(quota.namespace)), kind: ListKind::Tally };
        for (owner, due_ms) in &mut self.awaited {
            if *due_ms <= cx.now.mono_ms && cx.liveness.is_up(*owner) {
                *due_ms = cx.now.mono_ms + PATIENCE_MS;
                let (op, from, ranges) = (self.op, Point::first(slot), vec![(slot, slot)]);
                cx.send(*owner, Some(slot), 0, Body::List { op, from, wanted: 1, ranges, scope });
            }
        }
    }

    /// `None`: the owner cannot count, for example because it rebuilds the slot.
    pub(super) fn answered(&mut self, from: MemberNumber, tally: Option<&KeyTally>, now_ms: u64) {
        let Some(due_ms) = self.awaited.get_mut(&from) else { return };
        *due_ms = now_ms + 1;
        let Some(tally) = tally else {
            self.unable.insert(from);
            return;
        };
        self.counts.insert(from, tally.bytes);
        if tally.open.is_none() {
            self.awaited.remove(&from);
        }
    }

    /// `None`: further answers are needed.
    pub(super) fn verdict(&self, quota: &Quota, cx: &Context<'_>) -> Option<SizeVerdict> {
        let (slot, now_ms) = (Slot::from(quota.namespace), cx.now.mono_ms);
        let trip_ms = cx.counted_owners(slot).iter().map(|it| cx.liveness.fastest_ms(*it)).max().unwrap_or(0);
        let may_answer = |it: &MemberNumber| {
            cx.is_live(*it) && !cx.liveness.is_unresponsive(*it) && !self.unable.contains(it)
        };
        let waits = now_ms < self.began_ms + PATIENCE_MS + trip_ms && self.awaited.keys().any(may_answer);
        let counts =
            Vec::from_iter(self.counts.iter().filter(|(it, _)| !(waits && self.awaited.contains_key(it))));
        // The lowest count that a majority exceeds by at most so much.
        let agreed = |tolerance: u64| {
            let has_majority = |least: &u64| {
                let range = *least..=least.saturating_add(tolerance);
                let owners: Members =
                    counts.iter().filter(|it| range.contains(it.1)).map(|it| *it.0).collect();
                cx.tally(slot, Level::MAJORITY, owners.iter().copied())
                    >= cx.needed(slot, Level::MAJORITY.need)
            };
            counts.iter().map(|(_, bytes)| **bytes).filter(has_majority).min()
        };
        let bytes = match (agreed(0), agreed(quota.max_bytes / TOLERANCE_PART)) {
            (Some(bytes), _) if bytes == self.counts[&cx.config.me] => None,
            (Some(bytes), _) => Some(bytes),
            _ if waits => return None,
            (None, Some(bytes)) => Some(bytes),
            // Each owner may count a whole namespace of deleted keys.
            (None, None) => Some(agreed(u64::MAX)?.saturating_sub(quota.max_bytes)),
        };
        Some(SizeVerdict { bytes, until_ms: now_ms.max(self.began_ms + VALID_MS), used_ms: now_ms, trip_ms })
    }
}
