//! A checkpoint: a folder of its own with everything that a shard had applied at one instant. It opens like any data
//! folder. The shard goes on while its checkpoint is made.
//!
//! All memtables are closed at that instant. As soon as a cell has flushed them, the checkpoint notes the cell's tables. Tables are linked,
//! not copied, so a checkpoint takes space only for tables that are replaced later.
//!
//! Each shard makes its part. [`crate::checkpoint::seal`] completes the folder when it has all parts.

use super::{Draft, Engine, cell::Cell, replaced::ReplacedTables};
use crate::{
    checkpoint::Part,
    engine::job::{CheckpointJob, Noted, Work},
};
use clockwise_core::base::ids::Lsn;
use std::{io, mem::take, sync::Arc};

/// A checkpoint that is being made.
struct Making {
    dir: String,
    /// The position up to which each cell must be flushed; `None` once its tables are noted.
    goals: Vec<Option<Lsn>>,
    noted: Vec<Noted>,
}

impl Making {
    fn waits(&self) -> bool {
        self.goals.iter().any(Option::is_some)
    }
}

/// An engine makes one checkpoint at a time.
#[derive(Default)]
pub(super) struct Checkpoints {
    making: Option<Making>,
    result: Option<io::Result<Part>>,
}

impl Checkpoints {
    /// Up to which position merges of a cell may apply durable drops of slots. Until the cell's tables are noted, that
    /// is not beyond the start of the checkpoint: the checkpoint must contain slots that were dropped later.
    pub(super) fn drops_until(&self, at: usize, durable: Lsn) -> Lsn {
        let goal = self.making.as_ref().and_then(|making| making.goals[at]);
        goal.map_or(durable, |goal| goal.min(durable))
    }

    /// Records the tables of a cell for the checkpoint, if the cell is flushed exactly up to the checkpoint's goal.
    pub(super) fn note(&mut self, at: usize, cell: &Cell, replaced: &mut ReplacedTables) {
        let Some(making) = &mut self.making else { return };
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
        making.noted.push(Noted { cell: cell.number, manifest, _pin: replaced.pin(&cell.tables) });
    }

    /// The job that makes the folder, once all cells are noted.
    pub(super) fn take_job(&mut self) -> Option<Work> {
        let making =
            self.making.as_mut().filter(|it| !it.dir.is_empty() && !it.waits() && !it.noted.is_empty())?;
        Some(Work::Checkpoint(CheckpointJob { dir: take(&mut making.dir), cells: take(&mut making.noted) }))
    }

    /// Aborts a checkpoint that waits for flushes, because flushes fail. Returns whether there was one.
    pub(super) fn abort(&mut self) -> bool {
        let waits = self.making.as_ref().is_some_and(Making::waits);
        if waits {
            self.end(Err(io::Error::other("the engine failed, or its disk takes nothing")));
        }
        waits
    }

    pub(super) fn end(&mut self, result: io::Result<Part>) {
        self.making = None;
        self.result = Some(result);
    }
}

impl Engine {
    /// Starts a checkpoint of this instant. `dir` is a path on the data folder's disk that no checkpoint has used
    /// before. False if another checkpoint is being made or the engine has failed. [`Engine::take_checkpoint`] returns
    /// the result.
    pub fn checkpoint(&mut self, dir: &str) -> bool {
        if self.checkpoints.making.is_some() || self.failed {
            return false;
        }
        self.freeze_all();
        let goal = |cell: &Cell| cell.frozen.front().map_or(cell.flushed, |frozen| frozen.memtable.last());
        let goals = self.cells.iter().map(|cell| Some(goal(cell))).collect();
        self.checkpoints.making = Some(Making { dir: dir.to_owned(), goals, noted: Vec::new() });
        for (at, cell) in self.cells.iter().enumerate() {
            self.checkpoints.note(at, cell, &mut self.replaced);
        }
        self.work_due = true;
        true
    }

    /// Returns the checkpoint when it is finished, or the error that stopped it.
    pub fn take_checkpoint(&mut self) -> Option<io::Result<Part>> {
        self.checkpoints.result.take()
    }
}
