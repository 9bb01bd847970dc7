//! Hinted hand-off: the writes that a stand-in keeps for owners that are down, and their delivery.
//!
//! | file | owns |
//! |---|---|
//! | `key_hints` | the hints for one key, each with the owners that it is for |
//! | `ledger` | how many hints are held for each owner, and admission of more |
//! | `keep` | all updates of stored hints |
//! | `expired` | freeing the values of hints that have expired |
//! | `moving` | new targets for hints when the layout changes |
//! | `promise` | the time below which this server creates and accepts no hints |
//! | `replay` | deliveries to owners that are back, within the credit that they grant |
//! | `behind` | slots in which an owner has missed a write that no stand-in holds for it |
//! | `receive` | how an owner accepts delivered hints |
//!
//! What always holds: a hint is the unchanged write, until its value expires. It is dropped for an owner when the owner has it on disk or has
//! settled it (rule R6), or when a later hint includes it. The same batch raises the slot metadata above all hints that
//! are dropped, so that this server never uses their counters again.
//!
//! This module does not choose stand-ins and counts no acknowledgements: the coordinator does.

mod behind;
mod expired;
mod keep;
mod key_hints;
mod ledger;
mod moving;
mod promise;
mod receive;
mod replay;

pub use crate::local::config::HintBudget;
pub(crate) use keep::StoredHints;
pub(crate) use key_hints::KeyHints;
pub use ledger::{HintStats, HintsFor};

use crate::{
    base::ids::{Lsn, MemberNumber},
    protocol::task::Targets,
    records::{slot::Slot, storage::JobId},
    time::hlc::Hlc,
};
use alloc::collections::BTreeMap;
use behind::Behind;
use expired::ExpiringHints;
use ledger::Ledger;
use moving::Retargeting;
use receive::Receiving;
use replay::Replays;

/// The hints that a shard keeps, delivers and receives.
#[derive(Debug, Default)]
pub(crate) struct Hints {
    ledger: Ledger,
    behind: Behind,
    expiring: ExpiringHints,
    replays: Replays,
    receiving: Receiving,
    /// Pages that are being read, with their purpose.
    pages: BTreeMap<JobId, replay::PagePurpose>,
    /// The floors that this server has promised as a stand-in since it started.
    promised: BTreeMap<Slot, Hlc>,
    retargeting: Retargeting,
    /// The log position at which the last delivered hint was removed.
    handed_over: Lsn,
}

impl Hints {
    /// Counters of hints.
    pub(crate) fn stats(&self) -> HintStats {
        HintStats { behind: self.behind.len() as u64, ..self.ledger.stats() }
    }

    /// The hints for each owner.
    pub(crate) fn held_for(&self) -> impl Iterator<Item = HintsFor> + '_ {
        self.ledger.held_for()
    }

    /// Slots in which an owner has missed a write that no stand-in holds for it.
    pub(crate) fn slots_behind(&self) -> impl Iterator<Item = (MemberNumber, Slot)> + '_ {
        self.behind.iter()
    }

    /// The totals on which the budget relies are the sums of their parts, and GC sees every slot with hints.
    pub(crate) fn check_invariants(&self) {
        self.ledger.check_invariants();
    }
}
