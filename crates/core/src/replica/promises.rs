//! The promises that an owner has given to proposers (rule R30).
//!
//! Promises are kept in memory only. Ballots are timestamps, and a new process's clock starts above every ballot that the previous process
//! can have promised. When the table is full, the older half is dropped, and its highest ballot counts as promised for all unlisted keys.
//! Proposals in flight have newer ballots.

use crate::ids::MemberNumber;
use alloc::collections::BTreeMap;
use bytes::Bytes;

/// The highest number that was promised for each key, and to whom.
#[derive(Debug, Default)]
struct Generation {
    keys: BTreeMap<Bytes, (u64, MemberNumber)>,
    highest: u64,
}

/// The highest promised ballot of each key, in two generations.
#[derive(Debug, Default)]
pub(super) struct Promises {
    newer: Generation,
    older: Generation,
    /// An upper bound on the ballots that were promised for unlisted keys.
    floor: u64,
}

impl Promises {
    pub(super) fn above(floor: u64) -> Promises {
        Promises { floor, ..Promises::default() }
    }

    /// The highest number that may have been promised for a key, and to whom if that is known.
    pub(super) fn of(&self, key: &[u8]) -> (u64, Option<MemberNumber>) {
        let listed = self.newer.keys.get(key).or_else(|| self.older.keys.get(key));
        listed.map_or((self.floor, None), |&(number, to)| (number, Some(to)))
    }

    /// Gives a promise, or returns the number that rules it out. The table has at most `most` keys, but at least two.
    pub(super) fn give(&mut self, key: &[u8], number: u64, to: MemberNumber, most: usize) -> Result<(), u64> {
        let (highest, holder) = self.of(key);
        if number < highest || number == highest && holder != Some(to) {
            return Err(highest);
        }
        if self.is_full(most) {
            self.forget_older();
        }
        self.newer.highest = self.newer.highest.max(number);
        // A copy, because the key may be part of a large buffer.
        self.newer.keys.insert(Bytes::copy_from_slice(key), (number, to));
        Ok(())
    }

    /// Whether the next promise needs [`Self::forget_older`].
    pub(super) fn is_full(&self, most: usize) -> bool {
        self.newer.keys.len() >= most / 2
    }

    /// Drops the older generation, and raises the floor above its ballots.
    pub(super) fn forget_older(&mut self) {
        self.floor = self.floor.max(self.older.highest);
        self.older = core::mem::take(&mut self.newer);
    }
}
