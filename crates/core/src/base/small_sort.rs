//! A stable sort for lists that are usually short, such as the owners of a slot.
//!
//! The compiler generates several kilobytes of code for each call of `sort_by_key`. Here a call adds only an insertion sort, and
//! long lists share one sort of positions. That takes O(n log n) too, but a few times as long.

use alloc::vec::Vec;
use core::cmp::Ordering;

/// The longest list for an insertion sort.
const SHORT: u8 = 20;

/// Sorts with little code for each caller.
pub trait SmallSort<T> {
    /// Gives the same order as `sort_by_key`.
    fn small_sort_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> SmallSort<T> for [T] {
    #[inline]
    fn small_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        if self.len() > usize::from(SHORT) {
            let swaps = sorting_swaps(self.len(), &mut |a, b| key(&self[a]).cmp(&key(&self[b])));
            for (at, other) in swaps.into_iter().enumerate() {
                self.swap(at, other);
            }
            return;
        }
        for mut at in 1..self.len() {
            while at > 0 && key(&self[at]) < key(&self[at - 1]) {
                self.swap(at, at - 1);
                at -= 1;
            }
        }
    }
}

/// For each position in turn, the position with which it must be swapped.
fn sorting_swaps(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut sources: Vec<usize> = (0..length).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    for at in 0..length {
        // An earlier swap has moved the item away from its first position.
        while sources[at] < at {
            sources[at] = sources[sources[at]];
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorts_stably_at_every_length() {
        let mut rng = fastrand::Rng::with_seed(1);
        for length in 0..200 {
            let mut items: Vec<(u8, usize)> = (0..length).map(|at| (rng.u8(..9), at)).collect();
            let mut expected = items.clone();
            expected.sort_unstable();
            items.small_sort_by_key(|(key, _)| *key);
            assert_eq!(items, expected);
        }
    }
}
