//! What a decided write carries if it only repeats the value. The modules `origin` and `revision` have the rules.

use super::Mark;
use crate::{base::ids::Dot, time::hlc::Hlc};

/// The write that has set the value of a version. Origins are ordered as `GET` orders siblings.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Origin {
    /// The time of the write.
    pub time: Hlc,
    /// The dot of the write.
    pub dot: Dot,
}

/// A key's position in its history of writes. Every write that changes what `GET` returns raises one of the two fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Revision {
    /// As in [`super::Record`].
    pub hi: Hlc,
    /// As in [`super::Record`].
    pub mark: Mark,
}

impl Revision {
    /// Whether this revision includes a write that `other` lacks.
    pub fn is_after(&self, other: &Revision) -> bool {
        self.hi > other.hi || self.mark > other.mark
    }
}

/// What a decided write carries if it does not change the value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Repeated {
    /// The revision of the record from which the write was computed.
    pub revision: Revision,
    /// A digest of the dots of that record, without those of decided writes. It reveals later causal writes, which do not change the mark.
    pub undecided: u64,
    /// The write that has set the plain value. `None`: there is no such value.
    pub origin: Option<Origin>,
}
