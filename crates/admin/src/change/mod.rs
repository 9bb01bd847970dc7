//! Changes of the layout: their plan, their proposal and their progress.

mod copies;
mod known;
mod moves;
mod obstacle;
mod plan;
mod possible;
pub(crate) mod progress;
pub mod propose;
mod request;
mod target_layout;
mod warnings;

#[cfg(test)]
mod tests;

pub use known::Known;
pub use obstacle::Obstacle;
pub use plan::{Plan, plan};
pub use possible::names;
pub use progress::Progress;
pub use request::{WAITING, Wishes};
pub use target_layout::Wanted;

/// Fills a buffer with random bytes.
pub fn random(bytes: &mut [u8]) -> Result<(), String> {
    getrandom::fill(bytes).map_err(|error| format!("this machine has no random numbers: {error}"))
}
