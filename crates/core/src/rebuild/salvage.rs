//! Salvage: offers the readable versions of a damaged slot to the other owners, page by page, before the copy is
//! removed. Each live version is sent as the write that created it, in the same messages as hints. An owner has
//! *settled* a write if it has the write on disk or has refused it as too old.
//!
//! At least one owner must settle each write, or the last copy of an acknowledged write could be lost. Salvage also
//! waits for all other reachable owners, because that one owner may be damaged next. But an owner that is down or
//! damaged itself must not block the slot forever. After [`SALVAGE_PATIENCE_MS`] salvage continues without such an
//! owner, which gets the writes from the other owners later.

use super::{
    Rebuilds,
    work::{Next, Phase},
};
use crate::{
    bug::Bug,
    ids::MemberNumber,
    limits::{DELIVERED_WRITES, DELIVERY_BYTES, SALVAGE_PATIENCE_MS},
    message::{Body, Delivered, OpId},
    replica::{Context, Cursor, Progress},
    slot::Slot,
    storage::Page,
    version::{Record, Write},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

/// What an owner has answered to the current batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Offer {
    Open,
    Settled,
    Refused,
}

/// Progress in salvaging a slot.
#[derive(Debug, Default)]
pub(super) struct Salvage {
    cursor: Cursor,
    /// Writes that were read but not offered yet.
    queue: VecDeque<Write>,
    /// The writes that are being offered.
    batch: Vec<Write>,
    offers: BTreeMap<MemberNumber, Offer>,
    /// When the batch was first offered, in monotonic milliseconds.
    since_ms: u64,
    reading: bool,
    /// The disk returned an error. The page is read again after a pause.
    retry: bool,
    /// The whole slot was read.
    read: bool,
}

impl Salvage {
    /// Answers did not arrive in time. The owners are asked again.
    pub(super) fn give_up(&mut self) {
        self.reading = false;
        for offer in self.offers.values_mut().filter(|offer| **offer == Offer::Open) {
            *offer = Offer::Refused;
        }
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
}

impl Rebuilds {
    pub(super) fn advance_salvage(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        if !cx.holds_with_others(slot) {
            // There is no other owner to offer writes to. The slot waits for an operator.
            return Next::BacksOff;
        }
        let now_ms = cx.now.mono_ms;
        let skips = cx.config.bug.is(Bug::SalvageSkipped);
        let salvage = self.salvage(slot).expect("the caller has matched the phase");
        if salvage.batch.is_empty() && !salvage.queue.is_empty() {
            salvage.next_batch(now_ms);
        }
        if !salvage.batch.is_empty() {
            return self.offer_batch(slot, cx);
        }
        if salvage.read || skips {
            return self.set_phase(slot, Phase::Dropping { has_watermarks: false }, cx);
        }
        if core::mem::take(&mut salvage.retry) {
            return Next::BacksOff;
        }
        if !salvage.reading {
            salvage.reading = true;
            let next = salvage.cursor.next();
            self.read_for_rebuild(slot, slot, next, cx);
        }
        Next::Waits
    }

    fn salvage(&mut self, slot: Slot) -> Option<&mut Salvage> {
        match &mut self.work(slot)?.phase {
            Phase::Salvaging(salvage) => Some(salvage),
            _ => None,
        }
    }

    /// Queues the live versions in a page of the damaged copy.
    pub(super) fn salvaged_page(&mut self, slot: Slot, page: &Page, cx: &Context<'_>) {
        let epoch = cx.layout.epoch();
        let mut lost = 0;
        let salvage = self.salvage(slot).expect("the caller has matched the phase");
        salvage.reading = false;
        let (records, progress) = salvage.cursor.read(page);
        for (key, record) in records {
            let Ok(record) = Record::decode(record.clone()) else {
                lost += 1;
                continue;
            };
            let writes = record.versions.iter().map(|version| Write::again(key, &record, version, epoch));
            for write in writes {
                match write {
                    Some(write) => salvage.queue.push_back(write),
                    None => lost += 1,
                }
            }
        }
        match progress {
            Progress::More => {}
            Progress::Done => salvage.read = true,
            Progress::Retry => salvage.retry = true,
        }
        self.counts.versions_not_salvaged += lost;
    }

    /// Offers the batch to every owner that can be reached and has not settled it.
    fn offer_batch(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        let owners = cx.other_owners(slot);
        let live: Vec<MemberNumber> =
            owners.iter().copied().filter(|&owner| cx.liveness.is_live(owner)).collect();
        let now_ms = cx.now.mono_ms;
        let salvage = self.salvage(slot).expect("the caller has matched the phase");
        let of = |owner: &MemberNumber| salvage.offers.get(owner).copied();
        let open = live.iter().any(|owner| of(owner) == Some(Offer::Open));
        let settled = owners.iter().filter(|owner| of(owner) == Some(Offer::Settled)).count();
        let patient = now_ms < salvage.since_ms + SALVAGE_PATIENCE_MS;
        let lacks: Vec<MemberNumber> =
            owners.iter().copied().filter(|owner| of(owner) != Some(Offer::Settled)).collect();
        let awaited = lacks.iter().any(|owner| live.contains(owner)) && patient;
        if settled > 0 && !awaited {
            self.counts.writes_salvaged += self.salvage(slot).map_or(0, |salvage| {
                salvage.offers.clear();
                core::mem::take(&mut salvage.batch).len() as u64
            });
            return Next::On;
        }
        let ask: Vec<MemberNumber> =
            lacks.iter().copied().filter(|owner| live.contains(owner) && of(owner).is_none()).collect();
        let writes = salvage.batch.clone();
        for &owner in &ask {
            salvage.offers.insert(owner, Offer::Open);
        }
        let waits = open || !ask.is_empty();
        if !waits {
            // Owners that have refused the batch are asked again after the pause.
            salvage.offers.retain(|_, offer| *offer != Offer::Refused);
        }
        for &owner in &ask {
            let op = cx.next_delivery_id();
            self.offers.insert(op, (slot, owner));
            cx.send(owner, Some(slot), 0, Body::Deliver { op, writes: writes.clone() });
        }
        if let Some(work) = self.work(slot) {
            work.lacks = lacks;
        }
        if waits { Next::Waits } else { Next::BacksOff }
    }

    /// An owner has answered a delivery. Returns false if that delivery was not an offer of salvage.
    pub(crate) fn salvage_answered(
        &mut self,
        from: MemberNumber,
        op: OpId,
        verdicts: &[Delivered],
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(&(slot, owner)) = self.offers.get(&op) else { return false };
        if owner != from {
            return true;
        }
        self.offers.remove(&op);
        if let Some(salvage) = self.salvage(slot) {
            let all = verdicts.len() == salvage.batch.len()
                && verdicts.iter().all(|verdict| *verdict == Delivered::Done);
            salvage.offers.insert(from, if all { Offer::Settled } else { Offer::Refused });
        }
        self.on_progress(slot, cx);
        true
    }

    /// A delivery did not arrive. Returns false if it was not an offer of salvage.
    pub(crate) fn salvage_failed(&mut self, op: OpId, cx: &mut Context<'_>) -> bool {
        let Some((slot, owner)) = self.offers.remove(&op) else { return false };
        if let Some(salvage) = self.salvage(slot) {
            salvage.offers.insert(owner, Offer::Refused);
        }
        self.on_progress(slot, cx);
        true
    }
}
