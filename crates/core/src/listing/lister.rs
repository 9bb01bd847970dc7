//! Lists the live keys of slots for a coordinator: of this shard or of another server.
//!
//! An owner reads its records, a stand-in its hints. A list is in the order of [`Point`]s, so a
//! small slot must be read to its end before any of its keys is known to come next. Of a large slot one page is read by hash. Only as many keys are
//! kept as fit into one answer. A small namespace is listed from its name index, and `KEYS` reads a large one in the order of names.
//!
//! A key with an open proposal is listed without a digest, so that it is read: the proposal may create or delete the key, and its client
//! may have the answer (rule R36).
//!
//! The lister does not decide whether a key exists. The coordinator does, by comparing the lists of several owners.

use crate::{
    Knob,
    bug::Bug,
    knob,
    limits::{
        CELLS, EARLY_OWNERS, LIST_BYTES, LIST_KEYS, LIST_PAGES, LIST_SLOTS, LISTS_SERVED, LISTS_WAITING,
        SCRUB_BYTES, SCRUB_RECORDS,
    },
    local::replica::proposals::Acceptor,
    local::replica::{Context, IndexState, KeySummary, KnownFlushes, NameIndexes},
    protocol::message::{Body, KeyCursor, KeyList, ListEnd, Listed},
    protocol::request::{ListKind, ListScope},
    protocol::task::{KeyListRequest, Requester, Step},
    records::counts::KeyTally,
    records::key::{self, Databases, Namespace, StoredKey},
    records::point::Point,
    records::slot::Slot,
    records::storage::{JobId, KeyScope, Page, PageEnd, PageKind, PageLimit},
    records::tree::{self, HashSpan},
    records::version::Record,
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use bytes::Bytes;

/// A list that is being made.
#[derive(Debug)]
struct Listing {
    request: KeyListRequest,
    /// The next slot to check.
    next: Option<Slot>,
    /// Monotonic milliseconds.
    began_ms: u64,
    /// Slots that are being read.
    reading: usize,
    /// How many slots were begun, and about how many keys they have.
    begun: usize,
    expected: u64,
    keys: BTreeMap<(Point, Bytes), Listed>,
    bytes: usize,
    /// Keys from here on are left for the next list.
    upto: Option<Point>,
    /// In the order of names: keys above this one are left for the next list, ...
    last: Option<Bytes>,
    /// ... and so many pages were read.
    pages: usize,
    /// From before any record was read: a later flush may have come with a new value.
    flushes: KnownFlushes,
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
    /// The requests that wait for a name index.
    unindexed: Vec<KeyListRequest>,
}

/// Where the keys of a slot are read from.
enum KeySource {
    /// There are none.
    Nothing,
    /// The slot itself, or the slot of its hints.
    Scan(Slot),
    /// This server cannot tell.
    Unknown,
}

impl Lister {
    /// The layout has changed. Requests from the old layout get no answer: the coordinators ask again.
    pub(crate) fn forget(&mut self) {
        self.lists.clear();
        self.pages.clear();
        self.waiting.clear();
        self.unindexed.clear();
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) {
        NameIndexes::tick(cx);
        self.resume_unindexed(cx);
    }

    fn resume_unindexed(&mut self, cx: &mut Context<'_>) {
        for request in core::mem::take(&mut self.unindexed) {
            if request.requester.until_ms > cx.now.mono_ms {
                self.asked(request, cx);
            }
        }
    }

    /// A coordinator asks for a list.
    pub(crate) fn asked(&mut self, request: KeyListRequest, cx: &mut Context<'_>) {
        if request.scope.kind == ListKind::Tally {
            let tally = namespace_of(&request).and_then(|namespace| tally(namespace, cx));
            let list =
                tally.map(|it| KeyList { tally: Some(Box::new(it)), ..KeyList::empty(ListEnd::Complete) });
            return answer(&request, list, cx);
        }
        // A small slot would be read whole anyway.
        let awaits_index =
            index_state(&request, cx) == IndexState::Building && cx.range_sums(request.from.slot).is_none();
        if awaits_index && self.unindexed.len() < LISTS_WAITING.get() {
            self.unindexed.push(request);
        } else if self.lists.len() < LISTS_SERVED.get() {
            self.begin(request, cx);
        } else if self.waiting.len() < LISTS_WAITING.get() {
            self.waiting.push_back(request);
        } else {
            answer(&request, None, cx);
        }
    }

    fn begin(&mut self, request: KeyListRequest, cx: &mut Context<'_>) {
        self.last += 1;
        let list = Listing {
            next: Some(request.from.slot),
            flushes: flushes_of(request.from.slot, request.scope, cx),
            request,
            began_ms: cx.now.mono_ms,
            reading: 0,
            begun: 0,
            expected: 0,
            keys: BTreeMap::new(),
            bytes: 0,
            upto: None,
            last: None,
            pages: 0,
            lacking: Vec::new(),
        };
        self.lists.insert(self.last, list);
        self.advance(self.last, cx);
    }

    /// Begins to read slots that may have keys. Small databases have a key in every other slot, so many are read at a time. The list is
    /// complete when no slot is left.
    fn advance(&mut self, number: u64, cx: &mut Context<'_>) {
        let list = self.lists.get_mut(&number).expect("only a running list advances");
        while list.reading == 0 || self.pages.len() < LIST_PAGES.get() {
            let Some(slot) = list.next_slot(cx.now.mono_ms) else { break };
            // The proposals come first: one that is committed while the pages are read is in none of them.
            let is_known = list.take_proposals(slot, cx);
            match if is_known { source(slot, list, cx) } else { KeySource::Unknown } {
                KeySource::Nothing => {}
                KeySource::Unknown => list.lacking.push(slot),
                KeySource::Scan(stored)
                    if stored == list.request.from.slot
                        && index_state(&list.request, cx) == IndexState::Ready =>
                {
                    list.take_index(slot, cx)
                }
                KeySource::Scan(stored) => {
                    list.reading += 1;
                    list.begun += 1;
                    self.pages.insert(list.read_first_page(stored, cx), (number, slot));
                    list.expected += cx.storage().live(stored);
                }
            }
        }
        if list.reading > 0 {
            return;
        }
        let Listing { request, keys, next, upto, last, lacking, .. } =
            self.lists.remove(&number).expect("only a running list advances");
        let keys = keys.into_iter().map(|((_, key), listed)| (key, listed)).collect();
        let end = match (last, upto.or(next.map(Point::first))) {
            (Some(key), _) => ListEnd::More(KeyCursor::Last(key)),
            (None, Some(point)) => ListEnd::More(KeyCursor::Before(point)),
            // No slot is left, and no key was left out.
            (None, None) => ListEnd::Complete,
        };
        answer(&request, Some(KeyList { keys, end, lacking, tally: None }), cx);
    }

    /// Adds a page to its list. Returns false if the page was read for something else.
    pub(crate) fn listed_page(&mut self, page: &Page, cx: &mut Context<'_>) -> bool {
        if NameIndexes::paged(page, cx) {
            self.resume_unindexed(cx);
            return true;
        }
        let Some((number, slot)) = self.pages.remove(&page.job) else { return false };
        let Some(list) = self.lists.get_mut(&number) else { return true };
        if list.request.requester.until_ms <= cx.now.mono_ms {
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
                (Ok(PageEnd::More), Some((last, _))) if list.continues_after(last) => {
                    let after = list.resume_after(last);
                    self.pages.insert(
                        cx.page_for(PageKind::Keys, page.slot, Some(after), full_page()),
                        (number, slot),
                    );
                }
                _ => {
                    list.reading -= 1;
                    self.advance(number, cx);
                }
            }
        }
        while self.lists.len() < LISTS_SERVED.get()
            && let Some(request) = self.waiting.pop_front()
        {
            if request.requester.until_ms > cx.now.mono_ms {
                self.begin(request, cx);
            }
        }
        true
    }
}

fn full_page() -> PageLimit {
    PageLimit { records: SCRUB_RECORDS.get(), bytes: SCRUB_BYTES.get() }
}

/// Fewest records of a page by hash. Smaller pages would save little, and cost more round trips.
const LEAST_RECORDS: Knob<u64> = knob!(LEAST_RECORDS, 32, 1..=4);

/// Most records of such a page in a large namespace. Other namespaces of the shard wait while a page is compared.
const NAMESPACE_RECORDS: Knob<u64> = knob!(NAMESPACE_RECORDS, 256, 1..=8);

/// For so many milliseconds the list of a flush goes on beyond [`LIST_SLOTS`]. With few keys in a slot, round trips would cost more than keys.
const FLUSH_LIST_MS: Knob<u64> = knob!(FLUSH_LIST_MS, 100, 1..=2);

/// A list in the order of names ends after so many pages, however few keys match.
const NAME_PAGES: Knob = knob!(NAME_PAGES, 32, 1..=4);

/// Standalone clients expect a few keys in one reply. So up to this many keys of a namespace are listed at once, whatever is wanted.
pub(crate) const NAMESPACE_PAGE_KEYS: Knob = knob!(NAMESPACE_PAGE_KEYS, 512, 1..=8);

impl Listing {
    /// With a name filter: how all listed stored keys begin.
    fn stored_prefix(&self) -> Option<Bytes> {
        let (names, Databases::One(database)) = (self.request.names.as_ref()?, self.request.scope.databases)
        else {
            return None;
        };
        Some(key::stored(database, names.prefix.clone()))
    }

    /// Whether a further page is read after one that ends with this key.
    fn continues_after(&mut self, key: &Bytes) -> bool {
        let Some(prefix) = self.stored_prefix() else { return true };
        if *key > prefix && !key.starts_with(&prefix) || self.last.as_ref().is_some_and(|last| last <= key) {
            return false;
        }
        self.pages += 1;
        if self.pages == NAME_PAGES.get() {
            self.keys.retain(|(_, listed), _| listed <= key);
            self.last = Some(key.clone());
        }
        self.pages < NAME_PAGES.get()
    }

    fn take_index(&mut self, slot: Slot, cx: &Context<'_>) {
        let is_small = self.flushes.count_keys(slot, self.request.scope.databases, cx)
            <= NAMESPACE_PAGE_KEYS.get() as u64;
        let wanted = self.keys.len() + self.request.wanted.max(LEAST_RECORDS.get() as usize);
        for (&(hash, ref key), summary) in NameIndexes::keys(slot, self.request.from.hash, cx) {
            let is_full = self.keys.len() >= wanted && !is_small && self.request.names.is_none();
            if is_full && hash > self.request.from.hash || self.upto.is_some_and(|upto| upto.hash <= hash) {
                return self.end_before(Point { slot, hash });
            }
            if let Some(point) = self.point_of(key, cx) {
                self.add_summary(point, key, summary, cx);
            }
        }
    }

    fn add_summary(&mut self, point: Point, key: &[u8], summary: &KeySummary, cx: &Context<'_>) {
        let is_collectable = || {
            summary.expires_ms != u64::MAX && summary.collectable_from <= cx.watermarks(point.slot).watermark
        };
        let listed = match &self.flushes {
            KnownFlushes::Marker(marker) if marker.deletes_origin(key, Some(summary.origin)) => return,
            KnownFlushes::Unknown => Listed::Undecided,
            _ if summary.is_locked => Listed::Undecided,
            _ if cx.now.wall_ms < summary.expires_ms && !is_collectable() => {
                if summary.is_typed {
                    Listed::Typed(summary.digest)
                } else {
                    Listed::String(summary.digest)
                }
            }
            _ if self.request.scope.kind == ListKind::Stored => Listed::Typed(summary.digest),
            _ if is_collectable() => return,
            _ if crate::operations::expiry::is_near_expiry(key, Some(summary.expires_ms), cx) => {
                Listed::Undecided
            }
            _ if cx.decides_expiry(key) => Listed::Overdue,
            _ => return,
        };
        self.add(point, key, listed);
    }

    fn read_first_page(&self, stored: Slot, cx: &mut Context<'_>) -> JobId {
        let KeyListRequest { from, wanted, scope: ListScope { databases, .. }, .. } = self.request;
        if let Some((prefix, names)) = self.stored_prefix().zip(self.request.names.as_ref()) {
            return cx.page_for(
                PageKind::Keys,
                stored,
                Some(key::before(&prefix).max(names.after.clone())),
                full_page(),
            );
        }
        if cx.range_sums(stored).is_none() {
            return cx.page_for(
                PageKind::Keys,
                stored,
                databases.namespace().map(Namespace::key_prefix),
                full_page(),
            );
        }
        let span = HashSpan::starting_at(if from.slot == stored { from.hash } else { 0 });
        let keys = (wanted as u64).saturating_sub(self.expected).max(LEAST_RECORDS.get());
        // Tombstones count towards the limit.
        let needed = keys.saturating_mul(cx.record_count(stored)) / cx.storage().live(stored).max(1);
        let records = match databases.namespace() {
            // A few keys should fit into one list, however often they were overwritten.
            Some(_) if cx.storage().hidden(stored).keys_in(0, databases) <= keys => u64::MAX,
            Some(_) => needed.min(NAMESPACE_RECORDS.get()),
            None => needed,
        };
        let records = records.max(LEAST_RECORDS.get()).min(SCRUB_RECORDS.get() as u64) as usize;
        let limit = PageLimit { records, ..full_page() };
        cx.page_of_names(stored, span, KeyScope::Clients(databases), limit)
    }

    /// The key after which the next page begins. It skips internal keys, such as pages and last replies, and other namespaces. Both may be many.
    fn resume_after(&self, last: &Bytes) -> Bytes {
        match key::namespace_of(last) {
            Some(other) if Some(other) != self.request.scope.databases.namespace() => {
                [&other.key_prefix()[..], &[u8::MAX]].concat().into()
            }
            None if StoredKey::parse(last) == StoredKey::Internal => key::after_internal().max(last.clone()),
            _ => last.clone(),
        }
    }

    /// The next requested slot, unless the list has enough keys or is full.
    fn next_slot(&mut self, now_ms: u64) -> Option<Slot> {
        let has_time =
            self.request.scope.kind == ListKind::Stored && now_ms < self.began_ms + FLUSH_LIST_MS.get();
        loop {
            let slot = self.next.filter(|slot| self.upto.is_none_or(|upto| Point::first(*slot) < upto))?;
            if self.request.ranges.iter().any(|(first, last)| (*first..=*last).contains(&slot)) {
                if self.expected >= self.request.wanted as u64 || self.begun >= LIST_SLOTS.get() && !has_time
                {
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
        let Some(keys) = Acceptor::undecided_keys(slot, cx) else {
            return cx.layout.owners(slot).len() != EARLY_OWNERS;
        };
        for key in keys {
            if let Some(point) = self.point_of(key, cx) {
                self.add(point, key, Listed::Undecided);
            }
        }
        true
    }

    /// The point of a key that belongs into this list.
    fn point_of(&self, key: &[u8], cx: &Context<'_>) -> Option<Point> {
        let is_asked = |database| self.request.scope.databases.include(database);
        if !matches!(StoredKey::parse(key), StoredKey::Client(database, _) if is_asked(database)) {
            return None;
        }
        if let Some(names) = &self.request.names {
            let (name, infix) = (key::name(key), &names.infix[..]);
            let has_infix =
                || infix.is_empty() || name.windows(infix.len()).any(|it| it[0] == infix[0] && it == infix);
            let is_within = || names.after < key && self.last.as_ref().is_none_or(|last| key <= last);
            // With one point for all keys, the list is in the order of names.
            return (name.starts_with(&names.prefix) && has_infix() && is_within())
                .then_some(self.request.from);
        }
        let point = Point::of(&cx.layout.spec().digest_key, key);
        (point >= self.request.from && self.upto.is_none_or(|upto| point < upto)).then_some(point)
    }

    fn take(&mut self, page: &Page, cx: &Context<'_>) {
        for (key, record) in &page.records {
            let Some(point) = self.point_of(key, cx) else { continue };
            if page.slot.keeps_hints() {
                // Only a read can tell what the hints of a key amount to.
                self.add(point, key, Listed::Undecided);
            } else if let Some(summary) = Record::decode(record.clone())
                .ok()
                .filter(|it| !self.flushes.marker().is_some_and(|marker| marker.deletes(key, it)))
                .and_then(|it| KeySummary::of(page.slot, key, &it, cx))
            {
                self.add_summary(point, key, &summary, cx);
            }
        }
    }

    /// Adds a key, unless it is listed already.
    fn add(&mut self, point: Point, key: &[u8], listed: Listed) {
        self.keys.entry((point, Bytes::copy_from_slice(key))).or_insert_with(|| {
            self.bytes += key.len();
            listed
        });
        while self.keys.len() > LIST_KEYS.get() || self.bytes > LIST_BYTES.get() {
            self.defer_last_keys();
        }
    }

    /// Leaves the last keys for the next list: all that have the same point.
    fn defer_last_keys(&mut self) {
        if self.request.names.is_some() {
            self.bytes -= self.keys.pop_last().map_or(0, |((_, key), _)| key.len());
            let ((_, last), _) = self.keys.last_key_value().expect("one key alone fits into a list");
            self.last = Some(last.clone());
            return;
        }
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
fn tally(namespace: Namespace, cx: &mut Context<'_>) -> Option<KeyTally> {
    let slot = Slot::from(namespace);
    if !cx.holds(slot) || cx.withholds(slot) {
        return None;
    }
    let flushes = KnownFlushes::of(slot, cx);
    let times = Acceptor::undecided_keys(slot, cx)?
        .filter_map(|key| cx.acceptor().open_proposal(key))
        .map(|write| (write.time, write.time));
    let mut tally = cx.storage().hidden(slot).tally(namespace);
    let mut digest = cx.storage().sums(slot).map(|sums| tree::total(&sums, cx.watermarks(slot).watermark));
    if let Some(marker) = flushes.marker()
        && let discounted = marker.discount(cx.storage().hidden(slot)).tally(namespace)
        && discounted != tally
    {
        // The sum changes with each flushed key that gets its tombstone, so the owners compare their numbers instead.
        if let Some(digest) = &mut digest {
            let numbers = discounted.keys.numbers().iter().chain([&discounted.bytes]);
            *digest =
                cx.layout.spec().digest_key.name(&Vec::from_iter(numbers.flat_map(|it| it.to_le_bytes())));
        }
        tally = discounted;
    }
    if matches!(flushes, KnownFlushes::Unknown) {
        digest = None;
    }
    Some(KeyTally { open: times.reduce(|all, one| (all.0.min(one.0), all.1.max(one.1))), digest, ..tally })
}

/// The namespace of a request, if the request begins in its slot.
fn namespace_of(request: &KeyListRequest) -> Option<Namespace> {
    request.scope.databases.namespace().filter(|it| Slot::from(*it) == request.from.slot)
}

fn index_state(request: &KeyListRequest, cx: &mut Context<'_>) -> IndexState {
    namespace_of(request).map_or(IndexState::Absent, |it| NameIndexes::request(it, cx))
}

/// The flushes whose keys a list leaves out.
fn flushes_of(slot: Slot, scope: ListScope, cx: &mut Context<'_>) -> KnownFlushes {
    let applies = scope.databases.namespace().is_some()
        && scope.kind == ListKind::Live
        && cx.holds(slot)
        && !cx.withholds(slot);
    if applies { KnownFlushes::of(slot, cx) } else { KnownFlushes::None }
}

fn source(slot: Slot, list: &Listing, cx: &Context<'_>) -> KeySource {
    let has_keys = || list.flushes.count_keys(slot, list.request.scope.databases, cx) > 0;
    if cx.withholds(slot) {
        KeySource::Unknown
    } else if cx.holds(slot) {
        // Without sums, the number of live keys may be wrong too.
        if has_keys() || !cx.has_sums(slot) { KeySource::Scan(slot) } else { KeySource::Nothing }
    } else if cx.stands_in(slot) {
        if cx.storage().live(slot.hints()) > 0 { KeySource::Scan(slot.hints()) } else { KeySource::Nothing }
    } else {
        KeySource::Unknown
    }
}

/// Answers a coordinator. `None` refuses the request because the queue is full.
fn answer(request: &KeyListRequest, list: Option<KeyList>, cx: &mut Context<'_>) {
    let Requester { from, op, .. } = request.requester;
    match from == cx.config.me {
        true => cx.queue_step(Step::Listed(op, list)),
        false => cx.send(from, Some(request.from.slot), 0, Body::ListAck { op, list }),
    }
}
