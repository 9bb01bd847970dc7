//! Background work of a slot's proposer. Each duty finds its work in this server's records, and has it decided in batches.

mod expire;
mod reclaim;
mod sweep;
mod transactions;

pub(crate) use expire::ActiveExpiry;
pub(crate) use reclaim::{FlushReclaimer, is_proposer};
pub(crate) use sweep::PageSweep;
pub(crate) use transactions::TransactionFinder;
