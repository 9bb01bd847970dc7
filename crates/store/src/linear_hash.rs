//! A hash table that grows and shrinks a little at a time, so that no insertion moves more than a few hundred entries,
//! however many there are. It uses linear hashing over small tables, its parts. The caller computes the hashes. Their
//! low and highest bits place an entry in its part, others choose the part.

use clockwise_core::{Knob, knob};
use hashbrown::HashTable;

/// How many entries a part has on average. Each part has between half and twice as many. `MEAN` and twice `MEAN` are each just
/// below a size at which a hash table grows, so parts are between half and nine tenths full most of the time.
const MEAN: Knob = knob!(MEAN, 832, 4..=16);
/// With less than this part of [`MEAN`] in each part on average, parts are joined again.
const JOIN_PART: usize = 4;

/// A hash table with incremental resizing.
pub(crate) struct LinearHashTable<T> {
    /// At least one part. Parts from index `(mask + 1) / 2` on were split off, and hold the entries whose next hash bit is set.
    parts: Vec<HashTable<T>>,
    /// The number of parts, rounded up to a power of two, minus one.
    mask: usize,
    len: usize,
    /// With more entries than this, another part is needed.
    most: usize,
    /// The memory of the parts, in bytes.
    allocated: usize,
}

impl<T> Default for LinearHashTable<T> {
    /// An empty table. It has no memory except for a list with one part.
    fn default() -> LinearHashTable<T> {
        LinearHashTable { parts: vec![HashTable::new()], mask: 0, len: 0, most: MEAN.get(), allocated: 0 }
    }
}

impl<T> LinearHashTable<T> {
    /// How many entries there are.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The memory of the table, in bytes.
    pub(crate) fn allocation_bytes(&self) -> usize {
        // The list of a table with one part is counted by whatever contains the table.
        self.allocated + size_of::<HashTable<T>>() * (self.parts.capacity() - 1)
    }

    #[inline]
    fn part_of(&self, hash: u64) -> usize {
        let at = (hash >> 32) as usize & self.mask;
        if at < self.parts.len() { at } else { at & (self.mask >> 1) }
    }

    /// The entry with this hash that `same` accepts.
    #[inline]
    pub(crate) fn find(&self, hash: u64, same: impl FnMut(&T) -> bool) -> Option<&T> {
        self.parts[self.part_of(hash)].find(hash, same)
    }

    /// Like [`LinearHashTable::find`]. The caller must not change the hash of the entry.
    #[inline]
    pub(crate) fn find_mut(&mut self, hash: u64, same: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let part = self.part_of(hash);
        self.parts[part].find_mut(hash, same)
    }

    /// Inserts an entry that is not there yet. `hash_of` returns the hashes of entries that have to move.
    #[inline]
    pub(crate) fn insert_unique(&mut self, hash: u64, entry: T, hash_of: impl Fn(&T) -> u64) {
        let at = self.part_of(hash);
        let part = &mut self.parts[at];
        if part.len() < part.capacity() {
            part.insert_unique(hash, entry, &hash_of);
        } else {
            // The part grows, or at least removes its tombstones.
            self.allocated -= part.allocation_size();
            part.insert_unique(hash, entry, &hash_of);
            self.allocated += part.allocation_size();
        }
        self.len += 1;
        if self.len > self.most {
            self.cut(hash_of);
        }
    }

    /// Removes the entry with this hash that `same` accepts.
    pub(crate) fn remove(
        &mut self,
        hash: u64,
        same: impl FnMut(&T) -> bool,
        hash_of: impl Fn(&T) -> u64,
    ) -> Option<T> {
        let at = self.part_of(hash);
        let (entry, _) = self.parts[at].find_entry(hash, same).ok()?.remove();
        self.len -= 1;
        if self.len < (self.parts.len() - 1) * (MEAN.get() / JOIN_PART) || self.len == 0 {
            self.join(hash_of);
        }
        Some(entry)
    }

    /// The part whose entries were split to create part `at`, and which takes them back.
    fn origin_of(at: usize) -> usize {
        at & (((at + 1).next_power_of_two() - 1) >> 1)
    }

    fn count_parts(&mut self, parts: usize) {
        self.mask = parts.next_power_of_two() - 1;
        self.most = parts * MEAN.get();
    }

    /// Splits the next part in two.
    #[cold]
    fn cut(&mut self, hash_of: impl Fn(&T) -> u64) {
        let (origin, added) = (Self::origin_of(self.parts.len()), self.parts.len());
        self.count_parts(added + 1);
        self.parts.push(HashTable::new());
        let old = std::mem::take(&mut self.parts[origin]);
        self.allocated -= old.allocation_size();
        let half = old.len() / 2 + old.len() / 64;
        let (mut low, mut high) = (HashTable::with_capacity(half), HashTable::with_capacity(half));
        for entry in old {
            let hash = hash_of(&entry);
            let to = if self.part_of(hash) == added { &mut high } else { &mut low };
            to.insert_unique(hash, entry, &hash_of);
        }
        self.allocated += low.allocation_size() + high.allocation_size();
        (self.parts[origin], self.parts[added]) = (low, high);
    }

    /// Joins the last part with the one that it was split from.
    #[cold]
    fn join(&mut self, hash_of: impl Fn(&T) -> u64) {
        if self.len == 0 {
            *self = LinearHashTable::default();
            return;
        }
        let Some(last) = self.parts.pop() else { return };
        let parts = self.parts.len();
        self.count_parts(parts);
        if self.parts.capacity() > 4 * parts {
            self.parts.shrink_to(2 * parts);
        }
        let origin = &mut self.parts[Self::origin_of(parts)];
        self.allocated -= last.allocation_size() + origin.allocation_size();
        for entry in last {
            origin.insert_unique(hash_of(&entry), entry, &hash_of);
        }
        origin.shrink_to(MEAN.get(), &hash_of);
        self.allocated += origin.allocation_size();
    }
}

#[cfg(test)]
mod tests;
