//! Background work of a slot's proposer. Each duty finds its work in this server's records, and has it decided in batches.

mod expire;
mod reclaim;
mod renames;
mod sweep;

pub(crate) use expire::ActiveExpiry;
pub(crate) use reclaim::{FlushReclaimer, is_proposer};
pub(crate) use renames::IntentFinder;
pub(crate) use sweep::PageSweep;
