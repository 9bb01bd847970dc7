//! A checkpoint: a folder of its own with everything that a shard had applied at one instant. It opens like any data
//! folder. The shard goes on while its checkpoint is made.
//!
//! All memtables are closed at that instant. As soon as a cell has flushed them, the checkpoint notes the cell's tables. Tables are linked,
//! not copied, so a checkpoint takes space only for tables that are replaced later.
//!
//! Each shard makes its part. [`crate::checkpoint::seal`] completes the folder when it has all parts.

use super::{Draft, Engine, cell::Cell};
use crate::{
    checkpoint::Part,
    engine::job::{CheckpointJob, Job, Noted, Work},
};
use clockwise_core::base::ids::Lsn;
use std::{io, sync::Arc};

/// A checkpoint that is being made.
pub(crate) struct Making {
    dir: String,
    /// The position up to which each cell must be flushed; `None` once its tables are noted.
    goals: Vec<Option<Lsn>>,
    noted: Vec<Noted>,
}

impl Making {
    /// Up to which position merges of a cell may apply durable drops of slots. Until the cell's tables are noted, that
    /// is not beyond the start of the checkpoint: the checkpoint must contain slots that were dropped later.
    pub(super) fn drops_until(making: Option<&Making>, at: usize, durable: Lsn) -> Lsn {
        let goal = making.and_then(|making| making.goals[at]);
        goal.map_or(durable, |goal| goal.min(durable))
    }
}

impl Engine {
    /// Starts a checkpoint of this instant. `dir` is a path on the data folder's disk that no checkpoint has used
    /// before. False if another checkpoint is being made or the engine has failed. [`Engine::take_checkpoint`] returns
    /// the result.
    pub fn checkpoint(&mut self, dir: &str) -> bool {
        if self.checkpoint.is_some() || self.failed {
            return false;
        }
        self.freeze_all();
        let goal = |cell: &Cell| cell.frozen.front().map_or(cell.flushed, |frozen| frozen.memtable.last());
        let goals = self.cells.iter().map(|cell| Some(goal(cell))).collect();
        self.checkpoint = Some(Making { dir: dir.to_owned(), goals, noted: Vec::new() });
        for at in 0..self.cells.len() {
            self.note_for_checkpoint(at);
        }
        self.work_due = true;
        true
    }

    /// Returns the checkpoint when it is finished, or the error that stopped it.
    pub fn take_checkpoint(&mut self) -> Option<io::Result<Part>> {
        self.checkpointed.take()
    }

    /// Records the tables of a cell for the checkpoint, if the cell is flushed exactly up to the checkpoint's goal.
    pub(super) fn note_for_checkpoint(&mut self, at: usize) {
        let Some(making) = &mut self.checkpoint else { return };
        let cell = &self.cells[at];
        // The memtables were closed when the checkpoint started, so every cell reaches exactly this position.
        if making.goals[at] != Some(cell.flushed) {
            return;
        }
        making.goals[at] = None;
        let manifest = Draft {
            flushed: cell.flushed,
            next_number: cell.next_number,
            tables: cell.tables.clone(),
            slots: Arc::clone(&cell.flushed_slots),
        };
        making.noted.push(Noted { cell: cell.number, manifest, _pin: self.replaced.pin(&cell.tables) });
    }

    /// Appends the job that makes the folder, once all cells are noted.
    pub(super) fn plan_checkpoint(&mut self, jobs: &mut Vec<Job>) {
        let ready =
            |making: &mut Making| making.goals.iter().all(Option::is_none) && !making.noted.is_empty();
        let Some(making) = self.checkpoint.as_mut().filter(|making| !making.dir.is_empty()) else { return };
        if ready(making) {
            let (dir, cells) = (std::mem::take(&mut making.dir), std::mem::take(&mut making.noted));
            jobs.push(Job::of(self.shard, Work::Checkpoint(CheckpointJob { dir, cells })));
        }
    }

    /// Aborts a checkpoint that waits for flushes, because flushes fail.
    pub(super) fn abort_checkpoint(&mut self) {
        let waits = |making: &Making| making.goals.iter().any(Option::is_some);
        if self.checkpoint.as_ref().is_some_and(waits) {
            self.checkpoint_done(Err(io::Error::other("the engine failed, or its disk takes nothing")));
            self.work_due = true;
        }
    }

    pub(super) fn checkpoint_done(&mut self, result: io::Result<Part>) {
        self.checkpoint = None;
        self.checkpointed = Some(result);
    }
}
