//! One server: a disk and clocks that outlive its processes, and a process that runs the shards of `core`.
//!
//! It does with plain values what the real server does with threads, files and sockets: makes the identity durable before it is used, syncs
//! the log in groups, and collects the effects after every input.

pub mod files;
mod fitness;
mod gossip;
mod input;
mod layout_log;
mod layouts;
mod requests;
pub mod storage;

pub use input::ShardInput;

use self::{
    gossip::new_gossip,
    storage::{Disk, DiskWork, ShardStore},
};
use crate::{clock::Clock, event::Event};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber, NodeId},
    bug::Bug,
    changes::change::Apply,
    local::eviction::{Quota, UseScope, UseTracking},
    local::hints::HintBudget,
    membership::gossip::{Gossip, Verdict},
    membership::identity::Identity,
    membership::layout_log::{LayoutLog, LayoutRecord},
    placement::layout::RoutingMap,
    protocol::outbox::Outbox,
    records::slot::Slot,
    records::storage::{Loaded, PageLimit, Storage},
    shard::{Capacity, Durability, Shard, ShardConfig, ShardStats},
    time::hlc::{Hlc, Now},
    time::timekeeper::{Judgement, Timekeeper},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Low, so that repairs between data centres often wait.
const FAR_BYTES_PER_S: u64 = 200_000;
/// A shard's invariants are checked after one of this many inputs. A prime, so that the ticks of all shards have their turn.
const CHECK_EVERY: u64 = 31;

/// A shard, its store and its effects.
pub struct Unit {
    pub shard: Shard,
    pub store: ShardStore,
    pub out: Outbox,
}

/// A running process.
pub struct Process {
    pub units: Vec<Unit>,
    /// The record under which the shards work.
    pub record: Arc<LayoutRecord>,
    /// A record that the shards have begun to work under, until that is noted on disk.
    pub entering: Option<Epoch>,
    /// How many shards have done their part for a layout change, for each epoch.
    pub ready: BTreeMap<Epoch, usize>,
    pub identity: Identity,
    /// The server's part in the layout log.
    pub layout_log: LayoutLog,
    /// The server's part in gossip.
    pub gossip: Gossip,
    /// Decides which time the process uses.
    pub timekeeper: Timekeeper,
    /// Verdicts of gossip that are not in the list of the run yet.
    pub verdicts: Vec<(MemberNumber, Verdict)>,
    /// Whether the log is being synced.
    pub syncing: bool,
    /// Requests that wait for an answer, each with its shard and the time of its arrival in microseconds.
    pub open: BTreeMap<u64, (usize, u64)>,
    /// If the process was asked to stop: its deadline.
    pub stops_by_us: Option<u64>,
    /// Jobs for the disk that were started, each with the shard that created it.
    jobs: BTreeMap<u64, (usize, DiskWork)>,
    next_job: u64,
}

/// The state of a server's process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ProcessState {
    /// It runs.
    Running,
    /// It is paused and will go on.
    Paused,
    /// No process runs.
    Down,
}

/// A server.
pub struct SimServer {
    pub number: MemberNumber,
    pub node: NodeId,
    pub member_state: MemberState,
    /// How many processes have started, according to the identity of the last process.
    pub starts: u32,
    /// How many hints the last process still stored when it ended.
    pub left_hints: u64,
    pub state: ProcessState,
    /// The number of its process, from 1 on; events for earlier processes are ignored.
    pub process_number: u64,
    /// The size limits of namespaces, for its next process.
    pub quotas: Vec<Quota>,
    /// Whether its next process grants leases.
    pub allows_leases: bool,
    pub clock: Clock,
    pub disk: Disk,
    pub process: Option<Process>,
    /// Events that happened while the process was paused.
    pub held: Vec<Event>,
    /// How many times slower than usual the disk is.
    pub disk_slowness: u64,
    /// Whether the next sync of the log fails.
    pub sync_fails: bool,
    /// After the disk was lost: the next node id, and how many processes have started before.
    pub lost: Option<(NodeId, u32)>,
    shards: u16,
    anti_entropy: bool,
    gc: bool,
    hints: HintBudget,
    capacity: Capacity,
    apply: Apply,
    map: Option<Arc<RoutingMap>>,
    /// Requests that its processes ended on the fast path.
    pub fast_replies: u64,
    /// Inputs that its shards have handled.
    inputs: u64,
    /// Hints that its earlier processes refused.
    refused: u64,
    /// [`SimServer::attached`] of its earlier processes.
    attached: [u64; 2],
    pub(crate) bug: Bug,
}

/// How a process ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop {
    /// On request: everything is synced, and the identity is marked clean.
    Clean,
    /// Killed: what was written to files stays, even if it was not synced.
    Kill,
    /// Without power: what was not synced may be lost.
    Power,
}

/// How a server is set up.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// Its number in every layout.
    pub number: MemberNumber,
    /// Its node id.
    pub node: NodeId,
    /// How many shards each of its processes has.
    pub shards: u16,
    /// Whether it runs anti-entropy.
    pub anti_entropy: bool,
    /// Whether it collects what is deleted or expired.
    pub gc: bool,
    /// The most bytes of hints that a shard holds.
    pub hints: HintBudget,
    /// The capacities of each shard's in-memory tables, such as operations and Paxos promises.
    pub capacity: Capacity,
    /// Computes a read-modify-write.
    pub apply: Apply,
    /// The routing map, whose masters are the Paxos proposers.
    pub map: Option<Arc<RoutingMap>>,
    /// The injected bug.
    pub bug: Bug,
}

/// The sketches of a shard, so small that they overflow.
fn sketches(quotas: &[Quota], config: &ShardConfig) -> Vec<UseTracking> {
    let own = quotas.iter().filter(|it| Slot::from(it.namespace).cell() % config.shards == config.shard);
    own.filter_map(|it| {
        Some(UseTracking {
            scope: UseScope::Namespace(it.namespace),
            order: it.eviction.use_order()?,
            bytes: 128,
        })
    })
    .collect()
}

impl SimServer {
    /// A server with an empty data folder.
    pub fn new(config: ServerConfig, disk: Disk, clock: Clock) -> SimServer {
        SimServer {
            number: config.number,
            node: config.node,
            member_state: MemberState::Waits,
            starts: 0,
            left_hints: 0,
            state: ProcessState::Down,
            process_number: 0,
            quotas: Vec::new(),
            allows_leases: false,
            clock,
            disk,
            process: None,
            held: Vec::new(),
            disk_slowness: 1,
            sync_fails: false,
            lost: None,
            shards: config.shards,
            anti_entropy: config.anti_entropy,
            gc: config.gc,
            hints: config.hints,
            capacity: config.capacity,
            apply: config.apply,
            map: config.map,
            fast_replies: 0,
            inputs: 0,
            refused: 0,
            attached: [0; 2],
            bug: config.bug,
        }
    }

    /// Makes it one of the first members: `init` writes the first layout into its folder.
    pub fn init(&mut self, record: &LayoutRecord) -> Result<(), String> {
        let minted = Identity::mint(self.node);
        // `init` ended cleanly, so the first process has the first incarnation.
        self.disk.save_layout_record(record)?;
        self.disk.save_identity(&Identity { epoch: record.epoch(), clean: true, ..minted })?;
        self.member_state = MemberState::Member;
        Ok(())
    }

    /// Starts a process: runs recovery, makes the identity durable and creates the shards.
    pub fn start(&mut self, at_us: u64) -> Result<(), String> {
        self.clock.start(at_us);
        let now = self.clock.now(at_us);
        let stores = self.disk.open(self.shards, self.bug)?;
        let stored = self.disk.load_identity()?;
        let (identity, clock_floor) = stored.start(self.bug);
        self.disk.save_identity(&identity)?;
        let record =
            layouts::stored(&self.disk, identity.epoch).ok_or("the record of the layout is missing")?;
        // An earlier process may have begun to work under the next record, and notified other servers.
        let next = layouts::stored(&self.disk, Epoch(identity.epoch.0 + 1));
        let seed = at_us << 10 ^ u64::from(self.number.0);
        let layout_log =
            LayoutLog::new(self.number, Arc::clone(&record), self.disk.load_vote()?, seed, self.bug);
        let units = stores
            .into_iter()
            .zip(0..)
            .map(|(store, shard)| {
                let config = ShardConfig {
                    me: self.number,
                    incarnation: identity.incarnation,
                    starts: identity.starts,
                    shard,
                    shards: self.shards,
                    durability: Durability::Sync,
                    clock_floor,
                    clock_reserved: identity.reserved,
                    confirmed: true,
                    capacity: self.capacity,
                    hints: self.hints,
                    far_bytes_per_s: Some(FAR_BYTES_PER_S),
                    anti_entropy: self.anti_entropy,
                    gc: self.gc,
                    allows_leases: self.allows_leases,
                    apply: self.apply,
                    bug: self.bug,
                };
                let sketches = sketches(&self.quotas, &config);
                let mut shard = Shard::new(config, Arc::clone(&record));
                shard.set_routing_map(self.map.clone());
                shard.set_quotas(self.quotas.clone());
                shard.track_uses(&sketches);
                shard.on_clocks(Judgement::UNKNOWN);
                let mut unit = Unit { shard, store, out: Outbox::default() };
                if let Some(next) = &next {
                    unit.shard.on_record(Arc::clone(next), now, &mut unit.store, &mut unit.out);
                }
                unit
            })
            .collect();
        self.process_number += 1;
        self.state = ProcessState::Running;
        self.process = Some(Process {
            units,
            timekeeper: Timekeeper::new(now.mono_ms, now.machine_ms),
            gossip: new_gossip(self.number, identity.starts, &record, now, at_us),
            verdicts: Vec::new(),
            layout_log,
            record: next.unwrap_or(record),
            entering: None,
            ready: BTreeMap::new(),
            identity,
            syncing: false,
            open: BTreeMap::new(),
            stops_by_us: None,
            jobs: BTreeMap::new(),
            next_job: 0,
        });
        // The shards must know of damage before the first request.
        self.notify_damage(now);
        Ok(())
    }

    /// Replaces the disk by an empty one while no process runs. `node` is the server's next node id. The other members must
    /// decide a layout record with this id before the server can start.
    pub fn lose_disk(&mut self, empty: Disk, node: NodeId) -> Result<(), String> {
        // The number of starts that the other members have seen. A few may be missing, which the safety margin of `rejoin` covers.
        let starts = match &self.lost {
            Some((_, starts)) => *starts,
            None => self.disk.load_identity()?.starts,
        };
        (self.disk, self.lost) = (empty, Some((node, starts)));
        Ok(())
    }

    /// Makes a folder on the empty disk, as `clockwise rejoin` does.
    pub fn rejoin(&mut self, record: &LayoutRecord, at_us: u64) -> Result<(), String> {
        let Some((node, starts)) = self.lost.take() else { return Ok(()) };
        self.disk.vacate(record, self.number)?;
        let now = self.clock.now(at_us);
        self.disk.save_identity(&Identity::rejoin(node, starts, record.epoch(), now))
    }

    /// Ends the process. Returns the requests that were open.
    pub fn stop(&mut self, how: Stop) -> Result<BTreeSet<u64>, String> {
        self.state = ProcessState::Down;
        self.held.clear();
        self.refused = self.hints_refused();
        self.attached = self.attached();
        self.left_hints = self.stats().map(|stats| stats.hints.held).sum();
        let Some(mut process) = self.process.take() else { return Ok(BTreeSet::new()) };
        if how == Stop::Clean {
            process.units.iter_mut().for_each(|unit| unit.shard.end_stop(&mut unit.store));
        }
        self.starts = process.identity.starts;
        // The identity may say "clean" only after everything is on the disk.
        let stores = process.units.into_iter().map(|unit| unit.store).collect();
        self.disk.close(stores, how)?;
        if how == Stop::Clean {
            self.disk.save_identity(&Identity { clean: true, ..process.identity })?;
        }
        Ok(process.open.into_keys().collect())
    }

    /// The statistics of the running shards.
    pub fn stats(&self) -> impl Iterator<Item = ShardStats> + '_ {
        let units = self.process.iter().flat_map(|process| &process.units);
        units.map(|unit| unit.shard.stats())
    }

    /// Proposals that its processes have attached to their prepare, and how many of them were declined.
    pub fn attached(&self) -> [u64; 2] {
        let attached = self.stats().map(|stats| stats.attached);
        attached.fold(self.attached, |[sent, declined], it| [sent + it.sent, declined + it.declined])
    }

    /// Hints that its processes refused because there was no space.
    pub fn hints_refused(&self) -> u64 {
        self.refused + self.stats().map(|stats| stats.hints.refused).sum::<u64>()
    }

    /// Whether one of its shards is in the middle of a GC round.
    pub fn is_in_round(&self) -> bool {
        self.process.iter().flat_map(|process| &process.units).any(|unit| unit.shard.is_in_round())
    }

    /// Which shard owns a slot.
    pub fn shard_of(&self, slot: Option<Slot>) -> usize {
        slot.map_or(0, |slot| usize::from(slot.cell() % self.shards))
    }

    /// Whether the server owns a replica of a slot, according to the layout that it knows.
    pub fn owns(&self, slot: Slot) -> bool {
        self.process
            .as_ref()
            .is_some_and(|process| process.record.layout().owners(slot).contains(&self.number))
    }

    /// Gives an input to a shard. Take the effects with [`SimServer::take_effects`].
    pub fn drive(&mut self, shard: usize, input: ShardInput, at_us: u64) {
        let now = self.clock.now(at_us);
        let Some(process) = &mut self.process else { return };
        let hosts = shard == 0;
        let tick = matches!(input, ShardInput::Tick);
        let Some(Unit { shard, store, out }) = process.units.get_mut(shard) else { return };
        match input {
            ShardInput::Request(ticket, request) => requests::begin(shard, ticket, request, now, store, out),
            ShardInput::List(ticket, list) => shard.on_list(ticket, list, now, store, out),
            ShardInput::Snapshot(ticket, query) => shard.on_snapshot(ticket, query, now, store, out),
            ShardInput::Changes(ticket, query) => shard.on_changes(ticket, query, now, store, out),
            ShardInput::DutyDone(duty, replies) => shard.on_duty_done(duty, replies, now, store, out),
            ShardInput::Message(from, message) => match crate::frame::batched(&message) {
                Some(message) => shard.on_batch(from, &[message], now, store, out),
                None => shard.on_message(from, message, now, store, out),
            },
            ShardInput::Bytes(from) => shard.on_batch(from, &[], now, store, out),
            ShardInput::Loaded(mut loaded) => {
                store.note_loaded(&mut loaded);
                shard.on_loaded(loaded, now, store, out)
            }
            ShardInput::Durable => shard.on_durable(now, store, out),
            ShardInput::Tick => shard.on_tick(now, store, out),
            ShardInput::Link(peer, state) => shard.on_link(peer, state, now, store, out),
            ShardInput::SendFailed(peer, message) => shard.on_send_failed(peer, &message, now, store, out),
            ShardInput::LinkFull(peer, message) => shard.on_link_full(peer, &message, now, store, out),
            ShardInput::Record(record) => shard.on_record(record, now, store, out),
            ShardInput::LayoutLog(sends) => shard.send_layout_messages(sends, now, store, out),
            ShardInput::Incarnation(incarnation) => shard.on_incarnation(incarnation),
            ShardInput::Stop => shard.begin_stop(now, store, out),
            ShardInput::Reserved(reserved) => shard.on_hlc_reserved(reserved),
        }
        self.inputs += 1;
        // An injected bug must be found by the checkers of clients, which it tests.
        if self.inputs.is_multiple_of(CHECK_EVERY) && self.bug == Bug::None {
            shard.check_invariants();
        }
        self.fast_replies += out.fast_replies.len() as u64;
        requests::complete_replies(shard.record().epoch(), now, out);
        if hosts {
            process.host_gossip(tick, now);
            if let Some(ahead_ms) = process.judge_clocks(tick, now) {
                self.clock.use_time_offset(ahead_ms, at_us);
            }
        }
    }

    /// The effects of the first shard that has any.
    pub fn take_effects(&mut self) -> Option<(usize, Outbox)> {
        let units = &mut self.process.as_mut()?.units;
        let at = units.iter().position(|unit| !unit.out.is_empty())?;
        Some((at, std::mem::take(&mut units[at].out)))
    }

    /// How many shards a process has.
    pub fn shards(&self) -> usize {
        usize::from(self.shards)
    }

    /// Whether a sync of the log is needed and none runs yet.
    pub fn sync_due(&mut self) -> Result<bool, String> {
        let Some(process) = self.process.as_mut().filter(|process| !process.syncing) else {
            return Ok(false);
        };
        process.units.iter_mut().for_each(|unit| unit.store.is_due |= unit.shard.awaits_log());
        let stores = process.units.iter_mut().map(|unit| &mut unit.store);
        process.syncing = self.disk.write_log(stores)?;
        Ok(process.syncing)
    }

    /// The sync of the log is done.
    pub fn synced(&mut self) -> Result<(), String> {
        let Some(process) = &mut self.process else { return Ok(()) };
        process.syncing = false;
        let stores = process.units.iter_mut().map(|unit| &mut unit.store);
        self.disk.synced(stores)
    }

    /// Flushes all memtables.
    pub fn flush_all(&mut self) {
        for unit in self.process.iter_mut().flat_map(|process| &mut process.units) {
            unit.store.engine.freeze_all();
        }
    }

    /// Lets time pass for the stores.
    pub fn tick_stores(&mut self, at_us: u64) {
        self.notify_damage(self.clock.now(at_us));
        let Some(process) = &mut self.process else { return };
        process.units.iter_mut().for_each(|unit| unit.store.is_due = true);
        self.disk.tick(process.units.iter_mut().map(|unit| &mut unit.store));
    }

    /// Notifies the shards of the damage that the stores have found.
    fn notify_damage(&mut self, now: Now) {
        let Some(process) = &mut self.process else { return };
        for Unit { shard, store, out } in &mut process.units {
            let slots = store.take_damaged();
            shard.on_slots_damaged(slots.into_iter(), now, store, out);
        }
    }

    /// Starts the jobs for the disk that shards have created. Returns their numbers.
    pub fn take_jobs(&mut self) -> Vec<u64> {
        let Some(process) = &mut self.process else { return Vec::new() };
        let mut numbers = Vec::new();
        for (shard, unit) in process.units.iter_mut().enumerate() {
            for work in unit.store.take_work() {
                process.next_job += 1;
                process.jobs.insert(process.next_job, (shard, work));
                numbers.push(process.next_job);
            }
        }
        numbers
    }

    /// Runs a job. Returns the shard that created it, and the lookups that it answers.
    pub fn run_job(&mut self, job: u64) -> (usize, Vec<Loaded>) {
        let Some(process) = &mut self.process else { return (0, Vec::new()) };
        let Some((shard, work)) = process.jobs.remove(&job) else { return (0, Vec::new()) };
        (shard, self.disk.run(work, &mut process.units[shard].store))
    }

    /// All records of a slot, read from the disk at once. `None` if the store does not give all of them.
    pub fn records_of(&mut self, slot: Slot, at_us: u64) -> Option<Vec<(Bytes, Bytes)>> {
        let shard = self.shard_of(Some(slot));
        let limit = PageLimit { records: usize::MAX, bytes: usize::MAX };
        let job = self.process.as_mut()?.units[shard].store.page(slot, None, limit);
        let mut records = None;
        for number in self.take_jobs() {
            let (shard, loaded) = self.run_job(number);
            for loaded in loaded {
                match loaded {
                    Loaded::Page(page) if page.job == job => records = page.result.ok().map(|_| page.records),
                    other => self.drive(shard, ShardInput::Loaded(other), at_us),
                }
            }
        }
        records
    }

    /// Makes an incarnation durable.
    pub fn take_incarnation(&mut self, incarnation: u32) -> Result<u32, String> {
        let Some(process) = &mut self.process else { return Ok(incarnation) };
        process.identity.incarnation = process.identity.incarnation.max(incarnation);
        self.disk.save_identity(&process.identity)?;
        Ok(process.identity.incarnation)
    }

    /// Makes a reservation of the clock durable.
    pub fn reserve(&mut self, wanted: Hlc) -> Result<Hlc, String> {
        let Some(process) = &mut self.process else { return Ok(wanted) };
        process.identity.reserved = process.identity.reserved.max(wanted);
        self.disk.save_identity(&process.identity)?;
        Ok(process.identity.reserved)
    }

    /// Whether its process has begun to stop.
    pub fn is_stopping(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.stops_by_us.is_some())
    }
}

/// How far a server is on its way into the cluster and out of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemberState {
    /// The server waits to be added. Its folder is empty.
    Waits,
    /// The server has its first layout record, and has not entered it yet.
    Joins,
    /// The server is a member.
    Member,
    /// The server has left. No process starts on its folder again.
    Left,
}
