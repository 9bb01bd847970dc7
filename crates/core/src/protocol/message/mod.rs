//! Messages between servers, as values. The crate `wire` encodes them.
//!
//! Every message carries the epoch of the sender's layout, the replica set that it addresses, the time that its request
//! has left, and the sender's hybrid logical time. A server serves requests about data only under its own epoch (rule
//! R10).

mod batch;
mod borrowed;
mod exchange;
mod fitness;
mod gossip;
mod keys;
mod layout_log;
mod rounds;
mod verdicts;

pub use crate::records::list_end::ListEnd;
pub use batch::{
    Batch, BatchAnswer, BatchFate, BatchId, BatchRequest, CompressedBatch, HeldProposal, KeysQuestion,
    KeysReport, Purpose, SlotCheck, SlotVerdict,
};
pub(crate) use batch::{PROPOSALS_PER_BALLOT, ballot_of};
pub use borrowed::{BodyRef, MessageRef, OpRef};
pub use exchange::{
    Answer, Asker, Declined, Exchange, Filter, KeyDigest, Pull, PulledPage, Question, QuestionId, SlotSize,
    Watermarks,
};
pub use fitness::{Fitness, FitnessReport, SelfReport, Waits};
pub use gossip::{Beat, GossipEntry, GossipMessage, GossipState, MemberLoad, MemberProgress, Suspicion};
pub(crate) use gossip::{FRAME_BYTES, member_bytes};
pub use keys::{KeyCursor, KeyList, Listed};
pub use layout_log::{AcceptedRecord, BallotMessage, BallotStep, LayoutMessage, ProposalNumber};
pub use rounds::RoundStep;
pub use verdicts::{ReadVerdict, RepairVerdict, Stamp, StampedRecord, Terms, WriteVerdict};

use crate::{
    base::ids::{Epoch, MemberNumber},
    limits::{ALL_OPERATIONS, OPERATIONS},
    protocol::request::{Ack, ListScope, Outcome, Request},
    records::tree::Fingerprint,
    records::{counts::DatabaseCounts, point::Point, slot::Slot, storage::Probe, version::Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;
use smallvec::SmallVec;

/// Identifies an operation of the requesting shard. The answer returns it unchanged.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct OpId(pub u64);

/// The bits of an id: the process, the generation of an entry, and the entry in the list of operations.
const STARTS_BITS: u32 = 24;
const GENERATION_BITS: u32 = 24;
const ENTRY_BITS: u32 = 16;
/// The entry in ids of deliveries. No operation has it.
const NO_ENTRY: u32 = (1 << ENTRY_BITS) - 1;

const _: () = assert!(STARTS_BITS + GENERATION_BITS + ENTRY_BITS == u64::BITS);
const _: () = assert!(ALL_OPERATIONS + OPERATIONS < NO_ENTRY as usize);

impl OpId {
    /// The id of an operation. `starts` identifies the process, because peers may still send answers meant for an earlier process.
    pub(crate) fn new(starts: u32, entry: u32, generation: u32) -> OpId {
        let starts = u64::from(starts) << (GENERATION_BITS + ENTRY_BITS);
        let generation = u64::from(generation & ((1 << GENERATION_BITS) - 1)) << ENTRY_BITS;
        OpId(starts | generation | u64::from(entry))
    }

    /// The id of a delivery of hints, which no operation can have.
    pub(crate) fn of_delivery(starts: u32, number: u32) -> OpId {
        OpId::new(starts, NO_ENTRY, number)
    }

    /// The entry of the operation in the list.
    pub(crate) fn entry(self) -> u32 {
        self.0 as u32 & NO_ENTRY
    }
}

/// A message from one server to another.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Message {
    /// The epoch of the sender's layout.
    pub epoch: Epoch,
    /// How much time the request behind the message has left, in milliseconds; 0 if there is no request. The receiver
    /// counts from the arrival, by its own clock.
    pub deadline_ms: u32,
    /// The sender's time.
    pub time: Hlc,
    /// The slot that the message is about. It decides which shard sends and receives the message. `None`: shard 0.
    pub slot: Option<Slot>,
    /// The content.
    pub body: Body,
}

impl Message {
    /// For the frequent messages that make the receiver look up a key: the key, and whether its record changes.
    #[inline]
    pub fn looks_up(&self) -> Option<(&[u8], bool)> {
        match &self.body {
            Body::Read { key, .. } | Body::DirectRead { key, .. } => Some((key, false)),
            Body::Overwrite { key, .. } => Some((key, true)),
            Body::Attached { write, .. } => Some((Write::short_key_of(write)?, true)),
            Body::Write { write, .. } | Body::SharedWrite { write, .. } | Body::PassedWrite { write, .. } => {
                Some((&write.key, true))
            }
            Body::Forward { request, .. } => Some((&request.key, request.op.is_write())),
            _ => None,
        }
    }

    /// Whether it answers a request of the receiver.
    pub fn is_answer(&self) -> bool {
        matches!(
            self.body,
            Body::WriteAck { .. }
                | Body::ReadAck { .. }
                | Body::RepairAck { .. }
                | Body::ForwardAck { .. }
                | Body::DirectReadAck { .. }
                | Body::Written { .. }
                | Body::ProbeAck { .. }
                | Body::CountAck { .. }
                | Body::ListAck { .. }
                | Body::DeliverAck { .. }
                | Body::BatchAck { .. }
                | Body::Wake { .. }
                | Body::Pong { .. }
                | Body::Drained
                | Body::Snapshot { is_answer: true, .. }
                | Body::Changes { is_answer: true, .. }
                | Body::Report(_)
                | Body::Unreached(_)
        ) || matches!(&self.body, Body::Exchange(Exchange::Answer { .. }))
    }
}

/// The answer of an owner to a hint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Delivered {
    /// The write is on its disk, or has no effect any more. The stand-in may remove the hint.
    Done,
    /// Nothing was applied. The stand-in delivers the hint again later.
    Refused,
}

/// The content of a message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Body {
    /// A write from its coordinator, for an owner.
    Write {
        /// The operation.
        op: OpId,
        /// Whether the write is an offer.
        terms: Terms,
        /// The write; holds the key.
        write: Arc<Write>,
    },
    /// A write from its coordinator, for an owner that relays it to the other owners in its data
    /// centre. So only one copy crosses between data centres.
    SharedWrite {
        /// The operation.
        op: OpId,
        /// The owners to relay the write to.
        pass_to: SmallVec<MemberNumber, 2>,
        /// The write; holds the key.
        write: Arc<Write>,
    },
    /// A write that another owner relays. The answer goes to the coordinator.
    PassedWrite {
        /// The operation.
        op: OpId,
        /// The server that coordinates the write.
        coordinator: MemberNumber,
        /// The write; holds the key.
        write: Arc<Write>,
    },
    /// The fast path of a plain write. An owner whose record equals the coordinator's old record stores the new record
    /// as it is. Any other owner joins the write that the new record contains.
    Overwrite {
        /// The operation.
        op: OpId,
        /// Whether the write is an offer.
        terms: Terms,
        /// The key.
        key: Bytes,
        /// The old record up to its value: equal prefixes imply equal records. See `replica::fast` for what may precede it.
        over: Bytes,
        /// What the change adds to the sum of the key's leaf.
        change: u128,
        /// The new record.
        record: Bytes,
    },
    /// The answer to a write or a hint.
    WriteAck {
        /// The operation.
        op: OpId,
        /// Whether the write was taken.
        verdict: WriteVerdict,
    },
    /// Asks for the record of a key.
    Read {
        /// The operation.
        op: OpId,
        /// The key.
        key: Bytes,
        /// Stands for the coordinator's own record.
        digest: Option<Fingerprint>,
        /// Whether the answer must be on disk.
        durable: bool,
    },
    /// The answer to [`Body::Read`].
    ReadAck {
        /// The operation.
        op: OpId,
        /// What the replica has.
        verdict: ReadVerdict,
    },
    /// A server that is no owner asks for a record. The answer is a [`Body::DirectReadAck`], or from the slow path a [`Body::ReadAck`].
    DirectRead {
        /// The operation.
        op: OpId,
        /// The key.
        key: Bytes,
        /// False: the head of the record is enough.
        is_whole: bool,
        /// Whether the answer must be on disk.
        durable: bool,
    },
    /// The answer to a [`Body::DirectRead`].
    DirectReadAck {
        /// The operation.
        op: OpId,
        /// The owner's GC watermark for the slot.
        watermark: Hlc,
        /// False: `record` may end before its value.
        is_whole: bool,
        /// The stored record; empty if the key has none.
        record: Bytes,
    },
    /// Read repair: records that were read from other owners, for an owner that is behind.
    Repair {
        /// The operation that waits for the answer; `None` if the repair is in the background.
        op: Option<OpId>,
        /// The key.
        key: Bytes,
        /// The answers that were read, at most one per replica.
        records: Vec<StampedRecord>,
    },
    /// The answer to [`Body::Repair`].
    RepairAck {
        /// The operation.
        op: OpId,
        /// Whether the records were joined.
        verdict: RepairVerdict,
    },
    /// A client's request, for a server that can coordinate it. The receiver may forward it again only if it is a write
    /// and the sender owns no replica.
    Forward {
        /// The operation.
        op: OpId,
        /// The request.
        request: Box<Request>,
    },
    /// The answer to [`Body::Forward`].
    ForwardAck {
        /// The operation.
        op: OpId,
        /// How the request ended.
        outcome: Box<Outcome>,
    },
    /// The short answer to a forwarded `SET`. Valid under any layout.
    Written {
        /// The operation.
        op: OpId,
        /// The owners that have the write.
        acks: [Ack; 2],
        /// Whether the key had a value.
        existed: bool,
        /// The new record up to its value.
        head: Bytes,
    },
    /// Asks what a replica holds of a key, for `explain`.
    Probe {
        /// The operation.
        op: OpId,
        /// The key.
        key: Bytes,
    },
    /// The answer to [`Body::Probe`].
    ProbeAck {
        /// The operation.
        op: OpId,
        /// The encoded record; `None` if it is damaged.
        record: Option<Bytes>,
        /// How it was found.
        probe: Probe,
    },
    /// A write from its coordinator, for a stand-in that keeps it for owners that are down.
    Hint {
        /// The operation that waits for the answer; `None` if enough owners have the write.
        op: Option<OpId>,
        /// The owners that the hint is for.
        targets: SmallVec<MemberNumber, 2>,
        /// The write; holds the key.
        write: Arc<Write>,
    },
    /// Hints for the receiver, which owns the slot. It accepts or refuses each write separately.
    Deliver {
        /// The delivery.
        op: OpId,
        /// Writes of keys of the slot, unchanged.
        writes: Vec<Write>,
    },
    /// The answer, once all accepted writes are on disk.
    DeliverAck {
        /// The delivery.
        op: OpId,
        /// What became of each write, in order.
        verdicts: Vec<Delivered>,
        /// How many unanswered bytes the owner accepts from now on.
        credit_bytes: u32,
    },
    /// The receiver, which owns the message's slot, has missed a write there for which no stand-in has a hint.
    Behind,
    /// Nothing was applied: the refused message was sent under an older layout than the replying server's.
    StaleEpoch {
        /// The operation that was refused, if it named one.
        op: Option<OpId>,
    },
    /// Nothing was applied: the refused message was sent under a layout that the replying server does not have yet.
    NeedLayout {
        /// The operation that was refused, if it named one.
        op: Option<OpId>,
    },
    /// Asks for the number of live keys in slots.
    Count {
        /// The operation.
        op: OpId,
        /// First and last slot of each range.
        ranges: Vec<(Slot, Slot)>,
    },
    /// The answer to [`Body::Count`] .
    CountAck {
        /// The operation.
        op: OpId,
        /// Live keys.
        keys: DatabaseCounts,
    },
    /// Asks for the keys in ranges of slots, within the cell of the message's slot.
    List {
        /// The operation.
        op: OpId,
        /// Only keys from here on.
        from: Point,
        /// The receiver begins no further slot once it has this many keys.
        wanted: u32,
        /// First and last slot of each range.
        ranges: Vec<(Slot, Slot)>,
        /// Only these keys.
        scope: ListScope,
    },
    /// Like [`Body::List`], in the order of names.
    ListNames {
        /// The operation.
        op: OpId,
        /// A database of a namespace.
        database: crate::records::key::Database,
        /// Only these keys.
        names: Box<crate::protocol::request::NameFilter>,
    },
    /// The answer to [`Body::List`].
    ListAck {
        /// The operation.
        op: OpId,
        /// The keys; `None` if the receiver is overloaded.
        list: Option<KeyList>,
    },
    /// The fast path's form of a [`BatchRequest::Offer`] with a question, for a batch that has one write and reads nothing else.
    Attached {
        /// The round of the proposer.
        round: u64,
        /// The proposer's watermarks for the slot.
        watermarks: Watermarks,
        /// The digest of the record that the write was computed from.
        digest: u128,
        /// The encoded write; holds the key and the number of the proposal, from which the ballot follows.
        write: Bytes,
    },
    /// The key of an [`Op::Await`](crate::protocol::request::Op::Await) of the receiver has a new value. Not acknowledged, and valid under any layout.
    Wake {
        /// The key.
        key: Bytes,
    },
    /// A request of the proposer of a batch.
    Batch {
        /// Identifies the request. The answer returns it unchanged.
        round: u64,
        /// What is asked.
        request: Box<BatchRequest>,
    },
    /// The answer to [`Body::Batch`].
    BatchAck {
        /// As in the request.
        round: u64,
        /// The answer.
        answer: Box<BatchAnswer>,
    },
    /// Anti-entropy, and fetching records for GC rounds and rebuilds.
    Exchange(Exchange),
    /// Steps of GC rounds, for slots of the same cell as the message's slot; at most
    /// [`ROUND_STEPS`](crate::limits::ROUND_STEPS).
    Rounds(Vec<(Slot, RoundStep)>),
    /// Asks whether the receiver answers, and what its clock shows.
    Ping {
        /// The sender's monotonic milliseconds, which the answer returns.
        sent_ms: u64,
    },
    /// The answer to [`Body::Ping`].
    Pong {
        /// As in the ping.
        sent_ms: u64,
        /// The wall clock of the machine that answers, in milliseconds.
        wall_ms: u64,
        /// By how much the sender has seen the clocks leap ahead in the last hour, in milliseconds.
        leap_ms: u64,
        /// How the sender is.
        report: Box<SelfReport>,
    },
    /// The verdict on the sender has changed since its last [`Body::Pong`]. Valid under any layout.
    Report(Box<SelfReport>),
    /// The members that do not answer the sender (rule R71). Valid under any layout.
    Unreached(Vec<MemberNumber>),
    /// The sender is shutting down, and takes no new work in the cell of the message's slot. Valid under any layout.
    Stopping,
    /// The answer to `Stopping`: no operation of that cell waits for the stopping server.
    Drained,
    /// Heartbeats and entries of members. Valid under any layout.
    Gossip(GossipMessage),
    /// Layout records, and the ballot for the next one. Valid under any layout.
    LayoutLog(LayoutMessage),
    /// A message about the users and settings of the cluster, which the crate `policy` encodes. Valid under any layout.
    Policy(Bytes),
    /// A question or an answer about a [snapshot](crate::requests::snapshot).
    Snapshot {
        /// False for the question.
        is_answer: bool,
        /// Identifies the question. The answer returns it unchanged.
        round: u64,
        /// The encoded query or answer.
        content: Bytes,
    },
    /// A question or an answer of a [change feed](crate::requests::feed).
    Changes {
        /// False for the question.
        is_answer: bool,
        /// Identifies the question. The answer returns it unchanged.
        round: u64,
        /// The encoded query or answer.
        content: Bytes,
    },
    /// Which keys were used, for LRU and LFU (rule R95). Valid under any layout.
    Uses(Bytes),
    /// Published messages, or a question or an answer about subscriptions, which the crate `server` encodes. The slot stands
    /// for the shard that has published or asked. Valid under any layout.
    PubSub(Bytes),
    /// The deletes of an [`Op::DeleteListed`](crate::protocol::request::Op::DeleteListed), for an owner. One [`Body::WriteAck`] answers all.
    Tombstones {
        /// The operation.
        op: OpId,
        /// Their slots are in the cell of the message's slot.
        writes: Vec<Write>,
    },
}
