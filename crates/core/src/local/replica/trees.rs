//! Maintains the digest trees of this shard's slots. Each write updates the sums of its slot. In addition, a scrub scans slots and recounts
//! their sums:
//!
//! - **Urgent:** a slot whose sums are not known is counted without delay. So is one whose leaves or ranges have become too full or too
//!   empty, but such a *resize* is rate-limited while the shard serves clients: all slots of a shard grow alike, and are due together.
//!   While a load fills a large slot, its resize waits: each page would close a memtable, and the result would soon be outdated.
//! - **Regular:** all slots are counted in turn, to find bit rot and bugs. [`ScrubPace`] says how fast.
//!
//! A recount is exact although writes continue. It adds up the pages, each a snapshot from when it was requested, and all later changes to
//! their keys. Other modules answer the requests of other owners.

use super::{Context, scrub_pace::ScrubPace, size};
use crate::{
    bug::Bug,
    limits::{
        FILLING_KEYS, FILLING_PART, RESIZE_RECORDS_PER_MS, SCRUB_AGAIN_MS, SCRUB_BYTES, SCRUB_PAUSE_MS,
        SCRUB_RECORDS, SCRUB_WAITING, TREE_DEPTH_LEAST,
    },
    local::replica::places,
    protocol::{outbox::Event, task::Step},
    records::storage::{JobId, LoadError, Mutation, Page, PageEnd, PageLimit, Storage},
    records::tree::{self, Deltas, Item, RangeSums, Sum, Sums},
    records::{
        counts::HiddenCounts,
        key::{self, StoredKey},
        slot::Slot,
        version::{Record, RecordHeader},
    },
    time::hlc::Hlc,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use bytes::Bytes;
use core::mem::take;

/// A change to a key that is not counted yet. It is added to the count if the page being read reaches the key.
#[derive(Debug)]
struct PendingDelta {
    key: Bytes,
    live: i8,
    deltas: Deltas,
    bytes: i64,
}

/// A slot that is being counted.
#[derive(Debug)]
struct Recount {
    slot: Slot,
    /// Whether only the number of the slot's leaves or ranges is to change.
    is_resize: bool,
    /// The page that is being read.
    job: Option<JobId>,
    depth: u8,
    /// Keys up to this one are counted.
    after: Option<Bytes>,
    sums: Sums,
    ranges: Option<RangeSums>,
    live: i64,
    hidden: HiddenCounts,
    /// Changes to keys above `after` since the page was requested.
    pending: Vec<PendingDelta>,
}

/// The recounts of a shard's digest trees.
#[derive(Debug, Default)]
pub(crate) struct Trees {
    urgent: Option<Recount>,
    regular: Option<Recount>,
    due: BTreeSet<Slot>,
    /// Slots whose sums an audit needs, or has found not to match. They are counted first.
    suspects: BTreeSet<Slot>,
    /// Large slots whose copy has begun, with the number of keys that they will have.
    presized: BTreeMap<Slot, u64>,
    /// When the rate limit allows the next page of a resize.
    resize_ms: u64,
    /// When to look for large slots again.
    large_ms: u64,
    /// The keys of each large slot at the last look.
    large_keys: BTreeMap<Slot, u64>,
    /// The large slots that had grown fast before that look.
    filling: BTreeSet<Slot>,
    /// The place after the last slot of the regular count.
    next: usize,
    pace: ScrubPace,
    /// The place of the last slot that was counted because its sums were not known.
    unknown: usize,
    /// When to check again for slots with unknown sums.
    next_ms: u64,
    /// Slots whose last scan failed, and when to retry them.
    unreadable: BTreeMap<Slot, u64>,
    /// Whether the last slot chosen for its unknown sums was in `unreadable`. Then the next slot must not be.
    retried: bool,
    /// Slots counted so far.
    counted: u64,
    /// Counted slots whose sums were wrong.
    repaired: u64,
    /// Records changed since the last call of [`Trees::take_changes`].
    changes: u64,
}

impl Trees {
    /// Schedules an urgent recount of a slot's sums.
    pub(super) fn suspect(&mut self, slot: Slot) {
        self.suspects.insert(slot);
    }

    /// Schedules an urgent count of a slot that is being filled.
    pub(super) fn presize(&mut self, slot: Slot, keys: u64) {
        self.presized.insert(slot, keys);
    }

    pub(super) fn is_counting(&self, slot: Slot) -> bool {
        self.urgent.as_ref().is_some_and(|count| count.slot == slot)
    }

    /// Applies a change of a key's size to a running count of its slot.
    pub(super) fn resized(&mut self, slot: Slot, key: &[u8], bytes: i64) {
        for count in self.urgent.iter_mut().chain(&mut self.regular).filter(|count| count.slot == slot) {
            count.note(key, 0, Deltas::new(), bytes);
        }
    }

    /// How many slots were counted, how many of these had wrong sums, and how many are due to be counted.
    pub(super) fn figures(&self) -> (u64, u64, u64) {
        (self.counted, self.repaired, self.due.len() as u64)
    }
}

impl Trees {
    /// Gives up the counts of a slot, because its records will be removed.
    pub(crate) fn drop_count(slot: Slot, cx: &mut Context<'_>) {
        let trees = &mut cx.replica.trees;
        trees.urgent.take_if(|count| count.slot == slot);
        trees.regular.take_if(|count| count.slot == slot);
        trees.due.remove(&slot);
        trees.presized.remove(&slot);
        trees.unreadable.remove(&slot);
    }

    /// Records changed since the last call.
    pub(crate) fn take_changes(cx: &mut Context<'_>) -> u64 {
        take(&mut cx.replica.trees.changes)
    }

    /// Returns what the change of a record adds to the sums of its slot. Also applies the change to a running count of the slot.
    pub(crate) fn changed(
        slot: Slot,
        key: &[u8],
        live: i8,
        old: Item,
        new: Item,
        cx: &mut Context<'_>,
    ) -> Deltas {
        cx.replica.acceptor.invalidate(slot, key);
        if key::is_flush_marker(key) {
            cx.replica.flushes.invalidate(slot);
        }
        let hash = tree::key_hash(&cx.layout.spec().digest_key, key);
        if slot.keeps_hints() || cx.config.bug.is(Bug::SumsNotKept) {
            return Deltas::new();
        }
        cx.replica.trees.changes += 1;
        if !cx.replica.audits.is_idle() {
            cx.replica.audits.record_changed(slot, key, hash, old, new);
        }
        if let Some(end) = new.ends()
            && cx.config.gc
            && old.digest != new.digest
            && cx.expires_soon(end)
        {
            cx.queue_step(Step::Expires(slot, key.into(), end));
        }
        let depth = cx.store.tree_depth(slot);
        if let Some(depth) = depth
            && live != 0
        {
            let keys = cx.storage().live(slot).saturating_add_signed(i64::from(live));
            if tree::depth_for(keys, depth) != depth
                && !Trees::keeps_few_leaves(slot, cx.range_sums(slot).is_some(), cx)
                && cx.replica.trees.due.len() < SCRUB_WAITING.get()
            {
                cx.replica.trees.due.insert(slot);
            }
        }
        for open in [&mut cx.replica.trees.urgent, &mut cx.replica.trees.regular] {
            if let Some(count) = open.as_mut().filter(|count| count.slot == slot) {
                count.change(key, live, old, new, hash);
            }
        }
        depth.map_or(Deltas::new(), |depth| tree::delta(old, new, hash, depth))
    }

    /// Time passed: begins an urgent count if a slot is due, and continues the regular one. Without anti-entropy only suspects are counted.
    pub(crate) fn scrub(cx: &mut Context<'_>) {
        if cx.config.anti_entropy {
            Trees::check_large_slots(cx);
        }
        Trees::advance_urgent(cx);
        if !cx.replica.trees.pace.is_due(cx.now.mono_ms) || !cx.config.anti_entropy {
            return;
        }
        if cx.replica.trees.regular.is_none() {
            cx.replica.trees.regular = Trees::next_regular_slot(cx).map(|slot| Trees::begin_count(slot, cx));
        }
        let trees = &mut cx.replica.trees;
        match &mut trees.regular {
            Some(count) if count.job.is_some() => {}
            Some(count) => {
                if trees.pace.admits(cx.now.mono_ms, cx.load.busy, cx.store.page_is_costly(count.slot)) {
                    count.ask(cx.store);
                }
            }
            None => trees.pace.skip(cx.now.mono_ms),
        }
    }

    fn advance_urgent(cx: &mut Context<'_>) {
        while cx.replica.trees.urgent.is_none()
            && let Some((slot, keys)) = cx.replica.trees.presized.pop_first()
        {
            if cx.is_partial(slot) {
                let ranges = RangeSums::depth_for(keys, cx.config.capacity.large_slot_keys);
                cx.replica.trees.regular.take_if(|count| count.slot == slot);
                cx.replica.trees.urgent = Some(Trees::count_with(slot, tree::depth_for(keys, 0), ranges, cx));
            }
        }
        if cx.replica.trees.urgent.is_none()
            && let Some(count) = Trees::next_urgent_count(cx)
        {
            cx.replica.trees.regular.take_if(|regular| regular.slot == count.slot);
            cx.replica.trees.urgent = Some(count);
        }
        // Records that a filter drops meanwhile would stay in the count.
        cx.replica.trees.urgent.take_if(|count| cx.store.is_filtering(count.slot));
        Trees::continue_urgent_count(cx);
    }

    fn continue_urgent_count(cx: &mut Context<'_>) {
        let trees = &mut cx.replica.trees;
        let is_awaited = !trees.suspects.is_empty() || !trees.presized.is_empty();
        let resize_waits = cx.load.serving && cx.now.mono_ms < trees.resize_ms && !is_awaited;
        // The first ranges of a slot are needed soon, and their count must overtake a load in key order.
        if let Some(count) = trees.urgent.as_mut().filter(|count| count.job.is_none())
            && !(count.is_resize && resize_waits && !trees.filling.contains(&count.slot))
        {
            count.ask(cx.store);
        }
    }

    /// Makes the large slots due whose ranges do not fit their size.
    fn check_large_slots(cx: &mut Context<'_>) {
        if cx.now.mono_ms < cx.replica.trees.large_ms {
            return;
        }
        let (before, filled) = (take(&mut cx.replica.trees.large_keys), take(&mut cx.replica.trees.filling));
        for slot in cx.store.large_slots(cx.config.capacity.large_slot_keys) {
            let keys = cx.store.live(slot);
            cx.replica.trees.large_keys.insert(slot, keys);
            if before.get(&slot).is_some_and(|it| keys > it + FILLING_KEYS.get().max(it / FILLING_PART.get()))
            {
                cx.replica.trees.filling.insert(slot);
            }
            if Trees::postpones_resize(slot, cx) {
                cx.replica.trees.urgent.take_if(|count| count.slot == slot && count.is_resize);
            } else if cx.replica.trees.due.len() < SCRUB_WAITING.get()
                && (filled.contains(&slot) || Trees::needs_other_ranges(slot, cx))
            {
                cx.replica.trees.due.insert(slot);
            }
        }
        cx.replica.trees.large_ms = cx.now.mono_ms + SCRUB_PAUSE_MS;
    }

    fn postpones_resize(slot: Slot, cx: &Context<'_>) -> bool {
        cx.replica.trees.filling.contains(&slot) && cx.range_sums(slot).is_some()
    }

    /// Whether a count would change the number of the slot's ranges, and can be made.
    fn needs_other_ranges(slot: Slot, cx: &Context<'_>) -> bool {
        cx.wanted_range_depth(slot) != cx.range_sums(slot).map(RangeSums::depth)
            && cx.replica.trees.unreadable.get(&slot).is_none_or(|until_ms| *until_ms <= cx.now.mono_ms)
            && !cx.is_partial(slot)
            && cx.admits_cleanup()
    }

    /// Whether a large slot will soon get its range sums. A comparison without them reads the slot at both owners.
    pub(crate) fn awaits_ranges(slot: Slot, cx: &Context<'_>) -> bool {
        cx.config.anti_entropy && cx.range_sums(slot).is_none() && Trees::needs_other_ranges(slot, cx)
    }

    /// Whether the slot's leaves are too full or too empty. Keys that expire are in no leaf, so no count would deepen their tree.
    fn needs_other_leaves(slot: Slot, cx: &Context<'_>) -> bool {
        !Trees::keeps_few_leaves(slot, cx.range_sums(slot).is_some(), cx)
            && cx.storage().sums(slot).is_some_and(|sums| {
                let depth = tree::depth(&sums);
                tree::depth_for(tree::lasting(&sums), depth) > depth
                    || tree::depth_for(cx.storage().live(slot), depth) < depth
            })
    }

    /// Range sums find the differences of a large slot, so further leaves would only cost memory and writes. A namespace keeps them:
    /// it has many writes in flight, and a proof (rule R111) holds only in a leaf without any.
    #[inline(never)]
    fn keeps_few_leaves(slot: Slot, has_ranges: bool, cx: &Context<'_>) -> bool {
        has_ranges && !cx.storage().hidden(slot).has_namespace()
    }

    /// A count that has not read anything yet.
    fn begin_count(slot: Slot, cx: &Context<'_>) -> Recount {
        let depth = tree::depth_for(cx.storage().live(slot), cx.store.tree_depth(slot).unwrap_or(0));
        Trees::count_with(slot, depth, cx.wanted_range_depth(slot), cx)
    }

    fn count_with(slot: Slot, depth: u8, range_depth: Option<u8>, cx: &Context<'_>) -> Recount {
        let (sums, pending) = (Sums::default(), Vec::new());
        Recount {
            slot,
            is_resize: false,
            job: None,
            depth: if Trees::keeps_few_leaves(slot, range_depth.is_some(), cx) {
                TREE_DEPTH_LEAST
            } else {
                depth
            },
            after: None,
            sums,
            ranges: range_depth.map(|depth| RangeSums::new(cx.layout.spec().digest_key, depth)),
            live: 0,
            hidden: HiddenCounts::default(),
            pending,
        }
    }

    fn next_urgent_count(cx: &mut Context<'_>) -> Option<Recount> {
        while let Some(slot) = cx.replica.trees.suspects.pop_first() {
            let retry_ms = cx.replica.trees.unreadable.get(&slot);
            if !cx.is_partial(slot) && retry_ms.is_none_or(|retry_ms| *retry_ms <= cx.now.mono_ms) {
                return Some(Trees::begin_count(slot, cx));
            }
        }
        if !cx.config.anti_entropy {
            return None;
        }
        while let Some(slot) = cx.replica.trees.due.pop_first() {
            if !Trees::postpones_resize(slot, cx)
                && (!cx.is_partial(slot) && Trees::needs_other_leaves(slot, cx)
                    || Trees::needs_other_ranges(slot, cx))
            {
                let is_resize = cx.store.tree_depth(slot).is_some();
                return Some(Recount { is_resize, ..Trees::begin_count(slot, cx) });
            }
        }
        if cx.now.mono_ms < cx.replica.trees.next_ms {
            return None;
        }
        let unknown = Trees::unknown_slot(cx);
        if unknown.is_none() {
            cx.replica.trees.next_ms = cx.now.mono_ms + SCRUB_PAUSE_MS;
        }
        unknown.map(|slot| Trees::begin_count(slot, cx))
    }

    fn next_regular_slot(cx: &mut Context<'_>) -> Option<Slot> {
        let counted = cx.replica.trees.urgent.as_ref().map(|count| count.slot);
        let has_sums = |slot| match cx.storage().leaves_total(slot) {
            Some(total) => total != 0,
            None => cx.storage().sums(slot).is_some_and(|sums| !sums.is_empty()),
        };
        let is_due =
            |(_, slot): &(usize, Slot)| Trees::scrubs(*slot, cx) && counted != Some(*slot) && has_sums(*slot);
        let behind = places::summed_slots(cx.replica.trees.next, cx);
        let (place, slot) = behind.chain(places::summed_slots(0, cx)).find(is_due)?;
        cx.replica.trees.next = place + 1;
        Some(slot)
    }

    /// Whether this shard may count the slot: the slot is in one of its cells, not known to be incomplete, and not being filtered.
    fn scrubs(slot: Slot, cx: &Context<'_>) -> bool {
        slot.cell() % cx.config.shards == cx.config.shard
            && !cx.is_partial(slot)
            && !cx.store.is_filtering(slot)
    }

    /// The next slot whose sums are not known. Slots that could not be read get at most every second turn, because they
    /// may stay unreadable forever.
    fn unknown_slot(cx: &mut Context<'_>) -> Option<Slot> {
        let retried = take(&mut cx.replica.trees.retried);
        let unreadable = &cx.replica.trees.unreadable;
        let is_due =
            |slot: &Slot| unreadable.get(slot).is_none_or(|&until_ms| !retried && until_ms <= cx.now.mono_ms);
        // Resumes at the last such slot, because after damage there are thousands of them.
        let from = cx.replica.trees.unknown;
        let before = places::special_slots(0, cx).take_while(|(place, _)| *place < from);
        let (place, slot) = places::special_slots(from, cx).chain(before).find(|(_, slot)| {
            cx.store.tree_depth(*slot).is_none() && Trees::scrubs(*slot, cx) && is_due(slot)
        })?;
        cx.replica.trees.retried = unreadable.contains_key(&slot);
        cx.replica.trees.unknown = place;
        Some(slot)
    }

    /// Adds a page to its count. Returns false if the page was read for something else.
    pub(crate) fn counted_page(page: &Page, cx: &mut Context<'_>) -> bool {
        let mine = |count: &mut Recount| count.job == Some(page.job);
        let regular = cx.replica.trees.regular.take_if(mine);
        let in_turn = regular.is_some();
        let Some(mut count) = regular.or_else(|| cx.replica.trees.urgent.take_if(mine)) else {
            return false;
        };
        count.take(cx, page);
        if count.is_resize {
            let pause_ms = page.records.len() / RESIZE_RECORDS_PER_MS.get();
            cx.replica.trees.resize_ms = cx.now.mono_ms + pause_ms as u64;
        }
        // Wrong counts may have kept the start from scanning this slot for transactions.
        super::NotedTransactions::note_page(page, cx);
        match page.result {
            Ok(PageEnd::More) if in_turn => cx.replica.trees.regular = Some(count),
            Ok(PageEnd::More | PageEnd::Before(_) | PageEnd::Resume(_)) => {
                cx.replica.trees.urgent = Some(count);
                Trees::continue_urgent_count(cx);
            }
            Ok(PageEnd::Done) => {
                Trees::count_done(count, cx);
                // Thousands of slots may lack their sums, and no other owner gets records from them meanwhile.
                Trees::advance_urgent(cx);
            }
            Err(LoadError::Damaged | LoadError::Io) => {
                cx.replica.trees.unreadable.insert(count.slot, cx.now.mono_ms + SCRUB_AGAIN_MS);
                cx.replica.trees.next_ms = cx.now.mono_ms + SCRUB_PAUSE_MS;
            }
        }
        true
    }

    fn count_done(count: Recount, cx: &mut Context<'_>) {
        cx.replica.trees.counted += 1;
        cx.replica.trees.suspects.remove(&count.slot);
        cx.replica.trees.unreadable.remove(&count.slot);
        let (slot, live) = (count.slot, count.live.max(0) as u64);
        let known = cx.store.sums(slot);
        let right = known.as_deref() == Some(count.sums.list())
            && cx.store.live(slot) == live
            && cx.range_sums(slot) == count.ranges.as_ref()
            && *cx.store.hidden(slot) == count.hidden;
        let is_stale = cx.replica.removals.is_running(slot);
        if right && !is_stale || !cx.admits_cleanup() {
            return;
        }
        let wrong = |sums: &[Sum]| !tree::differing(sums, count.sums.list(), Hlc::ZERO).is_empty();
        let ranges = cx.range_sums(slot).zip(count.ranges.as_ref());
        let is_wrong = known.as_deref().is_some_and(wrong)
            || ranges.is_some_and(|(kept, counted)| kept.sum(1) != counted.sum(1));
        if is_stale {
            cx.replica.removals.counted(slot);
        } else if is_wrong {
            cx.replica.trees.repaired += 1;
            cx.out.events.push(Event::TreeRepaired);
        }
        let tree = Mutation::Tree { live, hidden: &count.hidden, sums: count.sums.list() };
        match cx.range_sums(slot) == count.ranges.as_ref() {
            true => cx.store.apply(slot, &[tree]),
            false => cx.store.apply(slot, &[tree, Mutation::Ranges(count.ranges.as_ref())]),
        };
    }

    /// All hints and stored proposals of a slot were read, and none was added meanwhile. After a gap in the log, the storage's count of
    /// them is only an upper bound.
    pub(crate) fn correct_hint_count(slot: Slot, live: u64, cx: &mut Context<'_>) {
        if cx.storage().live(slot.hints()) > live && cx.admits_cleanup() {
            cx.store.apply(slot.hints(), &[Mutation::Tree { live, hidden: HiddenCounts::NONE, sums: &[] }]);
        }
    }
}

impl Recount {
    fn ask(&mut self, store: &mut dyn Storage) {
        let limit = PageLimit { records: SCRUB_RECORDS.get(), bytes: SCRUB_BYTES.get() };
        self.job = Some(store.page(self.slot, self.after.clone(), limit));
    }

    fn add(&mut self, key: &[u8], live: i8, deltas: &[Sum], bytes: i64) {
        deltas.iter().for_each(|delta| self.sums.add(*delta));
        self.ranges.iter_mut().for_each(|ranges| ranges.add(key, deltas));
        self.live += i64::from(live);
        self.hidden.add(key, live, deltas);
        if let Some(database) = StoredKey::parse(key).database() {
            self.hidden.resize(database, bytes);
        }
    }

    /// Applies a change of a record to the count.
    fn change(&mut self, key: &[u8], live: i8, old: Item, new: Item, hash: u64) {
        self.note(key, live, tree::delta(old, new, hash, self.depth), 0);
    }

    fn note(&mut self, key: &[u8], live: i8, deltas: Deltas, bytes: i64) {
        if self.after.as_ref().is_some_and(|after| key <= &after[..]) {
            return self.add(key, live, &deltas, bytes);
        }
        // If no page is being read, the next page will include the change.
        if self.job.is_some() {
            self.pending.push(PendingDelta { key: Bytes::copy_from_slice(key), live, deltas, bytes });
        }
        if self.pending.len() > SCRUB_WAITING.get() {
            // Only this page is read again: the count of a large, busy slot would never end if it started anew.
            (self.job, self.pending) = (None, Vec::new());
        }
    }

    fn take(&mut self, cx: &Context<'_>, page: &Page) {
        self.job = None;
        let digest_key = &cx.layout.spec().digest_key;
        let has_sums = !self.slot.keeps_hints() && !cx.config.bug.is(Bug::SumsNotKept);
        for (key, stored) in &page.records {
            // Only the size of a key in a namespace needs its value.
            let header = RecordHeader::of(stored).filter(|_| has_sums && !key::is_namespaced(key));
            let (item, is_live, bytes) = match header {
                Some(header) => (Item::of_header(digest_key, self.slot, key, &header), header.has_version, 0),
                None => {
                    let record = Record::decode(stored.clone()).unwrap_or_default();
                    (cx.item(self.slot, key, &record), record.has_value(), size::of_record(key, &record))
                }
            };
            let deltas: Deltas =
                tree::delta(Item::default(), item, tree::key_hash(digest_key, key), self.depth);
            self.add(key, i8::from(is_live), &deltas, bytes);
        }
        if let Some((last, _)) = page.records.last() {
            self.after = Some(last.clone());
        }
        let all = page.result == Ok(PageEnd::Done);
        for change in take(&mut self.pending) {
            // The next page includes the changes of later keys.
            if all || self.after.as_ref().is_some_and(|after| change.key <= *after) {
                self.add(&change.key, change.live, &change.deltas, change.bytes);
            }
        }
    }
}
