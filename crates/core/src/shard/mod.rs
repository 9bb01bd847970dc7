//! One shard of one server: it routes each input to the state machine that handles it, and delivers what the state
//! machines ask of each other.
//!
//! Every input comes with the time, and every effect leaves through the outbox. The storage engine is passed in with
//! each input. The same inputs always give the same outputs.
//!
//! | file | task |
//! |---|---|
//! | `requests` | routes requests of clients |
//! | `messages` | routes messages from other servers |
//! | `duplicates` | recognises proposals that arrive twice |
//! | `route` | routes steps between state machines, what storage has read, and answers that waited for the log |
//! | `layouts` | refuses messages under another layout, and exchanges layouts with other servers |
//! | `snapshots` | routes questions about snapshots |
//! | `feeds` | routes the questions of change feeds |
//! | `reach` | tells the peers whom this shard does not reach |
//! | `transfers` | limits of background transfers, and the latency that steers them |
//! | `fitness` | the verdict on this server, and those on its peers |
//! | `invariants` | what holds between any two inputs |
//! | `stats` | numbers for metrics |

mod duplicates;
mod feeds;
mod fitness;
mod invariants;
mod layouts;
mod message_kinds;
mod messages;

mod pubsub;
mod reach;
mod repair;
mod requests;
mod route;
mod snapshots;
mod stats;
mod transfers;

pub use crate::consensus::proposer::{AttachedStats, CheckedGets, LeaseObstacle, SlotCheckStats};
pub use crate::local::config::{Capacity, Durability, ShardConfig};
pub use crate::local::replica::NamespaceReadStats;
pub use crate::{
    local::replica::arrivals::FeedHold,
    local::replica::uses::CellUses,
    local::replica::{SlowCounts, SlowPathStats, SlowReason},
};
pub use stats::ShardStats;

use crate::{
    base::ids::{Epoch, MemberNumber},
    bug::Bug,
    consensus::duties::{ActiveExpiry, FlushReclaimer, PageSweep, TransactionFinder},
    limits::{CELLS, SERVING_MS},
    listing::lister::Lister,
    local::hints::Hints,
    local::replica::DecisionWaiters,
    local::replica::Parked,
    local::replica::Trees,
    local::replica::quota::Quotas,
    local::replica::{Arrivals, Context, Load, Questions, ShardEnv},
    membership::gossip::{Gossip, GossipOut, Verdict},
    membership::layout_log::LayoutRecord,
    placement::layout::{Layout, RoutingMap},
    protocol::message::{Body, Fitness, LayoutMessage, Message},
    protocol::outbox::{Action, Event, Outbox},
    records::slot::Slot,
    records::storage::{Loaded, Storage},
    repair::anti_entropy::AntiEntropy,
    repair::catch_up::CatchUp,
    repair::gc::GarbageCollector,
    repair::pull::PullServer,
    repair::rebuild::Rebuilds,
    requests::Coordinator,
    requests::drain::Drain,
    time::hlc::{Hlc, Now},
    time::timekeeper::{Judgement, Standing},
};
use alloc::{sync::Arc, vec::Vec};
use bytes::Bytes;
use layouts::Layouts;

/// The state of a link to a peer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LinkState {
    /// Connected and authenticated.
    Up,
    /// Refused, closed or broken.
    Down,
}

/// One shard.
#[derive(Debug)]
pub struct Shard {
    env: ShardEnv,
    machines: Machines,
    /// When the last client request arrived, directly or through another server, in monotonic milliseconds.
    asked_ms: Option<u64>,
}

/// The state machines of a shard. Each owns its state.
#[derive(Debug)]
struct Machines {
    coordinator: Coordinator,
    hints: Hints,
    pulls: PullServer,
    rebuilds: Rebuilds,
    comparer: AntiEntropy,
    gc: GarbageCollector,
    sweep: PageSweep,
    reclaimer: FlushReclaimer,
    active_expiry: ActiveExpiry,
    transactions: TransactionFinder,
    lister: Lister,
    expiries: crate::operations::expiry::ExpiryGate,
    snapshots: crate::requests::snapshot::SnapshotService,
    feeds: crate::requests::feed::FeedService,
    layouts: Layouts,
    catch_up: CatchUp,
    drain: Drain,
    judge: fitness::Judge,
    received: duplicates::ReceivedOffers,
    /// The epoch for which this shard has reported that it is ready; 0 before the first report.
    ready: Epoch,
}

impl Shard {
    /// Creates a shard. `record` must list this server as a member.
    pub fn new(config: ShardConfig, record: Arc<LayoutRecord>) -> Shard {
        let seed = u64::from(config.me.0) << 40 ^ u64::from(config.starts) << 8 ^ u64::from(config.shard);
        let starts = if config.bug.is(Bug::OldSessionAccepted) { 0 } else { config.starts };
        let machines = Machines {
            coordinator: Coordinator::new(starts, config.capacity.operations),
            hints: Hints::default(),
            received: Default::default(),
            pulls: PullServer::default(),
            rebuilds: Rebuilds::default(),
            comparer: AntiEntropy::new(seed),
            gc: GarbageCollector::default(),
            sweep: PageSweep::default(),
            reclaimer: FlushReclaimer::default(),
            active_expiry: ActiveExpiry::default(),
            transactions: TransactionFinder::default(),
            lister: Lister::default(),
            expiries: Default::default(),
            snapshots: Default::default(),
            feeds: Default::default(),
            layouts: Layouts::default(),
            catch_up: CatchUp::default(),
            drain: Drain::default(),
            judge: Default::default(),
            ready: Epoch(0),
        };
        Shard { env: ShardEnv::new(config, record), machines, asked_ms: None }
    }

    /// Handles an input, then delivers what the state machines ask of each other.
    fn input<R>(
        &mut self,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
        handle: impl FnOnce(&mut Machines, &mut Context<'_>) -> R,
    ) -> R {
        let load = Load { busy: self.machines.coordinator.is_busy(), serving: self.is_serving(now) };
        let cx = &mut self.env.context(now, load, store, out);
        let replied = cx.out.replies.len();
        let result = handle(&mut self.machines, cx);
        if !cx.steps.is_empty() {
            self.machines.settle(cx);
        }
        if !self.machines.expiries.is_idle() {
            self.machines.decide_expiries(replied, cx);
        }
        result
    }

    /// Whether clients are being served, even if only a few.
    fn is_serving(&self, now: Now) -> bool {
        let asked = self.asked_ms.is_some_and(|asked_ms| now.mono_ms < asked_ms + SERVING_MS);
        asked || self.machines.coordinator.is_busy()
    }

    /// The layout that this shard uses.
    pub fn layout(&self) -> &Arc<Layout> {
        self.env.layout_record.layout()
    }

    /// The current layout record.
    pub fn record(&self) -> &Arc<LayoutRecord> {
        &self.env.layout_record
    }

    /// The disk has returned the result of a lookup or a scan.
    pub fn on_loaded(&mut self, loaded: Loaded, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        self.machines.judge.waits.note_disk_wait(self.env.replica.awaits_record_since_ms(), now.mono_ms);
        self.input(now, store, out, |machines, cx| match loaded {
            Loaded::Record(loaded) => {
                // All tasks that wait for the key run, in order.
                let Some((slot, key, tasks)) = Parked::take(loaded.job, cx) else { return };
                for (at, task) in tasks.into_iter().enumerate() {
                    let looked = Parked::refresh(slot, &key, at > 0, &loaded.result, cx);
                    machines.run(slot, key.clone(), task, looked, loaded.probe, cx);
                }
            }
            Loaded::Page(page) => machines.paged(page, cx),
        });
    }

    /// `store.durable()` or `store.written()` advanced.
    pub fn on_durable(&mut self, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        self.machines.judge.waits.note_disk_wait(self.env.replica.awaits_log_since_ms(), now.mono_ms);
        self.input(now, store, out, Machines::release);
    }

    /// Time passed. To be called about every 10 ms.
    pub fn on_tick(&mut self, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        for peer in self.machines.coordinator.failover.take_awaited() {
            self.env.liveness.ping_early(peer, now);
        }
        let pings = self.env.liveness.tick(now, &mut out.events);
        // Pings name a slot of this shard, so that the answers come back to this shard.
        let own = (0..CELLS)
            .find(|cell| cell % self.env.config.shards == self.env.config.shard)
            .and_then(Slot::new);
        self.env.replica.audits.tick(now.mono_ms);
        self.machines.judge.watch_identity(&self.env, now);
        self.report_reach(own, now, store, out);
        self.input(now, store, out, |machines, cx| {
            for peer in pings {
                cx.send(peer, own, 0, Body::Ping { sent_ms: now.mono_ms });
            }
            if cx.clocks.standing != Standing::Unknown
                && let Some(reserved) = cx.clock.wants(now)
            {
                cx.out.actions.push(Action::ReserveHlc(reserved));
            }
            cx.clock.follow_correction(cx.clocks.vouched_ms(now).is_some(), now);
            crate::local::replica::transfers::refill(cx);
            cx.shrink_scratch();
            machines.coordinator.begin_tick(cx);
            machines.decline(Questions::close_overdue(cx), cx);
            machines.pulls.serve_waiting(cx);
            machines.rebuilds.tick(cx);
            Trees::scrub(cx);
            if cx.config.anti_entropy {
                machines.comparer.tick(&machines.hints, cx);
            }
            machines.catch_up.tick(&mut machines.comparer, cx);
            machines.coordinator.tick(cx);
            machines.drain.tick(&mut machines.coordinator, cx);
            machines.hints.tick(cx);
            Quotas::tick(cx);
            machines.lister.tick(cx);
            machines.repeat_held_reads(cx);
            machines.with_snapshots(cx, |snapshots, cx| snapshots.tick(cx));
            machines.feeds.tick(cx);
            Arrivals::tick(cx);
            DecisionWaiters::tick(cx);
            cx.release_copies();
            machines.gc.tick(&mut machines.hints, cx);
            if !machines.drain.has_begun() {
                machines.sweep.tick(machines.coordinator.proposer(), cx);
                machines.reclaimer.tick(machines.coordinator.proposer(), cx);
                machines.active_expiry.tick(machines.coordinator.proposer(), cx);
                let expired = || machines.gc.take_undecided();
                machines.active_expiry.decide(expired, machines.coordinator.proposer(), cx);
                machines.transactions.tick(cx);
            }
            machines.report_ready(cx);
        });
        self.tick_fitness(now, store, out);
    }

    /// A link came up or went down.
    pub fn on_link(
        &mut self,
        peer: MemberNumber,
        state: LinkState,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.reset_fitness_of(peer);
        self.env.replica.leases.link_changed(peer);
        self.env.liveness.link(peer, state == LinkState::Up, now, &mut out.events);
        self.machines.comparer.expect_differences();
        if state == LinkState::Down {
            self.input(now, store, out, |machines, cx| {
                machines.coordinator.peer_lost(peer, cx);
                machines.drain.peer_lost(peer);
                machines.decline_lost(|fetch| fetch.peer == peer, cx);
                machines.rebuilds.peer_lost(peer, cx);
                machines.gc.peer_lost(peer, cx);
            });
        }
    }

    /// The link to a peer is full. The request does not fail: it is resent at later ticks, until its deadline.
    pub fn on_link_full(
        &mut self,
        peer: MemberNumber,
        message: &Message,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        match &message.body {
            Body::Write { op, .. }
            | Body::Overwrite { op, .. }
            | Body::SharedWrite { op, .. }
            | Body::Read { op, .. }
            | Body::DirectRead { op, .. }
            | Body::Probe { op, .. }
            | Body::Repair { op: Some(op), .. }
            | Body::Forward { op, .. }
                if self.is_live(peer) =>
            {
                self.input(now, store, out, |machines, cx| {
                    machines.coordinator.resend_later(*op, peer, true, cx)
                });
            }
            _ => self.on_send_failed(peer, message, now, store, out),
        }
    }

    /// A message could not be sent. Its receiver counts as not answering, without waiting for the deadline.
    pub fn on_send_failed(
        &mut self,
        peer: MemberNumber,
        message: &Message,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| machines.send_failed(peer, message, cx));
    }

    /// The next layout record is on disk. It takes effect immediately, also for operations in flight.
    ///
    /// If a process ends before all shards have applied the record durably, the next process starts its shards under the previous record,
    /// and passes them this record before any other input.
    pub fn on_record(
        &mut self,
        record: Arc<LayoutRecord>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        if record.epoch() <= self.env.layout_record.epoch() {
            return;
        }
        self.env.liveness.retain(|peer| record.member(peer).is_some());
        let before = core::mem::replace(&mut self.env.layout_record, record);
        self.input(now, store, out, |machines, cx| machines.follow(&before, cx));
    }

    /// This server has just become a member: it starts to copy all slots that the layout assigns to it.
    pub fn begin_empty(&mut self, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        self.input(now, store, out, |machines, cx| machines.rebuilds.gain_all(cx));
    }

    /// A member reports that it has done its part of the layout change in this epoch.
    pub fn on_report(&mut self, member: MemberNumber, epoch: Epoch) {
        self.env.reports.insert(member, epoch);
    }

    /// Whether this shard has applied the last layout record durably. Until all shards have, this server must not note the record as
    /// entered.
    pub fn has_entered(&self, store: &dyn Storage) -> bool {
        self.machines.rebuilds.is_marked(store.durable())
    }

    /// The routing map that cluster clients get from this server. Its masters are the Paxos proposers of their slots. Without a map, each
    /// slot's first owner proposes.
    pub fn set_routing_map(&mut self, map: impl Into<Option<Arc<RoutingMap>>>) {
        self.env.map = map.into();
    }

    /// Starts a graceful shutdown: the shard refuses forwarded requests and finishes the requests in flight. The caller must pass it no
    /// more client requests.
    pub fn begin_stop(&mut self, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        self.input(now, store, out, |machines, cx| machines.drain.begin(cx));
    }

    /// The last step of a graceful shutdown, before the log is synced. The shard must get no further input.
    pub fn end_stop(&mut self, store: &mut dyn Storage) {
        self.env.replica.offers.abandon_all(self.env.incarnations.own(), store);
    }

    /// Whether anything waits for the commit log.
    pub fn awaits_log(&self) -> bool {
        self.env.replica.awaits_log()
    }

    /// After [`Shard::begin_stop`]: whether the links may close without any request losing its answer.
    pub fn is_drained(&self) -> bool {
        self.machines.drain.is_done() && !self.machines.coordinator.has_work()
    }

    /// Replaces [`ShardConfig::hints`] and [`ShardConfig::far_bytes_per_s`]. Hints beyond a lower budget are kept.
    pub fn set_limits(&mut self, hints: crate::local::hints::HintBudget, far_bytes_per_s: Option<u64>) {
        self.env.set_limits(hints, far_bytes_per_s);
    }

    /// The storage engine has found damage that may affect these slots. This server may have forgotten writes of its own there, so it takes
    /// a new incarnation. Slots with other owners are rebuilt from those owners. In the remaining slots, readable records are served and
    /// other reads fail.
    pub fn on_slots_damaged(
        &mut self,
        slots: impl Iterator<Item = Slot>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| machines.rebuilds.slots_damaged(slots, cx));
    }

    /// A lost piece of the commit log may have contained writes to these slots. Reads would not notice the loss. So slots without another
    /// owner are not served until an operator accepts it.
    pub fn on_slots_lost(
        &mut self,
        slots: impl Iterator<Item = Slot>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| machines.rebuilds.slots_lost(slots, cx));
    }

    /// An operator declares slots complete as they are. A damaged slot keeps its readable records. A slot that is being rebuilt keeps the
    /// fetched and the buffered writes. Returns how many slots were affected.
    ///
    /// This is only for slots that no other server can restore. Acknowledged writes that can neither be read nor
    /// fetched are lost, and deleted values may come back.
    pub fn force_complete(
        &mut self,
        slots: impl Iterator<Item = Slot>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> usize {
        self.input(now, store, out, |machines, cx| machines.rebuilds.force_complete(slots, cx))
    }

    /// No write has been created under this incarnation yet. Damage that is found before the first write needs no new
    /// incarnation.
    pub fn begin_as_new_actor(&mut self) {
        self.env.incarnations.begin_unused();
    }

    /// A new incarnation is durable.
    pub fn on_incarnation(&mut self, incarnation: u32) {
        self.env.incarnations.durable(incarnation);
    }

    /// Other members have confirmed that this is the latest process of the server, or it has taken an incarnation that
    /// no other process can have. From now on it may create writes.
    pub fn on_confirmed(&mut self) {
        self.env.config.confirmed = true;
    }

    /// A reservation of the clock is on disk.
    pub fn on_hlc_reserved(&mut self, reserved: Hlc) {
        self.env.clock.reserve(reserved);
    }

    /// The timekeeper has a new judgement about the clocks.
    pub fn on_clocks(&mut self, judgement: Judgement) {
        self.env.clocks = judgement;
    }

    /// Gossip has a new verdict about a member. It affects routing, never who owns a slot or how many answers are a
    /// quorum.
    pub fn on_verdict(&mut self, member: MemberNumber, verdict: Verdict) {
        self.env.liveness.judged(member, verdict);
    }

    /// Runs the server's gossip, which has no links of its own. One shard calls this: it passes on the gossip messages that it has
    /// received, ticks gossip if `tick` is set, and sends gossip's outgoing messages. The rest of the result is for the whole server.
    /// Verdicts must go to every shard, including this one.
    pub fn host_gossip(
        &mut self,
        gossip: &mut Gossip,
        tick: bool,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> GossipOut {
        let mut effects = GossipOut::default();
        for (from, message) in core::mem::take(&mut out.gossip) {
            gossip.on_message(from, message, now.mono_ms, &mut effects);
        }
        if tick {
            gossip.on_tick(now.mono_ms, &|peer| self.env.liveness.answers(peer), &mut effects);
        }
        out.events.extend(effects.verdicts.iter().map(|&(member, verdict)| match verdict {
            Verdict::Down => Event::MemberDown(member),
            Verdict::Up => Event::MemberUp(member),
        }));
        self.input(now, store, out, |_, cx| {
            for (to, message) in effects.sends.drain(..) {
                cx.send_all(to, None, 0, Body::Gossip(message));
            }
            cx.out.actions.extend(effects.pulls.drain(..).map(Action::PeerHasNewer));
        });
        effects
    }

    /// Sends messages of this server's [`LayoutLog`](crate::membership::layout_log::LayoutLog).
    pub fn send_layout_messages(
        &mut self,
        sends: Vec<(MemberNumber, LayoutMessage)>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |_, cx| {
            sends.into_iter().for_each(|(to, message)| cx.send(to, None, 0, Body::LayoutLog(message)));
        });
    }

    /// The peers whose links are up.
    pub fn linked(&self) -> impl Iterator<Item = MemberNumber> + '_ {
        self.env.liveness.linked()
    }

    /// Sends messages about the policy, to those of their receivers that have a link.
    pub fn send_policy_messages(
        &mut self,
        sends: Vec<(MemberNumber, Bytes)>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |_, cx| {
            for (to, bytes) in sends {
                if cx.liveness.is_up(to) {
                    cx.send(to, None, 0, Body::Policy(bytes));
                }
            }
        });
    }

    /// Whether a member seems to be up, for the routing map and for status. Always true for this server itself.
    pub fn is_live(&self, peer: MemberNumber) -> bool {
        peer == self.env.config.me || self.env.liveness.is_live(peer)
    }

    /// Whether the clock of a member is wrong, so that others should coordinate. The member may be this server.
    pub fn is_clock_wrong(&self, member: MemberNumber) -> bool {
        self.env.clocks.is_wrong(member, self.env.config.me)
    }

    /// Whether writes wait only for the confirmation of this process by other members.
    pub fn wants_confirmation(&self) -> bool {
        self.machines.coordinator.wants_confirmation() && !self.env.config.confirmed
    }

    /// Whether the shard is idle: no request, repair, rebuild, GC round or reservation needs a tick every few milliseconds. Then rare ticks
    /// are enough.
    pub fn rests(&self, now: Now) -> bool {
        let Machines { coordinator, hints, rebuilds, comparer, gc, .. } = &self.machines;
        let waits = self.env.replica.parked() > 0 || self.env.replica.awaits_decisions();
        let has_requests =
            coordinator.has_work() || self.machines.drain.has_work() || waits || self.is_serving(now);
        let has_background_work = comparer.needs_ticks()
            || self.machines.catch_up.left() > 0
            || self.env.replica.leases.has_work(now.mono_ms)
            || self.env.replica.has_transactions()
            || rebuilds.has_work()
            || self.machines.pulls.has_work()
            || self.machines.reclaimer.has_work()
            || self.machines.active_expiry.has_work()
            || self.machines.snapshots.has_work()
            || self.machines.feeds.has_work()
            || hints.is_delivering(&self.env.liveness);
        let is_starting = self.env.incarnations.is_changing() || self.env.clocks.standing != Standing::Right;
        let is_slow = self.machines.judge.holds.has(Fitness::Slow);
        !(has_requests
            || has_background_work
            || is_starting
            || is_slow
            || gc.has_work()
            || self.machines.sweep.has_work())
    }
}
