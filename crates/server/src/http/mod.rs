//! HTTP: keys for clients that do not speak Redis, health, metrics, and reports about the cluster. It has its own thread and runtime, so that it
//! answers while the shards are busy.
//!
//! It takes no part in replication. Requests for keys go to the shard that owns the key, and the rest is read from the
//! server through [`Served`]. The number of connections, the memory, and the time and size of requests are limited.

mod accept;
mod connection;
mod console;
mod exposition;
mod feeds;
mod guard;
mod idle;
mod key_reports;
mod keys;
mod listener;
mod metrics;
mod namespace_metrics;
mod readers;
mod reports;
mod routes;
mod stall;
mod tls;
mod web_pages;

#[cfg(test)]
pub(crate) mod tests;

pub use crate::background::feeds::Feeds;
pub use crate::reports::cluster::Reports;
pub use crate::reports::keys::KeyReports;
pub use crate::{
    access::{ClientTls, logins::LoginRefusal},
    state::queues::ResourceGuard,
};
pub use exposition::{Family, Sample, SampleValue};
pub use listener::HttpListener;
pub(crate) use metrics::families;

use crate::settings::Settings;
pub use crate::state::RequestDefaults;
use clockwise_core::{
    placement::layout::Layout,
    protocol::request::{Outcome, Request},
};
use clockwise_policy::{ClusterPolicy, Denial, User, Users};
use std::{net::SocketAddr, os::fd::RawFd, pin::Pin, sync::Arc};

/// A kind of health check.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Check {
    /// The process works. A restart helps if it does not.
    Live,
    /// This server can take requests. Other servers that are down do not matter.
    Ready,
    /// Like `Ready`, and this server is not cut off from the others.
    Serving,
    /// Like `Ready`, and this server has all its slots: a rolling restart may go on.
    Complete,
    /// Every slot has a quorum of owners that can serve: this checks the whole cluster.
    Quorum,
    /// Like `Quorum`, but owners with a full disk do not count.
    WriteQuorum,
}

/// What the listener needs from the server.
pub trait Served: Send + Sync + 'static {
    /// Runs a health check. The error is the reason why it fails.
    fn check(&self, check: Check) -> Result<(), String>;
    /// Whether requests would succeed without this server. After a yes, the others do not count on it for a while.
    fn ask_to_stop(&self) -> BoxFuture<'_, Result<(), String>>;
    /// Whether the server refuses writes because of its disk.
    fn disk_full(&self) -> bool;
    /// The current values of all metrics.
    fn families(&self) -> Vec<Family>;
    /// Counts a client that was disconnected because it did not read its answer, or too slowly.
    fn count_slow_client(&self);
    /// The certificates in use. `None` without TLS, and before the server has read its data.
    fn client_tls(&self) -> Option<Arc<ClientTls>> {
        None
    }
    /// Makes the reports under `/v1/keys`. `None` before the server has read its data.
    fn key_reports(&self) -> Option<KeyReports> {
        None
    }
    /// The change feeds. `None` before the server has read its data.
    fn feeds(&self) -> Option<Feeds> {
        None
    }

    /// The service for requests for keys. The error says why it is not available yet.
    fn keys(&self) -> Result<&dyn KeyService, String>;
    /// The source of the reports about the cluster. `None` before the server has read its data.
    fn reports(&self) -> Option<&Arc<Reports>> {
        None
    }
}

/// A future that a trait object can return.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What requests for keys need from the server.
pub trait KeyService: Send + Sync {
    /// The settings of the start.
    fn settings(&self) -> &Settings;
    /// The current levels and deadline of requests that name none.
    fn request_defaults(&self) -> RequestDefaults;
    /// The policy with the users. `None`: this server's copy may be outdated.
    fn policy(&self) -> Option<Arc<ClusterPolicy>>;
    /// This server's copy of the policy, even if it may be outdated.
    fn known_policy(&self) -> Arc<ClusterPolicy> {
        self.policy().unwrap_or_default()
    }
    /// Checks a password, and audits a failure. Waits while the address has sent too many wrong ones.
    fn log_in<'a>(
        &'a self,
        name: &'a [u8],
        password: &'a [u8],
        address: SocketAddr,
    ) -> BoxFuture<'a, Result<Arc<User>, LoginRefusal>>;
    /// The user that the name in a client certificate logs in, or else `default` if that user needs no password.
    fn log_in_without_password(
        &self,
        users: &Users,
        certificate: Option<&str>,
        address: SocketAddr,
    ) -> Option<Arc<User>>;
    /// Audits that a user lacks a right for a request that does the same as `command`.
    fn audit_refusal(&self, user: &User, address: SocketAddr, command: &str, denial: &Denial);
    /// The layout; its key seals contexts.
    fn layout(&self) -> Option<Arc<Layout>>;
    /// The server's time, in milliseconds since 1970.
    fn wall_ms(&self) -> u64;
    /// Counts a connection as a client. `None`: there are too many.
    fn count_client(&self, socket: RawFd) -> Option<ResourceGuard>;
    /// Reserves client memory. Waits until enough is free.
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
