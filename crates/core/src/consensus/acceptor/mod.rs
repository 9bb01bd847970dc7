//! The acceptor: an owner's answers to proposers (rules R50 to R53, R57 and R73). What it remembers is in `local::replica::proposals`.
//!
//! | file | owns |
//! |---|---|
//! | `inbox` | the requests of proposers, in order for each slot |
//! | `reports`, `votes` | the answers to a prepare, and to an accept |
//! | `attached` | the answer to a prepare that carries its batch |
//! | `entering` | commits and releases, also those that a chain implies |
//! | `alone` | the fast path of a batch of one key |
//! | `slot_check` | the answer to a check of the whole slot |
//! | `answers` | the names of the answers that share a code |

pub(crate) mod alone;
mod answers;
mod attached;
mod entering;
mod inbox;
mod reports;
mod slot_check;
mod votes;

pub(crate) use entering::send_own_record;
pub(super) use entering::{drop_entered, enter_own, join_all, space_use};
pub(super) use inbox::{answer, serve};
pub(crate) use inbox::{drop_requests, receive, send_answer};
pub(super) use reports::confirms_own;
pub(super) use votes::{accept, replaced_records};

use crate::{
    limits::SETTLE_MS,
    local::replica::Context,
    local::replica::proposals::held::{self, Unsettled},
    local::replica::proposals::reservations::Reservations,
    records::slot::Slot,
};
use alloc::vec::Vec;

/// Time passed. Returns the proposals that this owner should settle (rule R53).
pub(crate) fn tick(cx: &mut Context<'_>) -> Vec<(Slot, Unsettled)> {
    Reservations::expire(cx);
    let acceptor = &mut cx.replica.acceptor;
    acceptor.loaded.expire(cx.now.mono_ms, &acceptor.reservations);
    acceptor.settlers.expire(cx.now.mono_ms);
    if core::mem::take(&mut acceptor.has_lacked_room) {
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
