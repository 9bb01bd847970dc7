//! Remembers the fate of recent plain writes at this replica, where the records do not show it (rule R40).
//!
//! A sloppy plain write that a replica finds beaten is written a second time. That must not happen if a read-modify-write or a delete was
//! computed from its value: it would take effect twice. A record keeps only the winner, so this table remembers the other writes.
//!
//! The table is in memory and drops its oldest entries. An entry is needed only while its write is in flight.

use super::{
    Context,
    recent::{self, Recent},
};
use crate::{
    base::ids::Dot,
    limits::{MAX_TIMEOUT_MS, OBSERVED_WRITES},
    records::version::{DotSet, Mark, Write},
    time::hlc::Hlc,
};
use alloc::boxed::Box;

/// What has become of a plain write. A higher fate replaces a lower one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fate {
    /// The write was the latest here: a repair brought it, or a delete removed it.
    Latest,
    /// This replica reported the write as beaten. No proposal over its value is accepted any more.
    Beaten,
    /// A proposal over its value was accepted here, and may be decided.
    Proposed,
    /// A read-modify-write of its value was decided.
    Decided,
}

/// The hash of a key with the time of a plain write, and the write's dot. A decided write carries the dot of the write before it. After further
/// decisions only the time is left, and writes of two servers may have the same time.
type Name = (u64, Option<Dot>);

#[derive(Debug)]
struct Observation {
    dot: Option<Dot>,
    fate: Fate,
    /// For a name without a dot: the context of the first write noted under the name. It includes the plain write's dot.
    seen: Option<Box<DotSet>>,
}

/// The fates of recent plain writes.
#[derive(Debug, Default)]
pub(super) struct Observed {
    fates: Recent<Observation>,
}

impl Observed {
    fn get(&self, (hash, dot): Name) -> Option<&Observation> {
        self.fates.find(hash, |it| it.dot == dot)
    }

    fn note(&mut self, (hash, dot): Name, fate: Fate, seen: Option<&DotSet>) {
        let seen = || if dot.is_none() { seen.cloned().map(Box::new) } else { None };
        if let Some(known) = self.fates.find_mut(hash, |it| it.dot == dot) {
            known.fate = fate.max(known.fate);
            known.seen = known.seen.take().or_else(seen);
            return;
        }
        if self.fates.newer_len() >= OBSERVED_WRITES.get() {
            self.fates.forget_older();
        }
        self.fates.push(hash, Observation { dot, fate, seen: seen() });
    }

    /// Whether read-modify-writes of another plain write with the same time were decided.
    fn has_rival(&self, hash: u64, write: &Write) -> bool {
        let is_rival =
            |it: &Observation| it.fate == Fate::Decided && it.dot.is_some_and(|dot| dot != write.dot);
        self.fates.find(hash, is_rival).is_some()
    }
}

impl Context<'_> {
    /// Notes the fate of the plain write behind a mark. `seen`: the dots that the write or record with the mark knows.
    #[inline]
    pub(crate) fn observe(&mut self, key: &[u8], mark: Mark, seen: &DotSet, fate: Fate) {
        if let Some(name) = self.recent_name(key, mark) {
            self.replica.observed.note(name, fate, Some(seen));
        }
    }

    /// Prefetches what [`Self::observe`] needs for the plain write below a proposal.
    #[inline]
    pub(super) fn prefetch_observed(&self, proposal: &Write) {
        if let Some((hash, _)) = self.recent_name(&proposal.key, proposal.cmark) {
            self.replica.observed.fates.prefetch(hash);
        }
    }

    /// The name of the plain write behind a mark, if that write may still be in flight.
    #[inline]
    fn recent_name(&self, key: &[u8], mark: Mark) -> Option<Name> {
        let mark = mark.filter(|(time, _)| time.wall_ms() + MAX_TIMEOUT_MS > self.now.wall_ms)?;
        // A namespace has no plain writes.
        (!crate::records::key::is_namespaced(key)).then(|| self.name_of(key, mark))
    }

    /// Notes that a plain write is beaten here.
    pub(crate) fn observe_beaten(&mut self, write: &Write) {
        let hash = self.hash_of(&write.key, write.time);
        for dot in [Some(write.dot), None] {
            self.replica.observed.note((hash, dot), Fate::Beaten, None);
        }
    }

    /// The fate of a plain write. A proposal of this server counts only while it is stored.
    pub(crate) fn fate_of(&self, write: &Write) -> Option<Fate> {
        let (hash, observed) = (self.hash_of(&write.key, write.time), &self.replica.observed);
        let may_descend = |seen: &DotSet| seen.contains(write.dot) && !observed.has_rival(hash, write);
        let by_dot = observed.get((hash, Some(write.dot)));
        let by_time = observed.get((hash, None)).filter(|it| it.seen.as_deref().is_none_or(may_descend));
        let is_proposed = self.replica.acceptor.open_proposal(&write.key).is_some_and(|proposal| {
            proposal.cmark.is_some_and(|(time, dot)| {
                dot == write.dot || dot.actor.decides() && time == write.time && may_descend(&proposal.ctx)
            })
        });
        let noted = by_dot.into_iter().chain(by_time).map(|it| it.fate).max();
        if is_proposed { noted.max(Some(Fate::Proposed)) } else { noted }
    }

    /// Whether a proposal was computed from a plain write whose coordinator may write it a second time.
    pub(super) fn builds_on_beaten(&self, proposal: &Write) -> bool {
        let entry =
            proposal.cmark.and_then(|mark| self.replica.observed.get(self.name_of(&proposal.key, mark)));
        entry.is_some_and(|entry| entry.fate == Fate::Beaten)
    }

    fn name_of(&self, key: &[u8], (time, dot): (Hlc, Dot)) -> Name {
        (self.hash_of(key, time), Some(dot).filter(|dot| !dot.actor.decides()))
    }

    fn hash_of(&self, key: &[u8], time: Hlc) -> u64 {
        recent::mix(recent::hash(&self.layout.spec().digest_key, key), time.0)
    }
}
