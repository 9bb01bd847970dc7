//! The promises that an owner has given to proposers (rule R30).
//!
//! Promises are kept in memory only. Ballots are timestamps, and a new process's clock starts above every ballot that the previous process
//! can have promised. When the table is full, the older half is dropped, and its highest ballot counts as promised for all unlisted keys.
//! Proposals in flight have newer ballots.
//!
//! A key is known by its hash. Two keys with the same hash share the higher promise, which is safe for both.

use crate::{base::ids::MemberNumber, local::replica::recent::Recent};

/// The highest promised ballot of each key, in two generations.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    /// The ballot, and to whom it was promised.
    keys: Recent<(u64, MemberNumber)>,
    /// The highest ballots of the newer and the older generation.
    highest: [u64; 2],
    /// An upper bound on the ballots that were promised for unlisted keys.
    floor: u64,
    /// The newer generation may have this many more keys. Without that room a large batch would push out its own promises.
    pub(crate) extra_keys: usize,
}

impl Promises {
    pub(crate) fn above(floor: u64) -> Promises {
        Promises { floor, ..Promises::default() }
    }

    /// The highest number that may have been promised for a key, and to whom if that is known.
    pub(crate) fn of(&self, hash: u64) -> (u64, Option<MemberNumber>) {
        self.keys.find(hash, |_| true).map_or((self.floor, None), |&(number, to)| (number, Some(to)))
    }

    /// Prefetches the promise of a key.
    #[inline]
    pub(crate) fn prefetch(&self, hash: u64) {
        self.keys.prefetch(hash);
    }

    /// Gives a promise, or returns the number that rules it out. The table has at most `most` keys, but at least two.
    #[inline]
    pub(crate) fn give(&mut self, hash: u64, number: u64, to: MemberNumber, most: usize) -> Result<(), u64> {
        let (highest, holder) = self.of(hash);
        if number < highest || number == highest && holder != Some(to) {
            return Err(highest);
        }
        if self.is_full(most) {
            self.forget_older();
        }
        self.highest[0] = self.highest[0].max(number);
        self.keys.set(hash, (number, to));
        Ok(())
    }

    /// Whether the next promise needs [`Self::forget_older`].
    pub(crate) fn is_full(&self, most: usize) -> bool {
        self.keys.newer_len() >= most / 2 + self.extra_keys
    }

    /// Drops the older generation, and raises the floor above its ballots.
    pub(crate) fn forget_older(&mut self) {
        self.floor = self.floor.max(self.highest[1]);
        self.highest = [0, self.highest[0]];
        self.keys.forget_older();
    }
}
