//! The Paxos acceptor: an owner's promises, and the batches that it has accepted.
//!
//! A batch that this owner has accepted is not in its records: nobody reads it, and no repair spreads it. It enters the records when a
//! majority has accepted it. Until then it is stored beside the hints of the slot, because like a hint it is a write that this server may
//! still spread.
//!
//! [`Acceptor`] is the state. Only this module reads or changes its fields.

pub(crate) mod batch;
pub(crate) mod decision;
mod leases;
mod promises;
mod proposals;
mod recovery;
mod votes;

pub(crate) use leases::Leases;
pub use leases::NamespaceReadStats;
pub(crate) use proposals::Replaced;

use crate::{
    protocol::message::Batch,
    records::{slot::Slot, version::Write},
    time::hlc::Hlc,
};
use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};
use batch::Unsettled;
use bytes::Bytes;
use promises::Promises;
use proposals::{Accepted, Proposals};

/// The acceptor's state in one shard.
#[derive(Debug, Default)]
pub(crate) struct Acceptor {
    promises: Promises,
    proposals: Proposals,
    batches: batch::BatchAcceptor,
    /// Slots whose stored proposals were not read since the start. `None`: it is not known yet which slots have some.
    unread: Option<BTreeSet<Slot>>,
    /// When `unread` was first set, in monotonic milliseconds.
    began_ms: u64,
    /// Slots in which accepted proposals may be lost. This server votes there again under the next layout.
    barred: BTreeSet<Slot>,
}

impl Acceptor {
    pub(super) fn new(clock_floor: Hlc) -> Acceptor {
        Acceptor { promises: Promises::above(clock_floor.0), ..Acceptor::default() }
    }

    /// The number of accepted batches.
    pub(crate) fn proposals(&self) -> usize {
        self.batches.len()
    }

    /// The accepted proposal for a key, unless its decision is in the record.
    pub(crate) fn open_proposal(&self, key: &[u8]) -> Option<&Write> {
        if self.proposals.len() == 0 {
            return None;
        }
        self.proposals.get(Slot::of(key), key).filter(|it| !it.is_learned).map(|it| &*it.write)
    }

    /// Whether this server has accepted a proposal for a key, and keeps it. Then the record must change only through `Context::keep`.
    #[inline]
    pub(crate) fn holds_proposal(&self, slot: Slot, key: &[u8]) -> bool {
        self.proposals.get(slot, key).is_some()
    }

    /// Whether a proposal for a key may be stored here.
    pub(crate) fn may_hold_proposal(&self, slot: Slot, key: &Bytes) -> bool {
        self.unread.as_ref().is_none_or(|unread| unread.contains(&slot)) || self.holds_proposal(slot, key)
    }

    /// Any record of a slot may have been dropped or damaged.
    pub(super) fn records_lost(&mut self, slot: Slot) {
        self.proposals.of_slot_mut(slot).iter_mut().for_each(|it| it.replaces = None);
        self.batches.loaded.count_change(slot);
        self.batches.loaded.retain(|other, _, _| other != slot);
    }

    /// Whether a key of the slot may have been decided under an earlier layout without being in this server's record. Until that is
    /// settled, no new owner can rely on this server's copy.
    pub(crate) fn may_lack_earlier_decision(&self, slot: Slot) -> bool {
        self.proposals.of_slot(slot).iter().any(|accepted| accepted.may_predate_layout)
    }

    /// When this server accepted the newest proposal of a slot whose decision may be missing from all records. Those are the proposals
    /// that may be from an earlier layout, and those that may have been answered early by the time `answered_ms` (rule R36).
    /// Both times are monotonic milliseconds.
    pub(crate) fn newest_uncommitted(&self, slot: Slot, answered_ms: Option<u64>) -> Option<u64> {
        // A later proposal that adopts an answered one has replaced it here.
        let may_be_answered = |it: &Accepted| {
            !it.is_learned && answered_ms.is_some_and(|by_ms| it.accepted_ms <= by_ms || it.adopts)
        };
        let proposals = self.proposals.of_slot(slot).iter();
        proposals.filter(|it| it.may_predate_layout || may_be_answered(it)).map(|it| it.accepted_ms).max()
    }

    pub(crate) fn has_proposals_in(&self, slot: Slot) -> bool {
        !self.proposals.of_slot(slot).is_empty()
    }

    /// Up to this log position, a crash can take writes of batches out of the records again.
    pub(crate) fn entered_lsn(&self) -> crate::base::ids::Lsn {
        self.batches.entered_lsn
    }

    /// Whether this proposal is the last one that has entered the records.
    pub(crate) fn has_just_entered(&self, batch: &Batch) -> bool {
        self.batches.last_entered == Some((batch.origin, batch.dot()))
    }

    /// Whether this server does not vote in a slot before the next layout, because stored proposals may be lost.
    pub(crate) fn is_barred(&self, slot: Slot) -> bool {
        self.barred.contains(&slot)
    }

    /// Whether a proposer has a large change for the slot (rule R58).
    #[inline]
    pub(crate) fn is_reserved(&self, slot: Slot) -> bool {
        self.batches.reservations.holder(slot).is_some()
    }

    /// Whether a new request may have to wait for a large change, whatever its slot.
    #[inline]
    pub(crate) fn expects_delays(&self, now_ms: u64) -> bool {
        now_ms < self.batches.delays_until_ms
    }

    /// All proposals that this server holds in a cell.
    pub(crate) fn proposals_of_cell(&self, cell: u16) -> Vec<Unsettled> {
        self.batches
            .held
            .all()
            .filter(|(slot, _)| slot.cell() == cell)
            .map(|(_, proposal)| proposal)
            .collect()
    }

    /// The decided batches that this server keeps as predecessors in a cell.
    pub(crate) fn predecessors_of_cell(&self, cell: u16) -> Vec<Arc<Batch>> {
        self.batches
            .held
            .predecessors()
            .filter(|(slot, _)| slot.cell() == cell)
            .map(|(_, it)| Arc::clone(it))
            .collect()
    }

    #[inline(always)]
    pub(super) fn holds_batches(&self) -> bool {
        !self.batches.held.is_empty()
    }

    /// The batch that holds a key, unless all its writes are in the records, and when it was accepted, in monotonic milliseconds.
    pub(super) fn unentered_batch(&self, slot: Slot, key: &[u8]) -> Option<(&Batch, u64)> {
        let accepted = self.proposals.get(slot, key)?;
        Some((self.batches.held.unentered(slot, accepted.origin)?, accepted.accepted_ms))
    }

    #[inline]
    pub(super) fn placeholders(&self) -> &batch::Placeholders {
        &self.batches.loaded.placeholders
    }

    /// The record of a key changes, so the copy that was loaded for a batch is outdated.
    #[inline(always)]
    pub(super) fn invalidate(&mut self, slot: Slot, key: &[u8]) {
        self.batches.loaded.invalidate(slot, key);
    }

    /// A batch is held with all its keys or not at all.
    pub(super) fn check_invariants(&self) {
        self.proposals.check_invariants();
        self.batches.held.check_invariants(&self.proposals);
    }
}
