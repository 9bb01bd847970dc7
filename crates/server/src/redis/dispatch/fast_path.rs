//! The fast path of commands with one key and one request. It is for connections on which nothing but the order of
//! their commands can delay a command, and nothing can change its reply. [`Handler::allows_fast_path`] is its only guard; everything
//! else takes the slow path, [`Handler::execute`]. The user's rights are checked before either path.

use crate::{
    driver::Admission,
    limits::{CONNECTION_READS, OUTPUT_CROWDED_BYTES, PACED_REPLY_BYTES},
    redis::{
        connection::{Pending, PendingRun, PendingWork, Ready, raise_estimate},
        render::ReplyKind,
        requests::{GET_POSITION, Handler, continuation, held, set_expire},
        session::Silence,
    },
    state::queues::Seq,
    telemetry::{metrics::SlowReason, namespace_clients::Total},
};
use bytes::{Buf, Bytes, BytesMut};
use clockwise_commands::{Call, Change, Command, LaneAccess, LaneUse, Metric};
use clockwise_core::{
    protocol::request::{Basis, FastKind, FastOutcome, Level, Op, Request},
    records::key::{self, Database},
    records::slot::Slot,
};
use clockwise_wire::resp::{Args, ReplyWriter, RequestParser, peek_expire, peek_keys};
use std::sync::atomic::Ordering::Relaxed;

/// What the guard needs to know of a command.
#[derive(Clone, Copy)]
struct Demand {
    access: LaneAccess,
    value_bytes: usize,
    has_small_reply: bool,
}

impl Demand {
    const READ: Demand = Demand { access: LaneAccess::Read, value_bytes: 0, has_small_reply: false };

    fn write(access: LaneAccess, value_bytes: usize) -> Demand {
        Demand { access, value_bytes, has_small_reply: true }
    }
}

impl Handler<'_> {
    /// Whether a command may take the fast path, or else the first reason against it. Its lane may still be busy.
    #[inline(always)]
    fn allows_fast_path(&mut self, demand: Demand) -> Result<(), SlowReason> {
        let require = |holds: bool, reason| if holds { Ok(()) } else { Err(reason) };
        let (client, shared) = (&*self.client, &self.driver.shared);
        let (session, replies) = (&client.session, &client.replies);
        require(session.login.is_authenticated(), SlowReason::Unauthenticated)?;
        require(session.transaction.is_none() && session.watched.is_empty(), SlowReason::Transaction)?;
        require(session.silence == Silence::Nothing && client.subscriber.is_none(), SlowReason::ReplyMode)?;
        require(
            !session.levels.read.need.is_by_dc() && !session.levels.write.need.is_by_dc(),
            SlowReason::DcLevel,
        )?;
        require(client.lifecycle.is_open() && !client.is_spare, SlowReason::Closing)?;
        require(client.barrier.is_none() && !client.held.is_paused, SlowReason::Ordering)?;
        require(client.admission == Admission::None && client.waited_ms == 0, SlowReason::Admission)?;
        let owes_little = replies.len() < CONNECTION_READS
            && client.output.waiting() + replies.bytes() < OUTPUT_CROWDED_BYTES;
        let has_budget = || client.has_budget(demand.has_small_reply, shared.client_memory.is_crowded());
        require(owes_little || has_budget(), SlowReason::Backpressure)?;
        require(
            client.map.as_ref().is_none_or(|map| map.is_settled(shared.map_number())),
            SlowReason::RoutingMap,
        )?;
        require(!shared.admin.pause.holds(true, self.driver.reading.now.mono_ms), SlowReason::Paused)?;
        require(shared.admin.slow_log.from_us.load(Relaxed) != 0, SlowReason::SlowLog)?;
        let is_admitted = self.driver.in_flight.allows_request(replies.open() - client.held.without_request)
            && (demand.access == LaneAccess::Read
                || self.driver.admission.admits_small_write(demand.value_bytes));
        require(is_admitted, SlowReason::Admission)
    }

    fn needs_one(&self, level: Level) -> bool {
        self.driver.core().is_some_and(|core| level.need.of(core.layout().replicas()) == 1)
    }

    /// Starts or holds a command on the fast path. Otherwise returns the command, and changes nothing. `first_try` is
    /// false for a command that has waited, so that the slow-path metric does not count it again. An `EXPIRE` at the start
    /// of `input` may start together with a `SET`.
    pub(super) fn try_fast_path(
        &mut self,
        call: Call,
        args: &Args,
        first_try: bool,
        input: &mut BytesMut,
    ) -> Option<Call> {
        let (key, demand) = match &call.command {
            Command::Get { key } => (key, Demand::READ),
            Command::Set { key, value, .. } => (key, Demand::write(LaneAccess::Set, value.len())),
            _ => return self.try_other(call, args, input),
        };
        let (allowed, uses) =
            (self.allows_fast_path(demand), self.client.held.lanes.use_of(demand.access, key));
        if uses.is_ordered() && allowed.is_ok() {
            return self.begin_or_gather(call, args, uses, input);
        }
        if allowed.is_err() || !self.client.held.lanes.is_free(&uses) {
            let reason = allowed.err().unwrap_or(SlowReason::Ordering);
            self.driver.metrics.slow_path[reason as usize].add(u64::from(first_try));
            return if allowed.is_ok() { self.begin_or_hold(call, args, uses) } else { Some(call) };
        }
        let (now, session) = (self.driver.reading.now, &self.client.session);
        let (read, write, timeout_ms) = (session.levels.read, session.levels.write, session.timeout_ms);
        (self.client.active_ms, self.client.last_command) = (now.mono_ms, call.spec.name);
        match call.command {
            Command::Get { key } => {
                self.metric = Metric::Get;
                self.begin_request(
                    Request { key, op: Op::Get, level: read, timeout_ms },
                    uses,
                    ReplyKind::Value,
                    0,
                )
            }
            Command::Set { key, value, expiry } => {
                (self.metric, self.client.wrote) = (Metric::Set, true);
                let expires_ms = expiry.map(|expiry| expiry.at_ms(now.wall_ms));
                let op = Op::Set { basis: Basis::Plain, value, expires_ms };
                let request = Request { key, op, level: write, timeout_ms };
                match peek_expire(input) {
                    Some(length) if expiry.is_none() => self.begin_with_expire(request, uses, input, length),
                    _ => self.begin_request(request, uses, ReplyKind::Done, 0),
                }
            }
            _ => unreachable!("other commands were given back"),
        }
        None
    }

    /// Like [`Self::try_fast_path`], for other commands than `GET` and `SET`. The metric does not count these.
    #[inline(never)]
    fn try_other(&mut self, call: Call, args: &Args, input: &[u8]) -> Option<Call> {
        let (key, demand) = match &call.command {
            Command::Modify { change: Change::Once { .. }, .. } => return Some(call),
            _ if call.is_barrier() || self.client.publishing > 0 && call.may_publish() => return Some(call),
            Command::Modify { key, change } => {
                let has_small_reply = call.has_small_reply();
                (key, Demand { has_small_reply, ..Demand::write(call.lane_access(), change.value_bytes()) })
            }
            Command::Delete { keys } if keys.len() == 1 => (&keys[0], Demand::write(LaneAccess::Delete, 0)),
            // Otherwise the slow path may answer the read from memory.
            Command::Read { key, .. } if !self.client.held.lanes.may_read(key) => (key, Demand::READ),
            _ => return Some(call),
        };
        let uses = self.client.held.lanes.use_of(demand.access, key);
        match self.allows_fast_path(demand) {
            Err(_) => Some(call),
            Ok(()) if call.gathers() || uses.is_ordered() => self.begin_or_gather(call, args, uses, input),
            Ok(()) => self.begin_or_hold(call, args, uses),
        }
    }

    /// Like [`Self::begin_or_hold`], but a change waits for the commands of its slot at the start of `input`, to share their round.
    #[inline(never)]
    fn begin_or_gather(&mut self, call: Call, args: &Args, uses: LaneUse, input: &[u8]) -> Option<Call> {
        let is_followed = match uses.is_ordered() {
            true => !input.is_empty(),
            false => peek_keys(input).next().is_some_and(|(key, _)| Slot::of(key) == uses.slot),
        };
        if (is_followed || uses.is_ordered() && call.lane_access() != LaneAccess::Read)
            && self.client.held.has_room()
        {
            self.gather(uses);
        }
        let returned = self.begin_or_hold(call, args, uses);
        if !is_followed {
            self.drive_runs();
        }
        returned
    }

    /// Makes an idle lane hold the next command.
    pub(super) fn gather(&mut self, uses: LaneUse) {
        if self.client.held.lanes.is_free(&uses) {
            self.client.held.lanes.gather(uses);
            // The flush starts the round if no later command does.
            self.mark_dirty();
        }
    }

    /// Begins a command that the guard has admitted, or holds it. Returns the command if there is no room for that.
    #[inline(always)]
    fn begin_or_hold(&mut self, call: Call, args: &Args, uses: LaneUse) -> Option<Call> {
        if !self.client.held.has_room() {
            return Some(call);
        }
        self.metric = call.metric();
        self.client.note_command(call.spec, self.driver.reading.now.mono_ms);
        self.client.wrote |= self.metric.is_write();
        held::start_or_hold(self, call, args, uses);
        None
    }

    /// Answers a `GET` at the start of `input`, if this shard can do so alone and from memory. Returns the length of the command
    /// in bytes.
    #[inline]
    pub(crate) fn try_get(&mut self, input: &[u8]) -> Option<usize> {
        let level = self.client.session.levels.read;
        let (key, length) = RequestParser::leading_get(input)?;
        let database = self.client.session.database;
        if database != Database::ZERO {
            return self.answer_get_in(database, key).map(|()| length);
        }
        // A key that must be escaped is left to the parser.
        if !self.needs_one(level) || !self.client.session.login.may_get(key) || key::is_hidden(key) {
            return None;
        }
        self.answer_get(key).map(|()| length)
    }

    /// Begins the `GET`s at the start of `input` together, if this shard is the proposer of their namespace.
    #[inline(never)]
    pub(super) fn try_checked_gets(&mut self, input: &[u8]) -> bool {
        self.client.replies.is_empty()
            && RequestParser::leading_get(input).is_some()
            && self.allows_fast_path(Demand::READ).is_ok()
            && !self.driver.shared.client_memory.is_crowded()
            && self.begin_checked_gets(input)
    }

    #[inline(never)]
    fn answer_get_in(&mut self, database: Database, key: &[u8]) -> Option<()> {
        if !self.client.session.login.may_get(key) {
            return None;
        }
        match database.namespace() {
            Some(namespace) => self.answer_local_get(namespace.into(), key),
            None if !self.needs_one(self.client.session.levels.read) => None,
            None => self.answer_get(&key::stored(database, Bytes::copy_from_slice(key))),
        }
    }

    /// Answers a `GET` in a namespace under a lease (rule R115). No earlier command may be open, because it could see a later state.
    #[inline(always)]
    fn answer_local_get(&mut self, slot: Slot, name: &[u8]) -> Option<()> {
        if !self.driver.has_local_reads(slot) || !self.client.replies.is_empty() {
            return None;
        }
        self.allows_fast_path(Demand::READ).ok()?;
        let key = key::hidden(self.client.session.database, name);
        let value = self.driver.value_under_lease(slot, &key, self.client.session.levels.read)?;
        let begin = self.client.output.buffer().len();
        self.answer_value(&key, value)?;
        if let Some(counters) = self.client.session.login.counters() {
            counters.add(Total::Commands, 1);
            counters
                .count_reply(&self.client.output.buffer()[begin..], Some((Metric::Get, *GET_POSITION, 0)));
        }
        Some(())
    }

    /// Answers a `GET` of a stored key from memory, if possible.
    #[inline(always)]
    fn answer_get(&mut self, key: &[u8]) -> Option<()> {
        let level = self.client.session.levels.read;
        // The reason for the slow path is counted later, in `try_fast_path`.
        self.allows_fast_path(Demand::READ).ok().filter(|()| self.client.held.lanes.may_read(key))?;
        let value = self.driver.value_from_memory(key, level)?;
        self.answer_value(key, value)
    }

    /// Answers a `GET` with the value that was found. `None`: the client memory has no room for the reply.
    #[inline(always)]
    fn answer_value(&mut self, key: &[u8], value: Option<Bytes>) -> Option<()> {
        let is_large = value.as_ref().is_some_and(|value| value.len() > PACED_REPLY_BYTES);
        if is_large && !self.driver.shared.client_memory.has_room_for_reply(&self.client.memory) {
            return None;
        }
        (self.client.active_ms, self.client.last_command) = (self.driver.reading.now.mono_ms, "get");
        self.driver.hot_keys.count(key, false, self.driver.reading.now.mono_ms);
        self.driver.metrics.traffic.looked_up(value.is_some());
        if !self.client.replies.is_empty() {
            self.keep_value(value);
            return Some(());
        }
        let out = self.client.output.buffer();
        let begin = out.len();
        ReplyWriter::new(out, self.client.session.protocol).optional(value.as_deref());
        let bytes = out.len() - begin;
        self.client.replied(bytes);
        if is_large {
            self.account();
        }
        raise_estimate(&mut self.queues.large_reply, bytes, || true);
        self.driver.metrics.commands[Metric::Get].done.one();
        self.queues.ended.push((Metric::Get, self.driver.reading.mono_us));
        self.mark_dirty();
        Some(())
    }

    /// Keeps the answer to a `GET` until the earlier replies have left.
    #[inline(never)]
    fn keep_value(&mut self, value: Option<Bytes>) {
        let pending =
            Pending::new(Metric::Get, self.driver.reading.mono_us, PendingWork::One(ReplyKind::Value));
        let bytes = value.as_ref().map_or(0, Bytes::len);
        self.client.keep(Ready::Value(pending, value), bytes);
        self.account();
    }

    /// Finishes a `GET` or `SET` with its outcome from the fast path.
    #[inline]
    pub(crate) fn on_fast_outcome(&mut self, seq: Seq, part: u32, outcome: FastOutcome) {
        let (bytes, read) = match &outcome.kind {
            FastKind::Read(_) | FastKind::Typed if part >= PendingRun::FIRST_PART => {
                return self.on_run_value(seq, part, outcome);
            }
            FastKind::Read(value) => {
                self.driver.metrics.traffic.looked_up(value.is_some());
                (outcome.record.len(), Some(outcome))
            }
            FastKind::Typed => {
                self.driver.metrics.traffic.looked_up(true);
                if continuation::try_read_pages_fast(seq, &outcome, self) {
                    return self.drive_runs();
                }
                (outcome.record.len(), Some(outcome))
            }
            FastKind::Written => {
                self.client.written.acknowledged(outcome.acks.len());
                if part == set_expire::PART {
                    set_expire::on_written(self.client, seq);
                }
                (0, None)
            }
        };
        if continuation::try_postpone_read(seq, bytes, self) {
            return self.drive_runs();
        }
        let next = self.client.finish(seq, bytes, |pending| match read {
            Some(read)
                if matches!(
                    (&read.kind, &pending.work),
                    (FastKind::Read(_), PendingWork::One(ReplyKind::Value))
                ) =>
            {
                Ready::Value(pending, read.into_value())
            }
            Some(read) => Ready::Entry(pending, read.into_entry().map(Box::new)),
            None => Ready::Done(pending),
        });
        self.render(next);
        self.drive_runs();
    }

    /// Begins a plain `SET` without an expiry, together with the command of `length` bytes at the start of `input` if that is possible.
    #[inline(never)]
    fn begin_with_expire(
        &mut self,
        mut request: Request,
        uses: LaneUse,
        input: &mut BytesMut,
        length: usize,
    ) {
        let (Some((name, at_ms)), Op::Set { expires_ms, .. }) =
            (set_expire::expiry(self.client, self.driver, &request, &input[..length]), &mut request.op)
        else {
            return self.begin_request(request, uses, ReplyKind::Done, 0);
        };
        input.advance(length);
        (*expires_ms, self.client.last_command) = (Some(at_ms), name);
        let key = request.key.clone();
        self.driver.hot_keys.count(&key, true, self.driver.reading.now.mono_ms);
        self.begin_request(request, uses, ReplyKind::Done, set_expire::PART);
        let started_us = self.driver.reading.mono_us;
        let pending = Pending::new(Metric::Expire, started_us, PendingWork::One(ReplyKind::Done));
        self.client.replies.start(Pending { key, ..pending });
    }
}
