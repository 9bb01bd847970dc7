//! One member's changed records: those of its recent keys, or else those that a scan by time finds in a pin of the cell.

use super::{
    query::{ChangesQuery, Selection},
    report::Report,
};
use crate::{
    Knob,
    base::ids::{Lsn, MemberNumber},
    base::varint::{put_bytes, put_u64},
    bug::Bug,
    changes::{flush::FlushMarker, pages::PageId},
    knob,
    limits::{FEED_VALUE_BYTES, SNAPSHOT_PAGE_BYTES},
    local::hints::Hints,
    local::replica::{Context, KnownFlushes, bulk::PREFETCHED_KEYS},
    records::storage::{JobId, LoadError, Page, PinnedCell, without_values},
    records::{key, slot::Slot, tree, version::Record},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// The most rows of an answer.
const ROWS: Knob = knob!(ROWS, 4_096, 1..=8);
/// A scan's answer ends when it has passed this many bytes.
const READ_BYTES: Knob = knob!(READ_BYTES, 16 << 20, 1..=2_048);
/// The most answers of a shard that wait for a scan or for the log.
const OPEN_ANSWERS: Knob = knob!(OPEN_ANSWERS, 256, 48..=64);

/// The rows of an answer, and where they end.
struct Rows {
    out: Vec<u8>,
    /// Counts whole records, so that the owners of a slot end their answers alike.
    bytes_left: usize,
    rows_left: usize,
    head: Vec<u8>,
}

impl Rows {
    fn new(query: &ChangesQuery) -> Rows {
        let rows_left = query.rows.clamp(1, ROWS.get());
        Rows { out: Vec::new(), bytes_left: SNAPSHOT_PAGE_BYTES.get(), rows_left, head: Vec::new() }
    }

    /// Returns whether another row fits.
    fn push(&mut self, slot: Slot, key: &[u8], stored: &[u8], sends_values: bool) -> bool {
        let mut content = stored;
        if !sends_values || stored.len() > FEED_VALUE_BYTES.get() {
            self.head.clear();
            without_values(stored, &mut self.head);
            content = &self.head;
        }
        put_u64(&mut self.out, slot.number().into());
        put_bytes(&mut self.out, key);
        put_u64(&mut self.out, (stored.len() - content.len()) as u64);
        put_bytes(&mut self.out, content);
        self.bytes_left = self.bytes_left.saturating_sub(key.len() + stored.len());
        self.rows_left -= 1;
        self.bytes_left > 0 && self.rows_left > 0
    }

    /// `end`: the last key that was passed, unless the list is complete.
    fn finish(self, report: &Report, end: Option<&[u8]>) -> Bytes {
        let mut out = Vec::with_capacity(self.out.len() + 64);
        report.encode(&mut out);
        out.push(end.is_some().into());
        end.into_iter().for_each(|key| put_bytes(&mut out, key));
        out.extend(self.out);
        out.into()
    }
}

/// `None`: this member does not list the slot. Otherwise whether it sends the values.
fn role(slot: Slot, query: &ChangesQuery, cx: &Context<'_>) -> Option<bool> {
    let owners = cx.counted_owners(slot);
    (owners.contains(&cx.config.me) && !cx.withholds(slot))
        .then(|| query.asked.iter().find(|it| owners.contains(it)) == Some(&cx.config.me))
}

/// A flushed record needs no row, because the reader gets the marker.
fn is_flushed(marker: Option<&FlushMarker>, key: &[u8], stored: &Bytes) -> bool {
    marker.is_some_and(|marker| Record::decode(stored.clone()).is_ok_and(|it| marker.deletes(key, &it)))
}

/// The answer from the recent keys. `None`: they do not go back far enough, or a record has left the memory.
fn list_recent(query: &ChangesQuery, report: &Report, cx: &mut Context<'_>) -> Option<Bytes> {
    let (after, selection) = (query.after(), &query.selection);
    let recent = cx.replica.arrivals.cell(query.cell.cell())?.between(report.known?, query.until)?;
    let wanted = recent.filter(|it| {
        it.time > query.position.floor
            && selection.has_slot(it.slot)
            && selection.has_key(it.slot, &it.key)
            && Some((it.slot, &it.key)) > after
    });
    let mut keys = Vec::from_iter(wanted.map(|it| (it.slot, it.key.clone())));
    keys.sort_unstable();
    keys.dedup();
    let flushes = selection.namespace.filter(|_| !keys.is_empty()).map(|it| KnownFlushes::of(it.into(), cx));
    let mut rows = Rows::new(query);
    for (at, (slot, key)) in keys.iter().enumerate() {
        if at.is_multiple_of(PREFETCHED_KEYS.get()) {
            keys[at..].iter().take(PREFETCHED_KEYS.get()).for_each(|(slot, key)| cx.prefetch(*slot, key));
        }
        let Some(sends_values) = role(*slot, query, cx) else { continue };
        let stored = cx.record_in_memory(*slot, key).filter(|it| !it.is_empty())?;
        if !is_flushed(flushes.as_ref().and_then(KnownFlushes::marker), key, &stored)
            && !rows.push(*slot, key, &stored, sends_values)
            && at + 1 < keys.len()
        {
            return Some(rows.finish(report, Some(key)));
        }
    }
    Some(rows.finish(report, None))
}

/// A scan by time. It waits for the disk, so it runs as a job of the storage.
struct Scan {
    selection: Selection,
    since: Hlc,
    after: Option<(Slot, Bytes)>,
    /// The scan ends with this key.
    last: Option<Bytes>,
    /// Each with its GC watermark, and whether this member sends its values.
    slots: Vec<(Slot, Hlc, bool)>,
    rows: Rows,
}

impl Scan {
    fn new(query: &ChangesQuery, cx: &Context<'_>) -> Option<Scan> {
        let (pass, after) = (query.position.pass.as_ref()?, query.after());
        let whole =
            after.filter(|_| pass.is_whole).and_then(|(slot, key)| Some((slot, PageId::parse(slot, key)?)));
        let is_due = |slot: &Slot| match whole {
            Some((only, _)) => *slot == only,
            None => after.is_none_or(|(first, _)| *slot >= first),
        };
        let listed = |slot| role(slot, query, cx).map(|sends| (slot, cx.stored_meta(slot).watermark, sends));
        Some(Scan {
            selection: query.selection.clone(),
            since: if whole.is_some() { Hlc::ZERO } else { pass.since },
            after: after.map(|(slot, key)| (slot, key.clone())),
            last: whole.map(|(slot, page)| PageId::free_list(page.generation).key(slot)),
            slots: query.slots().filter(is_due).filter_map(listed).collect(),
            rows: Rows::new(query),
        })
    }

    fn run(mut self, pin: &dyn PinnedCell, report: &Report) -> Result<Bytes, LoadError> {
        let mut marker = None;
        if let Some(namespace) = self.selection.namespace {
            let stored = pin.get(namespace.into(), &key::flush_marker(namespace.slot_number()))?;
            let decoded = Record::decode(stored.unwrap_or_default()).and_then(|it| FlushMarker::of(&it));
            marker = decoded.map_err(|_| LoadError::Damaged)?;
        }
        let mut read_bytes = 0;
        for &(slot, watermark, sends_values) in &self.slots {
            let after = self.after.as_ref().filter(|(of, _)| *of == slot).map(|(_, key)| key);
            // Below the watermark, a scan that skips tables could find collected records.
            let since = if self.since >= watermark { self.since } else { Hlc::ZERO };
            for record in pin.newer(slot, after.map_or(&[], |key| key), since) {
                let (key, stored) = record?;
                if self.last.as_ref().is_some_and(|last| key > last) {
                    break;
                }
                if Some(&key) == after {
                    continue;
                }
                read_bytes += key.len() + stored.len();
                let is_row = Record::time_of(&stored) > Some(self.since)
                    && self.selection.has_key(slot, &key)
                    && tree::stored_collectable_from(&stored).is_none_or(|from| from > watermark)
                    && !is_flushed(marker.as_ref(), &key, &stored);
                if is_row && !self.rows.push(slot, &key, &stored, sends_values)
                    || read_bytes >= READ_BYTES.get()
                {
                    return Ok(self.rows.finish(report, Some(&key)));
                }
            }
        }
        Ok(self.rows.finish(report, self.last.as_deref()))
    }
}

/// The server that asks, its number for the question, and the first slot of the cell.
pub(super) type ChangeAsker = (MemberNumber, u64, Slot);

/// The answers of a shard that are not sent yet. A row counts towards a majority only if its record is durable.
#[derive(Debug, Default)]
pub(super) struct ChangeLister {
    scans: BTreeMap<JobId, (ChangeAsker, Lsn)>,
    ready: Vec<(ChangeAsker, Lsn, Bytes)>,
}

impl ChangeLister {
    pub(super) fn has_work(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn refuse(&mut self, asker: ChangeAsker) {
        self.ready.push((asker, Lsn(0), Bytes::new()));
    }

    /// Makes the answer, or begins its scan.
    pub(super) fn asked(
        &mut self,
        asker: ChangeAsker,
        query: &ChangesQuery,
        hints: &Hints,
        cx: &mut Context<'_>,
    ) {
        let (first, cell) = (asker.2, asker.2.cell());
        if self.scans.len() + self.ready.len() >= OPEN_ANSWERS.get() {
            return self.refuse(asker);
        }
        let mut report = Report::of(&query.position, cell, query.until, hints.oldest(), cx);
        cx.replica.arrivals.ask(cell, query.until).asked_ms = Some(cx.now.mono_ms);
        let noted = cx.replica.arrivals.cell(cell).filter(|_| !cx.config.bug.is(Bug::FeedOfUnsyncedWrites));
        let lsn = noted.map_or(Lsn(0), |it| it.lsn);
        report.progress.lists = true;
        if query.is_scan()
            && let Some(scan) = Scan::new(query, cx)
            && let Some(store) = cx.pinning()
        {
            let kept = scan.since.max(query.position.birth);
            report.has_gap =
                scan.last.is_none() && scan.slots.iter().any(|(_, watermark, _)| *watermark > kept);
            let pin = store.pin(first);
            self.scans.insert(store.run(first, Box::new(move || scan.run(&*pin, &report))), (asker, lsn));
        } else if let Some(answer) = list_recent(query, &report, cx) {
            self.ready.push((asker, lsn, answer));
        } else {
            report.progress.lists = false;
            self.ready.push((asker, lsn, Rows::new(query).finish(&report, None)));
        }
    }

    /// Takes the result of a scan. False: it is the job of something else.
    pub(super) fn paged(&mut self, page: &Page) -> bool {
        let Some((asker, lsn)) = self.scans.remove(&page.job) else { return false };
        self.ready.push((asker, lsn, page.records.first().map_or_default(|(_, answer)| answer.clone())));
        true
    }

    /// The answers that may be sent now.
    pub(super) fn take_ready(&mut self, cx: &Context<'_>) -> Vec<(ChangeAsker, Bytes)> {
        let ready = self.ready.extract_if(.., |(_, lsn, _)| cx.may_answer(*lsn));
        ready.map(|(asker, _, answer)| (asker, answer)).collect()
    }
}
