//! Sends a slot to an owner that rebuilds it. A complete copy sends its records, stamped with the watermarks from
//! before the read. A copy that is being rebuilt itself sends its buffer. Each request names the place of its page.

use super::{
    phase::IncompleteSlots,
    progress::FetchScope,
    read_ahead::ReadAhead,
    scan::buffered_writes,
    throttle::PageCosts,
    undecided::{BlockedOwners, Verdict},
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{EXCHANGE_BYTES, REBUILD_FEW_RECORDS, REBUILD_RECORDS, REBUILD_SERVED},
    local::audit::{HashedItem, Transfer, TransferKind},
    local::replica::transfers,
    local::replica::{Context, bulk},
    protocol::message::{Body, Exchange, ListEnd, Stamp, Watermarks},
    records::storage::{JobId, LoadError, Page, PageEnd, PageLimit},
    records::{slot::Slot, version::Record},
};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// A page that is being read for another owner.
#[derive(Debug)]
struct PageRead {
    to: MemberNumber,
    session: u64,
    slot: Slot,
    content: PageContent,
}

#[derive(Clone, Copy, Debug)]
enum PageContent {
    /// Records of a complete copy, with the slot's stamp from before the read.
    Records(Stamp, FetchScope),
    Buffer,
}

/// Another owner's request for a page of a slot, with keys above `after`.
#[derive(Debug)]
pub(super) struct PageRequest {
    from: MemberNumber,
    slot: Slot,
    session: u64,
    /// The requester's watermarks.
    watermarks: Watermarks,
    after: Option<Bytes>,
    scope: FetchScope,
}

impl PageRequest {
    /// `None`: the message asks for something else.
    pub(super) fn new(from: MemberNumber, slot: Slot, message: &Exchange) -> Option<PageRequest> {
        let (&session, &watermarks, after, scope) = match message {
            Exchange::Rebuild { session, watermarks, after } => (session, watermarks, after, FetchScope::All),
            Exchange::Supplement { session, watermarks, since, after } => {
                (session, watermarks, after, since.map_or(FetchScope::Root, FetchScope::Newer))
            }
            _ => return None,
        };
        Some(PageRequest { from, slot, session, watermarks, after: after.clone(), scope })
    }
}

/// The pages that are being read for other owners, and requests that wait for the send budget or for a commit.
#[derive(Debug, Default)]
pub(super) struct PageServer {
    pages: BTreeMap<JobId, PageRead>,
    /// Each request with the time of its arrival, in monotonic milliseconds.
    waiting: VecDeque<(PageRequest, u64)>,
    blocked: BlockedOwners,
    costs: PageCosts,
    ahead: ReadAhead,
}

impl PageServer {
    /// The layout has changed. Requests under the old layout get no reply.
    pub(super) fn forget(&mut self) {
        self.pages.clear();
        self.ahead = ReadAhead::default();
        self.waiting.clear();
        self.blocked = BlockedOwners::default();
    }

    /// Whether requests are queued.
    pub(super) fn has_work(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Queues another owner's request for a page. Requests are served in order, as fast as the budget allows.
    pub(super) fn enqueue(&mut self, request: PageRequest, slots: &IncompleteSlots, cx: &mut Context<'_>) {
        match (request.scope, &request.after) {
            (FetchScope::Root, _) => self.blocked.end_pass(request.from, request.slot),
            (_, None) => self.blocked.begin_pass(request.from, request.slot, cx.now.mono_ms),
            (_, Some(_)) => {}
        }
        // An owner that times out repeats its request, and ignores the reply to the earlier request.
        let same =
            |(other, _): &&mut (PageRequest, u64)| (other.from, other.slot) == (request.from, request.slot);
        let is_full = self.pages.len() + self.waiting.len() >= REBUILD_SERVED.get();
        match self.waiting.iter_mut().find(same) {
            Some(earlier) => *earlier = (request, cx.now.mono_ms),
            None if is_full => {
                let PageRequest { from, slot, session, .. } = request;
                return refuse(from, slot, Exchange::Busy { session }, cx);
            }
            None => self.waiting.push_back((request, cx.now.mono_ms)),
        }
        self.serve_waiting(slots, cx);
    }

    /// Serves queued requests while the budget lasts.
    pub(super) fn serve_waiting(&mut self, slots: &IncompleteSlots, cx: &mut Context<'_>) {
        self.ahead.expire(cx.now.mono_ms);
        for _ in 0..self.waiting.len() {
            if !self.costs.allows(self.pages.len(), cx) {
                return;
            }
            let Some((request, asked_ms)) = self.waiting.pop_front() else { return };
            let PageRequest { from, slot, session, .. } = request;
            // A buffer does not claim to have all writes.
            let verdict = if cx.is_complete(slot) {
                self.blocked.judge(from, slot, asked_ms, cx)
            } else {
                Verdict::Serve
            };
            match verdict {
                Verdict::Serve => self.serve(request, slots, cx),
                Verdict::Wait => self.waiting.push_back((request, asked_ms)),
                Verdict::Busy => refuse(from, slot, Exchange::Busy { session }, cx),
            }
        }
    }

    fn serve(&mut self, request: PageRequest, slots: &IncompleteSlots, cx: &mut Context<'_>) {
        let PageRequest { from, slot, session, watermarks, after, scope } = request;
        let limit = page_limit(slot, from, cx);
        let (job, content) = if cx.is_complete(slot) {
            // Rule R5: raise the watermarks first, then read.
            cx.raise_watermarks(slot, watermarks);
            if scope == FetchScope::Root {
                return send_root(from, slot, session, cx);
            }
            if scope == FetchScope::All {
                announce_size(from, slot, session, cx);
            }
            let transfer = transfer(slot, from, scope);
            if let Some((job, page)) = self.ahead.take(transfer, after.as_ref(), cx) {
                let content = PageContent::Records(cx.stamp(slot), scope);
                self.pages.insert(job, PageRead { to: from, session, slot, content });
                if let Some(page) = page {
                    self.send_page(&page, cx);
                }
                return;
            }
            let Ok(after) = transfer.resume(after, &[], cx) else {
                return refuse(from, slot, Exchange::Busy { session }, cx);
            };
            (transfer.read_page(after, limit, cx), PageContent::Records(cx.stamp(slot), scope))
        } else {
            if !slots.get(&slot).is_some_and(|rebuild| rebuild.phase.has_new_copy()) {
                return refuse(from, slot, Exchange::Incomplete { session }, cx);
            }
            (cx.page(slot.hints(), after, limit), PageContent::Buffer)
        };
        self.pages.insert(job, PageRead { to: from, session, slot, content });
    }

    /// Sends a page to the owner that has asked for it. Returns false if the page was read for something else.
    pub(super) fn send_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some(serving) = self.pages.remove(&page.job) else { return self.ahead.keep(page) };
        let PageRead { to, session, slot, content } = serving;
        let bytes = page.records.iter().map(|(key, record)| key.len() + record.len()).sum();
        self.costs.spend(bytes, cx);
        if matches!(content, PageContent::Records(_, FetchScope::Newer(_)))
            && page.result == Ok(PageEnd::More)
        {
            // The scan may have passed many older records.
            transfers::charge(transfers::step_bytes(cx), cx);
        }
        let me = cx.config.me;
        let buffered = |end| Exchange::Buffered { session, writes: buffered_writes(page, me), end };
        let answer = match (content, page.end_by_key()) {
            (PageContent::Records(stamp, scope), Ok(end)) if cx.is_complete(slot) => {
                let (mut records, mut sent) =
                    (Vec::with_capacity(page.records.len()), Vec::with_capacity(page.records.len()));
                for (key, encoded) in page.records.iter().skip(cx.config.bug.is(Bug::RecordNotSent).into()) {
                    if let Ok(record) = Record::decode(encoded.clone()) {
                        if matches!(scope, FetchScope::Newer(since) if record.hi <= since) {
                            continue;
                        }
                        sent.push(HashedItem::of(slot, key, &record, cx));
                    }
                    records.push((key.clone(), encoded.clone()));
                }
                let transfer = transfer(slot, to, scope);
                let answer = if scope == FetchScope::All {
                    let checked = transfer.check_page(page.job, &sent, &end, cx);
                    checked.map(|()| Exchange::Rebuilt { session, stamp, records, end })
                } else {
                    let omitted = transfer.unsent_after(page.job, &sent, &end, cx);
                    omitted.map(|omitted| Exchange::Supplemented { session, stamp, records, end, omitted })
                };
                answer.unwrap_or(Exchange::Busy { session })
            }
            (PageContent::Buffer, Ok(end)) => buffered(end),
            // Unreadable parts of a buffer are left out. More may follow the damage, unless the page is empty.
            (PageContent::Buffer, Err(LoadError::Damaged)) => match page.records.last() {
                Some((last, _)) => buffered(ListEnd::More(last.clone())),
                None => buffered(ListEnd::Complete),
            },
            _ => Exchange::Incomplete { session },
        };
        if page.result != Ok(PageEnd::More) {
            self.blocked.end_pass(to, slot);
        }
        let voted_until_ms = self.blocked.voted_until_ms(to, slot, cx.now.mono_ms);
        if let Exchange::Rebuilt { end: ListEnd::More(last), .. } = &answer
            && cx.acceptor().newest_uncommitted(slot, Some(voted_until_ms)).is_none()
        {
            self.ahead.begin(transfer(slot, to, FetchScope::All), bytes, last, page_limit(slot, to, cx), cx);
        }
        // The requester has lost its votes. So it must not become the only owner with the writes of a batch (rule R36).
        cx.answer(to, slot, cx.acceptor().entered_lsn, Body::Exchange(answer));
        true
    }
}

fn refuse(to: MemberNumber, slot: Slot, answer: Exchange, cx: &mut Context<'_>) {
    cx.send(to, Some(slot), 0, Body::Exchange(answer));
}

fn transfer(slot: Slot, peer: MemberNumber, scope: FetchScope) -> Transfer {
    let kind =
        if let FetchScope::Newer(since) = scope { TransferKind::Newer(since) } else { TransferKind::Copy };
    Transfer { slot, peer, kind }
}

/// Tells the size of a large slot before each page.
fn announce_size(to: MemberNumber, slot: Slot, session: u64, cx: &mut Context<'_>) {
    let keys = cx.storage().live(slot);
    if keys > cx.config.capacity.large_slot_keys {
        cx.send(to, Some(slot), 0, Body::Exchange(Exchange::SlotSize { session, keys }));
    }
}

/// Sends the root of a complete copy in place of its records.
fn send_root(to: MemberNumber, slot: Slot, session: u64, cx: &mut Context<'_>) {
    let Some(omitted) = cx.known_root(slot) else {
        bulk::recount(slot, cx);
        return refuse(to, slot, Exchange::Busy { session }, cx);
    };
    let (stamp, records, end) = (cx.stamp(slot), Vec::new(), ListEnd::Complete);
    let answer = Exchange::Supplemented { session, stamp, records, end, omitted };
    cx.answer(to, slot, cx.acceptor().entered_lsn, Body::Exchange(answer));
}

fn page_limit(slot: Slot, to: MemberNumber, cx: &Context<'_>) -> PageLimit {
    let may_be_long = cx.is_complete(slot);
    let records = REBUILD_RECORDS.get().min(if may_be_long { usize::MAX } else { REBUILD_FEW_RECORDS });
    // A slot gets one page in a round trip.
    let bytes = if cx.is_near(to) { transfers::step_bytes(cx) } else { EXCHANGE_BYTES.get() };
    PageLimit { records, bytes }
}
