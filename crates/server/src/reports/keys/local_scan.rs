//! Reads this server's copies of some slots page by page, and ranks their keys.

use super::{
    placed,
    prefixes::{Grouping, KeySum, PrefixSums, PrefixTally},
    question::{self, KeyFilter, Question},
    ranking::{Rank, Ranking},
};
use crate::{
    reports::version_view::{before_lock, lock_of, type_name, value_bytes},
    state::Shared,
    state::queues::{
        ShardMessage,
        copy_reads::{CopyRead, CopyState},
    },
};
use bytes::Bytes;
use clockwise_admin::view::FoundKeyView;
use clockwise_commands::KeyReport;
use clockwise_core::{
    placement::layout::Layout,
    records::key::{self, Database, StoredKey},
    records::storage::{Page, PageEnd},
    records::{slot::Slot, tree::key_hash, version::Record},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    time::{Duration, Instant},
};

/// A member gives up after this time. Only a slot of many gigabytes, or a disk that hangs, takes so long.
pub(super) const SCAN_TIMEOUT: Duration = Duration::from_secs(20);
/// The pages that one scan reads at a time. All scans together begin no more pages in one step of a shard than `SCAN` does.
pub(super) const PAGES: usize =
    clockwise_core::limits::LIST_PAGES.real / crate::state::queues::copy_reads::KEY_REPORTS;

pub(super) const TOO_SLOW: &str = "its slots could not be read within 20 seconds";
pub(super) const NOT_READY: &str = "it is starting, stopping or overloaded";

/// What one member has found in the slots of a question.
#[derive(Serialize, Deserialize, Default)]
pub(super) struct LocalKeys {
    pub(super) keys: Vec<(Rank, FoundKeyView)>,
    /// The rank of the first key that was left out.
    pub(super) cut: Option<Rank>,
    pub(super) examined: u64,
    pub(super) matched: u64,
    /// The slots of which the member has no complete copy.
    pub(super) lacking: BTreeSet<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) sums: Option<PrefixSums>,
}

struct LocalScan<'a> {
    shared: &'a Shared,
    layout: &'a Layout,
    report: KeyReport,
    from: Rank,
    filter: &'a KeyFilter,
    until: Instant,
    ranking: Ranking<FoundKeyView>,
    found: LocalKeys,
    grouping: Option<&'a Grouping>,
    tally: PrefixTally,
}

pub(super) fn run(
    shared: &Shared,
    layout: &Layout,
    report: KeyReport,
    question: &Question,
    filter: &KeyFilter,
) -> Result<LocalKeys, String> {
    let slots: Option<BTreeSet<Slot>> = question.slots.iter().map(|number| Slot::new(*number)).collect();
    let (until, ranking) = (Instant::now() + SCAN_TIMEOUT, Ranking::new(question.limit));
    let (from, found) = (question.from, LocalKeys::default());
    let (grouping, tally) = (question.grouping.as_ref(), PrefixTally::default());
    let mut scan = LocalScan { shared, layout, report, from, filter, until, ranking, found, grouping, tally };
    let slots = scan.slots_with_keys(slots.ok_or(question::INVALID)?)?;
    scan.read(slots)?;
    let (cut, sums) = (scan.ranking.cut(), grouping.map(|_| scan.tally.into_sums()));
    Ok(LocalKeys { keys: scan.ranking.into_entries().collect(), cut, sums, ..scan.found })
}

impl LocalScan<'_> {
    fn shard_of(&self, slot: Slot) -> usize {
        usize::from(slot.cell() % self.shared.shards)
    }

    /// A full mailbox drops the request with its sender, which the receiver notices.
    fn post(&self, shard: usize, read: CopyRead) {
        let _ = self.shared.mailboxes[shard].request(ShardMessage::CopyRead(Box::new(read)));
    }

    /// `None`: the shard has refused the request.
    fn receive<T>(&self, answer: &Receiver<T>) -> Result<Option<T>, &'static str> {
        match answer.recv_timeout(self.until.checked_duration_since(Instant::now()).ok_or(TOO_SLOW)?) {
            Ok(answer) => Ok(Some(answer)),
            Err(RecvTimeoutError::Disconnected) => Ok(None),
            Err(RecvTimeoutError::Timeout) => Err(TOO_SLOW),
        }
    }

    /// Leaves out the slots that are empty, and notes those that this server lacks.
    fn slots_with_keys(&mut self, slots: BTreeSet<Slot>) -> Result<BTreeSet<Slot>, &'static str> {
        let mut by_shard = BTreeMap::<usize, Vec<Slot>>::new();
        slots.into_iter().for_each(|slot| by_shard.entry(self.shard_of(slot)).or_default().push(slot));
        let mut with_keys = BTreeSet::new();
        for (shard, slots) in by_shard {
            let (reply, states) = channel();
            self.post(shard, CopyRead::States { slots, database: self.filter.only_database(), reply });
            for (slot, state) in self.receive(&states)?.ok_or(NOT_READY)? {
                match state {
                    CopyState::Lacking => self.found.lacking.insert(slot.number()),
                    CopyState::MayHaveKeys => with_keys.insert(slot),
                    // For all databases together, that state is about the sharded keyspace.
                    CopyState::Empty => self.filter.namespace.is_some() && with_keys.insert(slot),
                };
            }
        }
        Ok(with_keys)
    }

    fn request_page(&self, slot: Slot, after: Option<Bytes>) -> Receiver<Page> {
        let (reply, page) = channel();
        self.post(self.shard_of(slot), CopyRead::Page { slot, after, reply });
        page
    }

    /// Behind which key the next page begins. Other keyspaces of the slot are skipped, because they may be far larger.
    fn continuation(&self, last: &Bytes) -> Option<Bytes> {
        match StoredKey::parse(last) {
            StoredKey::Client(database, _) if database.namespace() == self.filter.namespace => {
                Some(last.clone())
            }
            _ if self.filter.namespace.is_some() => None,
            _ => Some(last.clone().max([&key::hidden_range().0[..], &[u8::MAX]].concat().into())),
        }
    }

    fn read(&mut self, mut slots: BTreeSet<Slot>) -> Result<(), &'static str> {
        // Each page with its slot, and whether it is the first of that slot.
        let mut pages = VecDeque::new();
        loop {
            // A search needs no slot behind its cut.
            let cut = if self.report == KeyReport::Search { self.ranking.cut() } else { None };
            while pages.len() < PAGES
                && let Some(slot) = slots.pop_first()
                && cut.is_none_or(|cut| u64::from(slot.number()) <= cut.0)
            {
                pages.push_back((
                    slot,
                    true,
                    self.request_page(slot, self.filter.namespace.map(before_keys_of)),
                ));
            }
            let Some((slot, is_first, page)) = pages.pop_front() else { return Ok(()) };
            match self.receive(&page)?.filter(|page| page.result.is_ok()) {
                Some(page) => {
                    if let (Ok(PageEnd::More), Some((last, _))) = (page.result, page.records.last())
                        && let Some(after) = self.continuation(last)
                    {
                        pages.push_back((slot, false, self.request_page(slot, Some(after))));
                    }
                    let wall_ms = self.shared.clock.read().now.wall_ms;
                    page.records
                        .into_iter()
                        .for_each(|(key, record)| self.examine(slot, &key, record, wall_ms));
                }
                None if is_first => drop(self.found.lacking.insert(slot.number())),
                // Keys of the slot are ranked already, and would count twice if another owner read only this slot.
                None => return Err("a slot has moved, or was found damaged, while it was read"),
            }
        }
    }

    fn examine(&mut self, slot: Slot, key: &[u8], record: Bytes, wall_ms: u64) {
        let Some((database, name)) = self.filter.client_key(key) else { return };
        let Ok(record) = Record::decode(record) else { return };
        let (lock, record) = (lock_of(&record, self.layout, wall_ms), before_lock(record));
        let (newest, wants_locks) = (record.plain(wall_ms), self.report == KeyReport::Locked);
        // A transaction also locks the keys that it creates.
        if newest.is_none() && !(wants_locks && lock.is_some()) {
            return;
        }
        let expires_ms = newest.and_then(|it| it.expires_ms);
        let place = (u64::from(slot.number()), key_hash(&self.layout.spec().digest_key, key));
        if place < self.from {
            return;
        }
        self.found.examined += 1;
        let live = || record.versions.iter().filter(|version| !version.expired(wall_ms));
        let values = live().count() as u32;
        if self.report == KeyReport::Siblings && values < 2
            || wants_locks && lock.is_none()
            || self.grouping.is_some_and(|it| !name.starts_with(&it.prefix))
            || !self.filter.allows(name)
        {
            return;
        }
        self.found.matched += 1;
        let bytes = live().map(value_bytes).sum::<u64>();
        if let Some(group) = self.grouping.map(|it| it.group_of(name)) {
            self.tally.count(group, KeySum { keys: 1, bytes, expiring: expires_ms.is_some().into() });
            if group.is_some() {
                return;
            }
        }
        let rank = match self.report {
            KeyReport::Largest => (!bytes, place.1),
            KeyReport::Siblings => (!(u64::from(values) << 48 | bytes), place.1),
            KeyReport::Locked => (!lock.as_ref().map_or(0, |it| it.age_ms), place.1),
            KeyReport::Search | KeyReport::Hot => place,
        };
        let (layout, ttl_ms) = (self.layout, expires_ms.map(|at_ms| at_ms - wall_ms));
        let r#type = newest.and_then(type_name).unwrap_or("none");
        let entry = || FoundKeyView {
            key: placed(layout, database, name),
            r#type: r#type.to_owned(),
            bytes,
            values,
            ttl_ms,
            lock,
        };
        self.ranking.offer(rank, name.len(), entry);
    }
}

/// The common prefix of a namespace's stored keys.
fn before_keys_of(namespace: key::Namespace) -> Bytes {
    key::stored(Database::ZERO.within(Some(namespace)), Bytes::new()).slice(..key::PREFIX_BYTES - 1)
}

// An error text above contains this number.
const _: () = assert!(SCAN_TIMEOUT.as_secs() == 20 && PAGES > 0);
