//! The coordinator's fast path, for an owner that has the record in memory. It serves most `GET`s and `SET`s.
//!
//! - A read that needs one answer is served from memory, without an operation.
//! - A read or plain write that needs two of three healthy owners is a `FastOp`.
//! - Any other plain write that passes the guard is minted without a task, and continues as a general operation.
//! - For a slot of other servers, a read is a direct read. A `SET` is forwarded without waiting in its queue, and may get a [`ShortAnswer`].
//!
//! [`Coordinator::fast_guard`] is the guard. After a [`SlowReason`] nothing has changed, and the request takes the slow
//! path, which handles every case.

mod operation;

use super::{
    Coordinator,
    deferred::may_mint_now,
    forward::forward_target,
    reads::speculative::rank,
    writes::mint::time_of_write,
    writes::offer::{Plan, terms},
};
use crate::{
    base::copies::narrow,
    base::ids::{Epoch, Lsn, MemberNumber},
    base::small_sort::SmallSort,
    limits::{LARGE_MESSAGE_BYTES, STORED_KEY_BYTES},
    local::replica::fast,
    local::replica::proposals::loaded::SlotVersion,
    local::replica::{Context, Offers, Overwrite, RecordUse, SlowReason},
    operations::fast::FastState,
    operations::roles::needs_proposer,
    operations::roles::residue,
    operations::{Check, ForwardOp, IN_FLIGHT, LocalCopy, Minted, OperationKind, Origin},
    protocol::message::{Body, OpId},
    protocol::request::{
        Ack, Basis, Detail, FastKind, FastOutcome, Level, Op, Outcome, ReadAnswer, Receipt, Reply, Request,
        WriteAnswer,
    },
    protocol::task::Members,
    records::slot::Slot,
    records::storage::SpaceUse,
    records::tree::{self, Fingerprint, ReadProof},
    records::version::{Intent, MintInput, Payload, Record, RecordHeader, Token, Write},
};
use alloc::sync::Arc;
use bytes::Bytes;
use core::iter;
use operation::REQUIRED;

/// A request of one of this server's clients, or a forwarded `SET` whose sender takes the short answer.
#[derive(Clone, Copy)]
pub(crate) struct ClientRequest<'a> {
    pub(crate) origin: Origin,
    pub(crate) slot: Slot,
    pub(crate) request: &'a Request,
    pub(crate) detail: Detail,
}

/// The content of a [`Body::Written`].
pub(crate) struct ShortAnswer<'a> {
    pub(crate) epoch: Epoch,
    pub(crate) acks: [Ack; 2],
    pub(crate) existed: bool,
    pub(crate) head: &'a [u8],
}

/// What a request does on the fast path.
#[derive(Clone, Copy)]
enum Access<'a> {
    /// This server's answer is enough.
    LocalRead,
    QuorumRead,
    Write(ClientRequest<'a>),
}

impl Coordinator {
    /// The guard of the coordinator's fast path.
    #[inline(always)]
    fn fast_guard(
        &self,
        access: Access<'_>,
        (slot, key): (Slot, &[u8]),
        level: Level,
        cx: &Context<'_>,
    ) -> Result<(), SlowReason> {
        if let Access::LocalRead = access {
            SlowReason::Level.unless(cx.needed(slot, level.need) == 1)?;
            SlowReason::NotOwner.unless(cx.tally(slot, level, iter::once(cx.config.me)) >= 1)?;
        } else {
            SlowReason::Level.unless(!level.need.is_by_dc())?;
            SlowReason::LayoutChange.unless(cx.layout_record.next().is_none())?;
            SlowReason::Backpressure.unless(self.operations.has_capacity())?;
        }
        SlowReason::Command.unless(key.len() <= STORED_KEY_BYTES)?;
        SlowReason::NotOwner.unless(cx.owns(slot))?;
        SlowReason::IncompleteSlot.unless(!cx.withholds(slot))?;
        SlowReason::NotReady
            .unless(cx.config.confirmed && !cx.clocks.defers_to_peers() && self.deferred.is_over(cx.now))?;
        match access {
            Access::LocalRead => Ok(()),
            Access::QuorumRead => {
                SlowReason::Owners.unless(self.reading.speculative.allows(cx))?;
                SlowReason::HotKey.unless(self.reading.coalesced.is_uncoalesced(slot))
            }
            Access::Write(ClientRequest { origin, request, .. }) => {
                SlowReason::NotReady.unless(may_mint_now(cx))?;
                SlowReason::Queued.unless(!self.queues.has(&origin, slot, &request.key))?;
                SlowReason::Queued.unless(!self.lines.has(key) && !Offers::is_open(key, cx))?;
                SlowReason::Backpressure.unless(!cx.liveness.has_full_peer(cx.now))
            }
        }
    }

    /// Answers a read that needs one answer. `None`: the caller must start a normal request, which counts the slow-path reason.
    pub(crate) fn read_from_memory(
        &mut self,
        key: &Bytes,
        level: Level,
        cx: &mut Context<'_>,
    ) -> Option<ReadAnswer> {
        let slot = Slot::of(key);
        // A strict read of an expired value has the expiry decided (rule R76).
        let stored = if level.strict { None } else { self.local_record(slot, key, level, cx) };
        let mut record = Record::decode(stored?).ok().filter(|record| record.lock().is_none())?;
        if tree::collectable_from(&record).is_some_and(|from| from <= cx.slot_meta(slot).watermark) {
            record = Record::default();
        }
        let acks = [Ack { member: cx.config.me, owner: true, durable: false }].into_iter().collect();
        Some(ReadAnswer::new(record, Receipt { epoch: cx.layout.epoch(), required: 1, acks }))
    }

    /// Like [`Self::read_from_memory`], for the string of a key without siblings. The inner `None`: there is no value.
    pub(crate) fn value_from_memory(
        &mut self,
        slot: Slot,
        key: &[u8],
        level: Level,
        cx: &mut Context<'_>,
    ) -> Option<Option<Bytes>> {
        let stored = self.local_record(slot, key, level, cx)?;
        let view = Record::value_at(&stored, cx.now.wall_ms, || cx.slot_meta(slot).watermark)?;
        (!view.typed).then(|| view.value.map(|value| narrow(stored, value)))
    }

    /// The stored record for a read that needs one answer.
    #[inline(always)]
    fn local_record(&mut self, slot: Slot, key: &[u8], level: Level, cx: &mut Context<'_>) -> Option<Bytes> {
        self.fast_guard(Access::LocalRead, (slot, key), level, cx).ok()?;
        let usage =
            if level.strict { RecordUse::LocalQuorumRead { is_strict: true } } else { RecordUse::Local };
        cx.fast_record(slot, key, usage).ok()
    }

    /// Starts a client's request on the fast path. Returns false for the slow path: then only the reason's counter has changed.
    pub(crate) fn try_fast(&mut self, client: ClientRequest<'_>, cx: &mut Context<'_>) -> bool {
        let ClientRequest { slot, request, .. } = client;
        let begun = match &request.op {
            Op::Get => self.fast_read(client, cx),
            Op::Set { basis: Basis::Plain, value, .. } if value.len() <= crate::limits::SMALL_VALUE_BYTES => {
                self.fast_write(client, cx)
            }
            Op::Delete { basis: Basis::Plain } if !needs_proposer(request, slot, cx) => {
                self.fast_write(client, cx)
            }
            _ => Err(SlowReason::Command),
        };
        let begun = if begun == Err(SlowReason::NotOwner) { self.fast_remote(client, cx) } else { begun };
        begun.inspect_err(|reason| self.slow_path.count(*reason)).is_ok()
    }

    /// Starts a forwarded request.
    pub(crate) fn begin_forwarded(&mut self, origin: Origin, request: Request, cx: &mut Context<'_>) {
        let may_be_fast = request.op.may_overlap()
            && !crate::operations::roles::is_ordered(&request.key, cx)
            && !self.operations.is_crowded();
        let client =
            || ClientRequest { origin, slot: request.slot(), request: &request, detail: Detail::ValueOnly };
        if !(may_be_fast && self.try_fast(client(), cx)) {
            self.begin(origin, request, cx);
        }
    }

    /// Reads this server's record, and asks one other owner whether its record has the same digest.
    fn fast_read(&mut self, client: ClientRequest<'_>, cx: &mut Context<'_>) -> Result<(), SlowReason> {
        let (slot, key, level) = (client.slot, &client.request.key, client.request.level);
        if cx.needed(slot, level.need) == 1 {
            // The caller has already tried to read from memory. So if the guard passes, the record is not in memory.
            return self
                .fast_guard(Access::LocalRead, (slot, key), level, cx)
                .and(Err(SlowReason::NotInMemory));
        }
        self.fast_guard(Access::QuorumRead, (slot, key), level, cx)?;
        let mut others = other_owners(client, cx)?;
        let record = cx.fast_record(slot, key, RecordUse::LocalQuorumRead { is_strict: level.strict })?;
        let digest = Some(match ReadProof::of_lookup(slot, key, &record, cx) {
            Some(proof) if RecordHeader::of(&record).is_some() => Fingerprint::Proof(proof),
            _ => Fingerprint::Digest(fast::stored_digest(slot, key, &record, cx)?),
        });
        self.reading.coalesced.count(slot);
        if rank(others[1], cx) < rank(others[0], cx) {
            others.reverse();
        }
        let state = FastState::Read { stamp: cx.stamp(slot) };
        let (op, left_ms) = self.operations.insert_fast(client, record, others, state, cx);
        self.reading.speculative.watch(op, cx);
        cx.send(
            others[0],
            Some(slot),
            left_ms,
            Body::Read { op, key: key.clone(), digest, durable: level.strict },
        );
        Ok(())
    }

    /// Begins a plain write: mints it over the stored record, and offers it to the other owners.
    fn fast_write(&mut self, client: ClientRequest<'_>, cx: &mut Context<'_>) -> Result<(), SlowReason> {
        let ClientRequest { slot, request: Request { key, level, .. }, .. } = client;
        self.fast_guard(Access::Write(client), (slot, key), *level, cx)?;
        let others = match other_owners(client, cx) {
            Ok(others) if !cx.config.bug.spoils_offers() => others,
            others => return self.general_overwrite(client, others.err(), cx),
        };
        let (write, existed, overwrite) = mint_overwrite(client, cx)?;
        Offers::open(key, write.dot, cx);
        let (over, version) = (overwrite.over.clone(), SlotVersion::of(slot, cx));
        let state = FastState::Offered { over, change: overwrite.change, version, existed };
        let (op, left_ms) = self.operations.insert_fast(client, overwrite.record.clone(), others, state, cx);
        let body = overwrite.into_body(op, terms(&others, cx), key.clone());
        cx.send_all(Members::from(&others), Some(slot), left_ms, body);
        Ok(())
    }

    /// Mints a plain write like [`Self::fast_write`], for a general operation. `reason`: why it is no fast one.
    #[inline(never)]
    fn general_overwrite(
        &mut self,
        client: ClientRequest<'_>,
        reason: Option<SlowReason>,
        cx: &mut Context<'_>,
    ) -> Result<(), SlowReason> {
        let ClientRequest { origin, slot, request, .. } = client;
        let reason = reason.unwrap_or(SlowReason::Command);
        reason.unless(cx.live_owners(slot) >= request.level.need.of(cx.layout.replicas()))?;
        let recipients = match Plan::of(slot, request.level, &Check::Due, cx) {
            Plan::Offer(recipients) if !cx.config.bug.spoils_offers() => Some(recipients),
            Plan::Store => None,
            _ => return Err(reason),
        };
        let (write, existed, overwrite) = mint_overwrite(client, cx)?;
        let lsn = match recipients {
            None => fast::store_overwrite((slot, &request.key), overwrite.parts(), cx)?,
            Some(_) => Lsn(0),
        };
        self.slow_path.count(reason);
        let (op, write) = (self.insert_write(origin, slot, request.clone(), cx), Arc::new(write));
        self.operations.in_flight(op).kind.write().existed = existed;
        match recipients {
            Some(recipients) => self.offer(op, recipients, write, Some(overwrite), cx),
            None => self.send_write(op, Minted { write, copy: LocalCopy::Record(lsn) }, Some(overwrite), cx),
        }
        Ok(())
    }

    /// Starts a request for a slot of other servers.
    #[inline(never)]
    fn fast_remote(&mut self, client: ClientRequest<'_>, cx: &mut Context<'_>) -> Result<(), SlowReason> {
        let ClientRequest { origin, slot, request, .. } = client;
        SlowReason::NotOwner.unless(origin.peer().is_none())?;
        SlowReason::Level.unless(!request.level.need.is_by_dc() && request.level.need.of(3) <= REQUIRED)?;
        SlowReason::LayoutChange.unless(cx.layout_record.next().is_none())?;
        SlowReason::Backpressure.unless(self.operations.has_capacity())?;
        SlowReason::Command.unless(request.key.len() <= STORED_KEY_BYTES)?;
        SlowReason::NotReady
            .unless(cx.config.confirmed && !cx.clocks.defers_to_peers() && self.deferred.is_over(cx.now))?;
        let mut in_order = cx.layout.owners_to_ask(slot, cx.config.me);
        SlowReason::Owners.unless(in_order.len() == 3)?;
        let owners = [(); 3].map(|()| in_order.next().expect("there are three"));
        SlowReason::Owners
            .unless(cx.layout.has_one_dc() && owners.iter().all(|owner| cx.liveness.is_live(*owner)))?;
        match &request.op {
            Op::Get => self.read_directly(client, owners, cx),
            Op::Set { basis: Basis::Plain, value, .. }
                if request.key.len() + value.len() < LARGE_MESSAGE_BYTES.get() / 2 =>
            {
                self.forward_set(client, cx)
            }
            _ => Err(SlowReason::NotOwner),
        }
    }

    fn read_directly(
        &mut self,
        ClientRequest { origin, slot, request, detail }: ClientRequest<'_>,
        mut owners: [MemberNumber; 3],
        cx: &mut Context<'_>,
    ) -> Result<(), SlowReason> {
        // An owner coalesces the reads of all servers.
        SlowReason::HotKey.unless(self.reading.coalesced.is_uncoalesced(slot))?;
        self.reading.coalesced.count(slot);
        owners.small_sort_by_key(|owner| cx.is_late(*owner) || cx.is_unfit(*owner));
        self.reading.direct.begin(&mut self.operations, (origin, detail), (slot, request), owners, cx);
        Ok(())
    }

    fn forward_set(
        &mut self,
        ClientRequest { origin, slot, request, detail }: ClientRequest<'_>,
        cx: &mut Context<'_>,
    ) -> Result<(), SlowReason> {
        // An earlier write may have begun here while this server was an owner or a stand-in (rule R41).
        SlowReason::Queued
            .unless(!self.operations.has_local(slot) && !self.queues.has(&origin, slot, &request.key))?;
        let to = forward_target(slot, request.level, &Members::new(), cx).ok_or(SlowReason::Owners)?;
        let forward = ForwardOp { detail, ..ForwardOp::new(request.clone(), true) };
        let op = self.insert_forward(origin, slot, forward, cx);
        self.queues.begin_sole(request.key.clone(), op, to);
        self.forward_to(op, to, cx);
        Ok(())
    }

    /// Two owners have a forwarded `SET`.
    pub(crate) fn forward_written(
        &mut self,
        op: OpId,
        from: MemberNumber,
        ShortAnswer { epoch, acks, existed, head }: ShortAnswer<'_>,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Forward(forward) = &operation.kind else { return };
        let (Op::Set { value, .. }, true) = (&forward.request.op, forward.to.contains(&from)) else { return };
        let record = cx.copies().joined(head, value);
        if let (Origin::Client(ticket), Detail::ValueOnly) = (operation.origin, forward.detail)
            && self.queues.end_sole(&operation.key, op)
        {
            self.operations.remove(op).expect(IN_FLIGHT);
            return cx.out.fast_replies.push((ticket, FastOutcome { record, acks, kind: FastKind::Written }));
        }
        let outcome =
            Write::from_record(operation.key.clone(), record, epoch).map_or(operation.unknown(0), |write| {
                let receipt = Receipt { epoch, required: REQUIRED as u8, acks: acks[..].into() };
                Outcome::Written(WriteAnswer {
                    time: write.time,
                    reply: Reply::To(Arc::new(write)),
                    existed,
                    receipt,
                })
            });
        self.finish(op, outcome, cx);
    }
}

/// The two other owners of a `FastOp`, for a slot that this server owns.
#[inline]
fn other_owners(client: ClientRequest<'_>, cx: &Context<'_>) -> Result<[MemberNumber; 2], SlowReason> {
    let others = cx.layout.two_other_owners(client.slot, cx.config.me).ok_or(SlowReason::Owners)?;
    // A fast outcome does not tell whether a delete has found a value.
    let is_delete = matches!(client.request.op, Op::Delete { .. });
    SlowReason::Command.unless(client.detail == Detail::ValueOnly && !is_delete)?;
    SlowReason::Level.unless(client.request.level.need.of(3) == REQUIRED)?;
    SlowReason::Owners.unless(are_live(others, cx))?;
    Ok(others)
}

fn are_live(others: [MemberNumber; 2], cx: &Context<'_>) -> bool {
    others.iter().all(|other| cx.liveness.is_live(*other))
}

/// Mints a plain write that replaces the whole record, and stores nothing. Also returns whether the key had a value.
#[inline(always)]
fn mint_overwrite(
    ClientRequest { slot, request, .. }: ClientRequest<'_>,
    cx: &mut Context<'_>,
) -> Result<(Write, bool, Overwrite), SlowReason> {
    let stored = &cx.fast_record(slot, &request.key, RecordUse::Local)?;
    let (payload, usage) = match &request.op {
        Op::Set { value, expires_ms, .. } => {
            (Payload::Value { bytes: value.clone(), expires_ms: *expires_ms, typed: false }, SpaceUse::Data)
        }
        _ => (Payload::Delete, SpaceUse::Delete),
    };
    SlowReason::Proposal.unless(!cx.acceptor().holds_proposal(slot, &request.key))?;
    SlowReason::Proposal.unless(Offers::may_check(slot, cx))?;
    let before = RecordHeader::of(stored).ok_or(SlowReason::Record)?;
    SlowReason::Record.unless(!before.is_typed || !Record::may_have_lock(stored))?;
    let clock = time_of_write(usage, cx).or(Err(SlowReason::Backpressure))?;
    let (me, meta, epoch) = (cx.actor(), cx.slot_meta(slot), cx.layout.epoch());
    let intent = Intent::Plain { learned: &Token::EMPTY };
    let residue = residue(slot, cx);
    let input = MintInput { key: &request.key, me, meta: &meta, clock, residue, intent, payload, epoch };
    let write = before.mint(input).ok_or(SlowReason::Record)?;
    cx.clock.observe(write.time, cx.now);
    let overwrite = fast::prepare_overwrite(slot, &write, stored, &before, cx).ok_or(SlowReason::Record)?;
    cx.incarnations.note_use();
    Ok((write, before.has_value(cx.now.wall_ms), overwrite))
}
