//! Published messages between the shards of a server.

use super::reply_place::{ConnectionId, Seq};
use bytes::Bytes;
use clockwise_commands::{Publication, Topic};
use clockwise_core::records::key::Namespace;
use std::sync::atomic::AtomicUsize;

/// The `PUBLISH` commands that wait for a batch.
#[derive(Debug)]
pub(crate) struct Publishers {
    pub(crate) shard: u16,
    /// The index of the message, and the place of the reply.
    pub(crate) places: Vec<(usize, ConnectionId, Seq)>,
    /// The receivers of each message.
    pub(crate) counts: Vec<u32>,
}

/// Each has its own limit on the batches that wait for shards.
#[derive(Clone, Copy, Debug)]
pub(crate) enum BatchSource {
    Sentinel,
    OwnClient,
    Bus,
}

/// Messages on their way to the subscribers of this server.
#[derive(Debug)]
pub(crate) struct MessageBatch {
    /// Whose channels the messages name.
    pub(crate) namespace: Option<Namespace>,
    pub(crate) messages: Vec<Publication>,
    /// They are answered when all shards have delivered the batches before this one.
    pub(crate) publishers: Option<Publishers>,
    pub(crate) shards_left: AtomicUsize,
    pub(crate) memory_bytes: usize,
    pub(crate) source: BatchSource,
}

/// Who waits for a bus.
#[derive(Debug)]
pub(crate) enum BusWaiter {
    /// With the size of the batch.
    Publishers(usize, Option<Publishers>),
    Subscriber(u16, ConnectionId),
}

/// What clients ask of the bus of their keyspace, which is at one shard.
#[derive(Debug)]
pub(crate) enum BusRequest {
    Publish(Bytes, Publishers),
    /// Messages of a script or transaction are lost.
    Gap,
    /// So many subscriptions have been added.
    Interest(Topic, Bytes, i32),
    /// A connection waits until other servers know its changes.
    Sync {
        shard: u16,
        connection: ConnectionId,
        subscribes: bool,
    },
}
