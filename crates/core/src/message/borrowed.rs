//! The messages of the fast paths, in a form that borrows its bytes. A receiver handles them in
//! its input buffer, without reference counts. They mean the same as the [`Message`] that they convert to.

use super::{Body, Message, OpId, ReadVerdict, Stamp, WriteVerdict};
use crate::{hlc::Hlc, ids::Epoch, slot::Slot};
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
    /// The operation.
    pub op: OpId,
    /// The content.
    pub body: BodyRef<'a>,
}

/// The content of a [`MessageRef`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BodyRef<'a> {
    /// [`Body::Overwrite`].
    Overwrite {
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
    /// A [`Body::Read`] with a digest, whose answer need not be on disk.
    Read {
        /// The key.
        key: &'a [u8],
        /// Digest of the coordinator's own record.
        digest: u128,
    },
    /// [`ReadVerdict::Same`].
    Same(Stamp),
    /// [`Body::Decided`]. It has no operation, and [`MessageRef::op`] holds the number of the proposal.
    Decided {
        /// The key.
        key: &'a [u8],
        /// The digest of a record that holds nothing but the proposal.
        digest: u128,
    },
}

impl Message {
    /// The borrowed form, if the message has one.
    #[inline]
    pub fn borrowed(&self) -> Option<MessageRef<'_>> {
        let (&op, body) = match &self.body {
            Body::Overwrite { op, key, over, change, record } => {
                (op, BodyRef::Overwrite { key, over, change: *change, record })
            }
            Body::WriteAck { op, verdict: WriteVerdict::Taken { durable, beaten_by: None } } => {
                (op, BodyRef::Taken { durable: *durable })
            }
            Body::Read { op, key, digest: Some(digest), durable: false } => {
                (op, BodyRef::Read { key, digest: *digest })
            }
            Body::ReadAck { op, verdict: ReadVerdict::Same { stamp } } => (op, BodyRef::Same(*stamp)),
            Body::Decided { key, number, digest } => {
                (&OpId(*number), BodyRef::Decided { key, digest: *digest })
            }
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
            BodyRef::Overwrite { key, over, change, record } => {
                Body::Overwrite { op, key: copy(key), over: copy(over), change, record: copy(record) }
            }
            BodyRef::Taken { durable } => {
                Body::WriteAck { op, verdict: WriteVerdict::Taken { durable, beaten_by: None } }
            }
            BodyRef::Read { key, digest } => {
                Body::Read { op, key: copy(key), digest: Some(digest), durable: false }
            }
            BodyRef::Same(stamp) => Body::ReadAck { op, verdict: ReadVerdict::Same { stamp } },
            BodyRef::Decided { key, digest } => Body::Decided { key: copy(key), number: op.0, digest },
        };
        Message {
            epoch: self.epoch,
            deadline_ms: self.deadline_ms,
            time: self.time,
            slot: Some(self.slot),
            body,
        }
    }

    /// The key that the receiver looks up, and whether its record changes. `None` for answers and commits.
    #[inline]
    pub fn looks_up(&self) -> Option<(&[u8], bool)> {
        match self.body {
            BodyRef::Overwrite { key, .. } => Some((key, true)),
            BodyRef::Read { key, .. } => Some((key, false)),
            BodyRef::Taken { .. } | BodyRef::Same(_) | BodyRef::Decided { .. } => None,
        }
    }

    /// How many bytes it borrows.
    #[inline]
    pub fn bytes(&self) -> usize {
        match self.body {
            BodyRef::Overwrite { key, over, record, .. } => key.len() + over.len() + record.len(),
            BodyRef::Read { key, .. } | BodyRef::Decided { key, .. } => key.len(),
            BodyRef::Taken { .. } | BodyRef::Same(_) => 0,
        }
    }
}
