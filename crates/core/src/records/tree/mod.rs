//! The digest tree of a slot, with which owners find out where their copies differ. It is a Merkle tree that consists
//! of sums, so that every write can update it cheaply.
//!
//! A record adds one **item**: its digest ([`DigestKey::digest`](crate::records::version::DigestKey::digest)), which depends on
//! slot, key, `seen` and mark, with the last 32 bits replaced by a 1. A **sum** adds up items modulo 2^128, so its last
//! 32 bits count its records. A change of a record adds `new − old`, whatever else is in the slot. With XOR, two equal
//! items would cancel out.
//!
//! The tree of a slot is a short list of sums. A record with a version that does not expire is in the sum of a *leaf*,
//! chosen by the hash of the key. All others are in the sum of a *bucket*, chosen by the time from which the record may
//! be collected. The sums of the two halves of a split leaf add up to the sum of the whole, so trees of different
//! depths can be compared.
//!
//! A list is sorted by name, has no sum with value 0, and all its leaves have the same depth. Buckets that end at or
//! below the GC watermark do not count in a comparison. So two replicas with the same records compare equal even if
//! only one of them has collected old ones.
//!
//! | file | contents |
//! |---|---|
//! | `name` | names of sums, and which sum a record belongs to |
//! | `sums` | the list of a slot: changes, totals, comparison |
//! | `ranges` | the finer sums of a large slot |
//! | `spans` | intervals of key hashes |
//! | `proof`, `read_proof` | how a sum shows that two owners have the same record |
//!
//! The tree does not detect damaged bytes: block checksums and the scrub do. See "The digest tree" in
//! `docs/internals/anti-entropy.md`.

mod name;
mod proof;
mod ranges;
mod read_proof;
mod spans;
mod sums;

#[cfg(test)]
mod tests;

pub use name::{Item, collectable_from, die, kept_until, key_hash};
pub(crate) use name::{is_collectable, stored_collectable_from};
pub(crate) use proof::SumProof;
pub use ranges::RangeSums;
pub use read_proof::{Fingerprint, ReadProof};
pub use spans::{HashSpan, POINT_HASH_BITS, point_hash};
pub use sums::{
    Deltas, Sum, Sums, add, are_names, bucket_ends, delta, depth, depth_for, differing, gone, holds,
    is_sound, lasting, lasting_change, only_leaves, total,
};
pub(crate) use sums::{buckets, buckets_written_after, total_of};
