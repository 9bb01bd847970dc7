//! One turn of eviction: reads a cell, deletes its lowest ranks, and merges its tables.

use super::{
    reader::{CellReader, readable},
    shards::{Interrupted, ShardAccess},
};
use crate::{
    reports::version_view::value_bytes, settings::Eviction, state::queues::eviction::EvictionRequest,
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    local::eviction::{Blocked, Census, Order, Rank, UseOrder, fresh_from},
    protocol::request::{Op, Outcome, Request},
    records::{slot::Slot, version::Record},
    shard::CellUses,
    time::hlc::Hlc,
};
use clockwise_store::{CellSize, Scanned, SlotBytes};
use std::{
    collections::VecDeque,
    hash::{BuildHasher, RandomState},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, channel},
    },
};

/// Deletes are collected until they take this much memory, and are then sent in random order.
const CHOSEN_BYTES: usize = 8 << 20;
/// So many keys tell LFU which writes are fresh.
const SAMPLE_KEYS: usize = 1_000;
/// The most deletes in flight.
const DELETES: usize = 256;
/// The most bytes of values whose deletes are in flight. Owners send their records with their promises.
const DELETE_BYTES: u64 = 4 << 20;
/// A turn stops deleting after this many failures in a row.
const FAILURES: usize = 2 * DELETES;

/// Frees space in a cell. The inner error says why no space has come back.
///
/// `reached` is the cutoff of the last turn that had one. With `spares`, it protects very large collections: see [`Census::sparing`].
/// For `hurries` see [`Census::hurry`].
pub(super) fn run(
    shards: &mut ShardAccess<'_>,
    cell: u16,
    eviction: Eviction,
    (reached, spares): (&mut Rank, bool),
    hurries: bool,
) -> Result<Result<(), Blocked>, Interrupted> {
    let of = Slot::of_cell(cell).next().expect("a cell has slots");
    let size = |cells: &[CellSize]| cells.iter().find(|it| it.cell == cell).copied().unwrap_or_default();
    let mut order = Order::new(eviction, shards.wall_ms(), Bug::None);
    let disk = shards.shrink(of, false)?;
    let before = size(&disk.cells);
    let (reply, answer) = channel();
    shards.request(of, EvictionRequest::SlotBytes { of, reply });
    let SlotBytes { kept: stored, dropped } = shards.receive(&answer)?.ok_or(Interrupted)?;

    let (slots, unread) = readable(shards, of, stored.keys().copied().collect())?;
    if eviction.use_order() == Some(UseOrder::Frequency) {
        order.fresh_from = fresh_from(sample_writes(shards, &slots, order)?);
    }
    let mut census =
        Census::new(order, stored.values().sum::<u64>() + dropped).sparing(spares.then_some(*reached));
    if hurries {
        census.hurry(before.table_bytes, disk.tables());
    }
    let failed = count(shards, &slots, &mut census)?;
    census.add_unread(unread.iter().chain(&failed).map(|slot| stored[slot]).sum());
    let sweeps = census.take_sweeps();
    let choice = match census.choose(before.merge_bytes, disk.free) {
        Ok(choice) => choice,
        Err(blocked) => return Ok(Err(blocked)),
    };

    let mut deletes = Deletes::default();
    if let Some(cutoff) = choice.cutoff {
        *reached = cutoff;
        deletes.run(shards, &slots, order, cutoff)?;
    }
    let groups = sweeps.up_to(if deletes.failures == 0 { choice.cutoff } else { None });
    deletes.send(
        shards,
        groups
            .map(|it| Delete { sample: it.last_key(), bytes: it.bytes, request: it.into_request() })
            .collect(),
    )?;
    if deletes.deleted_bytes < choice.least_deleted_bytes {
        return Ok(Err(if deletes.failures > 0 { Blocked::DeletesFail } else { Blocked::Tombstones }));
    }
    // A merge replaces the oldest table. The size of the cell says less, because writes go on.
    let after = size(&shards.shrink(of, true)?.cells);
    Ok(if after.oldest_bytes == before.oldest_bytes { Err(Blocked::MergeFails) } else { Ok(()) })
}

fn uses(shards: &mut ShardAccess<'_>, slots: &[Slot]) -> Result<CellUses, Interrupted> {
    let (Some(&of), (reply, uses)) = (slots.first(), channel()) else { return Ok(CellUses::default()) };
    shards.request(of, EvictionRequest::Uses { of, reply });
    shards.receive(&uses)?.ok_or(Interrupted)
}

/// The last writes and the bytes of the first evictable keys. Slots are hashes, so these stand for the cell.
fn sample_writes(
    shards: &mut ShardAccess<'_>,
    slots: &[Slot],
    order: Order,
) -> Result<Vec<(Hlc, u64)>, Interrupted> {
    let (mut reader, mut sample) = (CellReader::new(slots), Vec::new());
    while sample.len() < SAMPLE_KEYS
        && let Some(page) = reader.next(shards)?
    {
        sample.extend(page.into_iter().filter_map(|Scanned { key, record, .. }| {
            let order = Order { in_namespace: shards.eviction_in_namespace(&key), ..order };
            let (bytes, record) = (key.len() + record.len(), Record::decode(record).ok()?);
            order.rank(&key, &record).map(|_| (record.hi, bytes as u64))
        }));
    }
    Ok(sample)
}

/// Counts the records of some slots. Returns the slots in which reading has failed.
fn count(
    shards: &mut ShardAccess<'_>,
    slots: &[Slot],
    census: &mut Census,
) -> Result<Vec<Slot>, Interrupted> {
    let uses = uses(shards, slots)?;
    let (mut reader, mut open) = (CellReader::new(slots), None);
    while let Some(page) = reader.next(shards)? {
        let now_ms = shards.wall_ms();
        for Scanned { slot, key, record } in page {
            if let Some(ended) = open.replace(slot).filter(|last| *last != slot) {
                census.end_slot(ended);
            }
            let bytes = record.len();
            if let Ok(record) = Record::decode(record) {
                census.describe_key(shards.eviction_in_namespace(&key), uses.score(slot, &key));
                census.add(&key, &record, bytes, now_ms);
            }
        }
    }
    open.into_iter().for_each(|slot| census.end_slot(slot));
    Ok(reader.failed)
}

/// The delete of a key, or of some pages.
struct Delete {
    request: Request,
    /// One of the keys that it deletes.
    sample: Bytes,
    bytes: u64,
}

/// A delete in flight.
struct OpenDelete {
    slot: Slot,
    bytes: u64,
    is_sweep: bool,
    needless: Arc<AtomicBool>,
    outcome: Receiver<Outcome>,
}

/// The deletes of a turn.
#[derive(Default)]
struct Deletes {
    open: VecDeque<OpenDelete>,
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
        // A key that was used since the count has a higher rank now.
        let uses = uses(shards, slots)?;
        let (mut reader, mut chosen, mut chosen_bytes) = (CellReader::new(slots), Vec::new(), 0);
        while self.failures < FAILURES
            && let Some(page) = reader.next(shards)?
        {
            let order = Order { now_ms: shards.wall_ms(), ..order };
            for Scanned { slot, key, record } in page {
                let Ok(record) = Record::decode(record) else { continue };
                let order = Order {
                    in_namespace: shards.eviction_in_namespace(&key),
                    score: uses.score(slot, &key),
                    ..order
                };
                let Some(request) = order.delete(key, &record, cutoff) else {
                    continue;
                };
                chosen_bytes += size_of::<Delete>() + request.key.len();
                chosen.push(Delete {
                    sample: request.key.clone(),
                    bytes: record.versions.iter().map(value_bytes).sum(),
                    request,
                });
            }
            if chosen_bytes >= CHOSEN_BYTES {
                reader.release();
                self.send(shards, std::mem::take(&mut chosen))?;
                chosen_bytes = 0;
            }
        }
        self.send(shards, chosen)
    }

    /// Sends deletes, and waits for them. The order is random, so owners that evict in the same cell at the same time share the work.
    fn send(&mut self, shards: &mut ShardAccess<'_>, mut deletes: Vec<Delete>) -> Result<(), Interrupted> {
        let random = RandomState::new();
        deletes.sort_by_cached_key(|delete| random.hash_one(&delete.sample));
        for Delete { request, sample, bytes } in deletes {
            // Deletes that start together share their messages and syncs.
            if self.open.len() >= DELETES || self.open_bytes >= DELETE_BYTES {
                while self.open.len() > DELETES / 2 || self.open_bytes > DELETE_BYTES / 2 {
                    self.finish_one(shards)?;
                }
            }
            if self.failures >= FAILURES {
                break;
            }
            let (slot, is_sweep) = (request.slot(), matches!(request.op, Op::Sweep { .. }));
            let ((reply, outcome), needless) = (channel(), Arc::default());
            self.open.push_back(OpenDelete {
                slot,
                bytes,
                is_sweep,
                needless: Arc::clone(&needless),
                outcome,
            });
            self.open_bytes += bytes;
            shards.request(
                slot,
                EvictionRequest::Delete { request: Box::new(request), sample, needless, reply },
            );
        }
        while !self.open.is_empty() {
            self.finish_one(shards)?;
        }
        Ok(())
    }

    fn finish_one(&mut self, shards: &mut ShardAccess<'_>) -> Result<(), Interrupted> {
        let OpenDelete { slot, bytes, is_sweep, needless, outcome } =
            self.open.pop_front().expect("a delete is in flight");
        self.open_bytes -= bytes;
        let shared = shards.shared;
        match shards.receive(&outcome)? {
            Some(Outcome::Written(answer)) => {
                (self.deleted_bytes, self.failures) = (self.deleted_bytes + bytes, 0);
                // The value may have expired, or another owner has evicted it first.
                if answer.existed && !is_sweep {
                    let counters = &shared.metrics.shards[usize::from(slot.cell() % shared.shards)];
                    counters.evicted_keys.one();
                    counters.evicted_bytes.add(bytes);
                }
            }
            // A newer value has replaced the chosen one.
            Some(Outcome::Read(_)) => self.deleted_bytes += bytes,
            None if needless.load(Ordering::Acquire) => self.deleted_bytes += bytes,
            _ => self.failures += 1,
        }
        Ok(())
    }
}
