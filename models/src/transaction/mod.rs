//! A model of transactions across slots: two-phase commit on top of batches, with locks stored as values.
//!
//! A batch, a `GET` and a `SET` are each one atomic step, as the layer below promises. Any step may be delayed for ever, which
//! covers lost messages and crashed coordinators. All answers must be strictly serializable.

mod batches;
mod bug;
pub mod catalog;
mod checks;
mod clients;
mod coordinator;
mod history;
mod job;
mod recovery;
mod scope;
mod search;
mod state;
mod step;

pub use bug::Bug;
pub use checks::Violation;
pub use job::{Attempts, Command, Job};
pub use scope::Scope;
pub use search::{Counterexample, Coverage, explore};
