//! What HTTP needs to serve keys: requests to the shards, and the limits that HTTP clients share with all others.

use super::ServerHandle;
use crate::{
    limits::UNCOUNTED_BYTES,
    settings::Settings,
    shared::{ExternalRequest, Held, HttpMemory, ShardMessage, Shared, UNIT_BYTES},
};
use clockwise_core::{
    gossip::ProtocolLevel,
    ids::MemberNumber,
    request::{Level, Outcome, Rejected, Request},
};
use std::{
    os::fd::RawFd,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

/// A connection that counts as a client until this is dropped.
#[derive(Debug)]
pub(crate) struct CountedClient(Arc<Shared>);

impl Drop for CountedClient {
    fn drop(&mut self) {
        self.0.clients.fetch_sub(1, Relaxed);
    }
}

/// Memory that counts as that of clients until this is dropped.
#[derive(Debug)]
pub(crate) struct HeldMemory {
    shared: Arc<Shared>,
    bytes: usize,
    _part: Option<OwnedSemaphorePermit>,
}

impl Drop for HeldMemory {
    fn drop(&mut self) {
        self.shared.client_memory.change(self.bytes, 0);
    }
}

impl ServerHandle {
    /// Sends a request to the shard that owns the key. Works on any thread and runtime.
    pub async fn request(&self, request: Request) -> Outcome {
        let deadline_ms = Some(request.timeout_ms);
        self.request_by(request, deadline_ms, None).await
    }

    /// The same for a client that has set this deadline, or none. Without one, a write may wait longer until there is
    /// room for it.
    pub(crate) async fn request_by(
        &self,
        request: Request,
        deadline_ms: Option<u64>,
        held: Option<Held>,
    ) -> Outcome {
        let shared = &self.shared;
        let shard = request.slot().cell() % shared.shards;
        let is_write = request.op.is_write();
        let (reply, outcome) = oneshot::channel();
        let message = ShardMessage::External(Box::new(ExternalRequest { request, deadline_ms, reply, held }));
        if shared.mailboxes[usize::from(shard)].request(message).is_err() {
            let stops = shared.lifecycle.stopping();
            return Outcome::Rejected(if stops { Rejected::NotReady } else { Rejected::Overloaded });
        }
        match outcome.await {
            Ok(outcome) => outcome,
            // The server stopped during the request.
            Err(_) if is_write => Outcome::Unknown { required: 1, acked: 0 },
            Err(_) => Outcome::Rejected(Rejected::NotReady),
        }
    }

    /// The settings of this server.
    pub(crate) fn settings(&self) -> &Settings {
        &self.shared.settings
    }

    /// The time by which this server goes.
    pub(crate) fn wall_ms(&self) -> u64 {
        self.shared.clock.read().now.wall_ms
    }

    /// A member that does not know this level, because it runs an older version.
    pub(crate) fn lacks_level(&self, level: Level) -> Option<MemberNumber> {
        let by_dc = level.need.is_by_dc();
        self.shared.membership().first_below(ProtocolLevel::V2).filter(|_| by_dc)
    }

    /// Counts an HTTP connection as a client until the result is dropped. `None`: there are too many.
    pub(crate) fn count_client(&self, socket: RawFd) -> Option<CountedClient> {
        let shared = &self.shared;
        let is_full = shared.clients.load(Relaxed) >= shared.settings.max_connections;
        if is_full || !shared.files.allow_client(socket) {
            shared.metrics.refused_clients.fetch_add(1, Relaxed);
            return None;
        }
        shared.clients.fetch_add(1, Relaxed);
        shared.metrics.traffic.accepted.fetch_add(1, Relaxed);
        Some(CountedClient(Arc::clone(shared)))
    }

    /// An HTTP client was disconnected because it did not read its answer, or too slowly.
    pub(crate) fn count_slow_http_client(&self) {
        self.shared.metrics.http_slow_clients.fetch_add(1, Relaxed);
    }

    /// Counts this many bytes as memory of clients until the result is dropped. Waits while HTTP clients hold their part.
    pub(crate) async fn hold(&self, bytes: usize) -> HeldMemory {
        // As for other clients, little is not counted.
        let bytes = if bytes < UNCOUNTED_BYTES { 0 } else { bytes };
        let HttpMemory { free, units } = &self.shared.http_memory;
        let wanted = bytes.div_ceil(UNIT_BYTES).min(*units);
        let wanted = u32::try_from(wanted).expect("there are no more units than fit");
        // The semaphore is never closed.
        let part = Arc::clone(free).acquire_many_owned(wanted).await.ok();
        self.shared.client_memory.change(0, bytes);
        HeldMemory { shared: Arc::clone(&self.shared), bytes, _part: part }
    }
}
