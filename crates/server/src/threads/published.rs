//! Published messages between the shards of a server.

use super::reply_place::{ConnectionId, Seq};
use clockwise_commands::Publication;
use clockwise_core::key::Namespace;
use std::sync::atomic::AtomicUsize;

/// The `PUBLISH` commands that wait for a batch.
#[derive(Debug)]
pub(crate) struct Publishers {
    pub(crate) shard: u16,
    /// The index of the message, and the place of the reply.
    pub(crate) places: Vec<(usize, ConnectionId, Seq)>,
}

/// Messages on their way to the subscribers of this server.
#[derive(Debug)]
pub(crate) struct MessageBatch {
    /// Whose channels the messages name.
    pub(crate) namespace: Option<Namespace>,
    /// Each with the number of subscriptions that it has reached.
    pub(crate) messages: Vec<(Publication, AtomicUsize)>,
    /// `None`: the batch comes from another server.
    pub(crate) publishers: Option<Publishers>,
    pub(crate) shards_left: AtomicUsize,
    pub(crate) memory_bytes: usize,
}
