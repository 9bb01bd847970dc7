//! The acceptor of batches: proposals for several keys of a slot (rules R49 to R54). The proposer is in `coordinator::paxos::batch`.
//!
//! | file | owns |
//! |---|---|
//! | `inbox` | the requests of each slot, in order |
//! | `votes` | the answers to questions, accepts and commits |
//! | `held` | the accepted batches |
//! | `commits` | which batches are known to be decided |
//! | `loaded` | the records of a batch that come from the disk |

mod commits;
pub(super) mod held;
mod inbox;
mod loaded;
mod votes;

pub(crate) use held::Unsettled;
pub(crate) use inbox::{answer, drop_requests, receive, send_answer, serve};
pub(crate) use loaded::{NotLoaded, load, loaded};
pub(crate) use votes::{accept, give_record, join_all, space_use};

use super::Context;
use crate::slot::Slot;
use alloc::vec::Vec;

/// What a shard's acceptor knows of batches.
#[derive(Debug, Default)]
pub(super) struct BatchAcceptor {
    pub(super) held: held::HeldBatches,
    pub(super) loaded: loaded::LoadedRecords,
    commits: commits::Commits,
    inbox: inbox::Inbox,
}

impl BatchAcceptor {
    /// An earlier process may have learned of decisions on batches with an origin up to this number.
    pub(super) fn begin_above(&mut self, number: u64) {
        self.commits.raise_floor(number);
    }

    /// The number of accepted batches.
    pub(super) fn len(&self) -> usize {
        self.held.batches.len()
    }
}

/// Time passed. Returns the proposals that this owner should settle (rule R53).
pub(crate) fn tick(cx: &mut Context<'_>) -> Vec<(Slot, Unsettled)> {
    cx.replica.batches.loaded.expire(cx.now.mono_ms);
    held::overdue(cx)
}
