//! How a forwarded request ended.

use super::{
    field::{Field, Variants, fields, variants},
    parts::{Key, List, Prefixed},
};
use crate::limits::{CHANGE_BYTES, LISTED_KEYS, RECEIPT_ACKS};
use alloc::vec::Vec;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    base::varint::{Malformed, Reader},
    limits::REPLICAS,
    protocol::request::{
        Ack, Acks, Explanation, Holding, KeyPage, Outcome, ReadAnswer, Receipt, Rejected, Reply, RmwAnswer,
        WriteAnswer,
    },
    records::version::{Record, Token},
    records::{counts::DatabaseCounts, point::Point, slot::Slot, storage::Probe},
    time::hlc::Hlc,
};

variants! {
    Outcome {
        0 => Read(answer: ReadAnswer),
        1 => Written(answer: WriteAnswer),
        2 => Explained(explanation: Explanation),
        3 => Rejected(rejected: Rejected),
        4 => Unknown { required: u8, acked: u8 },
        5 => Counted(keys: DatabaseCounts),
        6 => Listed(page: KeyPage),
        7 => Changed(answer: RmwAnswer),
    }
}

/// The types of the keys do not travel.
impl Field for KeyPage {
    type Value = KeyPage;

    fn put(page: &KeyPage, out: &mut Vec<u8>) {
        List::<Key, LISTED_KEYS>::put(&page.keys, out);
        Option::<Point>::put(&page.next, out);
    }

    fn get(reader: &mut Reader) -> Result<KeyPage, Malformed> {
        let keys = List::<Key, LISTED_KEYS>::get(reader)?;
        Ok(KeyPage { keys, next: Option::<Point>::get(reader)?, ..KeyPage::default() })
    }
}

fields! { ReadAnswer { receipt: Receipt, may_be_flushed: bool, record: Record } }

fields! { WriteAnswer { receipt: Receipt, time: Hlc, existed: bool, reply: Reply } }
fields! { RmwAnswer { receipt: Receipt, reply: Prefixed<CHANGE_BYTES> } }
fields! { Explanation { epoch: Epoch, slot: Slot, holdings: List<Holding, REPLICAS> } }
fields! { Holding { member: MemberNumber, probe: Probe, record: Option<Record> } }
fields! { Receipt { epoch: Epoch, required: u8, acks: AckList } }

impl Field for Reply {
    type Value = Reply;

    fn put(reply: &Reply, out: &mut Vec<u8>) {
        reply.token().encode(out);
    }

    fn get(reader: &mut Reader) -> Result<Reply, Malformed> {
        Token::decode(reader).map(Reply::from)
    }
}

/// The acknowledgements in a receipt, preceded by a one-byte count. Acknowledgements beyond the limit are left out, but
/// no slot has so many owners and stand-ins.
struct AckList;

impl Field for AckList {
    type Value = Acks;

    fn put(acks: &Acks, out: &mut Vec<u8>) {
        let acks = &acks[..acks.len().min(RECEIPT_ACKS)];
        out.push(acks.len() as u8);
        for ack in acks {
            MemberNumber::put(&ack.member, out);
            out.push(u8::from(ack.owner) | u8::from(ack.durable) << 1);
        }
    }

    fn get(reader: &mut Reader) -> Result<Acks, Malformed> {
        let count = reader.u8()?;
        if usize::from(count) > RECEIPT_ACKS {
            return Err(Malformed);
        }
        let ack = |_| match (MemberNumber::get(reader)?, reader.u8()?) {
            (member, flags @ 0..=3) => Ok(Ack { member, owner: flags & 1 != 0, durable: flags & 2 != 0 }),
            _ => Err(Malformed),
        };
        (0..count).map(ack).collect()
    }
}

impl Field for [Ack; 2] {
    type Value = [Ack; 2];

    fn put(acks: &[Ack; 2], out: &mut Vec<u8>) {
        AckList::put(&acks[..].into(), out);
    }

    fn get(reader: &mut Reader) -> Result<[Ack; 2], Malformed> {
        AckList::get(reader)?[..].try_into().or(Err(Malformed))
    }
}

variants! {
    Rejected {
        1 => NoQuorum { required: u8, alive: u8 },
        2 => Overloaded,
        3 => DiskFull,
        4 => TooManySiblings,
        5 => RecordTooLarge,
        6 => BadContext,
        7 => AboveReplicas { required: u8, replicas: u8 },
        8 => NotReady,
        9 => Damaged,
        10 => BadRequest,
        11 => ReadTimeout { required: u8, acked: u8 },
        12 => Locked,
    }
}
