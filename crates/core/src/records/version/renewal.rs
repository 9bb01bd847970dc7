//! A change of expiry leaves causal versions in place (rule R120).
//!
//! One write has one value, and a new dot would escape the contexts that clients have read. So the decided write carries a *renewal*
//! beside its retry tokens, and each replica sets the expiry of the versions itself. Later decided writes carry the renewal on.

use super::{DotSet, Entry, Kind, Record, Version};

/// The expiry of the causal versions that a key had when its expiry was last changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Renewal {
    /// Includes the dots of every earlier renewal, so the order of joins makes no difference.
    pub dots: DotSet,
    /// In wall-clock milliseconds; `None`: never.
    pub expires_ms: Option<u64>,
}

impl Record {
    /// The value that commands see: that of [`Record::plain`], with the expiry of the whole key.
    pub fn value(&self, wall_ms: u64) -> Option<Entry> {
        let mut entry = self.plain(wall_ms)?.entry()?;
        if self.versions.len() > 1 {
            entry.has_siblings = self.live(wall_ms).count() > 1;
            entry.expires_ms = self.live(wall_ms).try_fold(0, |last, it| Some(it.expires_ms?.max(last)));
        }
        Some(entry)
    }

    /// The versions that have not expired.
    pub(crate) fn live(&self, wall_ms: u64) -> impl Iterator<Item = &Version> {
        self.versions.iter().filter(move |version| !version.expired(wall_ms))
    }

    /// Whether `new` differs from the value at most in its expiry, and a causal version has to stay.
    pub(crate) fn is_renewed_by(&self, new: &Entry, wall_ms: u64) -> bool {
        self.live(wall_ms).any(|version| version.kind == Kind::Causal)
            && self.value(wall_ms).is_some_and(|old| Entry { expires_ms: new.expires_ms, ..old } == *new)
    }

    /// A renewal of this record, and the context of its write. The context removes the expired versions, which must not return.
    pub fn renew(&self, expires_ms: Option<u64>, wall_ms: u64) -> (Renewal, DotSet) {
        let mut dots = self.seen.clone();
        if let Some(earlier) = self.renewal() {
            dots.union(&earlier.dots);
        }
        let kept = self.live(wall_ms).filter(|version| version.kind == Kind::Causal);
        (Renewal { dots, expires_ms }, kept.fold(self.seen.clone(), |ctx, it| ctx.without(it.dot)))
    }

    pub(super) fn renewal(&self) -> Option<&Renewal> {
        self.retries.as_ref()?.1.renewal.as_ref()
    }

    /// Ends a join. The versions and their renewal may arrive in any order.
    #[inline]
    pub(super) fn apply_renewal(&mut self) {
        let Some(renewal) = self.retries.as_ref().and_then(|(_, it)| it.renewal.as_ref()) else { return };
        for version in &mut self.versions {
            if version.kind == Kind::Causal && renewal.dots.contains(version.dot) {
                version.expires_ms = renewal.expires_ms;
            }
        }
    }
}
