//! A running server, as the rest of the process sees it.

use super::http_memory::HttpMemory;
use crate::{
    limits::PROVIDER_SEEDS,
    reports::cluster::Reports,
    reports::status::{snapshot, status},
    state::Shared,
    state::queues::{Control, Exit, ExternalRequest, LayoutRequester, ResourceGuard, ShardMessage},
};
use bytes::Bytes;
use clockwise_admin::view::{MetricsSnapshot, StatusView};
use clockwise_commands::LayoutCommand;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    placement::layout::Layout,
    protocol::request::{Outcome, Rejected, Request},
};
use std::{sync::Arc, thread::Thread, time::Duration};
use tokio::sync::oneshot;

/// Longest wait for a layout to become durable.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(10);

/// A running server. Cloning is cheap. Dropping handles does not stop the server.
#[derive(Clone)]
pub struct ServerHandle {
    pub(super) shared: Arc<Shared>,
    pub(super) http_memory: HttpMemory,
    pub(super) reports: Arc<Reports>,
    reload: Thread,
}

impl ServerHandle {
    pub(super) fn new(shared: Arc<Shared>, reload: Thread) -> ServerHandle {
        let reports = Arc::new(Reports::new(Arc::clone(&shared)));
        ServerHandle {
            http_memory: HttpMemory::new(shared.settings.client_memory_bytes),
            shared,
            reports,
            reload,
        }
    }

    /// Has the files of certificates and cluster secrets read again at once. Does not wait for that.
    pub fn reload_files(&self) {
        self.reload.unpark();
    }

    /// How this server sees itself and the cluster.
    pub fn status(&self) -> StatusView {
        status(&self.shared)
    }

    /// A snapshot of all metrics.
    pub fn metrics(&self) -> MetricsSnapshot {
        snapshot(&self.shared)
    }

    /// Sends a request to the shard that owns the key. Works on any thread and runtime.
    ///
    /// `deadline_ms` is the deadline that the client has set. Without one, a write may wait longer for admission.
    pub async fn submit(
        &self,
        request: Request,
        deadline_ms: Option<u64>,
        held: Option<ResourceGuard>,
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

    /// Makes an encoded layout durable and adopts it. Installing the same layout again is allowed. Blocks until the layout is
    /// on disk.
    pub fn install_layout(&self, layout: Bytes) -> Result<(), String> {
        self.ask_control(|asker| Control::Layout { layout, asker })
    }

    /// Proposes a change of the layout to the other members. Returns once the proposal has begun, or fails with the
    /// reason. A competing change may be decided instead: check [`ServerHandle::layout`].
    pub fn change_layout(&self, on: Epoch, wanted: &Layout) -> Result<(), String> {
        let command = LayoutCommand::Begin { on, layout: wanted.encode().into(), dead: Vec::new() };
        self.ask_control(|asker| Control::ChangeLayout(command, asker))
    }

    fn ask_control(&self, step: impl FnOnce(LayoutRequester) -> Control) -> Result<(), String> {
        let (reply, answer) = std::sync::mpsc::sync_channel(1);
        // A full queue drops the step with its sender, which ends the wait.
        self.shared.control.send(step(LayoutRequester::Thread(reply)));
        answer
            .recv_timeout(INSTALL_TIMEOUT)
            .unwrap_or_else(|_| Err("the server is stopping or busy".to_owned()))
    }

    /// The newest layout on this server's disk.
    pub fn layout(&self) -> Option<Arc<Layout>> {
        self.shared.layout()
    }

    /// The member that a cluster misses at the address of this empty server, and the cluster port of a server that says so.
    pub fn awaited_member(&self) -> Option<(MemberNumber, String)> {
        self.shared.own_address.awaited_member()
    }

    /// Whether the server is stopping or has stopped.
    pub fn is_stopping(&self) -> bool {
        self.shared.lifecycle.stopping()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.shared.clock.mono_ms()
    }

    /// The current policy of automatic scaling. `None`: scaling is off.
    pub(crate) fn scale_policy(&self) -> Option<clockwise_core::placement::scale::Policy> {
        self.shared.run_time.current().values.autoscale()
    }

    /// Records a decision or action of automatic scaling as an event.
    pub(crate) fn note_scaling(&self, text: String) {
        self.shared.scaling.note(text, self.now_ms());
    }

    /// The name of a data centre of the present layout.
    pub(crate) fn dc_name(&self, dc: u16) -> String {
        let layout = self.shared.layout();
        let member = layout.as_ref().and_then(|layout| layout.spec().members.get(usize::from(dc)));
        member.map(|member| member.dc.clone()).unwrap_or_default()
    }

    /// Seed addresses for a new server: the peer addresses of some members, this server first.
    pub(crate) fn seeds(&self) -> Vec<String> {
        let own = self.shared.settings.advertise.peer.clone();
        let layout = self.shared.layout();
        let members = layout.iter().flat_map(|layout| &layout.spec().members);
        let others = members.map(|member| member.addresses.peer.clone()).filter(|peer| *peer != own);
        std::iter::once(own.clone()).chain(others).take(PROVIDER_SEEDS).collect()
    }

    /// Begins a clean stop: no new requests are accepted, requests in flight have about two seconds, then the log is
    /// synced and the folder is marked as cleanly stopped.
    pub fn shutdown(&self) {
        self.shared.lifecycle.stop();
    }

    /// Waits until the server has stopped.
    pub fn wait(&self) -> Exit {
        self.shared.lifecycle.wait_for_end()
    }
}
