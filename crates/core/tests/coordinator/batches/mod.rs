//! Batches: proposals for several keys of a slot (rules R49 to R55). Each bug of [`Bug::OF_BATCHES`] has a scene that ends differently
//! with it.
//!
//! [`Bug::OF_BATCHES`]: clockwise_core::bug::Bug::OF_BATCHES

mod attached;
pub mod chains;
mod expiry;
mod garbage;
mod large;
mod leases;
mod locks;
mod long_values;
mod proposing;
mod renames;
mod renewals;
mod scene;
mod settling;
mod sizes;
mod slot_checks;
mod slow;
mod uses;
