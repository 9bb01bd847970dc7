//! What the clients of all shards have in common: scripts, channels, and the list of those that wait.

pub(crate) mod admin;
pub(crate) mod blocked;
pub(crate) mod directory;
pub(crate) mod pubsub;
mod scripts;
pub(crate) mod server_call;
