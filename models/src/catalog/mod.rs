//! The scopes that are checked.

mod exhaustive;
mod random;

pub use exhaustive::{long_scopes, small_scopes};
pub use random::{random_batches, random_chains, random_one_key};
