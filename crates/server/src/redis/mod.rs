//! The Redis listeners: client connections on the cluster port and the plain port.
//!
//! A connection belongs to one shard. Its task ([`serve`]) reads bytes, parses them into commands with `wire` and
//! passes each one to [`execute`]. Answers come back through the shard's outbox and are sent in the order of the
//! commands ([`replies`]). Nothing here waits for storage or peers, and only the flush writes to sockets.

mod accept;
mod ahead;
mod at_once;
mod causal;
mod clients;
mod cluster;
mod config;
mod connection;
mod count_keys;
mod counted;
mod execute;
mod failure;
mod gather;
mod info;
mod look_ahead;
mod memory;
mod memory_stats;
mod once;
mod others;
mod reads;
mod render;
mod replies;
mod resend;
mod routing;
mod scripts;
mod serve;
mod session;
mod silence;
mod steps;
mod transaction;
mod users;
mod usual;
mod wait;
mod walk;
mod watch;

pub(crate) use accept::accept;
pub(crate) use connection::{Connection, Pending, PendingWork, Ready, Session, outcome_bytes};
pub(crate) use failure::Failure;
pub(crate) use gather::{EXPIRING_PARTS, Gather, GatherKind, KeysLeft, Requests};
pub(crate) use reads::{ReadySockets, read_loop};
pub(crate) use serve::welcome;
pub(crate) use walk::is_page;
pub(crate) use watch::watch_loop;
