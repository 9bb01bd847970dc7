//! Batches: frames with several of the most frequent messages, which share the envelope and its checksum.
//!
//! All fields have a fixed size, and a reader borrows keys and records from the frame.

use super::{
    envelope::{self, malformed},
    request::{level_bytes, level_of},
};
use crate::{
    error::WireError,
    limits::{BATCH_BYTES, BATCHED_BYTES, FRAME_BYTES},
};
use alloc::vec::Vec;
use bytes::{Buf, Bytes};
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    protocol::message::{BatchId, BodyRef, Message, MessageRef, OpId, OpRef, Stamp, Terms, Watermarks},
    protocol::request::Ack,
    records::slot::Slot,
    records::tree::{Fingerprint, ReadProof},
    time::hlc::Hlc,
};

/// The frame kind of a batch, as written in the envelope.
pub(super) const KIND: u8 = 35;

const TAKEN: u8 = 0;
const TAKEN_DURABLY: u8 = 1;
const OVERWRITE: u8 = 2;
const READ: u8 = 3;
const SAME: u8 = 4;
const ATTACHED: u8 = 5;
const STORED: u8 = 6;
const OFFER: u8 = 7;
const EAGER_OFFER: u8 = 8;
const ACCEPTED: u8 = 9;
const DECIDED: u8 = 16;
const DECIDED_LAST: u8 = 17;
const CHANGED: u8 = 32;
const FORWARD_GET: u8 = 33;
const FORWARD_SET: u8 = 34;
const FORWARD_SET_EXPIRING: u8 = 35;
const FORWARD_DELETE: u8 = 36;
const FORWARD_CHANGE: u8 = 37;
const CREATED: u8 = 38;
const REPLACED: u8 = 39;
const HEAD: u8 = 40;
const RECORD: u8 = 41;
const READ_HEAD: u8 = 42;
const READ_RECORD: u8 = 43;
const READ_BY_PROOF: u8 = 44;
/// Added to the code of a read whose answer must be on disk.
const DURABLE: u8 = 64;

/// Appends fixed-size integers, with one check of the buffer's capacity for all of them.
macro_rules! put {
    ($out:expr, $($number:expr),*) => {{
        let (mut bytes, mut end) = ([0; 32], 0);
        $(
            let field = $number.to_le_bytes();
            bytes[end..end + field.len()].copy_from_slice(&field);
            end += field.len();
        )*
        $out.extend_from_slice(&bytes[..end]);
    }};
}

/// The form in which a message goes into a batch. `None`: it needs a frame of its own.
#[inline]
pub fn batchable(message: &Message) -> Option<MessageRef<'_>> {
    message.borrowed().filter(|message| message.bytes() <= BATCHED_BYTES.get())
}

/// Writes batches at the end of a buffer. [`BatchWriter::close`] must be called before anything else is done with the
/// buffer.
#[derive(Debug, Default)]
pub struct BatchWriter {
    /// Where the open batch starts, and the epoch of its messages.
    open: Option<(usize, Epoch)>,
}

impl BatchWriter {
    /// Appends a message that [`batchable`] has returned.
    #[inline]
    pub fn push(&mut self, message: &MessageRef<'_>, cluster_tag: u64, out: &mut Vec<u8>) {
        assert!(message.bytes() <= BATCHED_BYTES.get(), "the message needs a frame of its own");
        if self
            .open
            .is_none_or(|(start, epoch)| epoch != message.epoch || out.len() - start >= BATCH_BYTES.get())
        {
            self.close(out);
            self.open = Some((envelope::open(out, KIND), message.epoch));
            put!(out, cluster_tag, message.epoch.0);
        }
        let code = match message.body {
            BodyRef::Taken { durable: false } => TAKEN,
            BodyRef::Taken { durable: true } => TAKEN_DURABLY,
            BodyRef::Accepted => ACCEPTED,
            BodyRef::Overwrite { terms: Terms::Store, .. } => OVERWRITE,
            BodyRef::Overwrite { terms: Terms::Offer, .. } => OFFER,
            BodyRef::Overwrite { terms: Terms::EagerOffer, .. } => EAGER_OFFER,
            BodyRef::Read { digest: Fingerprint::Digest(_), durable, .. } => read_code(READ, durable),
            BodyRef::Read { digest: Fingerprint::Proof(_), durable, .. } => read_code(READ_BY_PROOF, durable),
            BodyRef::DirectRead { is_whole, durable, .. } => {
                read_code(READ_HEAD + u8::from(is_whole), durable)
            }
            BodyRef::Attached { .. } => ATTACHED,
            BodyRef::Stored => STORED,
            BodyRef::Same(_) => SAME,
            BodyRef::Changed { .. } => CHANGED,
            BodyRef::Written { existed, .. } => CREATED + u8::from(existed),
            BodyRef::DirectReadAck { is_whole, .. } => HEAD + u8::from(is_whole),
            BodyRef::Forward { request, .. } => forward_code(request),
            BodyRef::Decided { is_last, .. } => DECIDED + u8::from(is_last),
        };
        put!(out, code, message.slot.number(), message.deadline_ms, message.time.0, message.op.0);
        match message.body {
            BodyRef::Taken { .. } | BodyRef::Accepted | BodyRef::Stored => {}
            BodyRef::Overwrite { key, over, change, record, .. } => {
                put!(out, change, key.len() as u16, over.len() as u16, record.len() as u16);
                [key, over, record].into_iter().for_each(|bytes| out.extend_from_slice(bytes));
            }
            BodyRef::Read {
                key,
                digest: Fingerprint::Digest(digest) | Fingerprint::Proof(ReadProof(digest)),
                ..
            } => {
                put!(out, digest, key.len() as u16);
                out.extend_from_slice(key);
            }
            BodyRef::DirectRead { key, .. } => {
                put!(out, key.len() as u16);
                out.extend_from_slice(key);
            }
            BodyRef::DirectReadAck { watermark, record, .. } => {
                put!(out, watermark.0, record.len() as u16);
                out.extend_from_slice(record);
            }
            BodyRef::Changed { .. } | BodyRef::Written { .. } | BodyRef::Forward { .. } => {
                put_forwarding(&message.body, out)
            }
            BodyRef::Attached { watermarks, digest, write } => {
                put!(out, watermarks.fence.0, watermarks.watermark.0);
                put!(out, digest, write.len() as u16);
                out.extend_from_slice(write);
            }
            BodyRef::Decided { origin: BatchId { dot, proposer }, .. } => {
                put!(out, dot.actor.member.0, dot.actor.incarnation, dot.counter, proposer.0);
            }
            BodyRef::Same(stamp) => {
                put!(out, stamp.epoch.0, stamp.sender.0, stamp.incarnation, stamp.fence.0, stamp.watermark.0);
            }
        }
    }

    /// Completes the open batch, if there is one.
    #[inline]
    pub fn close(&mut self, out: &mut Vec<u8>) {
        if let Some((start, _)) = self.open.take() {
            envelope::close(out, start, FRAME_BYTES).expect("a batch ends far below the limit");
        }
    }
}

fn read_code(code: u8, durable: bool) -> u8 {
    if durable { code + DURABLE } else { code }
}

fn forward_code(request: OpRef<'_>) -> u8 {
    match request {
        OpRef::Get => FORWARD_GET,
        OpRef::Set(_, None) => FORWARD_SET,
        OpRef::Set(_, Some(_)) => FORWARD_SET_EXPIRING,
        OpRef::Delete => FORWARD_DELETE,
        OpRef::Rmw(_) => FORWARD_CHANGE,
    }
}

/// Appends the content of a forwarded request or of its answer.
#[inline(never)]
fn put_forwarding(body: &BodyRef<'_>, out: &mut Vec<u8>) {
    match *body {
        BodyRef::Changed { reply, acks: [first, second] }
        | BodyRef::Written { head: reply, acks: [first, second], .. } => {
            let flags = |ack: Ack| u8::from(ack.owner) | u8::from(ack.durable) << 1;
            put!(out, first.member.0, flags(first), second.member.0, flags(second), reply.len() as u16);
            out.extend_from_slice(reply);
        }
        BodyRef::Forward { key, request, level, timeout_ms } => {
            let level = u16::from_le_bytes(level_bytes(level));
            put!(out, level, timeout_ms, key.len() as u16, request.bytes().len() as u16);
            out.extend_from_slice(key);
            out.extend_from_slice(request.bytes());
            if let OpRef::Set(_, Some(expires_ms)) = request {
                put!(out, expires_ms);
            }
        }
        _ => unreachable!("the caller has checked the kind"),
    }
}

/// A batch that has arrived.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Batch {
    epoch: Epoch,
    messages: Bytes,
}

impl Batch {
    pub(super) fn of(mut content: Bytes) -> Option<Batch> {
        let (_cluster_tag, epoch) = (content.try_get_u64_le().ok()?, content.try_get_u64_le().ok()?);
        Some(Batch { epoch: Epoch(epoch), messages: content })
    }

    /// Its messages. An error is the last item, and the link must be closed then.
    #[inline]
    pub fn messages(&self) -> impl Iterator<Item = Result<MessageRef<'_>, WireError>> {
        let mut rest = &self.messages[..];
        core::iter::from_fn(move || {
            (!rest.is_empty()).then(|| {
                take_message(self.epoch, &mut rest).ok_or_else(|| {
                    rest = &[];
                    malformed(KIND)
                })
            })
        })
    }
}

/// Removes a fixed-size integer from the front, or returns `None` from the function.
macro_rules! take {
    ($rest:expr, $type:ty) => {
        <$type>::from_le_bytes(*$rest.split_off(..size_of::<$type>())?.first_chunk()?)
    };
}

#[inline]
fn take_message<'a>(epoch: Epoch, rest: &mut &'a [u8]) -> Option<MessageRef<'a>> {
    let (code, slot, deadline_ms) = (take!(rest, u8), Slot::new(take!(rest, u16))?, take!(rest, u32));
    let (time, op) = (Hlc(take!(rest, u64)), OpId(take!(rest, u64)));
    let (kind, durable) = (code & !DURABLE, code & DURABLE != 0);
    let body = match code {
        TAKEN | TAKEN_DURABLY => BodyRef::Taken { durable: code == TAKEN_DURABLY },
        ACCEPTED => BodyRef::Accepted,
        OVERWRITE | OFFER | EAGER_OFFER => {
            let terms = match code {
                OVERWRITE => Terms::Store,
                OFFER => Terms::Offer,
                _ => Terms::EagerOffer,
            };
            let (change, key, over, record) =
                (take!(rest, u128), take!(rest, u16), take!(rest, u16), take!(rest, u16));
            let mut bytes = |length| rest.split_off(..usize::from(length));
            BodyRef::Overwrite { terms, change, key: bytes(key)?, over: bytes(over)?, record: bytes(record)? }
        }
        _ if matches!(kind, READ | READ_BY_PROOF) => {
            let (bits, length) = (take!(rest, u128), take!(rest, u16));
            let digest =
                if kind == READ { Fingerprint::Digest(bits) } else { Fingerprint::Proof(ReadProof(bits)) };
            BodyRef::Read { digest, durable, key: rest.split_off(..usize::from(length))? }
        }
        DECIDED | DECIDED_LAST => {
            let actor = Actor { member: MemberNumber(take!(rest, u32)), incarnation: take!(rest, u32) };
            let (dot, proposer) = (Dot { actor, counter: take!(rest, u64) }, MemberNumber(take!(rest, u32)));
            BodyRef::Decided { origin: BatchId { dot, proposer }, is_last: code == DECIDED_LAST }
        }
        ATTACHED => {
            let watermarks = Watermarks { fence: Hlc(take!(rest, u64)), watermark: Hlc(take!(rest, u64)) };
            let (digest, length) = (take!(rest, u128), take!(rest, u16));
            BodyRef::Attached { watermarks, digest, write: rest.split_off(..usize::from(length))? }
        }
        STORED => BodyRef::Stored,
        SAME => BodyRef::Same(Stamp {
            epoch: Epoch(take!(rest, u64)),
            sender: MemberNumber(take!(rest, u32)),
            incarnation: take!(rest, u32),
            fence: Hlc(take!(rest, u64)),
            watermark: Hlc(take!(rest, u64)),
        }),
        _ if matches!(kind, READ_HEAD | READ_RECORD) => {
            let length = take!(rest, u16);
            BodyRef::DirectRead {
                is_whole: kind == READ_RECORD,
                durable,
                key: rest.split_off(..usize::from(length))?,
            }
        }
        HEAD | RECORD => {
            let (watermark, length) = (Hlc(take!(rest, u64)), take!(rest, u16));
            BodyRef::DirectReadAck {
                watermark,
                is_whole: code == RECORD,
                record: rest.split_off(..usize::from(length))?,
            }
        }
        CHANGED..=REPLACED => take_forwarding(code, rest)?,
        _ => return None,
    };
    Some(MessageRef { epoch, deadline_ms, time, slot, op, body })
        .filter(|message| message.bytes() <= BATCHED_BYTES.get())
}

#[inline]
fn take_forwarding<'a>(code: u8, rest: &mut &'a [u8]) -> Option<BodyRef<'a>> {
    if let CHANGED | CREATED | REPLACED = code {
        let mut ack = || {
            let (member, flags) = (MemberNumber(take!(rest, u32)), take!(rest, u8));
            (flags < 4).then_some(Ack { member, owner: flags & 1 != 0, durable: flags & 2 != 0 })
        };
        let (acks, length) = ([ack()?, ack()?], take!(rest, u16));
        let bytes = rest.split_off(..usize::from(length))?;
        return Some(match code {
            CHANGED => BodyRef::Changed { reply: bytes, acks },
            _ => BodyRef::Written { acks, existed: code == REPLACED, head: bytes },
        });
    }
    let (level, timeout_ms) = (level_of(take!(rest, u16).to_le_bytes()).ok()?, take!(rest, u32));
    let (key, length) = (take!(rest, u16), take!(rest, u16));
    let (key, bytes) = (rest.split_off(..usize::from(key))?, rest.split_off(..usize::from(length))?);
    let request = match code {
        FORWARD_GET if length == 0 => OpRef::Get,
        FORWARD_SET => OpRef::Set(bytes, None),
        FORWARD_SET_EXPIRING => OpRef::Set(bytes, Some(take!(rest, u64))),
        FORWARD_DELETE if length == 0 => OpRef::Delete,
        FORWARD_CHANGE => OpRef::Rmw(bytes),
        _ => return None,
    };
    Some(BodyRef::Forward { key, request, level, timeout_ms })
}
