//! What this owner has promised and accepted. The rules by which it does so are in `consensus::acceptor`.
//!
//! An accepted batch is not in the records: nobody reads it, and no repair spreads it. It enters the records when a majority has accepted
//! it. Until then it is stored beside the hints of the slot, and reads, plain writes, lists, GC and rebuilds must allow for it.
//!
//! | file | owns |
//! |---|---|
//! | `promises`, `leases` | the promised ballots; the slots that are granted to one proposer |
//! | `held`, `stored` | the accepted batches, in memory and in storage |
//! | `table`, `open` | their keys, and what these mean for reads and writes |
//! | `recovery`, `released` | the stored batches after a restart; the proposals that releases up to 0.6 have stored |
//! | `decision`, `commits` | a decided write that replaces its record; the recent decisions |
//! | `loaded`, `placeholders` | the records of a batch that come from the disk; substitutes for the values that it does not read |
//! | `pending` | the requests that wait for those records, and the attached batches that were judged |
//! | `reservations`, `settlers` | the slots with a large change; the servers that are settling a batch |

pub(crate) mod commits;
pub(crate) mod decision;
pub(crate) mod held;
mod leases;
pub(crate) mod loaded;
mod open;
pub(crate) mod pending;
pub(crate) mod placeholders;
mod promises;
mod recovery;
pub(crate) mod released;
pub(crate) mod reservations;
pub(crate) mod settlers;
mod stored;
pub(crate) mod table;

pub(crate) use leases::Leases;
pub use leases::NamespaceReadStats;

use crate::{
    base::ids::{Dot, Lsn},
    protocol::message::{Batch, BatchId},
    records::slot::Slot,
    records::version::Write,
    time::hlc::Hlc,
};
use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};
use bytes::Bytes;
use held::Unsettled;
use pending::JudgedBatches;
use placeholders::Placeholders;
use promises::Promises;
use reservations::Reservations;
use settlers::Settlers;
use table::{Accepted, Proposals};

/// The acceptor's state in one shard.
#[derive(Debug, Default)]
pub(crate) struct Acceptor {
    pub(crate) promises: Promises,
    pub(crate) proposals: Proposals,
    pub(crate) held: held::HeldBatches,
    pub(crate) loaded: loaded::LoadedRecords,
    pub(crate) reservations: Reservations,
    /// Until then a large change may hold up this shard or that of a peer, in monotonic milliseconds.
    pub(crate) delays_until_ms: u64,
    pub(crate) parts: stored::ReadParts,
    /// Up to this log position, a crash can take writes of batches out of the records again.
    pub(crate) entered_lsn: Lsn,
    /// The last proposal whose writes have all entered the records.
    pub(crate) last_entered: Option<(BatchId, Dot)>,
    pub(crate) judged: JudgedBatches,
    pub(crate) commits: commits::Commits,
    pub(crate) inbox: pending::Inbox,
    pub(crate) settlers: Settlers,
    /// Since the last tick, a batch of this server has found the table of proposals full.
    pub(crate) has_lacked_room: bool,
    /// Slots whose stored proposals were not read since the start. `None`: it is not known yet which slots have some.
    unread: Option<BTreeSet<Slot>>,
    /// When `unread` was first set, in monotonic milliseconds.
    began_ms: u64,
    /// Slots in which accepted proposals may be lost. This server votes there again under the next layout.
    barred: BTreeSet<Slot>,
}

impl Acceptor {
    pub(crate) fn new(clock_floor: Hlc) -> Acceptor {
        Acceptor { promises: Promises::above(clock_floor.0), ..Acceptor::default() }
    }

    /// The number of accepted batches.
    pub(crate) fn proposals(&self) -> usize {
        self.held.batches.len()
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
    pub(crate) fn records_lost(&mut self, slot: Slot) {
        self.proposals.of_slot_mut(slot).iter_mut().for_each(|it| it.replaces = None);
        self.loaded.count_change(slot);
        self.loaded.retain(|other, _, _| other != slot);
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

    pub(super) fn has_proposals_in(&self, slot: Slot) -> bool {
        !self.proposals.of_slot(slot).is_empty()
    }

    /// Whether this proposal is the last one that has entered the records.
    pub(crate) fn has_just_entered(&self, batch: &Batch) -> bool {
        self.last_entered == Some((batch.origin, batch.dot()))
    }

    /// Whether this server does not vote in a slot before the next layout, because stored proposals may be lost.
    pub(crate) fn is_barred(&self, slot: Slot) -> bool {
        self.barred.contains(&slot)
    }

    /// Whether a proposer has a large change for the slot (rule R58).
    #[inline]
    pub(crate) fn is_reserved(&self, slot: Slot) -> bool {
        self.reservations.holder(slot).is_some()
    }

    /// Whether a new request may have to wait for a large change, whatever its slot.
    #[inline]
    pub(crate) fn expects_delays(&self, now_ms: u64) -> bool {
        now_ms < self.delays_until_ms
    }

    /// All proposals that this server holds in a cell.
    pub(crate) fn proposals_of_cell(&self, cell: u16) -> Vec<Unsettled> {
        self.held.all().filter(|(slot, _)| slot.cell() == cell).map(|(_, proposal)| proposal).collect()
    }

    /// The decided batches that this server keeps as predecessors in a cell.
    pub(crate) fn predecessors_of_cell(&self, cell: u16) -> Vec<Arc<Batch>> {
        self.held
            .predecessors()
            .filter(|(slot, _)| slot.cell() == cell)
            .map(|(_, it)| Arc::clone(it))
            .collect()
    }

    #[inline]
    pub(crate) fn placeholders(&self) -> &Placeholders {
        &self.loaded.placeholders
    }

    /// The record of a key changes, so the copy that was loaded for a batch is outdated.
    #[inline(always)]
    pub(crate) fn invalidate(&mut self, slot: Slot, key: &[u8]) {
        self.loaded.invalidate(slot, key);
    }

    /// A batch is held with all its keys or not at all.
    pub(crate) fn check_invariants(&self) {
        self.proposals.check_invariants();
        self.held.check_invariants(&self.proposals);
    }
}
