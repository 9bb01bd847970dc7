//! The chain of layouts: which record may follow which, and that a ballot decides one record for each epoch.

#![allow(clippy::unwrap_used, reason = "all of this is test code")]

mod ballots;
#[path = "../ring/cluster.rs"]
mod cluster;
mod leaving;
mod records;
