//! The state that a shard's thread owns, and how inputs reach `core`.
//!
//! Inputs are handled as they arrive: they change the state and leave effects in the outbox. The flush
//! ([`super::flush`]) carries these out once per wake-up. Nothing here blocks, and the state is never borrowed for
//! longer than one step of a task.

use super::{arena::Arena, output::socket_calls, room::Room, store::Store, ticker::Ticker, tickets::Tickets};
use crate::{
    limits::PUBLISH_MS,
    peer::Links,
    policy::ThreadPolicy,
    redis::{Connection, ReadySockets},
    shared::{
        ConnectionId, Crossing, MapKeeper, OwnLoad, Seq, ShardMessage, Shared, clock::Reading,
        metrics::ShardMetrics,
    },
};
use bytes::Bytes;
use clockwise_core::{
    bug::Bug,
    gossip::{Gossip, ProtocolLevel},
    ids::{Epoch, MemberNumber},
    layout_log::LayoutRecord,
    message::{ChainMessage, Message},
    outbox::Outbox,
    shard::{LinkState, Shard, ShardConfig},
    slot::Slot,
};
use clockwise_kernel::SocketCalls;
use clockwise_store::{Engine, Flushed, Job, checkpoint::Part};
use std::{
    cell::RefCell,
    io,
    rc::Rc,
    sync::{Arc, mpsc::Sender},
    task::Waker,
    time::Duration,
};

/// The state, as the tasks of its thread share it.
pub(crate) type ShardRef = Rc<RefCell<ShardState>>;

/// Messages that wait for the flush.
#[derive(Default)]
pub(super) struct Outgoing {
    pub(super) requests: Vec<ShardMessage>,
    pub(super) answers: Vec<ShardMessage>,
    /// Messages from peers that arrived at this shard but are for another.
    pub(super) crossing: Crossing,
}

/// See the module.
pub(crate) struct ShardState {
    /// Which shard, from 0.
    pub(crate) id: u16,
    pub(crate) shared: Arc<Shared>,
    /// The logic of the shard. `None` until there is a layout.
    pub(crate) core: Option<Shard>,
    pub(super) store: Store,
    pub(super) outbox: Outbox,
    pub(crate) tickets: Tickets,
    pub(crate) connections: Arena<ConnectionId, Connection>,
    /// Writes of clients that wait for their turn.
    pub(crate) room: Room,
    pub(crate) links: Links,
    pub(crate) ready_sockets: ReadySockets,
    /// `None` without io_uring.
    pub(crate) socket_calls: Option<SocketCalls>,
    pub(crate) policy: ThreadPolicy,
    /// The messages for each shard of this server.
    pub(super) outgoing: Vec<Outgoing>,
    /// The largest recent reply, in bytes; halved every second.
    pub(crate) large_reply: usize,
    /// Commands whose replies are rendered: their index in the metrics, and when they started. The flush records how
    /// long they took.
    pub(crate) ended: Vec<(usize, u64)>,
    /// Connections with something to write.
    pub(super) dirty_clients: Vec<ConnectionId>,
    /// Connections that wait in `WAIT`, with the places of their replies.
    pub(crate) waits: Vec<(ConnectionId, Seq)>,
    /// Connections whose command waits for the end of a pause.
    pub(crate) paused: Vec<ConnectionId>,
    /// Commands that overload has held up until the next tick; at most one for each connection.
    pub(crate) resting: Vec<(ConnectionId, Seq)>,
    /// Connections that are to be closed once their last reply is sent.
    pub(crate) leaving: Vec<ConnectionId>,
    /// Links with something to write.
    pub(crate) dirty_links: Vec<(MemberNumber, u16)>,
    /// Commands over several keys with large replies, which wait until other such commands are done.
    pub(crate) large_gathers: Vec<(ConnectionId, Seq)>,
    /// When one of `large_gathers` last continued, in monotonic milliseconds.
    pub(crate) gathered_ms: u64,
    /// When clients last read replies while `large_gathers` waited, in monotonic milliseconds.
    pub(crate) clients_read_ms: u64,
    /// The memory of all clients when `large_gathers` were last checked, in bytes.
    pub(crate) clients_held: usize,
    /// The number of refused clients when this shard last checked.
    pub(crate) refusals_seen: u64,
    /// Up to this time, in monotonic microseconds, the commands of unauthenticated clients have used up their share of
    /// the shard's time. Further ones wait until then.
    pub(crate) strangers_us: u64,
    /// The clocks, read at the beginning of the current step.
    pub(crate) reading: Reading,
    /// The flush must run.
    pub(super) due: bool,
    pub(super) flusher: Option<Waker>,
    /// A buffer for the messages of a link, which is empty between two steps.
    pub(crate) parsed: Vec<Message>,
    /// Buffers of the flush, which are empty between two runs.
    pub(super) jobs: Vec<Job>,
    pub(super) flushed: Vec<Flushed>,
    /// Receives this shard's part of a backup.
    pub(super) checkpoint: Option<Sender<io::Result<Part>>>,
    /// The shard is stopping and accepts nothing new.
    pub(crate) stopping: bool,
    /// This shard's counters.
    pub(crate) metrics: Arc<ShardMetrics>,
    /// The server's gossip; only in shard 0.
    pub(super) gossip: Option<Gossip>,
    /// How much of the machine the server uses; measured by shard 0 only.
    pub(super) own_load: OwnLoad,
    /// Decides when there is a new routing map; only in shard 0.
    map: MapKeeper,
    /// The number of the routing map that `core` has.
    proposers_map: Option<u64>,
    /// Whether the versions of all members have been known once.
    pub(super) knows_versions: bool,
    /// Connections whose command waits for the first map.
    map_waits: Vec<ConnectionId>,
    /// Writes were refused at the last check because the disk is nearly full.
    disk_full: bool,
    /// The epoch of the last record of which everything is on disk.
    entered: Epoch,
    pub(super) ticker: Ticker,
    /// When the gauges were set, in monotonic milliseconds.
    published_ms: u64,
    /// The number of live keys, and after how many changes they were counted. Counting visits every slot.
    live_keys: Option<(u64, u64)>,
}

impl ShardState {
    pub(super) fn new(id: u16, shared: Arc<Shared>, engine: Engine, ticker: Ticker) -> ShardState {
        let outgoing = (0..shared.shards).map(|_| Outgoing::default()).collect();
        let reading = shared.clock.read();
        let log = Arc::clone(&shared.log);
        ShardState {
            id,
            core: None,
            store: Store::new(engine, log),
            outbox: Outbox::default(),
            tickets: Tickets::new(),
            connections: Arena::new(),
            room: Room::new(),
            links: Links::new(id, shared.shards),
            ready_sockets: ReadySockets::default(),
            socket_calls: shared
                .settings
                .io_uring
                .then(|| socket_calls(id, shared.files.are_many()))
                .flatten(),
            policy: ThreadPolicy::new(shared.settings.batch_scheduling),
            outgoing,
            large_reply: 0,
            ended: Vec::new(),
            dirty_clients: Vec::new(),
            waits: Vec::new(),
            paused: Vec::new(),
            resting: Vec::new(),
            leaving: Vec::new(),
            dirty_links: Vec::new(),
            large_gathers: Vec::new(),
            gathered_ms: 0,
            clients_read_ms: 0,
            clients_held: 0,
            refusals_seen: 0,
            strangers_us: 0,
            reading,
            due: false,
            flusher: None,
            parsed: Vec::new(),
            jobs: Vec::new(),
            flushed: Vec::new(),
            checkpoint: None,
            stopping: false,
            metrics: Arc::clone(&shared.metrics.shards[usize::from(id)]),
            gossip: None,
            own_load: OwnLoad::new(
                shared.shards,
                shared.settings.memory_bytes,
                shared.settings.autoscale_cool_down_ms,
            ),
            map: MapKeeper::default(),
            proposers_map: None,
            knows_versions: false,
            map_waits: Vec::new(),
            disk_full: false,
            entered: Epoch(0),
            ticker,
            published_ms: 0,
            live_keys: None,
            shared,
        }
    }

    /// Reads the clocks. Called at the beginning of every step that handles an input.
    pub(crate) fn begin(&mut self) {
        self.reading = self.shared.clock.read_after(Some(self.reading.now));
    }

    /// Which shard of this server owns a slot.
    pub(crate) fn owner_of(&self, slot: Slot) -> u16 {
        slot.cell() % self.shared.shards
    }

    /// Notes that the links to a peer are up or down.
    pub(crate) fn on_link(&mut self, peer: MemberNumber, state: LinkState) {
        if let Some(core) = &mut self.core {
            core.on_link(peer, state, self.reading.now, &mut self.store, &mut self.outbox);
            self.flush_later();
        }
    }

    /// Whether a connection must wait for the first routing map: a server that has just started waits for its peers
    /// before it makes one. The connection is woken when the map exists.
    pub(crate) fn waits_for_map(&mut self, connection: ConnectionId) -> bool {
        let waits = self.shared.topology().is_none() && self.shared.layout().is_some();
        if waits {
            self.map_waits.push(connection);
        }
        waits
    }

    /// Whether nothing is in flight, so that the next tick may come later.
    pub(super) fn rests(&self) -> bool {
        let core = self.core.as_ref().is_some_and(|core| core.rests(self.reading.now));
        let waits = self.room.waits()
            || !self.waits.is_empty()
            || !self.large_gathers.is_empty()
            || !self.map_waits.is_empty()
            || !self.paused.is_empty()
            || !self.resting.is_empty()
            || !self.leaving.is_empty()
            || self.map.is_computing();
        // Clients whose memory is counted are checked with every tick.
        let holds = self.shared.client_memory.held() > 0;
        core && self.tickets.len() == 0 && !waits && !holds && !self.stopping
    }

    /// Handles a tick.
    pub(super) fn on_tick(&mut self) {
        self.see_to_waits();
        self.resend_refused();
        self.see_to_others();
        self.see_entered();
        self.judge_clocks();
        if !self.map_waits.is_empty() && self.shared.topology().is_some() {
            for connection in std::mem::take(&mut self.map_waits) {
                if let Some(client) = self.connections.get_mut(connection) {
                    client.wake();
                }
            }
        }
        self.choose_proposers();
        self.learn_versions();
        if let Some(core) = &mut self.core {
            core.on_tick(self.reading.now, &mut self.store, &mut self.outbox);
            if core.wants_confirmation() {
                self.shared.confirm_alone(self.reading.now, true);
            }
            self.host_gossip(true);
            if !self.outbox.is_empty() || self.store.has_work() {
                self.flush_later();
            }
        }
    }

    /// Tells `core` which servers propose changes, if the routing map is new.
    fn choose_proposers(&mut self) {
        let number = self.shared.map_number();
        if let Some(core) = self.core.as_mut().filter(|_| self.proposers_map != Some(number)) {
            let topology = self
                .shared
                .topology()
                .filter(|_| self.shared.membership().protocol().at_most >= ProtocolLevel::V3);
            core.set_routing_map(topology.map(|topology| Arc::clone(&topology.map)));
            self.proposers_map = Some(number);
        }
    }

    /// Publishes the state of the shard for other threads: a new routing map at once, gauges once a second.
    pub(super) fn publish(&mut self) {
        let Some(core) = &self.core else { return };
        let now_ms = self.reading.now.mono_ms;
        let own = core.layout().by_node(self.shared.node);
        if self.id == 0
            && let Some(topology) = self.map.look(
                core.layout(),
                own.map_or(&self.shared.settings.dc, |member| &member.dc),
                &|peer| core.is_live(peer),
                // Clients should be elsewhere before a member leaves.
                &|it| core.is_clock_wrong(it) || core.record().leaves(it),
                now_ms,
            )
        {
            let live: Vec<String> = topology.live.iter().map(ToString::to_string).collect();
            tracing::info!(live = live.join(" "), rows = topology.map.rows.len(), "new routing map");
            self.shared.set_topology(Arc::new(topology));
        }
        if now_ms < self.published_ms + PUBLISH_MS && self.published_ms > 0 {
            return;
        }
        self.published_ms = now_ms.max(1);
        if self.id == 0 {
            self.shared.confirm_alone(self.reading.now, false);
            self.shared.metrics.measure_rates(now_ms);
        }
        self.large_reply /= 2;
        let (up, wanted) = self.links.count();
        self.metrics.links_up.set(up);
        self.metrics.links_wanted.set(wanted);
        self.store.engine.tick();
        self.store.touch();
        let mut engine = self.store.engine.stats();
        self.live_keys.take_if(|(_, changes)| *changes != engine.applies);
        let count = || (self.store.engine.live_keys(), engine.applies);
        let (live_keys, _) = *self.live_keys.get_or_insert_with(count);
        engine.disk_full |= self.shared.log.is_stalled();
        let part = self.shared.cache_parts.report(
            usize::from(self.id),
            engine.cold_reads,
            engine.index_bytes as usize,
        );
        self.store.engine.set_cache_bytes(part);
        let was_full = std::mem::replace(&mut self.disk_full, engine.disk_full);
        self.metrics.set_gauges(
            core.record().epoch(),
            core.stats(),
            engine,
            live_keys,
            core.hints_held().collect(),
            core.collect_waits(),
            core.rebuilds_wait_for(),
        );
        // All shards share one disk, so only one logs this.
        match (was_full, self.disk_full) {
            (false, true) if self.id == 0 => {
                tracing::warn!("the disk is nearly full: writes are refused, reads go on");
            }
            (true, false) if self.id == 0 => tracing::info!("there is disk space again: writes are taken"),
            _ => {}
        }
        self.give_back_files();
        self.make_room_for_clients();
        self.publish_membership();
        self.note_abilities();
        self.repair_damage();
    }

    /// Tells the links and the core what all members are able to do.
    fn note_abilities(&mut self) {
        let protocol = self.shared.membership().protocol();
        self.links.note_ability(protocol.at_least >= ProtocolLevel::V2);
        if let Some(core) = &mut self.core {
            core.set_protocol(protocol);
        }
        // The versions of the members may have changed.
        self.proposers_map = None;
    }

    /// Declares slots complete by order of an operator, or all slots if none are named.
    pub(super) fn on_force_complete(&mut self, named: Option<&[Slot]>) {
        let Some(core) = &mut self.core else { return };
        let (now, store, out) = (self.reading.now, &mut self.store, &mut self.outbox);
        let forced = match named {
            Some(slots) => core.force_complete(slots.iter().copied(), now, store, out),
            None => core.force_complete(Slot::all(), now, store, out),
        };
        if forced > 0 {
            tracing::warn!(
                forced,
                "slots are taken for complete by order: acknowledged writes may lack in them, and deleted keys be back"
            );
            // When everything is in tables, the damaged part of the log can be removed too.
            self.store.engine.freeze_all();
            self.store.touch();
        }
        self.flush_later();
    }

    /// Tells `core` which slots may be damaged, so that it rebuilds them from their other owners.
    pub(super) fn repair_damage(&mut self) {
        if self.core.is_none() {
            return;
        }
        let mut damaged = Vec::new();
        self.store.engine.take_damaged(&mut damaged);
        if let Some(first) = damaged.first() {
            let slots: usize = damaged.iter().map(|range| range.slots().count()).sum();
            let first = first.first.number();
            tracing::error!(
                slots,
                first,
                "damage on the disk: these slots are filled anew from their other owners; without any, reads of what is lost \
                 end with DAMAGED, and `clockwise force-complete` accepts the loss"
            );
            let slots = damaged.iter().flat_map(|range| range.slots());
            if let Some(core) = &mut self.core {
                core.on_slots_damaged(slots, self.reading.now, &mut self.store, &mut self.outbox);
                let mut lost = Vec::new();
                self.store.engine.take_lost(&mut lost);
                let slots = lost.iter().flat_map(|range| range.slots());
                core.on_slots_lost(slots, self.reading.now, &mut self.store, &mut self.outbox);
            }
            self.flush_later();
        }
    }

    /// See [`Store::pause`].
    pub(crate) fn pause(&self, most_ms: u64, read_bytes: usize, owed: &mut Duration) -> Option<Duration> {
        let pause = self.store.pause(most_ms, read_bytes, owed)?;
        self.metrics.paused_ms.add(pause.as_millis() as u64);
        Some(pause)
    }

    /// Adopts a durable record. With the first one the shard begins to serve. `joins`: this server is a new member, and
    /// has nothing of its slots yet.
    pub(super) fn on_record(&mut self, record: Arc<LayoutRecord>, joins: bool) {
        let now = self.reading.now;
        let me = record.by_node(self.shared.node).map(|member| member.number);
        if self.gossip.is_none() {
            self.follow_gossip(&record);
        }
        match &mut self.core {
            Some(core) => core.on_record(record, now, &mut self.store, &mut self.outbox),
            None => {
                let Some(me) = me else { return };
                let start = self.shared.start_state();
                let config = ShardConfig {
                    me,
                    incarnation: start.incarnation,
                    starts: start.starts,
                    shard: self.id,
                    shards: self.shared.shards,
                    durability: self.shared.settings.durability,
                    clock_floor: start.clock_floor,
                    clock_reserved: start.clock_reserved,
                    confirmed: self.shared.is_confirmed(),
                    hints: self.shared.hint_budget(),
                    far_bytes_per_s: (self.shared.settings.dc_copy_limit)
                        .map(|bytes| (bytes / u64::from(self.shared.shards)).max(1)),
                    capacity: Default::default(),
                    exchange: true,
                    collect: true,
                    rmw: self.shared.settings.rmw,
                    apply: |change, old, wall_ms| {
                        // A step of the shard reads the clock once.
                        clockwise_script::begin_in(wall_ms);
                        clockwise_wire::change::apply(change, old, wall_ms, clockwise_script::run)
                    },
                    bug: bug(),
                };
                let mut core = Shard::new(config, record);
                core.on_clocks(self.shared.clock.judgement());
                if start.fresh {
                    core.begin_as_new_actor();
                }
                if joins {
                    core.begin_empty(now, &mut self.store, &mut self.outbox);
                }
                self.core = Some(core);
                self.limit_copies();
                // Reports damage that recovery found before any request is handled.
                self.repair_damage();
                // Peers may have connected before this message arrived.
                for peer in self.links.up() {
                    self.on_link(peer, LinkState::Up);
                }
            }
        }
        self.see_entered();
        self.flush_later();
    }

    /// Tells the control thread when what the last record has changed in this shard is on disk.
    pub(super) fn see_entered(&mut self) {
        let Some(core) = &self.core else { return };
        let epoch = core.record().epoch();
        if self.entered != epoch && core.has_entered(&self.store) {
            self.entered = epoch;
            self.shared.shard_is_at(self.id, epoch);
        }
    }

    /// Sends a script of a client to the other servers.
    pub(super) fn share_script(&mut self, text: Bytes) {
        self.shared.admin.scripts.shared(&text);
        if let Some(core) = &mut self.core {
            core.share_script(text, self.reading.now, &mut self.store, &mut self.outbox);
            self.flush_later();
        }
    }

    /// Sends messages about records of layouts.
    pub(super) fn send_chain(&mut self, sends: Vec<(MemberNumber, ChainMessage)>) {
        if let Some(core) = &mut self.core {
            core.send_chain(sends, self.reading.now, &mut self.store, &mut self.outbox);
            self.flush_later();
        }
    }
}

/// The injected bug of this process. Always `None` except in builds with the feature `bugs`.
fn bug() -> Bug {
    let Some(wanted) = std::env::var_os("CLOCKWISE_CANARY").filter(|_| cfg!(feature = "bugs")) else {
        return Bug::None;
    };
    Bug::ALL.into_iter().find(|bug| *format!("{bug:?}") == *wanted).unwrap_or_default()
}
