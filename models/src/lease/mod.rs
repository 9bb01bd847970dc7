//! A model of slot checks (R114) and of leases for local reads, over the three owners A, B and C.
//!
//! Paxos is abstract: two votes decide, and only the sender of a proposal declares it decided. Any step may be delayed for ever, which
//! covers lost messages, partitions and stopped processes. "Rule 1" to "rule 9" are listed in `models/README.md`.

mod batches;
pub mod catalog;
mod checks;
mod faults;
mod scope;
mod search;
mod state;

pub use scope::{Bug, Scope};
pub use search::{Counterexample, Coverage, explore};
pub use state::Violation;
