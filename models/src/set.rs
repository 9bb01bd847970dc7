//! Small sets of keys, owners or operations.

/// A set of indices below 8.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Set(u8);

impl Set {
    /// All smallest majorities of `owners` owners.
    pub fn majorities(owners: usize) -> impl Iterator<Item = Set> {
        (0..1 << owners).map(Set).filter(move |set| set.len() == owners / 2 + 1)
    }

    pub fn of(index: usize) -> Set {
        Set(1 << index)
    }

    pub fn with(self, index: usize) -> Set {
        Set(self.0 | 1 << index)
    }

    pub fn insert(&mut self, index: usize) {
        *self = self.with(index);
    }

    pub fn remove(&mut self, index: usize) {
        self.0 &= !(1 << index);
    }

    pub fn contains(self, index: usize) -> bool {
        self.overlaps(Set::of(index))
    }

    pub fn overlaps(self, other: Set) -> bool {
        self.0 & other.0 != 0
    }

    pub fn union(self, other: Set) -> Set {
        Set(self.0 | other.0)
    }

    pub fn intersection(self, other: Set) -> Set {
        Set(self.0 & other.0)
    }

    pub fn without(self, other: Set) -> Set {
        Set(self.0 & !other.0)
    }

    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The lowest member of a set that is not empty.
    pub fn first(self) -> usize {
        self.0.trailing_zeros() as usize
    }

    pub fn iter(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            let first = (!self.is_empty()).then(|| self.first())?;
            self.remove(first);
            Some(first)
        })
    }
}

impl FromIterator<usize> for Set {
    fn from_iter<I: IntoIterator<Item = usize>>(indices: I) -> Set {
        indices.into_iter().fold(Set(0), Set::with)
    }
}
