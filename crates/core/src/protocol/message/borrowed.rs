//! The messages of the fast paths, in a form that borrows its bytes. A receiver handles them in
//! its input buffer, without reference counts. They mean the same as the [`Message`] that they convert to.

use super::{
    BatchAnswer, BatchId, BatchRequest, Body, Message, OpId, ReadVerdict, Stamp, Terms, Watermarks,
    WriteVerdict,
};
use crate::{
    base::ids::Epoch,
    protocol::request::{Ack, Basis, Level, Op, Outcome, Receipt, Request, RmwAnswer},
    records::tree::Fingerprint,
    records::{slot::Slot, version::Write},
    time::hlc::Hlc,
};
use alloc::boxed::Box;
use bytes::Bytes;

/// A [`Message`] of the fast path that borrows its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageRef<'a> {
    /// The epoch of the sender's layout.
    pub epoch: Epoch,
    /// How much time the request has left, in milliseconds.
    pub deadline_ms: u32,
    /// The sender's time.
    pub time: Hlc,
    /// The slot of the key.
    pub slot: Slot,
    /// The operation, or the round of a batch.
    pub op: OpId,
    /// The content.
    pub body: BodyRef<'a>,
}

/// The content of a [`MessageRef`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyRef<'a> {
    /// [`Body::Overwrite`].
    Overwrite {
        /// Whether the write is an offer.
        terms: Terms,
        /// The key.
        key: &'a [u8],
        /// The beginning of the old record.
        over: &'a [u8],
        /// What the change adds to the sum of the key's leaf.
        change: u128,
        /// The new record.
        record: &'a [u8],
    },
    /// [`WriteVerdict::Taken`] from a replica that knows no higher write.
    Taken {
        /// Whether the write is on its disk.
        durable: bool,
    },
    /// [`WriteVerdict::Accepted`].
    Accepted,
    /// A [`Body::Read`] with a digest.
    Read {
        /// The key.
        key: &'a [u8],
        /// Stands for the coordinator's own record.
        digest: Fingerprint,
        /// Whether the answer must be on disk.
        durable: bool,
    },
    /// [`Body::Attached`].
    Attached {
        /// The proposer's watermarks for the slot.
        watermarks: Watermarks,
        /// The digest of the record that the proposal was computed from.
        digest: u128,
        /// The encoded write.
        write: &'a [u8],
    },
    /// A [`Body::BatchAck`] with [`BatchAnswer::Stored`].
    Stored,
    /// [`ReadVerdict::Same`].
    Same(Stamp),
    /// A [`Body::Forward`] of a plain request or a change.
    Forward {
        /// The key.
        key: &'a [u8],
        /// What is asked.
        request: OpRef<'a>,
        /// How many replicas must answer.
        level: Level,
        /// How long the client waits, in milliseconds.
        timeout_ms: u32,
    },
    /// A [`Body::ForwardAck`] with the answer to a change that two owners have acknowledged under the epoch of the message.
    Changed {
        /// The encoded result.
        reply: &'a [u8],
        /// The owners.
        acks: [Ack; 2],
    },
    /// [`Body::DirectRead`].
    DirectRead {
        /// The key.
        key: &'a [u8],
        /// False: the head of the record is enough.
        is_whole: bool,
        /// Whether the answer must be on disk.
        durable: bool,
    },
    /// [`Body::DirectReadAck`].
    DirectReadAck {
        /// The owner's GC watermark for the slot.
        watermark: Hlc,
        /// False: `record` may end before its value.
        is_whole: bool,
        /// The stored record; empty if the key has none.
        record: &'a [u8],
    },
    /// [`Body::Written`].
    Written {
        /// The owners that have the write.
        acks: [Ack; 2],
        /// Whether the key had a value.
        existed: bool,
        /// The new record up to its value.
        head: &'a [u8],
    },
    /// A [`Body::Batch`] with [`BatchRequest::Decided`].
    Decided {
        /// The batch.
        origin: BatchId,
        /// No chain follows.
        is_last: bool,
    },
}

/// An [`Op`] without a context or a retry token that borrows its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OpRef<'a> {
    /// [`Op::Get`].
    Get,
    /// A plain [`Op::Set`], with its value and its expiry.
    Set(&'a [u8], Option<u64>),
    /// A plain [`Op::Delete`].
    Delete,
    /// [`Op::Rmw`].
    Rmw(&'a [u8]),
}

impl<'a> OpRef<'a> {
    /// The value or the change.
    #[inline]
    pub fn bytes(self) -> &'a [u8] {
        match self {
            OpRef::Get | OpRef::Delete => &[],
            OpRef::Set(bytes, _) | OpRef::Rmw(bytes) => bytes,
        }
    }

    pub(crate) fn to_op(self, copy: impl FnOnce(&[u8]) -> Bytes) -> Op {
        match self {
            OpRef::Get => Op::Get,
            OpRef::Set(value, expires_ms) => Op::Set { basis: Basis::Plain, value: copy(value), expires_ms },
            OpRef::Delete => Op::Delete { basis: Basis::Plain },
            OpRef::Rmw(change) => Op::Rmw { change: copy(change) },
        }
    }
}

impl BodyRef<'_> {
    fn of_request(Request { key, op, level, timeout_ms }: &Request) -> Option<BodyRef<'_>> {
        let request = match op {
            Op::Get => OpRef::Get,
            Op::Set { basis: Basis::Plain, value, expires_ms } => OpRef::Set(value, *expires_ms),
            Op::Delete { basis: Basis::Plain } => OpRef::Delete,
            Op::Rmw { change } => OpRef::Rmw(change),
            _ => return None,
        };
        Some(BodyRef::Forward { key, request, level: *level, timeout_ms: u32::try_from(*timeout_ms).ok()? })
    }

    fn of_outcome(outcome: &Outcome, epoch: Epoch) -> Option<BodyRef<'_>> {
        let Outcome::Changed(RmwAnswer { reply, receipt }) = outcome else { return None };
        let acks = receipt.acks[..].try_into().ok()?;
        (receipt.epoch == epoch && receipt.required == 2).then_some(BodyRef::Changed { reply, acks })
    }
}

impl Message {
    /// The borrowed form, if the message has one.
    #[inline]
    pub fn borrowed(&self) -> Option<MessageRef<'_>> {
        let (&op, body) = match &self.body {
            Body::Overwrite { op, terms, key, over, change, record } => {
                (op, BodyRef::Overwrite { terms: *terms, key, over, change: *change, record })
            }
            Body::WriteAck { op, verdict: WriteVerdict::Taken { durable, is_beaten: false } } => {
                (op, BodyRef::Taken { durable: *durable })
            }
            Body::WriteAck { op, verdict: WriteVerdict::Accepted } => (op, BodyRef::Accepted),
            Body::Read { op, key, digest: Some(digest), durable } => {
                (op, BodyRef::Read { key, digest: *digest, durable: *durable })
            }
            Body::Attached { round, watermarks, digest, write } => {
                (&OpId(*round), BodyRef::Attached { watermarks: *watermarks, digest: *digest, write })
            }
            Body::DirectRead { op, key, is_whole, durable } => {
                (op, BodyRef::DirectRead { key, is_whole: *is_whole, durable: *durable })
            }
            Body::BatchAck { round, answer } if matches!(**answer, BatchAnswer::Stored) => {
                (&OpId(*round), BodyRef::Stored)
            }
            Body::ReadAck { op, verdict: ReadVerdict::Same { stamp } } => (op, BodyRef::Same(*stamp)),
            Body::Batch { round, request } => match **request {
                BatchRequest::Decided { origin, is_last } => {
                    (&OpId(*round), BodyRef::Decided { origin, is_last })
                }
                _ => return None,
            },
            Body::DirectReadAck { op, watermark, is_whole, record } => {
                (op, BodyRef::DirectReadAck { watermark: *watermark, is_whole: *is_whole, record })
            }
            Body::Written { op, acks, existed, head } => {
                (op, BodyRef::Written { acks: *acks, existed: *existed, head })
            }
            Body::Forward { op, request } => (op, BodyRef::of_request(request)?),
            Body::ForwardAck { op, outcome } => (op, BodyRef::of_outcome(outcome, self.epoch)?),
            _ => return None,
        };
        Some(MessageRef {
            epoch: self.epoch,
            deadline_ms: self.deadline_ms,
            time: self.time,
            slot: self.slot?,
            op,
            body,
        })
    }
}

impl MessageRef<'_> {
    /// The same message with copies of its bytes.
    pub fn to_message(&self) -> Message {
        let (op, copy) = (self.op, Bytes::copy_from_slice);
        let body = match self.body {
            BodyRef::Overwrite { terms, key, over, change, record } => {
                Body::Overwrite { op, terms, key: copy(key), over: copy(over), change, record: copy(record) }
            }
            BodyRef::Taken { durable } => {
                Body::WriteAck { op, verdict: WriteVerdict::Taken { durable, is_beaten: false } }
            }
            BodyRef::Accepted => Body::WriteAck { op, verdict: WriteVerdict::Accepted },
            BodyRef::DirectRead { key, is_whole, durable } => {
                Body::DirectRead { op, key: copy(key), is_whole, durable }
            }
            BodyRef::Read { key, digest, durable } => {
                Body::Read { op, key: copy(key), digest: Some(digest), durable }
            }
            BodyRef::Forward { key, request, level, timeout_ms } => {
                let request =
                    Request { key: copy(key), op: request.to_op(copy), level, timeout_ms: timeout_ms.into() };
                Body::Forward { op, request: Box::new(request) }
            }
            BodyRef::DirectReadAck { watermark, is_whole, record } => {
                Body::DirectReadAck { op, watermark, is_whole, record: copy(record) }
            }
            BodyRef::Written { acks, existed, head } => Body::Written { op, acks, existed, head: copy(head) },
            BodyRef::Changed { reply, acks } => {
                Body::ForwardAck { op, outcome: Box::new(self.changed(reply, acks)) }
            }
            BodyRef::Attached { watermarks, digest, write } => {
                Body::Attached { round: op.0, watermarks, digest, write: copy(write) }
            }
            BodyRef::Stored => Body::BatchAck { round: op.0, answer: Box::new(BatchAnswer::Stored) },
            BodyRef::Same(stamp) => Body::ReadAck { op, verdict: ReadVerdict::Same { stamp } },
            BodyRef::Decided { origin, is_last } => {
                Body::Batch { round: op.0, request: Box::new(BatchRequest::Decided { origin, is_last }) }
            }
        };
        Message {
            epoch: self.epoch,
            deadline_ms: self.deadline_ms,
            time: self.time,
            slot: Some(self.slot),
            body,
        }
    }

    /// The outcome in a [`BodyRef::Changed`].
    pub(crate) fn changed(&self, reply: &[u8], acks: [Ack; 2]) -> Outcome {
        let receipt = Receipt { epoch: self.epoch, required: 2, acks: acks[..].into() };
        Outcome::Changed(RmwAnswer { reply: Bytes::copy_from_slice(reply), receipt })
    }

    /// The key that the receiver looks up, and whether its record changes. `None` for answers and commits.
    #[inline]
    pub fn looks_up(&self) -> Option<(&[u8], bool)> {
        match self.body {
            BodyRef::Overwrite { key, .. } => Some((key, true)),
            BodyRef::Read { key, .. } | BodyRef::DirectRead { key, .. } => Some((key, false)),
            BodyRef::Forward { key, request, .. } => Some((key, !matches!(request, OpRef::Get))),
            BodyRef::Changed { .. } | BodyRef::DirectReadAck { .. } | BodyRef::Written { .. } => None,
            BodyRef::Attached { write, .. } => Some((Write::short_key_of(write)?, true)),
            BodyRef::Stored => None,
            BodyRef::Taken { .. } | BodyRef::Accepted | BodyRef::Same(_) | BodyRef::Decided { .. } => None,
        }
    }

    /// How many bytes it borrows.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self.body {
            BodyRef::Attached { write, .. } => write.len(),
            BodyRef::Stored | BodyRef::Decided { .. } => 0,
            BodyRef::Overwrite { key, over, record, .. } => key.len() + over.len() + record.len(),
            BodyRef::Read { key, .. } | BodyRef::DirectRead { key, .. } => key.len(),
            BodyRef::Forward { key, request, .. } => key.len() + request.bytes().len(),
            BodyRef::Changed { reply: bytes, .. }
            | BodyRef::DirectReadAck { record: bytes, .. }
            | BodyRef::Written { head: bytes, .. } => bytes.len(),
            BodyRef::Taken { .. } | BodyRef::Accepted | BodyRef::Same(_) => 0,
        }
    }
}
