//! A model of linearizable `SET`s in one round trip, on one key with the three owners A, B and C.
//!
//! A coordinator *offers* a write before it stores it. Reads, read-modify-writes, repairs and restarts happen beside that, and all
//! answers must be linearizable. Any step may be delayed for ever, which covers lost messages, partitions and stopped processes.

mod canonical;
pub mod catalog;
mod history;
mod reads;
mod record;
mod scope;
mod search;
mod sets;
mod state;
mod step;
mod storage;
mod swaps;

pub use scope::{Bug, Scope};
pub use search::{Counterexample, Coverage, explore};
