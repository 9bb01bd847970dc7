//! A plain value keeps its identity when Paxos decides it again (rule R68).
//!
//! A seal or a recovery writes the same value under a new dot. Such a *repeat* names its origin, the write that had set the value. A
//! context that covers the origin or one of its repeats covers all of them.
//!
//! Causal versions keep even their dots when only the expiry changes (rule R120). The decided write carries a [`Renewal`], and each
//! replica sets their expiry itself.

use super::{DotSet, Entry, Kind, Mark, Origin, Record, Renewal, Repeated, Retries, Token, Version, Write};
use crate::{base::ids::Dot, time::hlc::Hlc};
use alloc::sync::Arc;

/// A version that repeats the value of an earlier one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Repeat {
    pub(super) dot: Dot,
    pub(super) origin: Origin,
    /// The time by which the origin and all its repeats rank among plain writes.
    rank: Hlc,
}

impl Repeat {
    /// Whether the mark is that of the origin, or of a repeat up to this one. Decided writes form a chain, so each one in between is a repeat.
    pub(super) fn is_named_by(&self, mark: Mark) -> bool {
        mark.is_some_and(|(time, dot)| {
            let is_between = dot.actor.decides() && (self.origin.dot..=self.dot).contains(&dot);
            time == self.rank && (dot == self.origin.dot || is_between)
        })
    }
}

impl Write {
    /// The retry tokens for a copy of this decided write under a new dot, which name the origin. `None`: the copy needs no other tokens.
    pub(crate) fn retries_of_repeat(&self) -> Option<Arc<Retries>> {
        let repeated = Some(Repeated::of(&self.delta())).filter(|it| it.origin.is_some())?;
        let retries = self.retries.as_deref().cloned().unwrap_or_default();
        retries
            .repeated
            .is_none()
            .then(|| Arc::new(Retries { is_first_form: false, repeated: Some(repeated), ..retries }))
    }
}

impl Record {
    /// The origin of one of this record's versions: the version's own write, unless it is a repeat.
    pub fn origin(&self, version: &Version) -> Origin {
        let repeat = self.repeat().filter(|repeat| repeat.dot == version.dot);
        repeat.map_or(Origin { time: version.time, dot: version.dot }, |repeat| repeat.origin)
    }

    /// Whether an unconditional write has set the value of a version, perhaps in a batch. Only such a value ranks at the time of its origin:
    /// a read-modify-write ranks with the earlier write that it has read (rule R77).
    pub(crate) fn is_set_blindly(&self, version: &Version) -> bool {
        self.origin(version).time == version.rank().0
    }

    /// Whether a client with this context has seen the value of one of this record's versions.
    pub fn is_covered_by(&self, version: &Version, context: &Token) -> bool {
        context.seen.contains(version.dot) || self.repeats(version, context.mark)
    }

    /// Drops the retry tokens from a copy that is only joined and read. The origin and the renewal, which are stored with them, stay.
    pub fn drop_retry_tokens(&mut self) {
        if self.repeat().is_none() && self.renewal().is_none() {
            self.retries = None;
        } else if let Some((_, retries)) = &mut self.retries {
            let (repeated, renewal) = (retries.repeated, retries.renewal.clone());
            *retries = Arc::new(Retries { repeated, renewal, ..Retries::default() });
        }
    }

    /// Whether a version of this record repeats the value that the key had at this mark.
    pub(super) fn repeats(&self, version: &Version, mark: Mark) -> bool {
        self.repeat().is_some_and(|repeat| repeat.dot == version.dot && repeat.is_named_by(mark))
    }

    /// The plain version, if it is a repeat that names its origin.
    pub(super) fn repeat(&self) -> Option<Repeat> {
        let (dot, retries) = self.retries.as_ref()?;
        let origin = retries.repeated?.origin?;
        Some(Repeat { dot: *dot, origin, rank: self.version(*dot)?.rank().0 })
    }

    /// Whether the mark is a repeat whose version is gone. That does not always follow from the dots and the mark: a plain write with the
    /// origin's time, or a trimmed context, can hide a replaced mark. So replicas compare it too.
    #[inline]
    pub(super) fn has_dropped_repeat(&self) -> bool {
        self.retries.as_ref().is_some_and(|(by, retries)| {
            retries.repeated.is_some_and(|it| it.origin.is_some())
                && self.replaced_mark().is_some_and(|(_, dot)| dot == *by)
        })
    }

    /// The mark, if it has no version: it is a delete, or a causal write has replaced its value.
    pub(super) fn replaced_mark(&self) -> Mark {
        self.mark.filter(|(_, dot)| self.version(*dot).is_none())
    }

    /// Ends a join of two records with these [replaced marks](Record::replaced_mark): drops the repeat of a value that was replaced.
    pub(super) fn drop_replaced_repeat(&mut self, replaced: [Mark; 2]) {
        if let Some(repeat) = self.repeat().filter(|it| replaced.into_iter().any(|mark| it.is_named_by(mark)))
        {
            self.versions.retain(|version| version.dot != repeat.dot);
        }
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

    fn renewal(&self) -> Option<&Renewal> {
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
