//! Starts the requests of a command, and turns their outcomes into its reply.
//!
//! [`Handler`] borrows one connection and the shard's driver for that. The command has passed all checks when it arrives here.

pub(super) mod blocking;
mod checked_gets;
pub(super) mod continuation;
mod handler;
pub(super) mod held;
mod multi_request;
mod outcomes;
mod running;
pub(super) mod set_expire;
mod single;

pub(super) use checked_gets::GET_POSITION;
pub(super) use handler::{Counted, Handler};
