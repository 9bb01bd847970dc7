//! Fetches a slot from all its other owners concurrently, page by page.
//!
//! A *source* is another owner. If its copy is complete, it sends its records. If it is rebuilding the slot itself, it
//! sends only its buffer, because it has already offered its older data to the other owners.
//!
//! Fetching ends when all reachable owners have sent everything under the same GC watermark. There must be at least N −
//! ⌊N/2⌋ of them (two of three, three of five), and one must be complete. While a layout change copies slots, a new
//! owner needs only a single complete source.

use super::{
    Rebuilds,
    moved::copies,
    work::{Next, Phase},
};
use crate::{
    audit::PageReceipt,
    ids::MemberNumber,
    limits::{CELLS, REBUILD_AGAIN_MS},
    message::{Body, Exchange, ListEnd, OpId, Watermarks},
    replica::{Context, report_receipt},
    slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// A page of a source that is being stored.
#[derive(Debug)]
pub(super) struct ReceivedPage {
    pub(super) end: ListEnd<Bytes>,
    /// How many of its records or writes are not stored yet.
    pub(super) left: usize,
    /// One of them could not be stored. The page is requested again.
    pub(super) failed: bool,
}

impl ReceivedPage {
    /// One item more is counted, which keeps the page open until all lookups have started.
    pub(super) fn new(items: usize, end: ListEnd<Bytes>) -> ReceivedPage {
        ReceivedPage { end, left: items + 1, failed: false }
    }
}

/// Progress in fetching from one source.
#[derive(Debug, Default)]
pub(super) struct SourceProgress {
    /// The incarnation in which the source began to send records; `None` if it has sent none.
    pub(super) incarnation: Option<u32>,
    /// Everything up to this key is stored here.
    pub(super) after: Option<Bytes>,
    /// The session of the pending request.
    pub(super) open: Option<u64>,
    /// The last answer, until all of it is stored.
    pub(super) storing: Option<ReceivedPage>,
    /// The source could not answer. It is asked again after a pause.
    pub(super) refused: bool,
    /// The source sends records, not its buffer.
    pub(super) complete: bool,
    /// Everything that the source has is stored here.
    pub(super) done: bool,
    pub(super) receipt: PageReceipt,
}

/// Progress in fetching a slot.
#[derive(Debug)]
pub(super) struct Rebuilding {
    /// Identifies this rebuild within the process.
    pub(super) round: u64,
    /// Whether the slot has the write fence and GC watermark of a complete owner.
    pub(super) has_watermarks: bool,
    pub(super) sources: BTreeMap<MemberNumber, SourceProgress>,
    /// When sources that were not complete are asked again, in monotonic milliseconds; 0 if that is not planned.
    again_ms: u64,
}

impl Rebuilding {
    pub(super) fn new(round: u64, has_watermarks: bool) -> Rebuilding {
        Rebuilding { round, has_watermarks, sources: BTreeMap::new(), again_ms: 0 }
    }

    /// Answers did not arrive in time. The sources are asked again. A page that is being stored stays, because its lookups will end.
    pub(super) fn give_up(&mut self) {
        for source in self.sources.values_mut().filter(|source| !source.done) {
            (source.open, source.refused) = (None, source.storing.is_none());
        }
    }

    /// The single source of a slot that a layout change copies. A source that has begun to send stays. Otherwise the
    /// choice rotates by slot and by new owner, to spread the work. Owners in the same data centre come first.
    fn only_source(&self, slot: Slot, mut live: Vec<MemberNumber>, cx: &Context<'_>) -> Option<MemberNumber> {
        if !live.is_empty() {
            let holders = cx.layout_record.holders(slot).iter();
            let rank =
                holders.filter(|it| **it < cx.config.me && !cx.layout.owners(slot).contains(it)).count();
            let first = (usize::from(slot.number() / CELLS) + rank) % live.len();
            live.rotate_left(first);
            live.sort_by_key(|&owner| !cx.is_near(owner));
        }
        let usable = |owner: &&MemberNumber| self.sources.get(owner).is_none_or(|source| !source.refused);
        let begun = |owner: &&MemberNumber| {
            self.sources
                .get(owner)
                .is_some_and(|source| source.done || source.complete || source.open.is_some())
        };
        let begun = live.iter().filter(usable).find(begun);
        begun.or_else(|| live.iter().find(usable)).copied()
    }

    /// Rule R105: a source is done only if its receipt agrees. Otherwise it is fetched again after a pause.
    fn check_receipts(&mut self, slot: Slot, cx: &mut Context<'_>) {
        for (&owner, source) in self.sources.iter_mut().filter(|(_, source)| source.done) {
            report_receipt(slot, owner, source.receipt.is_complete(), cx);
            if !source.receipt.is_complete() {
                (source.done, source.refused, source.after) = (false, true, None);
                source.receipt = PageReceipt::default();
            }
        }
    }

    /// No source is complete: asks the sources again later, because an operator may declare a copy complete or restore it.
    fn ask_again(&mut self, now_ms: u64) {
        if self.again_ms != 0 && now_ms >= self.again_ms {
            self.sources.retain(|_, source| !source.done);
            self.again_ms = 0;
        }
        if self.again_ms == 0 {
            self.again_ms = now_ms + REBUILD_AGAIN_MS;
        }
    }

    /// Whether a complete owner has sent anything.
    pub(super) fn has_taken(&self) -> bool {
        self.sources.values().any(|source| source.complete)
    }
}

impl Rebuilds {
    pub(super) fn rebuilding(&mut self, slot: Slot) -> Option<&mut Rebuilding> {
        match &mut self.work(slot)?.phase {
            Phase::Rebuilding(rebuilding) => Some(rebuilding),
            _ => None,
        }
    }

    /// Asks sources for their next pages, or ends the fetching if everything is here.
    pub(super) fn ask_sources(&mut self, slot: Slot, cx: &mut Context<'_>) -> Next {
        let owners = cx.other_owners(slot);
        let mut live: Vec<MemberNumber> =
            owners.iter().copied().filter(|&owner| cx.liveness.is_live(owner)).collect();
        let copies = copies(slot, cx);
        let rebuilding = self.rebuilding(slot).expect("the caller has matched the phase");
        rebuilding.check_receipts(slot, cx);
        if copies {
            live = rebuilding.only_source(slot, live, cx).into_iter().collect();
        }
        let mut ask = Vec::new();
        for &owner in &live {
            let source = rebuilding.sources.entry(owner).or_default();
            if !source.done && source.open.is_none() && source.storing.is_none() && !source.refused {
                ask.push((owner, source.after.clone()));
            }
        }
        // The budget is checked for each page, because a slot may have thousands of them.
        let mut paced = false;
        for (owner, after) in ask {
            if self.may_ask() && (!copies || self.copies.allows()) && cx.may_fetch_from(owner) {
                self.ask_source(slot, owner, after, cx);
            } else {
                paced = true;
            }
        }
        let rebuilding = self.rebuilding(slot).expect("the caller has matched the phase");
        let done = |owner: &MemberNumber| rebuilding.sources.get(owner).is_some_and(|source| source.done);
        let complete = rebuilding.sources.values().any(|source| source.done && source.complete);
        let busy =
            rebuilding.sources.values().any(|source| source.open.is_some() || source.storing.is_some());
        let lacks: Vec<MemberNumber> = owners.iter().copied().filter(|owner| !done(owner)).collect();
        let has: Vec<MemberNumber> = owners.iter().copied().filter(done).collect();
        // This server may have been part of a write quorum and has lost its copy, so the sources must overlap every quorum.
        let enough = complete && (copies || cx.cover_quorums(slot, &has));
        let reached = !lacks.iter().any(|owner| live.contains(owner));
        let ends = enough && reached && !busy;
        if !busy && !paced {
            // Sources that could not answer are asked again after the pause.
            rebuilding.sources.values_mut().for_each(|source| source.refused = false);
            if !complete {
                rebuilding.ask_again(cx.now.mono_ms);
            }
        }
        if let Some(work) = self.work(slot) {
            work.lacks = lacks;
        }
        match () {
            () if ends => self.begin_absorbing(slot, cx),
            () if busy => Next::Waits,
            () if paced && self.may_ask() => Next::Slowed,
            () if paced => Next::Paced,
            () => Next::BacksOff,
        }
    }

    fn ask_source(&mut self, slot: Slot, owner: MemberNumber, after: Option<Bytes>, cx: &mut Context<'_>) {
        let session = cx.next_request_id();
        let meta = cx.stored_meta(slot);
        let watermarks = Watermarks { fence: meta.fence, watermark: meta.watermark };
        if let Some(source) = self.rebuilding(slot).and_then(|rebuilding| rebuilding.sources.get_mut(&owner))
        {
            source.open = Some(session);
            source.receipt.note_request(after.as_ref());
        }
        self.asked.insert(session, (slot, owner));
        let ask = Exchange::Rebuild { session, watermarks, after };
        cx.send(owner, Some(slot), 0, Body::Exchange(ask));
    }

    /// A peer cannot be reached. All requests and offers to it count as refused, and are repeated later.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber, cx: &mut Context<'_>) {
        let asked = self.asked.iter().filter(|(_, (_, of))| *of == peer);
        let asked: Vec<(u64, Slot)> = asked.map(|(&session, &(slot, _))| (session, slot)).collect();
        for (session, slot) in asked {
            self.source_refused(slot, peer, session, cx);
        }
        let offers = self.offers.iter().filter(|(_, (_, of))| *of == peer);
        let offers: Vec<OpId> = offers.map(|(&op, _)| op).collect();
        for op in offers {
            self.salvage_failed(op, cx);
        }
    }

    /// A source cannot serve a request at the moment.
    pub(super) fn source_refused(
        &mut self,
        slot: Slot,
        from: MemberNumber,
        session: u64,
        cx: &mut Context<'_>,
    ) {
        self.asked.remove(&session);
        if let Some(source) = self.rebuilding(slot).and_then(|rebuilding| rebuilding.sources.get_mut(&from))
            && source.open == Some(session)
        {
            (source.open, source.refused) = (None, true);
        }
        self.on_progress(slot, cx);
    }
}
