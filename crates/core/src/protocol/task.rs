//! What the state machines of a shard ask of each other. These are plain values that the shard delivers in the order in
//! which they arose, so that no state machine has to call one that is above it.

use crate::{
    base::ids::{Dot, Lsn, MemberNumber},
    protocol::message::{
        Asker, BatchAnswer, Body, Delivered, KeyDigest, KeyList, OpId, RepairVerdict, StampedRecord, Terms,
        Watermarks,
    },
    protocol::request::{Outcome, Request, Ticket},
    records::tree::Fingerprint,
    records::version::{Record, SlotMeta, Write},
    records::{point::Point, slot::Slot},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, collections::VecDeque, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::sync::atomic::{AtomicU64, AtomicUsize};
use smallvec::SmallVec;

/// Members that an operation asks, or that have not answered yet.
pub(crate) type Members = SmallVec<MemberNumber, 4>;

/// Owners that a hint is for.
pub(crate) type Targets = SmallVec<MemberNumber, 2>;

/// Steps that are not delivered yet.
pub(crate) type Steps = VecDeque<Step>;

/// What a state machine asks of another one.
#[derive(Debug)]
pub(crate) enum Step {
    /// The record of a key is needed.
    LookUp(Slot, Bytes, Task),
    /// A record of the slot was joined with that of another owner.
    Joined(Slot),
    /// A record of the slot may be collected once the GC watermark reaches this time.
    Expires(Slot, Box<[u8]>, Hlc),
    /// The answer to a client's read has a value of the sharded keyspace that is near its expiry.
    NearExpiry(Ticket, Box<Request>),
    /// The GC watermark of a slot has risen.
    Collects(Slot, Hlc),
    /// The watermarks of another owner show that this server's copy of the slot is outdated.
    SetBack(Slot, Watermarks),
    /// Hints for this owner may be delivered.
    Deliver(MemberNumber),
    /// The coordinator needs a list of this server's keys.
    List(KeyListRequest),
    /// The list for an operation of the coordinator; `None` if too many requests were queued.
    Listed(OpId, Option<KeyList>),
    /// A list needs this read, for the disputed key with this index.
    ReadDisputed(OpId, u16, Box<Request>),
    /// That read has ended.
    DisputedKeyRead(OpId, u16, Box<Outcome>),
    /// The read phase of a write has ended.
    ReadPhaseEnded(OpId, Box<Outcome>),
    /// The coalesced read with this id has ended.
    HotKeyRead(u64, Box<Outcome>),
    /// A write has left the line of its key, so the next one may begin.
    NextWrite(Bytes),
    /// The requests in the queue of a slot may run.
    NextBatch(Slot),
    /// The disk has returned all records that the batches of a slot have asked for.
    SlotLoaded(Slot),
    /// This server's acceptor has answered the round of its own proposer with this number.
    BatchAnswered(Slot, u64, Box<BatchAnswer>),
    /// The slot check of a client's read has failed, so the read begins as a quorum read.
    ReadAgain(Ticket, Box<Request>),
    /// A checked write is outdated, so its client gets a read.
    ReadInstead(OpId),
    /// A change that only reads has failed at this owner, which is not its proposer.
    ForwardRead(OpId),
    /// The copies of a slot have differed for a while.
    Behind(Slot),
    /// The record of a transaction with this key says that it has committed or aborted.
    AttemptEnded(Bytes),
}

/// An operation of another server that waits for an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requester {
    pub(crate) from: MemberNumber,
    pub(crate) op: OpId,
    /// The answer is useless after this, in monotonic milliseconds of this server.
    pub(crate) until_ms: u64,
}

/// A request for the keys of some slots.
#[derive(Clone, Debug)]
pub(crate) struct KeyListRequest {
    /// The coordinator, which may be this shard's own.
    pub(crate) requester: Requester,
    /// Only keys from here on, in slots of the same cell.
    pub(crate) from: Point,
    /// First and last slot of each range. Other slots are left out.
    pub(crate) ranges: Vec<(Slot, Slot)>,
    /// Only these keys.
    pub(crate) scope: crate::protocol::request::ListScope,
    /// Only these names, in their order.
    pub(crate) names: Option<Box<crate::protocol::request::NameFilter>>,
    /// No further slot is started once the list has this many keys.
    pub(crate) wanted: usize,
}

/// What to do with the record of a key once it has been looked up. "Coordinator" is the one of this shard.
#[derive(Debug)]
pub(crate) enum Task {
    /// The coordinator creates a write.
    Mint(OpId),
    /// The coordinator creates a write as a stand-in, and needs to know what this server has created as an owner
    /// before.
    MintAsStandIn(OpId),
    /// Another owner has accepted the offer of the coordinator, so the write enters the record.
    StoreOffered(OpId, Arc<Write>),
    /// A sloppy delete has no majority. It becomes a plain write if the value allows that.
    DeletePlainly(OpId),
    /// A batch needs the record of this key.
    Load(Bytes),
    /// An owner has reported this record, and gets this server's if that differs.
    SendOwnRecord(MemberNumber, Box<Bytes>),
    /// The coordinator reads.
    Read(OpId),
    /// The coordinator repairs this server's replica.
    ReadRepair(Option<OpId>, Vec<StampedRecord>),
    /// The coordinator answers `explain`.
    Explain(OpId),
    /// A write from another server.
    TakeWrite(MemberNumber, OpId, Terms, Arc<Write>),
    /// A read from another server: the digest of the sender's record, and whether only data on disk may be returned.
    AnswerRead(Requester, Option<Fingerprint>, bool),
    /// A read repair from another server.
    TakeRepair(MemberNumber, Option<OpId>, Vec<StampedRecord>),
    /// An `explain` from another server.
    AnswerProbe(Requester),
    /// Compare or join a record for a fetch.
    Fetch(Box<(FetchId, FetchTask)>),
    /// Add the record to the page with this number, for another owner.
    Serve(u64),
    /// Join a write from the buffer, in this attempt to rebuild the slot.
    JoinBuffered(u64, Arc<Write>),
    /// Remove the record or free its expired value, if that is allowed.
    Collect,
    /// A hint for this server, with the stand-in, the delivery, and the hint's index in the delivery.
    TakeHint(MemberNumber, OpId, usize, Arc<Write>),
    /// A task for the hints of the key.
    Hint(Box<HintTask>),
    /// The coordinator deletes the listed key with this index and digest.
    DeleteListed(OpId, usize, u64),
    /// The tombstone with this index, from another server.
    TakeTombstone(Arc<TombstonePage>, usize),
}

/// The content of a [`Body::Tombstones`], which the tasks of its keys share.
#[derive(Debug)]
pub(crate) struct TombstonePage {
    pub(crate) from: MemberNumber,
    pub(crate) op: OpId,
    pub(crate) writes: Vec<Write>,
    pub(crate) slots: Vec<Slot>,
    /// How many writes are in the records, and the log position that the answer relies on.
    pub(crate) taken: AtomicUsize,
    pub(crate) lsn: AtomicU64,
}

impl Task {
    /// The other server that asked for this, and its operation; `None` for tasks of this server.
    pub(crate) fn requester(&self) -> Option<(MemberNumber, Option<OpId>)> {
        match self {
            Task::TakeWrite(from, op, ..) | Task::TakeHint(from, op, ..) => Some((*from, Some(*op))),
            Task::AnswerRead(requester, ..) | Task::AnswerProbe(requester) => {
                Some((requester.from, Some(requester.op)))
            }
            Task::Hint(task) => task.requester(),
            Task::TakeTombstone(page, _) => Some((page.from, Some(page.op))),
            Task::TakeRepair(from, op, _) => Some((*from, *op)),
            _ => None,
        }
    }

    /// Whether the task is a part of a rebuild, an exchange, a delivery or a GC round. They look up all keys of a page at once.
    pub(crate) fn is_background(&self) -> bool {
        match self {
            Task::Fetch(_) | Task::Serve(_) | Task::JoinBuffered(..) | Task::Collect | Task::TakeHint(..) => {
                true
            }
            Task::Hint(task) => {
                matches!(**task, HintTask::Buffer(BufferTask::Fetched(..) | BufferTask::FromOldCopy(_)))
            }
            _ => false,
        }
    }

    /// Whether the task only answers a server that has stopped waiting. Writes, hints and repairs are never late: they
    /// are useful even without an answer.
    pub(crate) fn is_late(&self, now_ms: u64) -> bool {
        let requester = match self {
            Task::AnswerRead(requester, ..) | Task::AnswerProbe(requester) => requester,
            Task::Hint(task) => match &**task {
                HintTask::AnswerRead(requester) => requester,
                _ => return false,
            },
            _ => return false,
        };
        requester.until_ms <= now_ms
    }
}

/// Names a fetch of one slot from one peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FetchId {
    pub(crate) asker: Asker,
    pub(crate) slot: Slot,
    pub(crate) peer: MemberNumber,
    pub(crate) number: u64,
}

/// What a fetch does with this server's record of a key.
#[derive(Debug)]
pub(crate) enum FetchTask {
    Compare(KeyDigest),
    Join(Bytes, StampedRecord),
}

/// What to do with the hints of a key once they have been looked up.
#[derive(Debug)]
pub(crate) enum HintTask {
    /// Keeps a write from another server as a hint for these owners.
    Keep(MemberNumber, Option<OpId>, Targets, Arc<Write>),
    /// The coordinator creates a write as a stand-in. The slot metadata covers what this server has created as an owner
    /// before.
    Mint(OpId, SlotMeta),
    /// The coordinator reads as a stand-in.
    Read(OpId),
    /// A read from another server.
    AnswerRead(Requester),
    /// An owner has this write, so the hint for that owner can be removed.
    Delivered(Dot, MemberNumber),
    /// The targets of the hints have changed with the layout.
    Retarget,
    /// Values of the hints have expired.
    Free,
    /// A task for the buffer of a slot that is being rebuilt.
    Buffer(BufferTask),
}

impl HintTask {
    fn requester(&self) -> Option<(MemberNumber, Option<OpId>)> {
        match self {
            HintTask::Keep(from, op, ..) => Some((*from, *op)),
            HintTask::AnswerRead(requester) => Some((requester.from, Some(requester.op))),
            HintTask::Buffer(BufferTask::Incoming(from, op, _)) => Some((*from, Some(*op))),
            _ => None,
        }
    }
}

/// What to do with the buffered writes of a key while its slot is being rebuilt.
#[derive(Debug)]
pub(crate) enum BufferTask {
    /// Buffers a write from its coordinator.
    Incoming(MemberNumber, OpId, Arc<Write>),
    /// Buffers a write from another owner's buffer. The fields are the rebuild's attempt, that owner, and the write.
    Fetched(FetchId, Arc<Write>),
    /// Buffers a write from this server's own, outdated copy of the slot.
    FromOldCopy(Arc<Write>),
}

/// What continues once a position of the commit log is on disk.
#[derive(Debug)]
pub(crate) enum Waiter {
    /// This server's copy of a write that it coordinates.
    OwnWrite(OpId),
    /// This server's answer to a read that it coordinates.
    OwnRead(OpId, Box<Record>, Bytes),
    /// This server's copy after a read repair that it coordinates.
    OwnRepair(OpId, RepairVerdict),
    /// An answer to another server.
    Answer(MemberNumber, Slot, Body),
    /// An answer for the proposer of a batch, with the slot and the number of the round.
    Batch(MemberNumber, Slot, u64, Box<BatchAnswer>),
    /// The confirmation of a GC round: slot, coordinator, round.
    Confirm(Slot, MemberNumber, u64),
    /// The answer to a delivery of hints.
    Delivery(Box<Receipt>),
    /// The tombstones of an operation of this member, which may be this server, with their slots.
    Tombstones(MemberNumber, OpId, Vec<Slot>),
}

/// The answer to a delivery of hints, while it is being put together.
#[derive(Debug)]
pub(crate) struct Receipt {
    pub(crate) to: MemberNumber,
    pub(crate) op: OpId,
    pub(crate) slot: Slot,
    /// Bytes that were written for the delivery.
    pub(crate) bytes: usize,
    pub(crate) verdicts: Vec<Delivered>,
    /// How many of its writes have no verdict yet.
    pub(crate) left: usize,
    /// The answer can be sent once the log is on disk up to this position.
    pub(crate) lsn: Lsn,
}
