//! Keeps namespaces within their sizes (rule R65). The proposer asks here for each change of a batch. Keys that must make room are deleted by
//! the same batch.

mod poll;
mod ranking;
mod search;
mod victims;

use super::{Context, growth::items_and_bytes, size, uses};
use crate::{
    Knob,
    base::{ids::MemberNumber, small_map::SmallMap},
    bug::Bug,
    changes::{change::Entry, pages::generation_of},
    knob,
    local::eviction::Quota,
    protocol::message::{KeyList, OpId},
    protocol::task::Step,
    records::key::{self, Namespace},
    records::{slot::Slot, storage::Page, version::Record},
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};
use bytes::Bytes;
use poll::{SizePoll, SizeVerdict};
use ranking::Victim;
use victims::Victims;

/// A change that has made room for itself evicts up to this many keys, if the limit was lowered.
const CATCH_UP_KEYS: Knob = knob!(CATCH_UP_KEYS, 128, 1..=4);

/// With less than this part of its size free, a namespace is likely to need evictions.
const ROOM_PART: u64 = 32;

/// The limits of a shard's namespaces.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    limits: BTreeMap<Slot, Quota>,
    /// Only for namespaces that have been full lately.
    victims: BTreeMap<Slot, Victims>,
    polls: BTreeMap<Slot, SizePoll>,
    verdicts: BTreeMap<Slot, SizeVerdict>,
    evicted: SmallMap<Namespace, u64>,
}

impl Quotas {
    pub(crate) fn set(&mut self, quotas: Vec<Quota>) {
        let old = core::mem::replace(
            &mut self.limits,
            quotas.into_iter().map(|it| (it.namespace.into(), it)).collect(),
        );
        let order = |quota: &Quota| (quota.namespace, quota.eviction);
        self.victims.retain(|slot, _| self.limits.get(slot).map(order) == old.get(slot).map(order));
        self.polls.clear();
        self.verdicts.clear();
    }

    /// The keys that this shard has evicted since the last call.
    pub(crate) fn take_evicted(&mut self) -> SmallMap<Namespace, u64> {
        core::mem::take(&mut self.evicted)
    }

    /// Whether a namespace in the slot has a limit.
    pub(crate) fn has_limit(&self, slot: Slot) -> bool {
        self.limits.contains_key(&slot)
    }

    /// Whether the first change in the queue of a slot waits for a search or a poll.
    pub(super) fn blocks_queue(&self, slot: Slot) -> bool {
        self.victims.get(&slot).is_some_and(Victims::is_awaited) || self.polls.contains_key(&slot)
    }

    /// The size of a namespace, of which this server counts `own_bytes`. `None`: the other owners must be asked.
    fn confirmed_bytes(&mut self, slot: Slot, own_bytes: u64, now_ms: u64) -> Option<u64> {
        Some(self.verdicts.get_mut(&slot).filter(|it| it.is_valid(now_ms))?.apply(own_bytes, now_ms))
    }

    /// Sends the questions of a slot's poll, or ends it. The queue of the slot calls this with each tick.
    #[inline]
    pub(crate) fn advance_poll(slot: Slot, cx: &mut Context<'_>) {
        let Some(mut poll) = cx.replica.quotas.polls.remove(&slot) else { return };
        let quota = cx.replica.quotas.limits[&slot].clone();
        if let Some(verdict) = poll.verdict(&quota, cx) {
            cx.replica.quotas.verdicts.insert(slot, verdict);
            cx.queue_step(Step::NextBatch(slot));
        } else {
            poll.ask(&quota, cx);
            cx.replica.quotas.polls.insert(slot, poll);
        }
    }

    /// No request waits for the poll of a slot any more. Its counts would be outdated for the next one.
    #[inline]
    pub(crate) fn abandon_poll(slot: Slot, cx: &mut Context<'_>) {
        cx.replica.quotas.polls.remove(&slot);
    }

    /// Takes the count of another owner. Returns false if the list answers something else.
    pub(crate) fn polled(op: OpId, from: MemberNumber, list: Option<&KeyList>, cx: &mut Context<'_>) -> bool {
        let is_asked = |poll: &SizePoll| poll.op == op && !poll.is_over(cx.now.mono_ms);
        let Some((&slot, poll)) = cx.replica.quotas.polls.iter_mut().find(|(_, it)| is_asked(it)) else {
            return false;
        };
        poll.answered(from, list.and_then(|it| it.tally.as_deref()), cx.now.mono_ms);
        Quotas::advance_poll(slot, cx);
        true
    }

    /// A batch is under way. Only this server's own count follows its writes.
    #[inline]
    pub(crate) fn batch_begun(slot: Slot, cx: &mut Context<'_>) {
        if cx.replica.quotas.verdicts.get(&slot).is_some_and(|it| it.bytes.is_some()) {
            Quotas::forget_verdict(slot, cx);
        }
    }

    /// The size may have changed without this server.
    pub(crate) fn forget_verdict(slot: Slot, cx: &mut Context<'_>) {
        cx.replica.quotas.verdicts.remove(&slot);
    }

    /// The size of a record has changed.
    pub(super) fn resized(&mut self, slot: Slot, key: &[u8], is_deleted: bool) {
        if is_deleted
            && self
                .victims
                .get_mut(&slot)
                .is_some_and(|it| it.replace(key, None, self.limits[&slot].eviction))
        {
            *self.evicted.entry(self.limits[&slot].namespace).or_default() += 1;
        }
    }
}

impl Context<'_> {
    /// A record with a value was stored. [`Quotas::resized`] sees the deletes.
    #[inline(always)]
    pub(super) fn value_stored(&mut self, slot: Slot, key: &[u8], record: &[u8]) {
        if !self.replica.quotas.victims.is_empty() {
            Quotas::rank_again(slot, key, record, self);
        }
    }

    #[inline]
    pub(crate) fn quotas(&self) -> &Quotas {
        &self.replica.quotas
    }
}

impl Quotas {
    /// Time passed: frees old lists of keys to evict, and tells the other owners which keys were used.
    pub(crate) fn tick(cx: &mut Context<'_>) {
        cx.replica.quotas.victims.retain(|_, it| it.tick(cx.now));
        cx.replica.quotas.polls.retain(|_, it| !it.is_over(cx.now.mono_ms));
        uses::tick(cx);
    }

    #[inline(never)]
    fn rank_again(slot: Slot, key: &[u8], record: &[u8], cx: &mut Context<'_>) {
        let Some(victims) = cx.replica.quotas.victims.get(&slot) else { return };
        let quota = &cx.replica.quotas.limits[&slot];
        if key::namespace_of(key) == Some(quota.namespace) {
            let (present, eviction) = (victims.rank(key, record, quota, cx), quota.eviction);
            let victims = cx.replica.quotas.victims.entry(slot).or_default();
            victims.replace(key, present, eviction);
            victims.note_value(eviction, cx.now);
        }
    }

    /// Adds a page to a search for keys to evict. Returns false if the page was read for something else.
    pub(crate) fn searched_page(page: &Page, cx: &mut Context<'_>) -> bool {
        let is_searched = cx.replica.quotas.victims.get(&page.slot).is_some_and(|it| it.reads(page.job));
        if is_searched {
            Quotas::with_victims(page.slot, |victims, quota, cx| victims.take(page, quota, cx), cx);
            cx.queue_step(Step::NextBatch(page.slot));
        }
        is_searched
    }

    fn with_victims<T>(
        slot: Slot,
        act: impl FnOnce(&mut Victims, &Quota, &mut Context<'_>) -> T,
        cx: &mut Context<'_>,
    ) -> T {
        // The ranking needs the present marker.
        super::KnownFlushes::of(slot, cx);
        let quotas = &mut cx.replica.quotas;
        let (mut victims, quota) =
            (quotas.victims.remove(&slot).unwrap_or_default(), quotas.limits[&slot].clone());
        let result = act(&mut victims, &quota, cx);
        cx.replica.quotas.victims.insert(slot, victims);
        result
    }
}

/// What one change does to the size of its namespace.
#[derive(Default, Debug)]
pub(crate) struct Demand {
    added_bytes: i64,
    /// The size of the keys that it writes.
    own_bytes: i64,
    /// It deletes a key, or takes items from a collection.
    removes: bool,
}

impl Demand {
    /// Counts a write. `record`: the key's record, unless the batch has changed the key already.
    pub(crate) fn add(
        &mut self,
        key: &[u8],
        record: Option<&Record>,
        old: Option<&Entry>,
        new: Option<&Entry>,
    ) {
        // A collection that arrives in parts has a temporary root. Its pages take space before any key counts them.
        if let Some(root) = new.filter(|new| key::is_temporary(key) && generation_of(new).is_some()) {
            let staged_bytes = items_and_bytes(&root.bytes).map_or(0, |(_, bytes)| bytes.min(1 << 44)) as i64;
            self.added_bytes += staged_bytes;
            self.own_bytes += staged_bytes;
        }
        if !key::is_namespaced(key) || old.or(new).is_none() {
            return;
        }
        let items = |entry: &Entry| {
            if entry.typed { items_and_bytes(&entry.bytes).map(|(items, _)| items) } else { None }
        };
        let bytes = size::of_entry(key, new);
        self.own_bytes += bytes;
        self.added_bytes +=
            bytes - record.map_or_else(|| size::of_entry(key, old), |it| size::of_record(key, it));
        self.removes |= new.map(items) < old.map(items);
    }
}

/// Whether a change fits.
#[derive(Debug)]
pub(crate) enum Fit {
    /// It does once these keys are deleted.
    Without(Vec<Bytes>),
    /// The change gets this answer, and has no effect.
    Refused(Bytes),
    /// It must be the first of a batch.
    NextBatch,
    /// It must run again after a search or a poll.
    Later,
}

/// What the changes of one run have done to the size of their namespace.
#[derive(Default, Debug)]
pub(crate) struct RunUsage {
    added_bytes: i64,
    /// The size of the flushed keys that the counters still include (rule R88).
    pub(crate) flushed_bytes: i64,
    last_victim: Option<Arc<Victim>>,
    /// The highest `added_bytes` among the changes that were only [counted](RunUsage::count).
    peak_bytes: i64,
}

impl RunUsage {
    /// Counts a change that runs while the size of its namespace awaits a decision.
    pub(crate) fn count(&mut self, demand: &Demand) {
        self.added_bytes += demand.added_bytes;
        self.peak_bytes = self.peak_bytes.max(self.added_bytes);
    }

    /// Whether each counted change leaves some room in the namespace.
    pub(crate) fn has_room(&self, slot: Slot, cx: &Context<'_>) -> bool {
        cx.replica.quotas.limits.get(&slot).is_none_or(|quota| {
            let bytes =
                cx.storage().hidden(slot).bytes_of(quota.namespace).saturating_add_signed(self.peak_bytes);
            bytes <= quota.max_bytes - quota.max_bytes / ROOM_PART
        })
    }

    /// The size of the namespace after a change. `None`: it seems too large, and a poll must confirm that.
    fn size_after(&self, slot: Slot, demand: &Demand, is_first: bool, cx: &mut Context<'_>) -> Option<u64> {
        let quota = &cx.replica.quotas.limits[&slot];
        let own_bytes =
            cx.storage().hidden(slot).bytes_of(quota.namespace).saturating_add_signed(-self.flushed_bytes);
        let after = |bytes: u64| bytes.saturating_add_signed(self.added_bytes + demand.added_bytes);
        if demand.added_bytes <= 0 || after(own_bytes) <= quota.max_bytes {
            return Some(after(own_bytes));
        }
        let confirmed = cx.replica.quotas.confirmed_bytes(slot, own_bytes, cx.now.mono_ms);
        if confirmed.is_none() && is_first {
            let poll = SizePoll::new(slot, own_bytes, cx);
            cx.replica.quotas.polls.entry(slot).or_insert(poll);
        }
        confirmed.map(after)
    }

    /// Judges a change in a slot with a limit. The functions tell whether the change or an earlier one of the run writes or reads a key.
    pub(crate) fn admit(
        &mut self,
        slot: Slot,
        (change, demand, is_first): (&Bytes, &Demand, bool),
        (is_written, is_read): (impl Fn(&Bytes) -> bool, impl Fn(&Bytes) -> bool),
        cx: &mut Context<'_>,
    ) -> Fit {
        if cx.config.bug.is(Bug::BatchSizeIgnored) {
            self.added_bytes = 0;
        }
        let Some(bytes) = self.size_after(slot, demand, is_first, cx) else {
            return if is_first { Fit::Later } else { Fit::NextBatch };
        };
        let quota = &cx.replica.quotas.limits[&slot];
        let excess = i64::try_from(bytes.saturating_sub(quota.max_bytes)).unwrap_or(i64::MAX);
        let needed = excess.min(demand.added_bytes);
        if needed <= 0 {
            self.added_bytes += demand.added_bytes;
            return Fit::Without(Vec::new());
        }
        Quotas::with_victims(
            slot,
            |victims, quota, cx| {
                let can_fit = demand.own_bytes as u64 <= quota.max_bytes;
                let (mut last, mut chosen, mut freed) = (self.last_victim.clone(), BTreeMap::new(), 0);
                // The reads of this run are not in the sketch yet. Their keys go only if there are no others.
                let mut spares_read = quota.eviction.use_order().is_some();
                while can_fit && (freed < needed || freed < excess && chosen.len() < CATCH_UP_KEYS.get()) {
                    let Some(victim) = victims.after(last.as_deref()) else {
                        if !spares_read || freed >= needed || victims.may_find_more(quota, cx) {
                            break;
                        }
                        (last, spares_read) = (None, false);
                        continue;
                    };
                    let key = &victim.key;
                    let stays = is_written(key) || spares_read && is_read(key) || chosen.contains_key(key);
                    if !stays && victims.confirm(&victim, quota, cx) {
                        freed += victim.bytes;
                        chosen.insert(key.clone(), Arc::clone(&victim));
                    }
                    last = Some(victim);
                }
                if freed >= needed {
                    self.added_bytes += demand.added_bytes - freed;
                    self.last_victim = last;
                    return Fit::Without(victims.choose(chosen, quota, cx));
                }
                if bytes <= quota.ceiling_bytes() && (demand.removes || (quota.is_exempt)(change)) {
                    self.added_bytes += demand.added_bytes;
                    return Fit::Without(Vec::new());
                }
                match can_fit && victims.may_find_more(quota, cx) {
                    true if is_first => {
                        victims.await_search(quota, cx);
                        Fit::Later
                    }
                    true => Fit::NextBatch,
                    // The keys that the earlier changes write can go once they are decided.
                    false if can_fit && !is_first && self.last_victim.is_some() => Fit::NextBatch,
                    false => Fit::Refused(quota.refusal.clone()),
                }
            },
            cx,
        )
    }
}
