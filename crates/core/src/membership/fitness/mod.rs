//! The verdict on each server: fit, behind, packet loss or a hung disk (rule R106).
//!
//! Each shard judges itself, and the worst verdict of its shards is that of a server. With one judge, all servers make the same choices.
//! Times are monotonic milliseconds.
//!
//! | file | owns |
//! |---|---|
//! | `behind`, `loss`, `disk` | the evidence and the hysteresis of each bad verdict |
//! | `verdicts` | the reports of all members, and who has asked for this server's |

mod behind;
mod disk;
mod loss;
mod verdicts;

pub(crate) use behind::{BacklogWatch, RebuildProgress};
pub(crate) use disk::{DiskWaits, DiskWatch};
pub(crate) use loss::LossWatch;
pub(crate) use verdicts::{Askers, FitnessTable};

/// The longest time between two ticks of an idle shard that runs.
const IDLE_TICK_MS: u64 = 300;
