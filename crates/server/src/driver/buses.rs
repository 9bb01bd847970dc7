//! Runs the [`Bus`] of each namespace whose slot belongs to this shard, whether or not this server is an owner. Shard 0 also runs
//! that of the sharded keyspace.

use crate::{
    limits::{
        BUS_BACKLOG_BYTES, BUS_START_MS, PUBLISHED_BATCH_BYTES, PUBLISHED_BATCH_MESSAGES, PUBLISHED_BYTES,
        REST_MS,
    },
    state::Shared,
    state::clients::pubsub::{BUS, SharedBus, with_namespace},
    state::queues::{BusRequest, BusWaiter, Publishers, ShardMessage},
    system::sync::Mutex,
    telemetry::metrics::ShardMetrics,
};
use bytes::Bytes;
use clockwise_commands::Publication;
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap, varint::Reader},
    changes::change::{Channel, Subscriptions},
    changes::events::{EventFlags, Observers},
    protocol::outbox::Outbox,
    records::{key::Namespace, slot::Slot, storage::Storage},
    shard::Shard,
    time::hlc::Now,
};
use clockwise_pubsub::{Bus, Effect, View, messages};
use std::{
    cell::RefCell,
    collections::BTreeSet,
    mem::take,
    rc::Rc,
    sync::{Arc, OnceLock},
};

/// The slot whose shards run the buses of a keyspace.
pub(super) fn slot_of(namespace: Option<Namespace>) -> Slot {
    namespace.map_or(Slot::FIRST, Slot::from)
}

pub(super) enum BusInput {
    Request(BusRequest),
    Frame(MemberNumber, Bytes),
    /// See [`Action::Publish`](clockwise_core::protocol::outbox::Action::Publish).
    Decided(Bytes),
}

#[derive(Debug)]
struct RunningBus {
    bus: SharedBus,
    view: View,
    /// What `core` has been told.
    observers: Option<Observers>,
}

/// `core` reads the buses while it runs changes.
#[derive(Debug, Default)]
pub(super) struct BusTable {
    running: RefCell<SmallMap<Option<Namespace>, RunningBus>>,
    sharded: Arc<OnceLock<SharedBus>>,
}

impl Subscriptions for BusTable {
    fn count(&self, channel: &Channel) -> u32 {
        let running = self.running.borrow();
        let bus = match channel.namespace {
            None => self.sharded.get(),
            namespace => running.get(&namespace).map(|it| &it.bus),
        };
        bus.map_or(0, |bus| bus.lock().subscribers(channel.is_sharded, &channel.name))
    }
}

/// The parts of the driver that buses need.
pub(super) struct BusHost<'a> {
    pub(super) me: MemberNumber,
    pub(super) now: Now,
    pub(super) is_stopping: bool,
    pub(super) shared: &'a Shared,
    pub(super) metrics: &'a ShardMetrics,
    pub(super) core: &'a mut Shard,
    pub(super) store: &'a mut dyn Storage,
    pub(super) outbox: &'a mut Outbox,
}

#[derive(Default)]
pub(super) struct Buses {
    pub(super) table: Rc<BusTable>,
    /// The buses that the next flush polls, with their inputs. The senders bound them.
    due: SmallMap<Option<Namespace>, Vec<BusInput>>,
    /// The buses that each tick polls.
    busy: BTreeSet<Option<Namespace>>,
    /// When `core` has started, and when all buses were last polled, in monotonic milliseconds.
    pub(super) started_ms: u64,
    swept_ms: u64,
    /// The namespaces with keyspace notifications.
    events: SmallMap<Namespace, EventFlags>,
}

impl Buses {
    pub(super) fn new(shared: &Shared) -> Buses {
        let table = BusTable { sharded: Arc::clone(&shared.pubsub.sharded_bus), ..BusTable::default() };
        Buses { table: Rc::new(table), ..Buses::default() }
    }

    pub(super) fn push(&mut self, namespace: Option<Namespace>, input: BusInput) {
        self.due.entry(namespace).or_default().push(input);
    }

    #[inline]
    pub(super) fn is_due(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn rests(&self) -> bool {
        self.busy.is_empty()
    }

    pub(super) fn is_drained(&self) -> bool {
        self.table.running.borrow().values().all(|it| it.bus.lock().is_drained())
    }

    pub(super) fn set_events(&mut self, events: SmallMap<Namespace, EventFlags>) {
        // Notifications must not wait for the first frame of a subscriber's server.
        events.keys().for_each(|namespace| _ = self.due.entry(Some(*namespace)).or_default());
        self.events = events;
        self.table.running.borrow().keys().for_each(|namespace| _ = self.due.entry(*namespace).or_default());
    }

    pub(super) fn on_link_up(&mut self, peer: MemberNumber) {
        for (namespace, running) in &mut *self.table.running.borrow_mut() {
            running.bus.lock().on_link_up(peer);
            self.due.entry(*namespace).or_default();
        }
    }

    pub(super) fn on_tick(&mut self, shared: &Shared, is_stopping: bool, now_ms: u64) {
        let table = &mut *self.table.running.borrow_mut();
        if !table.is_empty() && (is_stopping || self.swept_ms + REST_MS / 2 <= now_ms) {
            self.swept_ms = now_ms;
            let namespaces = &shared.policy.current().namespaces;
            table.retain(|namespace, it| {
                namespace.is_none_or(|it| namespaces.find(it).is_some())
                    || it.observers.is_some_and(|it| it.tracks || it.events.is_on())
                    || it.bus.lock().has_subscribers()
                    || !it.bus.lock().is_idle()
            });
            limit_backlogs(table);
            self.busy = table.keys().copied().collect();
        }
        self.busy.iter().for_each(|namespace| _ = self.due.entry(*namespace).or_default());
    }

    pub(super) fn poll(&mut self, host: &mut BusHost<'_>) {
        // A server that has just started waits for its links, so that its first subscribers miss nothing.
        let is_starting = host.now.mono_ms < self.started_ms + BUS_START_MS;
        for (namespace, inputs) in take(&mut self.due) {
            let is_current = self
                .table
                .running
                .borrow()
                .get(&namespace)
                .is_some_and(|it| it.view.now_ms == host.now.mono_ms);
            let view = (!is_current).then(|| host.view(namespace, is_starting));
            let mut table = self.table.running.borrow_mut();
            let running = table.entry(namespace).or_insert_with(|| RunningBus::new(namespace, host));
            if let Some(view) = view {
                running.view = view;
            }
            inputs.into_iter().for_each(|input| running.take(input, host));
            let mut bus = running.bus.lock();
            let mut effects = bus.poll(&running.view);
            // The other buses ignore a server that has been removed.
            if host.core.record().by_node(host.shared.node).is_none() {
                effects.push(Effect::Gap);
            }
            let has_subscribers = bus.has_subscribers();
            match bus.is_idle() {
                true => self.busy.remove(&namespace),
                false => self.busy.insert(namespace),
            };
            let observers = namespace
                .map(|it| bus.observers(it, self.events.get(&it).copied().unwrap_or_default()))
                .filter(|it| running.observers.replace(*it) != Some(*it));
            drop(bus);
            drop(table);
            if let Some(observers) = observers {
                host.core.set_observers(observers, host.now, host.store, host.outbox);
            }
            effects.into_iter().for_each(|effect| host.carry_out(namespace, effect, has_subscribers));
        }
    }
}

/// Drops the largest backlogs while all together are too large.
fn limit_backlogs(table: &mut SmallMap<Option<Namespace>, RunningBus>) {
    let mut backlogs = Vec::from_iter(table.iter().flat_map(|(namespace, it)| {
        Vec::from_iter(it.bus.lock().backlogs().map(|(bytes, peer)| (bytes, peer, *namespace)))
    }));
    backlogs.sort_unstable();
    let mut total = 0;
    for (bytes, peer, namespace) in backlogs {
        total += bytes;
        if total > BUS_BACKLOG_BYTES {
            table.entry(namespace).and_modify(|it| it.bus.lock().drop_backlog(peer));
        }
    }
}

impl RunningBus {
    fn new(namespace: Option<Namespace>, host: &BusHost<'_>) -> RunningBus {
        let random = getrandom::u64().unwrap_or(host.now.wall_ms << 16 | u64::from(host.me.0) << 1);
        let new = || Arc::new(Mutex::new(Bus::new(host.me, random, None)));
        let bus = if namespace.is_some() {
            new()
        } else {
            Arc::clone(host.shared.pubsub.sharded_bus.get_or_init(new))
        };
        RunningBus { bus, view: View::default(), observers: None }
    }

    fn take(&mut self, input: BusInput, host: &BusHost<'_>) {
        match input {
            BusInput::Frame(from, frame) => self.bus.lock().receive(from, frame, &self.view),
            BusInput::Decided(payload) => self.publish_decided(payload, host),
            BusInput::Request(BusRequest::Publish(payload, publishers)) => {
                let waiter = BusWaiter::Publishers(payload.len(), Some(publishers));
                self.bus.lock().publish(payload, waiter);
            }
            BusInput::Request(BusRequest::Interest(topic, name, by)) => {
                self.bus.lock().change_interest(topic, &name, by)
            }
            BusInput::Request(BusRequest::Gap) => self.bus.lock().publish_gap(),
            BusInput::Request(BusRequest::Sync { shard, connection, subscribes }) => {
                self.bus.lock().sync(BusWaiter::Subscriber(shard, connection), subscribes)
            }
        }
    }

    /// The change has taken effect and cannot wait. So without room, its messages become a gap.
    fn publish_decided(&mut self, mut payload: Bytes, host: &BusHost<'_>) {
        let pubsub = &host.shared.pubsub;
        if payload.is_empty() || pubsub.own_bytes() >= PUBLISHED_BYTES {
            host.metrics.pubsub.dropped.one();
            return self.bus.lock().publish_gap();
        }
        let publish = |batch: Bytes| {
            pubsub.hold(batch.len());
            let waiter = BusWaiter::Publishers(batch.len(), None);
            self.bus.lock().publish(batch, waiter);
        };
        let (mut input, mut bytes, mut count) = (Reader::new(payload.clone()), 0, 0);
        while Publication::decode(&mut input).is_some() {
            if count == PUBLISHED_BATCH_MESSAGES
                || count > 0 && payload.len() - input.remaining() > PUBLISHED_BATCH_BYTES
            {
                publish(payload.split_to(bytes));
                count = 0;
            }
            bytes = payload.len() - input.remaining();
            count += 1;
            host.metrics.pubsub.published.one();
        }
        publish(payload);
    }
}

impl BusHost<'_> {
    fn view(&mut self, namespace: Option<Namespace>, is_starting: bool) -> View {
        let proposer = namespace.and_then(|it| self.core.proposer_of(it, self.now, self.store, self.outbox));
        View {
            now_ms: self.now.mono_ms,
            proposer,
            is_stopping: self.is_stopping,
            is_backlogged: self.shared.pubsub.is_backlogged(),
            closes_when_cut_off: namespace.is_some() && self.shared.settings.closes_when_cut_off(),
            ..View::of_members(self.core, namespace, is_starting)
        }
    }

    fn carry_out(&mut self, namespace: Option<Namespace>, effect: Effect<BusWaiter>, has_subscribers: bool) {
        match effect {
            // The session sends again what waits for a link.
            Effect::Send(to, _) if !self.core.linked().any(|it| it == to) => {}
            Effect::Send(to, frame) => {
                let message = [with_namespace(namespace, &[BUS]), frame].concat();
                self.core.send_pubsub(
                    (&[to], slot_of(namespace)),
                    message.into(),
                    self.now,
                    self.store,
                    self.outbox,
                );
            }
            Effect::Deliver(payload) => {
                self.shared.fan_out().post_ordered(namespace, messages(&payload).collect(), payload.len())
            }
            Effect::Gap if has_subscribers => {
                self.shared.mailboxes.broadcast(|| ShardMessage::MessageGap(namespace))
            }
            Effect::Stale if has_subscribers => namespace
                .into_iter()
                .for_each(|it| self.shared.mailboxes.broadcast(|| ShardMessage::DropCaches(it))),
            Effect::Gap | Effect::Stale => {}
            Effect::Published(waiter, counts) => self.answer(waiter, counts),
            Effect::Synced(waiter) => self.answer(waiter, Vec::new()),
        }
    }

    fn answer(&self, waiter: BusWaiter, counts: Vec<u32>) {
        match waiter {
            BusWaiter::Publishers(bytes, publishers) => {
                self.shared.pubsub.release(bytes);
                if let Some(publishers) = publishers {
                    self.shared.fan_out().answer(Publishers { counts, ..publishers });
                }
            }
            BusWaiter::Subscriber(shard, connection) => {
                self.shared.mailboxes[usize::from(shard)].post(ShardMessage::SubscriptionsKnown(connection))
            }
        }
    }
}
