//! What buses send each other (`docs/internals/formats/peer.md`).

use crate::{
    batch::{Batch, BatchId, ProcessId, Term},
    interest::Name,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;
use clockwise_commands::limits::CHANNEL_PATTERN_BYTES;
use clockwise_core::{
    base::ids::MemberNumber,
    base::varint::{Reader, put_bytes, put_u64},
};

/// The head of a frame. Items follow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Header {
    pub(crate) sender: ProcessId,
    /// 0: not known yet.
    pub(crate) receiver: ProcessId,
    /// Rises with each reset of the session.
    pub(crate) epoch: u64,
    /// The sequence number of the first item.
    pub(crate) first: u64,
    /// Rises whenever the sender goes back to its first unacknowledged item. 0: the frame needs no acknowledgement.
    pub(crate) attempt: u64,
    /// How many items the sender has received.
    pub(crate) ack: u64,
    /// The attempt in which the next one was lost, or 0.
    pub(crate) nak: u64,
}

/// The permission to be the sequencer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Grant {
    pub(crate) term: Term,
    /// The highest term that the sender knows to have begun.
    pub(crate) begun: Term,
    /// The terms that the sender has granted, and does not know to have ended.
    pub(crate) open: Vec<Term>,
    pub(crate) sequenced: Vec<BatchId>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Item {
    /// The sender has so many subscriptions for a name.
    Interest(Name, u32),
    Sync(u64),
    /// The answer to `Sync`. `idle_ms`: since the sender has last put a batch in order.
    Synced {
        number: u64,
        idle_ms: u64,
    },
    /// The receiver is to put a batch in order.
    Forward(BatchId, Bytes),
    /// The answer to `Forward`.
    Sequenced {
        number: u64,
        counts: Vec<u32>,
    },
    /// For the subscribers of this process, or with 0 of any.
    Deliver(ProcessId, Batch),
    Request(Term),
    /// A `Deliver` that this member has not acknowledged. It precedes the grant.
    Relay(MemberNumber, ProcessId, Batch),
    Grant(Box<Grant>),
    /// The term has begun with the receiver's grant.
    Begin(Term),
    /// The sender is stopping, and has sent all its batches.
    Leave,
    /// The owners that do not answer the sender, which is an owner too.
    Suspects(Vec<MemberNumber>),
}

pub(crate) trait Codec: Sized {
    fn put(&self, out: &mut Vec<u8>);
    /// `None`: the bytes are malformed.
    fn take(input: &mut Reader) -> Option<Self>;
}

macro_rules! codec {
    ($type:ty { $($field:tt),* }) => {
        codec!($type, |it, out| { $(it.$field.put(out);)* }, |input| Some(Self { $($field: Codec::take(input)?),* }));
    };
    ($type:ty, |$it:ident, $out:ident| $put:expr, |$input:ident| $take:expr) => {
        impl Codec for $type {
            fn put(&self, $out: &mut Vec<u8>) {
                let $it = self;
                $put
            }

            fn take($input: &mut Reader) -> Option<Self> {
                $take
            }
        }
    };
}

codec!(u64, |it, out| put_u64(out, *it), |input| input.u64().ok());
codec!(u32, |it, out| put_u64(out, (*it).into()), |input| input.u32().ok());
codec!(MemberNumber, |it, out| it.0.put(out), |input| u32::take(input).map(MemberNumber));
// A copy, because a small batch would keep the whole buffer of its link in memory.
codec!(Bytes, |it, out| put_bytes(out, it), |input| Some(Bytes::copy_from_slice(&input.bytes().ok()?)));
codec!(Term { number, member, process });
codec!(BatchId { origin, number });
codec!(Batch { id, term, payload });
codec!(Grant { term, begun, open, sequenced });
codec!(Header { sender, receiver, epoch, first, attempt, ack, nak });

impl<T: Codec> Codec for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.len() as u64);
        self.iter().for_each(|it| it.put(out));
    }

    fn take(input: &mut Reader) -> Option<Vec<T>> {
        (0..u32::take(input)?).map(|_| T::take(input)).collect()
    }
}

impl Codec for Item {
    fn put(&self, out: &mut Vec<u8>) {
        macro_rules! put {
            ($code:literal $(, $field:ident)*) => {{
                out.push($code);
                $($field.put(out);)*
            }};
        }
        match self {
            Item::Interest(Name::Channel(hash), count) => put!(0, hash, count),
            Item::Interest(Name::Pattern(text), count) => put!(1, text, count),
            Item::Sync(number) => put!(2, number),
            Item::Synced { number, idle_ms } => put!(3, number, idle_ms),
            Item::Forward(id, payload) => put!(4, id, payload),
            Item::Sequenced { number, counts } => put!(5, number, counts),
            Item::Deliver(process, batch) => put!(6, process, batch),
            Item::Request(term) => put!(7, term),
            Item::Relay(member, process, batch) => put!(8, member, process, batch),
            Item::Grant(grant) => put!(9, grant),
            Item::Begin(term) => put!(10, term),
            Item::Leave => put!(11),
            Item::Suspects(owners) => put!(12, owners),
        }
    }

    fn take(input: &mut Reader) -> Option<Item> {
        Some(match input.u8().ok()? {
            0 => Item::Interest(Name::Channel(Codec::take(input)?), Codec::take(input)?),
            1 => {
                let text = input.bytes().ok().filter(|it| it.len() <= CHANNEL_PATTERN_BYTES)?;
                Item::Interest(Name::Pattern(text), Codec::take(input)?)
            }
            2 => Item::Sync(Codec::take(input)?),
            3 => Item::Synced { number: Codec::take(input)?, idle_ms: Codec::take(input)? },
            4 => Item::Forward(Codec::take(input)?, Codec::take(input)?),
            5 => Item::Sequenced { number: Codec::take(input)?, counts: Codec::take(input)? },
            6 => Item::Deliver(Codec::take(input)?, Codec::take(input)?),
            7 => Item::Request(Codec::take(input)?),
            8 => Item::Relay(Codec::take(input)?, Codec::take(input)?, Codec::take(input)?),
            9 => Item::Grant(Box::new(Codec::take(input)?)),
            10 => Item::Begin(Codec::take(input)?),
            11 => Item::Leave,
            12 => Item::Suspects(Codec::take(input)?),
            _ => return None,
        })
    }
}

impl Item {
    /// Its memory, which also bounds its encoding.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Item>()
            + match self {
                Item::Interest(Name::Pattern(bytes), _) | Item::Forward(_, bytes) => bytes.len(),
                Item::Deliver(_, batch) | Item::Relay(.., batch) => batch.payload.len(),
                Item::Sequenced { counts, .. } => 5 * counts.len(),
                Item::Suspects(owners) => 5 * owners.len(),
                Item::Grant(grant) => 32 * (2 + grant.open.len() + grant.sequenced.len()),
                _ => 0,
            }
    }

    /// Its memory without a payload that another queue holds and bounds.
    pub(crate) fn own_bytes(&self) -> usize {
        if matches!(self, Item::Forward(..) | Item::Relay(..)) { size_of::<Item>() } else { self.bytes() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn items_have_golden_bytes_and_truncated_ones_are_refused() {
        let (term, id) =
            (Term { number: 1, member: MemberNumber(2), process: 3 }, BatchId { origin: 4, number: 5 });
        let batch = Batch { id, term, payload: "x".into() };
        let grant = Grant { term, begun: Term::ZERO, open: vec![term], sequenced: vec![id] };
        for (item, golden) in [
            (Item::Interest(Name::Channel(7), 2), &[0, 7, 2][..]),
            (Item::Interest(Name::Pattern("*".into()), 0), &[1, 1, b'*', 0]),
            (Item::Sync(9), &[2, 9]),
            (Item::Synced { number: 9, idle_ms: 8 }, &[3, 9, 8]),
            (Item::Forward(id, "x".into()), &[4, 4, 5, 1, b'x']),
            (Item::Sequenced { number: 5, counts: vec![7, 0] }, &[5, 5, 2, 7, 0]),
            (Item::Deliver(9, batch.clone()), &[6, 9, 4, 5, 1, 2, 3, 1, b'x']),
            (Item::Request(term), &[7, 1, 2, 3]),
            (Item::Relay(MemberNumber(6), 9, batch), &[8, 6, 9, 4, 5, 1, 2, 3, 1, b'x']),
            (Item::Grant(grant.into()), &[9, 1, 2, 3, 0, 0, 0, 1, 1, 2, 3, 1, 4, 5]),
            (Item::Begin(term), &[10, 1, 2, 3]),
            (Item::Leave, &[11]),
            (Item::Suspects(vec![MemberNumber(6)]), &[12, 1, 6]),
        ] {
            let mut bytes = Vec::new();
            item.put(&mut bytes);
            let read = |end: usize| Item::take(&mut Reader::new(Bytes::copy_from_slice(&golden[..end])));
            assert_eq!((&bytes[..], read(golden.len())), (golden, Some(item)));
            assert!((0..golden.len()).all(|end| read(end).is_none()));
        }
    }
}
