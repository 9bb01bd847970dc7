//! The promises that an owner has given to proposers (rule R30).
//!
//! Promises are kept in memory only. Ballots are timestamps, and a new process's clock starts above every ballot that the previous process
//! can have promised. When the table is full, the older half is dropped, and its highest ballot counts as promised for all unlisted keys.
//! Proposals in flight have newer ballots.
//!
//! A key is known by its hash. Two keys with the same hash share the higher promise, which is safe for both.

use crate::base::ids::MemberNumber;
use hashbrown::HashTable;

#[derive(Clone, Copy, Debug)]
struct Promise {
    hash: u64,
    ballot: u64,
    to: MemberNumber,
}

/// The highest promised ballot of each key, in two generations. The order of the entries is never visible.
#[derive(Debug, Default)]
pub(crate) struct Promises {
    newer: HashTable<Promise>,
    older: HashTable<Promise>,
    /// The highest ballots of the newer and the older generation.
    highest: [u64; 2],
    /// An upper bound on the ballots that were promised for unlisted keys.
    floor: u64,
    /// The newer generation may have this many more keys. Without that room a large batch would push out its own promises.
    pub(crate) extra_keys: usize,
}

impl Promises {
    pub(super) fn above(floor: u64) -> Promises {
        Promises { floor, ..Promises::default() }
    }

    /// The highest number that may have been promised for a key, and to whom if that is known.
    #[inline]
    pub(crate) fn of(&self, hash: u64) -> (u64, Option<MemberNumber>) {
        let found = [&self.newer, &self.older].into_iter().find_map(|it| it.find(hash, |it| it.hash == hash));
        found.map_or((self.floor, None), |it| (it.ballot, Some(it.to)))
    }

    /// Gives a promise, or returns the number that rules it out. The table has at most `most` keys, but at least two.
    #[inline]
    pub(crate) fn give(&mut self, hash: u64, ballot: u64, to: MemberNumber, most: usize) -> Result<(), u64> {
        let (highest, holder) = self.of(hash);
        if ballot < highest || ballot == highest && holder != Some(to) {
            return Err(highest);
        }
        if self.newer.len() >= most / 2 + self.extra_keys {
            self.floor = self.floor.max(self.highest[1]);
            self.highest = [0, self.highest[0]];
            self.older = core::mem::replace(&mut self.newer, HashTable::with_capacity(most / 2));
        }
        self.highest[0] = self.highest[0].max(ballot);
        self.newer.entry(hash, |it| it.hash == hash, |it| it.hash).insert(Promise { hash, ballot, to });
        Ok(())
    }
}
