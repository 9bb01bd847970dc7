//! The state of each kind of operation in flight. The modules that advance an operation are above this one.
//!
//! An answer, a lookup or a timer may outlive its operation, and a peer may send any id. So their handlers return early if they find no
//! operation of the expected kind. The functions that the handlers call assert that it exists.

pub(crate) mod expiry;
pub(crate) mod fast;
pub(crate) mod relay;
pub(crate) mod rmw;
pub(crate) mod roles;
pub(crate) mod stand_in;
mod table;

pub(crate) use table::Operations;

use crate::{
    base::ids::{Epoch, Lsn, MemberNumber},
    bug::Bug,
    limits::{ANSWER_MS, LAST_START_MS, MAX_TIMEOUT_MS},
    local::replica::{Context, Overwrite},
    protocol::message::{Body, KeyList, OpId, Stamp},
    protocol::request::{
        Acks, Basis, Detail, Holding, KeyPage, Level, ListRequest, Op, Outcome, Receipt, Rejected, Request,
        Ticket,
    },
    protocol::task::{Members, Step},
    records::counts::DatabaseCounts,
    records::slot::Slot,
    records::version::{Payload, Record, Token, Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;
use fast::FastOp;
use relay::Relays;
use rmw::{RmwOp, RmwRequest};
use smallvec::SmallVec;

/// The panic message of functions that rely on their operation being in flight.
pub(crate) const IN_FLIGHT: &str = "the caller has found the operation in flight, and has checked its kind";

/// Where a request comes from, and where its outcome goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    /// A client of this server.
    Client(Ticket),
    /// Another server has forwarded the request. The answer is addressed to the slot, so that it reaches the shard that
    /// waits for it.
    Peer(MemberNumber, OpId, Slot),
    /// The read phase of a plain write of this shard.
    ReadPhase(OpId),
    /// A request of a background task.
    NoClient,
    /// A coalesced read, with the id of its hot key.
    Coalesced(u64),
    /// A read of a disputed key for a list operation, with the key's index among the disputed keys.
    Disputed(OpId, u16),
}

impl Origin {
    /// The server that has forwarded the request.
    pub(crate) fn peer(&self) -> Option<MemberNumber> {
        if let Origin::Peer(member, ..) = self { Some(*member) } else { None }
    }

    /// Routes the answer to a client's read through the expiry gate, if the key is locked or a version is near its expiry (rule R76).
    #[inline]
    pub(crate) fn note_expiry(
        self,
        record: &Record,
        (key, level): (&Bytes, Level),
        deadline_ms: u64,
        cx: &mut Context<'_>,
    ) {
        if let Origin::Client(ticket) = self
            && record
                .versions
                .iter()
                .any(|it| it.is_lock() || crate::operations::expiry::is_near_expiry(key, it.expires_ms, cx))
        {
            let timeout_ms = remaining_ms(deadline_ms, cx.now.mono_ms).into();
            let read = Request { key: key.clone(), op: Op::Get, level, timeout_ms };
            cx.queue_step(Step::NearExpiry(ticket, Box::new(read)));
        }
    }

    /// Sends an outcome to where the request came from.
    pub(crate) fn reply(self, outcome: Outcome, cx: &mut Context<'_>) {
        match self {
            Origin::Client(ticket) => cx.out.replies.push((ticket, outcome)),
            Origin::Peer(member, op, slot) => {
                cx.send(member, Some(slot), 0, Body::ForwardAck { op, outcome: Box::new(outcome) });
            }
            Origin::NoClient => {}
            Origin::ReadPhase(op) => cx.queue_step(Step::ReadPhaseEnded(op, Box::new(outcome))),
            Origin::Coalesced(id) => cx.queue_step(Step::HotKeyRead(id, Box::new(outcome))),
            Origin::Disputed(op, key) => cx.queue_step(Step::DisputedKeyRead(op, key, Box::new(outcome))),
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
    ListedDelete(Box<ListedDeleteOp>),
    /// Never returned by [`Operations::expand_mut`], which turns it into a `Write` or `Read` first.
    Fast(FastOp),
}

impl OperationKind {
    /// Whether the operation may use this server's replica or hints.
    fn is_local(&self) -> bool {
        !matches!(self, OperationKind::Forward(_) | OperationKind::Direct(_))
    }

    /// The state of an operation that is known to be a read.
    pub(crate) fn read(&mut self) -> &mut ReadOp {
        let OperationKind::Read(read) = self else { unreachable!("{IN_FLIGHT}") };
        read
    }

    /// The state of an operation that is known to be a write.
    pub(crate) fn write(&mut self) -> &mut WriteOp {
        let OperationKind::Write(write) = self else { unreachable!("{IN_FLIGHT}") };
        write
    }

    /// The state of an operation that is known to be a read-modify-write.
    pub(crate) fn rmw(&mut self) -> &mut RmwOp {
        let OperationKind::Rmw(rmw) = self else { unreachable!("{IN_FLIGHT}") };
        rmw
    }

    /// The request of an operation that is known to be a read-modify-write.
    pub(crate) fn request(&self) -> &RmwRequest {
        let OperationKind::Rmw(rmw) = self else { unreachable!("{IN_FLIGHT}") };
        &rmw.request
    }

    /// The state of an operation that is known to be a forwarded request.
    pub(crate) fn forward(&mut self) -> &mut ForwardOp {
        let OperationKind::Forward(forward) = self else { unreachable!("{IN_FLIGHT}") };
        forward
    }
}

impl Operation {
    /// A new operation that starts now. `required` follows from its level.
    #[inline]
    pub(crate) fn new(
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
    pub(crate) fn is_late(&self, now_ms: u64) -> bool {
        now_ms + ((self.deadline_ms - self.began_ms) / 3).min(LAST_START_MS) > self.deadline_ms
    }

    /// Like [`Operation::is_late`], for the earlier deadline that a forwarded write has at its receiver.
    pub(crate) fn is_late_at_peer(&self, now_ms: u64) -> bool {
        self.is_late(now_ms + ANSWER_MS.min((self.deadline_ms - self.began_ms) / 4))
    }

    pub(crate) fn receipt(&self, acks: Acks) -> Receipt {
        Receipt { epoch: self.epoch, required: self.required.min(255) as u8, acks }
    }

    /// The outcome of a write that may have been applied, with this many acknowledgements.
    pub(crate) fn unknown(&self, acked: usize) -> Outcome {
        Outcome::Unknown { required: self.required.min(255) as u8, acked: acked.min(255) as u8 }
    }

    /// See [`Origin::note_expiry`].
    #[inline]
    pub(crate) fn note_expiry(&self, record: &Record, cx: &mut Context<'_>) {
        self.origin.note_expiry(record, (&self.key, self.level), self.deadline_ms, cx);
    }

    /// A read of the operation's key, with the time that is left.
    pub(crate) fn read_request(&self, level: Level, cx: &Context<'_>) -> Request {
        let timeout_ms = u64::from(remaining_ms(self.deadline_ms, cx.now.mono_ms));
        Request { key: self.key.clone(), op: Op::Get, level, timeout_ms }
    }

    /// Whether the operation waits for an answer of this member.
    pub(crate) fn waits_for(&self, member: MemberNumber) -> bool {
        match &self.kind {
            OperationKind::Write(write) => {
                write.outstanding.contains(&member) || write.offered_to.contains(&member)
            }
            OperationKind::Read(read) => {
                read.outstanding.contains(&member) || read.repairing.contains(&member)
            }
            OperationKind::Forward(forward) => forward.to.contains(&member),
            OperationKind::Fast(_) => unreachable!("`expand_mut` expands it"),
            OperationKind::Direct(read) => read.waits_for(member),
            // The round of its batch may depend on any owner.
            OperationKind::Rmw(rmw) => rmw.is_proposed,
            OperationKind::Explain(explain) => explain.outstanding.contains(&member),
            OperationKind::Count(count) => count.outstanding.contains(&member),
            OperationKind::List(list) => list.waits_for(member),
            OperationKind::ListedDelete(page) => page.outstanding.contains(&member),
        }
    }

    /// The id of the queue that orders this operation, if it is a write.
    pub(crate) fn queue(&self) -> QueueId {
        (self.slot, self.key.clone(), self.origin.peer())
    }
}

/// A plain or causal write.
#[derive(Debug)]
pub(crate) struct WriteOp {
    pub(crate) basis: Basis,
    pub(crate) payload: Payload,
    pub(crate) stage: WriteStage,
    pub(crate) check: Check,
    pub(crate) existed: bool,
    pub(crate) acks: Acks,
    pub(crate) outstanding: Members,
    /// The owners that have the write as an offer, and have neither acknowledged nor declined it.
    pub(crate) offered_to: Members,
    pub(crate) relays: Relays,
    /// When the write was sent, in monotonic milliseconds.
    pub(crate) sent_ms: u64,
    /// Which stand-in keeps the write for which owner: (stand-in, owner).
    pub(crate) hinted: SmallVec<(MemberNumber, MemberNumber), 2>,
    /// Stand-ins that have refused to keep the write.
    pub(crate) refused_stand_ins: Members,
    /// The owners are too slow: stand-ins are used for all owners that have not answered.
    pub(crate) hedged: bool,
    /// The earlier writes that this one [has replaced](WriteStage::Replaced), in order.
    pub(crate) followers: Vec<OpId>,
}

/// How far a write has come. The first three stages are those of a write in the line of its key, of which nothing exists yet.
#[derive(Debug)]
pub(crate) enum WriteStage {
    /// An earlier write of the key is not stored yet.
    Waiting,
    /// The read phase asks a majority for its marks.
    Reading,
    /// The record is being looked up.
    Minting,
    /// The next write of the line was minted over this one, which therefore is never sent. Both have the outcome of the later one.
    Replaced(Box<Write>),
    /// Other owners have the write as an offer. This server has not stored it.
    Offered(Box<Offer>),
    /// The time of the write is final, and all owners get it.
    Sent(Minted),
}

/// Whether a plain write is known to be above all writes that were complete when it began (rule R121).
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Check {
    /// Not yet. An offer may show it.
    Due,
    /// No owner could judge its offer, so it takes a read phase.
    ByReadPhase,
    /// A majority has reported this context under this layout, and the write is minted above it.
    Passed(Epoch, Token),
    /// Too few owners answer, and the level is sloppy.
    Waived,
}

/// A write that no owner has accepted so far.
#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) write: Arc<Write>,
    pub(crate) overwrite: Option<Overwrite>,
    /// What the owners that have declined know of the key.
    pub(crate) learned: Option<Token>,
    /// An owner has declined.
    pub(crate) is_declined: bool,
    /// An owner may have accepted, and its answer is lost.
    pub(crate) may_exist: bool,
}

impl Offer {
    pub(crate) fn stage(write: Arc<Write>, overwrite: Option<Overwrite>) -> WriteStage {
        WriteStage::Offered(Box::new(Offer {
            write,
            overwrite,
            learned: None,
            is_declined: false,
            may_exist: false,
        }))
    }
}

impl WriteOp {
    /// The write, once its time is final.
    pub(crate) fn minted(&self) -> Option<&Minted> {
        if let WriteStage::Sent(minted) = &self.stage { Some(minted) } else { None }
    }

    /// Whether the write is in the line of its key.
    pub(crate) fn is_in_line(&self) -> bool {
        matches!(self.stage, WriteStage::Waiting | WriteStage::Reading | WriteStage::Minting)
    }

    /// A write that is not created yet.
    pub(crate) fn new(basis: Basis, payload: Payload) -> WriteOp {
        WriteOp {
            basis,
            payload,
            stage: WriteStage::Waiting,
            check: Check::Due,
            existed: false,
            acks: SmallVec::new(),
            outstanding: Members::new(),
            offered_to: Members::new(),
            relays: Relays::default(),
            sent_ms: 0,
            hinted: SmallVec::new(),
            refused_stand_ins: Members::new(),
            hedged: false,
            followers: Vec::new(),
        }
    }
}

/// A write that was created here, and whose time is final.
#[derive(Debug)]
pub(crate) struct Minted {
    pub(crate) write: Arc<Write>,
    pub(crate) copy: LocalCopy,
}

/// This server's copy of a write that it coordinates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LocalCopy {
    /// In the record, at this log position.
    Record(Lsn),
    /// In the hints, at this log position.
    Hint(Lsn),
    /// The record is being looked up.
    Storing,
    Missing,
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
    pub(crate) answers: SmallVec<ReplicaRead, 3>,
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
    /// An owner has said that a flush may have deleted the value.
    pub(crate) may_be_flushed: bool,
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
    /// All owners have refused once, and are asked again.
    pub(crate) is_second_pass: bool,
    pub(crate) detail: Detail,
}

impl ForwardOp {
    /// A request that has not been sent yet.
    pub(crate) fn new(request: Request, is_queued: bool) -> ForwardOp {
        ForwardOp {
            request,
            to: Members::new(),
            refused: Members::new(),
            reason: None,
            is_queued,
            is_second_pass: false,
            detail: Detail::Full,
        }
    }

    /// Why the request is rejected when no server is left for it.
    pub(crate) fn refusal(&self, required: usize) -> Rejected {
        self.reason.unwrap_or(Rejected::NoQuorum { required: required.min(255) as u8, alive: 0 })
    }

    /// The servers that have the request or have refused it.
    pub(crate) fn tried(&self) -> Members {
        self.to.iter().chain(&self.refused).copied().collect()
    }
}

/// An owner's answer to a direct read.
#[derive(Debug)]
pub(crate) struct OwnerAnswer {
    pub(crate) from: MemberNumber,
    /// The owner's GC watermark for the slot.
    pub(crate) watermark: Hlc,
    /// False: `record` is only the head.
    pub(crate) is_whole: bool,
    pub(crate) record: Bytes,
}

/// A direct read in flight.
#[derive(Debug)]
pub(crate) struct DirectRead {
    pub(crate) detail: Detail,
    /// In the order in which they are asked.
    pub(crate) owners: [MemberNumber; 3],
    /// How many owners have been asked.
    pub(crate) asked: u8,
    pub(crate) first: Option<OwnerAnswer>,
}

impl DirectRead {
    pub(crate) fn waits_for(&self, member: MemberNumber) -> bool {
        self.owners[..usize::from(self.asked)].contains(&member)
            && self.first.as_ref().is_none_or(|first| first.from != member)
    }
}

#[derive(Debug)]
pub(crate) struct ExplainOp {
    pub(crate) holdings: Vec<Holding>,
    pub(crate) outstanding: Members,
}

/// The operation that builds one page of keys.
#[derive(Debug)]
pub(crate) struct ListOp {
    pub(crate) request: ListRequest,
    /// The slots that the page may cover, in order.
    pub(crate) slots: Vec<Slot>,
    pub(crate) lists: Vec<(MemberNumber, KeyList)>,
    /// Members that have not answered yet.
    pub(crate) outstanding: Members,
    /// Members whose answers are late. Their answers still count, but other members are asked too.
    pub(crate) late: Members,
    /// Members that will not answer.
    pub(crate) failed: Members,
    /// The reply, while the disputed keys are being read.
    pub(crate) page: KeyPage,
    /// The keys on which the owners disagree.
    pub(crate) disputed: Vec<Bytes>,
    /// How many reads of disputed keys are in flight.
    pub(crate) reading: usize,
}

/// The deletes of a page of listed keys.
#[derive(Debug, Default)]
pub(crate) struct ListedDeleteOp {
    /// How many keys are being looked up.
    pub(crate) looking: usize,
    /// The reply.
    pub(crate) deleted: Vec<u8>,
    /// The tombstones that this server has stored, their slots, and the log position of the last one.
    pub(crate) writes: Vec<Write>,
    pub(crate) slots: Vec<Slot>,
    pub(crate) lsn: Lsn,
    pub(crate) acks: Acks,
    pub(crate) outstanding: Members,
}

#[derive(Debug)]
pub(crate) struct CountOp {
    pub(crate) keys: DatabaseCounts,
    pub(crate) outstanding: Members,
}

/// Names a queue: the slot, the key, and the server that has forwarded the writes. `None`: clients of this server.
pub(crate) type QueueId = (Slot, Bytes, Option<MemberNumber>);

/// When to resend a request that a server has not applied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Again {
    /// With the next tick. The server was overloaded, or has another layout.
    Soon,
    /// Immediately, to another server.
    Elsewhere,
}

pub(crate) fn deadline_ms(timeout_ms: u64, mono_ms: u64) -> u64 {
    mono_ms + timeout_ms.clamp(1, MAX_TIMEOUT_MS)
}

/// How much time an operation has left, for a message.
pub(crate) fn remaining_ms(deadline_ms: u64, mono_ms: u64) -> u32 {
    deadline_ms.saturating_sub(mono_ms).clamp(1, MAX_TIMEOUT_MS) as u32
}

/// Removes a member from a list. Returns whether it was there.
pub(crate) fn take(members: &mut Members, member: MemberNumber) -> bool {
    let Some(at) = members.iter().position(|&m| m == member) else { return false };
    members.swap_remove(at);
    true
}

/// How many answers are enough to continue: `required`, unless a bug is injected.
pub(crate) fn enough(required: usize, cx: &Context<'_>) -> usize {
    if cx.config.bug.is(Bug::AckAtWMinusOne) { required.saturating_sub(1).max(1) } else { required }
}
