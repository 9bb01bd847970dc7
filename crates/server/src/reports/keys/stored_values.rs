//! `CW.VERIFY`: hashes the values that this server stores, so that `clockwise verify` can compare the owners.
//!
//! This is the check of anti-entropy, so it must not use digests or the sums of trees, nor skip a slot that counts as empty.

use super::{
    json,
    local_scan::{NOT_READY, PAGES, SCAN_TIMEOUT, TOO_SLOW},
    question::INVALID,
};
use crate::{
    reports::version_view::before_lock,
    state::Shared,
    state::queues::{
        ShardMessage,
        copy_reads::{CopyRead, SlotFacts, StoredPart},
    },
};
use bytes::Bytes;
use clockwise_admin::verify::protocol::{
    self, CopyAnswer, CopyQuestion, HashedPage, HashedRecord, HashedValue, PageReach, RawKey, Unreadable,
};
use clockwise_core::{
    base::varint::Malformed,
    changes::{flush::FlushMarker, pages::PageId},
    placement::layout::Layout,
    records::key::{self, StoredKey},
    records::slot::Slot,
    records::storage::{Page, PageEnd, PageLimit},
    records::version::{Record, Version},
};
use serde::Serialize;
use sha2::{Digest, Sha256};
use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    sync::mpsc::{Receiver, RecvTimeoutError, channel},
    time::Instant,
};

/// Each read waits for two steps of a busy shard. So about this many bytes of pages are read at once.
const READ_AHEAD_BYTES: usize = 2 << 20;

/// The answer to a question, as JSON.
pub(super) fn answer(shared: &Shared, layout: &Layout, question: &[u8]) -> Result<String, &'static str> {
    let (until, _cache) = (Instant::now() + SCAN_TIMEOUT, clockwise_heap::ThreadCache::start());
    let reader = CopyReader { shared, epoch: layout.epoch().0, until, looked_up: RefCell::default() };
    match serde_json::from_slice(question).map_err(|_| INVALID)? {
        CopyQuestion::Scan { pages, records, namespace }
            if pages.len() <= protocol::PAGES
                && (1..=protocol::PAGE_RECORDS).contains(&records)
                && pages.len() * records <= protocol::QUESTION_RECORDS =>
        {
            let limit = PageLimit { records, bytes: records * protocol::BYTES_PER_RECORD };
            let mut parts = Vec::new();
            for page in &pages {
                let after = page.after.clone().map(|key| key.0);
                parts.push((Slot::new(page.slot).ok_or(INVALID)?, StoredPart::Page { after, limit }));
            }
            reader.each(parts, |at, page, facts| reader.hash_page(page, facts, namespace, pages[at].list))
        }
        CopyQuestion::LookUp(keys) if keys.len() <= protocol::LOOKUPS => {
            let parts = keys.iter().map(|RawKey(key)| (Slot::of(key), StoredPart::Key(key.clone())));
            reader.each(parts.collect(), |at, page, facts| reader.hash_record(&keys[at].0, page, facts))
        }
        _ => Err("the question is beyond the limits"),
    }
}

enum ReadFailure {
    /// The other items of the question get their answers.
    Slot(Unreadable),
    Server(&'static str),
}

impl From<Malformed> for ReadFailure {
    fn from(_: Malformed) -> ReadFailure {
        ReadFailure::Slot(Unreadable::Damaged)
    }
}

type PendingRead = (Receiver<Page>, Receiver<Result<SlotFacts, Unreadable>>);

struct CopyReader<'a> {
    shared: &'a Shared,
    epoch: u64,
    until: Instant,
    /// Flush markers and the headers of large values: at most one for each item of the question.
    looked_up: RefCell<BTreeMap<Bytes, Record>>,
}

impl CopyReader<'_> {
    /// Reads the parts, several at a time, and passes each to `hash` with its index.
    fn each<T: Serialize>(
        &self,
        parts: Vec<(Slot, StoredPart)>,
        hash: impl Fn(usize, Page, SlotFacts) -> Result<T, ReadFailure>,
    ) -> Result<String, &'static str> {
        let mut reads = parts.into_iter().map(|(slot, part)| self.begin(slot, part));
        let (mut pending, mut results) = (VecDeque::from_iter(reads.by_ref().take(PAGES)), Vec::new());
        let mut window = protocol::PAGES;
        while let Some(read) = pending.pop_front() {
            let read = self.finish(read);
            let records = read.iter().flat_map(|(page, _)| &page.records);
            let bytes: usize = records.map(|(key, record)| key.len() + record.len()).sum();
            window = window.min(READ_AHEAD_BYTES / bytes.max(1)).max(PAGES);
            pending.extend(reads.by_ref().take(window.saturating_sub(pending.len() + 1)));
            results.push(match read.and_then(|(page, facts)| hash(results.len(), page, facts)) {
                Ok(hashed) => Ok(hashed),
                Err(ReadFailure::Slot(why)) => Err(why),
                Err(ReadFailure::Server(why)) => return Err(why),
            });
        }
        Ok(json(&CopyAnswer { epoch: self.epoch, results }))
    }

    fn begin(&self, slot: Slot, part: StoredPart) -> PendingRead {
        let ((reply, page), (facts, known)) = (channel(), channel());
        let message = ShardMessage::CopyRead(Box::new(CopyRead::Stored { slot, part, facts, reply }));
        // A full mailbox drops the request with its senders, which `finish` notices.
        let _ = self.shared.mailboxes[usize::from(slot.cell() % self.shared.shards)].request(message);
        (page, known)
    }

    fn finish(&self, (page, facts): PendingRead) -> Result<(Page, SlotFacts), ReadFailure> {
        let left = self.until.checked_duration_since(Instant::now()).ok_or(ReadFailure::Server(TOO_SLOW))?;
        match (page.recv_timeout(left), facts.try_recv()) {
            (_, Ok(Err(why))) => Err(ReadFailure::Slot(why)),
            (Ok(page), _) if page.result.is_err() => Err(ReadFailure::Slot(Unreadable::Damaged)),
            (Ok(page), Ok(Ok(facts))) => Ok((page, facts)),
            (Err(RecvTimeoutError::Timeout), _) => Err(ReadFailure::Server(TOO_SLOW)),
            _ => Err(ReadFailure::Server(NOT_READY)),
        }
    }

    fn record(&self, slot: Slot, key: Bytes) -> Result<Record, ReadFailure> {
        if let Some(record) = self.looked_up.borrow().get(&key) {
            return Ok(record.clone());
        }
        let record = match self.finish(self.begin(slot, StoredPart::Key(key.clone())))?.0.records.pop() {
            Some((_, stored)) => Record::decode(stored)?,
            None => Record::default(),
        };
        self.looked_up.borrow_mut().insert(key, record.clone());
        Ok(record)
    }

    fn live_filter(&self, slot: Slot, has_namespace: bool) -> Result<LiveFilter, ReadFailure> {
        let flushes = match has_namespace {
            true => FlushMarker::of(&self.record(slot, key::flush_marker(slot.number()))?)?,
            false => None,
        };
        Ok(LiveFilter { flushes, wall_ms: self.shared.clock.read().now.wall_ms })
    }

    fn hash_page(
        &self,
        page: Page,
        facts: SlotFacts,
        namespace: Option<u32>,
        lists: bool,
    ) -> Result<HashedPage, ReadFailure> {
        let end = match (page.result, page.records.last()) {
            (Ok(PageEnd::Done), _) => PageReach::Complete,
            (Ok(PageEnd::More), Some((last, _))) => PageReach::More(RawKey(last.clone())),
            _ => return Err(ReadFailure::Slot(Unreadable::Damaged)),
        };
        let filter =
            self.live_filter(page.slot, page.records.iter().any(|(key, _)| key::is_namespaced(key)))?;
        let mut hashed =
            HashedPage { end, sum: 0, listed: Vec::new(), live: 0, keys: 0, slot_live: facts.live, bytes: 0 };
        for (key, stored) in page.records {
            hashed.bytes += (key.len() + stored.len()) as u64;
            let database = StoredKey::parse(&key).database();
            if namespace.is_some() && database.is_some_and(|it| it.namespace().map(|it| it.id()) != namespace)
            {
                continue;
            }
            let values = filter.values(&key, &Record::decode(stored)?);
            if values.is_empty() {
                continue;
            }
            let mut hasher = Sha256::new_with_prefix((key.len() as u32).to_be_bytes()).chain_update(&key);
            values.iter().flat_map(HashedValue::content).for_each(|word| hasher.update(word.to_be_bytes()));
            let hash = first_word(hasher);
            hashed.sum = hashed.sum.wrapping_add(hash);
            hashed.live += 1;
            hashed.keys += u64::from(database.is_some());
            if lists {
                hashed.listed.push((RawKey(key), hash));
            }
        }
        Ok(hashed)
    }

    fn hash_record(&self, key: &[u8], mut page: Page, facts: SlotFacts) -> Result<HashedRecord, ReadFailure> {
        let mut hashed = HashedRecord { watermark: facts.watermark.0, ..HashedRecord::default() };
        if let Some((_, stored)) = page.records.pop() {
            hashed.bytes = (key.len() + stored.len()) as u64;
            let record = Record::decode(stored)?;
            hashed.time = Some(record.hi.0);
            hashed.values = self.live_filter(page.slot, key::is_namespaced(key))?.values(key, &record);
        }
        if let Some(id) = PageId::parse(page.slot, key) {
            let header = before_lock(self.record(page.slot, PageId::header(id.generation).key(page.slot))?);
            hashed.root = header.plain(0).and_then(Version::entry).map(|entry| RawKey(entry.bytes));
        }
        Ok(hashed)
    }
}

/// Leaves out the values that no client can read any more, because each owner removes them at its own time.
struct LiveFilter {
    flushes: Option<FlushMarker>,
    wall_ms: u64,
}

impl LiveFilter {
    fn values(&self, key: &[u8], record: &Record) -> Vec<HashedValue> {
        let mut values = Vec::new();
        if self.flushes.as_ref().is_some_and(|marker| marker.deletes(key, record)) {
            return values;
        }
        for version in record.versions.iter().filter(|version| !version.expired(self.wall_ms)) {
            let entry = version.entry().expect("only expired values are freed");
            let actor = version.dot.actor;
            values.push(HashedValue {
                hash: first_word(Sha256::new_with_prefix(&entry.bytes)),
                expires_ms: entry.expires_ms,
                typed: entry.typed,
                dot: [actor.member.0.into(), actor.incarnation.into(), version.dot.counter],
            });
        }
        values.sort_unstable();
        values
    }
}

fn first_word(hasher: Sha256) -> u64 {
    u64::from_be_bytes(*hasher.finalize().first_chunk().expect("SHA-256 has 32 bytes"))
}
