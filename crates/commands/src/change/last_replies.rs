//! The stored number and result of each connection's last write (rules R67 and R82). The formats are in `docs/internals/formats/last-replies.md`.
//!
//! Neighbouring connections of a server share one record, so a batch with writes of many of them has few such keys.

use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::{
    Knob,
    base::varint::{Reader, put_u64},
    changes::change::{Effect, Entry, Target},
    knob,
    records::{key, slot::Slot},
};
use core::cmp::Ordering;

/// How many connections share a record. Their ids differ only in the last byte, which is 0 in the id of the record.
pub(crate) const SHARING_CONNECTIONS: u8 = 16;
/// A longer result gets a record of its own.
const SHARED_RESULT_BYTES: Knob = knob!(SHARED_RESULT_BYTES, 128, 1..=16);
/// The last byte of the id, the length of the rest, and the expiry.
const HEAD_BYTES: usize = 7;

/// The number of a command in its connection, and of a request in that command.
pub(super) type WritePosition = (u64, u32);

/// The last reply of one connection, as a change finds it.
pub(super) struct LastReply<'a> {
    target: Target<'a>,
    connection: u128,
    is_shared: bool,
    key: Bytes,
    stored: Option<Entry>,
}

/// The entries of a shared record.
fn entries(mut record: &[u8]) -> impl Iterator<Item = &[u8]> {
    core::iter::from_fn(move || record.split_off(..HEAD_BYTES + usize::from(*record.get(1)?)))
}

fn head(id: u8, until_ms: u64) -> [u8; HEAD_BYTES] {
    let mut head = [id, 0, 0, 0, 0, 0, 0];
    head[2..].copy_from_slice(&until_ms.div_ceil(1_000).to_le_bytes()[..5]);
    head
}

fn expiry_ms(entry: &[u8]) -> u64 {
    1_000 * u64::from_le_bytes([entry[2], entry[3], entry[4], entry[5], entry[6], 0, 0, 0])
}

impl<'a> LastReply<'a> {
    pub(super) fn read(target: Target<'a>, connection: u128, is_shared: bool) -> LastReply<'a> {
        let id = if is_shared { connection & !0xff } else { connection };
        let key = key::temporary(Slot::of(target.key).number(), id);
        // The proposer discards a run that lacks a value. The change runs anyway, so that its keys are loaded at the same time.
        let stored = target.others.get(&key).unwrap_or_default();
        LastReply { target, connection, is_shared, key, stored }
    }

    fn own_entry(&self) -> Option<&[u8]> {
        entries(&self.stored.as_ref()?.bytes).find(|entry| entry[0] == self.connection as u8)
    }

    /// The position of the last write, and what follows it.
    fn parts(&self) -> Option<(WritePosition, Reader)> {
        let record = &self.stored.as_ref()?.bytes;
        if self.is_shared {
            let mut reader = Reader::new(record.slice_ref(&self.own_entry()?[HEAD_BYTES..]));
            return Some(((reader.u64().ok()?, reader.u32().ok()?), reader));
        }
        let mut reader = Reader::new(record.clone());
        Some(((u64::from_be_bytes(reader.array().ok()?), u32::from_be_bytes(reader.array().ok()?)), reader))
    }

    pub(super) fn position(&self) -> Option<WritePosition> {
        self.parts().map(|(position, _)| position)
    }

    /// Whether the record may have lost entries that were still needed.
    pub(super) fn has_gap(&self) -> bool {
        self.is_shared && self.stored.as_ref().is_some_and(|it| it.bytes.first() == Some(&0))
    }

    /// The proposer's clock is far ahead, so a missing record may have expired early, with the entries of other connections.
    pub(super) fn note_gap(&mut self, until_ms: u64) {
        if self.is_shared && self.stored.is_none() {
            self.stored = Some(Entry::string(head(0, until_ms).to_vec().into(), None));
        }
    }

    /// Empty if it was too long to be stored.
    pub(super) fn result(&self) -> Bytes {
        let Some((position, mut rest)) = self.parts() else { return Bytes::new() };
        if self.is_shared && rest.remaining() == 0 {
            let own = LastReply::read(self.target, self.connection, false);
            return if own.position() == Some(position) { own.result() } else { Bytes::new() };
        }
        rest.take(rest.remaining()).unwrap_or_default()
    }

    /// Adds the writes that store a new last reply until a wall-clock time. An earlier reply may have to fence attempts for longer.
    pub(super) fn replace(
        self,
        position: WritePosition,
        result: &[u8],
        wall_ms: u64,
        until_ms: u64,
        writes: &mut Vec<(Bytes, Effect)>,
    ) {
        let (command, request) = position;
        let value = if self.is_shared {
            let is_long = result.len() > SHARED_RESULT_BYTES.get();
            if is_long {
                LastReply::read(self.target, self.connection, false)
                    .replace(position, result, wall_ms, until_ms, writes);
            }
            self.shared_record(position, if is_long { &[] } else { result }, wall_ms, until_ms)
        } else {
            [&command.to_be_bytes()[..], &request.to_be_bytes(), result].concat()
        };
        let expires_ms = self.stored.and_then(|it| it.expires_ms).max(Some(until_ms));
        writes.push((self.key, Effect::Set(Entry::string(value.into(), expires_ms))));
    }

    fn shared_record(&self, position: WritePosition, result: &[u8], wall_ms: u64, until_ms: u64) -> Vec<u8> {
        let old = self.stored.as_ref().map_or(&[][..], |it| &it.bytes);
        let (own, until_ms) = (self.connection as u8, until_ms.max(self.own_entry().map_or(0, expiry_ms)));
        let mut record = Vec::with_capacity(old.len() + 3 * HEAD_BYTES + result.len());
        // The entries keep their order, so that the delta of the record is short.
        let others = |order| {
            entries(old).filter(move |entry| entry[0].cmp(&own) == order && expiry_ms(entry) > wall_ms)
        };
        others(Ordering::Less).for_each(|entry| record.extend_from_slice(entry));
        let start = record.len();
        record.extend_from_slice(&head(own, until_ms));
        put_u64(&mut record, position.0);
        put_u64(&mut record, position.1.into());
        record.extend_from_slice(result);
        record[start + 1] = (record.len() - start - HEAD_BYTES) as u8;
        others(Ordering::Greater).for_each(|entry| record.extend_from_slice(entry));
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::collections::BTreeMap;

    fn last(keys: &BTreeMap<Bytes, Entry>, connection: u128) -> LastReply<'_> {
        LastReply::read(Target { others: keys, ..Target::alone(None) }, connection, true)
    }

    fn store(keys: &mut BTreeMap<Bytes, Entry>, connection: u128, command: u64, result: &[u8], wall_ms: u64) {
        let mut writes = Vec::new();
        last(keys, connection).replace((command, 0), result, wall_ms, wall_ms + 1_500, &mut writes);
        for (key, effect) in writes {
            let Effect::Set(entry) = effect else { panic!("{effect:?}") };
            keys.insert(key, entry);
        }
    }

    #[test]
    fn a_shared_record_keeps_its_bytes_and_drops_expired_entries() {
        let keys = &mut BTreeMap::new();
        for (connection, wall_ms) in [(3, 0), (2, 1_000), (1, 2_000)] {
            store(keys, connection, 9, b"r", wall_ms);
        }
        let record = Bytes::from_static(&[1, 3, 4, 0, 0, 0, 0, 9, 0, b'r', 2, 3, 3, 0, 0, 0, 0, 9, 0, b'r']);
        assert!(keys.values().eq([&Entry::string(record, Some(3_500))]), "{keys:?}");
    }

    #[test]
    fn a_long_result_counts_only_for_its_own_write() {
        let (keys, long) = (&mut BTreeMap::new(), [7; SHARED_RESULT_BYTES.real + 1]);
        store(keys, 1, 1, &long, 0);
        store(keys, 2, 1, &long[1..], 0);
        assert_eq!([1, 2].map(|connection| last(keys, connection).result()), [&long[..], &long[1..]]);
        store(keys, 1, 2, &[], 0);
        assert_eq!((last(keys, 1).position(), last(keys, 1).result()), (Some((2, 0)), Bytes::new()));
    }
}
