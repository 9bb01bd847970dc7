//! The acceptor of batches: proposals for several keys of a slot (rules R49 to R54). The proposer is in `coordinator::paxos::batch`.
//!
//! | file | owns |
//! |---|---|
//! | `inbox` | the requests of each slot, in order |
//! | `answers` | the names of the answers to accepts and commits |
//! | `votes` | the answers to accepts |
//! | `reports` | the answers to questions |
//! | `slot_check` | the answer to a check of the whole slot |
//! | `entering` | commits and releases, also those that a chain implies |
//! | `attached` | the answer to a prepare that carries its batch |
//! | `alone` | the fast path of a batch of one key |
//! | `released` | the proposals that releases up to 0.6 have stored for single keys |
//! | `held`, `stored` | the accepted batches, in memory and in storage |
//! | `reservations` | the slots with a large change |
//! | `settlers` | the servers that are settling a proposal |
//! | `commits` | which batches are known to be decided |
//! | `loaded` | the records of a batch that come from the disk |
//! | `placeholders` | substitutes for the values that a batch does not read |

pub(crate) mod alone;
mod answers;
mod attached;
mod commits;
mod entering;
pub(super) mod held;
mod inbox;
mod loaded;
mod placeholders;
pub(crate) mod released;
mod reports;
mod reservations;
mod settlers;
mod slot_check;
mod stored;
mod votes;

pub(crate) use entering::{enter_own, join_all, send_own_record, space_use};
pub(crate) use held::{Unsettled, is_entered};
pub(crate) use inbox::{answer, drop_requests, receive, send_answer, serve};
pub(crate) use loaded::{NotLoaded, SlotVersion, is_loading, load, load_for, loaded, prefetch};
pub(crate) use placeholders::{Placeholders, ValueNeed};
pub(crate) use reports::confirms_own;
pub(crate) use reservations::Reservations;
pub(crate) use settlers::Settlers;
pub(crate) use votes::{accept, replaced_records};

use crate::{
    base::ids::Dot, limits::SETTLE_MS, local::replica::Context, protocol::message::BatchId,
    records::slot::Slot,
};
use alloc::vec::Vec;

/// What a shard's acceptor knows of batches.
#[derive(Debug, Default)]
pub(super) struct BatchAcceptor {
    pub(super) held: held::HeldBatches,
    pub(super) loaded: loaded::LoadedRecords,
    pub(super) reservations: Reservations,
    /// Until then a large change may hold up this shard or that of a peer, in monotonic milliseconds.
    pub(super) delays_until_ms: u64,
    pub(super) parts: stored::ReadParts,
    /// The log position of the last write of a batch that has entered the records.
    pub(super) entered_lsn: crate::base::ids::Lsn,
    /// The last proposal whose writes have all entered the records.
    pub(super) last_entered: Option<(BatchId, Dot)>,
    judged: attached::JudgedBatches,
    commits: commits::Commits,
    inbox: inbox::Inbox,
    settlers: Settlers,
    /// Since the last tick, a batch of this server has found the table of proposals full.
    has_lacked_room: bool,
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
    Reservations::expire(cx);
    let batches = &mut cx.replica.acceptor.batches;
    batches.loaded.expire(cx.now.mono_ms, &batches.reservations);
    batches.settlers.expire(cx.now.mono_ms);
    if core::mem::take(&mut batches.has_lacked_room) {
        note_old_proposals_as_blockers(cx);
    }
    inbox::tick(cx);
    held::overdue(cx)
}

/// Proposals that fill the table block all keys, so they must not wait for this owner's ordinary turn.
#[cold]
fn note_old_proposals_as_blockers(cx: &mut Context<'_>) {
    let all = cx.replica.acceptor.proposals.iter();
    let old = all.filter(|(_, it)| it.accepted_ms + SETTLE_MS <= cx.now.mono_ms);
    for (slot, key) in Vec::from_iter(old.map(|(slot, it)| (slot, it.write.key.clone()))) {
        held::note_blocker(slot, &key, cx);
    }
}
