//! Routes the requests of clients to the coordinator.

use super::{Machines, Shard};
use crate::{
    base::ids::MemberNumber,
    base::small_map::SmallMap,
    changes::transaction::Duty,
    consensus::proposer::{CheckedGets, LeaseObstacle, OwnCopy, Proposer},
    local::eviction::{Quota, UseTracking},
    local::replica::uses::{self, CellUses},
    local::replica::{Context, NotedTransactions},
    operations::Origin,
    operations::expiry::{ExpiryStep, Keyspace},
    operations::roles::is_ordered,
    protocol::outbox::Outbox,
    protocol::request::{Detail, Level, ListRequest, Op, ReadAnswer, Request, Ticket},
    records::key::Namespace,
    records::slot::Slot,
    records::storage::Storage,
    requests::ClientRequest,
    time::hlc::Now,
};
use alloc::vec::Vec;
use bytes::Bytes;

impl Machines {
    /// Passes the replies from this index on through the gate for expired values (rule R76).
    #[inline(never)]
    pub(super) fn decide_expiries(&mut self, mut at: usize, cx: &mut Context<'_>) {
        while at < cx.out.replies.len() {
            let ExpiryStep::Ask(requests) = self.expiries.on_reply(at, cx) else {
                at += 1;
                continue;
            };
            let origin = Origin::Client(cx.out.replies.remove(at).0);
            for request in requests {
                if crate::records::key::is_namespaced(&request.key) {
                    self.coordinator.begin_ordered(origin, request.slot(), request, cx);
                } else {
                    self.coordinator.begin(origin, request, cx);
                }
            }
            self.settle(cx);
        }
    }

    /// Time passed: repeats the reads that wait for the clock of a proposer.
    pub(super) fn repeat_held_reads(&mut self, cx: &mut Context<'_>) {
        for (ticket, request) in self.expiries.take_paused(cx.now) {
            self.coordinator.begin(Origin::Client(ticket), request, cx);
        }
    }
}

impl Shard {
    /// The time of an [`Action::DelayBatch`](crate::protocol::outbox::Action::DelayBatch) is over.
    pub fn end_batch_delays(&mut self, now: Now, store: &mut dyn Storage, out: &mut Outbox) {
        self.input(now, store, out, |machines, cx| machines.coordinator.proposer().wake_queues(cx));
    }

    /// The program has ended the duty of an [`Action::Run`](crate::protocol::outbox::Action::Run). `replies`: one for each transaction of
    /// a group, or none if its outcome is unknown.
    pub fn on_duty_done(
        &mut self,
        duty: Duty,
        replies: Vec<Bytes>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| match duty {
            Duty::Group(key, _) => {
                let Proposer { paxos, operations } = machines.coordinator.proposer();
                paxos.groups.end(&key, replies, operations, cx);
            }
            duty => NotedTransactions::of(cx).duty_done(&duty, now.mono_ms),
        });
    }

    /// A client's request for a key of this shard. The ticket comes back exactly once: in `out.replies`, or with
    /// [`Detail::ValueOnly`] possibly in `out.fast_replies`.
    pub fn on_request(
        &mut self,
        (ticket, detail): (Ticket, Detail),
        slot: Slot,
        mut request: Request,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        crate::slow_assert!(slot == request.slot());
        if self.env.replica.acceptor.expects_delays(now.mono_ms) {
            request.extend_timeout(ticket);
        }
        self.asked_ms = Some(now.mono_ms);
        self.input(now, store, out, |machines, cx| {
            if uses::are_tracked(cx) {
                uses::note_request(slot, &request, cx);
            }
            if is_ordered(&request.key, cx) {
                if request.op == Op::Get {
                    let read = Some((request.key.clone(), request.level));
                    machines.expiries.begin(ticket, Keyspace::Namespace, read, request.timeout_ms, cx);
                    if machines.coordinator.proposer().try_checked_read(ticket, slot, &request, cx) {
                        return;
                    }
                }
                machines.coordinator.begin_ordered(Origin::Client(ticket), slot, request, cx);
            } else if !machines.coordinator.try_fast(
                ClientRequest { origin: Origin::Client(ticket), slot, request: &request, detail },
                cx,
            ) {
                // A few such values at once keep links and disks busy for longer than the default deadline.
                if matches!(&request.op, Op::Set { value, .. } if value.len() > crate::limits::SMALL_VALUE_BYTES) {
                    request.extend_timeout(ticket);
                }
                machines.coordinator.begin(Origin::Client(ticket), request, cx);
            }
        });
    }

    /// The fast path of a namespace's `GET`s (rule R114). Returns each key with its string, which **no client may see yet**. The ticket comes back with
    /// [`Outcome::Changed`](crate::protocol::request::Outcome::Changed) if the values are confirmed. After any other outcome they must be dropped.
    ///
    /// `None`: the ticket is not used, and the reads must be begun as requests.
    pub fn on_checked_gets(
        &mut self,
        ticket: Ticket,
        gets: CheckedGets<'_>,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<Vec<(Bytes, Option<Bytes>)>> {
        self.asked_ms = Some(now.mono_ms);
        self.input(now, store, out, |machines, cx| {
            machines.coordinator.proposer().try_checked_gets(ticket, gets, cx)
        })
    }

    /// The fast path of a read: answers it if one answer or a lease is enough, and the record is in memory. `None`: nothing has changed,
    /// and the read must be begun as a request.
    pub fn read_from_memory(
        &mut self,
        key: &Bytes,
        level: Level,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<ReadAnswer> {
        let answer = self.input(now, store, out, |machines, cx| {
            let answer = match crate::records::key::is_namespaced(key) {
                true => OwnCopy::under_lease(Slot::of(key), level, cx)?.read(key, cx),
                false => machines.coordinator.read_from_memory(key, level, cx),
            };
            if uses::are_tracked(cx) && answer.is_some() {
                uses::note(Slot::of(key), key, false, cx);
            }
            answer
        });
        if answer.is_some() {
            self.asked_ms = Some(now.mono_ms);
        }
        answer
    }

    /// The fast path of a read that needs only the value. The inner `None` means that there is none. Not for keys of namespaces.
    pub fn value_from_memory(
        &mut self,
        slot: Slot,
        key: &[u8],
        level: Level,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<Option<Bytes>> {
        let value = self.input(now, store, out, |machines, cx| {
            let value = machines.coordinator.value_from_memory(slot, key, level, cx);
            if uses::are_tracked(cx) && value.is_some() {
                uses::note(slot, key, false, cx);
            }
            value
        })?;
        self.asked_ms = Some(now.mono_ms);
        Some(value)
    }

    /// Like [`Shard::value_from_memory`], for a key of a namespace. It needs a lease (rule R115).
    pub fn value_under_lease(
        &mut self,
        slot: Slot,
        key: &[u8],
        level: Level,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<Option<Bytes>> {
        let value = self.input(now, store, out, |_, cx| {
            let value = OwnCopy::under_lease(slot, level, cx)?.read_string(key, cx)?;
            if uses::are_tracked(cx) {
                uses::note(slot, key, false, cx);
            }
            Some(value)
        })?;
        self.asked_ms = Some(now.mono_ms);
        Some(value)
    }

    /// Replaces the list of slots whose namespaces have local reads. There, a read whose level is not strict may be answered under a lease.
    /// So `now` must be from a clock that counts a suspend, and must be read after the request has arrived. The same holds for messages.
    pub fn set_local_reads(&mut self, slots: &[Slot]) {
        self.env.replica.leases.enable(slots);
    }

    /// Whether the slot is in that list.
    #[inline]
    pub fn has_local_reads(&self, slot: Slot) -> bool {
        self.env.replica.leases.is_enabled(slot)
    }

    /// Why the namespace in a slot cannot have local reads, as far as this server knows.
    pub fn lease_obstacle(
        &mut self,
        slot: Slot,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) -> Option<LeaseObstacle> {
        self.input(now, store, out, |_, cx| LeaseObstacle::of(slot, cx))
    }

    /// Replaces the size limits of this shard's namespaces.
    pub fn set_quotas(&mut self, quotas: Vec<Quota>) {
        self.env.replica.quotas.set(quotas);
    }

    /// Replaces the list of this shard's namespaces and cells whose policy is LRU or LFU.
    pub fn track_uses(&mut self, wanted: &[UseTracking]) {
        self.env.replica.uses.set(wanted);
    }

    /// The uses of a cell's keys until now.
    pub fn uses_of_cell(&self, cell: u16) -> CellUses {
        self.env.replica.uses.of_cell(cell, self.layout().spec().digest_key)
    }

    /// How many keys this shard has evicted for these limits since the last call.
    pub fn take_evicted(&mut self) -> SmallMap<Namespace, u64> {
        self.env.replica.quotas.take_evicted()
    }

    /// How many keys have expired since the last call. Only the proposer counts: when it decides the expiry, or else when GC removes
    /// the value.
    pub fn take_expired(&mut self) -> SmallMap<Namespace, u64> {
        core::mem::take(&mut self.env.replica.expired)
    }

    /// Counts live keys in ranges of slots. `targets` says which member counts which ranges. Only slots of `cell` are
    /// counted. The outcome is [`Outcome::Counted`](crate::protocol::request::Outcome::Counted).
    pub fn on_count(
        &mut self,
        ticket: Ticket,
        cell: u16,
        targets: &[(MemberNumber, Vec<(Slot, Slot)>)],
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.input(now, store, out, |machines, cx| {
            machines.coordinator.listings(cx).count(ticket, cell, targets, cx)
        });
    }

    /// A client's request for the keys of a cell of this shard. The outcome is
    /// [`Outcome::Listed`](crate::protocol::request::Outcome::Listed).
    pub fn on_list(
        &mut self,
        ticket: Ticket,
        mut request: ListRequest,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        // A page may wait for a decision of the proposer, whose failure takes longer to notice beside a large change.
        if self.env.replica.acceptor.expects_delays(now.mono_ms) {
            request.timeout_ms = crate::protocol::request::extended_timeout_ms(request.timeout_ms, ticket);
        }
        self.asked_ms = Some(now.mono_ms);
        self.input(now, store, out, |machines, cx| {
            let is_sharded = request.scope.databases.namespace().is_none();
            let keyspace = if is_sharded {
                Keyspace::Sharded { is_strict: request.level.strict }
            } else {
                Keyspace::Namespace
            };
            machines.expiries.begin(ticket, keyspace, None, request.timeout_ms, cx);
            machines.coordinator.listings(cx).begin_list(ticket, request, cx)
        });
    }
}
