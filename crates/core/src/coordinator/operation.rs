//! The operations in flight of a shard, and their deadlines.
//!
//! Each operation has an id with a generation, so that a late answer never matches a later operation that uses the same entry.
//!
//! An answer, a lookup or a timer may outlive its operation, and a peer may send any id. So their handlers return early if they find no
//! operation of the expected kind. The functions that the handlers call assert that it exists.

use super::{
    deadline_ms,
    direct_read::DirectRead,
    fast::FastOp,
    list::ListOp,
    paxos::{Results, RmwOp},
    queries::{CountOp, ExplainOp},
    queue::QueueId,
    relay::Relays,
    remaining_ms,
};
use crate::{
    ids::{Dot, Epoch, Lsn, MemberNumber},
    limits::{ALL_OPERATIONS, LAST_START_MS, OPERATIONS, QUEUED_OPERATIONS_A_MS, QUEUEING_MS, SLOTS},
    message::{Body, OpId, Stamp},
    replica::Context,
    request::{Acks, Basis, Detail, Level, Op, Outcome, Receipt, Rejected, Request, Ticket},
    slot::Slot,
    task::Members,
    version::{Payload, Record, Token, Write},
};
use alloc::{boxed::Box, collections::BTreeMap, sync::Arc, vec, vec::Vec};
use bytes::Bytes;
use smallvec::SmallVec;

/// The panic message of functions that rely on their operation being in flight.
pub(super) const IN_FLIGHT: &str = "the caller has found the operation in flight, and has checked its kind";

/// Where a request comes from, and where its outcome goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// A client of this server.
    Client(Ticket),
    /// Another server has forwarded the request. The answer is addressed to the slot, so that it reaches the shard that
    /// waits for it.
    Peer(MemberNumber, OpId, Slot),
    /// A read on behalf of a write that was overwritten before its second round. It checks whether a majority has the later write.
    Overtaken(OpId),
    /// The read phase of a strict plain write of this shard.
    ReadPhase(OpId),
    /// A Paxos round that completes an abandoned proposal, a decided write whose clients were already answered, or a read that only repairs.
    NoClient,
    /// A coalesced read, with the id of its hot key.
    Coalesced(u64),
    /// A read of a disputed key for a list operation, with the key's index among the disputed keys.
    Disputed(OpId, u16),
}

impl Origin {
    /// The server that has forwarded the request.
    pub(super) fn peer(&self) -> Option<MemberNumber> {
        if let Origin::Peer(member, ..) = self { Some(*member) } else { None }
    }

    /// Sends an outcome to a client, or to the server that has forwarded the request.
    pub(super) fn reply(self, outcome: Outcome, cx: &mut Context<'_>) {
        match self {
            Origin::Client(ticket) => cx.out.replies.push((ticket, outcome)),
            Origin::Peer(member, op, slot) => {
                cx.send(member, Some(slot), 0, Body::ForwardAck { op, outcome: Box::new(outcome) });
            }
            Origin::NoClient => {}
            Origin::Overtaken(_) | Origin::ReadPhase(_) | Origin::Coalesced(_) | Origin::Disputed(..) => {
                unreachable!("only reads have these origins, and they end in `answer_origin`")
            }
        }
    }
}

/// One request in flight.
#[derive(Debug)]
pub(crate) struct Operation {
    pub(crate) origin: Origin,
    pub(crate) key: Bytes,
    pub(crate) slot: Slot,
    pub(crate) level: Level,
    /// Answers needed under `epoch`.
    pub(crate) required: usize,
    pub(crate) epoch: Epoch,
    /// Monotonic milliseconds.
    pub(crate) began_ms: u64,
    /// Monotonic milliseconds.
    pub(crate) deadline_ms: u64,
    pub(crate) kind: OperationKind,
}

/// What an operation does. Large variants are boxed, because operations are moved a few times.
#[derive(Debug)]
pub(crate) enum OperationKind {
    Write(Box<WriteOp>),
    Read(Box<ReadOp>),
    Forward(Box<ForwardOp>),
    Direct(DirectRead),
    Rmw(Box<RmwOp>),
    Explain(ExplainOp),
    Count(CountOp),
    List(Box<ListOp>),
    /// Never returned by [`Operations::expand_mut`], which turns it into a `Write` or `Read` first.
    Fast(FastOp),
}

impl OperationKind {
    /// Whether the operation may use this server's replica or hints.
    fn is_local(&self) -> bool {
        !matches!(self, OperationKind::Forward(_) | OperationKind::Direct(_))
    }

    /// The state of an operation that is known to be a read.
    pub(super) fn read(&mut self) -> &mut ReadOp {
        let OperationKind::Read(read) = self else { unreachable!("{IN_FLIGHT}") };
        read
    }

    /// The state of an operation that is known to be a write.
    pub(super) fn write(&mut self) -> &mut WriteOp {
        let OperationKind::Write(write) = self else { unreachable!("{IN_FLIGHT}") };
        write
    }

    /// The state of an operation that is known to be a forwarded request.
    pub(super) fn forward(&mut self) -> &mut ForwardOp {
        let OperationKind::Forward(forward) = self else { unreachable!("{IN_FLIGHT}") };
        forward
    }
}

impl Operation {
    /// A new operation that starts now. `required` follows from its level.
    #[inline]
    pub(super) fn new(
        origin: Origin,
        (slot, key): (Slot, Bytes),
        level: Level,
        timeout_ms: u64,
        kind: OperationKind,
        cx: &Context<'_>,
    ) -> Operation {
        let (required, epoch, began_ms) = (cx.needed(slot, level.need), cx.layout.epoch(), cx.now.mono_ms);
        let deadline_ms = deadline_ms(timeout_ms, began_ms);
        Operation { origin, key, slot, level, required, epoch, began_ms, deadline_ms, kind }
    }

    /// Whether so little time is left that a write must not be sent anywhere: its outcome would likely be unknown.
    pub(super) fn is_late(&self, now_ms: u64) -> bool {
        now_ms + ((self.deadline_ms - self.began_ms) / 3).min(LAST_START_MS) > self.deadline_ms
    }

    pub(super) fn receipt(&self, acks: Acks) -> Receipt {
        Receipt { epoch: self.epoch, required: self.required.min(255) as u8, acks }
    }

    /// The outcome of a write that may have been applied, with this many acknowledgements.
    pub(super) fn unknown(&self, acked: usize) -> Outcome {
        Outcome::Unknown { required: self.required.min(255) as u8, acked: acked.min(255) as u8 }
    }

    /// A read of the operation's key, with the time that is left.
    pub(super) fn read_request(&self, level: Level, cx: &Context<'_>) -> Request {
        let timeout_ms = u64::from(remaining_ms(self.deadline_ms, cx.now.mono_ms));
        Request { key: self.key.clone(), op: Op::Get, level, timeout_ms }
    }

    /// Whether the operation waits for an answer of this member.
    pub(super) fn waits_for(&self, member: MemberNumber) -> bool {
        match &self.kind {
            OperationKind::Write(write) => write.outstanding.contains(&member),
            OperationKind::Read(read) => {
                read.outstanding.contains(&member) || read.repairing.contains(&member)
            }
            OperationKind::Forward(forward) => forward.to.contains(&member),
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::Direct(read) => read.waits_for(member),
            OperationKind::Rmw(rmw) => rmw.waits_for(member),
            OperationKind::Explain(explain) => explain.outstanding.contains(&member),
            OperationKind::Count(count) => count.outstanding.contains(&member),
            OperationKind::List(list) => list.waits_for(member),
        }
    }

    /// The id of the queue that orders this operation, if it is a write.
    pub(super) fn queue(&self) -> QueueId {
        (self.slot, self.key.clone(), self.origin.peer())
    }
}

/// A write. It is minted, and then waits for acknowledgements. It is minted a second time if a later plain write beats it.
#[derive(Debug)]
pub(crate) struct WriteOp {
    pub(crate) basis: Basis,
    pub(crate) payload: Payload,
    /// `None` until the write is created.
    pub(crate) minted: Option<Minted>,
    pub(crate) existed: bool,
    pub(crate) acks: Acks,
    pub(crate) outstanding: Members,
    pub(crate) relays: Relays,
    /// When the write was sent, in monotonic milliseconds.
    pub(crate) sent_ms: u64,
    /// For a plain write: the context of the replicas that reported it as beaten, or the context from its read phase.
    pub(crate) learned: Option<Token>,
    /// The epoch in which the read phase asked a majority for its marks. Such a write needs no second round.
    pub(crate) asked: Option<Epoch>,
    /// The write's number among the writes of this shard.
    pub(crate) arrival: u64,
    /// The owners at which a later plain write beats the first round.
    pub(crate) beaten: Members,
    /// The owners that have acknowledged the first round while they rebuild the slot, and so could not compare it with a mark.
    pub(crate) uncompared: Members,
    /// Since when the beaten write waits for the other owners, in monotonic milliseconds.
    pub(crate) contested_ms: Option<u64>,
    pub(crate) second_round: bool,
    /// A majority read has shown that the first round is not permanently replaced.
    pub(crate) has_read: bool,
    /// The acknowledgements of the first round, once the second has begun. For a decided write: the owners that accepted the proposal.
    pub(crate) first_acks: Acks,
    /// Which stand-in keeps the write for which owner: (stand-in, owner).
    pub(crate) hinted: SmallVec<[(MemberNumber, MemberNumber); 2]>,
    /// Stand-ins that have refused to keep the write.
    pub(crate) unwilling: Members,
    /// The owners are too slow: stand-ins are used for all owners that have not answered.
    pub(crate) hedged: bool,
    /// Beaten writes that this write replaced before their second round. They complete together with this write.
    pub(crate) followers: Vec<OpId>,
    /// The write was decided, and is not in this server's record yet.
    pub(crate) decided: Option<Arc<Write>>,
    /// An owner may have missed the proposal of a decided write, so the commit cannot just name it.
    pub(crate) is_missed: bool,
    /// For a decided write: its read-modify-writes with their results. The first entry is this operation.
    pub(crate) results: Results,
}

impl WriteOp {
    /// Whether a round is in flight. If not, the write is not created yet, or waits between its two rounds.
    pub(super) fn is_offered(&self) -> bool {
        self.minted.is_some() && !(self.acks.is_empty() && self.outstanding.is_empty())
    }

    /// A write that is not created yet.
    pub(super) fn new(basis: Basis, payload: Payload) -> WriteOp {
        WriteOp {
            basis,
            payload,
            minted: None,
            existed: false,
            acks: SmallVec::new(),
            outstanding: Members::new(),
            relays: Relays::default(),
            sent_ms: 0,
            learned: None,
            asked: None,
            arrival: 0,
            beaten: Members::new(),
            uncompared: Members::new(),
            contested_ms: None,
            second_round: false,
            has_read: false,
            first_acks: SmallVec::new(),
            hinted: SmallVec::new(),
            unwilling: Members::new(),
            hedged: false,
            followers: Vec::new(),
            decided: None,
            is_missed: false,
            results: Vec::new(),
        }
    }
}

/// A write that was created here.
#[derive(Debug)]
pub(crate) struct Minted {
    pub(crate) write: Arc<Write>,
    /// The log position of this server's copy.
    pub(crate) lsn: Lsn,
    /// This server's copy is a hint, or is missing.
    pub(crate) is_hint: bool,
}

/// What one replica answered to a read.
#[derive(Debug)]
pub(crate) struct ReplicaRead {
    pub(crate) member: MemberNumber,
    /// `None`: a stand-in answered, from its hints. Such an answer is not used for read repair.
    pub(crate) stamp: Option<Stamp>,
    /// The stored form. Empty if the replica has no record of the key, or if its record equals this server's.
    pub(crate) encoded: Bytes,
    /// `None`: the same record as this server's.
    pub(crate) record: Option<Record>,
}

/// A read. It first collects as many answers as the level requires. At strict levels it then waits until that many replicas have the join
/// of these answers. After the reply it stays in flight to compare the remaining replicas, which may be stale.
#[derive(Debug, Default)]
pub(crate) struct ReadOp {
    /// This server's record, once it has been read.
    pub(crate) own: Option<Record>,
    pub(crate) answers: SmallVec<[ReplicaRead; 3]>,
    /// Members that have not answered yet.
    pub(crate) outstanding: Members,
    /// The other replicas have been asked.
    pub(crate) asked: bool,
    /// Too few owners were healthy then, so stand-ins count even if an owner is back.
    pub(crate) lacked_owners: bool,
    /// Owners in reserve: not asked, because fewer are enough.
    pub(crate) reserve: Members,
    /// Members that have not answered a repair yet.
    pub(crate) repairing: Members,
    /// Members that are known to have the join.
    pub(crate) fresh: Members,
    /// The join of the required answers, once they have arrived.
    pub(crate) joined: Option<Record>,
    /// The client has its answer.
    pub(crate) answered: bool,
    /// How often the read has restarted because it found a newer write.
    pub(crate) again: u8,
}

/// A request that was forwarded.
#[derive(Debug)]
pub(crate) struct ForwardOp {
    pub(crate) request: Request,
    /// The servers that have the request: one, or more for a hedged read.
    pub(crate) to: Members,
    /// Servers that certainly did not apply the request.
    pub(crate) refused: Members,
    /// The reason of the last refusal. `NoQuorum` is kept in preference to most later reasons.
    pub(crate) reason: Option<Rejected>,
    /// The request is a write in a queue: see `order`.
    pub(crate) is_queued: bool,
    pub(crate) detail: Detail,
}

impl ForwardOp {
    /// A request that has not been sent yet.
    pub(super) fn new(request: Request, is_queued: bool) -> ForwardOp {
        ForwardOp {
            request,
            to: Members::new(),
            refused: Members::new(),
            reason: None,
            is_queued,
            detail: Detail::Full,
        }
    }

    /// Why the request is rejected when no server is left for it.
    pub(super) fn refusal(&self, required: usize) -> Rejected {
        self.reason.unwrap_or(Rejected::NoQuorum { required: required.min(255) as u8, alive: 0 })
    }

    /// The servers that have the request or have refused it.
    pub(super) fn tried(&self) -> Members {
        self.to.iter().chain(&self.refused).copied().collect()
    }
}

#[derive(Debug, Default)]
struct OperationEntry {
    generation: u32,
    /// A request of this server's clients that another server works on.
    is_outgoing: bool,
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
    /// How many entries are outgoing.
    outgoing: usize,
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

    /// Whether there is capacity for an operation that other operations wait for. Such operations have a higher limit.
    pub(crate) fn has_extra_capacity(&self) -> bool {
        self.len() < self.capacity * (ALL_OPERATIONS / OPERATIONS) + self.capacity / 2
    }

    /// Whether half of the capacity is in use. Then optional work is skipped.
    pub(crate) fn is_crowded(&self) -> bool {
        self.len() >= self.capacity / 2
    }

    /// Whether a peer's request may begin. Outgoing requests do not count: two servers that forward to each other would deadlock.
    pub(crate) fn admits_forwarded(&self) -> bool {
        self.len() - self.outgoing < self.capacity / 2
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
        entry.is_outgoing = !operation.kind.is_local() && operation.origin.peer().is_none();
        self.outgoing += usize::from(entry.is_outgoing);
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

    /// The operation, unless it has ended. It may be a [`FastOp`].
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
    pub(super) fn in_flight(&mut self, op: OpId) -> &mut Operation {
        self.expand_mut(op).expect(IN_FLIGHT)
    }

    /// The operation, unless it has ended. A [`FastOp`] is not expanded.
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
        self.outgoing -= usize::from(entry.is_outgoing);
        self.local[usize::from(operation.slot.number())] -= u16::from(operation.kind.is_local());
        self.free.push(index as u32);
        Some(operation)
    }

    /// Gives an operation a new id, so that answers to the old one are ignored.
    pub(crate) fn rename(&mut self, op: OpId) -> OpId {
        let operation = self.remove(op).expect(IN_FLIGHT);
        self.insert(operation)
    }

    /// The state of a forward operation. `None` for other kinds.
    pub(super) fn forward(&mut self, op: OpId) -> Option<&mut ForwardOp> {
        match &mut self.get_mut(op)?.kind {
            OperationKind::Forward(forward) => Some(forward),
            _ => None,
        }
    }

    /// Whether this server coordinates anything in a slot with its replica or hints.
    pub(super) fn has_local(&self, slot: Slot) -> bool {
        self.local[usize::from(slot.number())] > 0
    }

    /// The plain and causal writes that this server coordinates and that have the key and the source of this queue.
    pub(super) fn writes_of<'a>(&'a self, (slot, key, peer): &'a QueueId) -> impl Iterator<Item = OpId> + 'a {
        let local = usize::from(self.local[usize::from(slot.number())]);
        let all = self.entries.iter().enumerate().filter_map(|(index, entry)| {
            let operation = entry.operation.as_ref().filter(|it| it.slot == *slot)?;
            let id = OpId::new(self.starts, index as u32, entry.generation);
            operation.kind.is_local().then_some((id, operation))
        });
        all.take(local).filter_map(move |(id, operation)| {
            let writes = match &operation.kind {
                OperationKind::Write(write) => write.results.is_empty(),
                OperationKind::Fast(fast) => fast.is_write(),
                _ => false,
            };
            let is_asked = operation.origin != Origin::NoClient && operation.origin.peer() == *peer;
            (writes && is_asked && operation.key == key).then_some(id)
        })
    }

    /// The operation in flight that created this dot of this key.
    pub(crate) fn minting(&mut self, key: &[u8], dot: Dot) -> Option<&mut Operation> {
        let all = self.entries.iter_mut().filter_map(|entry| entry.operation.as_mut());
        // Dots are counted per key, so other keys may have the same dot.
        all.filter(|operation| operation.key == key).find_map(|operation| {
            operation.expand();
            let OperationKind::Write(write) = &operation.kind else { return None };
            write.minted.as_ref().is_some_and(|minted| minted.write.dot == dot).then_some(operation)
        })
    }

    /// The ids of all operations, in a fixed order.
    pub(crate) fn ids(&self) -> Vec<OpId> {
        let open = self.entries.iter().enumerate().filter(|(_, entry)| entry.operation.is_some());
        open.map(|(index, entry)| OpId::new(self.starts, index as u32, entry.generation)).collect()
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

    pub(super) fn check_invariants(&self) {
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
    use super::*;

    fn operation(deadline_ms: u64) -> Operation {
        Operation {
            origin: Origin::Client(Ticket(1)),
            key: Bytes::from_static(b"k"),
            slot: Slot::of(b"k"),
            level: Level::DEFAULT,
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
