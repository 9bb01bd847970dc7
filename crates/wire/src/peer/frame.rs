//! Frames: one message each, or a batch. A buffer may contain any number of frames.

use super::{
    batch::{self, Batch},
    envelope::{self, TooLarge, malformed},
    field::Variants,
    proofs::{self, SecretProofs},
};
use crate::{error::WireError, limits::FRAME_BYTES};
use alloc::{vec, vec::Vec};
use bytes::{Bytes, BytesMut};
use clockwise_core::{
    base::ids::Epoch,
    base::varint::{Malformed, Reader, put_u64},
    protocol::message::{Body, Message},
    records::slot::Slot,
    time::hlc::Hlc,
};

/// The kind of a [`Frame::Fragment`].
pub(super) const FRAGMENT: u8 = 76;
/// Length of the cluster tag, the first field of every frame.
const TAG_BYTES: usize = 8;
/// The number for "no slot".
const NO_SLOT: u16 = u16::MAX;
/// The byte after the slot names the replicas that the message addresses. It has only one value: the slot's owners
/// under the layout of the frame's epoch.
const OWNERS: u8 = 0;

/// A short form of the cluster's id, which every frame carries. It keeps servers from accepting messages of another
/// cluster.
pub fn cluster_tag(cluster: &[u8; 16]) -> u64 {
    let id = u128::from_le_bytes(*cluster);
    id as u64 ^ (id >> 64) as u64
}

/// Appends one frame, or nothing if the message is over [`FRAME_BYTES`].
pub fn encode_frame(message: &Message, cluster_tag: u64, out: &mut Vec<u8>) -> Result<(), TooLarge> {
    // A page of records would otherwise be copied at each doubling.
    out.reserve(128 + if let Body::Exchange(exchange) = &message.body { exchange.bytes() } else { 0 });
    let start = envelope::open(out, message.body.code());
    let slot = message.slot.map_or(NO_SLOT, Slot::number).to_le_bytes();
    let mut head = [0; TAG_BYTES + 11];
    head[..8].copy_from_slice(&cluster_tag.to_le_bytes());
    head[8..16].copy_from_slice(&message.time.0.to_le_bytes());
    head[16..].copy_from_slice(&[slot[0], slot[1], OWNERS]);
    out.extend_from_slice(&head);
    put_u64(out, message.epoch.0);
    put_u64(out, u64::from(message.deadline_ms));
    message.body.put_fields(out);
    envelope::close(out, start, FRAME_BYTES)
}

/// A frame that has arrived.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Frame {
    /// One message of any kind.
    One(Message),
    /// Messages of the most frequent kinds.
    Batch(Batch),
    /// The secrets that the sender has now.
    Proofs(SecretProofs),
    /// The next bytes of a long frame, for a [`Reassembly`](super::Reassembly).
    Fragment(Bytes),
}

impl Frame {
    /// Its messages as owned values, for callers that keep them.
    pub fn into_messages(self) -> Result<Vec<Message>, WireError> {
        match self {
            Frame::One(message) => Ok(vec![message]),
            Frame::Batch(batch) => batch.messages().map(|message| Ok(message?.to_message())).collect(),
            Frame::Proofs(_) | Frame::Fragment(_) => Ok(Vec::new()),
        }
    }
}

/// Parses the input of an authenticated link. Keeps no state between calls, because a frame starts with its length.
#[derive(Clone, Copy, Debug)]
pub struct FrameParser {
    cluster_tag: u64,
}

impl FrameParser {
    /// A parser for a link of this cluster.
    pub fn new(cluster_tag: u64) -> FrameParser {
        FrameParser { cluster_tag }
    }

    /// Removes the next complete frame from the front of `buf`; `None` if more bytes are needed. After an error the
    /// link must be closed.
    pub fn next(&mut self, buf: &mut BytesMut) -> Result<Option<Frame>, WireError> {
        let expected = self.cluster_tag.to_le_bytes();
        let screen = |content: &[u8]| match content.first_chunk::<TAG_BYTES>() {
            Some(tag) if *tag != expected => Err(WireError::close("peer frame is of another cluster")),
            _ => Ok(()),
        };
        let Some((kind, content)) = envelope::take(buf, FRAME_BYTES, screen)? else { return Ok(None) };
        let frame = match kind {
            batch::KIND => Batch::of(content).map(Frame::Batch),
            proofs::KIND => SecretProofs::decode(&content).map(Frame::Proofs),
            FRAGMENT => (content.len() > TAG_BYTES).then(|| Frame::Fragment(content.slice(TAG_BYTES..))),
            _ => decode(kind, content).ok().map(Frame::One),
        };
        frame.map(Some).ok_or_else(|| malformed(kind))
    }
}

fn decode(kind: u8, content: Bytes) -> Result<Message, Malformed> {
    let mut reader = Reader::new(content);
    let head: [u8; TAG_BYTES + 11] = reader.array()?;
    let (rest, [slot_low, slot_high, set]) = head.split_last_chunk::<3>().ok_or(Malformed)?;
    let time = rest.last_chunk::<8>().ok_or(Malformed)?;
    if *set != OWNERS {
        return Err(Malformed);
    }
    let slot = match u16::from_le_bytes([*slot_low, *slot_high]) {
        NO_SLOT => None,
        number => Some(Slot::new(number).ok_or(Malformed)?),
    };
    let epoch = Epoch(reader.u64()?);
    let deadline_ms = reader.u32()?;
    let body = Body::get_fields(kind, &mut reader)?;
    reader.end()?;
    let time = Hlc(u64::from_le_bytes(*time));
    Ok(Message { epoch, deadline_ms, time, slot, body })
}
