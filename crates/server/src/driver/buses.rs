//! Runs the [`Bus`] of each namespace whose slot belongs to this shard, whether or not this server is an owner.

use crate::{
    client_state::pubsub::{BUS, with_namespace},
    limits::{
        BUS_BACKLOG_BYTES, BUS_START_MS, PUBLISHED_BATCH_BYTES, PUBLISHED_BATCH_MESSAGES, PUBLISHED_BYTES,
        REST_MS,
    },
    shared::Shared,
    telemetry::metrics::ShardMetrics,
    threads::{BusRequest, ConnectionId, Publishers, ShardMessage},
};
use bytes::Bytes;
use clockwise_commands::Publication;
use clockwise_core::{
    base::{ids::MemberNumber, small_map::SmallMap, varint::Reader},
    changes::change::{Channel, Subscriptions},
    changes::events::{EventFlags, Observers},
    protocol::{message::ProtocolLevel, outbox::Outbox},
    records::{key::Namespace, storage::Storage},
    shard::Shard,
    time::hlc::Now,
};
use clockwise_pubsub::{Bus, Effect, View, messages};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    mem::take,
    rc::Rc,
};

#[derive(Debug)]
enum Waiter {
    /// With the size of the batch.
    Publishers(usize, Option<Publishers>),
    Subscriber(u16, ConnectionId),
}

pub(super) enum BusInput {
    Request(BusRequest),
    Frame(MemberNumber, Bytes),
    /// See [`Action::Publish`](clockwise_core::protocol::outbox::Action::Publish).
    Decided(Bytes),
}

#[derive(Debug)]
struct RunningBus {
    bus: Bus<Waiter>,
    view: View,
    /// What `core` has been told.
    observers: Option<Observers>,
}

/// `core` reads the buses while it runs changes.
#[derive(Debug, Default)]
pub(super) struct BusTable(RefCell<SmallMap<Namespace, RunningBus>>);

impl Subscriptions for BusTable {
    fn count(&self, channel: &Channel) -> u32 {
        self.0
            .borrow()
            .get(&channel.namespace)
            .map_or(0, |it| it.bus.subscribers(channel.is_sharded, &channel.name))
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
    due: SmallMap<Namespace, Vec<BusInput>>,
    /// The buses that each tick polls.
    busy: BTreeSet<Namespace>,
    /// When `core` has started, and when all buses were last polled, in monotonic milliseconds.
    pub(super) started_ms: u64,
    swept_ms: u64,
    /// The namespaces with keyspace notifications.
    events: SmallMap<Namespace, EventFlags>,
    is_enabled: Cell<bool>,
}

impl Buses {
    /// Whether all members have buses. Until then, a bus only follows the subscriptions.
    pub(super) fn is_enabled(&self, shared: &Shared) -> bool {
        self.is_enabled.set(self.is_enabled.get() || shared.protocol().at_most >= ProtocolLevel::V11);
        self.is_enabled.get()
    }

    pub(super) fn push(&mut self, namespace: Namespace, input: BusInput) {
        *self.is_enabled.get_mut() |= matches!(
            input,
            BusInput::Frame(..) | BusInput::Decided(_) | BusInput::Request(BusRequest::Publish(..))
        );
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
        !self.is_enabled.get() || self.table.0.borrow().values().all(|it| it.bus.is_drained())
    }

    pub(super) fn set_events(&mut self, events: SmallMap<Namespace, EventFlags>) {
        // Notifications must not wait for the first frame of a subscriber's server.
        events.keys().for_each(|namespace| _ = self.due.entry(*namespace).or_default());
        self.events = events;
        self.table.0.borrow().keys().for_each(|namespace| _ = self.due.entry(*namespace).or_default());
    }

    pub(super) fn on_link_up(&mut self, peer: MemberNumber) {
        for (namespace, running) in &mut *self.table.0.borrow_mut() {
            running.bus.on_link_up(peer);
            self.due.entry(*namespace).or_default();
        }
    }

    pub(super) fn on_tick(&mut self, shared: &Shared, is_stopping: bool, now_ms: u64) {
        let table = &mut *self.table.0.borrow_mut();
        if !table.is_empty() && (is_stopping || self.swept_ms + REST_MS / 2 <= now_ms) {
            self.swept_ms = now_ms;
            let namespaces = &shared.policy.current().namespaces;
            table.retain(|namespace, it| {
                namespaces.find(*namespace).is_some()
                    || it.observers.is_some_and(|it| it.tracks || it.events.is_on())
                    || it.bus.has_subscribers()
                    || !it.bus.is_idle()
            });
            limit_backlogs(table);
            self.busy = table.keys().copied().collect();
        }
        self.busy.iter().for_each(|namespace| _ = self.due.entry(*namespace).or_default());
    }

    pub(super) fn poll(&mut self, host: &mut BusHost<'_>) {
        let is_enabled = self.is_enabled(host.shared);
        // A server that has just started waits for its links, so that its first subscribers miss nothing.
        let is_starting = host.now.mono_ms < self.started_ms + BUS_START_MS;
        for (namespace, inputs) in take(&mut self.due) {
            let is_current =
                self.table.0.borrow().get(&namespace).is_some_and(|it| it.view.now_ms == host.now.mono_ms);
            let view = (!is_current).then(|| host.view(namespace, is_starting));
            let mut table = self.table.0.borrow_mut();
            let running = table.entry(namespace).or_insert_with(|| RunningBus::new(host));
            if let Some(view) = view {
                running.view = view;
            }
            inputs.into_iter().for_each(|input| running.take(input, is_enabled, host));
            let effects = if is_enabled { running.bus.poll(&running.view) } else { Vec::new() };
            let has_subscribers = running.bus.has_subscribers();
            match running.bus.is_idle() {
                true => self.busy.remove(&namespace),
                false => self.busy.insert(namespace),
            };
            let observers =
                running.bus.observers(namespace, self.events.get(&namespace).copied().unwrap_or_default());
            let is_new = is_enabled && running.observers.replace(observers) != Some(observers);
            drop(table);
            if is_new {
                host.core.set_observers(observers, host.now, host.store, host.outbox);
            }
            effects.into_iter().for_each(|effect| host.carry_out(namespace, effect, has_subscribers));
        }
    }
}

/// Drops the largest backlogs while all together are too large.
fn limit_backlogs(table: &mut SmallMap<Namespace, RunningBus>) {
    let mut backlogs = Vec::from_iter(
        table
            .iter()
            .flat_map(|(namespace, it)| it.bus.backlogs().map(|(bytes, peer)| (bytes, peer, *namespace))),
    );
    backlogs.sort_unstable();
    let mut total = 0;
    for (bytes, peer, namespace) in backlogs {
        total += bytes;
        if total > BUS_BACKLOG_BYTES {
            table.entry(namespace).and_modify(|it| it.bus.drop_backlog(peer));
        }
    }
}

impl RunningBus {
    fn new(host: &BusHost<'_>) -> RunningBus {
        let random = getrandom::u64().unwrap_or(host.now.wall_ms << 16 | u64::from(host.me.0) << 1);
        RunningBus { bus: Bus::new(host.me, random, None), view: View::default(), observers: None }
    }

    fn take(&mut self, input: BusInput, is_enabled: bool, host: &BusHost<'_>) {
        match input {
            BusInput::Frame(from, frame) => self.bus.receive(from, frame, &self.view),
            BusInput::Decided(payload) => self.publish_decided(payload, host),
            BusInput::Request(BusRequest::Publish(payload, publishers)) => {
                let waiter = Waiter::Publishers(payload.len(), Some(publishers));
                self.bus.publish(payload, waiter);
            }
            BusInput::Request(BusRequest::Interest(topic, name, by)) => {
                self.bus.change_interest(topic, &name, by)
            }
            BusInput::Request(BusRequest::Sync { shard, connection, subscribes }) => match is_enabled {
                true => self.bus.sync(Waiter::Subscriber(shard, connection), subscribes),
                false => host.answer(Waiter::Subscriber(shard, connection), Vec::new()),
            },
        }
    }

    /// The change has taken effect and cannot wait. So without room, its messages become a gap.
    fn publish_decided(&mut self, mut payload: Bytes, host: &BusHost<'_>) {
        let pubsub = &host.shared.pubsub;
        if payload.is_empty() || pubsub.own_bytes() >= PUBLISHED_BYTES {
            host.metrics.pubsub.dropped.one();
            return self.bus.publish_gap();
        }
        let mut publish = |batch: Bytes| {
            pubsub.hold(batch.len());
            let waiter = Waiter::Publishers(batch.len(), None);
            self.bus.publish(batch, waiter);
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
    fn view(&mut self, namespace: Namespace, is_starting: bool) -> View {
        let proposer = self.core.proposer_of(namespace, self.now, self.store, self.outbox);
        View {
            now_ms: self.now.mono_ms,
            proposer,
            is_stopping: self.is_stopping,
            is_backlogged: self.shared.pubsub.is_backlogged(),
            closes_when_cut_off: self.shared.settings.closes_when_cut_off(),
            ..View::of_members(self.core, namespace, is_starting)
        }
    }

    fn carry_out(&mut self, namespace: Namespace, effect: Effect<Waiter>, has_subscribers: bool) {
        match effect {
            // The session sends again what waits for a link.
            Effect::Send(to, _) if !self.core.linked().any(|it| it == to) => {}
            Effect::Send(to, frame) => {
                let message = [with_namespace(Some(namespace), &[BUS]), frame].concat();
                self.core.send_pubsub(
                    (&[to], namespace.into()),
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
                self.shared.mailboxes.broadcast(|| ShardMessage::MessageGap(Some(namespace)))
            }
            Effect::Stale if has_subscribers => {
                self.shared.mailboxes.broadcast(|| ShardMessage::DropCaches(namespace))
            }
            Effect::Gap | Effect::Stale => {}
            Effect::Published(waiter, counts) => self.answer(waiter, counts),
            Effect::Synced(waiter) => self.answer(waiter, Vec::new()),
        }
    }

    fn answer(&self, waiter: Waiter, counts: Vec<u32>) {
        match waiter {
            Waiter::Publishers(bytes, publishers) => {
                self.shared.pubsub.release(bytes);
                if let Some(publishers) = publishers {
                    self.shared.fan_out().answer(Publishers { counts, ..publishers });
                }
            }
            Waiter::Subscriber(shard, connection) => {
                self.shared.mailboxes[usize::from(shard)].post(ShardMessage::SubscriptionsKnown(connection))
            }
        }
    }
}
