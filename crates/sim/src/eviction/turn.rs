//! The turns of one process: what the eviction thread does in production, with the same decisions and the same engine. The seed says
//! when space is short, and a merge always has room.

use crate::server::SimServer;
use bytes::Bytes;
use clockwise_core::{
    local::eviction::{Census, Eviction, Order, Rank},
    protocol::request::Request,
    records::{slot::Slot, version::Record},
};
use clockwise_store::SlotBytes;

/// What a turn does next.
#[derive(Clone, Copy, Debug)]
enum TurnStage {
    Flush,
    Count(Order),
    Delete(Order, Rank),
    Merge,
}

/// Evicts in the cell of one slot.
#[derive(Debug)]
pub struct Turns {
    of: Slot,
    stage: TurnStage,
}

impl Turns {
    pub fn new(of: Slot) -> Turns {
        Turns { of, stage: TurnStage::Flush }
    }

    /// Takes the next step. Returns the deletes to send, each with the record that was read. An error if too much is chosen.
    pub fn step(
        &mut self,
        server: &mut SimServer,
        eviction: Eviction,
        at_us: u64,
    ) -> Result<Vec<(Request, Record)>, String> {
        let (shard, now_ms) = (server.shard_of(Some(self.of)), server.clock.now(at_us).wall_ms);
        let engine = &mut server.process.as_mut().expect("only a process ticks").units[shard].store.engine;
        if engine.poll_shrink() {
            return Ok(Vec::new());
        }
        let (tables, mut deletes) = (engine.slot_bytes(self.of), Vec::new());
        self.stage = match self.stage {
            TurnStage::Flush => {
                engine.shrink(self.of, false);
                TurnStage::Count(Order::new(eviction, now_ms, server.bug))
            }
            TurnStage::Count(order) => choose(server, &tables, Order { now_ms, ..order }, at_us)?,
            TurnStage::Delete(order, cutoff) => {
                let order = Order { now_ms, ..order };
                for (key, record, _) in
                    tables.kept.keys().filter_map(|slot| read(server, *slot, at_us)).flatten()
                {
                    deletes.extend(order.delete(key, &record, cutoff).map(|delete| (delete, record)));
                }
                TurnStage::Merge
            }
            TurnStage::Merge => {
                engine.shrink(self.of, true);
                TurnStage::Flush
            }
        };
        Ok(deletes)
    }
}

/// Chooses the cutoff, and checks that the records from the cutoff on still take seven eighths of the tables.
fn choose(server: &mut SimServer, tables: &SlotBytes, order: Order, at_us: u64) -> Result<TurnStage, String> {
    let stored = tables.kept.values().sum::<u64>() + tables.dropped;
    let (mut census, mut sizes) = (Census::new(order, stored), Vec::new());
    for (&slot, &bytes) in &tables.kept {
        let Some(records) = read(server, slot, at_us) else {
            census.add_unread(bytes);
            sizes.push((None, bytes));
            continue;
        };
        for (key, record, bytes) in records {
            census.add(&key, &record, bytes, order.now_ms);
            sizes.push((order.rank(&key, &record), (size_of::<Slot>() + key.len() + bytes) as u64));
        }
        census.end_slot(slot);
    }
    let Ok(choice) = census.choose(stored, u64::MAX) else { return Ok(TurnStage::Flush) };
    let Some(cutoff) = choice.cutoff else { return Ok(TurnStage::Merge) };
    let staying = sizes.iter().filter(|(rank, _)| rank.is_none_or(|rank| rank >= cutoff));
    let staying: u64 = staying.map(|(_, bytes)| bytes).sum();
    if 8 * staying < 7 * stored {
        return Err(format!("{} evicts so much that {staying} of {stored} bytes stay", server.number));
    }
    Ok(TurnStage::Delete(order, cutoff))
}

/// The keys of a slot, each with its record and the length of that. `None` unless the server owns a complete copy.
fn read(server: &mut SimServer, slot: Slot, at_us: u64) -> Option<Vec<(Bytes, Record, usize)>> {
    let shard = &server.process.as_ref()?.units[server.shard_of(Some(slot))].shard;
    if slot.keeps_hints() || !server.owns(slot) || shard.incomplete_slots()?.any(|other| other == slot) {
        return None;
    }
    let decode =
        |(key, record): (Bytes, Bytes)| Some((key, Record::decode(record.clone()).ok()?, record.len()));
    server.records_of(slot, at_us)?.into_iter().map(decode).collect()
}
