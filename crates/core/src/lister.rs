//! Lists the live keys of slots for a coordinator: of this shard or of another server.
//!
//! An owner reads its records, a stand-in its hints. A list is in the order of [`Point`]s, so a
//! small slot must be read to its end before any of its keys is known to come next. Of a large slot one page is read by hash. Only as many keys are
//! kept as fit into one answer. No state is kept between two requests.
//!
//! A key with an open proposal is listed without a digest, so that it is read: the proposal may create or delete the key, and its client
//! may have the answer (rule R36).
//!
//! The lister does not decide whether a key exists. The coordinator does, by comparing the lists of several owners.

use crate::{
    bug::Bug,
    counts::KeyTally,
    key::{self, Databases, Namespace, StoredKey},
    limits::{
        CELLS, EARLY_OWNERS, LIST_BYTES, LIST_KEYS, LIST_PAGES, LIST_SLOTS, LISTS_SERVED, LISTS_WAITING,
        SCRUB_BYTES, SCRUB_RECORDS,
    },
    message::{Body, KeyList},
    pages::PageId,
    point::Point,
    replica::Context,
    request::{ListKind, ListScope},
    slot::Slot,
    storage::{JobId, KeyScope, Page, PageEnd, PageLimit},
    task::{KeyListRequest, Requester, Step},
    tree::{self, HashSpan},
    version::Record,
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// These bits are set in the listed digest of a typed value. So a key without them is a string, and `SCAN … TYPE` need not read it.
/// One string in 65,536 has them by chance, which only costs a read.
pub(crate) const TYPED_MARK: u64 = 0xffff << 48;

/// A list that is being made.
#[derive(Debug)]
struct Listing {
    question: KeyListRequest,
    /// The next slot to check.
    next: Option<Slot>,
    /// Slots that are being read.
    reading: usize,
    /// How many slots were begun, and about how many keys they have.
    begun: usize,
    expected: u64,
    /// Each key with the upper half of its record's digest.
    keys: BTreeMap<(Point, Bytes), u64>,
    bytes: usize,
    /// Keys from here on are left for the next list.
    upto: Option<Point>,
    lacking: Vec<Slot>,
}

/// Builds lists of keys, a few at a time, and queues further requests.
#[derive(Debug, Default)]
pub(crate) struct Lister {
    lists: BTreeMap<u64, Listing>,
    /// The number of the last list.
    last: u64,
    /// The pages that are being read: for which list, and of which slot of keys.
    pages: BTreeMap<JobId, (u64, Slot)>,
    waiting: VecDeque<KeyListRequest>,
}

/// Where the keys of a slot are read from.
enum KeySource {
    /// There are none.
    Nothing,
    /// This stored slot.
    Stored(Slot),
    /// This server cannot tell.
    Unknown,
}

impl Lister {
    /// The layout has changed. Requests from the old layout get no answer: the coordinators ask again.
    pub(crate) fn forget(&mut self) {
        self.lists.clear();
        self.pages.clear();
        self.waiting.clear();
    }

    /// A coordinator asks for a list.
    pub(crate) fn asked(&mut self, question: KeyListRequest, cx: &mut Context<'_>) {
        match () {
            () if question.scope.kind == ListKind::Tally => {
                let tally = question
                    .scope
                    .databases
                    .namespace()
                    .filter(|it| Slot::from(*it) == question.from.slot)
                    .and_then(|it| tally(it, cx));
                answer(
                    &question,
                    tally.map(|it| KeyList { tally: Some(Box::new(it)), ..KeyList::default() }),
                    cx,
                );
            }
            () if self.lists.len() < LISTS_SERVED => self.begin(question, cx),
            () if self.waiting.len() < LISTS_WAITING => self.waiting.push_back(question),
            () => answer(&question, None, cx),
        }
    }

    fn begin(&mut self, question: KeyListRequest, cx: &mut Context<'_>) {
        self.last += 1;
        let list = Listing {
            next: Some(question.from.slot),
            question,
            reading: 0,
            begun: 0,
            expected: 0,
            keys: BTreeMap::new(),
            bytes: 0,
            upto: None,
            lacking: Vec::new(),
        };
        self.lists.insert(self.last, list);
        self.advance(self.last, cx);
    }

    /// Begins to read slots that may have keys. Small databases have a key in every other slot, so many are read at a time. The list is
    /// complete when no slot is left.
    fn advance(&mut self, number: u64, cx: &mut Context<'_>) {
        let list = self.lists.get_mut(&number).expect("only a running list advances");
        while list.reading == 0 || self.pages.len() < LIST_PAGES {
            let Some(slot) = list.next_slot() else { break };
            // The proposals come first: one that is committed while the pages are read is in none of them.
            let is_known = list.take_proposals(slot, cx);
            match if is_known { source(slot, list.question.scope.databases, cx) } else { KeySource::Unknown }
            {
                KeySource::Nothing => {}
                KeySource::Unknown => list.lacking.push(slot),
                KeySource::Stored(stored) => {
                    list.reading += 1;
                    list.begun += 1;
                    self.pages.insert(list.read_first_page(stored, cx), (number, slot));
                    list.expected += cx.live(stored);
                }
            }
        }
        if list.reading > 0 {
            return;
        }
        let Listing { question, keys, upto, lacking, .. } =
            self.lists.remove(&number).expect("only a running list advances");
        let keys = keys.into_iter().map(|((_, key), digest)| (key, digest)).collect();
        answer(&question, Some(KeyList { keys, upto, lacking, tally: None }), cx);
    }

    /// Adds a page to its list. Returns false if the page was read for something else.
    pub(crate) fn listed_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        let Some((number, slot)) = self.pages.remove(&page.job) else { return false };
        let Some(list) = self.lists.get_mut(&number) else { return true };
        if list.question.requester.until_ms <= cx.now.mono_ms {
            // Nobody waits for the answer any more.
            self.lists.remove(&number);
        } else if page.result.is_err() || cx.withholds(slot) {
            list.lacking.push(slot);
            list.reading -= 1;
            self.advance(number, cx);
        } else {
            if let Ok(PageEnd::Before(hash)) = page.result {
                list.end_before(Point { slot, hash });
            }
            list.take(page, cx);
            match (page.result, page.records.last()) {
                (Ok(PageEnd::More), Some((last, _))) => {
                    let after = list.resume_after(slot, last);
                    self.pages.insert(cx.page(page.slot, Some(after), PAGE), (number, slot));
                }
                _ => {
                    list.reading -= 1;
                    self.advance(number, cx);
                }
            }
        }
        while self.lists.len() < LISTS_SERVED
            && let Some(question) = self.waiting.pop_front()
        {
            if question.requester.until_ms > cx.now.mono_ms {
                self.begin(question, cx);
            }
        }
        true
    }
}

/// Listed in place of the digest for a key of a namespace whose expiry is due, but not decided (rule R76).
pub(crate) const OVERDUE_DIGEST: u64 = 1;

const PAGE: PageLimit = PageLimit { records: SCRUB_RECORDS, bytes: SCRUB_BYTES };

/// Fewest records of a page by hash. Smaller pages would save little, and cost more round trips.
const LEAST_RECORDS: u64 = 32;

impl Listing {
    fn read_first_page(&self, stored: Slot, cx: &mut Context<'_>) -> JobId {
        let KeyListRequest { from, wanted, scope: ListScope { databases, .. }, .. } = self.question;
        if cx.range_sums(stored).is_none() {
            return cx.page(stored, databases.namespace().map(Namespace::key_prefix), PAGE);
        }
        let span = HashSpan::starting_at(if from.slot == stored { from.hash } else { 0 });
        let keys = (wanted as u64).saturating_sub(self.expected).max(LEAST_RECORDS);
        // Tombstones count towards the limit.
        let records = match databases.namespace() {
            // A few keys should fit into one list, however often they were overwritten.
            Some(_) if cx.hidden(stored).keys_in(0, databases) <= keys => u64::MAX,
            _ => keys.saturating_mul(cx.record_count(stored)) / cx.live(stored).max(1),
        };
        let limit = PageLimit { records: records.clamp(LEAST_RECORDS, PAGE.records as u64) as usize, ..PAGE };
        cx.page_by_hash(stored, alloc::vec![span], KeyScope::Clients(databases), limit)
    }

    /// The key after which the next page begins. It skips the pages of collections and other namespaces, which may be large.
    fn resume_after(&self, slot: Slot, last: &Bytes) -> Bytes {
        match key::namespace_of(last) {
            Some(other) if Some(other) != self.question.scope.databases.namespace() => {
                [&other.key_prefix()[..], &[u8::MAX]].concat().into()
            }
            None if PageId::parse(slot, last).is_some() => {
                PageId { generation: u64::MAX, number: u64::MAX }.key(slot)
            }
            _ => last.clone(),
        }
    }

    /// The next requested slot, unless the list has enough keys or is full.
    fn next_slot(&mut self) -> Option<Slot> {
        loop {
            let slot = self.next.filter(|slot| self.upto.is_none_or(|upto| Point::first(*slot) < upto))?;
            if self.question.ranges.iter().any(|(first, last)| (*first..=*last).contains(&slot)) {
                if self.expected >= self.question.wanted as u64 || self.begun >= LIST_SLOTS {
                    self.upto = Some(Point::first(slot));
                    return None;
                }
                self.next = following(slot);
                return Some(slot);
            }
            self.next = following(slot);
        }
    }

    /// Lists the keys of a slot that have an open proposal. False: these keys are not known yet.
    fn take_proposals(&mut self, slot: Slot, cx: &Context<'_>) -> bool {
        if !cx.holds(slot) || cx.config.bug.is(Bug::ProposalsNotListed) {
            return true;
        }
        let Some(keys) = cx.undecided_keys(slot) else { return cx.layout.owners(slot).len() != EARLY_OWNERS };
        for key in keys {
            if let Some(point) = self.point_of(key, cx) {
                self.add(point, key, 0);
            }
        }
        true
    }

    /// The point of a key that belongs into this list.
    fn point_of(&self, key: &[u8], cx: &Context<'_>) -> Option<Point> {
        let is_asked = |database| self.question.scope.databases.include(database);
        if !matches!(StoredKey::parse(key), StoredKey::Client(database, _) if is_asked(database)) {
            return None;
        }
        let point = Point::of(&cx.layout.spec().digest_key, key);
        (point >= self.question.from && self.upto.is_none_or(|upto| point < upto)).then_some(point)
    }

    fn take(&mut self, page: &Page, cx: &Context<'_>) {
        for (key, record) in &page.records {
            let Some(point) = self.point_of(key, cx) else { continue };
            let digest = match page.slot.keeps_hints() {
                // Only a read can tell what the hints of a key amount to.
                true => 0,
                false => {
                    let Ok(record) = Record::decode(record.clone()) else { continue };
                    let Some(newest) = record.plain(cx.now.wall_ms) else {
                        if self.question.scope.kind == ListKind::Stored && !record.versions.is_empty() {
                            self.add(point, key, 0);
                        } else if cx.is_overdue(page.slot, key, &record) {
                            self.add(point, key, OVERDUE_DIGEST);
                        }
                        continue;
                    };
                    let mark = if newest.typed { TYPED_MARK } else { 0 };
                    (cx.item(page.slot, key, &record).digest >> 64) as u64 | mark
                }
            };
            self.add(point, key, digest);
        }
    }

    /// Adds a key, unless it is listed already.
    fn add(&mut self, point: Point, key: &[u8], digest: u64) {
        self.keys.entry((point, Bytes::copy_from_slice(key))).or_insert_with(|| {
            self.bytes += key.len();
            digest
        });
        while self.keys.len() > LIST_KEYS || self.bytes > LIST_BYTES {
            self.leave_last();
        }
    }

    /// Leaves the last keys for the next list: all that have the same point.
    fn leave_last(&mut self) {
        let upto = self
            .keys
            .last_key_value()
            .map(|((point, _), _)| *point)
            .expect("a list over its limits has keys");
        self.end_before(upto);
    }

    /// Leaves the keys from this point on for the next list.
    fn end_before(&mut self, upto: Point) {
        self.upto = Some(self.upto.map_or(upto, |earlier| earlier.min(upto)));
        while let Some(last) = self.keys.last_entry().filter(|last| last.key().0 >= upto) {
            self.bytes -= last.key().1.len();
            last.remove();
        }
    }
}

/// The next slot of the same cell.
pub(crate) fn following(slot: Slot) -> Option<Slot> {
    Slot::new(slot.number() + CELLS)
}

/// `None`: this server cannot tell.
fn tally(namespace: Namespace, cx: &Context<'_>) -> Option<KeyTally> {
    let slot = Some(Slot::from(namespace)).filter(|slot| cx.holds(*slot) && !cx.withholds(*slot))?;
    let times = cx
        .undecided_keys(slot)?
        .filter_map(|key| cx.acceptor().open_proposal(key))
        .map(|write| (write.time, write.time));
    Some(KeyTally {
        open: times.reduce(|all, one| (all.0.min(one.0), all.1.max(one.1))),
        digest: cx.sums(slot).map(|sums| tree::total(&sums, cx.watermarks(slot).watermark)),
        ..cx.hidden(slot).tally(namespace)
    })
}

fn source(slot: Slot, databases: Databases, cx: &Context<'_>) -> KeySource {
    let has_keys = || cx.hidden(slot).has_keys(cx.live(slot), databases);
    match () {
        () if cx.withholds(slot) => KeySource::Unknown,
        // Without sums, the number of live keys may be wrong too.
        () if cx.holds(slot) && (has_keys() || !cx.has_sums(slot)) => KeySource::Stored(slot),
        () if cx.holds(slot) => KeySource::Nothing,
        () if !cx.stands_in(slot) => KeySource::Unknown,
        () if cx.live(slot.hints()) > 0 => KeySource::Stored(slot.hints()),
        () => KeySource::Nothing,
    }
}

/// Answers a coordinator. `None` refuses the request because the queue is full.
fn answer(question: &KeyListRequest, list: Option<KeyList>, cx: &mut Context<'_>) {
    let Requester { from, op, .. } = question.requester;
    match from == cx.config.me {
        true => cx.queue_step(Step::Listed(op, list)),
        false => cx.send(from, Some(question.from.slot), 0, Body::ListAck { op, list }),
    }
}
