//! Anti-entropy: the owners of a slot continuously compare their copies, and fetch what they lack.
//!
//! A shard compares one cell with one peer at a time, limited to the slots that both own. It goes from coarse to fine:
//!
//! 1. the sum of the roots of all these slots
//! 2. the sums of groups of 128 slots, and the roots of the slots in groups that differ
//! 3. the sums of each slot that differs
//! 4. the keys in the sums that differ
//! 5. the records of the keys that differ
//!
//! So the traffic depends on what differs, not on what is stored. An exchange only *fetches*; the peer starts its own exchanges
//! for the other direction. An exchange never deletes: a key that the peer lacks may still be on its way there.
//!
//! No state survives a restart: the next exchange finds the same differences.
//!
//! | file | owns |
//! |---|---|
//! | `initiator` | when exchanges start |
//! | `absence`, `resync` | whether this server was away, and the exchanges that follow |
//! | `session` | the initiator's steps of one exchange |
//! | `slot` | how a slot that differs is [fetched](super::pull) |
//! | `findings`, `stats` | known differences, and counters |
//! | `shared_slots` | the slots that two servers have in common |

mod absence;
mod findings;
mod initiator;
mod resync;
mod session;
mod shared_slots;
mod slot;
mod stats;

pub(crate) use initiator::AntiEntropy;
pub use stats::AntiEntropyStats;

use crate::{local::replica::Context, protocol::message::Answer, records::slot::Slot, repair::pull::Asked};
use alloc::vec::Vec;

/// The root of a slot that is not complete or whose sums are not known.
const UNKNOWN_ROOT: u128 = u128::MAX;

impl AntiEntropy {
    /// A peer asks whether the common slots of a cell have this total.
    pub(crate) fn compare_root(&mut self, asked: Asked, root: u128, cx: &Context<'_>) -> Answer {
        self.shared.update(cx);
        let cell = asked.slot.cell();
        let sums = self.shared.get(asked.from, cell).served.group_sums(cell, cx);
        if sums.into_iter().fold(0, u128::wrapping_add) == root {
            return Answer::Groups(Vec::new());
        }
        self.expect_differences();
        Answer::Groups(sums.to_vec())
    }

    /// A peer asks for the roots of a group.
    pub(crate) fn roots(&mut self, asked: Asked, group: u8, cx: &Context<'_>) -> Answer {
        self.shared.update(cx);
        let cell = asked.slot.cell();
        let slots = self.shared.get(asked.from, cell).served.of_group(cell, group);
        Answer::Roots {
            group,
            roots: slots.map(|slot| comparable_root(slot, cx).unwrap_or(UNKNOWN_ROOT)).collect(),
        }
    }
}

/// `None` if the root says nothing. A new owner that catches up must not mistake an incomplete copy for an empty one.
fn comparable_root(slot: Slot, cx: &Context<'_>) -> Option<u128> {
    let is_known = !cx.withholds(slot) && cx.has_sums(slot) && !cx.replica.removals.is_running(slot);
    (is_known && !cx.acceptor().may_lack_earlier_decision(slot)).then(|| cx.root(slot))
}

/// How many groups of slots a cell has.
const GROUPS: usize = (crate::limits::SLOTS / crate::limits::CELLS) as usize / crate::limits::EXCHANGE_GROUP;
