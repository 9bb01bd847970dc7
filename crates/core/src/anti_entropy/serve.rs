//! The owner that answers. Questions about roots and sums are answered at once. For lists of keys the slot must be
//! read, and for records the keys looked up. Only a few such answers are prepared at a time, and further questions get
//! the answer "busy". Between two questions nothing is remembered of the asker, except for GC rounds (`watched`).

use super::{
    AntiEntropy, GROUPS,
    shared_slots::{Common, group},
};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::MemberNumber,
    limits::{
        EXCHANGE_BYTES, EXCHANGE_KEYS, EXCHANGE_RECORDS, EXCHANGE_SERVED, EXCHANGE_SUMS, ROUND_WATCHED,
        SCRUB_BYTES, SCRUB_RECORDS,
    },
    message::{Body, Exchange, Lines, Stamp},
    replica::Context,
    slot::Slot,
    storage::{JobId, Page, PageEnd, PageLimit},
    task::{ExchangeTask, Task},
    tree,
    version::Record,
};
use alloc::{borrow::Cow, boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// The root of a slot that is not complete or whose sums are not known.
const UNKNOWN_ROOT: u128 = u128::MAX;

/// The asker, its session, and the slot that it asks about.
#[derive(Clone, Copy, Debug)]
struct Asker {
    from: MemberNumber,
    session: u64,
    slot: Slot,
}

/// A list of keys that is being prepared.
#[derive(Debug)]
struct Listing {
    asker: Asker,
    names: Vec<u64>,
    /// Set if the list must be complete, as in [`Exchange::Keys`].
    above: Option<Hlc>,
    keys: Vec<(Bytes, u64)>,
    bytes: usize,
    pages: usize,
}

/// A list of records that is being prepared.
#[derive(Debug)]
struct Giving {
    asker: Asker,
    /// The state of the slot before any record was read.
    stamp: Stamp,
    left: usize,
    records: Vec<(Bytes, Bytes)>,
    bytes: usize,
}

/// Answers that are being prepared.
#[derive(Debug, Default)]
pub(crate) struct Serving {
    listings: BTreeMap<JobId, Listing>,
    givings: BTreeMap<u64, Giving>,
    lists: u64,
    /// For each asker and session that must fetch everything that differs: the slot, and whether a record of it was
    /// joined with another owner's since the asker got the sums. If an entry was dropped to make room, all keys are
    /// listed.
    watched: BTreeMap<(MemberNumber, u64), (Slot, bool)>,
}

/// Pages after which a list ends, however few keys it has.
const LIST_PAGES: usize = 16;

impl Serving {
    /// The layout has changed. Questions that were asked under the old one get no answer.
    pub(crate) fn forget(&mut self) {
        self.listings.clear();
        self.givings.clear();
        self.watched.clear();
    }

    fn watch(&mut self, asker: Asker) {
        if self.watched.len() >= ROUND_WATCHED {
            self.watched.pop_first();
        }
        self.watched.insert((asker.from, asker.session), (asker.slot, false));
    }

    /// A record of the slot was joined with that of another owner.
    pub(crate) fn joined(&mut self, slot: Slot) {
        for (watched, joined) in self.watched.values_mut() {
            *joined |= *watched == slot;
        }
    }

    /// Whether each record is still in the same sum as when the asker got the sums, apart from records that were
    /// written since.
    fn is_unmoved(&self, asker: Asker) -> bool {
        self.watched.get(&(asker.from, asker.session)) == Some(&(asker.slot, false))
    }

    fn is_full(&self) -> bool {
        self.listings.len() + self.givings.len() >= EXCHANGE_SERVED
    }
}

impl AntiEntropy {
    /// Another owner asks a question.
    pub(crate) fn asked(&mut self, from: MemberNumber, slot: Slot, ask: Exchange, cx: &mut Context<'_>) {
        self.note_common(cx);
        let asker = Asker { from, session: ask.session(), slot };
        let both = cx.holds(slot) && cx.record.holders(slot).contains(&from);
        let session = asker.session;
        match ask {
            Exchange::Roots { root, .. } => {
                let groups = groups(self.common(slot.cell(), from).served, slot.cell(), cx);
                let own = groups.iter().fold(0u128, |sum, root| sum.wrapping_add(*root));
                if own != root {
                    self.asking.stir();
                }
                let groups = if own == root { Vec::new() } else { groups.to_vec() };
                self.answer_exchange(asker, Exchange::Groups { session, groups }, cx);
            }
            Exchange::Slots { group: of, .. } => {
                let slots = self.common(slot.cell(), from).served.of_group(slot.cell(), of);
                // A new owner that catches up must not take an incomplete copy for an empty one.
                let known = |slot: Slot| !cx.withholds(slot) && cx.has_sums(slot) && !cx.has_unsettled(slot);
                let roots =
                    slots.map(|slot| if known(slot) { cx.root(slot) } else { UNKNOWN_ROOT }).collect();
                self.answer_exchange(asker, Exchange::SlotRoots { session, group: of, roots }, cx);
            }
            // Owners under the same layout ask all other questions only about slots that both own.
            _ if !both => {}
            _ if cx.withholds(slot) || cx.has_unsettled(slot) => {
                self.answer_exchange(asker, Exchange::Incomplete { session }, cx);
            }
            Exchange::Sums { lines, watch, .. } => {
                if watch {
                    self.serving.watch(asker);
                }
                cx.raise_lines(slot, lines);
                let lines = cx.shared_lines(slot);
                let sums = cx.sums(slot).filter(|sums| sums.len() <= EXCHANGE_SUMS).map(Cow::into_owned);
                self.answer_exchange(asker, Exchange::SlotSums { session, lines, sums }, cx);
            }
            _ if self.serving.is_full() => self.answer_exchange(asker, Exchange::Busy { session }, cx),
            Exchange::Keys { names, after, above, .. } => {
                let listing = Listing { asker, names, above, keys: Vec::new(), bytes: 0, pages: 0 };
                self.list_on(listing, after, cx);
            }
            Exchange::Want { lines, keys, .. } => self.give(asker, lines, keys, cx),
            _ => {}
        }
    }

    fn answer_exchange(&mut self, asker: Asker, answer: Exchange, cx: &mut Context<'_>) {
        self.asking.stats.sent_bytes += answer.bytes() as u64;
        cx.send(asker.from, Some(asker.slot), 0, Body::Exchange(answer));
    }

    fn list_on(&mut self, listing: Listing, after: Option<Bytes>, cx: &mut Context<'_>) {
        let limit = PageLimit { records: SCRUB_RECORDS, bytes: SCRUB_BYTES };
        let job = cx.page(listing.asker.slot, after, limit);
        self.serving.listings.insert(job, listing);
    }

    /// Adds a page to a list of keys. Returns false if the page was read for something else.
    pub(crate) fn listed_page(&mut self, page: Page, cx: &mut Context<'_>) -> bool {
        let Some(mut listing) = self.serving.listings.remove(&page.job) else { return false };
        listing.pages += 1;
        if cx.withholds(listing.asker.slot) {
            let asker = listing.asker;
            self.answer_exchange(asker, Exchange::Incomplete { session: asker.session }, cx);
            return true;
        }
        if listing.above.is_some() {
            if page.result.is_err() {
                let asker = listing.asker;
                self.answer_exchange(asker, Exchange::Unreadable { session: asker.session }, cx);
                return true;
            }
            if !self.serving.is_unmoved(listing.asker) {
                listing.names.clear();
            }
        }
        let mut upto = None;
        let more = page.result == Ok(PageEnd::More);
        // The last writes are those that are not on disk yet.
        let hides = cx.config.bug.is(Bug::AnsweredFromDisk) && cx.answerable() > cx.durable();
        for (key, record) in page.records.into_iter().filter(|_| !hides) {
            if listing.keys.len() >= EXCHANGE_KEYS || listing.bytes >= EXCHANGE_BYTES {
                let asker = listing.asker;
                let answer = Exchange::KeyList { session: asker.session, keys: listing.keys, upto };
                self.answer_exchange(asker, answer, cx);
                return true;
            }
            list_key(&mut listing, &key, record, cx);
            upto = Some(key);
        }
        if more && upto.is_some() && listing.pages < LIST_PAGES {
            self.list_on(listing, upto, cx);
            return true;
        }
        // A page that could not be read as a whole ends the list.
        let upto = upto.filter(|_| more);
        let asker = listing.asker;
        let answer = Exchange::KeyList { session: asker.session, keys: listing.keys, upto };
        self.answer_exchange(asker, answer, cx);
        true
    }

    fn give(&mut self, asker: Asker, lines: Lines, keys: Vec<Bytes>, cx: &mut Context<'_>) {
        // Rule R5: raise the slot lines first, then read.
        cx.raise_lines(asker.slot, lines);
        let stamp = cx.stamp(asker.slot);
        self.serving.lists += 1;
        let list = self.serving.lists;
        let keys: Vec<Bytes> = keys.into_iter().take(EXCHANGE_RECORDS).collect();
        // One more than there are keys, so that the list does not end before all of them are looked up.
        let giving = Giving { asker, stamp, left: keys.len() + 1, records: Vec::new(), bytes: 0 };
        self.serving.givings.insert(list, giving);
        for key in keys {
            cx.look_up(asker.slot, key, Task::Exchange(Box::new(ExchangeTask::Give { list })));
        }
        self.given(list, None, cx);
    }

    /// A record for a list was read; `None` if there is nothing to add.
    pub(super) fn given(&mut self, list: u64, record: Option<(Bytes, Bytes)>, cx: &mut Context<'_>) {
        let Some(giving) = self.serving.givings.get_mut(&list) else { return };
        giving.left -= 1;
        if let Some((key, record)) = record
            && !record.is_empty()
            && giving.bytes < EXCHANGE_BYTES
        {
            giving.bytes += key.len() + record.len();
            giving.records.push((key, record));
        }
        if giving.left > 0 {
            return;
        }
        let Some(Giving { asker, stamp, records, .. }) = self.serving.givings.remove(&list) else { return };
        let answer = match cx.withholds(asker.slot) {
            true => Exchange::Incomplete { session: asker.session },
            false => Exchange::Records { session: asker.session, stamp, records },
        };
        self.answer_exchange(asker, answer, cx);
    }
}

/// For each group of slots of a cell, the sum of the roots of those that are in the set.
pub(super) fn groups(common: Common, cell: u16, cx: &Context<'_>) -> [u128; GROUPS] {
    let mut groups = [0u128; GROUPS];
    // All other slots have root 0.
    let summed = cx.summed_slots_of(cell);
    for slot in summed.filter(|&slot| common.contains(slot)) {
        let sum = &mut groups[usize::from(group(slot))];
        *sum = sum.wrapping_add(cx.root(slot));
    }
    groups
}

/// Adds a key to the list, if it is asked for. Records that cannot be decoded are left out: finding damage is the job
/// of the storage engine.
fn list_key(listing: &mut Listing, key: &Bytes, record: Bytes, cx: &Context<'_>) {
    let Ok(record) = Record::decode(record) else { return };
    if record.versions.is_empty() && cx.config.bug.is(Bug::ExchangeIgnoresTombstones) {
        return;
    }
    let item = cx.item(listing.asker.slot, key, &record);
    let hash = tree::key_hash(&cx.layout.spec().digest_key, key);
    let later = listing.above.is_some_and(|above| record.hi > above);
    if listing.names.is_empty() || later || tree::holds(&listing.names, item, hash) {
        listing.bytes += key.len() + 9;
        listing.keys.push((key.clone(), (item.digest >> 64) as u64));
    }
}
