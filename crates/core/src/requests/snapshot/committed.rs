//! What the locks in the snapshots of one moment stand for (rule R130).

use super::reader::{NoMajority, SnapshotReader, SnapshotRelay};
use crate::{
    changes::change::Effect,
    changes::transaction::{AttemptId, AttemptState, Lock, TransactionRecord},
    records::version::Record,
};
use alloc::{collections::BTreeSet, vec::Vec};

/// The attempts that had committed at the moment of some snapshots, and may have locks in them.
#[derive(Default, Debug)]
pub struct Committed(BTreeSet<AttemptId>);

impl Committed {
    /// Reads the records in the snapshot of a cell. Returns false if an older release has left a `RENAME` unfinished there.
    pub fn add(&mut self, snapshot: &mut SnapshotReader<impl SnapshotRelay>) -> Result<bool, NoMajority> {
        for key in snapshot.transaction_keys()? {
            let record = snapshot.get(core::slice::from_ref(&key))?.pop().flatten();
            let Some(value) = record.and_then(|it| it.value(0)) else { continue };
            let Some(attempt) = AttemptId::of_record_key(&key) else { return Ok(false) };
            let has_committed =
                TransactionRecord::of(&value).is_some_and(|it| it.state == AttemptState::Committed);
            self.0.extend(has_committed.then_some(attempt));
        }
        Ok(true)
    }

    /// Adds the attempts of other cells.
    pub fn extend(&mut self, other: Committed) {
        self.0.extend(other.0);
    }

    /// Whether every lock stands for its old value.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A record as a recovery would leave it.
    pub fn unlocked(&self, record: Record) -> Record {
        match Lock::within(&record) {
            Some(lock) if self.0.contains(&lock.attempt) => lock.committed(&record),
            Some(lock) => lock.aborted(&record),
            None => record,
        }
    }

    /// The pages that a recovery would write, for the record of their header.
    pub fn pages(&self, header: &Record) -> Vec<(u64, Effect)> {
        Lock::within(header).filter(|lock| self.0.contains(&lock.attempt)).map_or_default(|lock| lock.pages)
    }
}
