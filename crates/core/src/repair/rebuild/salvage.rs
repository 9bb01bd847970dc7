//! Salvage: offers the readable versions of a damaged slot to the other owners, page by page, before the copy is
//! removed. Each live version is sent as the write that created it, in the same messages as hints. An owner has
//! *settled* a write if it has the write on disk or has refused it as too old.
//!
//! At least one owner must settle each write, or the last copy of an acknowledged write could be lost. Salvage also
//! waits for all other reachable owners, because that one owner may be damaged next. But an owner that is down or
//! damaged itself must not block the slot forever. After [`SALVAGE_PATIENCE_MS`] salvage continues without such an
//! owner, which gets the writes from the other owners later.

use super::{
    pending::{PendingRequests, WaitFor},
    stats::RebuildStats,
};
use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    bug::Bug,
    limits::{DELIVERED_WRITES, DELIVERY_BYTES, SALVAGE_PATIENCE_MS},
    local::replica::{Context, Cursor, Progress},
    protocol::message::{Body, Delivered},
    records::version::{Record, Write},
    records::{slot::Slot, storage::Page},
};
use alloc::{collections::VecDeque, vec::Vec};

/// What an owner has answered to the current batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Offer {
    Open,
    Settled,
    Refused,
}

/// How far the damaged copy is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum CopyScan {
    #[default]
    Idle,
    Reading,
    /// The disk returned an error. The page is read again after a pause.
    Failed,
    Done,
}

/// Progress in salvaging a slot.
#[derive(Debug, Default)]
pub(super) struct Salvage {
    cursor: Cursor,
    /// Writes that were read but not offered yet.
    queue: VecDeque<Write>,
    /// The writes that are being offered.
    batch: Vec<Write>,
    offers: SmallMap<MemberNumber, Offer>,
    /// When the batch was first offered, in monotonic milliseconds.
    since_ms: u64,
    scan: CopyScan,
}

impl Salvage {
    /// Answers did not arrive in time. The owners are asked again.
    pub(super) fn time_out(&mut self) {
        if self.scan == CopyScan::Reading {
            self.scan = CopyScan::Idle;
        }
        for offer in self.offers.values_mut().filter(|offer| **offer == Offer::Open) {
            *offer = Offer::Refused;
        }
    }

    /// The size of the values that are being offered.
    pub(super) fn offered_bytes(&self) -> usize {
        self.batch.iter().map(Write::value_bytes).sum()
    }

    /// Takes the next batch from the queue.
    fn next_batch(&mut self, now_ms: u64) {
        let mut bytes = 0;
        while self.batch.len() < DELIVERED_WRITES.get() && bytes < DELIVERY_BYTES.get() {
            let Some(write) = self.queue.pop_front() else { break };
            bytes += write.key.len() + write.value_bytes() + write.retry_bytes();
            self.batch.push(write);
        }
        self.offers.clear();
        self.since_ms = now_ms;
    }

    /// Offers what was read, and reads on. `awaited` gets the owners that have not settled the current batch.
    pub(super) fn advance(
        &mut self,
        slot: Slot,
        awaited: &mut Vec<MemberNumber>,
        pending: &mut PendingRequests,
        counts: &mut RebuildStats,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        if !cx.holds_with_others(slot) {
            // There is no other owner to offer writes to. The slot waits for an operator.
            return Err(WaitFor::Backoff);
        }
        while !self.batch.is_empty() || !self.queue.is_empty() {
            if self.batch.is_empty() {
                self.next_batch(cx.now.mono_ms);
            }
            self.offer_batch(slot, awaited, pending, cx)?;
            // A late answer must not settle the next batch.
            pending.offers.retain(|_, (offered, _)| *offered != slot);
            self.offers.clear();
            counts.writes_salvaged += core::mem::take(&mut self.batch).len() as u64;
        }
        if cx.config.bug.is(Bug::SalvageSkipped) {
            return Ok(());
        }
        match self.scan {
            CopyScan::Idle => {
                self.scan = CopyScan::Reading;
                pending.read_page(slot, &self.cursor, cx);
                Err(WaitFor::Answer)
            }
            CopyScan::Reading => Err(WaitFor::Answer),
            CopyScan::Failed => {
                self.scan = CopyScan::Idle;
                Err(WaitFor::Backoff)
            }
            CopyScan::Done => Ok(()),
        }
    }

    /// Queues the live versions in a page of the damaged copy.
    pub(super) fn take_page(&mut self, page: &Page, counts: &mut RebuildStats, cx: &Context<'_>) {
        let (records, progress) = self.cursor.read(page);
        for (key, record) in records {
            let Ok(record) = Record::decode(record.clone()) else {
                counts.versions_not_salvaged += 1;
                continue;
            };
            for version in &record.versions {
                match Write::again(key, &record, version, cx.layout.epoch()) {
                    Some(write) => self.queue.push_back(write),
                    None => counts.versions_not_salvaged += 1,
                }
            }
        }
        self.scan = match progress {
            Progress::More => CopyScan::Idle,
            Progress::Done => CopyScan::Done,
            Progress::Retry => CopyScan::Failed,
        };
    }

    /// Offers the batch to every reachable owner that has not settled it. `Ok`: enough owners have.
    fn offer_batch(
        &mut self,
        slot: Slot,
        awaited: &mut Vec<MemberNumber>,
        pending: &mut PendingRequests,
        cx: &mut Context<'_>,
    ) -> Result<(), WaitFor> {
        let (settled, unsettled): (Vec<_>, Vec<_>) = cx
            .other_owners(slot)
            .into_iter()
            .partition(|owner| self.offers.get(owner) == Some(&Offer::Settled));
        let reachable = Vec::from_iter(unsettled.iter().copied().filter(|&owner| cx.liveness.is_live(owner)));
        let is_overdue = cx.now.mono_ms >= self.since_ms + SALVAGE_PATIENCE_MS;
        if !settled.is_empty() && (reachable.is_empty() || is_overdue) {
            return Ok(());
        }
        *awaited = unsettled;
        for &owner in &reachable {
            if !self.offers.contains_key(&owner) {
                self.offers.insert(owner, Offer::Open);
                let op = cx.next_delivery_id();
                pending.offers.insert(op, (slot, owner));
                cx.send(owner, Some(slot), 0, Body::Deliver { op, writes: self.batch.clone() });
            }
        }
        if reachable.iter().any(|owner| self.offers[owner] == Offer::Open) {
            return Err(WaitFor::Answer);
        }
        // Owners that have refused the batch are asked again after the pause.
        self.offers.retain(|_, offer| *offer != Offer::Refused);
        Err(WaitFor::Backoff)
    }

    pub(super) fn offer_answered(&mut self, owner: MemberNumber, verdicts: &[Delivered]) {
        let is_settled =
            verdicts.len() == self.batch.len() && verdicts.iter().all(|verdict| *verdict == Delivered::Done);
        self.offers.insert(owner, if is_settled { Offer::Settled } else { Offer::Refused });
    }

    pub(super) fn offer_failed(&mut self, owner: MemberNumber) {
        self.offers.insert(owner, Offer::Refused);
    }
}
