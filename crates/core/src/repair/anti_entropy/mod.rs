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
//! What always holds:
//!
//! - Records are joined under rule R5, by the stamp of the message in which they came.
//! - Before an owner sends sums or records, it raises its write fence and GC watermark to the values in the request.
//! - A reply carries the session id of its request. An unexpected reply changes nothing.
//! - No state survives a restart: the next exchange finds the same differences.
//! - Both sides limit sessions, slots, keys and bytes, and give priority to client requests.
//!
//! | file | owns |
//! |---|---|
//! | `initiator` | when exchanges start |
//! | `absence`, `resync` | whether this server was away, and the exchanges that follow |
//! | `session` | the initiator's steps of one exchange |
//! | `slot` | whether the keys of a slot must be listed |
//! | `window` | how many slots are compared concurrently |
//! | `findings`, `stats` | known differences, and counters |
//! | `responder` | answers the requests of peers |
//! | `shared_slots` | the slots that two servers have in common |

mod absence;
mod findings;
mod initiator;
mod responder;
mod resync;
mod session;
mod shared_slots;
mod slot;
mod stats;
mod window;

pub use crate::protocol::message::{Exchange, Watermarks};
pub(crate) use initiator::AntiEntropy;
pub use stats::AntiEntropyStats;

use crate::{
    base::ids::MemberNumber,
    local::replica::{Context, Current},
    protocol::task::ExchangeTask,
    records::slot::Slot,
    records::storage::{LoadError, Page, SpaceUse},
};
use bytes::Bytes;
use responder::Requester;

impl AntiEntropy {
    /// Notes that another owner's record was joined into a record of the slot.
    pub(crate) fn note_join(&mut self, slot: Slot) {
        self.responder.note_join(slot);
    }

    /// Handles a peer's request.
    pub(crate) fn asked(&mut self, from: MemberNumber, slot: Slot, request: Exchange, cx: &mut Context<'_>) {
        self.shared.update(cx);
        let shared = self.shared.get(from, slot.cell()).served;
        let requester = Requester { from, session: request.session(), slot };
        let Exchange::Roots { root, .. } = request else {
            return self.responder.asked(requester, shared, request, cx);
        };
        let differs = self.responder.compare_root(requester, shared, root, cx);
        if differs {
            self.expect_differences();
        }
    }

    /// Returns false if the page was read for something else.
    pub(crate) fn listed_page(&mut self, page: Page, cx: &mut Context<'_>) -> bool {
        self.responder.listed_page(page, cx)
    }

    /// Runs a task with the record of its key.
    pub(crate) fn run(
        &mut self,
        slot: Slot,
        key: Bytes,
        task: ExchangeTask,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        match task {
            ExchangeTask::Fetch(session, task) => {
                let root = self.counts_new_records(session, slot, cx).then(|| cx.root(slot));
                let result = task.run(slot, &key, current, SpaceUse::Data, cx);
                // A root of 0 may be unknown.
                if root.is_some_and(|root| root == 0 || root != cx.root(slot)) {
                    self.note_new_record(slot, cx);
                }
                self.task_ended(session, slot, result, cx);
            }
            ExchangeTask::AddToBatch(number) => {
                self.responder.add_to_batch(number, Some((key, current.encoded)), cx)
            }
        }
    }

    /// The record cannot or must not be read, so the task fails.
    pub(crate) fn refused(&mut self, slot: Slot, task: ExchangeTask, error: LoadError, cx: &mut Context<'_>) {
        match task {
            ExchangeTask::Fetch(session, task) => self.task_ended(session, slot, task.refused(error), cx),
            ExchangeTask::AddToBatch(number) => self.responder.add_to_batch(number, None, cx),
        }
    }
}

/// How many groups of slots a cell has.
const GROUPS: usize = (crate::limits::SLOTS / crate::limits::CELLS) as usize / crate::limits::EXCHANGE_GROUP;
