//! The context that every state machine of a shard gets with each input.

use super::Replica;
use crate::{
    base::ids::{Actor, Epoch, Lsn, MemberNumber},
    base::{rate_limit::RateLimit, small_map::SmallMap},
    changes::change::Conditions,
    limits::{FULL_GRACE_MS, GC_CANDIDATE_MS, SILENT_MS, UNCOMPARED_COPY_KEYS},
    local::config::{Durability, ShardConfig},
    membership::{incarnations::Incarnations, layout_log::LayoutRecord, liveness::Liveness},
    placement::layout::{Layout, RoutingMap},
    protocol::message::{Body, Fitness, Message, OpId},
    protocol::outbox::{Action, Event, Forgets, Outbox, Send},
    protocol::task::{Members, Step, Steps},
    records::slot::Slot,
    records::storage::{ExpiryCursor, JobId, PageKind, PageLimit, Refusal, SpaceUse, Storage, expiry_second},
    time::hlc::{Hlc, Now},
    time::{clock::Clock, timekeeper::Judgement},
};
use alloc::sync::Arc;
use bytes::Bytes;
use smallvec::SmallVec;

/// What a state machine may use while it handles one input: time, configuration, layout, replica and outbox.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) config: &'a ShardConfig,
    /// The current layout record: the layout, and any layout change in progress.
    pub(crate) layout_record: &'a LayoutRecord,
    /// The current layout of `layout_record`.
    pub(crate) layout: &'a Layout,
    pub(crate) liveness: &'a Liveness,
    /// For each member, the last epoch in which the member finished its part of a layout change.
    pub(crate) reports: &'a SmallMap<MemberNumber, Epoch>,
    /// The routing map that this server shows to cluster clients.
    pub(crate) map: Option<&'a RoutingMap>,
    /// Which servers' wall clocks are considered wrong, including this server's.
    pub(crate) clocks: &'a Judgement,
    pub(crate) load: Load,
    pub(crate) clock: &'a mut Clock,
    pub(crate) incarnations: &'a mut Incarnations,
    pub(crate) out: &'a mut Outbox,
    pub(crate) steps: &'a mut Steps,
    pub(super) far: &'a mut RateLimit,
    pub(crate) replica: &'a mut Replica,
    pub(super) store: &'a mut dyn Storage,
}

/// The state that all state machines of a shard share.
#[derive(Debug)]
pub(crate) struct ShardEnv {
    pub(crate) config: ShardConfig,
    pub(crate) layout_record: Arc<LayoutRecord>,
    pub(crate) liveness: Liveness,
    pub(crate) reports: SmallMap<MemberNumber, Epoch>,
    pub(crate) map: Option<Arc<RoutingMap>>,
    pub(crate) clocks: Judgement,
    pub(crate) clock: Clock,
    pub(crate) incarnations: Incarnations,
    /// Limits the bytes per second fetched from other data centres.
    far: RateLimit,
    pub(crate) replica: Replica,
    steps: Steps,
}

impl ShardEnv {
    /// The state at the start of a process.
    pub(crate) fn new(config: ShardConfig, record: Arc<LayoutRecord>) -> ShardEnv {
        let mut replica = Replica::new(&config);
        replica.backlog.is_unknown = config.anti_entropy && config.clock_floor > Hlc::ZERO;
        ShardEnv {
            liveness: Liveness::new(config.clock_floor > Hlc::ZERO),
            reports: SmallMap::new(),
            map: None,
            clocks: Judgement::default(),
            clock: Clock::new(config.clock_floor, config.clock_reserved),
            incarnations: Incarnations::new(Actor { member: config.me, incarnation: config.incarnation }),
            far: RateLimit::new(config.far_bytes_per_s),
            replica,
            steps: Steps::new(),
            config,
            layout_record: record,
        }
    }

    /// See [`Shard::set_limits`](crate::shard::Shard::set_limits).
    pub(crate) fn set_limits(
        &mut self,
        hints: crate::local::config::HintBudget,
        far_bytes_per_s: Option<u64>,
    ) {
        self.config.hints = hints;
        if core::mem::replace(&mut self.config.far_bytes_per_s, far_bytes_per_s) != far_bytes_per_s {
            self.far = RateLimit::new(far_bytes_per_s);
        }
    }

    /// The context for one input.
    pub(crate) fn context<'a>(
        &'a mut self,
        now: Now,
        load: Load,
        store: &'a mut dyn Storage,
        out: &'a mut Outbox,
    ) -> Context<'a> {
        Context {
            now,
            config: &self.config,
            layout_record: &self.layout_record,
            layout: self.layout_record.layout(),
            liveness: &self.liveness,
            reports: &self.reports,
            map: self.map.as_deref(),
            clocks: &self.clocks,
            load,
            clock: &mut self.clock,
            incarnations: &mut self.incarnations,
            out,
            steps: &mut self.steps,
            far: &mut self.far,
            replica: &mut self.replica,
            store,
        }
    }
}

/// How busy the shard is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Load {
    /// Background work should wait.
    pub(crate) busy: bool,
    /// The shard serves clients, even if only a few. Bulk background work should be throttled.
    pub(crate) serving: bool,
}

impl Context<'_> {
    /// The actor in the dots that this server creates.
    pub(crate) fn actor(&self) -> Actor {
        self.incarnations.own()
    }

    /// Whether a key expires only by a decision of its proposer (rule R76).
    pub(crate) fn decides_expiry(&self, key: &[u8]) -> bool {
        crate::records::key::is_namespaced(key) && !self.config.bug.is(crate::bug::Bug::ExpiryUndecided)
    }

    /// Whether such a decision is due for a stored record.
    pub(crate) fn is_overdue(
        &self,
        slot: Slot,
        key: &[u8],
        record: &crate::records::version::Record,
    ) -> bool {
        record.versions.iter().any(|version| version.expired(self.now.wall_ms))
            && self.decides_expiry(key)
            && !crate::records::tree::is_collectable(record, self.watermarks(slot).watermark)
    }

    pub(crate) fn count_expired(&mut self, namespace: crate::records::key::Namespace, keys: u64) {
        *self.replica.expired.entry(namespace).or_default() += keys;
    }

    /// The conditions under which a change is applied in this step.
    pub(crate) fn conditions(&self) -> Conditions {
        Conditions { bug: self.config.bug, ..Conditions::at(self.now.wall_ms) }
    }

    pub(crate) fn subscribers(&self, channel: &crate::changes::change::Channel) -> u32 {
        self.replica.subscriptions.as_ref().map_or(0, |it| it.count(channel))
    }

    /// Sends a message. `deadline_ms` is how much time the request behind it has left; 0 if there is no request.
    pub(crate) fn send(&mut self, to: MemberNumber, slot: Option<Slot>, deadline_ms: u32, body: Body) {
        self.send_all(SmallVec::from([to]), slot, deadline_ms, body);
    }

    /// Sends a message to several servers.
    pub(crate) fn send_all(&mut self, to: Members, slot: Option<Slot>, deadline_ms: u32, body: Body) {
        if to.is_empty() {
            return;
        }
        let (epoch, time) = (self.layout.epoch(), self.clock.read(self.now));
        let message = Message { epoch, deadline_ms, time, slot, body };
        self.out.sends.push(Send { to, message });
    }

    /// A new id for a request to a peer. This server never uses an id twice, not even after a restart. Within a process
    /// the ids increase.
    pub(crate) fn next_request_id(&mut self) -> u64 {
        self.replica.last_request = self.replica.last_request.wrapping_add(1);
        u64::from(self.config.starts) << 32 | u64::from(self.replica.last_request)
    }

    /// A new id for a delivery of writes. No operation of the coordinator has the same id.
    pub(crate) fn next_delivery_id(&mut self) -> OpId {
        let number = self.next_request_id();
        OpId::of_delivery(self.config.starts, number as u32)
    }

    /// Whether a server answers. For this server it is always true.
    pub(crate) fn is_live(&self, member: MemberNumber) -> bool {
        member == self.config.me || self.liveness.is_live(member)
    }

    /// Whether another server is [late](crate::membership::liveness). Where there is a choice, others are preferred.
    pub(crate) fn is_late(&self, member: MemberNumber) -> bool {
        self.liveness.is_late(member, self.now)
    }

    /// Whether a member is to be avoided because of its verdict. It may be this server.
    #[inline]
    pub(crate) fn is_unfit(&self, member: MemberNumber) -> bool {
        self.fitness(member) != Fitness::Fit
    }

    /// The verdict by which a member is chosen or avoided (rule R107). The member may be this server.
    #[inline]
    pub(crate) fn fitness(&self, member: MemberNumber) -> Fitness {
        self.liveness.fitness.followed(member)
    }

    /// Whether this server's disk hangs at this moment. The verdict lasts longer.
    pub(crate) fn is_disk_hanging(&self) -> bool {
        let waits = [self.replica.awaits_log_since_ms(), self.replica.awaits_record_since_ms()];
        self.fitness(self.config.me) == Fitness::HungDisk
            && (waits.into_iter().flatten().any(|since_ms| since_ms + SILENT_MS <= self.now.mono_ms)
                || self.store.admits() == Err(Refusal::Backlog))
    }

    /// How many owners of a slot answer.
    pub(crate) fn live_owners(&self, slot: Slot) -> usize {
        self.layout.owners(slot).iter().filter(|&&owner| self.is_live(owner)).count()
    }

    /// Whether another server answers and its clock is right.
    pub(crate) fn is_live_with_good_clock(&self, member: MemberNumber) -> bool {
        self.liveness.is_live(member) && !self.clocks.is_wrong(member, self.config.me)
    }

    /// Whether this server owns a slot in the present layout.
    pub(crate) fn owns(&self, slot: Slot) -> bool {
        self.layout.owner_set(slot).contains(&self.config.me)
    }

    /// Whether this server keeps a slot: as an owner, or because a change of the layout makes it one.
    pub(crate) fn holds(&self, slot: Slot) -> bool {
        match self.layout_record.next() {
            None => self.owns(slot),
            Some(_) => self.layout_record.holders(slot).contains(&self.config.me),
        }
    }

    /// Whether this server keeps a slot, and at least one other server owns the slot.
    pub(crate) fn holds_with_others(&self, slot: Slot) -> bool {
        self.holds(slot) && self.layout.owners(slot).iter().any(|owner| *owner != self.config.me)
    }

    /// Whether `servers` intersect every quorum of the slot's current owners. If so, together they have every write that a
    /// quorum has acknowledged.
    pub(crate) fn cover_quorums(&self, slot: Slot, servers: &[MemberNumber]) -> bool {
        let owners = self.layout.owners(slot);
        owners.iter().filter(|owner| servers.contains(owner)).count() >= owners.len() - owners.len() / 2
    }

    /// Whether this server copies a slot that it will own.
    pub(crate) fn gains(&self, slot: Slot) -> bool {
        self.layout_record.gains(self.config.me, slot)
    }

    /// Whether a new owner copies the slot, and comparisons with that copy should wait. It gets no writes yet, so it would differ again and
    /// again, and each search would read the whole slot at both ends.
    pub(crate) fn is_being_copied(&self, slot: Slot) -> bool {
        self.layout_record.stage() == crate::membership::layout_log::Stage::Copy
            && self.layout_record.holders(slot).len() > self.layout.owners(slot).len()
            && self.store.live(slot) >= UNCOMPARED_COPY_KEYS.get()
    }

    /// The owners whose answers count: the current owners, plus the next owners while a layout change needs joint quorums.
    pub(crate) fn counted_owners(&self, slot: Slot) -> &[MemberNumber] {
        match self.layout_record.joint_owners(slot) {
            None => self.layout.owners(slot),
            Some(_) => self.layout_record.holders(slot),
        }
    }

    /// Whether this server is one of the slot's stand-ins.
    pub(crate) fn stands_in(&self, slot: Slot) -> bool {
        self.layout_record.stand_ins(slot).contains(&self.config.me)
    }

    /// The other owners of a slot.
    pub(crate) fn other_owners(&self, slot: Slot) -> Members {
        let me = self.config.me;
        self.layout.owners(slot).iter().copied().filter(|&owner| owner != me).collect()
    }

    /// Takes a new incarnation, because this server may have forgotten some of its own writes. The server creates no writes
    /// until the incarnation is on disk.
    pub(crate) fn take_incarnation(&mut self, why: Forgets) {
        if let Some(next) = self.incarnations.take_next() {
            // A planned layout change is not reported as a fault.
            if why != Forgets::Moved {
                self.out.events.push(Event::Amnesia);
            }
            self.out.actions.push(Action::TakeIncarnation(next, why));
        }
    }

    /// Whether a record becomes collectable (at `end`) soon enough to list its key in memory as a GC candidate.
    pub(crate) fn expires_soon(&self, end: Hlc) -> bool {
        end.wall_ms() <= self.clock.read(self.now).wall_ms() + GC_CANDIDATE_MS
    }

    /// Queues a step for another state machine.
    pub(crate) fn queue_step(&mut self, step: Step) {
        self.steps.push_back(step);
    }

    /// What storage knows without a lookup. Only the replica changes it.
    #[inline(always)]
    pub(crate) fn storage(&self) -> &dyn Storage {
        &*self.store
    }

    /// Whether storage accepts the removal of records and slots. Lack of space prevents removal only if the commit log
    /// cannot be written.
    pub(crate) fn admits_cleanup(&self) -> bool {
        self.store.admits_for(SpaceUse::Cleanup).is_ok()
    }

    /// Whether the disk is full, as this server reports it to its peers.
    pub(crate) fn reports_full(&mut self) -> bool {
        let is_full = self.store.admits() == Err(Refusal::DiskFull);
        let since_ms = &mut self.replica.full_since_ms;
        *since_ms = is_full.then(|| since_ms.unwrap_or(self.now.mono_ms));
        is_full
    }

    /// Whether storage accepts a write or proposal that another server has begun. A full disk still accepts them for
    /// [`FULL_GRACE_MS`], from its reserved space, because the sender may not know yet that the disk is full.
    pub(crate) fn admits_from_peer(&mut self, usage: SpaceUse) -> bool {
        self.store.admits_for(usage).is_ok()
            || self.reports_full()
                && self.replica.full_since_ms.is_some_and(|ms| self.now.mono_ms < ms + FULL_GRACE_MS)
    }

    /// Whether another server has reported that its disk is full.
    pub(crate) fn is_full(&self, member: MemberNumber) -> bool {
        self.liveness.is_full(member, self.now)
    }

    /// Whether another server has reported that its disk has no space for this use.
    pub(crate) fn lacks_space(&self, member: MemberNumber, usage: SpaceUse) -> bool {
        let uses_reserve = matches!(usage, SpaceUse::Delete | SpaceUse::Shrink);
        self.is_full(member)
            && usage != SpaceUse::Policy
            && (!uses_reserve || self.liveness.is_exhausted(member))
    }

    /// Answers may rely on log positions up to this one, according to the durability setting.
    pub(crate) fn answerable(&self) -> Lsn {
        match self.config.durability {
            Durability::Sync => self.store.durable(),
            Durability::Periodic => self.store.written(),
        }
    }

    /// See [`Storage::prefetch`].
    #[inline]
    pub(crate) fn prefetch(&mut self, slot: Slot, key: &[u8]) {
        self.store.prefetch(slot, key);
    }

    /// The stored form of a record, if no wait for the disk is needed. It is empty if the key has no record.
    pub(crate) fn record_in_memory(&mut self, slot: Slot, key: &[u8]) -> Option<Bytes> {
        self.store.get_from_memory(slot, key).map(|(record, _)| record)
    }

    /// Whether the slot's sums are known.
    pub(crate) fn has_sums(&self, slot: Slot) -> bool {
        self.store.tree_depth(slot).is_some()
    }

    /// See [`Storage::page_expiring`].
    pub(crate) fn page_expiring(
        &mut self,
        slot: Slot,
        end: Hlc,
        from: Option<ExpiryCursor>,
        limit: PageLimit,
    ) -> JobId {
        self.store.page_expiring(slot, expiry_second(end), from, limit)
    }

    /// See [`Storage::page_for`].
    pub(crate) fn page_for(
        &mut self,
        kind: PageKind,
        slot: Slot,
        after: Option<Bytes>,
        limit: PageLimit,
    ) -> JobId {
        self.store.page_for(kind, slot, after, limit)
    }

    /// Begins to read a page of a slot. The page arrives later.
    pub(crate) fn page(&mut self, slot: Slot, after: Option<Bytes>, limit: PageLimit) -> JobId {
        self.store.page(slot, after, limit)
    }
}
