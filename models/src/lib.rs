//! A model checker for attached proposals (R43), batches (R49 to R55, R57) and chains (R73, R74, R80).
//!
//! A [`scope::Scope`] names a few operations and faults. A [`search`] interleaves their [`step::Step`]s, and
//! checks in each state that every majority can finish alone, with a strictly serializable result.
//!
//! [`lease`] is a separate, more abstract model of slot checks (R114) and leases, and [`offer`] one of linearizable `SET`s.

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

pub use check::Violation;
