//! The verdict on each server (rule R106).
//!
//! Each shard judges itself, and the worst verdict of its shards is that of a server. With one judge, all servers make the same choices.
//! Times are monotonic milliseconds.
//!
//! | file | owns |
//! |---|---|
//! | `slow`, `behind`, `loss`, `disk` | the evidence for the bad verdicts |
//! | `hold` | how long a verdict outlasts its evidence |
//! | `verdicts` | the verdicts on all members, and who has asked for this server's |

mod behind;
mod disk;
mod hold;
mod loss;
mod slow;
mod verdicts;

pub(crate) use behind::{BacklogWatch, RebuildProgress};
pub(crate) use disk::{DiskWaits, DiskWatch};
pub(crate) use hold::Holds;
pub(crate) use loss::LossWatch;
pub(crate) use slow::WaitWatch;
pub(crate) use verdicts::{Askers, FitnessTable};

/// The longest time between two ticks of an idle shard that runs.
const IDLE_TICK_MS: u64 = 300;
