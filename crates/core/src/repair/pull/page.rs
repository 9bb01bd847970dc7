//! Fills the page that answers a pull, under the [audit](crate::local::audit) of its transfer.

use crate::{
    Knob,
    base::ids::MemberNumber,
    bug::Bug,
    knob,
    limits::{EXCHANGE_KEYS, REBUILD_FEW_RECORDS, REBUILD_RECORDS, SCRUB_BYTES, SCRUB_RECORDS},
    local::audit::{HashedItem, Transfer, TransferKind},
    local::replica::{Context, transfers},
    protocol::message::{Declined, Filter, KeyDigest, ListEnd, Pull, PulledPage},
    records::storage::{JobId, LoadError, Page, PageKind, PageLimit},
    records::{slot::Slot, tree, version::Record},
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// A list of digests ends after so many reads, however few it has.
const LIST_READS: Knob = knob!(LIST_READS, 16, 1..=4);

/// A page that is being filled.
#[derive(Debug)]
pub(super) struct PageFill {
    pub(super) transfer: Transfer,
    pub(super) pull: Pull,
    pub(super) page: Box<PulledPage>,
    pub(super) bytes: usize,
    reads: usize,
    /// The size of the last record that did not fit.
    needed_bytes: usize,
}

impl PageFill {
    pub(super) fn new(slot: Slot, peer: MemberNumber, pull: Pull, cx: &mut Context<'_>) -> PageFill {
        // Rule R5: raise the watermarks first, then read.
        cx.raise_watermarks(slot, pull.watermarks);
        let kind =
            if pull.filter == Filter::All { TransferKind::Copy } else { TransferKind::Part(pull.fetch) };
        let page = Box::new(PulledPage {
            stamp: cx.stamp(slot),
            records: Vec::new(),
            digests: Vec::new(),
            end: ListEnd::Complete,
            omitted: 0,
            live: cx.storage().live(slot),
        });
        PageFill { transfer: Transfer { slot, peer, kind }, pull, page, bytes: 0, reads: 0, needed_bytes: 0 }
    }

    /// How much one read takes.
    pub(super) fn limit(&self, cx: &Context<'_>) -> PageLimit {
        // A slot gets one page in a round trip, so a far peer gets long ones even beside clients.
        let step_bytes = if cx.is_near(self.transfer.peer) { transfers::step_bytes(cx) } else { usize::MAX };
        let bytes = step_bytes.min(self.pull.bytes as usize).max(1);
        match self.pull.filter {
            Filter::Sums { .. } => PageLimit { records: SCRUB_RECORDS.get(), bytes: SCRUB_BYTES.get() },
            Filter::Spans(_) => PageLimit { records: EXCHANGE_KEYS.get(), bytes: SCRUB_BYTES.get() },
            // The peer looks each of these up.
            Filter::Times { .. } => PageLimit { records: EXCHANGE_KEYS.get().div_ceil(4), bytes },
            Filter::Buffer => PageLimit { records: REBUILD_RECORDS.get().min(REBUILD_FEW_RECORDS), bytes },
            Filter::All | Filter::Keys(_) => PageLimit { records: REBUILD_RECORDS.get(), bytes },
        }
    }

    /// Begins the first read of a scan.
    pub(super) fn begin(&mut self, cx: &mut Context<'_>) -> Result<JobId, Declined> {
        let after = self.pull.after.clone();
        let names = match &self.pull.filter {
            Filter::Buffer => return Ok(cx.page(self.transfer.slot.hints(), after, self.limit(cx))),
            Filter::Spans(spans) => {
                let next = after.map_or(Ok([0; 4]), |after| after[..].try_into()).or(Err(Declined::Busy))?;
                let unread = spans.iter().filter_map(|span| span.unread(u32::from_be_bytes(next)));
                return Ok(self.transfer.read_spans(&Vec::from_iter(unread), self.limit(cx), cx));
            }
            Filter::Sums { names, .. } => &names[..],
            _ => &[],
        };
        let after = self.transfer.resume(after, names, cx).or(Err(Declined::Busy))?;
        Ok(self.read(after, cx))
    }

    pub(super) fn read(&self, after: Option<Bytes>, cx: &mut Context<'_>) -> JobId {
        let kind = match self.pull.filter {
            // Below the watermark a scan that skips tables could find collected records.
            Filter::Times { since, .. } if since >= self.page.stamp.watermark => PageKind::Newer(since),
            Filter::All => PageKind::Bulk,
            _ => PageKind::Plain,
        };
        self.transfer.read_page(kind, after, self.limit(cx), cx)
    }

    /// Adds a record, unless the page would become too long.
    pub(super) fn add_record(&mut self, key: &Bytes, record: &Bytes) -> bool {
        let bytes = key.len() + record.len();
        if self.bytes + bytes > self.pull.most_bytes as usize {
            self.needed_bytes = bytes;
            return false;
        }
        self.bytes += bytes;
        self.page.records.push((key.clone(), record.clone()));
        true
    }

    /// Whether the page has made no progress, because its first record is too long.
    pub(super) fn check_length(&self) -> Result<(), Declined> {
        let is_stuck = self.needed_bytes > 0 && self.page.records.is_empty();
        if is_stuck { Err(Declined::TooLong(self.needed_bytes as u32)) } else { Ok(()) }
    }

    fn is_list_full(&self) -> bool {
        self.page.digests.len() >= EXCHANGE_KEYS.get() || self.bytes >= self.pull.bytes as usize
    }

    /// Takes the result of a read. Returns the next read, if the page needs one.
    pub(super) fn take(&mut self, read: &Page, cx: &mut Context<'_>) -> Result<Option<JobId>, Declined> {
        if self.pull.filter == Filter::Buffer {
            return self.take_buffer(read).map(|()| None);
        }
        if cx.withholds(self.transfer.slot) || read.result.is_err() {
            return Err(Declined::Incomplete);
        }
        if cx.config.bug.is(Bug::AnsweredFromDisk) && cx.answerable() > cx.storage().durable() {
            return Ok(None);
        }
        let (sent, last) = self.add_covered(read, cx)?;
        if let Filter::Spans(_) = self.pull.filter {
            let end = read.end_by_hash().or(Err(Declined::Incomplete))?;
            self.transfer.check_spans(read.job, &sent, end, cx).or(Err(Declined::Busy))?;
            if let ListEnd::More(next) = end {
                self.page.end = ListEnd::More(Bytes::copy_from_slice(&next.to_be_bytes()));
            }
            // Keys with equal hashes are read together, however many they are.
            return if self.page.digests.len() > EXCHANGE_KEYS.real { Err(Declined::Busy) } else { Ok(None) };
        }
        let read_end = read.end_by_key().or(Err(Declined::Incomplete))?;
        self.page.end = match last.map(ListEnd::More) {
            Some(end) if end == read_end && cx.config.bug.ends_full_lists() => ListEnd::Complete,
            end => end.unwrap_or(read_end),
        };
        let may_omit = matches!(self.pull.filter, Filter::Times { .. });
        let checked = self.transfer.check_page(read.job, &sent, &self.page.end, may_omit, cx);
        self.page.omitted = checked.or(Err(Declined::Busy))?;
        self.reads += 1;
        let has_room = self.pull.filter.lists() && !self.is_list_full() && self.reads < LIST_READS.get();
        Ok(match &self.page.end {
            ListEnd::More(last) if has_room => Some(self.read(Some(last.clone()), cx)),
            _ => None,
        })
    }

    /// Adds what the filter covers. Returns its items, and the last key that was passed if the page is full.
    fn add_covered(
        &mut self,
        read: &Page,
        cx: &Context<'_>,
    ) -> Result<(Vec<HashedItem>, Option<Bytes>), Declined> {
        let mut sent = Vec::with_capacity(read.records.len());
        for (at, (key, encoded)) in read.records.iter().enumerate() {
            // Finding damage is the job of the storage engine. The audit misses such a record.
            let Ok(record) = Record::decode(encoded.clone()) else { continue };
            let is_left_out = at == 0 && cx.config.bug.is(Bug::RecordNotSent)
                || record.versions.is_empty() && cx.config.bug.is(Bug::ExchangeIgnoresTombstones);
            let is_outside = |since, until| record.hi <= since || record.hi > until;
            if is_left_out
                || matches!(self.pull.filter, Filter::Times { since, until } if is_outside(since, until))
            {
                continue;
            }
            let hashed @ HashedItem { hash, item } = HashedItem::of(self.transfer.slot, key, &record, cx);
            if let Filter::Sums { names, above, .. } = &self.pull.filter
                && !(names.is_empty() || record.hi > *above || tree::holds(names, item, hash))
            {
                continue;
            }
            if !self.pull.filter.lists() && !self.add_record(key, encoded) {
                self.check_length()?;
                return Ok((sent, Some(read.records[at - 1].0.clone())));
            }
            sent.push(hashed);
            if self.pull.filter.lists() && item.ends().is_none_or(|end| end > self.page.stamp.watermark) {
                let digest = (item.digest >> 64) as u64;
                let bytes = if record.has_value() { (key.len() + encoded.len()) as u32 } else { 0 };
                self.page.digests.push(KeyDigest { key: key.clone(), digest, bytes });
                self.bytes += key.len() + size_of_val(&digest);
                if self.is_list_full() && matches!(self.pull.filter, Filter::Sums { .. }) {
                    return Ok((sent, Some(key.clone())));
                }
            }
        }
        Ok((sent, None))
    }

    /// A buffer has no sums, and does not claim to have all writes. What cannot be read is left out.
    fn take_buffer(&mut self, read: &Page) -> Result<(), Declined> {
        // Proposals are stored beside the buffer, under names of other slots.
        let slot = self.transfer.slot;
        let passed = read
            .records
            .iter()
            .take_while(|(key, hints)| Slot::of(key) != slot || self.add_record(key, hints))
            .count();
        self.check_length()?;
        self.page.end = match (read.end_by_key(), read.records[..passed].last()) {
            (Err(LoadError::Io), _) => return Err(Declined::Incomplete),
            (Ok(end), _) if passed == read.records.len() => end,
            (_, Some((last, _))) => ListEnd::More(last.clone()),
            (_, None) => ListEnd::Complete,
        };
        Ok(())
    }
}
