//! Routes messages from other servers: checks the epoch, then passes each message to the state machine that handles it.

use super::{
    Machines, Shard, layouts,
    message_kinds::{EpochBoundRequest, epoch_bound_request, is_epoch_bound_answer, is_for_client},
};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    consensus::acceptor::{self, alone},
    listing::count_live,
    local::replica::fast,
    local::replica::proposals::Acceptor,
    local::replica::quota::Quotas,
    local::replica::{Context, uses},
    operations::{Again, Origin, OwnerAnswer},
    protocol::message::{
        BatchAnswer, Body, BodyRef, Message, MessageRef, OpId, ReadVerdict, Terms, WriteVerdict,
    },
    protocol::outbox::{Action, Outbox},
    protocol::request::{Outcome, Rejected, Request},
    protocol::task::{HintTask, KeyListRequest, Requester, Task, TombstonePage},
    records::point::Point,
    records::slot::Slot,
    records::storage::{LoadError, Storage},
    records::version::{Record, Write},
    requests::{ShortAnswer, listed},
    time::hlc::{Hlc, Now},
    time::timekeeper::Pong,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;

impl Shard {
    /// A message from a peer, over an authenticated link.
    pub fn on_message(
        &mut self,
        from: MemberNumber,
        message: Message,
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.env.liveness.received(from, &message.body, now, &mut out.events);
        self.env.clock.observe(message.time, now);
        if is_for_client(&message.body) {
            self.asked_ms = Some(now.mono_ms);
        }
        self.input(now, store, out, |machines, cx| machines.message(from, message, cx));
    }

    /// Messages from a peer. The result is that of [`Shard::on_message`] for each of them, in order.
    pub fn on_batch(
        &mut self,
        from: MemberNumber,
        messages: &[MessageRef<'_>],
        now: Now,
        store: &mut dyn Storage,
        out: &mut Outbox,
    ) {
        self.env.liveness.heard(from, now, &mut out.events);
        if messages.iter().any(|message| message.looks_up().is_some()) {
            self.asked_ms = Some(now.mono_ms);
        }
        self.input(now, store, out, |machines, cx| {
            // In a loop of their own, the cache misses overlap.
            for message in messages {
                match message.body {
                    BodyRef::Decided { .. } => Acceptor::prefetch_commit(message.slot, cx),
                    BodyRef::Stored => machines.coordinator.proposer().prefetch_vote(message.slot, cx),
                    _ => {}
                }
            }
            for message in messages {
                cx.clock.observe(message.time, now);
                if message.epoch != cx.layout.epoch() || !machines.try_fast(from, message, cx) {
                    machines.message(from, message.to_message(), cx);
                }
                if !cx.steps.is_empty() {
                    machines.settle(cx);
                }
            }
        });
    }
}

impl Machines {
    /// The fast path of a message of the present epoch, which borrows its bytes. False: nothing has changed.
    #[inline]
    fn try_fast(&mut self, from: MemberNumber, message: &MessageRef<'_>, cx: &mut Context<'_>) -> bool {
        let MessageRef { op, slot, .. } = *message;
        match message.body {
            BodyRef::Overwrite { terms, key, over, change, record } => {
                if self.received.is_new_write((from, op, terms), slot, || Record::time_of(record)) {
                    self.overwrite((from, op, terms), (slot, key), (over, change, record), cx);
                }
            }
            BodyRef::Read { key, digest, durable } => {
                return fast::try_read(from, op, (slot, key), digest, durable, cx).is_ok();
            }
            BodyRef::DirectRead { key, is_whole, durable } => {
                return fast::try_direct_read(from, op, (slot, key), is_whole, durable, cx).is_ok();
            }
            BodyRef::Taken { durable } => {
                self.coordinator.write_answered(
                    op,
                    from,
                    WriteVerdict::Taken { durable, is_beaten: false },
                    cx,
                );
            }
            BodyRef::Accepted => self.coordinator.write_answered(op, from, WriteVerdict::Accepted, cx),
            BodyRef::Decided { origin, is_last } => return is_last && alone::try_commit(slot, origin, cx),
            BodyRef::Forward { key, request, level, timeout_ms } => {
                let (key, asked) = (cx.copies().of(key), request.to_op(|bytes| cx.copies().of(bytes)));
                let request = Request { key, op: asked, level, timeout_ms: timeout_ms.into() };
                self.forwarded((from, op, slot), request, message.time, cx);
            }
            BodyRef::DirectReadAck { watermark, is_whole, record } => {
                let record = cx.copies().of(record);
                self.coordinator.direct_answered(op, OwnerAnswer { from, watermark, is_whole, record }, cx);
            }
            BodyRef::Written { acks, existed, head } => {
                self.coordinator.forward_written(
                    op,
                    from,
                    ShortAnswer { epoch: message.epoch, acks, existed, head },
                    cx,
                );
            }
            BodyRef::Changed { reply, acks } => {
                self.coordinator.forward_answered(op, from, message.changed(reply, acks), cx);
            }
            BodyRef::Attached { watermarks, digest, write } => {
                alone::attached((from, op.0), slot, (watermarks, digest), &Bytes::copy_from_slice(write), cx);
            }
            BodyRef::Stored => {
                self.coordinator.proposer().answered((slot, op.0), from, BatchAnswer::Stored, cx)
            }
            BodyRef::Same(stamp) => self.coordinator.read_acked(op, from, ReadVerdict::Same { stamp }, cx),
        }
        true
    }

    /// Handles any message.
    fn message(&mut self, from: MemberNumber, message: Message, cx: &mut Context<'_>) {
        let epoch = cx.layout.epoch();
        let accepts_stale = cx.config.bug.is(Bug::StaleEpochAccepted);
        if let Some(EpochBoundRequest { op }) = epoch_bound_request(&message.body) {
            if !self.received.is_new_message(from, &message) && !cx.config.bug.is(Bug::KnownOfferDeclined) {
                return;
            }
            if message.epoch != epoch && !(message.epoch < epoch && accepts_stale) {
                self.layouts.peer_has_newer(from, message.epoch, cx);
                let requester = match message.body {
                    Body::PassedWrite { coordinator, .. } => coordinator,
                    _ => from,
                };
                return layouts::refuse_epoch(requester, message.epoch, op, message.slot, cx);
            }
            if let Some(slot) = message.slot {
                if let Body::Forward { op, request } = message.body {
                    return self.forwarded((from, op, slot), *request, message.time, cx);
                }
                let until_ms = match message.deadline_ms {
                    0 => u64::MAX,
                    left_ms => cx.now.mono_ms + u64::from(left_ms),
                };
                self.question(from, slot, until_ms, message.body, cx);
            }
            return;
        }
        // An answer that was given under another layout does not count. The operation starts again with the newer
        // layout.
        if message.epoch == epoch || accepts_stale || !is_epoch_bound_answer(&message.body) {
            self.answer(from, message, cx);
        } else if let Body::WriteAck { op, verdict } = message.body {
            self.coordinator.offer_answered_under_other_layout(op, from, verdict, cx);
        }
    }

    /// Begins or refuses a request that a peer forwarded at time `sent`. The delay in transit is subtracted from a write's
    /// timeout: after the deadline, the client may have sent its next write of the key elsewhere.
    fn forwarded(
        &mut self,
        (from, op, slot): (MemberNumber, OpId, Slot),
        mut request: Request,
        sent: Hlc,
        cx: &mut Context<'_>,
    ) {
        let is_timed = request.op.is_write() && !cx.config.bug.is(Bug::LateForwardsApplied);
        let are_clocks_right = ![from, cx.config.me].iter().any(|it| cx.clocks.is_wrong(*it, cx.config.me));
        let delay_ms =
            if is_timed && are_clocks_right { cx.liveness.delay_ms(from, sent, cx.now) } else { 0 };
        let is_in_time = delay_ms <= request.timeout_ms - request.timeout_ms / 4;
        request.timeout_ms = request.timeout_ms.saturating_sub(delay_ms);
        if !is_in_time || self.drain.has_begun() {
            let outcome = Box::new(Outcome::Rejected(Rejected::NotReady));
            return cx.send(from, Some(slot), 0, Body::ForwardAck { op, outcome });
        }
        self.coordinator.begin_forwarded(Origin::Peer(from, op, slot), request, cx);
    }

    /// Handles a [`Body::Overwrite`]. Its record holds nothing but the write, which the slow path joins like any other.
    #[inline(always)]
    fn overwrite(
        &mut self,
        (from, op, terms): (MemberNumber, OpId, Terms),
        (slot, key): (Slot, &[u8]),
        parts: (&[u8], u128, &[u8]),
        cx: &mut Context<'_>,
    ) {
        let Err(reason) = fast::try_overwrite((from, op, terms), (slot, key), parts, cx) else { return };
        cx.count_slow(reason);
        let (key, record) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(parts.2));
        match Write::from_record(key.clone(), record, cx.layout.epoch()) {
            Some(write) => self.task(slot, key, Task::TakeWrite(from, op, terms, Arc::new(write)), cx),
            None => cx.send(from, Some(slot), 0, Body::WriteAck { op, verdict: WriteVerdict::Refused }),
        }
    }

    /// Handles a request of a peer, which waits for the answer until `until_ms`.
    fn question(&mut self, from: MemberNumber, slot: Slot, until_ms: u64, body: Body, cx: &mut Context<'_>) {
        match body {
            Body::Overwrite { op, terms, key, over, change, record } => {
                self.overwrite((from, op, terms), (slot, &key), (&over, change, &record), cx);
            }
            Body::Write { op, terms, write } => {
                let Err(reason) = fast::try_write((from, op, terms), slot, &write, cx) else { return };
                cx.count_slow(reason);
                self.task(slot, write.key.clone(), Task::TakeWrite(from, op, terms, write), cx);
            }
            Body::SharedWrite { op, pass_to, write } => {
                let left_ms = until_ms.saturating_sub(cx.now.mono_ms).min(u64::from(u32::MAX)) as u32;
                let others = pass_to.into_iter().filter(|&member| member != cx.config.me).collect();
                let body = Body::PassedWrite { op, coordinator: from, write: write.clone() };
                cx.send_all(others, Some(slot), left_ms, body);
                self.task(slot, write.key.clone(), Task::TakeWrite(from, op, Terms::Store, write), cx);
            }
            Body::PassedWrite { op, coordinator, write } => {
                self.task(slot, write.key.clone(), Task::TakeWrite(coordinator, op, Terms::Store, write), cx);
            }
            Body::DirectRead { op, key, is_whole, durable } => {
                let Err(reason) = fast::try_direct_read(from, op, (slot, &key), is_whole, durable, cx) else {
                    return;
                };
                cx.count_slow(reason);
                self.task(slot, key, Task::AnswerRead(Requester { from, op, until_ms }, None, durable), cx);
            }
            Body::Read { op, key, digest, durable } => {
                if let Some(digest) = digest {
                    let Err(reason) = fast::try_read(from, op, (slot, &key), digest, durable, cx) else {
                        return;
                    };
                    cx.count_slow(reason);
                }
                self.task(slot, key, Task::AnswerRead(Requester { from, op, until_ms }, digest, durable), cx);
            }
            Body::Repair { op, key, records } => {
                self.active_expiry.answer_report(from, (slot, &key), &records, cx);
                self.task(slot, key, Task::TakeRepair(from, op, records), cx);
            }
            Body::Attached { round, watermarks, digest, write } => {
                alone::attached((from, round), slot, (watermarks, digest), &write, cx);
            }
            Body::Probe { op, key } => {
                self.task(slot, key, Task::AnswerProbe(Requester { from, op, until_ms }), cx);
            }
            other => self.other_request(from, slot, until_ms, other, cx),
        }
    }

    /// Handles a request of a peer that is not for the record of one key.
    fn other_request(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        until_ms: u64,
        body: Body,
        cx: &mut Context<'_>,
    ) {
        let list = |op, point, wanted: u32, ranges, scope| {
            let requester = Requester { from, op, until_ms };
            KeyListRequest { requester, from: point, ranges, scope, names: None, wanted: wanted as usize }
        };
        match body {
            Body::Hint { op, targets, write } => {
                let (key, right) = (write.key.clone(), Slot::of(&write.key) == slot);
                let task = HintTask::Keep(from, op, targets, write);
                match right && cx.stands_in(slot) {
                    true => cx.look_up_hints(slot, key, task),
                    false => self.refuse(slot.hints(), Task::Hint(Box::new(task)), LoadError::Io, cx),
                }
            }
            Body::Batch { round, request } => {
                acceptor::receive(from, slot, round, *request, cx);
            }
            Body::Deliver { op, writes } => self.hints.take_delivery(from, op, slot, writes, cx),
            Body::Exchange(ask) => self.exchange(from, slot, ask, cx),
            Body::Rounds(steps) => self.gc.arrived(from, slot, steps, &mut self.hints, cx),
            Body::Count { op, ranges } => {
                let keys = count_live(slot.cell(), &ranges, cx);
                cx.send(from, Some(slot), 0, Body::CountAck { op, keys });
            }
            Body::List { op, from: point, wanted, ranges, scope } if point.slot.cell() == slot.cell() => {
                self.lister.asked(list(op, point, wanted, ranges, scope), cx);
            }
            Body::ListNames { op, database, names } => {
                let all = list(op, Point::first(slot), 1, [(slot, slot)].into(), Some(database).into());
                self.lister.asked(KeyListRequest { names: Some(names), ..all }, cx);
            }
            Body::Tombstones { op, writes } => {
                let slots: Vec<Slot> = writes.iter().map(|write| Slot::of(&write.key)).collect();
                if slots.iter().all(|it| it.cell() == slot.cell()) && !slots.is_empty() {
                    let page =
                        Arc::new(TombstonePage { from, op, writes, slots, taken: 0.into(), lsn: 0.into() });
                    for (at, (write, &slot)) in page.writes.iter().zip(&page.slots).enumerate() {
                        cx.prefetch(slot, &write.key);
                        self.task(slot, write.key.clone(), Task::TakeTombstone(Arc::clone(&page), at), cx);
                    }
                    listed::answer_if_last(page, cx);
                }
            }
            // A peer has named the wrong slot.
            _ => {}
        }
    }

    /// Handles a request for the replica of a slot, which only holders have. A stand-in answers reads from its hints.
    fn task(&mut self, slot: Slot, key: Bytes, task: Task, cx: &mut Context<'_>) {
        if cx.holds(slot) || cx.config.bug.is(Bug::StaleEpochAccepted) {
            cx.look_up(slot, key, task);
        } else if let (Task::AnswerRead(requester, ..), true) = (&task, cx.stands_in(slot)) {
            cx.look_up_hints(slot, key, HintTask::AnswerRead(*requester));
        } else {
            self.refuse(slot, task, LoadError::Io, cx);
        }
    }

    /// Handles answers, and messages that are valid under any layout.
    fn answer(&mut self, from: MemberNumber, message: Message, cx: &mut Context<'_>) {
        match message.body {
            Body::WriteAck { op, verdict } => self.coordinator.write_answered(op, from, verdict, cx),
            Body::ReadAck { op, verdict } => self.coordinator.read_acked(op, from, verdict, cx),
            Body::RepairAck { op, verdict } => {
                self.coordinator.reads().repair_answered(op, from, verdict, cx)
            }
            Body::ForwardAck { op, outcome } => self.coordinator.forward_answered(op, from, *outcome, cx),
            Body::DirectReadAck { op, watermark, is_whole, record } => {
                self.coordinator.direct_answered(op, OwnerAnswer { from, watermark, is_whole, record }, cx);
            }
            Body::Written { op, acks, existed, head } => {
                self.coordinator.forward_written(
                    op,
                    from,
                    ShortAnswer { epoch: message.epoch, acks, existed, head: &head },
                    cx,
                );
            }
            Body::ProbeAck { op, record, probe } => {
                let record = record.and_then(|bytes| Record::decode(bytes).ok());
                self.coordinator.listings(cx).explained(op, from, record, probe, cx);
            }
            Body::CountAck { op, keys } => self.coordinator.listings(cx).counted(op, Some(from), &keys, cx),
            Body::ListAck { op, list } if Quotas::polled(op, from, list.as_ref(), cx) => {}
            Body::ListAck { op, list } => self.coordinator.listings(cx).listed(op, from, list, cx),
            Body::DeliverAck { op, verdicts, .. }
                if self.rebuilds.salvage_answered(from, op, &verdicts, cx) => {}
            Body::DeliverAck { op, verdicts, credit_bytes } => {
                self.hints.delivery_answered(from, op, &verdicts, credit_bytes, cx);
            }
            Body::Exchange(answer) => self.exchange(from, message.slot.unwrap_or(Slot::FIRST), answer, cx),
            Body::StaleEpoch { op } => {
                self.layouts.peer_has_newer(from, message.epoch, cx);
                if let Some(op) = op {
                    // If the newer layout was installed in the meantime, the refused request can be sent again.
                    self.coordinator.resend_later(op, from, message.epoch <= cx.layout.epoch(), cx);
                }
            }
            Body::NeedLayout { op: Some(op) } => self.coordinator.resend_later(op, from, true, cx),
            Body::NeedLayout { op: None } => {
                let Some(slot) = message.slot else { return };
                self.coordinator.proposer().owner_lags(slot, from, cx);
                self.decline_lost(|fetch| (fetch.peer, fetch.slot) == (from, slot), cx);
            }
            Body::Behind => {
                if let Some(slot) = message.slot {
                    self.comparer.slot_behind(slot, cx);
                }
            }
            Body::Stopping => {
                self.coordinator.peer_stops(cx);
                message
                    .slot
                    .into_iter()
                    .for_each(|cell| self.drain.peer_stops(from, cell, &mut self.coordinator));
            }
            Body::Drained => message.slot.into_iter().for_each(|cell| self.drain.peer_drained(from, cell)),
            _ => self.health_message(from, message, cx),
        }
    }

    /// Handles pings, and passes on any other message.
    fn health_message(&mut self, from: MemberNumber, message: Message, cx: &mut Context<'_>) {
        match message.body {
            Body::Snapshot { .. } => {
                self.snapshots.note_hints(self.hints.oldest());
                self.with_snapshots(cx, |snapshots, cx| snapshots.receive(from, message, cx))
            }
            Body::Changes { .. } => super::feeds::receive(self, from, message, cx),
            Body::Ping { sent_ms } => {
                self.layouts.pinged(from, message.epoch, cx);
                if let unreached @ [_, ..] = cx.liveness.connectivity.own() {
                    cx.send(from, message.slot, 0, Body::Unreached(unreached.to_vec()));
                }
                self.judge.askers.note(from, message.slot, cx.now.mono_ms);
                let (wall_ms, report) = (cx.now.machine_ms, self.judge.report(cx));
                cx.send(
                    from,
                    message.slot,
                    0,
                    Body::Pong { sent_ms, wall_ms, leap_ms: cx.clocks.leap_ms, report },
                );
            }
            Body::Pong { sent_ms, wall_ms, leap_ms, report } => {
                self.judge.waits.reported(from, report.waits);
                if cx.config.shard == 0 {
                    cx.out.pongs.push(Pong { from, sent_ms, heard_ms: cx.now.mono_ms, wall_ms, leap_ms });
                }
            }
            _ => self.paxos_answer(from, message, cx),
        }
    }

    /// Handles votes and decisions, and passes on any other message.
    fn paxos_answer(&mut self, from: MemberNumber, message: Message, cx: &mut Context<'_>) {
        match message.body {
            Body::Uses(bytes) => uses::receive(from, message.slot, &bytes, cx),
            Body::Wake { key } => cx.out.actions.push(Action::Wake(key)),
            Body::BatchAck { round, answer } => {
                if let Some(slot) = message.slot {
                    self.coordinator.proposer().answered((slot, round), from, *answer, cx);
                }
            }
            // A request without an answer.
            Body::Batch { round, request } => {
                if let Some(slot) = message.slot {
                    self.coordinator.proposer().extend_forwarded(from, &request, cx);
                    acceptor::receive(from, slot, round, *request, cx);
                }
            }
            body => pass_to_server(from, message.slot, body, cx),
        }
    }

    /// A message could not be sent: its receiver counts as not answering.
    pub(super) fn send_failed(&mut self, peer: MemberNumber, message: &Message, cx: &mut Context<'_>) {
        match &message.body {
            Body::Forward { op, .. } => _ = self.coordinator.hand_back(*op, peer, Again::Elsewhere, cx),
            Body::Write { op, terms, .. } | Body::Overwrite { op, terms, .. } if *terms != Terms::Store => {
                self.coordinator.write_answered(*op, peer, WriteVerdict::Declined(None), cx)
            }
            Body::Write { op, .. }
            | Body::Overwrite { op, .. }
            | Body::SharedWrite { op, .. }
            | Body::Read { op, .. }
            | Body::DirectRead { op, .. }
            | Body::Probe { op, .. }
            | Body::Count { op, .. }
            | Body::List { op, .. }
            | Body::ListNames { op, .. }
            | Body::Tombstones { op, .. }
            | Body::Hint { op: Some(op), .. }
            | Body::Repair { op: Some(op), .. } => self.coordinator.member_failed(*op, peer, cx),
            Body::Batch { round, .. } | Body::Attached { round, .. } => {
                let Some(slot) = message.slot else { return };
                self.coordinator.proposer().send_failed((slot, *round), peer, cx)
            }
            Body::Exchange(exchange) => {
                message.slot.into_iter().for_each(|slot| self.exchange_unsent(peer, (slot, exchange), cx))
            }
            Body::Snapshot { is_answer: false, round, .. } => self.snapshots.unsent(peer, *round),
            Body::Changes { is_answer: false, round, .. } => {
                self.feeds.answered(peer, *round, Default::default(), cx)
            }
            Body::Rounds(_) => self.gc.peer_lost(peer, cx),
            Body::Deliver { op, .. } if self.rebuilds.salvage_failed(*op, cx) => {}
            Body::Deliver { op, .. } => self.hints.delivery_failed(*op, peer, cx.now.mono_ms),
            _ => {}
        }
    }
}

/// Passes on the messages that the server around this shard handles.
fn pass_to_server(from: MemberNumber, slot: Option<Slot>, body: Body, cx: &mut Context<'_>) {
    match body {
        Body::Gossip(body) if slot.is_none() => cx.out.gossip.push((from, body)),
        Body::LayoutLog(body) if slot.is_none() => cx.out.actions.push(Action::LayoutLog(from, body)),
        Body::Policy(bytes) if slot.is_none() => cx.out.actions.push(Action::Policy(from, bytes)),
        Body::PubSub(bytes) => cx.out.actions.extend(slot.map(|slot| Action::PubSub(from, slot, bytes))),
        _ => {}
    }
}
