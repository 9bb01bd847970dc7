//! Layout changes. [`plan()`] turns a [`ChangeRequest`] into a [`ChangePlan`], [`propose::begin`] proposes it to the members,
//! and [`follow()`] reports its [`ChangeProgress`]. The servers carry a change out by themselves.
//!
//! Plan and progress are data with a JSON form. Tables and progress bars are left to the caller.

mod balance;
mod disks;
mod facts;
mod follow;
mod inherit;
mod moves;
mod placement;
mod plan;
mod possible;
mod progress;
pub mod propose;
mod recover;
mod request;
mod summary;
mod target_layout;
mod warnings;

#[cfg(test)]
mod placement_tests;
#[cfg(test)]
mod tests;

pub use follow::follow;
pub use inherit::inherit_pin;
pub use moves::{Move, NamespaceMove};
pub use plan::{ChangePlan, Share, plan};
pub use progress::{ChangeProgress, MemberProgress, Obstacle};
pub use recover::{Recovery, slot_ranges};
pub use request::{ChangeRequest, NamespaceTarget, WAITING};
pub use summary::summary;
pub use target_layout::TargetLayout;
