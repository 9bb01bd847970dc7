//! The recent batches that this owner knows to be decided. A proposer asks for them to resolve an unknown outcome (rule R53).

use crate::{
    base::ids::Dot,
    limits::REMEMBERED_BATCHES,
    protocol::message::{BatchFate, BatchId},
    records::slot::Slot,
    time::hlc::Hlc,
};
use alloc::collections::BTreeMap;

/// What is known of a decided batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Decision {
    /// The highest dot under which it was released.
    pub(crate) released: Option<Dot>,
    /// The time of its writes, if they have reached this owner.
    pub(crate) time: Option<Hlc>,
}

/// Decided batches by their origin. The oldest are forgotten first.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    batches: BTreeMap<(BatchId, Slot), Decision>,
    /// Batches with an origin up to this number may be forgotten.
    floor: u64,
}

impl Commits {
    /// An earlier process may have known batches with an origin up to this number.
    pub(super) fn raise_floor(&mut self, number: u64) {
        self.floor = self.floor.max(number);
    }

    /// A batch is decided.
    pub(crate) fn note(&mut self, slot: Slot, origin: BatchId, learned: Decision) {
        let known = self.batches.entry((origin, slot)).or_default();
        *known =
            Decision { released: known.released.max(learned.released), time: known.time.max(learned.time) };
        if self.batches.len() > REMEMBERED_BATCHES.get()
            && let Some(((oldest, _), _)) = self.batches.pop_first()
        {
            self.raise_floor(oldest.dot.counter);
        }
    }

    pub(crate) fn of(&self, slot: Slot, origin: BatchId) -> Decision {
        self.batches.get(&(origin, slot)).copied().unwrap_or_default()
    }

    pub(crate) fn fate(&self, slot: Slot, origin: BatchId) -> BatchFate {
        match self.batches.contains_key(&(origin, slot)) {
            true => BatchFate::Committed,
            false if origin.dot.counter > self.floor => BatchFate::NotCommitted,
            false => BatchFate::Forgotten,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::{Actor, Epoch, MemberNumber};

    #[test]
    fn a_forgotten_batch_never_counts_as_not_committed() {
        let origin = |counter| BatchId {
            dot: Dot { actor: Actor::decider(Epoch(1)), counter },
            proposer: MemberNumber(1),
        };
        let mut commits = Commits::default();
        (1..=REMEMBERED_BATCHES.real as u64 + 1)
            .for_each(|at| commits.note(Slot::FIRST, origin(2 * at), Decision::default()));
        let fates = [2, 3, 4].map(|counter| commits.fate(Slot::FIRST, origin(counter)));
        assert_eq!(fates, [BatchFate::Forgotten, BatchFate::NotCommitted, BatchFate::Committed]);
    }
}
