//! The order in which keys are listed: by slot, and within a slot by a hash of the key.
//!
//! Clients read a cursor as a number below 2^53, and it must stay valid while keys come and go. So a point cannot contain
//! the name of a key, nor count the keys before it. All servers of a cluster compute the same hash.

use crate::records::{slot::Slot, tree::point_hash, version::DigestKey};

pub use crate::records::tree::POINT_HASH_BITS;

/// A place in the order of the keys. Every key with this slot and hash is at or after the point.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Point {
    /// The slot.
    pub slot: Slot,
    /// The first bits of the key's hash.
    pub hash: u32,
}

impl Point {
    /// The beginning of a slot.
    pub fn first(slot: Slot) -> Point {
        Point { slot, hash: 0 }
    }

    /// The point of a key.
    pub fn of(digest_key: &DigestKey, key: &[u8]) -> Point {
        Point { slot: Slot::of(key), hash: point_hash(digest_key, key) }
    }
}
