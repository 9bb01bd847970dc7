//! The table of a shard's operations in flight, and their deadlines.
//!
//! Each operation has an id with a generation, so that a late answer never matches a later operation that uses the same entry.

use super::{ForwardOp, IN_FLIGHT, Operation, OperationKind, Origin, QueueId, WriteOp};
use crate::{
    limits::{ALL_OPERATIONS, OPERATIONS, QUEUED_OPERATIONS_A_MS, QUEUEING_MS, SLOTS},
    protocol::message::OpId,
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec, vec::Vec};

#[derive(Debug, Default)]
struct OperationEntry {
    generation: u32,
    /// The request waits for other requests: it was forwarded for a client of this server, or is [set aside](Operations::set_aside).
    is_passive: bool,
    operation: Option<Operation>,
}

/// All operations of a shard.
#[derive(Debug, Default)]
pub(crate) struct Operations {
    /// The number of this process. It is part of every id, because peers may still send answers meant for an earlier process.
    starts: u32,
    /// How many requests may be in flight.
    capacity: usize,
    entries: Vec<OperationEntry>,
    free: Vec<u32>,
    deadlines: BTreeMap<u64, Vec<OpId>>,
    /// For each slot, the number of local operations. Usually 0 on a server that forwards the slot's requests.
    local: Vec<u16>,
    /// How many entries are passive.
    passive: usize,
}

/// Width of a deadline bucket, as a power of two of milliseconds.
const TICK_SHIFT: u32 = 4;

impl Operations {
    /// An empty table. `starts`: how many processes have started on this server's data folder.
    pub(crate) fn new(starts: u32, capacity: usize) -> Operations {
        assert!((2..=OPERATIONS).contains(&capacity), "ids suffice for so many operations");
        Operations { starts, capacity, local: vec![0; usize::from(SLOTS)], ..Operations::default() }
    }

    /// The entry of an operation that has not ended.
    fn index(&self, op: OpId) -> Option<usize> {
        let entry = self.entries.get(op.entry() as usize)?;
        (OpId::new(self.starts, op.entry(), entry.generation) == op).then_some(op.entry() as usize)
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    /// Whether another operation may begin.
    pub(crate) fn has_capacity(&self) -> bool {
        self.len() < self.capacity * (ALL_OPERATIONS / OPERATIONS)
    }

    /// Whether half of the capacity is in use. Then optional work is skipped.
    pub(crate) fn is_crowded(&self) -> bool {
        self.len() >= self.capacity / 2
    }

    /// Whether a peer's request may begin. Passive requests do not count: two servers that forward to each other would deadlock.
    pub(crate) fn admits_forwarded(&self) -> bool {
        self.len() - self.passive < self.capacity / 2
    }

    /// Notes that a request waits for a transaction, whose own requests need room. False: too many wait already.
    pub(crate) fn set_aside(&mut self, op: OpId) -> bool {
        let entry = &mut self.entries[op.entry() as usize];
        if !entry.is_passive && self.passive < self.capacity {
            entry.is_passive = true;
            self.passive += 1;
        }
        entry.is_passive
    }

    /// How much longer than usual a healthy owner may take to answer, in milliseconds. Under load its answers come in batches. To treat
    /// all operations of a batch as late would add to the load.
    pub(crate) fn queueing_ms(&self) -> u64 {
        (self.len() as u64 / QUEUED_OPERATIONS_A_MS).min(QUEUEING_MS)
    }

    #[inline]
    pub(crate) fn insert(&mut self, operation: Operation) -> OpId {
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(OperationEntry::default());
            (self.entries.len() - 1) as u32
        });
        let deadline_ms = operation.deadline_ms;
        self.local[usize::from(operation.slot.number())] += u16::from(operation.kind.is_local());
        let entry = &mut self.entries[index as usize];
        entry.is_passive = !operation.kind.is_local() && operation.origin.peer().is_none();
        self.passive += usize::from(entry.is_passive);
        entry.operation = Some(operation);
        let generation = entry.generation;
        let id = OpId::new(self.starts, index, generation);
        match self.deadlines.last_entry() {
            // Most requests have the same timeout.
            Some(mut last) if *last.key() == deadline_ms >> TICK_SHIFT => last.get_mut().push(id),
            _ => self.deadlines.entry(deadline_ms >> TICK_SHIFT).or_default().push(id),
        }
        id
    }

    /// The operation, unless it has ended. It may be a `FastOp`.
    pub(crate) fn get(&self, op: OpId) -> Option<&Operation> {
        let index = self.index(op)?;
        self.entries[index].operation.as_ref()
    }

    /// The operation in its general form, unless it has ended.
    pub(crate) fn expand_mut(&mut self, op: OpId) -> Option<&mut Operation> {
        let operation = self.get_mut(op)?;
        if matches!(operation.kind, OperationKind::Fast(_)) {
            operation.expand();
        }
        Some(operation)
    }

    /// An operation that is known to be in flight, in its general form.
    pub(crate) fn in_flight(&mut self, op: OpId) -> &mut Operation {
        self.expand_mut(op).expect(IN_FLIGHT)
    }

    /// The operation, unless it has ended. A `FastOp` is not expanded.
    pub(crate) fn get_mut(&mut self, op: OpId) -> Option<&mut Operation> {
        let index = self.index(op)?;
        self.entries[index].operation.as_mut()
    }

    /// Removes an operation without replying. Its id becomes invalid.
    #[inline]
    pub(crate) fn remove(&mut self, op: OpId) -> Option<Operation> {
        let index = self.index(op)?;
        let entry = &mut self.entries[index];
        let operation = entry.operation.take()?;
        entry.generation = entry.generation.wrapping_add(1);
        self.passive -= usize::from(entry.is_passive);
        self.local[usize::from(operation.slot.number())] -= u16::from(operation.kind.is_local());
        self.free.push(index as u32);
        Some(operation)
    }

    /// The operation that was inserted next after this one was removed. It has taken the same entry.
    pub(crate) fn successor(&mut self, removed: OpId) -> Option<&mut Operation> {
        self.entries.get_mut(removed.entry() as usize)?.operation.as_mut()
    }

    /// Gives an operation a new id, so that answers to the old one are ignored.
    pub(crate) fn rename(&mut self, op: OpId) -> OpId {
        let operation = self.remove(op).expect(IN_FLIGHT);
        self.insert(operation)
    }

    /// The state of a write, in its general form. `None` for other kinds, or if the operation has ended.
    pub(crate) fn write(&mut self, op: OpId) -> Option<&mut WriteOp> {
        match &mut self.expand_mut(op)?.kind {
            OperationKind::Write(write) => Some(write),
            _ => None,
        }
    }

    /// The state of a forward operation. `None` for other kinds.
    pub(crate) fn forward(&mut self, op: OpId) -> Option<&mut ForwardOp> {
        match &mut self.get_mut(op)?.kind {
            OperationKind::Forward(forward) => Some(forward),
            _ => None,
        }
    }

    /// Whether this server coordinates anything in a slot with its replica or hints.
    pub(crate) fn has_local(&self, slot: Slot) -> bool {
        self.local[usize::from(slot.number())] > 0
    }

    /// The plain and causal writes that this server coordinates and that have the key and the source of this queue.
    pub(crate) fn writes_of<'a>(&'a self, (slot, key, peer): &'a QueueId) -> impl Iterator<Item = OpId> + 'a {
        let local = usize::from(self.local[usize::from(slot.number())]);
        let all = self.entries.iter().enumerate().filter_map(|(index, entry)| {
            let operation = entry.operation.as_ref().filter(|it| it.slot == *slot && it.kind.is_local())?;
            Some((OpId::new(self.starts, index as u32, entry.generation), operation))
        });
        all.take(local).filter_map(move |(id, operation)| {
            let writes = match &operation.kind {
                OperationKind::Write(_) => true,
                OperationKind::Fast(fast) => fast.is_write(),
                _ => false,
            };
            let is_asked = operation.origin != Origin::NoClient && operation.origin.peer() == *peer;
            (writes && is_asked && operation.key == key).then_some(id)
        })
    }

    /// The ids of all operations, in a fixed order.
    pub(crate) fn ids(&self) -> Vec<OpId> {
        let open = self.entries.iter().enumerate().filter(|(_, entry)| entry.operation.is_some());
        open.map(|(index, entry)| OpId::new(self.starts, index as u32, entry.generation)).collect()
    }

    /// Moves the deadlines of operations to this time.
    #[cold]
    pub(crate) fn cut_deadlines(&mut self, mut ops: Vec<OpId>, end_ms: u64) {
        ops.sort_unstable_by_key(|op| op.0);
        ops.dedup();
        ops.retain(|op| self.expand_mut(*op).map(|it| it.deadline_ms = end_ms).is_some());
        for bucket in self.deadlines.values_mut() {
            bucket.retain(|op| ops.binary_search_by_key(&op.0, |it| it.0).is_err());
        }
        self.deadlines.entry(end_ms >> TICK_SHIFT).or_default().extend(ops);
    }

    /// Removes the deadlines that have passed, and returns their operations if these are still in flight.
    pub(crate) fn expired(&mut self, mono_ms: u64) -> Vec<OpId> {
        let mut expired = Vec::new();
        while let Some(bucket) = self.deadlines.first_entry() {
            // A bucket is due when its whole time range has passed.
            if (bucket.key() + 1) << TICK_SHIFT > mono_ms {
                break;
            }
            expired.extend(bucket.remove());
        }
        expired.retain(|&op| match self.expand_mut(op).map(|it| it.deadline_ms) {
            // The deadline was extended.
            Some(later_ms) if later_ms > mono_ms => {
                self.deadlines.entry(later_ms >> TICK_SHIFT).or_default().push(op);
                false
            }
            deadline_ms => deadline_ms.is_some(),
        });
        expired
    }

    pub(crate) fn check_invariants(&self) {
        let (ids, mut local) = (self.ids(), BTreeMap::<Slot, u16>::new());
        assert_eq!(ids.len(), self.len(), "an entry is in use or free");
        for op in ids {
            let Operation { slot, kind, deadline_ms, .. } = self.get(op).expect(IN_FLIGHT);
            let mut buckets = self.deadlines.range(..=deadline_ms >> TICK_SHIFT).rev();
            assert!(buckets.any(|(_, ops)| ops.contains(&op)), "an operation ends by its deadline: {kind:?}");
            *local.entry(*slot).or_default() += u16::from(kind.is_local());
        }
        for (slot, count) in local {
            assert_eq!(self.local[usize::from(slot.number())], count, "local operations are counted");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::CountOp, *};
    use crate::{
        base::ids::Epoch,
        protocol::request::{Level, Ticket},
        protocol::task::Members,
    };
    use bytes::Bytes;

    fn operation(deadline_ms: u64) -> Operation {
        Operation {
            origin: Origin::Client(Ticket(1)),
            key: Bytes::from_static(b"k"),
            slot: Slot::of(b"k"),
            level: Level::SLOPPY,
            required: 1,
            epoch: Epoch(1),
            began_ms: 0,
            deadline_ms,
            kind: OperationKind::Count(CountOp { keys: Default::default(), outstanding: Members::new() }),
        }
    }

    #[test]
    fn a_late_answer_never_matches_another_operation() {
        let mut operations = Operations::new(1, OPERATIONS);
        let first = operations.insert(operation(100));
        assert!(operations.remove(first).is_some());
        let second = operations.insert(operation(100));
        assert!(operations.expand_mut(first).is_none());
        let renamed = operations.rename(second);
        assert!(operations.expand_mut(second).is_none() && operations.expand_mut(renamed).is_some());
        assert_eq!(operations.len(), 1);
    }

    #[test]
    fn deadlines_pass_within_a_tick_and_only_for_operations_in_flight() {
        let mut operations = Operations::new(1, OPERATIONS);
        let ended = operations.insert(operation(100));
        let open = operations.insert(operation(100));
        operations.remove(ended);
        assert!(operations.expired(100).is_empty());
        assert_eq!(operations.expired(116), [open]);
        assert!(operations.expired(1_000).is_empty());
    }

    #[test]
    fn an_answer_to_an_earlier_process_matches_nothing() {
        let mut before = Operations::new(7, OPERATIONS);
        let late = before.insert(operation(100));
        let mut operations = Operations::new(8, OPERATIONS);
        operations.insert(operation(100));
        assert!(operations.expand_mut(late).is_none());
        assert!(operations.remove(late).is_none());
    }
}
