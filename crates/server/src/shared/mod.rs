//! What all threads of a server share. The data of requests is not part of it: that belongs to the shards.

mod addresses;
mod admin;
mod book;
mod cache_parts;
mod client_memory;
pub(crate) mod clock;
pub(crate) mod condition;
mod control;
mod copy_limit;
mod crossing;
mod crowding;
mod files;
pub(crate) mod health;
mod identity;
mod job_queue;
mod joining;
mod lifecycle;
mod log_queue;
mod mailbox;
pub(crate) mod map_fetches;
pub(crate) mod map_history;
mod membership;
mod message;
pub(crate) mod metrics;
mod own_load;
mod resolve;
pub(crate) mod scaling;
mod scripts;
mod slow_log;
mod topology;

pub(crate) use addresses::look_up_own_name;
pub(crate) use admin::Permits;
pub(crate) use book::{DialTarget, SECRETS_DIFFER};
pub(crate) use client_memory::{ClientMemory, SetAside};
pub use control::InstallError;
pub(crate) use control::{Control, ControlLine, InstallRequester, Proposal, ReplyTo};
pub(crate) use crossing::{Crossed, Crossing, wait_for_gates};
pub use files::check_files;
pub(crate) use files::{Files, Refused, raise_limit};
pub(crate) use identity::{Judged, Standing};
pub use lifecycle::Exit;
pub(crate) use log_queue::LogQueue;
pub(crate) use membership::MembershipView;
pub use message::Held;
pub(crate) use message::{
    ClientListQuery, ConnectionId, CountTargets, ExternalRequest, Handover, Lines, LogMessage, Port, Purpose,
    Seq, ShardMessage,
};
pub(crate) use own_load::OwnLoad;
pub(crate) use resolve::resolve;
pub(crate) use slow_log::SlowLog;
pub(crate) use topology::{MapKeeper, Topology};

use crate::{folder::KnownAddresses, limits::MAILBOX_REQUESTS, settings::Settings};
use addresses::OwnPlace;
use admin::Admin;
use book::PeerBook;
use cache_parts::CacheParts;

use clock::Clock;
use clockwise_core::{
    hints::HintBudget,
    hlc::Hlc,
    ids::{Epoch, MemberNumber, NodeId},
    layout::Layout,
    layout_log::LayoutRecord,
};
use clockwise_store::Options;
use copy_limit::CopyLimit;
use crossing::Gate;
use crowding::Crowding;
use health::Board;
use job_queue::JobQueue;
use joining::Joining;
use lifecycle::Lifecycle;
use mailbox::Mailbox;
use metrics::Metrics;
use scaling::Scaling;
use std::{
    collections::BTreeMap,
    os::fd::RawFd,
    sync::{
        Arc, Mutex, PoisonError, RwLock,
        atomic::{
            AtomicU64, AtomicUsize,
            Ordering::{Acquire, Relaxed, Release},
        },
    },
    thread,
};

/// The durable state of this start of the server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartState {
    pub(crate) incarnation: u32,
    /// No earlier process had this incarnation.
    pub(crate) fresh: bool,
    /// How many processes have started on this folder.
    pub(crate) starts: u32,
    /// No write gets a time at or below this.
    pub(crate) clock_floor: Hlc,
    /// Writes may get times up to this.
    pub(crate) clock_reserved: Hlc,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) node: NodeId,
    pub(crate) shards: u16,
    pub(crate) clock: Clock,
    pub(crate) mailboxes: Vec<Mailbox<ShardMessage>>,
    /// What waits in each mailbox from peers.
    pub(crate) gates: Vec<Gate>,
    /// How much room each shard has for writes.
    pub(crate) crowding: Crowding,
    pub(crate) book: PeerBook,
    pub(crate) log: Arc<LogQueue>,
    pub(crate) jobs: JobQueue,
    pub(crate) cache_parts: CacheParts,
    pub(crate) metrics: Metrics,
    pub(crate) control: ControlLine,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) health: Board,
    pub(crate) standing: Standing,
    pub(crate) refusals: Refusals,
    pub(crate) files: Files,
    pub(crate) copy_limit: CopyLimit,
    own_place: OwnPlace,
    pub(crate) joining: Joining,
    pub(crate) scaling: Scaling,
    pub(crate) clients: AtomicUsize,
    pub(crate) client_memory: ClientMemory,
    pub(crate) admin: Admin,
    next_client: AtomicU64,
    next_session: AtomicU64,
    start: RwLock<StartState>,
    record: RwLock<Option<Arc<LayoutRecord>>>,
    /// The epoch that each shard works under, once what that has changed is on disk.
    shard_epochs: Vec<AtomicU64>,
    /// The epoch under which each shard has done its part for a change of the layout.
    shards_ready: Vec<AtomicU64>,
    /// The epoch of the last record that the folder notes as entered.
    entered: AtomicU64,
    /// For each member the last epoch for which it has said so.
    reports: Mutex<BTreeMap<MemberNumber, Epoch>>,
    topology: RwLock<Option<Arc<Topology>>>,
    maps: AtomicU64,
    membership: RwLock<Arc<MembershipView>>,
}

/// The budget for hints for all servers together, as a multiple of the budget for one.
const HINT_TARGETS: u64 = 4;

impl Shared {
    /// The hints that one shard may hold for servers that are down.
    pub(crate) fn hint_budget(&self) -> HintBudget {
        let target_bytes = self.settings.hint_bytes / u64::from(self.shards);
        HintBudget { target_bytes, total_bytes: target_bytes * HINT_TARGETS }
    }

    pub(crate) fn new(
        settings: Settings,
        node: NodeId,
        start: StartState,
        standing: Standing,
        addresses: KnownAddresses,
        control: std::sync::mpsc::SyncSender<Control>,
    ) -> Shared {
        let Options { shards, cache_bytes, .. } = settings.store_options();
        let shards = u16::try_from(shards).expect("at most 16");
        Shared {
            node,
            shards,
            cache_parts: CacheParts::new(cache_bytes, usize::from(shards)),
            clock: Clock::start(),
            mailboxes: (0..shards).map(|_| Mailbox::new(MAILBOX_REQUESTS)).collect(),
            gates: (0..shards).map(|_| Gate::default()).collect(),
            crowding: Crowding::default(),
            book: PeerBook::new(&settings.advertise, &settings.seeds, addresses),
            own_place: OwnPlace::new(&settings.advertise),
            joining: Joining::default(),
            scaling: Scaling::default(),
            log: Arc::new(LogQueue::default()),
            jobs: JobQueue::default(),
            metrics: Metrics::new(usize::from(shards)),
            control: ControlLine::new(control),
            lifecycle: Lifecycle::default(),
            health: Board::new(shards),
            standing,
            refusals: Refusals::default(),
            files: Files::now(),
            copy_limit: CopyLimit::default(),
            clients: AtomicUsize::new(0),
            client_memory: ClientMemory::new(settings.client_memory_bytes),
            admin: Admin::default(),
            next_client: AtomicU64::new(1),
            next_session: AtomicU64::new(0),
            start: RwLock::new(start),
            record: RwLock::new(None),
            shard_epochs: (0..shards).map(|_| AtomicU64::new(0)).collect(),
            shards_ready: (0..shards).map(|_| AtomicU64::new(0)).collect(),
            entered: AtomicU64::new(0),
            reports: Mutex::default(),
            topology: RwLock::new(None),
            maps: AtomicU64::new(0),
            membership: RwLock::default(),
            settings,
        }
    }

    /// The durable state of this start.
    pub(crate) fn start_state(&self) -> StartState {
        *self.start.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_start_state(&self, change: impl FnOnce(&mut StartState)) {
        change(&mut self.start.write().unwrap_or_else(PoisonError::into_inner));
    }

    /// The newest durable layout.
    pub(crate) fn layout(&self) -> Option<Arc<Layout>> {
        self.record().map(|record| Arc::clone(record.layout()))
    }

    /// The newest durable record: the layout, and the change that is under way.
    pub(crate) fn record(&self) -> Option<Arc<LayoutRecord>> {
        self.record.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_record(&self, record: Arc<LayoutRecord>) {
        self.book.follow(&record);
        self.health.note_record(self.clock.read().now.mono_ms);
        *self.record.write().unwrap_or_else(PoisonError::into_inner) = Some(record);
    }

    /// Notes that a shard works under the layout of this epoch, and wakes the control thread.
    pub(crate) fn shard_is_at(&self, shard: u16, epoch: Epoch) {
        self.shard_epochs[usize::from(shard)].store(epoch.0, Release);
        // If there is no room, the thread is awake.
        self.control.send(Control::Entered);
    }

    /// Whether all shards work under the layout of this epoch.
    pub(crate) fn all_shards_are_at(&self, epoch: Epoch) -> bool {
        self.shard_epochs.iter().all(|shard| shard.load(Acquire) >= epoch.0)
    }

    /// Notes that a shard has done its part for a change of the layout, under the record of this epoch. When all have,
    /// the other members are told.
    pub(crate) fn shard_is_ready(&self, shard: u16, epoch: Epoch) {
        self.shards_ready[usize::from(shard)].store(epoch.0, Release);
        self.report_ready();
    }

    /// Notes that the folder says that all shards work under the record of this epoch.
    pub(crate) fn note_entered(&self, epoch: Epoch) {
        self.entered.store(epoch.0, Release);
        self.report_ready();
    }

    /// Reports once all shards are ready and the record is entered, so that a restart cannot take the report back.
    fn report_ready(&self) {
        let epoch = Epoch(self.entered.load(Acquire));
        if self.shards_ready.iter().all(|shard| shard.load(Acquire) == epoch.0) {
            self.mailboxes[0].post(ShardMessage::Ready(epoch));
            let record = self.record();
            if let Some(me) = record.as_ref().and_then(|record| record.by_node(self.node)) {
                self.note_ready(me.number, epoch);
            }
        }
    }

    /// Notes that a member says that it has done its part under the record of this epoch.
    pub(crate) fn note_ready(&self, member: MemberNumber, epoch: Epoch) {
        let before = self.reports.lock().unwrap_or_else(PoisonError::into_inner).insert(member, epoch);
        if before != Some(epoch) {
            self.tell_all(|| ShardMessage::Reported(member, epoch));
            // If there is no room, the thread is awake.
            self.control.send(Control::Entered);
        }
    }

    /// What the members have said so.
    pub(crate) fn reports(&self) -> BTreeMap<MemberNumber, Epoch> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The routing map and its members.
    pub(crate) fn topology(&self) -> Option<Arc<Topology>> {
        self.topology.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_topology(&self, topology: Arc<Topology>) {
        *self.topology.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&topology));
        self.admin.maps.add(self.map_number() + 1, &topology, self.node, self.clock.read().now.mono_ms);
        self.maps.fetch_add(1, Relaxed);
    }

    /// How many routing maps there have been. Shows whether there is a new one without reading it.
    pub(crate) fn map_number(&self) -> u64 {
        self.maps.load(Relaxed)
    }

    /// What gossip knows about the members, at most a second old.
    pub(crate) fn membership(&self) -> Arc<MembershipView> {
        self.membership.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_membership(&self, view: MembershipView) {
        *self.membership.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(view);
    }

    /// Admission of a Redis or HTTP connection: counts it as a client, or as refused if connections or files are short.
    pub(crate) fn admit_client(&self, socket: RawFd) -> bool {
        if self.clients.load(Relaxed) >= self.settings.max_connections || !self.files.allow_client(socket) {
            self.metrics.refused_clients.fetch_add(1, Relaxed);
            return false;
        }
        self.clients.fetch_add(1, Relaxed);
        self.metrics.traffic.accepted.fetch_add(1, Relaxed);
        true
    }

    /// A number for a client connection.
    pub(crate) fn next_client(&self) -> u64 {
        self.next_client.fetch_add(1, Relaxed)
    }

    /// A number for a session with a peer. It is higher than all earlier ones, even those of earlier starts, whatever
    /// the clocks say. The highest bit puts it above the numbers of earlier versions, which were made from the wall
    /// clock.
    pub(crate) fn next_session(&self) -> u64 {
        (1 << 63) + (u64::from(self.start_state().starts) << 31) + self.next_session.fetch_add(1, Relaxed)
    }

    /// Leaves a message for every shard.
    pub(crate) fn tell_all(&self, message: impl Fn() -> ShardMessage) {
        self.mailboxes.iter().for_each(|mailbox| mailbox.post(message()));
    }

    /// Returns a guard that reports a failure if its thread panics.
    pub(crate) fn watch(self: &Arc<Self>, what: &'static str) -> ThreadGuard {
        ThreadGuard { shared: Arc::clone(self), what }
    }
}

/// See [`Shared::watch`].
#[derive(Debug)]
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

/// Why connections on the peer port were refused. Each reason is logged once per address, up to a limit.
#[derive(Debug, Default)]
pub(crate) struct Refusals(std::sync::Mutex<std::collections::BTreeSet<(std::net::IpAddr, String)>>);

impl Refusals {
    /// The number of reasons that are remembered. After that, refusals are not logged.
    const REMEMBERED: usize = 256;

    pub(crate) fn log_once(&self, from: std::net::SocketAddr, why: &str) {
        let mut seen = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if seen.len() < Refusals::REMEMBERED && seen.insert((from.ip(), why.to_owned())) {
            tracing::warn!(%from, why, "a peer's connection is refused; the same again will not be logged");
        }
    }
}
