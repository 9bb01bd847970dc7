//! One turn of eviction: reads a cell, deletes its lowest ranks, and merges its tables.

use super::shards::{Interrupted, ShardAccess};
use crate::{settings::Eviction, shared::eviction::EvictionRequest, version_view::value_bytes};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    eviction::{Blocked, Census, Order, Rank},
    request::Outcome,
    slot::Slot,
    storage::{Page, PageEnd},
    version::Record,
};
use clockwise_store::{CellSize, SlotBytes};
use std::{
    collections::VecDeque,
    sync::mpsc::{Receiver, channel},
};

/// The pages that are read at a time.
const PAGES: usize = 32;
/// The most deletes in flight.
const DELETES: usize = 64;
/// The most bytes of values whose deletes are in flight. Owners send their records with their promises.
const DELETE_BYTES: u64 = 4 << 20;
/// A turn stops deleting after this many failures in a row.
const FAILURES: usize = 2 * DELETES;

/// Frees space in a cell. The inner error says why no space has come back.
///
/// `reached` is the cutoff of the last turn that had one. With `spares`, it protects very large collections: see [`Census::sparing`].
pub(super) fn run(
    shards: &mut ShardAccess<'_>,
    cell: u16,
    eviction: Eviction,
    (reached, spares): (&mut Rank, bool),
) -> Result<Result<(), Blocked>, Interrupted> {
    let of = Slot::of_cell(cell).next().expect("a cell has slots");
    let size = |cells: &[CellSize]| cells.iter().find(|it| it.cell == cell).copied().unwrap_or_default();
    let began_ms = shards.wall_ms();
    let order = Order { eviction, began_ms, now_ms: began_ms, bug: Bug::None };
    let disk = shards.shrink(of, false)?;
    let before = size(&disk.cells);
    let (reply, answer) = channel();
    shards.request(of, EvictionRequest::SlotBytes { of, reply });
    let SlotBytes { kept: stored, dropped } = shards.receive(&answer)?.ok_or(Interrupted)?;

    let mut census =
        Census::new(order, stored.values().sum::<u64>() + dropped).sparing(spares.then_some(*reached));
    let (hints, mut slots): (Vec<Slot>, Vec<Slot>) = stored.keys().partition(|slot| slot.keeps_hints());
    let mut pages = SlotPages::new(&slots);
    while let Some(page) = pages.next(shards)? {
        let (now_ms, slot, is_last) = (shards.wall_ms(), page.slot, page.result != Ok(PageEnd::More));
        decoded(page).for_each(|(key, record, bytes)| census.add(&key, &record, bytes, now_ms));
        if is_last {
            census.end_slot(slot);
        }
    }
    census.add_unread(hints.iter().chain(&pages.unread).map(|slot| stored[slot]).sum());
    let choice = match census.choose(before.table_bytes, disk.free) {
        Ok(choice) => choice,
        Err(blocked) => return Ok(Err(blocked)),
    };

    let mut deletes = Deletes::default();
    if let Some(cutoff) = choice.cutoff {
        *reached = cutoff;
        // Owners that evict in the same cell at the same time begin at different slots, and find each other's tombstones.
        let first = getrandom::u32().unwrap_or(0) as usize % slots.len();
        slots.rotate_left(first);
        deletes.run(shards, &slots, order, cutoff)?;
    }
    if deletes.deleted_bytes < choice.least_deleted_bytes {
        return Ok(Err(if deletes.failures > 0 { Blocked::DeletesFail } else { Blocked::Tombstones }));
    }
    // A merge replaces the oldest table. The size of the cell says less, because writes go on.
    let after = size(&shards.shrink(of, true)?.cells);
    Ok(if after.oldest_bytes == before.oldest_bytes { Err(Blocked::MergeFails) } else { Ok(()) })
}

/// The keys of a page, each with its record and the length of the encoded record.
fn decoded(page: Page) -> impl Iterator<Item = (Bytes, Record, usize)> {
    page.records.into_iter().filter_map(|(key, record)| {
        let bytes = record.len();
        Some((key, Record::decode(record).ok()?, bytes))
    })
}

/// Reads this server's copies of some slots, a few pages ahead.
struct SlotPages<'a> {
    slots: std::slice::Iter<'a, Slot>,
    requested: VecDeque<(Slot, Receiver<Page>)>,
    /// Slots that this server does not own, or of which it has no complete copy.
    unread: Vec<Slot>,
}

impl SlotPages<'_> {
    fn new(slots: &[Slot]) -> SlotPages<'_> {
        SlotPages { slots: slots.iter(), requested: VecDeque::new(), unread: Vec::new() }
    }

    fn next(&mut self, shards: &mut ShardAccess<'_>) -> Result<Option<Page>, Interrupted> {
        loop {
            let more = self.slots.by_ref().take(PAGES - self.requested.len());
            self.requested.extend(more.map(|slot| (*slot, shards.request_page(*slot, None))));
            let Some((slot, page)) = self.requested.pop_front() else { return Ok(None) };
            let Some(page) = shards.receive(&page)?.filter(|page| page.result.is_ok()) else {
                self.unread.push(slot);
                continue;
            };
            if let (Ok(PageEnd::More), Some((last, _))) = (page.result, page.records.last()) {
                self.requested.push_back((slot, shards.request_page(slot, Some(last.clone()))));
            }
            return Ok(Some(page));
        }
    }
}

/// The deletes of a turn.
#[derive(Default)]
struct Deletes {
    /// The deletes in flight: the slot, the bytes of the values, and the outcome.
    open: VecDeque<(Slot, u64, Receiver<Outcome>)>,
    open_bytes: u64,
    deleted_bytes: u64,
    /// Failures since the last success.
    failures: usize,
}

impl Deletes {
    fn run(
        &mut self,
        shards: &mut ShardAccess<'_>,
        slots: &[Slot],
        order: Order,
        cutoff: Rank,
    ) -> Result<(), Interrupted> {
        let mut pages = SlotPages::new(slots);
        while self.failures < FAILURES
            && let Some(page) = pages.next(shards)?
        {
            let (slot, order) = (page.slot, Order { now_ms: shards.wall_ms(), ..order });
            for (key, record, _) in decoded(page) {
                let Some(request) = order.delete(key, &record, cutoff, shards.shared.settings.rmw) else {
                    continue;
                };
                while self.open.len() >= DELETES || self.open_bytes >= DELETE_BYTES {
                    self.finish_one(shards)?;
                }
                let bytes = record.versions.iter().map(value_bytes).sum();
                let (reply, outcome) = channel();
                shards.request(slot, EvictionRequest::Delete { request: Box::new(request), reply });
                self.open.push_back((slot, bytes, outcome));
                self.open_bytes += bytes;
            }
        }
        while !self.open.is_empty() {
            self.finish_one(shards)?;
        }
        Ok(())
    }

    fn finish_one(&mut self, shards: &mut ShardAccess<'_>) -> Result<(), Interrupted> {
        let (slot, bytes, outcome) = self.open.pop_front().expect("a delete is in flight");
        self.open_bytes -= bytes;
        let shared = shards.shared;
        match shards.receive(&outcome)? {
            Some(Outcome::Written(answer)) => {
                (self.deleted_bytes, self.failures) = (self.deleted_bytes + bytes, 0);
                // The value may have expired, or another owner has evicted it first.
                if answer.existed {
                    let counters = &shared.metrics.shards[usize::from(slot.cell() % shared.shards)];
                    counters.evicted_keys.one();
                    counters.evicted_bytes.add(bytes);
                }
            }
            // A newer value has replaced the chosen one.
            Some(Outcome::Read(_)) => self.deleted_bytes += bytes,
            _ => self.failures += 1,
        }
        Ok(())
    }
}
