//! HTTP: keys for clients that do not speak Redis, health, and metrics. It has its own thread and runtime, so that it
//! answers while the shards are busy.
//!
//! It takes no part in replication. Requests for keys go to the shard that owns the key, and the rest is read from the
//! server through [`Served`]. The number of connections, the memory, and the time and size of requests are limited.

mod accept;
mod connection;
mod error;
mod exposition;
mod idle;
mod keys;
mod listener;
mod metrics;
mod plain_text;
mod readers;
mod routes;
mod stall;

#[cfg(test)]
pub(crate) mod tests;

pub use crate::shared::ResourceGuard;
pub use error::ErrorBody;
pub use exposition::{Family, Sample, Value};
pub use listener::HttpListener;
pub(crate) use metrics::families;

use crate::settings::Settings;
use clockwise_core::{
    ids::MemberNumber,
    layout::Layout,
    request::{Level, Outcome, Request},
};
use std::{os::fd::RawFd, pin::Pin, sync::Arc};

/// A question about health.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Check {
    /// The process works. A restart helps if it does not.
    Live,
    /// This server can take requests. Other servers that are down do not matter.
    Ready,
    /// Every slot has a quorum of owners that can serve: a question about the cluster.
    Quorum,
    /// Like `Quorum`, but owners with a full disk do not count.
    WriteQuorum,
    /// Requests would succeed without this server.
    SafeToStop,
}

/// What the listener needs from the server.
pub trait Served: Send + Sync + 'static {
    /// Yes, or the reason why not.
    fn check(&self, check: Check) -> Result<(), String>;
    /// Whether it refuses writes because of its disk.
    fn disk_full(&self) -> bool;
    /// All numbers, as they are now.
    fn families(&self) -> Vec<Family>;
    /// A client was disconnected because it did not read its answer, or too slowly.
    fn count_slow_client(&self);
    /// What serves requests for keys; else why there is nothing yet.
    fn keys(&self) -> Result<&dyn KeyService, String>;
}

/// A future that a trait object can return.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What requests for keys need from the server.
pub trait KeyService: Send + Sync {
    /// The password, and the defaults of requests.
    fn settings(&self) -> &Settings;
    /// The layout; its key seals contexts.
    fn layout(&self) -> Option<Arc<Layout>>;
    /// The time by which the server goes.
    fn wall_ms(&self) -> u64;
    /// A member whose version does not know this level.
    fn lacks_level(&self, level: Level) -> Option<MemberNumber>;
    /// Counts a connection as a client. `None`: there are too many.
    fn count_client(&self, socket: RawFd) -> Option<ResourceGuard>;
    /// Counts bytes as memory of clients. Waits until they are free.
    fn hold(&self, bytes: usize) -> BoxFuture<'_, ResourceGuard>;
    /// Sends a request to the shard that owns the key. `deadline_ms`: the deadline that the client has set, if any. `guard`:
    /// the memory of the value.
    fn request(
        &self,
        request: Request,
        deadline_ms: Option<u64>,
        guard: Option<ResourceGuard>,
    ) -> BoxFuture<'_, Outcome>;
}
