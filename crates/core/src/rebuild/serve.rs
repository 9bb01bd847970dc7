//! Sends a slot to an owner that rebuilds it. A complete copy sends its records, stamped with the watermarks from
//! before the read. A copy that is being rebuilt itself sends its buffer. Each request names the place of its page.

use super::{
    Rebuilds,
    buffer::buffered_writes,
    moved::is_copying,
    undecided::{BlockedOwners, Verdict},
    work::Phase,
};
use crate::{
    audit::{HashedItem, Transfer, TransferKind},
    bug::Bug,
    ids::MemberNumber,
    limits::{
        EXCHANGE_BYTES, REBUILD_LEAST_BYTES, REBUILD_PAGE_BYTES, REBUILD_RECORDS, REBUILD_SERVED,
        REBUILD_TICK_BYTES,
    },
    message::{Body, Exchange, ListEnd, Stamp, Watermarks},
    replica::Context,
    slot::Slot,
    storage::{JobId, LoadError, Page, PageLimit},
    version::Record,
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
    /// The stamp of the slot, taken before the page was read; `None` if the page is from the buffer.
    stamp: Option<Stamp>,
}

/// Another owner's request for a page of a slot, with keys above `after`.
#[derive(Debug)]
pub(crate) struct PageRequest {
    pub(crate) from: MemberNumber,
    pub(crate) slot: Slot,
    pub(crate) session: u64,
    /// The requester's watermarks.
    pub(crate) watermarks: Watermarks,
    pub(crate) after: Option<Bytes>,
}

/// The pages that are being read for other owners, and requests that wait for the send budget or for a commit.
#[derive(Debug, Default)]
pub(crate) struct Served {
    pages: BTreeMap<JobId, PageRead>,
    /// Each request with the time of its arrival, in monotonic milliseconds.
    waiting: VecDeque<(PageRequest, u64)>,
    blocked: BlockedOwners,
    /// Bytes that may be sent before the next tick.
    budget: i64,
    /// The average size of recent pages in bytes: the estimate for each page that is being read.
    page_bytes: usize,
}

impl Served {
    /// The layout has changed. Requests under the old layout get no reply.
    pub(super) fn forget(&mut self) {
        self.pages.clear();
        self.waiting.clear();
        self.blocked = BlockedOwners::default();
    }

    /// Whether requests are queued.
    pub(super) fn has_work(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Refills the budget on a tick. Unused budget does not accumulate: a burst would delay clients.
    pub(super) fn refill(&mut self, bytes: usize) {
        self.budget = (self.budget + bytes as i64).min(bytes as i64);
    }

    fn may_read(&self) -> bool {
        let expected = if self.page_bytes == 0 { EXCHANGE_BYTES.get() } else { self.page_bytes };
        self.budget > (self.pages.len() * expected) as i64
    }

    fn spend(&mut self, bytes: usize) {
        let bytes = bytes + REBUILD_PAGE_BYTES;
        // The debt is capped: paying off many large pages would delay other requests until they time out.
        self.budget = (self.budget - bytes as i64).max(-(REBUILD_TICK_BYTES as i64));
        self.page_bytes = (3 * self.page_bytes + bytes) / 4;
    }
}

impl Rebuilds {
    /// Queues another owner's request for a page. Requests are served in order, as fast as the budget allows.
    pub(crate) fn asked_for(&mut self, question: PageRequest, cx: &mut Context<'_>) {
        // An owner that times out repeats its request, and ignores the reply to the earlier request.
        let same =
            |(other, _): &&mut (PageRequest, u64)| (other.from, other.slot) == (question.from, question.slot);
        let is_full = self.served.pages.len() + self.served.waiting.len() >= REBUILD_SERVED.get();
        match self.served.waiting.iter_mut().find(same) {
            Some(earlier) => *earlier = (question, cx.now.mono_ms),
            None if is_full => {
                let PageRequest { from, slot, session, .. } = question;
                return self.answer_rebuild(from, slot, Exchange::Busy { session }, cx);
            }
            None => self.served.waiting.push_back((question, cx.now.mono_ms)),
        }
        self.serve_waiting(cx);
    }

    /// Serves queued requests while the budget lasts.
    pub(super) fn serve_waiting(&mut self, cx: &mut Context<'_>) {
        for _ in 0..self.served.waiting.len() {
            if !self.served.may_read() {
                return;
            }
            let Some((question, asked_ms)) = self.served.waiting.pop_front() else { return };
            let PageRequest { from, slot, session, .. } = question;
            // A buffer does not claim to have all writes.
            let verdict = if cx.is_complete(slot) {
                self.served.blocked.judge(&question, asked_ms, cx)
            } else {
                Verdict::Serve
            };
            match verdict {
                Verdict::Serve => self.serve(question, cx),
                Verdict::Wait => self.served.waiting.push_back((question, asked_ms)),
                Verdict::Busy => self.answer_rebuild(from, slot, Exchange::Busy { session }, cx),
            }
        }
    }

    fn serve(&mut self, question: PageRequest, cx: &mut Context<'_>) {
        let PageRequest { from, slot, session, watermarks, after } = question;
        // Replies for clients queue behind a whole page on the link, so a layout change uses small pages while clients are served.
        let bytes =
            if is_copying(cx) && cx.load.serving { REBUILD_LEAST_BYTES } else { EXCHANGE_BYTES.get() };
        let limit = PageLimit { records: REBUILD_RECORDS.get(), bytes };
        let (job, stamp) = if cx.is_complete(slot) {
            // Rule R5: raise the watermarks first, then read.
            cx.raise_watermarks(slot, watermarks);
            let transfer = Transfer { slot, peer: from, kind: TransferKind::Copy };
            let Ok(after) = transfer.resume(after, &[], cx) else {
                return self.answer_rebuild(from, slot, Exchange::Busy { session }, cx);
            };
            (transfer.read_page(after, limit, cx), Some(cx.stamp(slot)))
        } else {
            let phase = self.slots.get(&slot).map(|work| &work.phase);
            if !matches!(phase, Some(Phase::Rebuilding(_) | Phase::Absorbing(_))) {
                return self.answer_rebuild(from, slot, Exchange::Incomplete { session }, cx);
            }
            (cx.page(slot.hints(), after, limit), None)
        };
        self.served.pages.insert(job, PageRead { to: from, session, slot, stamp });
    }

    fn answer_rebuild(&mut self, to: MemberNumber, slot: Slot, answer: Exchange, cx: &mut Context<'_>) {
        cx.send(to, Some(slot), 0, Body::Exchange(answer));
    }

    /// Sends a page to the owner that has asked for it. Returns false if the page was read for something else.
    pub(crate) fn send_served_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some(serving) = self.served.pages.remove(&page.job) else { return false };
        let PageRead { to, session, slot, stamp } = serving;
        self.served.spend(page.records.iter().map(|(key, record)| key.len() + record.len()).sum());
        let me = cx.config.me;
        let buffered = |end| Exchange::Buffered { session, writes: buffered_writes(page, me), end };
        let answer = match (stamp, page.end_by_key()) {
            (Some(stamp), Ok(end)) if cx.is_complete(slot) => {
                let skipped = cx.config.bug.is(Bug::RecordNotSent).into();
                let records = Vec::from_iter(page.records.iter().skip(skipped).cloned());
                let item = |(key, record): &(Bytes, Bytes)| {
                    Some(HashedItem::of(slot, key, &Record::decode(record.clone()).ok()?, cx))
                };
                let sent = Vec::from_iter(records.iter().filter_map(item));
                let transfer = Transfer { slot, peer: to, kind: TransferKind::Copy };
                match transfer.check_page(page.job, &sent, &end, cx) {
                    Ok(()) => Exchange::Rebuilt { session, stamp, records, end },
                    Err(_) => Exchange::Busy { session },
                }
            }
            (None, Ok(end)) => buffered(end),
            // Unreadable parts of a buffer are left out. More may follow the damage, unless the page is empty.
            (None, Err(LoadError::Damaged)) => match page.records.last() {
                Some((last, _)) => buffered(ListEnd::More(last.clone())),
                None => buffered(ListEnd::Complete),
            },
            _ => Exchange::Incomplete { session },
        };
        // The requester has lost its votes. So it must not become the only owner with the writes of a batch (rule R44).
        cx.answer(to, slot, cx.acceptor().entered_lsn(), Body::Exchange(answer));
        true
    }
}
