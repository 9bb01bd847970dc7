//! Names of sums, which are leaves of the tree or buckets of time, and which sum a record belongs to.
//!
//! Leaves are numbered as in a binary heap: those at depth 4 are 16 to 31, and `name / 2` is a leaf's parent. The names of buckets start at
//! [`FIRST_BUCKET`] and hold the width and number of the bucket.

use crate::{
    base::sip::Sip,
    limits::{TREE_DEPTH, TREE_DEPTH_LEAST},
    records::slot::Slot,
    records::version::{DigestKey, Record, RecordHeader},
    time::hlc::Hlc,
};
use bytes::Bytes;

/// Lower names are leaves.
pub(super) const FIRST_BUCKET: u64 = 1 << 20;
/// Bits of a bucket's name that hold the logarithm of its width.
const WIDTH_BITS: u32 = 6;
/// Logarithm of the width of the narrowest bucket: 16 seconds.
const LEAST_WIDTH_LOG2: u32 = 4;

/// The hash of a key that chooses its leaf. It does not depend on the record.
pub fn key_hash(digest_key: &DigestKey, key: &[u8]) -> u64 {
    let mut sip = Sip::new(&digest_key.0);
    sip.bytes(key);
    sip.finish()
}

/// The position of a key's leaf among all leaves at this depth.
fn leaf_place(key_hash: u64, depth: u8) -> usize {
    crate::slow_assert!((TREE_DEPTH_LEAST..=TREE_DEPTH).contains(&depth), "the depth is within its bounds");
    (key_hash >> (64 - u32::from(depth))) as usize
}

/// The leaf of a key at this depth.
pub(super) fn leaf(hash: u64, depth: u8) -> u64 {
    1 << depth | leaf_place(hash, depth) as u64
}

/// The depth of a leaf; `None` for a bucket.
pub(super) fn depth_of(name: u64) -> Option<u8> {
    (1..FIRST_BUCKET).contains(&name).then(|| name.ilog2() as u8)
}

/// The end of a bucket. Once the GC watermark has reached it, the records may be collected and no longer count. `None`
/// for a leaf.
pub(super) fn end(name: u64) -> Option<Hlc> {
    let (width_log2, number) = parts(name.checked_sub(FIRST_BUCKET)?);
    let end_s = number.saturating_add(1).checked_shl(width_log2).filter(|end| end >> width_log2 > number);
    Some(Hlc::from_wall_ms(end_s.unwrap_or(u64::MAX).saturating_mul(1_000)))
}

/// The earliest time at which a record of a bucket was deleted or expires. `None` for a leaf.
pub(super) fn start(name: u64) -> Option<Hlc> {
    let (width_log2, number) = parts(name.checked_sub(FIRST_BUCKET)?);
    let start_s = number.checked_shl(width_log2).filter(|start| start >> width_log2 == number);
    Some(Hlc::from_wall_ms(start_s.unwrap_or(u64::MAX).saturating_mul(1_000)))
}

fn parts(bucket: u64) -> (u32, u64) {
    ((bucket & ((1 << WIDTH_BITS) - 1)) as u32, bucket >> WIDTH_BITS)
}

/// The bucket of a record that is dead from `die_ms` on, and whose latest time is `hi_ms`. The further apart the two times are, the wider
/// the bucket, so that a slot has few buckets.
fn bucket(die_ms: u64, hi_ms: u64) -> u64 {
    let width_s = die_ms.saturating_sub(hi_ms) / 1_000 / 16;
    let width_log2 = width_s.checked_ilog2().unwrap_or(0).max(LEAST_WIDTH_LOG2);
    FIRST_BUCKET + (((die_ms / 1_000) >> width_log2) << WIDTH_BITS | u64::from(width_log2))
}

/// Whether the records of a bucket were written after `after_ms`. Those of a bucket near the time `hint` count as written then.
pub(super) fn is_written_after(name: u64, after_ms: u64, hint: Hlc) -> bool {
    let Some((start_ms, end_ms)) =
        start(name).zip(end(name)).map(|(from, to)| (from.wall_ms(), to.wall_ms()))
    else {
        return false;
    };
    let width_ms = 1_000 << LEAST_WIDTH_LOG2;
    // A record that dies 32 widths after its write is in a wider bucket.
    let has_late_writes = start_ms > after_ms + 32 * width_ms;
    let is_near_hint = hint.wall_ms() > after_ms && start_ms.abs_diff(hint.wall_ms()) <= 2 * width_ms;
    end_ms - start_ms == width_ms && (has_late_writes || is_near_hint && end_ms > after_ms)
}

/// The time from which a record has no live version, in wall-clock milliseconds. `None` if it has a version that does not expire. While a
/// client may retry a read-modify-write, the record counts as alive.
pub fn die(record: &Record) -> Option<u64> {
    let keep_until_ms = record.retries.as_ref().map_or(0, |(_, retries)| retries.keep_until_ms());
    let latest = record.hi.wall_ms().max(keep_until_ms);
    record.versions.iter().try_fold(latest, |die, version| Some(die.max(version.expires_ms?)))
}

/// The GC watermark from which a record may be collected, which is the end of its bucket. `None` if it has a version
/// that does not expire.
pub fn collectable_from(record: &Record) -> Option<Hlc> {
    end(bucket(die(record)?, record.hi.wall_ms()))
}

/// [`collectable_from`] for a stored record. Most need no decoding.
pub(crate) fn stored_collectable_from(stored: &[u8]) -> Option<Hlc> {
    let hi_ms = Record::time_of(stored)?.wall_ms();
    match Record::glance(stored).filter(|view| view.value.is_some()) {
        Some(view) => end(bucket(view.expires_ms?.max(hi_ms), hi_ms)),
        None => collectable_from(&Record::decode(Bytes::copy_from_slice(stored)).ok()?),
    }
}

/// Whether an owner with this GC watermark may have collected the record.
pub(crate) fn is_collectable(record: &Record, watermark: Hlc) -> bool {
    collectable_from(record).is_some_and(|from| from <= watermark)
}

/// The lowest GC watermark at which a record written at or after this time can be collected.
pub fn kept_until(written_ms: u64) -> Hlc {
    end(bucket(written_ms, written_ms)).expect("it is a bucket")
}

/// How many bits of items and sums count records. The other bits are from the digest.
const COUNT_BITS: u32 = 32;

/// How many records are in a sum.
pub(super) fn records(sum: u128) -> u64 {
    (sum & ((1 << COUNT_BITS) - 1)) as u64
}

/// What a record adds to the tree of its slot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Item {
    /// The upper 96 bits of the record's digest, then a 1, so that a sum counts its items. 0 if there is no record.
    pub digest: u128,
    /// The name of its bucket; 0 if it belongs to a leaf.
    bucket: u64,
}

impl Item {
    /// The item of a key's record.
    pub fn new(digest_key: &DigestKey, slot: Slot, key: &[u8], record: &Record) -> Item {
        Item::with_digest(digest_key.digest(slot, key, record), record)
    }

    /// The item of a record whose digest is known.
    #[inline]
    pub(crate) fn with_digest(digest: u128, record: &Record) -> Item {
        if record.is_empty() { Item::default() } else { Item::of(digest, die(record), record.hi) }
    }

    /// The item of a record, from its header.
    pub(crate) fn of_header(digest_key: &DigestKey, slot: Slot, key: &[u8], header: &RecordHeader) -> Item {
        let RecordHeader { seen, mark, hi, has_version, expires_ms, .. } = header;
        if seen.is_empty() {
            return Item::default();
        }
        Item::of_parts(digest_key.digest_of(slot, key, seen, *mark, None), *has_version, *expires_ms, *hi)
    }

    /// The item of a record with this digest and at most one version, without retry tokens.
    #[inline]
    pub(crate) fn of_parts(digest: u128, has_version: bool, expires_ms: Option<u64>, hi: Hlc) -> Item {
        let die_ms = match (has_version, expires_ms) {
            (true, None) => None,
            (_, expires_ms) => Some(hi.wall_ms().max(expires_ms.unwrap_or(0))),
        };
        Item::of(digest, die_ms, hi)
    }

    /// What the change of a record without expiry adds to its leaf.
    pub(crate) fn of_leaf(digest: u128) -> Item {
        Item { digest, bucket: 0 }
    }

    /// The item with this digest in the bucket with this name, or with 0 in a leaf. `None`: no bucket has the name.
    #[inline]
    pub(crate) fn in_bucket(digest: u128, bucket: u64) -> Option<Item> {
        (bucket == 0 || end(bucket).is_some()).then_some(Item { digest, bucket })
    }

    pub(crate) fn bucket(&self) -> u64 {
        self.bucket
    }

    fn of(digest: u128, die_ms: Option<u64>, hi: Hlc) -> Item {
        let bucket = die_ms.map_or(0, |die_ms| bucket(die_ms, hi.wall_ms()));
        Item { digest: digest >> COUNT_BITS << COUNT_BITS | 1, bucket }
    }

    /// The name of the sum that it belongs to, in a tree of this depth.
    pub(super) fn name(&self, hash: u64, depth: u8) -> u64 {
        if self.bucket == 0 { leaf(hash, depth) } else { self.bucket }
    }

    /// The end of its bucket; `None` if it belongs to a leaf.
    pub fn ends(&self) -> Option<Hlc> {
        end(self.bucket)
    }
}
