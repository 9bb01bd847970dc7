//! Lists that keep only their latest items.

use std::collections::VecDeque;

/// Appends an item, and drops the oldest one if there are more than `most`.
pub(crate) fn push<T>(items: &mut VecDeque<T>, item: T, most: usize) {
    if items.len() >= most {
        items.pop_front();
    }
    items.push_back(item);
}
