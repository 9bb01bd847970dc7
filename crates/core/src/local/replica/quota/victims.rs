//! The keys that a full namespace evicts next, and when more of them are searched (rule R96).

use super::{
    ranking::{Ranking, Victim},
    search::{SEARCH_KEYS, SearchStep, VictimSearch, expiring_keys},
};
use crate::{
    Knob, knob,
    local::eviction::{Eviction, Quota},
    local::replica::Context,
    local::replica::proposals::loaded::{NotLoaded, load},
    records::storage::{JobId, Page},
    records::version::Record,
    time::hlc::Now,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;

/// No search begins while this many keys are known.
const MOST_KEYS: Knob = knob!(MOST_KEYS, 4 * SEARCH_KEYS.real, 16..=32);
/// A complete ranking is given up when it has grown to this many keys.
const COMPLETE_KEYS: Knob = knob!(COMPLETE_KEYS, 2 * SEARCH_KEYS.real, 2..=8);
/// A large namespace is searched again when fewer keys and bytes than these are left.
const REFILL: (usize, i64) = (2_048, 4 << 20);
/// A search that has found nothing is followed by this pause, in milliseconds, ...
const PAUSE_MS: u64 = 200;
/// ... plus so many times its own duration.
const PAUSE_FACTOR: u64 = 20;
/// An incomplete ranking is forgotten after this time, because newer keys may expire earlier. Milliseconds.
const KEPT_MS: u64 = 10_000;
/// A complete ranking is checked for expired keys this often, in milliseconds.
const EXPIRY_MS: u64 = 1_000;
/// Everything is forgotten after this time without a search or an eviction, in milliseconds.
const IDLE_MS: u64 = 600_000;

#[derive(Debug)]
struct OpenSearch {
    job: JobId,
    is_worth_waiting: bool,
    is_awaited: bool,
    /// The keys that were written meanwhile, which its pages may lack. `None`: it will not make the ranking complete.
    written: Option<BTreeMap<Bytes, Option<Victim>>>,
}

/// The keys that one namespace may evict. Times are monotonic milliseconds.
#[derive(Default, Debug)]
pub(super) struct Victims {
    known: Ranking,
    /// `known` has all evictable keys, and follows the writes. Under LFU, new keys go before most of the known ones.
    is_complete: bool,
    /// Live keys that a run has deleted. They count as evicted when the delete is decided.
    chosen: BTreeSet<Bytes>,
    search: VictimSearch,
    open: Option<OpenSearch>,
    /// The end of the last search, and of its pause.
    paused_until_ms: u64,
    chosen_ms: u64,
    expired_ms: u64,
}

impl Victims {
    pub(super) fn after(&self, last: Option<&Victim>) -> Option<Arc<Victim>> {
        self.known.after(last)
    }

    /// Whether the rank of a key is still right. If not, the key is ranked again or removed.
    pub(super) fn confirm(&mut self, victim: &Victim, quota: &Quota, cx: &mut Context<'_>) -> bool {
        let present = match victim.used_again(cx) {
            Some(used) => Some(used),
            None => match load(quota.namespace.into(), &victim.key, cx) {
                // The run is repeated when the record is loaded.
                Err(NotLoaded::Pending) => return true,
                Err(NotLoaded::Failed(_)) => None,
                Ok(current) if cx.replica.flushes.deletes(&victim.key, &current.record) => None,
                Ok(current) if victim.is_unchanged(&current.record) => return true,
                Ok(current) => Victim::of(&victim.key, &current.record, quota.eviction, cx),
            },
        };
        self.replace(&victim.key, present, quota.eviction);
        false
    }

    /// Whether [`Victims::replace`] needs the new rank of a written key.
    fn follows_writes(&self) -> bool {
        self.is_complete || self.open.as_ref().is_some_and(|it| it.written.is_some())
    }

    /// What a record that was just stored means for [`Victims::replace`].
    pub(super) fn rank(&self, key: &[u8], record: &[u8], quota: &Quota, cx: &Context<'_>) -> Option<Victim> {
        if !self.follows_writes() {
            return None;
        }
        let record = Record::decode(Bytes::copy_from_slice(record)).ok()?;
        Victim::of(&Bytes::copy_from_slice(key), &record, quota.eviction, cx)
    }

    /// A key has changed. Returns whether a run had chosen it.
    pub(super) fn replace(&mut self, key: &[u8], present: Option<Victim>, eviction: Eviction) -> bool {
        self.known.remove(key);
        if let Some(OpenSearch { written, .. }) = &mut self.open {
            written.take_if(|it| it.len() >= COMPLETE_KEYS.get());
            if let Some(written) = written {
                written.insert(Bytes::copy_from_slice(key), present.clone());
            }
        }
        if self.is_complete && self.known.len() >= COMPLETE_KEYS.get() {
            self.forget();
        } else if self.is_complete && present.is_some() {
            self.known.admit(present, eviction);
        }
        self.chosen.remove(key)
    }

    /// A value was stored. If any key may be evicted, the next search is not in vain.
    pub(super) fn note_value(&mut self, eviction: Eviction, now: Now) {
        if eviction.gives_up(false) {
            self.paused_until_ms = self.paused_until_ms.min(now.mono_ms);
        }
    }

    fn forget(&mut self) {
        (self.known, self.is_complete) = (Ranking::default(), false);
        if let Some(open) = &mut self.open {
            open.written = None;
        }
    }

    /// A run deletes these keys. They stay known, because the run may be repeated.
    pub(super) fn choose(
        &mut self,
        chosen: BTreeMap<Bytes, Arc<Victim>>,
        quota: &Quota,
        cx: &mut Context<'_>,
    ) -> Vec<Bytes> {
        if self.chosen.len() >= MOST_KEYS.get() {
            self.chosen.retain(|key| self.known.has(key));
        }
        self.chosen.extend(chosen.values().filter(|it| !it.has_expired()).map(|it| it.key.clone()));
        self.chosen_ms = cx.now.mono_ms;
        if self.known.len() < REFILL.0 && self.known.bytes() < REFILL.1 && self.search.is_partial() {
            self.begin(quota, cx);
        }
        chosen.into_keys().collect()
    }

    /// Whether a change should wait for more keys.
    pub(super) fn may_find_more(&self, quota: &Quota, cx: &Context<'_>) -> bool {
        if let Some(open) = &self.open {
            return open.is_worth_waiting;
        }
        self.paused_until_ms <= cx.now.mono_ms
            && self.known.len() < MOST_KEYS.get()
            && (quota.eviction.gives_up(false) || expiring_keys(quota, cx) > 0)
    }

    pub(super) fn await_search(&mut self, quota: &Quota, cx: &mut Context<'_>) {
        self.begin(quota, cx).is_awaited = true;
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.open.as_ref().is_some_and(|open| open.is_awaited && open.is_worth_waiting)
    }

    pub(super) fn reads(&self, job: JobId) -> bool {
        self.open.as_ref().is_some_and(|open| open.job == job)
    }

    /// Returns false if nothing is worth keeping.
    pub(super) fn tick(&mut self, now: Now) -> bool {
        if self.is_complete && self.expired_ms + EXPIRY_MS <= now.mono_ms {
            self.expired_ms = now.mono_ms;
            self.known.expire(now.wall_ms);
        } else if !self.is_complete && self.open.is_none() && self.paused_until_ms + KEPT_MS < now.mono_ms {
            self.forget();
            self.search.forget_cutoff();
        }
        self.open.is_some() || now.mono_ms < self.paused_until_ms.max(self.chosen_ms) + IDLE_MS
    }

    fn begin(&mut self, quota: &Quota, cx: &mut Context<'_>) -> &mut OpenSearch {
        self.open.get_or_insert_with(|| OpenSearch {
            written: (quota.eviction.use_order().is_some() && !self.search.is_partial()).then(BTreeMap::new),
            job: self.search.read(quota, cx),
            is_worth_waiting: true,
            is_awaited: false,
        })
    }

    /// Takes a page of the search, and reads the next one or ends the search.
    pub(super) fn take(&mut self, page: &Page, quota: &Quota, cx: &mut Context<'_>) {
        let Some(open) = self.open.take() else { return };
        self.paused_until_ms = cx.now.mono_ms;
        let before = self.known.len();
        match self.search.take(page, &mut self.known, quota, cx) {
            SearchStep::Reading { is_worth_waiting } => {
                // A change that needs many keys runs again only when their number has doubled.
                let has_doubled = self.known.len().checked_ilog2() > before.checked_ilog2();
                let is_awaited = open.is_awaited && !(has_doubled && self.known.len() >= REFILL.0);
                self.open = Some(OpenSearch {
                    job: self.search.read(quota, cx),
                    is_worth_waiting,
                    is_awaited,
                    ..open
                });
            }
            SearchStep::Done => self.is_complete = false,
            SearchStep::Whole { mut found, took_ms } => {
                self.paused_until_ms += if found.is_empty() { PAUSE_MS + PAUSE_FACTOR * took_ms } else { 0 };
                self.is_complete = open.written.is_some() && page.result.is_ok();
                let written = open.written.unwrap_or_default();
                found.retain(|it| !written.contains_key(&it.key));
                self.known.admit(found.into_iter().chain(written.into_values().flatten()), quota.eviction);
            }
        }
    }
}
