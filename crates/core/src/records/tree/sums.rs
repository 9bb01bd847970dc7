//! The list of sums of a slot: changes, totals, comparison.

use super::name::{FIRST_BUCKET, Item, depth_of, end, is_written_after, records, start};
use crate::{
    limits::{TREE_DEPTH, TREE_DEPTH_LEAST, TREE_SPLIT_KEYS},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeMap, vec::Vec};
use smallvec::SmallVec;

/// A sum of items, or a change of one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Sum {
    /// The name of its leaf or bucket.
    pub name: u64,
    /// Modulo 2^128.
    pub value: u128,
}

/// How one changed record changes the sums of its slot: at most two of them.
pub type Deltas = SmallVec<Sum, 2>;

/// The sums of a slot.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sums(Vec<Sum>);

impl Sums {
    /// Takes a list that [`is_sound`].
    pub fn new(sums: Vec<Sum>) -> Sums {
        crate::slow_assert!(is_sound(&sums), "the list is sorted and has no zeros");
        Sums(sums)
    }

    /// Changes a sum.
    pub fn add(&mut self, delta: Sum) {
        add(&mut self.0, delta);
    }

    /// The list.
    pub fn list(&self) -> &[Sum] {
        &self.0
    }
}

/// Changes a sum in a list.
#[inline]
pub fn add(sums: &mut Vec<Sum>, delta: Sum) {
    match sums.binary_search_by_key(&delta.name, |sum| sum.name) {
        Ok(at) => {
            let value = sums[at].value.wrapping_add(delta.value);
            if value == 0 {
                sums.remove(at);
            } else {
                sums[at].value = value;
            }
        }
        Err(at) if delta.value != 0 => sums.insert(at, delta),
        Err(_) => {}
    }
}

/// Whether a list of sums is valid: valid names and no value 0.
pub fn is_sound(sums: &[Sum]) -> bool {
    let names: SmallVec<u64, 32> = sums.iter().map(|sum| sum.name).collect();
    are_names(&names) && sums.iter().all(|sum| sum.value != 0)
}

/// Whether a list of names is valid: in ascending order, and with all leaves at the same, allowed depth.
pub fn are_names(names: &[u64]) -> bool {
    let mut depths = names.iter().map_while(|&name| depth_of(name));
    let one = depths.next();
    names.is_sorted_by(|left, right| left < right)
        && names.first() != Some(&0)
        && one.is_none_or(|depth| (TREE_DEPTH_LEAST..=TREE_DEPTH).contains(&depth))
        && depths.all(|depth| Some(depth) == one)
}

/// The depth of a tree.
pub fn depth(sums: &[Sum]) -> u8 {
    sums.first().and_then(|first| depth_of(first.name)).unwrap_or(TREE_DEPTH_LEAST)
}

/// Whether a list has no buckets, which means that no record is deleted or will expire.
pub fn only_leaves(sums: &[Sum]) -> bool {
    sums.last().is_none_or(|last| last.name < FIRST_BUCKET)
}

/// The depth that a tree should have for this many keys, given its current `depth`. The thresholds for splitting and merging are far apart,
/// so that the depth rarely changes.
pub fn depth_for(keys: u64, depth: u8) -> u8 {
    let mut depth = depth.clamp(TREE_DEPTH_LEAST, TREE_DEPTH);
    let parts = |depth: u8| depth - TREE_DEPTH_LEAST;
    while depth < TREE_DEPTH && keys > TREE_SPLIT_KEYS.get() << parts(depth) {
        depth += 1;
    }
    while depth > TREE_DEPTH_LEAST && keys < (TREE_SPLIT_KEYS.get() / 4) << parts(depth) {
        depth -= 1;
    }
    depth
}

/// How a changed record changes the sums of its slot, in a tree of this depth.
pub fn delta(old: Item, new: Item, hash: u64, depth: u8) -> Deltas {
    let mut deltas = Deltas::new();
    if old.digest == new.digest {
        return deltas;
    }
    let (from, to) = (old.name(hash, depth), new.name(hash, depth));
    if from == to {
        deltas.push(Sum { name: from, value: new.digest.wrapping_sub(old.digest) });
        return deltas;
    }
    for (name, value) in [(from, old.digest.wrapping_neg()), (to, new.digest)] {
        if value != 0 {
            deltas.push(Sum { name, value });
        }
    }
    deltas
}

/// The sums that count at the GC watermark `watermark`.
fn counting(sums: &[Sum], watermark: Hlc) -> impl Iterator<Item = &Sum> {
    sums.iter().filter(move |sum| end(sum.name).is_none_or(|end| end > watermark))
}

/// The root of a slot: the total of all sums that count at the GC watermark `watermark`. The roots of several slots can be
/// added up.
pub fn total(sums: &[Sum], watermark: Hlc) -> u128 {
    counting(sums, watermark).fold(0, |total, sum| total.wrapping_add(sum.value))
}

/// The value of a bucket or leaf. In a deeper tree it is the total of the leaves below that leaf.
pub(super) fn value_of(sums: &[Sum], name: u64) -> u128 {
    let deeper = depth_of(name).map_or(0, |of_name| depth(sums).saturating_sub(of_name));
    let first = sums.partition_point(|sum| sum.name >> deeper < name);
    let below = sums[first..].iter().take_while(|sum| sum.name >> deeper == name);
    below.fold(0, |total, sum| total.wrapping_add(sum.value))
}

/// The total of the sums with these names. `None`: the tree is too shallow to tell.
pub(crate) fn total_of(sums: &[Sum], names: &[u64]) -> Option<u128> {
    let of_names = names.first().and_then(|first| depth_of(*first));
    if depth_of_any(sums).is_some_and(|own| Some(own) < of_names) {
        return None;
    }
    Some(names.iter().fold(0, |total, name| value_of(sums, *name).wrapping_add(total)))
}

/// The names of the sums that differ at the GC watermark `watermark`, at the lower of the two depths. Empty if the copies
/// are equal.
pub fn differing(own: &[Sum], theirs: &[Sum], watermark: Hlc) -> Vec<u64> {
    let depths = [own, theirs].into_iter().filter_map(depth_of_any);
    let depth = depths.min().unwrap_or(TREE_DEPTH_LEAST);
    let mut differences = BTreeMap::<u64, u128>::new();
    let negated = counting(theirs, watermark).map(|sum| Sum { value: sum.value.wrapping_neg(), ..*sum });
    for Sum { name, value } in counting(own, watermark).copied().chain(negated) {
        let deeper = depth_of(name).map_or(0, |own| own.saturating_sub(depth));
        let difference = differences.entry(name >> deeper).or_default();
        *difference = difference.wrapping_add(value);
    }
    differences.into_iter().filter(|(_, difference)| *difference != 0).map(|(name, _)| name).collect()
}

fn depth_of_any(sums: &[Sum]) -> Option<u8> {
    sums.first().and_then(|first| depth_of(first.name))
}

/// The ends of all buckets of a slot, in no particular order.
pub fn bucket_ends(sums: &[Sum]) -> impl Iterator<Item = Hlc> + '_ {
    sums.iter().rev().map_while(|sum| end(sum.name))
}

/// The end of each bucket of a slot, with its number of records.
pub(crate) fn buckets(sums: &[Sum]) -> impl Iterator<Item = (Hlc, u64)> + '_ {
    sums.iter().rev().map_while(|sum| Some((end(sum.name)?, records(sum.value))))
}

/// Those of the [`buckets`] whose records were written after `after_ms`. `hint`: a time at which writes are likely.
pub(crate) fn buckets_written_after(
    sums: &[Sum],
    after_ms: u64,
    hint: Hlc,
) -> impl Iterator<Item = (Hlc, u64)> + '_ {
    let named = sums.iter().rev().zip(buckets(sums));
    named.filter(move |(sum, _)| is_written_after(sum.name, after_ms, hint)).map(|(_, bucket)| bucket)
}

/// About how many records are deleted or have expired: all records in buckets that have started. Some of them may expire only at the end of
/// their bucket.
pub fn gone(sums: &[Sum], now: Hlc) -> u64 {
    let buckets = sums.iter().rev().map_while(|sum| Some((start(sum.name)?, sum.value)));
    buckets.filter(|(start, _)| *start <= now).map(|(_, value)| records(value)).sum()
}

/// How many records have a version that does not expire: those in leaves.
pub fn lasting(sums: &[Sum]) -> u64 {
    sums.iter().take_while(|sum| sum.name < FIRST_BUCKET).map(|sum| records(sum.value)).sum()
}

/// How [`lasting`] changes by these deltas.
pub fn lasting_change(deltas: &[Sum]) -> i64 {
    let leaves = deltas.iter().filter(|delta| delta.name < FIRST_BUCKET);
    // The count of a delta is in two's complement.
    leaves.map(|delta| i64::from(records(delta.value) as u32 as i32)).sum()
}

/// Whether an item is in one of these sums, with the names that [`differing`] returns. `hash` is the hash of its key.
pub fn holds(names: &[u64], item: Item, hash: u64) -> bool {
    let depth = names.first().and_then(|&first| depth_of(first)).unwrap_or(TREE_DEPTH_LEAST);
    names.binary_search(&item.name(hash, depth)).is_ok()
}

const _: () = assert!(FIRST_BUCKET > 1 << (TREE_DEPTH + 1), "no leaf has a bucket's name");
