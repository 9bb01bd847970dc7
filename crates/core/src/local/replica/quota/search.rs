//! Reads a namespace for keys to evict (rule R96).
//!
//! A small namespace is read whole, so its order is exact. Of a large one a *sample* is read, and its lowest quarter sets a cutoff. A *scan*
//! in the order of keys then finds the other keys up to that cutoff, which costs far less than reading a block for each key.

use super::{
    super::Context,
    ranking::{Ranking, Victim},
};
use crate::{
    Knob, knob,
    limits::SCRUB_RECORDS,
    local::eviction::{Eviction, Quota, Rank, fresh_from},
    records::key::{Databases, namespace_of},
    records::storage::{JobId, KeyScope, Page, PageEnd, PageLimit},
    records::{slot::Slot, tree::HashSpan, version::Record},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, vec, vec::Vec};
use bytes::Bytes;

/// A sample in the order of hashes ends with this many keys, ...
const SAMPLE_KEYS: Knob = knob!(SAMPLE_KEYS, 500, 1..=4);
/// ... and any sample with this many, ...
pub(super) const SEARCH_KEYS: Knob = knob!(SEARCH_KEYS, 16_384, 4..=8);
/// ... or once it has read this many bytes and has found something.
const SEARCH_BYTES: Knob = knob!(SEARCH_BYTES, 32 << 20, 1..=1_024);
/// A scan pauses when it has found this many keys.
const SCAN_KEYS: Knob = knob!(SCAN_KEYS, 16_384, 1..=4);
/// A scan is replaced by a sample after this many pages in a row without a key.
const EMPTY_PAGES: Knob = knob!(EMPTY_PAGES, 64, 1..=2);
/// A sample is slow after this time in milliseconds, ...
const SLOW_MS: u64 = 250;
/// ... if it has read this many pages. A stall alone must not refuse writes.
const SLOW_PAGES: usize = 8;
/// Keys with an expiry are easy to find if they are at least this part of all keys.
const PLENTY_PART: u64 = 16;

/// Most records that a scan meets are the tombstones of earlier victims, and each page sorts the newest records again.
fn scan_page_limit() -> PageLimit {
    PageLimit { records: 8 * SCRUB_RECORDS.get(), bytes: 768 << 10 }
}

fn page_limit() -> PageLimit {
    PageLimit { records: SCRUB_RECORDS.get(), bytes: 1 << 20 }
}

/// Where the next page begins.
#[derive(Clone, Debug)]
enum SearchPosition {
    AfterKey(Bytes),
    FromHash(u32),
}

impl SearchPosition {
    /// `None`: at the first key.
    fn after(page: &Page, quota: &Quota) -> Option<SearchPosition> {
        match (page.result, page.records.last()) {
            (Ok(PageEnd::Before(hash)), _) => Some(SearchPosition::FromHash(hash)),
            (Ok(PageEnd::More), Some((key, _))) if namespace_of(key) == Some(quota.namespace) => {
                Some(SearchPosition::AfterKey(Bytes::copy_from_slice(key)))
            }
            _ => None,
        }
    }
}

#[derive(Default, Debug)]
struct VictimSample {
    found: BTreeMap<Bytes, Victim>,
    found_bytes: i64,
    read_bytes: usize,
    /// The sample has been at the first key.
    has_start: bool,
    began_ms: u64,
    pages: usize,
}

/// What a page has led to.
pub(super) enum SearchStep {
    /// More pages are needed. Changes do not wait for a slow search that may find nothing.
    Reading { is_worth_waiting: bool },
    /// Enough keys were added to the ranking.
    Done,
    /// These are all evictable keys that the ranking lacks.
    Whole { found: Vec<Victim>, took_ms: u64 },
}

/// What the searches in one namespace remember.
#[derive(Default, Debug)]
pub(super) struct VictimSearch {
    sample: Option<VictimSample>,
    sample_position: Option<SearchPosition>,
    /// While a scan is next: the highest rank that it takes, and from when on writes are fresh.
    cutoff: Option<(Rank, Hlc)>,
    scan_position: Option<SearchPosition>,
    empty_pages: usize,
    /// The keys and the bytes that the ranking has gained since the scan's last pause.
    scanned: (usize, i64),
}

impl VictimSearch {
    /// Whether the namespace is too large to be read whole.
    pub(super) fn is_partial(&self) -> bool {
        self.cutoff.is_some() || matches!(self.sample_position, Some(SearchPosition::FromHash(_)))
    }

    /// The next search begins with a sample.
    pub(super) fn forget_cutoff(&mut self) {
        self.cutoff = None;
    }

    /// Begins to read the next page.
    pub(super) fn read(&mut self, quota: &Quota, cx: &mut Context<'_>) -> JobId {
        let position = if self.cutoff.is_some() { &self.scan_position } else { &self.sample_position };
        if self.cutoff.is_none() && self.sample.is_none() {
            let (has_start, began_ms) = (position.is_none(), cx.now.mono_ms);
            self.sample = Some(VictimSample { has_start, began_ms, ..VictimSample::default() });
        }
        let (slot, databases) = (Slot::from(quota.namespace), Databases::All(Some(quota.namespace)));
        let limit = if self.cutoff.is_some() { scan_page_limit() } else { page_limit() };
        let hash = match position {
            Some(SearchPosition::AfterKey(key)) => return cx.page(slot, Some(key.clone()), limit),
            _ if self.cutoff.is_some() || !samples_by_hash(quota, cx) => {
                return cx.page(slot, Some(quota.namespace.key_prefix()), limit);
            }
            Some(SearchPosition::FromHash(hash)) => *hash,
            None => 0,
        };
        cx.page_by_hash(slot, vec![HashSpan::starting_at(hash)], KeyScope::Clients(databases), page_limit())
    }

    pub(super) fn take(
        &mut self,
        page: &Page,
        known: &mut Ranking,
        quota: &Quota,
        cx: &Context<'_>,
    ) -> SearchStep {
        let Some((cutoff, fresh_from)) = self.cutoff else {
            return self.take_sampled(page, known, quota, cx);
        };
        let before = (known.len(), known.bytes());
        let ranked = victims_in(page, quota, cx).map(|it| it.ranked(quota.eviction, fresh_from));
        ranked.filter(|it| it.rank <= cutoff || it.has_expired()).for_each(|it| known.insert(it.detached()));
        self.empty_pages = if known.len() > before.0 { 0 } else { self.empty_pages + 1 };
        self.scan_position = SearchPosition::after(page, quota);
        self.scanned = (self.scanned.0 + known.len() - before.0, self.scanned.1 + known.bytes() - before.1);
        if self.scan_position.is_none() || self.empty_pages >= EMPTY_PAGES.get() {
            self.cutoff = None;
        } else if self.scanned.0 < SCAN_KEYS.get() && self.scanned.1 < SEARCH_BYTES.get() as i64 {
            return SearchStep::Reading { is_worth_waiting: true };
        }
        (self.scanned, self.empty_pages) = ((0, 0), 0);
        SearchStep::Done
    }

    fn take_sampled(
        &mut self,
        page: &Page,
        known: &mut Ranking,
        quota: &Quota,
        cx: &Context<'_>,
    ) -> SearchStep {
        let mut sample = self.sample.take().expect("a page without a cutoff is read for a sample");
        for victim in victims_in(page, quota, cx).filter(|it| !known.has(&it.key)).map(Victim::detached) {
            sample.found_bytes += victim.bytes;
            sample.found.insert(victim.key.clone(), victim);
        }
        sample.read_bytes += page.records.iter().map(|(key, record)| key.len() + record.len()).sum::<usize>();
        sample.pages += 1;
        self.sample_position = SearchPosition::after(page, quota);
        let (found, took_ms) = (sample.found.len(), cx.now.mono_ms - sample.began_ms);
        if self.sample_position.is_none() && core::mem::replace(&mut sample.has_start, true) {
            return SearchStep::Whole { found: sample.found.into_values().collect(), took_ms };
        }
        let (by_hash, by_use) = (self.is_partial(), quota.eviction.use_order().is_some());
        let (is_slow, has_plenty) = (took_ms >= SLOW_MS && sample.pages >= SLOW_PAGES, has_plenty(quota, cx));
        let is_long = is_slow || sample.read_bytes >= SEARCH_BYTES.get();
        // A few keys may all be in use, such as the locks before a long run of tombstones.
        let is_fair = !(by_use && has_plenty)
            || by_hash && found >= SAMPLE_KEYS.get() / 4
            || sample.found_bytes >= SEARCH_BYTES.get() as i64 && sample.read_bytes >= SEARCH_BYTES.get();
        if !(found >= if by_hash { SAMPLE_KEYS.get() } else { SEARCH_KEYS.get() }
            || found > 0 && is_long && is_fair)
        {
            self.sample = Some(sample);
            return SearchStep::Reading { is_worth_waiting: !is_slow || has_plenty };
        }
        let fresh_from = fresh_from(sample.found.values().map(|it| (it.written, it.bytes as u64)).collect());
        let mut ranked: Vec<_> =
            sample.found.into_values().map(|it| it.ranked(quota.eviction, fresh_from)).collect();
        ranked.sort_unstable();
        // The lowest quarter is limited in bytes too: if a few large keys free enough, many small keys in use must stay.
        let mut left_bytes = if by_use { sample.found_bytes / 4 } else { i64::MAX };
        for (at, victim) in ranked.into_iter().enumerate() {
            if at < found.div_ceil(4) && left_bytes > 0 || victim.has_expired() {
                left_bytes -= victim.bytes;
                self.cutoff = if by_hash { Some((victim.rank, fresh_from)) } else { None };
                known.insert(victim);
            }
        }
        SearchStep::Done
    }
}

fn victims_in(page: &Page, quota: &Quota, cx: &Context<'_>) -> impl Iterator<Item = Victim> {
    let own = page.records.iter().filter(|(key, _)| namespace_of(key) == Some(quota.namespace));
    own.filter_map(|(key, record)| Victim::of(key, &Record::decode(record.clone()).ok()?, quota.eviction, cx))
}

fn keys(quota: &Quota, cx: &Context<'_>) -> u64 {
    cx.storage().hidden(quota.namespace.into()).keys_in(0, Databases::All(Some(quota.namespace)))
}

pub(super) fn expiring_keys(quota: &Quota, cx: &Context<'_>) -> u64 {
    cx.storage().hidden(quota.namespace.into()).tally(quota.namespace).expiring.total()
}

/// Whether a search is sure to find keys.
fn has_plenty(quota: &Quota, cx: &Context<'_>) -> bool {
    quota.eviction.gives_up(false)
        || quota.eviction.gives_up(true) && expiring_keys(quota, cx) * PLENTY_PART >= keys(quota, cx)
}

/// Neighbouring keys often have the same age, so only hashes give a fair sample. Expired keys need none.
fn samples_by_hash(quota: &Quota, cx: &Context<'_>) -> bool {
    quota.eviction != Eviction::None
        && cx.range_sums(quota.namespace.into()).is_some()
        && keys(quota, cx) > cx.config.capacity.large_slot_keys
}
