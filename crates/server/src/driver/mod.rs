//! Drives `core` and the storage engine of one shard. It knows nothing of sockets or of Redis.
//!
//! Inputs are handled as they arrive: they change the state and leave effects in the outbox. The shard's flush takes these
//! out once per wake-up ([`effects`]); outcomes for clients leave as values. Nothing here blocks, and no task borrows the
//! driver across an `await`.

mod admission;
mod arena;
mod buses;
mod client_messages;
mod duties;
mod effects;
mod engine;
mod eviction;
mod external;
pub(crate) mod feeds;
mod fence;
mod flush_signal;
mod in_flight;
mod key_reports;
mod layout;
mod local_pages;
mod messenger;
mod namespaces;
mod pace;
mod peers;
mod requests;
mod ring_reads;
mod round_pace;
mod settings;
mod store;

pub(crate) use admission::{Admission, WriteIntent};
pub(crate) use arena::Arena;
pub(crate) use in_flight::{RequestPart, Requester};
pub(crate) use local_pages::LocalPages;
pub(crate) use round_pace::RoundShare;
pub(crate) use store::ReplySize;

use crate::{
    limits::LATE_TICK_MS,
    state::Shared,
    state::queues::{Crossing, ShardMessage},
    system::clock::Reading,
    telemetry::{cpu_time, metrics::ShardMetrics},
};
use admission::AdmissionControl;
use clockwise_core::{
    base::ids::{Epoch, MemberNumber},
    protocol::outbox::Outbox,
    records::slot::Slot,
    shard::Shard,
};
use clockwise_store::Engine;
use engine::EngineWork;
use std::{cell::RefCell, rc::Rc, sync::Arc};
use store::Store;

/// The driver, as the tasks of its thread share it.
pub(crate) type DriverRef = Rc<RefCell<Driver>>;

/// Messages for another shard, which wait for the flush.
#[derive(Default)]
struct Outgoing {
    requests: Vec<ShardMessage>,
    answers: Vec<ShardMessage>,
    /// Messages from peers that arrived at this shard but are for the other shard.
    crossing: Crossing,
}

/// `core` and the storage of one shard, with the requests in flight.
pub(crate) struct Driver {
    /// The index of the shard, from 0.
    pub(crate) id: u16,
    pub(crate) shared: Arc<Shared>,
    /// This shard's counters.
    pub(crate) metrics: Arc<ShardMetrics>,
    /// The clocks, read at the beginning of the current step.
    pub(crate) reading: Reading,
    /// Without a tick until this time the shard has stalled, in monotonic milliseconds.
    stalls_at_ms: u64,
    /// The timer is to be set for [`Driver::end_batch_delays`].
    pub(crate) delays_batch: bool,
    /// `None` until there is a layout.
    core: Option<Shard>,
    store: Store,
    outbox: Outbox,
    pub(crate) in_flight: in_flight::InFlight,
    pub(crate) admission: AdmissionControl,
    /// One for each shard of this server.
    outgoing: Vec<Outgoing>,
    pub(crate) flush: flush_signal::FlushSignal,
    /// A peer has sent something since the last flush. A tick that is near may then share the wake-up.
    pub(crate) woken_by_peer: bool,
    /// The shard accepts nothing new.
    stopping: bool,
    proposer_map: layout::ProposerMap,
    /// The newest layout epoch that this shard has applied durably.
    entered: Epoch,
    engine_work: EngineWork,
    pub(crate) ring_reads: ring_reads::RingReads,
    pub(crate) hot_keys: key_reports::KeySampler,
    namespaces: namespaces::ShardNamespaces,
    feed_watch: feeds::FeedWatch,
    report_pages: key_reports::ReportPages,
    buses: buses::Buses,
    calls: messenger::OpenCalls,
    duties: duties::Duties,
}

impl Driver {
    pub(crate) fn new(id: u16, shared: Arc<Shared>, engine: Engine) -> Driver {
        Driver {
            id,
            metrics: Arc::clone(&shared.metrics.shards[usize::from(id)]),
            reading: shared.clock.read(),
            stalls_at_ms: 0,
            core: None,
            store: Store::new(engine, Arc::clone(&shared.log)),
            outbox: Outbox::default(),
            in_flight: in_flight::InFlight::new(),
            admission: AdmissionControl::new(id, Arc::clone(&shared)),
            outgoing: (0..shared.shards).map(|_| Outgoing::default()).collect(),
            flush: Default::default(),
            woken_by_peer: false,
            stopping: false,
            delays_batch: false,
            proposer_map: Default::default(),
            entered: Epoch(0),
            engine_work: EngineWork::default(),
            ring_reads: ring_reads::RingReads::new(id, &shared),
            hot_keys: key_reports::KeySampler::new(id, &shared),
            namespaces: Default::default(),
            feed_watch: Default::default(),
            report_pages: Default::default(),
            buses: buses::Buses::new(&shared),
            calls: Default::default(),
            duties: duties::Duties::new(),
            shared,
        }
    }

    /// Reads the clocks. Called at the beginning of every step that handles an input.
    pub(crate) fn begin(&mut self) {
        self.reading = self.shared.clock.read_after(Some(self.reading.now));
        if self.reading.now.mono_ms > self.stalls_at_ms {
            self.note_stall();
        }
    }

    /// The answers of peers may be waiting in the sockets. A small part of the time still counts, so that a shard that is always late
    /// finds failures too.
    #[cold]
    fn note_stall(&mut self) {
        let now = self.reading.now;
        let late_ms = now.mono_ms - std::mem::replace(&mut self.stalls_at_ms, now.mono_ms + LATE_TICK_MS);
        if let Some(core) = &mut self.core {
            core.on_stall(late_ms + LATE_TICK_MS * 3 / 4, now);
        }
    }

    /// Which shard of this server owns a slot.
    pub(crate) fn owner_of(&self, slot: Slot) -> u16 {
        slot.cell() % self.shared.shards
    }

    /// The replication logic of the shard. `None` until there is a layout.
    #[inline]
    pub(crate) fn core(&self) -> Option<&Shard> {
        self.core.as_ref()
    }

    /// For inputs to `core` that have no effects.
    pub(crate) fn core_mut(&mut self) -> Option<&mut Shard> {
        self.core.as_mut()
    }

    /// This server's member number.
    pub(crate) fn me(&self) -> Option<MemberNumber> {
        self.core.as_ref()?.layout().by_node(self.shared.node).map(|member| member.number)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping
    }

    /// Whether nothing is in flight, so that the next tick may come later.
    pub(crate) fn rests(&self) -> bool {
        let core_rests = self.core.as_ref().is_some_and(|core| core.rests(self.reading.now));
        core_rests
            && self.buses.rests()
            && self.duties.is_empty()
            && self.in_flight.len() == 0
            && !self.admission.has_waiters()
            && !self.stopping
    }

    pub(crate) fn end_batch_delays(&mut self) {
        let Some(core) = &mut self.core else { return };
        core.end_batch_delays(self.reading.now, &mut self.store, &mut self.outbox);
        self.flush_if_needed();
    }

    /// Passes the time to `core`.
    pub(crate) fn on_tick(&mut self) {
        cpu_time::work_for(None);
        self.stalls_at_ms = self.reading.now.mono_ms + LATE_TICK_MS;
        self.store.stop_deferring();
        let Some(core) = &mut self.core else { return };
        self.proposer_map.follow(&self.shared, core);
        let used = core.transfer_bytes_per_s();
        core.limit_transfers(self.shared.transfer_limit.share(self.id, self.shared.shards, used));
        core.note_write_stall(self.store.write_stall());
        core.set_fitness_of_other_shards(self.shared.health.fitness_without(self.id));
        core.on_tick(self.reading.now, &mut self.store, &mut self.outbox);
        self.shared.health.note_fitness(self.id, core.shard_fitness(), core.awaits_resync());
        if core.wants_confirmation() && !self.shared.lifecycle.awaits_upgrade() {
            self.shared.identity.confirm_alone(self.reading.now, true);
        }
        self.buses.on_tick(&self.shared, self.stopping, self.reading.now.mono_ms);
        self.poll_buses();
        self.duties.on_tick();
        self.run_duties();
    }

    /// Accepts nothing new from now on. Requests in flight may end.
    pub(crate) fn stop(&mut self) {
        self.stopping = true;
        if self.shared.lifecycle.failure().is_some() {
            self.store.engine.fail();
        } else if let Some(core) = &mut self.core {
            core.begin_stop(self.reading.now, &mut self.store, &mut self.outbox);
        }
        self.store.touch();
        self.flush.schedule();
    }

    /// Whether nothing is in flight and no effect waits.
    pub(crate) fn is_drained(&self) -> bool {
        self.in_flight.len() == 0
            && !self.admission.has_waiters()
            && !self.flush.is_due()
            && self.buses.is_drained()
            && self.core.as_ref().is_none_or(Shard::is_drained)
    }
}
