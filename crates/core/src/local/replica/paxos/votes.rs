//! What the held batches mean for reads and writes of their keys (rules R33 and R36).

use super::{Acceptor, batch::held, proposals::Accepted};
use crate::{
    base::ids::Lsn,
    bug::Bug,
    limits::{EARLY_OWNERS, HLC_RESERVE_MS, SETTLE_MS},
    local::replica::Context,
    records::slot::Slot,
    records::version::{Mark, Record},
    time::hlc::Hlc,
};
use bytes::Bytes;

impl Context<'_> {
    /// What this owner has promised and accepted.
    #[inline(always)]
    pub(crate) fn acceptor(&self) -> &Acceptor {
        &self.replica.acceptor
    }

    /// Whether this server may vote on keys in a slot.
    pub(in crate::local::replica) fn may_vote(&self, slot: Slot) -> bool {
        let acceptor = &self.replica.acceptor;
        self.config.confirmed
            && self.counted_owners(slot).contains(&self.config.me)
            && !self.withholds(slot)
            && acceptor.unread.as_ref().is_some_and(|unread| !unread.contains(&slot))
            && !acceptor.barred.contains(&slot)
    }

    /// The keys of a slot whose decision may be missing from the records. `None`: the stored proposals of the slot were not read yet.
    #[inline(always)]
    pub(crate) fn undecided_keys(&self, slot: Slot) -> Option<impl Iterator<Item = &Bytes>> {
        let acceptor = &self.replica.acceptor;
        let is_read = match &acceptor.unread {
            Some(unread) => !unread.contains(&slot),
            None => self.live(slot.hints()) == 0,
        };
        is_read.then(|| {
            acceptor.proposals.of_slot(slot).iter().filter(|it| !it.is_learned).map(|it| &it.write.key)
        })
    }

    /// The record of a key has changed, so its proposal must be joined with it.
    #[inline]
    pub(in crate::local::replica) fn record_changed(
        &mut self,
        slot: Slot,
        key: &[u8],
        record: &Record,
        lsn: Lsn,
    ) {
        let Some(accepted) = self.replica.acceptor.proposals.get_mut(slot, key) else { return };
        if !self.config.bug.is(Bug::CommitOverChangedRecord) {
            accepted.replaces = None;
        }
        // A repair may have brought a write of a held batch.
        self.replica.acceptor.batches.entered_lsn = lsn;
        held::record_changed(slot, key, record, self);
    }

    /// The decision has reached the key's record: resumes the reads that wait for it.
    #[inline]
    pub(super) fn resume_reads(&mut self, slot: Slot, key: &[u8]) {
        if self.replica.awaits_decisions() {
            let key = self.replica.copies.of(key);
            self.decision_known(&(slot, key));
        }
    }

    /// Whether a read-modify-write of this key may have been acknowledged although this server's record lacks it (rule R36). For sloppy reads, a proposal counts only until a majority would have decided the
    /// key again.
    #[inline]
    pub(in crate::local::replica) fn may_be_decided(&self, slot: Slot, key: &[u8], strict: bool) -> bool {
        let acceptor = &self.replica.acceptor;
        let recent = |since_ms: u64| strict || self.now.mono_ms < since_ms + SETTLE_MS;
        let Some(unread) = &acceptor.unread else { return self.live(slot.hints()) > 0 };
        let is_open = acceptor.proposals.get(slot, key).is_some_and(|it| {
            let is_awaited = || recent(it.accepted_ms) || is_decided_soon(slot, it, self);
            !it.is_learned && !self.config.bug.is(Bug::BatchNotAwaited) && is_awaited()
        });
        is_open || !unread.is_empty() && unread.contains(&slot) && recent(acceptor.began_ms)
    }

    /// Whether a strict read must not count on this mark, because an open proposal may tie with it (rule R45).
    pub(in crate::local::replica) fn may_tie_with_proposal(
        &self,
        slot: Slot,
        key: &[u8],
        mark: Mark,
    ) -> bool {
        let proposal = self.replica.acceptor.proposals.get(slot, key);
        self.undecided_keys(slot).is_none() || proposal.is_some_and(|it| !it.is_learned && it.ties_with(mark))
    }

    /// The time of the oldest accepted proposal in a slot. A GC round must stay below that time.
    pub(crate) fn oldest_proposal(&self, slot: Slot) -> Option<Hlc> {
        self.replica.acceptor.proposals.of_slot(slot).iter().map(|it| held::gc_limit(slot, it, self)).min()
    }
}

/// Whether sloppy reads go on waiting for a proposal that is older than [`SETTLE_MS`]. A majority can decide it, but after a restart that
/// takes several tries. Without a majority, only stand-ins could complete the read.
#[cold]
fn is_decided_soon(slot: Slot, accepted: &Accepted, cx: &Context<'_>) -> bool {
    let has_majority = 2 * cx.live_owners(slot) > cx.layout.owners(slot).len();
    let patience_ms = SETTLE_MS + HLC_RESERVE_MS;
    let is_worth_waiting = if has_majority {
        cx.now.mono_ms < accepted.accepted_ms + patience_ms || cx.liveness.has_new_peer(patience_ms, cx.now)
    } else {
        cx.layout.owners(slot).len() == EARLY_OWNERS && cx.layout_record.stand_ins(slot).is_empty()
    };
    is_worth_waiting || cx.replica.acceptor.is_reserved(slot)
}
