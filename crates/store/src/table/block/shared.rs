//! Finds the prefixes that the keys of a block share. The slot in front of a stored key does not belong to them. Slots
//! are hashes, so the prefixes that an application uses (`user:`, `session:`) appear in every slot, and each kind of
//! key gets its own shared prefix.

use super::{MOST_SHARED, SHARED_BYTES};

/// The shortest prefix that is worth storing, in bytes.
const LEAST_BYTES: usize = 3;

/// The groups of keys with the same prefix.
#[derive(Default)]
pub(super) struct Sharing {
    /// The first group has the keys that share nothing.
    groups: Vec<Group>,
}

struct Group {
    /// Where its first key begins among all keys.
    at: usize,
    /// How many bytes all of its keys share.
    shared: usize,
    keys: usize,
}

impl Sharing {
    /// Chooses the group of the next key. `keys` has all earlier keys, and the caller then appends this one.
    pub(super) fn place(&mut self, keys: &[u8], key: &[u8]) -> u8 {
        if self.groups.is_empty() {
            self.groups.push(Group { at: 0, shared: 0, keys: 0 });
        }
        let mut best = (0, 0);
        for (number, group) in self.groups.iter().enumerate().skip(1) {
            let shared = common(&keys[group.at..group.at + group.shared], key);
            // A new key must not reduce what the group saves.
            let fine = shared >= LEAST_BYTES && group.keys * shared >= (group.keys - 1) * group.shared;
            if fine && shared > best.1 {
                best = (number, shared);
                if shared == group.shared && group.keys > 1 {
                    break;
                }
            }
        }
        if best.0 == 0 && self.groups.len() <= MOST_SHARED && key.len() >= LEAST_BYTES {
            self.groups.push(Group { at: keys.len(), shared: key.len().min(SHARED_BYTES), keys: 1 });
            return (self.groups.len() - 1) as u8;
        }
        let group = &mut self.groups[best.0];
        group.shared = best.1;
        group.keys += 1;
        best.0 as u8
    }

    fn is_kept(group: &Group) -> bool {
        group.keys > 1 && group.shared > 0
    }

    /// How many bytes sharing saves.
    pub(super) fn saved_bytes(&self) -> usize {
        let kept = self.groups.iter().filter(|group| Sharing::is_kept(group));
        kept.map(|group| ((group.keys - 1) * group.shared).saturating_sub(2)).sum()
    }

    /// For each group, the number of its prefix in the block and the length of the prefix; 0 and 0 if the group has
    /// none.
    pub(super) fn numbers(&self) -> [(u8, usize); MOST_SHARED + 1] {
        let mut numbers = [(0, 0); MOST_SHARED + 1];
        let mut next = 0;
        for (place, group) in numbers.iter_mut().zip(&self.groups) {
            if Sharing::is_kept(group) {
                next += 1;
                *place = (next, group.shared);
            }
        }
        numbers
    }

    /// How many shared prefixes there are.
    pub(super) fn count(&self) -> u8 {
        self.groups.iter().filter(|group| Sharing::is_kept(group)).count() as u8
    }

    /// Appends where each shared prefix ends, and then the prefixes.
    pub(super) fn write(&self, keys: &[u8], out: &mut Vec<u8>) {
        let kept = || self.groups.iter().filter(|group| Sharing::is_kept(group));
        let mut end = 0;
        for group in kept() {
            end += group.shared;
            out.extend_from_slice(&(end as u16).to_le_bytes());
        }
        kept().for_each(|group| out.extend_from_slice(&keys[group.at..group.at + group.shared]));
    }
}

/// The length of the common prefix, in bytes.
pub(super) fn common(left: &[u8], right: &[u8]) -> usize {
    let mut same = 0;
    for (left, right) in left.as_chunks::<8>().0.iter().zip(right.as_chunks::<8>().0) {
        match u64::from_le_bytes(*left) ^ u64::from_le_bytes(*right) {
            0 => same += 8,
            different => return same + different.trailing_zeros() as usize / 8,
        }
    }
    same + left[same..].iter().zip(&right[same..]).take_while(|(left, right)| left == right).count()
}

const _: () = assert!(MOST_SHARED * SHARED_BYTES <= u16::MAX as usize && MOST_SHARED < 0x80);
