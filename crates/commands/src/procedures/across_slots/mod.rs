//! Transactions across slots: two-phase commit over the batches of their slots (`docs/internals/transactions.md`).
//!
//! | file | owns |
//! |---|---|
//! | `stages` | the commands of a transaction, in the order of their prepares |
//! | `coordinator` | the attempts: prepare, validate, commit or abort, retry |
//! | `groups` | transactions that run concatenated, at the proposer of their primary key |
//! | `finish` | resolving the locks of an ended attempt, and aborting an abandoned one |
//! | `old_rename` | the `RENAME`s that releases up to 0.6 have left unfinished |

mod coordinator;
mod finish;
mod groups;
mod old_rename;
mod stages;

pub(crate) use coordinator::AcrossSlots;
pub(crate) use groups::Grouped;
pub(crate) use stages::Part;

use crate::runner::{Environment, Procedure, Runner};
use alloc::boxed::Box;
use clockwise_core::changes::transaction::Duty;

impl Runner {
    /// A duty of this server. Its [ending](crate::Answer::into_replies) goes back to the shard.
    pub fn of_duty(duty: &Duty, env: Environment) -> Runner {
        let procedure: Box<dyn Procedure> = match duty.clone() {
            Duty::Finish(attempt, record) => Box::new(finish::Finish::of_record(attempt, record)),
            Duty::Inquire(attempt, keys) => Box::new(finish::Inquiry::new(attempt, keys)),
            Duty::Group(key, transactions) => Box::new(groups::GroupRun::new(key, &transactions)),
            Duty::Rename(intent) => Box::new(AcrossSlots::of_one(Part::OldRename(intent))),
        };
        Runner::new(procedure, env)
    }
}
