//! Whether requests would succeed: the answers of `/health/*`, of `CW.STATUS` and of the metrics about health.
//!
//! Shards write to the [`board`]. Gossip tells each server's [`condition`] to the others. [`owners`] counts the slots that
//! lack owners who can serve, and [`verdict`] puts the answers into words. No check waits for a shard or for another
//! server, and nothing here changes how requests are served.

mod board;
mod condition;
mod owners;
mod verdict;

pub(crate) use board::{Board, Peer};
pub(crate) use verdict::{is_loading, live, quorum, ready, safe_to_stop, view, waits_for, write_quorum};
