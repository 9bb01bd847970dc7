//! The record of a `RENAME` under way (`docs/internals/formats/rename.md`), and the keys that follow from it.

use crate::{
    base::varint::{Reader, put_bytes},
    changes::change::Entry,
    records::key::{self, RenameKey},
    records::slot::Slot,
};
use alloc::{format, vec};
use bytes::Bytes;

const VERSION: u8 = 1;

/// The most bytes of the source's name that its [conflict key](RenameIntent::conflict_key) repeats.
const NAME_BYTES: usize = 200;

/// The value of a receipt, after its version: the destination has got the value, ...
pub const STORED: Bytes = Bytes::from_static(&[1, 1]);
/// ... or never will.
pub const REFUSED: Bytes = Bytes::from_static(&[1, 0]);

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
    /// Another server has begun to finish the command, and may store the value at any time.
    pub is_claimed: bool,
}

impl RenameIntent {
    /// The stored value.
    pub fn entry(&self) -> Entry {
        let mut out = vec![VERSION, u8::from(self.is_claimed)];
        put_bytes(&mut out, &self.from);
        put_bytes(&mut out, &self.to);
        out.extend(self.replaced.iter().flat_map(|digest| digest.to_le_bytes()));
        Entry::string(out.into(), None)
    }

    /// The reverse of [`RenameIntent::entry`].
    pub fn decode(key: &[u8], value: Bytes) -> Option<RenameIntent> {
        let mut input = Reader::new(value);
        let [VERSION, claimed @ (0 | 1)] = input.array().ok()? else { return None };
        let (from, to) = (input.bytes().ok()?, input.bytes().ok()?);
        let replaced =
            if input.remaining() > 0 { Some(u128::from_le_bytes(input.array().ok()?)) } else { None };
        let id = RenameKey::Intent.id(key)?;
        (input.remaining() == 0).then_some(RenameIntent { id, from, to, replaced, is_claimed: claimed == 1 })
    }

    /// One of the command's temporary keys.
    pub fn key(&self, kind: RenameKey) -> Bytes {
        let (beside, id) = match kind {
            // All commands with this destination share it.
            RenameKey::Reservation => (&self.to, Entry::string(self.to.clone(), None).digest()),
            RenameKey::Receipt => (&self.to, self.id),
            RenameKey::Value | RenameKey::Intent => (&self.from, self.id),
        };
        kind.key(Slot::of(beside).number(), id)
    }

    /// The time since the command began.
    pub fn age_ms(&self, wall_ms: u64) -> u64 {
        wall_ms.abs_diff((self.id >> 64) as u64)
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
        let intent =
            RenameIntent { id: 7, from: "a".into(), to: "bc".into(), replaced: Some(2), is_claimed: true };
        let (key, value) = (intent.key(RenameKey::Intent), intent.entry().bytes);
        assert_eq!(value, [&b"\x01\x01\x01a\x02bc\x02"[..], &[0; 15]].concat());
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
