//! Decides when a complete copy may be sent although this server holds proposals in the slot (rules R33 and R36).
//!
//! Such a proposal may be decided and answered, with the write in no record but the one that the requester has lost. So each page waits for
//! the proposals that were open when the first page was requested. Later proposals do not count: the requester has not voted on them.
//!
//! An owner that rebuilds does not vote. If a decision needs its vote, it gets the copy without the decision. No more owners get the copy
//! than a majority needs, so every majority still includes this server and its proposal.

use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{EARLY_OWNERS, SETTLE_AWAITED_MS},
    local::replica::Context,
    local::replica::proposals::Acceptor,
    records::slot::Slot,
};
use alloc::collections::BTreeMap;

/// What happens to a request for a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Serve,
    /// The request stays queued, because the commit is probably on its way.
    Wait,
    /// The requester must ask again later.
    Busy,
}

/// The owners that cannot finish their rebuild of a slot until this server learns a decision.
#[derive(Debug, Default)]
pub(super) struct BlockedOwners {
    /// When the owner's last request was refused, in monotonic milliseconds. At most one entry for each owner of each slot.
    refused_ms: BTreeMap<(Slot, MemberNumber), u64>,
    /// When the first page of an unfinished pass was requested.
    began_ms: BTreeMap<(Slot, MemberNumber), u64>,
}

impl BlockedOwners {
    /// An owner asks a question that continues no earlier one. Every rebuild begins so, and its owner does not vote until its end.
    pub(super) fn begin_pass(&mut self, from: MemberNumber, slot: Slot, now_ms: u64) {
        self.began_ms.insert((slot, from), now_ms);
    }

    pub(super) fn end_pass(&mut self, from: MemberNumber, slot: Slot) {
        self.began_ms.remove(&(slot, from));
    }

    /// The owner has voted on no proposal that is later than this.
    pub(super) fn voted_until_ms(&self, from: MemberNumber, slot: Slot, asked_ms: u64) -> u64 {
        self.began_ms.get(&(slot, from)).copied().unwrap_or(asked_ms)
    }

    /// Judges a request for a complete copy. The request has arrived at `asked_ms`, in monotonic milliseconds.
    pub(super) fn judge(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        asked_ms: u64,
        cx: &Context<'_>,
    ) -> Verdict {
        if Acceptor::undecided_keys(slot, cx).is_none() {
            return Verdict::Busy;
        }
        let owners = cx.layout.owner_set(slot);
        let is_owner = owners.contains(&from);
        // A new owner copies during a layout change, when nothing is answered early.
        let needs_answered =
            is_owner && owners.len() == EARLY_OWNERS && !cx.config.bug.is(Bug::RebuildIgnoresProposals);
        let answered_until_ms = needs_answered.then(|| self.voted_until_ms(from, slot, asked_ms));
        if let Some(accepted_ms) = cx.acceptor().newest_uncommitted(slot, answered_until_ms)
            && !(is_owner && self.needs_vote(from, slot, accepted_ms, cx))
        {
            if cx.now.mono_ms < accepted_ms.min(asked_ms) + SETTLE_AWAITED_MS {
                return Verdict::Wait;
            }
            if is_owner {
                self.refused_ms.insert((slot, from), cx.now.mono_ms);
            }
            return Verdict::Busy;
        }
        self.refused_ms.remove(&(slot, from));
        Verdict::Serve
    }

    /// Whether no majority can decide without the requester. Blocked owners with lower member numbers count as voters: they get the copy
    /// first, so that all sources choose the same owners.
    fn needs_vote(&self, from: MemberNumber, slot: Slot, accepted_ms: u64, cx: &Context<'_>) -> bool {
        let is_blocked = |owner: MemberNumber| {
            self.refused_ms.get(&(slot, owner)).is_some_and(|at_ms| *at_ms >= accepted_ms)
        };
        let may_vote = |owner: &&MemberNumber| match **owner {
            owner if owner == cx.config.me => !cx.acceptor().is_barred(slot),
            owner => owner < from || owner > from && !is_blocked(owner),
        };
        let owners = cx.layout.owner_set(slot);
        owners.iter().filter(may_vote).count() <= owners.len() / 2
    }
}
