//! The content of [`Body::Uses`](crate::protocol::message::Body::Uses).

use crate::{
    Knob, knob,
    local::eviction::UseScope,
    records::{key::Namespace, slot::Slot},
};
use alloc::vec::Vec;
use bytes::{Buf, BufMut, Bytes};

/// The most hashes in a message.
pub(super) const MESSAGE_KEYS: Knob = knob!(MESSAGE_KEYS, 4_096, 1..=4);

const _: () = assert!(32 + 12 * MESSAGE_KEYS.real <= crate::limits::USES_MESSAGE_BYTES);

#[derive(PartialEq, Eq, Debug)]
pub(super) enum UseMessage {
    /// The keys with these hashes have just been used.
    Notes(Vec<u32>),
    /// Asks for a page of the receiver's sketch.
    Ask { from: u32 },
    /// `next` is 0 in the last page. `keys`: how many scores the whole sketch has.
    Page { from: u32, next: u32, keys: u32, scores: Vec<(u32, u64)> },
}

impl UseMessage {
    /// The slot of the frame, and the content.
    pub(super) fn encode(&self, scope: UseScope) -> (Option<Slot>, Bytes) {
        let (slot, id) = match scope {
            UseScope::Namespace(namespace) => (Some(namespace.into()), namespace.id()),
            UseScope::Cell(cell) => (Slot::new(cell), 0),
        };
        let (kind, numbers, scores): (u8, &[u32], &[(u32, u64)]) = match self {
            UseMessage::Notes(hashes) => (0, hashes, &[]),
            UseMessage::Ask { from } => (1, &[*from], &[]),
            UseMessage::Page { from, next, keys, scores } => (2, &[*from, *next, *keys], scores),
        };
        let mut out = Vec::with_capacity(5 + 4 * numbers.len() + 12 * scores.len());
        out.put_u8(kind);
        [id].iter().chain(numbers).for_each(|number| out.put_u32_le(*number));
        for (hash, score) in scores {
            out.put_u32_le(*hash);
            out.put_u64_le(*score);
        }
        (slot, out.into())
    }

    pub(super) fn decode(slot: Slot, mut bytes: &[u8]) -> Option<(UseScope, UseMessage)> {
        let kind = bytes.try_get_u8().ok()?;
        let mut number = || bytes.try_get_u32_le().ok();
        let scope = match number()? {
            0 => UseScope::Cell(slot.cell()),
            id => UseScope::Namespace(Namespace::new(id, slot.number())?),
        };
        let message = match kind {
            0 => UseMessage::Notes(core::iter::from_fn(number).collect()),
            1 => UseMessage::Ask { from: number()? },
            2 => {
                let (from, next, keys) = (number()?, number()?, number()?);
                let entry = || (bytes.len() >= 12).then(|| (bytes.get_u32_le(), bytes.get_u64_le()));
                UseMessage::Page { from, next, keys, scores: core::iter::from_fn(entry).collect() }
            }
            _ => return None,
        };
        bytes.is_empty().then_some((scope, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn messages_keep_their_bytes_and_cut_ones_are_dropped() {
        let namespace = UseScope::Namespace(Namespace::new(9, 7).unwrap());
        let page = UseMessage::Page { from: 1, next: 2, keys: 3, scores: vec![(4, 5)] };
        for (scope, message, kind, words) in [
            (UseScope::Cell(3), UseMessage::Notes(vec![1, 2]), 0, vec![0, 1, 2]),
            (namespace, UseMessage::Ask { from: 6 }, 1, vec![9, 6]),
            (namespace, page, 2, vec![9, 1, 2, 3, 4, 5, 0]),
        ] {
            let (slot, bytes) = message.encode(scope);
            assert_eq!(
                bytes,
                Vec::from_iter([kind].into_iter().chain(words.into_iter().flat_map(u32::to_le_bytes)))
            );
            assert_eq!(UseMessage::decode(slot.unwrap(), &bytes[..bytes.len() - 1]), None);
            assert_eq!(UseMessage::decode(slot.unwrap(), &bytes), Some((scope, message)));
        }
    }
}
