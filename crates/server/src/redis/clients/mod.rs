//! All connections of a shard, and the events that concern several of them.

mod control;
mod memory;
mod pubsub;
mod shedding;
mod table;
mod ticks;
mod watch;

pub(crate) use pubsub::pubsub_loop;
pub(crate) use table::{Clients, ClientsRef};
pub(crate) use watch::watch_loop;
