//! Starts a server: binds the sockets, recovers the data, starts the threads. Also stops them in order.

use super::{ServerHandle, reload::start_reload_thread};
use crate::state::queues::Control;
use crate::{
    background::control::start_control_thread,
    background::disk::{start_job_threads, start_log_thread, sync_and_rest},
    background::eviction::start_eviction_thread,
    background::policy::start_policy_thread,
    folder::Folder,
    settings::{
        Settings,
        run_time::{Effective, Texts},
    },
    shard::{Listeners, start_shard},
    state::Shared,
    state::cluster::{StartState, policy::PolicyEvent},
    state::queues::{ControlQueue, Exit, ShardMessage},
};
use clockwise_core::{limits::GRANT_MS, membership::witness::Process, records::storage::record_time};
use clockwise_policy::PolicyRecord;
use clockwise_store::{OpenError, Opened, Options, RecoveryReport};
use clockwise_wire::namespace::ReadMode;
use socket2::{Domain, Protocol, Socket, Type};
use std::{
    io,
    net::{SocketAddr, TcpListener},
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

/// Why a server does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A socket cannot be bound.
    #[error("cannot listen on {address} ({name}): {error}")]
    Bind {
        /// The name of the socket, such as `peer`.
        name: &'static str,
        /// The address that could not be bound.
        address: SocketAddr,
        /// The error from the operating system.
        error: io::Error,
    },
    /// The data cannot be opened.
    #[error("{0}")]
    Open(OpenError),
    /// A thread cannot be started, or the machine has no randomness.
    #[error("cannot start: {0}")]
    Machine(io::Error),
}

/// See [`Server::start`].
#[derive(Debug)]
pub struct Server;

/// Threads in the order in which they end.
struct Threads {
    eviction: JoinHandle<()>,
    shards: Vec<JoinHandle<()>>,
    jobs: Vec<JoinHandle<()>>,
    log: JoinHandle<()>,
    policy: JoinHandle<()>,
    control: JoinHandle<Folder>,
}

impl Server {
    /// Binds all sockets and starts on them.
    pub fn start(settings: Settings, folder: Folder) -> Result<ServerHandle, StartError> {
        let listeners = Listeners::bind(&settings)?;
        Server::start_on(listeners, settings, folder)
    }

    /// Recovers the data and starts the threads. When this returns, the server answers, as far as its layout and peers
    /// allow. Connections that arrive earlier wait in the listen backlog.
    pub fn start_on(
        listeners: Listeners,
        settings: Settings,
        mut folder: Folder,
    ) -> Result<ServerHandle, StartError> {
        // The size of log segments follows from the disk's reserve, and is fixed when the data is opened.
        let stored = folder.policy().document().map(|document| document.policy().settings.clone());
        let values = Effective::new(&settings.own, &Texts::new(), &stored.unwrap_or_default(), None).values;
        crate::access::budgets::raise_limit(values.max_connections);
        let mut options = settings.store_options(&values);
        options.allows_key_ranges = !folder.is_of_older_release();
        let opened = open(options, &folder)?;
        let before = folder.identity.incarnation;
        take_new_incarnation_after_loss(&mut folder, &opened.report)?;
        let start = StartState {
            incarnation: folder.identity.incarnation,
            fresh: !folder.clean_start || folder.identity.incarnation > before,
            starts: folder.identity.starts,
            clock_floor: folder.clock_floor,
            clock_reserved: folder.identity.reserved,
        };
        let (control, steps) = ControlQueue::open();
        let process = Process { starts: folder.identity.starts, run: random()? };
        let (node, witness) = (folder.identity.node, folder.witness.clone());
        let addresses = std::mem::take(&mut folder.addresses);
        let mut shared = Shared::new(settings, node, start, process, witness, addresses, control);
        shared.encryption.is_required =
            folder.requires_encryption(&shared.settings).map_err(StartError::Machine)?;
        let shared = Arc::new(shared);
        if let Some(path) = &shared.settings.audit_log {
            shared.audit.file.open(path).map_err(StartError::Machine)?;
        }
        shared.copy_limit.restore(&folder.copy_limit());
        shared.history.flushes.restore(&folder.flushes());
        shared.scaling.pause(folder.scaling_is_paused());
        shared.metrics.recovered(&opened.report);
        load_policy(&shared, &folder);
        load_layout(&shared, &folder);
        crate::state::run_time::refresh(&shared);
        crate::background::dns_cache::hold_clients_back(&shared).map_err(StartError::Machine)?;
        let threads =
            start_threads(&shared, opened, folder, listeners, steps).map_err(StartError::Machine)?;
        shared.tls.iter().for_each(|tls| tls.log_certificate());
        let reload = start_reload_thread(&shared).map_err(StartError::Machine)?;
        let supervisor = Arc::clone(&shared);
        thread::Builder::new()
            .name("supervisor".to_owned())
            .spawn(move || supervise(&supervisor, threads))
            .map_err(StartError::Machine)?;
        Ok(ServerHandle::new(shared, reload))
    }
}

/// Gives the shards their layout. On the folder of an older release they only open links, and leave the data alone until the control thread
/// starts them. So a server that was replaced too early can go back.
fn load_layout(shared: &Shared, folder: &Folder) {
    // An earlier process may have begun to work under a later record, and told others so.
    for record in folder.records() {
        shared.set_record(Arc::clone(&record));
        match folder.is_of_older_release() {
            true => shared.mailboxes.broadcast(|| ShardMessage::PeerShards),
            false => shared.mailboxes.broadcast(|| ShardMessage::Record(Arc::clone(&record))),
        }
    }
    shared.identity.confirm_if_enough();
    if folder.is_of_older_release() && !shared.identity.has_met_majority() {
        shared.lifecycle.set_awaits_upgrade(true);
        tracing::warn!("{}", crate::reports::status::health::AWAITS_UPGRADE);
    }
}

/// Enforces the stored policy. Requests wait if the copy is missing, or if an edit may have happened without this server.
fn load_policy(shared: &Shared, folder: &Folder) {
    let record = folder.policy();
    let members = folder.records().iter().map(|record| record.everyone().len()).max().unwrap_or(0);
    if record.is_missing() && members == 0 {
        // The last process ended before it had joined a cluster.
        return shared.policy.publish(PolicyRecord::Unedited);
    }
    if matches!(record, PolicyRecord::Damaged) {
        tracing::error!(
            "the record `policy` is damaged: nothing is served until another copy of it is found"
        );
    }
    if record.is_missing() || members > 1 {
        shared.policy.suspend();
    }
    shared.policy.publish(record);
}

fn random() -> Result<u64, StartError> {
    getrandom::u64().map_err(|error| StartError::Machine(io::Error::other(error.to_string())))
}

/// A clean stop promises that every write that this server created is in the data. If recovery finds that data is
/// missing, the promise is broken and the incarnation must not be used further, because its dots could be used twice.
fn take_new_incarnation_after_loss(folder: &mut Folder, report: &RecoveryReport) -> Result<(), StartError> {
    report_recovery(report);
    let lost = folder.clean_start && folder.record.is_some() && (report.created || !report.clean);
    if !lost {
        return Ok(());
    }
    let incarnation = folder.identity.incarnation.saturating_add(1);
    tracing::warn!(incarnation, "the last stop was noted as clean, but data is missing: new incarnation");
    folder.take_incarnation(incarnation).map_err(StartError::Machine)
}

/// Logs what recovery found. Damage may affect all slots of a cell, so only the number of damaged slots is logged.
fn report_recovery(report: &RecoveryReport) {
    let RecoveryReport { created, clean, batches, replayed, torn_bytes, tables, orphans, .. } = *report;
    tracing::info!(created, clean, batches, replayed, torn_bytes, tables, orphans, "data recovered");
    if report.damaged_log_places > 0 || !report.damaged_slots.is_empty() {
        tracing::error!(
            damaged_log_places = report.damaged_log_places,
            damaged_tables = ?report.damaged_tables,
            damaged_slots = report.damaged_slots.len(),
            "some of the data is damaged and is not served: these slots need their other replicas"
        );
    }
}

fn open(options: Options, folder: &Folder) -> Result<Opened, StartError> {
    let options = Options {
        hash_seed: random()?,
        record_time,
        cold_above_bytes: crate::settings::machine_memory_bytes().unwrap_or(u64::MAX),
        merge_delay_ticks: crate::limits::MERGE_DELAY_S,
        sync_part: sync_and_rest,
        ..options
    };
    clockwise_store::open(Arc::clone(&folder.disk), options).map_err(StartError::Open)
}

fn start_threads(
    shared: &Arc<Shared>,
    opened: Opened,
    folder: Folder,
    listeners: Listeners,
    steps: std::sync::mpsc::Receiver<Control>,
) -> io::Result<Threads> {
    let disk = Arc::clone(&folder.disk);
    let control = start_control_thread(shared, folder, steps)?;
    let log = start_log_thread(shared, opened.log)?;
    let jobs = start_job_threads(shared, &disk)?;
    let mut listeners = Some(listeners);
    let mut shards = Vec::new();
    for (id, engine) in (0..shared.shards).zip(opened.engines) {
        shards.push(start_shard(id, shared, engine, listeners.take())?);
    }
    let policy = start_policy_thread(shared)?;
    let eviction = start_eviction_thread(shared, disk)?;
    Ok(Threads { eviction, shards, jobs, log, policy, control })
}

/// Waits for the stop and ends the threads in order: first the shards, which create writes, then the log, and last the
/// control thread, after which the folder is marked as cleanly stopped.
fn supervise(shared: &Arc<Shared>, threads: Threads) {
    shared.lifecycle.wait_for_stop();
    let grace = shared.admin.blocked.grace(shared.clock.read().now.mono_ms);
    if shared.policy.current().namespaces.iter().any(|it| it.reads == ReadMode::Local) {
        shared.mailboxes.broadcast(|| ShardMessage::EndLeases);
        shared.lifecycle.wait_for_failure(Duration::from_millis(GRANT_MS));
    }
    if !grace.is_zero() && shared.lifecycle.failure().is_none() {
        // No new connection is accepted, so Sentinel must name the successor at once.
        shared.mailboxes[0].post(ShardMessage::Announcement);
        shared.lifecycle.wait_for_failure(grace);
    }
    shared.mailboxes.broadcast(|| ShardMessage::Stop);
    let joined = |handle: JoinHandle<()>| {
        // A panic was reported by the thread's guard.
        let _ = handle.join();
    };
    shared.eviction.wake();
    if shared.lifecycle.failure().is_none() {
        joined(threads.eviction);
        threads.shards.into_iter().for_each(joined);
        shared.jobs.close();
        threads.jobs.into_iter().for_each(joined);
        shared.log.close();
        joined(threads.log);
    }
    shared.audit.file.close();
    shared.policy.send(PolicyEvent::End);
    joined(threads.policy);
    shared.control.send_blocking(Control::End);
    let exit = match (shared.lifecycle.failure(), threads.control.join()) {
        (Some(why), _) if shared.lifecycle.is_retired() => Exit::Retired(why),
        (Some(why), _) => Exit::Failed(why),
        (None, Ok(mut folder)) => match folder.stop_cleanly() {
            Ok(()) => Exit::Clean,
            Err(error) => Exit::Failed(format!("the clean stop could not be recorded: {error}")),
        },
        (None, Err(_)) => Exit::Failed("the control thread panicked".to_owned()),
    };
    tracing::info!(?exit, "stopped");
    shared.lifecycle.end(exit);
}

/// Connections that the kernel queues until they are accepted.
const BACKLOG: i32 = 1_024;

impl Listeners {
    /// Binds the sockets of the data path. This comes first, so that a port in use does not leave a server half started.
    pub fn bind(settings: &Settings) -> Result<Listeners, StartError> {
        let Settings { listen, namespace_sockets, .. } = settings;
        let at = |name, address| bind(address).map_err(|error| StartError::Bind { name, address, error });
        Ok(Listeners {
            peer: at("peer", listen.peer)?,
            cluster: at("cluster", listen.cluster)?,
            plain: at("plain", listen.plain)?,
            sentinel: settings.sentinel_socket.map(|address| at("sentinel", address)).transpose()?,
            namespaces: namespace_sockets
                .iter()
                .map(|(_, address)| at("namespace", *address))
                .collect::<Result<_, _>>()?,
        })
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    // A restarted server must not wait until the connections of its last process have timed out.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}
