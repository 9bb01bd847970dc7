//! What all threads of a server share, put together in [`Shared`]. The data of requests is not part of it: that belongs to the shards.

pub(crate) mod clients;
pub(crate) mod cluster;
mod credentials;
mod levels;
mod members;
pub(crate) mod queues;
pub(crate) mod run_time;

pub(crate) use credentials::{connect_to_member, member_credentials};
pub(crate) use levels::Levels;
pub use run_time::RequestDefaults;

use crate::{
    access::budgets::{
        ClientMemory, Files, cache_parts::CacheParts, client_count::ClientCount, copy_limit::CopyLimit,
        crowding::Crowding, forwarded, transfer_limit::TransferLimit,
    },
    access::{ClientTls, audit, logins, secrets},
    folder::KnownAddresses,
    settings::Settings,
    state::clients::{admin::Admin, pubsub},
    state::cluster::{
        Layouts, MembershipView, Refusals, StartState, Topology, addresses::OwnAddress, book::PeerBook,
        encryption, identity::Identity, joining::Joining, link_claims, policy, scaling::Scaling, sentinel,
        stop_turn::StopTurn,
    },
    state::queues::{
        Control, ControlQueue, LogQueue, Mailboxes, copy_reads, crossing::Gate, eviction,
        job_queue::JobQueue, lifecycle::Lifecycle, workers,
    },
    system::clock::{self, Clock},
    system::sync::{Mutex, Published},
    telemetry::{health::HealthBoard, history, hot_keys, metrics::Metrics},
};
use clockwise_commands::{Failure, feed::FeedProgress};
use clockwise_core::{
    base::ids::NodeId,
    membership::layout_log::LayoutRecord,
    membership::witness::{Process, Witness},
    placement::layout::Layout,
    protocol::request::Rejected,
};
use clockwise_store::Options;
use std::{
    collections::BTreeMap,
    os::fd::RawFd,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
};

/// The objects that more than one thread of a server uses. Each guards its own state.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) run_time: run_time::RunTime,
    pub(crate) node: NodeId,
    pub(crate) shards: u16,
    pub(crate) clock: Arc<Clock>,
    pub(crate) identity: Identity,
    pub(crate) layouts: Arc<Layouts>,
    pub(crate) mailboxes: Mailboxes,
    /// For each shard, the bytes from peers that wait in its mailbox.
    pub(crate) gates: Vec<Gate>,
    /// How close each shard is to refusing writes.
    pub(crate) crowding: Crowding,
    pub(crate) book: PeerBook,
    pub(crate) link_claims: link_claims::LinkClaims,
    pub(crate) encryption: encryption::LinkEncryption,
    pub(crate) secrets: Arc<secrets::ClusterSecrets>,
    pub(crate) log: Arc<LogQueue>,
    pub(crate) jobs: JobQueue,
    pub(crate) workers: workers::Workers,
    pub(crate) cache_parts: CacheParts,
    pub(crate) metrics: Metrics,
    pub(crate) control: Arc<ControlQueue>,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) health: HealthBoard,
    pub(crate) history: history::History,
    pub(crate) hot_keys: hot_keys::HotKeys,
    pub(crate) report_permits: copy_reads::ReportPermits,
    pub(crate) eviction: eviction::EvictionBoard,
    pub(crate) refusals: Refusals,
    pub(crate) files: Files,
    pub(crate) copy_limit: CopyLimit,
    pub(crate) transfer_limit: TransferLimit,
    pub(crate) own_address: OwnAddress,
    pub(crate) joining: Joining,
    pub(crate) scaling: Scaling,
    pub(crate) stop_turn: Mutex<StopTurn>,
    /// `None` without a certificate.
    pub(crate) tls: Option<Arc<ClientTls>>,
    pub(crate) clients: ClientCount,
    pub(crate) client_memory: ClientMemory,
    pub(crate) forwarded: forwarded::ForwardedChanges,
    pub(crate) admin: Admin,
    pub(crate) logins: logins::Logins,
    pub(crate) audit: audit::Audit,
    pub(crate) policy: policy::PolicyCopy,
    /// How far each running change feed has come, by its id.
    pub(crate) feeds: Published<BTreeMap<u64, FeedProgress>>,
    /// Whether a client has sent this process a write that may add a sibling. Restores ask for it.
    pub(crate) has_causal_writes: std::sync::atomic::AtomicBool,
    pub(crate) pubsub: pubsub::PubSub,
    pub(crate) sentinel: sentinel::SentinelBoard,
    topology: Published<Option<Arc<Topology>>>,
    maps: AtomicU64,
    /// What gossip knows about the members, at most a second old.
    pub(crate) membership: Published<Arc<MembershipView>>,
}

impl Shared {
    /// The error for a client, which also says why eviction has not kept the disk from filling.
    pub(crate) fn explain(&self, failure: &Failure) -> String {
        if matches!(failure, Failure::Rejected(Rejected::DiskFull))
            && let Some(why) = self.eviction.explain_full_disk(self.run_time.current().values.eviction)
        {
            return format!("{}; {why}", failure.text());
        }
        failure.text()
    }

    pub(crate) fn new(
        settings: Settings,
        node: NodeId,
        start: StartState,
        process: Process,
        witness: Witness,
        addresses: KnownAddresses,
        control: std::sync::mpsc::SyncSender<Control>,
    ) -> Shared {
        let cache_bytes = Options::with_memory(settings.memory_bytes).cache_bytes;
        let shards = u16::try_from(settings.shard_count()).expect("at most 16");
        let (clock, control) = (Arc::new(Clock::start()), Arc::new(ControlQueue::new(control)));
        let mailboxes = Mailboxes::new(shards);
        let layouts = Arc::new(Layouts::new(node, mailboxes.clone(), control.clone()));
        let identity = Identity::new(
            process,
            start,
            witness,
            layouts.clone(),
            clock.clone(),
            mailboxes.clone(),
            control.clone(),
        );
        let secrets = Arc::new(secrets::ClusterSecrets::new(&settings));
        let metrics = Metrics::new(usize::from(shards));
        Shared {
            node,
            identity,
            layouts,
            shards,
            cache_parts: CacheParts::new(cache_bytes, usize::from(shards)),
            policy: policy::PolicyCopy::new(mailboxes.clone()),
            clock,
            mailboxes,
            gates: (0..shards).map(|_| Gate::default()).collect(),
            crowding: Crowding::default(),
            book: PeerBook::new(&settings.advertise, &settings.seeds, addresses),
            encryption: encryption::LinkEncryption::default(),
            secrets: Arc::clone(&secrets),
            own_address: OwnAddress::new(&settings.advertise, settings.data_dir.clone()),
            link_claims: Default::default(),
            joining: Joining::default(),
            scaling: Scaling::default(),
            log: Arc::new(LogQueue::new(settings.log_backlog_bytes)),
            jobs: JobQueue::default(),
            workers: workers::Workers::default(),
            metrics,
            control,
            lifecycle: Lifecycle::default(),
            health: HealthBoard::new(shards),
            history: history::History::new(clock::wall_ms()),
            hot_keys: hot_keys::HotKeys::new(shards),
            report_permits: Default::default(),
            eviction: Default::default(),
            refusals: Refusals::default(),
            files: Files::now(),
            run_time: run_time::RunTime::new(&settings.own),
            copy_limit: CopyLimit::default(),
            transfer_limit: TransferLimit::default(),
            tls: ClientTls::new(&settings, Some(secrets)),
            clients: ClientCount::default(),
            client_memory: ClientMemory::new(settings.client_memory_bytes),
            forwarded: Default::default(),
            admin: Admin::default(),
            logins: logins::Logins::new(&settings),
            audit: audit::Audit::default(),
            feeds: Published::default(),
            has_causal_writes: false.into(),
            pubsub: pubsub::PubSub::default(),
            sentinel: Default::default(),
            stop_turn: Default::default(),
            topology: Published::default(),
            maps: AtomicU64::new(0),
            membership: Published::default(),
            settings,
        }
    }

    pub(crate) fn fan_out(&self) -> pubsub::FanOut<'_> {
        pubsub::FanOut {
            pubsub: &self.pubsub,
            mailboxes: &self.mailboxes,
            client_memory: &self.client_memory,
        }
    }

    pub(crate) fn authenticator(&self) -> logins::Authenticator<'_> {
        logins::Authenticator { logins: &self.logins, audit: &self.audit }
    }

    /// The newest durable layout.
    pub(crate) fn layout(&self) -> Option<Arc<Layout>> {
        self.record().map(|record| Arc::clone(record.layout()))
    }

    /// The newest durable record: the layout, and the change that is under way.
    pub(crate) fn record(&self) -> Option<Arc<LayoutRecord>> {
        self.layouts.record()
    }

    pub(crate) fn set_record(&self, record: Arc<LayoutRecord>) {
        self.book.follow(&record);
        self.health.note_record(self.clock.read().now.mono_ms);
        self.layouts.publish(record);
    }

    /// The routing map and its members.
    pub(crate) fn topology(&self) -> Option<Arc<Topology>> {
        self.topology.get()
    }

    pub(crate) fn set_topology(&self, topology: Arc<Topology>) {
        self.topology.set(Some(Arc::clone(&topology)));
        self.admin.maps.add(self.map_number() + 1, &topology, self.node, self.clock.read().now.mono_ms);
        self.maps.fetch_add(1, Relaxed);
    }

    /// How many routing maps there have been. A cheap way to detect a new map.
    pub(crate) fn map_number(&self) -> u64 {
        self.maps.load(Relaxed)
    }

    /// Whether connections and files suffice for one more client. `may_be_spare`: it may become a spare connection.
    pub(crate) fn has_room_for_client(&self, socket: RawFd, may_be_spare: bool) -> bool {
        self.clients.has_room(self.run_time.client_limit(), may_be_spare) && self.files.allow_client(socket)
    }

    /// Whether a namespace must leave connections and memory to others (rule R92). The staging namespace of a restore is no neighbour.
    fn keeps_namespace_reserve(&self) -> bool {
        self.settings.namespace_reserve
            && self.policy.current().namespaces.iter().filter(|it| it.staged_for.is_none()).nth(1).is_some()
    }

    /// Whether a namespace may have so many connections, of which this socket is the latest (rule R92). Counts a refusal.
    pub(crate) fn admit_to_namespace(&self, connections: usize, socket: RawFd) -> bool {
        let free = self
            .run_time
            .max_connections()
            .saturating_sub(self.clients.open())
            .min(self.files.left_after(socket))
            .saturating_add(self.clients.arriving.load(Relaxed));
        let fits = connections <= free.saturating_mul(crate::limits::CONNECTIONS_PER_FREE).max(1)
            || !self.keeps_namespace_reserve();
        self.metrics.refused_clients.fetch_add(u64::from(!fits), Relaxed);
        fits
    }

    /// Admission of a Redis or HTTP connection: counts it as a client, or as refused if connections or files are short.
    pub(crate) fn admit_client(&self, socket: RawFd, may_be_spare: bool) -> bool {
        if !self.has_room_for_client(socket, may_be_spare) {
            self.metrics.refused_clients.fetch_add(1, Relaxed);
            return false;
        }
        self.clients.add();
        self.metrics.traffic.accepted.fetch_add(1, Relaxed);
        true
    }

    /// Marks the data folder as outdated and stops, because a peer has met a later process of this server.
    pub(crate) fn outlived(&self) {
        if !self.control.send(Control::Outlived) {
            self.lifecycle.end_outlived();
        }
    }

    /// Returns a guard that reports a failure if its thread panics.
    pub(crate) fn panic_guard(self: &Arc<Self>, what: &'static str) -> ThreadGuard {
        ThreadGuard { shared: Arc::clone(self), what }
    }
}

/// See [`Shared::panic_guard`].
pub(crate) struct ThreadGuard {
    shared: Arc<Shared>,
    what: &'static str,
}

impl Drop for ThreadGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            self.shared.lifecycle.fail(format!("{} panicked", self.what));
        }
    }
}
