//! What the held batches mean for reads and writes of their keys (rules R33 and R36).

use super::{Acceptor, held, table::Accepted};
use crate::{
    base::ids::Lsn,
    base::prefetch::prefetch,
    bug::Bug,
    limits::{HLC_RESERVE_MS, SETTLE_MS},
    local::replica::Context,
    local::replica::DecisionWaiters,
    records::slot::Slot,
    records::version::{Mark, Record},
    time::hlc::Hlc,
};
use bytes::Bytes;

impl Context<'_> {
    /// Whether a read-modify-write of this key may have been acknowledged although this server's record lacks it (rule R36). For sloppy reads, a proposal counts only until a majority would have decided the
    /// key again.
    #[inline]
    pub(crate) fn may_be_decided(&self, slot: Slot, key: &[u8], strict: bool) -> bool {
        let acceptor = &self.replica.acceptor;
        let recent = |since_ms: u64| strict || self.now.mono_ms < since_ms + SETTLE_MS;
        let Some(unread) = &acceptor.unread else { return self.storage().live(slot.hints()) > 0 };
        let is_open = acceptor.proposals.get(slot, key).is_some_and(|it| {
            let is_awaited = || recent(it.accepted_ms) || is_decided_soon(slot, it, self);
            !it.is_learned && !self.config.bug.is(Bug::BatchNotAwaited) && is_awaited()
        });
        is_open || !unread.is_empty() && unread.contains(&slot) && recent(acceptor.began_ms)
    }

    /// The record of a key has changed, so its proposal must be joined with it.
    #[inline]
    pub(crate) fn record_changed(&mut self, slot: Slot, key: &[u8], record: &Record, lsn: Lsn) {
        let Some(accepted) = self.replica.acceptor.proposals.get_mut(slot, key) else { return };
        if !self.config.bug.is(Bug::CommitOverChangedRecord) {
            accepted.replaces = None;
        }
        // A repair may have brought a write of a held batch.
        self.replica.acceptor.entered_lsn = lsn;
        held::record_changed(slot, key, record, self);
    }

    /// What this owner has promised and accepted.
    #[inline(always)]
    pub(crate) fn acceptor(&self) -> &Acceptor {
        &self.replica.acceptor
    }
}

impl Acceptor {
    /// Prefetches the first held key of a slot, which will probably be committed.
    #[inline]
    pub(crate) fn prefetch_commit(slot: Slot, cx: &mut Context<'_>) {
        if let Some(accepted) = cx.replica.acceptor.proposals.of_slot(slot).first() {
            prefetch(accepted.write.ctx.ranges().first());
            cx.store.prefetch(slot, &accepted.write.key);
        }
    }

    /// Whether this server may vote on keys in a slot.
    pub(crate) fn may_vote(slot: Slot, cx: &Context<'_>) -> bool {
        let acceptor = &cx.replica.acceptor;
        cx.config.confirmed
            && cx.counted_owners(slot).contains(&cx.config.me)
            && !cx.withholds(slot)
            && acceptor.unread.as_ref().is_some_and(|unread| !unread.contains(&slot))
            && !acceptor.barred.contains(&slot)
    }

    /// The keys of a slot whose decision may be missing from the records. `None`: the stored proposals of the slot were not read yet.
    #[inline(always)]
    pub(crate) fn undecided_keys<'a>(
        slot: Slot,
        cx: &'a Context<'_>,
    ) -> Option<impl Iterator<Item = &'a Bytes>> {
        let acceptor = &cx.replica.acceptor;
        let is_read = match &acceptor.unread {
            Some(unread) => !unread.contains(&slot),
            None => cx.storage().live(slot.hints()) == 0,
        };
        is_read.then(|| {
            acceptor.proposals.of_slot(slot).iter().filter(|it| !it.is_learned).map(|it| &it.write.key)
        })
    }

    /// The decision has reached the key's record: resumes the reads that wait for it.
    #[inline]
    pub(crate) fn resume_reads(slot: Slot, key: &[u8], cx: &mut Context<'_>) {
        if cx.replica.awaits_decisions() {
            let key = cx.replica.copies.of(key);
            DecisionWaiters::resume(&(slot, key), cx);
        }
    }

    /// Whether a strict read must not count on this mark, because an open proposal may tie with it (rule R45).
    pub(crate) fn may_tie_with_proposal(slot: Slot, key: &[u8], mark: Mark, cx: &Context<'_>) -> bool {
        let proposal = cx.replica.acceptor.proposals.get(slot, key);
        Acceptor::undecided_keys(slot, cx).is_none()
            || proposal
                .is_some_and(|it| !it.is_learned && it.ties_with(mark) && !cx.config.bug.is(Bug::TiesIgnored))
    }

    /// No accepted proposal of a cell is older. 0 until the stored ones are read.
    pub(crate) fn oldest_of_cell(cell: u16, cx: &Context<'_>) -> Hlc {
        let acceptor = &cx.replica.acceptor;
        if acceptor.unread.as_ref().is_none_or(|unread| !unread.is_empty()) {
            return Hlc::ZERO;
        }
        let held = acceptor.proposals.iter().filter(|(slot, _)| slot.cell() == cell);
        held.map(|(slot, it)| held::gc_limit(slot, it, cx)).min().unwrap_or(Hlc(u64::MAX))
    }

    /// The time of the oldest accepted proposal in a slot. A GC round must stay below that time.
    pub(crate) fn oldest_proposal(slot: Slot, cx: &Context<'_>) -> Option<Hlc> {
        cx.replica.acceptor.proposals.of_slot(slot).iter().map(|it| held::gc_limit(slot, it, cx)).min()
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
        cx.layout_record.always_needs_majority(slot)
    };
    is_worth_waiting || cx.replica.acceptor.is_reserved(slot)
}
