//! The intent that an interrupted `RENAME` of a release up to 0.6 has left (`docs/internals/formats/transactions.md`), and the keys that
//! follow from it.

use crate::{
    base::varint::Reader,
    records::key::{self, TransactionKey},
    records::slot::Slot,
};
use alloc::format;
use bytes::Bytes;

const VERSION: u8 = 1;

/// The most bytes of the source's name that its [conflict key](RenameIntent::conflict_key) repeats.
const NAME_BYTES: usize = 200;

/// The value of a receipt if the destination has got the value. Any other receipt says that it never will.
pub const STORED: Bytes = Bytes::from_static(&[1, 1]);

/// Where a parked value must go.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RenameIntent {
    /// Names the command. It is a part of the intent's key, and not of its value.
    pub id: u128,
    /// The stored key of the source.
    pub from: Bytes,
    /// The stored key of the destination.
    pub to: Bytes,
    /// The digest of the destination's value when the command began.
    pub replaced: Option<u128>,
}

impl RenameIntent {
    /// Reads the stored value of an intent.
    pub fn decode(key: &[u8], value: Bytes) -> Option<RenameIntent> {
        let mut input = Reader::new(value);
        let [VERSION, 0 | 1] = input.array().ok()? else { return None };
        let (from, to) = (input.bytes().ok()?, input.bytes().ok()?);
        let replaced =
            if input.remaining() > 0 { Some(u128::from_le_bytes(input.array().ok()?)) } else { None };
        let id = TransactionKey::RenameIntent.id(key)?;
        (input.remaining() == 0).then_some(RenameIntent { id, from, to, replaced })
    }

    /// One of the command's temporary keys.
    pub fn key(&self, kind: TransactionKey) -> Bytes {
        let beside = if kind == TransactionKey::RenameReceipt { &self.to } else { &self.from };
        kind.key(Slot::of(beside).number(), self.id)
    }

    /// A key of the client in the source's slot, for a value that neither the source nor the destination can take.
    pub fn conflict_key(&self) -> Bytes {
        let kept = self.from.len() - key::name(&self.from).len().saturating_sub(NAME_BYTES);
        let mut key =
            [&self.from[..kept], format!(":rename-conflict:{:x}:", self.id as u64).as_bytes()].concat();
        let (stem, slot) = (key.len(), Slot::of(&self.from));
        // A CRC is linear, so 16 digits that are 0 or 1 reach every slot.
        for number in 0..=u16::MAX {
            key.truncate(stem);
            key.extend((0..16).map(|bit| b'0' + (number >> bit & 1) as u8));
            if Slot::of(&key) == slot {
                break;
            }
        }
        key.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::{collections::BTreeSet, vec::Vec};

    #[test]
    fn an_intent_keeps_its_bytes() {
        let intent = RenameIntent { id: 7, from: "a".into(), to: "bc".into(), replaced: Some(2) };
        let key = intent.key(TransactionKey::RenameIntent);
        let value = Bytes::from([&b"\x01\x01\x01a\x02bc\x02"[..], &[0; 15]].concat());
        assert_eq!(key[8..], [&b"\x03\x3c\x87"[..], &[255; 16], &[3], &[0; 15], &[7]].concat());
        assert_eq!(RenameIntent::decode(&key, value.slice(..9)), None);
        assert_eq!(RenameIntent::decode(&key, value), Some(intent));
    }

    #[test]
    fn a_conflict_key_is_in_the_slot_of_its_source() {
        let digits = |number: u16| (0..16).map(|bit| b'0' + (number >> bit & 1) as u8).collect::<Vec<_>>();
        let slots: BTreeSet<Slot> = (0..=u16::MAX).map(|number| Slot::of(&digits(number))).collect();
        assert_eq!(slots.len(), Slot::all().count());
        for from in ["", "a", "{tag}a", "a{}", "{open", &format!("{:300}{{tag}}", 1)] {
            let intent =
                RenameIntent { from: Bytes::copy_from_slice(from.as_bytes()), ..RenameIntent::default() };
            assert_eq!(Slot::of(&intent.conflict_key()), Slot::of(&intent.from), "{from}");
        }
    }
}
