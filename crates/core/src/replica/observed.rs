//! What has become of recent plain writes at this replica, where the records do not show it (rule R40).
//!
//! A sloppy plain write that a replica finds beaten is written a second time. That must not happen if a change or a delete
//! was computed from its value: it would take effect twice. A record only has the winner, so this table remembers the rest.
//!
//! The table is in memory and drops its oldest entries. An entry is needed only while its write is in flight.

use super::Context;
use crate::{
    hlc::Hlc,
    ids::Dot,
    limits::{MAX_TIMEOUT_MS, OBSERVED_WRITES},
    version::{Mark, Write},
};
use alloc::collections::{BTreeMap, VecDeque};

/// What has become of a plain write. A higher fate replaces a lower one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Fate {
    /// It was the latest write here, by a repair or as what a delete has removed.
    Latest,
    /// Its coordinator was told that it is beaten. No proposal over its value is accepted any more.
    Beaten,
    /// A proposal over its value was accepted here, and may be decided.
    Proposed,
    /// A change of its value was decided.
    Decided,
}

/// A plain write of some key. A decided write names the write before it. After further decisions only the time is left.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Name {
    Dot(Dot),
    Time(Hlc),
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// By the hash of the key.
    fates: BTreeMap<(u64, Name), Fate>,
    order: VecDeque<(u64, Name)>,
}

impl Observed {
    fn note(&mut self, at: (u64, Name), fate: Fate) {
        let order = &mut self.order;
        let known = self.fates.entry(at).or_insert_with(|| {
            order.push_back(at);
            fate
        });
        *known = fate.max(*known);
        if self.order.len() > OBSERVED_WRITES
            && let Some(oldest) = self.order.pop_front()
        {
            self.fates.remove(&oldest);
        }
    }
}

impl Context<'_> {
    /// Notes the fate of the plain write behind a mark.
    pub(crate) fn observe(&mut self, key: &[u8], mark: Mark, fate: Fate) {
        if let Some((time, dot)) = mark.filter(|(time, _)| time.wall_ms() + MAX_TIMEOUT_MS > self.now.wall_ms)
        {
            let name = if dot.actor.decides() { Name::Time(time) } else { Name::Dot(dot) };
            let hash = self.hash_of(key);
            self.replica.observed.note((hash, name), fate);
        }
    }

    /// Notes that a plain write is beaten here.
    pub(crate) fn observe_beaten(&mut self, write: &Write) {
        let hash = self.hash_of(&write.key);
        for name in [Name::Dot(write.dot), Name::Time(write.time)] {
            self.replica.observed.note((hash, name), Fate::Beaten);
        }
    }

    /// The fate of a plain write. A proposal of this server counts while it is held.
    pub(crate) fn fate_of(&self, write: &Write) -> Option<Fate> {
        let hash = self.hash_of(&write.key);
        let fates = [Name::Dot(write.dot), Name::Time(write.time)]
            .map(|name| self.replica.observed.fates.get(&(hash, name)));
        let builds_on =
            |(time, dot): (Hlc, Dot)| dot == write.dot || dot.actor.decides() && time == write.time;
        let is_held = self.open_proposal(&write.key).is_some_and(|held| held.cmark.is_some_and(builds_on));
        fates.into_iter().flatten().copied().chain(is_held.then_some(Fate::Proposed)).max()
    }

    /// Whether a proposal was computed from a plain write whose coordinator may write it a second time.
    pub(super) fn builds_on_beaten(&self, proposal: &Write) -> bool {
        proposal.cmark.is_some_and(|(time, dot)| {
            let name = if dot.actor.decides() { Name::Time(time) } else { Name::Dot(dot) };
            self.replica.observed.fates.get(&(self.hash_of(&proposal.key), name)) == Some(&Fate::Beaten)
        })
    }

    fn hash_of(&self, key: &[u8]) -> u64 {
        self.layout.spec().digest_key.name(key) as u64
    }
}
