//! What clients ask for, and what a single server would answer.

use crate::set::Set;

/// The number of keys.
pub const KEYS: usize = 4;
/// The first key, and the root of a large collection.
pub const X: usize = 0;
/// The second key, and the page of that collection.
pub const Y: usize = 1;
/// The third key.
pub const Z: usize = 2;
/// The fourth key, so that two batches can have no key in common.
pub const W: usize = 3;

/// The value of each key. A change appends its own digit, so a value tells its history.
pub type Values = [u32; KEYS];
pub(crate) const MISSING: u32 = 0;
pub(crate) const ROOT: u32 = 7;
const PLAIN_VALUE: u32 = 9;

/// A request with its keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Operation {
    /// Changes one key.
    Change(usize),
    /// Writes a key if it is missing.
    Create(usize),
    /// Deletes a key by a decided write.
    Take(usize),
    /// Changes two keys.
    Both(usize, usize),
    /// Only reads the first key, and writes the second.
    Derive(usize, usize),
    /// Deletes the first key, and writes the second from it.
    Move(usize, usize),
    /// Reads two keys, without promises (R50).
    Read(usize, usize),
    /// A strict `GET`.
    Get(usize),
    /// A last-write-wins `SET`. A scope may have one plain write for each key.
    PlainSet(usize),
    /// A last-write-wins `DEL`.
    PlainDelete(usize),
    /// Makes a missing [`X`] a root with the page [`Y`].
    Split,
    /// Deletes the page if [`X`] is no root (R55).
    Sweep,
    /// Some owner settles a proposal (R53). It has no client.
    Settle,
}

impl Operation {
    pub(crate) fn keys(self) -> Set {
        match self {
            Self::Change(key)
            | Self::Create(key)
            | Self::Take(key)
            | Self::Get(key)
            | Self::PlainSet(key)
            | Self::PlainDelete(key) => Set::of(key),
            Self::Both(a, b) | Self::Derive(a, b) | Self::Move(a, b) | Self::Read(a, b) => Set::of(a).with(b),
            Self::Split | Self::Sweep => Set::of(X).with(Y),
            Self::Settle => Set::default(),
        }
    }

    pub(crate) fn is_plain(self) -> bool {
        matches!(self, Self::PlainSet(_) | Self::PlainDelete(_))
    }

    pub(crate) fn has_ballot(self) -> bool {
        !self.is_plain() && !matches!(self, Self::Get(_) | Self::Read(..))
    }

    /// Runs the operation. Returns the answer, which is what it has read, and the written keys.
    pub(crate) fn apply(self, client: usize, values: &mut Values) -> (Values, Set) {
        let (old, mut answer) = (*values, Values::default());
        if !self.is_plain() && self != Self::Sweep {
            self.keys().iter().for_each(|key| answer[key] = old[key]);
        }
        let digit = client as u32 + 1;
        let changed = |key: usize| old[key] * 10 + digit;
        let writes: &[(usize, u32)] = match self {
            Self::Change(key) => &[(key, changed(key))],
            Self::Create(key) if old[key] == MISSING => &[(key, digit)],
            Self::Both(a, b) => &[(a, changed(a)), (b, changed(b))],
            Self::Derive(from, to) => &[(to, changed(from))],
            Self::Move(from, to) => &[(from, MISSING), (to, changed(from))],
            Self::PlainSet(key) => &[(key, PLAIN_VALUE)],
            Self::Take(key) | Self::PlainDelete(key) => &[(key, MISSING)],
            Self::Split if old[X] == MISSING => &[(X, ROOT), (Y, digit)],
            Self::Sweep if old[X] != ROOT && old[Y] != MISSING => &[(Y, MISSING)],
            _ => &[],
        };
        writes.iter().for_each(|&(key, value)| values[key] = value);
        (answer, writes.iter().map(|&(key, _)| key).collect())
    }
}
