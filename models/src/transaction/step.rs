//! The steps, as a counterexample tells them.

use std::fmt;

use super::job::Value;
use super::scope::KEYS;
use super::state::{Id, Record};

/// A slot is named by its first key.
#[derive(Clone, Copy, Debug)]
pub enum Step {
    Begin { id: Id, primary: usize },
    Prepare { id: Id, slot: usize },
    RefusePrepare { id: Id, slot: usize },
    FindOtherRevision { id: Id, key: usize },
    Validate { id: Id, key: usize, is_valid: bool },
    GiveUp { id: Id },
    Commit { id: Id, commits: bool },
    LoseCommit { id: Id },
    AbortInDoubt { id: Id, found: Record },
    LatePrepare { id: Id, slot: usize },
    LateCommit { id: Id, commits: bool },
    Abort { id: Id },
    Resolve { id: Id, slot: usize, commits: bool },
    DeleteRecord { id: Id },
    Get { key: usize, value: Value },
    PassProposer { key: usize },
    GetAgain { key: usize, value: Value, is_locked: bool },
    Set { key: usize, value: Value },
    Incr { key: usize, found: Value },
    DeleteAndCollect { key: usize },
}

const KEY: [&str; KEYS] = ["x", "y", "z"];

impl fmt::Display for Id {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "T{}{}", self.job() + 1, if self.is_retry { "'" } else { "" })
    }
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Step::Begin { id, primary } => write!(out, "{id} begins, with the primary {}", KEY[primary]),
            Step::Prepare { id, slot } => write!(out, "{id} prepares {}", KEY[slot]),
            Step::RefusePrepare { id, slot } => write!(out, "{id} cannot prepare {}, and fails", KEY[slot]),
            Step::FindOtherRevision { id, key } => {
                write!(out, "{id} prepares a changed {}, and fails", KEY[key])
            }
            Step::Validate { id, key, is_valid: true } => write!(out, "{id} validates {}", KEY[key]),
            Step::Validate { id, key, is_valid: false } => write!(out, "{id} fails to validate {}", KEY[key]),
            Step::GiveUp { id } => write!(out, "{id} gives up"),
            Step::Commit { id, commits: true } => write!(out, "{id} commits, and answers"),
            Step::Commit { id, commits: false } => write!(out, "the commit of {id} is refused"),
            Step::LoseCommit { id } => write!(out, "{id} sends its commit, and gets no answer"),
            Step::AbortInDoubt { id, found } => write!(out, "{id} sends an abort, which finds {found:?}"),
            Step::LatePrepare { id, slot } => write!(out, "a late prepare of {id} arrives at {}", KEY[slot]),
            Step::LateCommit { id, commits: true } => write!(out, "the commit of {id} arrives"),
            Step::LateCommit { id, commits: false } => write!(out, "the commit of {id} arrives in vain"),
            Step::Abort { id } => write!(out, "an owner aborts {id}"),
            Step::Resolve { id, slot, commits: true } => {
                write!(out, "{id} is rolled forward at {}", KEY[slot])
            }
            Step::Resolve { id, slot, commits: false } => write!(out, "{id} is rolled back at {}", KEY[slot]),
            Step::DeleteRecord { id } => write!(out, "the record of {id} is deleted"),
            Step::Get { key, value } => write!(out, "GET {} returns {value}", KEY[key]),
            Step::PassProposer { key } => write!(out, "a GET passes the proposer of {}", KEY[key]),
            Step::GetAgain { key, value, .. } => write!(out, "that GET of {} returns {value}", KEY[key]),
            Step::Set { key, value } => write!(out, "SET {} {value}", KEY[key]),
            Step::Incr { key, found } => write!(out, "INCR {} finds {found}", KEY[key]),
            Step::DeleteAndCollect { key } => write!(out, "DEL {}, and its tombstone is collected", KEY[key]),
        }
    }
}
