//! Compares the values that the owners of each slot store, while the cluster serves (`docs/internals/verify.md`).
//!
//! | file | owns |
//! |---|---|
//! | [`protocol`] | the argument and the reply of `CW.VERIFY` |
//! | `report` | the result, and which owner is named for a difference |
//! | `owners` | connections, retries, and what could not be read |
//! | `pages` | the cursors of the slots, and the comparison of pages |
//! | `suspects` | tells lasting differences from writes under way |
//! | `run` | the rounds of questions, and their size |

mod owners;
mod pages;
pub mod protocol;
mod report;
mod run;
mod suspects;

#[cfg(test)]
mod tests;

pub use owners::VerifyObserver;
pub use report::{Difference, DifferenceKind, OwnerCopy, Verification};
pub use run::{VerifyOptions, verify};
