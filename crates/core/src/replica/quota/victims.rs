//! Finds the keys that a full namespace gives up next.
//!
//! A small namespace is read whole, so its order is exact. Of a large one each search reads a sample, and keeps the lowest quarter.

use super::super::{Context, size};
use crate::{
    eviction::{Eviction, Quota, Rank},
    key::{Databases, namespace_of},
    limits::SCRUB_RECORDS,
    slot::Slot,
    storage::{JobId, KeyScope, Page, PageEnd, PageLimit},
    tree::HashSpan,
    version::Record,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec,
    vec::Vec,
};
use bytes::Bytes;
use core::ops::Bound::{Excluded, Unbounded};

const PAGE: PageLimit = PageLimit { records: SCRUB_RECORDS, bytes: 1 << 20 };
/// A search in the order of hashes ends with so many keys, ...
const SAMPLE_KEYS: usize = 2_000;
/// ... and any search with so many, ...
const SEARCH_KEYS: usize = 16_384;
/// ... or once it has read so many bytes and has found something.
const SEARCH_BYTES: usize = 32 << 20;
/// No search begins while so many keys are known.
const MOST_KEYS: usize = 4 * SEARCH_KEYS;
/// The next sample is read when fewer keys than this are left.
const REFILL_KEYS: usize = 128;
/// A search is slow after this time in milliseconds, ...
const SLOW_MS: u64 = 250;
/// ... if it has read so many pages. A stall alone must not refuse writes.
const SLOW_PAGES: usize = 8;
/// A search that has found nothing is followed by this pause, in milliseconds, ...
const PAUSE_MS: u64 = 200;
/// ... plus so many times its own duration.
const PAUSE_FACTOR: u64 = 20;
/// The keys are forgotten after this time, because newer ones may expire earlier. Milliseconds.
const KEPT_MS: u64 = 10_000;
/// The position of the next sample is forgotten after this time, in milliseconds.
const IDLE_MS: u64 = 600_000;

/// A key that may be evicted. The lowest goes first.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Victim {
    rank: Rank,
    pub(super) key: Bytes,
}

impl Victim {
    fn of(key: &[u8], record: &Record, eviction: Eviction, wall_ms: u64) -> Option<Victim> {
        let expiry = match (record.plain(wall_ms), eviction) {
            (None, _) if !record.versions.is_empty() => 0,
            (None, _) | (_, Eviction::None) => return None,
            (Some(version), Eviction::Volatile) => version.expires_ms?,
            (Some(_), Eviction::All) => u64::MAX,
        };
        Some(Victim { rank: (expiry, record.hi), key: Bytes::copy_from_slice(key) })
    }

    fn has_expired(&self) -> bool {
        self.rank.0 == 0
    }

    /// Whether this is still the record that was ranked.
    pub(super) fn is_unchanged(&self, record: &Record) -> bool {
        record.hi == self.rank.1 && !record.versions.is_empty()
    }
}

/// Where the next page begins.
#[derive(Clone, Debug)]
enum SearchPosition {
    AfterKey(Bytes),
    FromHash(u32),
}

#[derive(Debug)]
struct VictimSearch {
    job: JobId,
    found: BTreeMap<Victim, i64>,
    read_bytes: usize,
    /// The search has been at the first key.
    has_start: bool,
    began_ms: u64,
    pages: usize,
    /// Changes do not wait for a slow search that may find nothing.
    is_worth_waiting: bool,
    is_awaited: bool,
}

/// The keys that one namespace may evict, with their sizes. Times are monotonic milliseconds.
#[derive(Default, Debug)]
pub(super) struct Victims {
    known: BTreeMap<Victim, i64>,
    /// Live keys that a run has deleted. They count as evicted when the delete is decided.
    chosen: BTreeSet<Bytes>,
    /// `None`: at the first key.
    position: Option<SearchPosition>,
    search: Option<VictimSearch>,
    /// The end of the last search, and of its pause.
    rests_until_ms: u64,
}

impl Victims {
    pub(super) fn after(&self, last: Option<&Victim>) -> Option<(Victim, i64)> {
        let mut later = self.known.range::<Victim, _>((last.map_or(Unbounded, Excluded), Unbounded));
        later.next().map(|(victim, bytes)| (victim.clone(), *bytes))
    }

    pub(super) fn remove(&mut self, victim: &Victim) {
        self.known.remove(victim);
        self.chosen.remove(&victim.key);
    }

    /// A run deletes these keys. They stay known, because the run may be repeated.
    pub(super) fn choose(&mut self, chosen: Vec<Victim>, quota: &Quota, cx: &mut Context<'_>) -> Vec<Bytes> {
        self.chosen.extend(chosen.iter().filter(|it| !it.has_expired()).map(|it| it.key.clone()));
        if self.known.len() < REFILL_KEYS && matches!(self.position, Some(SearchPosition::FromHash(_))) {
            self.begin(quota, cx);
        }
        chosen.into_iter().map(|victim| victim.key).collect()
    }

    pub(super) fn take_chosen(&mut self, key: &[u8]) -> bool {
        self.chosen.remove(key)
    }

    /// Whether a change should wait for more keys.
    pub(super) fn may_find_more(&self, quota: &Quota, cx: &Context<'_>) -> bool {
        if let Some(search) = &self.search {
            return search.is_worth_waiting;
        }
        let has_expiring = || cx.hidden(quota.namespace.into()).tally(quota.namespace).expiring.total() > 0;
        self.rests_until_ms <= cx.now.mono_ms
            && self.known.len() < MOST_KEYS
            && (quota.eviction == Eviction::All || has_expiring())
    }

    pub(super) fn await_search(&mut self, quota: &Quota, cx: &mut Context<'_>) {
        self.begin(quota, cx).is_awaited = true;
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.search.as_ref().is_some_and(|search| search.is_awaited && search.is_worth_waiting)
    }

    pub(super) fn reads(&self, job: JobId) -> bool {
        self.search.as_ref().is_some_and(|search| search.job == job)
    }

    /// Returns false if nothing is worth keeping.
    pub(super) fn tick(&mut self, now_ms: u64) -> bool {
        let idle_ms = if self.search.is_some() { 0 } else { now_ms.saturating_sub(self.rests_until_ms) };
        if idle_ms > KEPT_MS {
            self.known.retain(|victim, _| self.chosen.contains(&victim.key));
        }
        idle_ms < IDLE_MS
    }

    fn begin(&mut self, quota: &Quota, cx: &mut Context<'_>) -> &mut VictimSearch {
        self.search.get_or_insert_with(|| VictimSearch {
            job: read(self.position.clone(), quota, cx),
            found: BTreeMap::new(),
            read_bytes: 0,
            has_start: self.position.is_none(),
            began_ms: cx.now.mono_ms,
            pages: 0,
            is_worth_waiting: true,
            is_awaited: false,
        })
    }

    /// Takes a page of the search, and reads the next one or ends the search.
    pub(super) fn take(&mut self, page: &Page, quota: &Quota, cx: &mut Context<'_>) {
        let Some(mut search) = self.search.take() else { return };
        let is_own = |key: &Bytes| namespace_of(key) == Some(quota.namespace);
        for (key, record) in page.records.iter().filter(|(key, _)| is_own(key)) {
            search.read_bytes += key.len() + record.len();
            let Ok(record) = Record::decode(record.clone()) else { continue };
            let victim = Victim::of(key, &record, quota.eviction, cx.now.wall_ms)
                .filter(|it| !self.known.contains_key(it));
            search.found.extend(victim.map(|victim| (victim, size::of_record(key, &record))));
        }
        self.position = match (page.result, page.records.last()) {
            (Ok(PageEnd::Before(hash)), _) => Some(SearchPosition::FromHash(hash)),
            (Ok(PageEnd::More), Some((key, _))) if is_own(key) => {
                Some(SearchPosition::AfterKey(Bytes::copy_from_slice(key)))
            }
            _ => None,
        };
        let (found, took_ms) = (search.found.len(), cx.now.mono_ms - search.began_ms);
        let is_whole = self.position.is_none() && core::mem::replace(&mut search.has_start, true);
        let most = if matches!(self.position, Some(SearchPosition::FromHash(_))) {
            SAMPLE_KEYS
        } else {
            SEARCH_KEYS
        };
        search.pages += 1;
        let is_slow = took_ms >= SLOW_MS && search.pages >= SLOW_PAGES;
        search.is_worth_waiting = !is_slow || quota.eviction == Eviction::All;
        let is_long = is_slow || search.read_bytes >= SEARCH_BYTES;
        if !(is_whole || found >= most || found > 0 && is_long) {
            self.search = Some(VictimSearch { job: read(self.position.clone(), quota, cx), ..search });
            return;
        }
        let kept = if is_whole { found } else { found.div_ceil(4) };
        let lowest =
            search.found.into_iter().enumerate().take_while(|(at, (it, _))| *at < kept || it.has_expired());
        self.known.extend(lowest.map(|(_, victim)| victim));
        self.rests_until_ms = cx.now.mono_ms + if found == 0 { PAUSE_MS + PAUSE_FACTOR * took_ms } else { 0 };
    }
}

fn read(position: Option<SearchPosition>, quota: &Quota, cx: &mut Context<'_>) -> JobId {
    let (slot, databases) = (Slot::from(quota.namespace), Databases::All(Some(quota.namespace)));
    // Neighbouring keys often have the same age, so only hashes give a fair sample. Expired keys need none.
    let samples = quota.eviction != Eviction::None
        && cx.range_sums(slot).is_some()
        && cx.hidden(slot).keys_in(0, databases) > cx.config.capacity.large_slot_keys;
    let hash = match position {
        Some(SearchPosition::AfterKey(key)) => return cx.page(slot, Some(key), PAGE),
        _ if !samples => return cx.page(slot, Some(quota.namespace.key_prefix()), PAGE),
        Some(SearchPosition::FromHash(hash)) => hash,
        None => 0,
    };
    cx.page_by_hash(slot, vec![HashSpan::starting_at(hash)], KeyScope::Clients(databases), PAGE)
}
