//! A model checker for batches (R49 to R55, R57), those of one key (R37, R122), and chains (R73, R74, R80).
//!
//! A [`scope::Scope`] names a few operations and faults. A [`search`] interleaves their [`step::Step`]s, and
//! checks in each state that every majority can finish alone, with a strictly serializable result.
//!
//! [`lease`] is a separate, more abstract model of slot checks (R114) and leases, [`offer`] one of linearizable `SET`s,
//! and [`transaction`] one of transactions across slots.

#![forbid(unsafe_code)]

mod breadth_first;
pub mod bug;
pub mod catalog;
mod check;
mod hashing;
pub mod lease;
pub mod offer;
pub mod operation;
mod protocol;
pub mod scope;
pub mod search;
mod set;
mod state;
pub mod step;
pub mod transaction;

pub use check::Violation;
