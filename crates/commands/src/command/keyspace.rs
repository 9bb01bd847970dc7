//! The parsed forms of the commands about all keys.
//!
//! A cursor of `SCAN` encodes a point in the order of the keys as one number, so that any server can resume the scan.
//!
//! Some clients keep cursors as floating-point numbers, which are exact up to 2^53. The bits, from the highest:
//!
//! | bits | |
//! |--:|---|
//! | 14 | the position of the slot, ordered by cell, because the slots of a cell are in one shard |
//! | 29 | the hash of the point |
//! | 10 | a short digest of the slots that the scan began with; see [`Cursor::part`] |
//!
//! Cursor 0 starts a scan. In a reply, it ends the scan.

use super::key_query::KeyQuery;
use crate::{args::loose_u64, collection::ValueType};
use alloc::boxed::Box;
use bytes::Bytes;
use clockwise_core::{
    limits::{CELLS, SLOTS},
    records::point::{POINT_HASH_BITS, Point},
    records::slot::Slot,
};

/// A command about all keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeyspaceCommand {
    /// `FLUSHDB`.
    Delete,
    /// `FLUSHALL`.
    DeleteAll,
    /// `DBSIZE`.
    CountKeys,
    /// `SCAN`.
    Scan(Scan),
    /// `CW.LIST`.
    List {
        /// Where to begin.
        from: Cursor,
        /// Only keys that match this glob.
        pattern: Option<Bytes>,
        /// About how many keys to examine.
        count: u64,
        /// `DIGESTS`.
        with_digests: bool,
    },
    /// `CW.SNAPSHOT`.
    Snapshot(Box<clockwise_core::requests::snapshot::SnapshotQuery>),
    /// `KEYS pattern`.
    Keys {
        /// A glob.
        pattern: Bytes,
    },
    /// `RANDOMKEY`.
    RandomKey,
    /// `CW.KEYS HOT`, `LARGEST`, `SIBLINGS` and `SEARCH`.
    Report(Box<KeyQuery>),
    /// `CW.KEYS LOCAL question`.
    LocalReport {
        /// JSON that another server has written.
        question: Bytes,
    },
}

impl KeyspaceCommand {
    /// Whether a script or a transaction in a namespace can run the command.
    pub(crate) fn runs_on_listing(&self) -> bool {
        use KeyspaceCommand::{CountKeys, Delete, DeleteAll, Keys, RandomKey, Scan};
        matches!(self, CountKeys | Delete | DeleteAll | Keys { .. } | RandomKey | Scan(_))
    }
}

/// The arguments of `SCAN`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scan {
    /// Where to begin. `None`: past the last key, or `TYPE` names a type that does not exist here.
    pub from: Option<Cursor>,
    /// Only keys that match this glob.
    pub pattern: Option<Bytes>,
    /// About how many keys to examine.
    pub count: u64,
    /// Only keys of this type.
    pub value_type: Option<ValueType>,
}

const PART_BITS: u32 = 10;
const CELL_SLOTS: u16 = SLOTS / CELLS;

const _: () = assert!(SLOTS.ilog2() + POINT_HASH_BITS + PART_BITS == 53);

/// A decoded cursor of `SCAN`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cursor {
    /// Where the scan resumes.
    pub point: Point,
    /// On a cluster port, a digest of the slots for which the routing map named the server when the scan began.
    pub part: u16,
}

impl Cursor {
    /// The beginning of the first slot, which every scan starts with.
    pub const START: Cursor = Cursor { point: Point { slot: Slot::FIRST, hash: 0 }, part: 0 };

    /// Truncates a digest to fit into [`Cursor::part`].
    pub fn part_of(digest: u64) -> u16 {
        (digest >> (u64::BITS - PART_BITS)) as u16
    }

    /// Parses a cursor. `None`: not a number. `Some(None)`: no server can have issued this number, so the scan is over.
    pub(crate) fn parse(text: &[u8]) -> Option<Option<Cursor>> {
        let number = loose_u64(text)?;
        let hash = (number >> PART_BITS) as u32 & ((1 << POINT_HASH_BITS) - 1);
        let place = number >> (PART_BITS + POINT_HASH_BITS);
        let slot = u16::try_from(place).ok().filter(|place| *place < SLOTS);
        let slot = slot.and_then(|place| Slot::new(place % CELL_SLOTS * CELLS + place / CELL_SLOTS));
        let part = (number & ((1 << PART_BITS) - 1)) as u16;
        Some(slot.map(|slot| Cursor { point: Point { slot, hash }, part }))
    }

    /// The number that clients get.
    pub fn number(self) -> u64 {
        let Point { slot, hash } = self.point;
        let place = u64::from(slot.cell()) * u64::from(CELL_SLOTS) + u64::from(slot.number() / CELLS);
        place << (POINT_HASH_BITS + PART_BITS) | u64::from(hash) << PART_BITS | u64::from(self.part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    #[test]
    fn cursors_round_trip_and_increase() {
        let mut last = None;
        for slot in (0..CELLS).flat_map(Slot::of_cell) {
            for hash in [0, 1, (1 << POINT_HASH_BITS) - 1] {
                let cursor = Cursor { point: Point { slot, hash }, part: 1_023 };
                let number = cursor.number();
                assert_eq!(Cursor::parse(number.to_string().as_bytes()), Some(Some(cursor)));
                assert!(number < 1 << 53 && last < Some(number));
                last = Some(number);
            }
        }
        assert_eq!(Cursor::parse(b"0"), Some(Some(Cursor::START)));
        for beginning in ["00", "+0", "-0", ""] {
            assert_eq!(Cursor::parse(beginning.as_bytes()), Some(Some(Cursor::START)), "{beginning}");
        }
        for wrong in ["x", "1x", " 1", "-", "+"] {
            assert_eq!(Cursor::parse(wrong.as_bytes()), None, "{wrong}");
        }
        assert_eq!(Cursor::START.number(), 0);
        for beyond in ["9007199254740992", "18446744073709551615", "-1"] {
            assert_eq!(Cursor::parse(beyond.as_bytes()), Some(None), "{beyond}");
        }
        assert_eq!(Cursor::parse(b"18446744073709551616"), None);
    }
}
