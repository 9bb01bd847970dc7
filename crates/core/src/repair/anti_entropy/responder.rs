//! The responder of exchanges. Roots and sums are answered from memory. A list of keys needs a scan of the slot, and
//! records need lookups. Only a few such replies are prepared at a time; further requests get [`Exchange::Busy`]. No
//! state is kept between requests, except for GC rounds (`watched`) and in the [audit](crate::local::audit).

use super::shared_slots::SlotSet;
use crate::{
    Knob,
    base::ids::MemberNumber,
    bug::Bug,
    knob,
    limits::{
        EXCHANGE_BYTES, EXCHANGE_FAR_WINDOW, EXCHANGE_KEYS, EXCHANGE_RECORDS, EXCHANGE_SERVED, EXCHANGE_SUMS,
        EXCHANGE_WAIT_MS, ROUND_WATCHED, SCRUB_BYTES, SCRUB_RECORDS,
    },
    local::audit::{HashedItem, Transfer, TransferKind},
    local::replica::Context,
    local::replica::transfers,
    protocol::message::{Body, Exchange, ListEnd, Stamp, Watermarks},
    protocol::task::{ExchangeTask, Task},
    records::storage::{JobId, Page, PageKind, PageLimit},
    records::tree::{self, RangeSums},
    records::{slot::Slot, version::Record},
    repair::fetch::FetchMode,
    time::hlc::Hlc,
};
use alloc::{
    borrow::Cow,
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// The root of a slot that is not complete or whose sums are not known.
const UNKNOWN_ROOT: u128 = u128::MAX;

/// The peer, session and slot of a request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Requester {
    pub(super) from: MemberNumber,
    pub(super) session: u64,
    pub(super) slot: Slot,
}

impl Requester {
    fn transfer(self) -> Transfer {
        Transfer { slot: self.slot, peer: self.from, kind: TransferKind::Lists(self.session) }
    }
}

/// A list of keys that is being prepared.
#[derive(Debug)]
struct KeyListing {
    requester: Requester,
    names: Vec<u64>,
    mode: FetchMode,
    keys: Vec<(Bytes, u64)>,
    bytes: usize,
    pages: usize,
}

impl KeyListing {
    fn is_full(&self) -> bool {
        self.keys.len() >= EXCHANGE_KEYS.get() || self.bytes >= EXCHANGE_BYTES.get()
    }

    /// Lists the keys of a page until the list is full, and returns how far the slot is listed. The error is the answer to send.
    fn add_page(&mut self, page: &Page, cx: &mut Context<'_>) -> Result<ListEnd<Bytes>, Exchange> {
        let Requester { session, slot, .. } = self.requester;
        if cx.withholds(slot) {
            return Err(Exchange::Incomplete { session });
        }
        let mut end = match page.end_by_key() {
            Ok(end) => end,
            Err(_) if self.mode.is_strict() => return Err(Exchange::Unreadable { session }),
            Err(_) => return Err(Exchange::Incomplete { session }),
        };
        self.pages += 1;
        if cx.config.bug.is(Bug::AnsweredFromDisk) && cx.answerable() > cx.storage().durable() {
            return Ok(ListEnd::Complete);
        }
        let mut listed = Vec::new();
        for (key, record) in &page.records {
            listed.extend(self.add_key(key, record.clone(), cx));
            if self.is_full() {
                let here = ListEnd::More(key.clone());
                end = if cx.config.bug.ends_full_lists() && here == end { ListEnd::Complete } else { here };
                break;
            }
        }
        if self.mode.is_strict() && self.requester.transfer().check_page(page.job, &listed, &end, cx).is_err()
        {
            return Err(Exchange::Unreadable { session });
        }
        Ok(end)
    }

    /// Adds a key to the list if the request covers it, and then returns its item.
    fn add_key(&mut self, key: &Bytes, record: Bytes, cx: &Context<'_>) -> Option<HashedItem> {
        let record = listed_record(record, cx)?;
        let listed @ HashedItem { hash, item } = HashedItem::of(self.requester.slot, key, &record, cx);
        let is_later = matches!(self.mode, FetchMode::Strict { above } if record.hi > above);
        let is_requested = self.names.is_empty() || is_later || tree::holds(&self.names, item, hash);
        if !is_requested {
            return None;
        }
        self.bytes += key.len() + 9;
        self.keys.push((key.clone(), (item.digest >> 64) as u64));
        Some(listed)
    }
}

/// `None` if the root says nothing. A new owner that catches up must not mistake an incomplete copy for an empty one.
fn comparable_root(slot: Slot, cx: &Context<'_>) -> Option<u128> {
    let is_known = !cx.withholds(slot) && cx.has_sums(slot) && !cx.replica.removals.is_running(slot);
    (is_known && !cx.acceptor().may_lack_earlier_decision(slot)).then(|| cx.root(slot))
}

/// A list of records that is being prepared.
#[derive(Debug)]
struct RecordBatch {
    requester: Requester,
    /// The stamp of the slot, taken before any record was read.
    stamp: Stamp,
    left: usize,
    records: Vec<(Bytes, Bytes)>,
    bytes: usize,
}

/// An answer to [`Exchange::Newer`] that waits for its page.
#[derive(Debug)]
struct NewerPage {
    requester: Requester,
    step: u64,
    /// The stamp of the slot, taken before any record was read.
    stamp: Stamp,
    since: Hlc,
    until: Hlc,
}

impl NewerPage {
    fn answer(self, page: Page, cx: &Context<'_>) -> Exchange {
        let NewerPage { requester: Requester { session, slot, .. }, step, stamp, since, until } = self;
        let (Ok(end), false) = (page.end_by_key(), cx.withholds(slot)) else {
            return Exchange::Incomplete { session };
        };
        let mut records = page.records;
        records
            .retain(|(_, record)| Record::time_of(record).is_some_and(|time| since < time && time <= until));
        if cx.config.bug.is(Bug::ExchangeIgnoresTombstones) {
            records.retain(|(_, record)| listed_record(record.clone(), cx).is_some());
        }
        Exchange::NewerRecords { session, step, stamp, records, end }
    }
}

/// The slot of a peer's strict fetch.
#[derive(Debug)]
struct StrictFetchWatch {
    slot: Slot,
    /// A repair has changed the slot since the sums were sent.
    is_repaired: bool,
}

/// The side of anti-entropy that answers: replies that wait for the disk.
#[derive(Debug, Default)]
pub(super) struct Responder {
    listings: BTreeMap<JobId, KeyListing>,
    /// Lists of the keys in ranges, each with the step of its request.
    range_lists: BTreeMap<JobId, (Requester, u64)>,
    newer_pages: BTreeMap<JobId, NewerPage>,
    /// Requests for newer records that wait for the scheduler, each with the time of its arrival.
    queued: VecDeque<(u64, Requester, Exchange)>,
    batches: BTreeMap<u64, RecordBatch>,
    last_batch: u64,
    /// By peer and session. If an entry was evicted, all keys are listed.
    watched: BTreeMap<(MemberNumber, u64), StrictFetchWatch>,
    pub(super) sent_bytes: u64,
}

/// A list of keys ends after this many pages, however few keys it has.
const LIST_PAGES: Knob = knob!(LIST_PAGES, 16, 1..=4);

impl Responder {
    /// The layout has changed. Requests under the old layout get no reply.
    pub(super) fn forget(&mut self) {
        *self =
            Responder { last_batch: self.last_batch, sent_bytes: self.sent_bytes, ..Responder::default() };
    }

    fn watch(&mut self, requester: Requester) {
        if self.watched.len() >= ROUND_WATCHED.get() {
            self.watched.pop_first();
        }
        let Requester { from, session, slot } = requester;
        self.watched.insert((from, session), StrictFetchWatch { slot, is_repaired: false });
    }

    /// Notes that another owner's record was joined into a record of the slot.
    pub(super) fn note_join(&mut self, slot: Slot) {
        for watched in self.watched.values_mut() {
            watched.is_repaired |= watched.slot == slot;
        }
    }

    /// Whether each record is still in the same sum as when the sums were sent, apart from records written since.
    fn are_sums_stable(&self, requester: Requester) -> bool {
        let watched = self.watched.get(&(requester.from, requester.session));
        watched.is_some_and(|watched| watched.slot == requester.slot && !watched.is_repaired)
    }

    fn is_full(&self) -> bool {
        self.listings.len() + self.range_lists.len() + self.batches.len() >= EXCHANGE_SERVED.get()
    }

    /// Answers [`Exchange::Roots`]. Returns whether the roots differ.
    pub(super) fn compare_root(
        &mut self,
        requester: Requester,
        shared: SlotSet,
        root: u128,
        cx: &mut Context<'_>,
    ) -> bool {
        let sums = shared.group_sums(requester.slot.cell(), cx);
        let differs = sums.into_iter().fold(0, u128::wrapping_add) != root;
        let groups = if differs { sums.to_vec() } else { Vec::new() };
        self.reply(requester, Exchange::Groups { session: requester.session, groups }, cx);
        differs
    }

    /// Handles any other request. `shared` are the slots of the cell that the peer compares against this server.
    pub(super) fn asked(
        &mut self,
        requester: Requester,
        shared: SlotSet,
        request: Exchange,
        cx: &mut Context<'_>,
    ) {
        let Requester { from, session, slot } = requester;
        let is_shared = cx.holds(slot) && cx.layout_record.holders(slot).contains(&from);
        match request {
            Exchange::Slots { group, .. } => {
                let slots = shared.of_group(slot.cell(), group);
                let roots = slots.map(|slot| comparable_root(slot, cx).unwrap_or(UNKNOWN_ROOT)).collect();
                self.reply(requester, Exchange::SlotRoots { session, group, roots }, cx);
            }
            // Under the same layout, peers send all other requests only for shared slots.
            _ if !is_shared => {}
            _ if cx.withholds(slot) || cx.acceptor().may_lack_earlier_decision(slot) => {
                self.reply(requester, Exchange::Incomplete { session }, cx);
            }
            // The peer would fetch the flushed records that it has removed.
            Exchange::Sums { .. }
            | Exchange::Keys { .. }
            | Exchange::Ranges { .. }
            | Exchange::RangeKeys { .. }
                if cx.replica.removals.is_running(slot) =>
            {
                self.reply(requester, Exchange::Incomplete { session }, cx);
            }
            Exchange::Sums { watermarks, watch, .. } => {
                if watch {
                    self.watch(requester);
                }
                cx.raise_watermarks(slot, watermarks);
                let watermarks = cx.watermarks(slot);
                let sums = cx
                    .storage()
                    .sums(slot)
                    .filter(|sums| sums.len() <= EXCHANGE_SUMS.get())
                    .map(Cow::into_owned);
                self.reply(requester, Exchange::SlotSums { session, watermarks, sums }, cx);
            }
            // The peer would search the slot, only to find what this server has missed.
            Exchange::Keys { above: None, .. } | Exchange::Ranges { .. }
                if cx.replica.backlog.is_resyncing(slot, cx.now.mono_ms)
                    && !self.watched.contains_key(&(from, session)) =>
            {
                self.reply(requester, Exchange::Incomplete { session }, cx);
            }
            Exchange::Ranges { step, names, .. } => {
                let sums = |own: &RangeSums| {
                    Some((own.depth(), names.iter().map(|name| own.sum(*name)).collect::<Option<_>>()?))
                };
                let (depth, sums) = cx.range_sums(slot).and_then(sums).unwrap_or_default();
                self.reply(requester, Exchange::RangeSums { session, step, depth, sums }, cx);
            }
            // The queue holds the windows of many peers: after `Busy` a peer would begin the slot again.
            Exchange::Newer { .. } if self.queued.len() < EXCHANGE_SERVED.real * EXCHANGE_FAR_WINDOW.real => {
                self.queued.push_back((cx.now.mono_ms, requester, request));
                self.read_newer_pages(cx);
            }
            Exchange::Newer { .. } => self.reply(requester, Exchange::Busy { session }, cx),
            _ if self.is_full() => self.reply(requester, Exchange::Busy { session }, cx),
            Exchange::Keys { names, after, above, .. } => {
                let mode = above.map_or(FetchMode::BestEffort, |above| FetchMode::Strict { above });
                // A best-effort list is not audited: no data is dropped because of it, and it must work without sums.
                let after =
                    if mode.is_strict() { requester.transfer().resume(after, &names, cx) } else { Ok(after) };
                let Ok(after) = after else { return self.reply(requester, Exchange::Busy { session }, cx) };
                let listing = KeyListing { requester, names, mode, keys: Vec::new(), bytes: 0, pages: 0 };
                self.read_next_page(listing, after, cx);
            }
            Exchange::RangeKeys { step, spans, .. } => {
                let limit = PageLimit { records: EXCHANGE_KEYS.get(), bytes: EXCHANGE_BYTES.get() };
                self.range_lists
                    .insert(requester.transfer().read_spans(&spans, limit, cx), (requester, step));
            }
            Exchange::Want { watermarks, keys, .. } => self.look_up_records(requester, watermarks, keys, cx),
            _ => {}
        }
    }

    pub(super) fn needs_ticks(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Begins the queued requests that the scheduler allows. The clients are at this server, not at the one that returns.
    pub(super) fn read_newer_pages(&mut self, cx: &mut Context<'_>) {
        while let Some(&(asked_ms, ..)) = self.queued.front()
            && self.newer_pages.len() < EXCHANGE_SERVED.get()
            && (transfers::may_step(cx) || cx.now.mono_ms >= asked_ms + EXCHANGE_WAIT_MS)
            && let Some((_, requester, Exchange::Newer { step, watermarks, since, until, after, .. })) =
                self.queued.pop_front()
        {
            let Requester { session, slot, .. } = requester;
            if cx.withholds(slot) {
                self.reply(requester, Exchange::Incomplete { session }, cx);
                continue;
            }
            cx.raise_watermarks(slot, watermarks);
            let stamp = cx.stamp(slot);
            // Rule R108: below the watermark the scan could find collected records.
            let since = since.max(stamp.watermark);
            // Storing a record takes longer than comparing a key.
            let limit =
                PageLimit { records: EXCHANGE_KEYS.get().div_ceil(4), bytes: transfers::step_bytes(cx) };
            let job = cx.page_for(PageKind::Newer(since), slot, after, limit);
            self.newer_pages.insert(job, NewerPage { requester, step, stamp, since, until });
        }
    }

    fn reply(&mut self, requester: Requester, answer: Exchange, cx: &mut Context<'_>) {
        self.sent_bytes += answer.bytes() as u64;
        cx.send(requester.from, Some(requester.slot), 0, Body::Exchange(answer));
    }

    fn read_next_page(&mut self, listing: KeyListing, after: Option<Bytes>, cx: &mut Context<'_>) {
        let limit = PageLimit { records: SCRUB_RECORDS.get(), bytes: SCRUB_BYTES.get() };
        let job = listing.requester.transfer().read_page(after, limit, cx);
        self.listings.insert(job, listing);
    }

    /// Adds a page to a list of keys. Returns false if the page was read for something else.
    pub(super) fn listed_page(&mut self, page: Page, cx: &mut Context<'_>) -> bool {
        if let Some((requester, step)) = self.range_lists.remove(&page.job) {
            self.reply(requester, range_list(requester, step, page, cx), cx);
            return true;
        }
        if let Some(newer) = self.newer_pages.remove(&page.job) {
            transfers::charge(page.records.iter().map(|(key, record)| key.len() + record.len()).sum(), cx);
            if page.records.last().is_some_and(|(_, record)| Record::time_of(record) <= Some(newer.since)) {
                // The scan has passed many old records, which it does not return.
                transfers::charge(EXCHANGE_BYTES.get(), cx);
            }
            self.reply(newer.requester, newer.answer(page, cx), cx);
            self.read_newer_pages(cx);
            return true;
        }
        let Some(mut listing) = self.listings.remove(&page.job) else { return false };
        let requester = listing.requester;
        let session = requester.session;
        if listing.mode.is_strict() && !self.are_sums_stable(requester) {
            listing.names.clear();
        }
        let answer = match listing.add_page(&page, cx) {
            Ok(ListEnd::More(last)) if !listing.is_full() && listing.pages < LIST_PAGES.get() => {
                self.read_next_page(listing, Some(last), cx);
                return true;
            }
            Ok(end) => Exchange::KeyList { session, keys: listing.keys, end },
            Err(refusal) => refusal,
        };
        self.reply(requester, answer, cx);
        true
    }

    fn look_up_records(
        &mut self,
        requester: Requester,
        watermarks: Watermarks,
        keys: Vec<Bytes>,
        cx: &mut Context<'_>,
    ) {
        // Rule R5: raise the watermarks first, then read.
        cx.raise_watermarks(requester.slot, watermarks);
        let stamp = cx.stamp(requester.slot);
        self.last_batch += 1;
        let number = self.last_batch;
        let keys: Vec<Bytes> = keys.into_iter().take(EXCHANGE_RECORDS.get()).collect();
        // The extra count keeps the batch open until all lookups have started.
        let batch = RecordBatch { requester, stamp, left: keys.len() + 1, records: Vec::new(), bytes: 0 };
        self.batches.insert(number, batch);
        for key in keys {
            cx.look_up(requester.slot, key, Task::Exchange(Box::new(ExchangeTask::AddToBatch(number))));
        }
        self.add_to_batch(number, None, cx);
    }

    /// Adds a looked-up record to its batch, and replies after the last one. `None` adds nothing.
    pub(super) fn add_to_batch(&mut self, number: u64, record: Option<(Bytes, Bytes)>, cx: &mut Context<'_>) {
        // A layout change discards open batches.
        let Some(batch) = self.batches.get_mut(&number) else { return };
        batch.left -= 1;
        if let Some((key, record)) = record
            && !record.is_empty()
            && batch.bytes < EXCHANGE_BYTES.get()
        {
            batch.bytes += key.len() + record.len();
            batch.records.push((key, record));
        }
        if batch.left > 0 {
            return;
        }
        let RecordBatch { requester, stamp, records, bytes, .. } =
            self.batches.remove(&number).expect("it was found above");
        transfers::charge(bytes, cx);
        let answer = match cx.withholds(requester.slot) {
            true => Exchange::Incomplete { session: requester.session },
            false => Exchange::Records { session: requester.session, stamp, records },
        };
        self.reply(requester, answer, cx);
    }
}

/// The answer to [`Exchange::RangeKeys`]. Collectable records are left out: the requester may have collected them already.
fn range_list(requester: Requester, step: u64, page: Page, cx: &mut Context<'_>) -> Exchange {
    let Requester { session, slot, .. } = requester;
    let Ok(end) = page.end_by_hash() else { return Exchange::Incomplete { session } };
    if cx.withholds(slot) || page.records.len() > EXCHANGE_KEYS.real {
        return Exchange::Incomplete { session };
    }
    let watermark = cx.watermarks(slot).watermark;
    let (mut keys, mut items) = (Vec::new(), Vec::new());
    for (key, record) in page.records.into_iter().skip(cx.config.bug.is(Bug::RecordNotSent).into()) {
        let Some(record) = listed_record(record, cx) else { continue };
        let hashed @ HashedItem { item, .. } = HashedItem::of(slot, &key, &record, cx);
        items.push(hashed);
        if item.ends().is_none_or(|end| end > watermark) {
            keys.push((key, (item.digest >> 64) as u64));
        }
    }
    match requester.transfer().check_spans(page.job, &items, end, cx) {
        Ok(()) => Exchange::RangeList { session, step, keys, end },
        Err(_) => Exchange::Incomplete { session },
    }
}

/// Records that cannot be decoded are in no list: finding damage is the job of the storage engine.
fn listed_record(record: Bytes, cx: &Context<'_>) -> Option<Record> {
    let is_ignored =
        |record: &Record| record.versions.is_empty() && cx.config.bug.is(Bug::ExchangeIgnoresTombstones);
    Record::decode(record).ok().filter(|record| !is_ignored(record))
}
