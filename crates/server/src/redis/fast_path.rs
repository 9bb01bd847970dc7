//! The fast path of commands with one key and one request. It is for connections on which nothing but an earlier command on the
//! same key can delay a command, and nothing can change its reply. [`Handler::allows_fast_path`] is its only guard; everything
//! else takes the slow path, [`Handler::execute`]. The user's rights are checked before either path.

use super::{
    connection::{Pending, PendingWork, Ready},
    execute::protocol_level,
    handler::Handler,
    held::{self, Prepared},
    large,
    render::ReplyKind,
    replies::{Access, KeyUse},
    reply_mode::Silence,
    set_expire,
};
use crate::{
    driver::Admission,
    limits::{CONNECTION_READS, OUTPUT_CROWDED_BYTES},
    shared::{Seq, metrics::SlowReason},
};
use bytes::{Bytes, BytesMut};
use clockwise_commands::{Call, Change, Command, Metric};
use clockwise_core::{
    gossip::ProtocolLevel,
    key::{self, Database},
    request::{Basis, FastKind, FastOutcome, Level, Op, Request},
};
use clockwise_wire::resp::{Args, ReplyWriter, RequestParser, peek_expire};
use std::sync::atomic::Ordering::Relaxed;

/// What the guard needs to know of a command.
#[derive(Clone, Copy)]
struct Demand {
    access: Access,
    value_bytes: usize,
    has_small_reply: bool,
}

impl Demand {
    const READ: Demand = Demand { access: Access::Read, value_bytes: 0, has_small_reply: false };

    fn write(access: Access, value_bytes: usize) -> Demand {
        Demand { access, value_bytes, has_small_reply: true }
    }
}

impl Handler<'_> {
    /// Whether a command may take the fast path, or else the first reason against it. `Some`: it must be held until the command at
    /// this place has ended.
    #[inline(always)]
    fn allows_fast_path(&mut self, key: &[u8], demand: Demand) -> Result<Option<Seq>, SlowReason> {
        let require = |holds: bool, reason| if holds { Ok(()) } else { Err(reason) };
        let (client, shared) = (&*self.client, &self.driver.shared);
        let (session, replies) = (&client.session, &client.replies);
        require(session.login.is_authenticated(), SlowReason::Unauthenticated)?;
        require(session.transaction.is_none() && session.watched.is_empty(), SlowReason::Transaction)?;
        require(session.silence == Silence::Nothing && client.subscriber.is_none(), SlowReason::ReplyMode)?;
        require(!session.read.need.is_by_dc() && !session.write.need.is_by_dc(), SlowReason::DcLevel)?;
        require(!client.broken && !client.ended && client.spare.is_none(), SlowReason::Closing)?;
        require(client.barrier.is_none() && !client.held.is_paused(), SlowReason::Ordering)?;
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
        let blocker = replies.blocker(demand.access, key);
        require(blocker.is_none() || client.held.has_room(key), SlowReason::Ordering)?;
        let is_admitted = self.driver.allows_request(replies.open())
            && (demand.access == Access::Read || self.driver.admits_small_write(demand.value_bytes));
        require(is_admitted, SlowReason::Admission).map(|()| blocker)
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
        let allowed = match &call.command {
            Command::Get { key } => self.allows_fast_path(key, Demand::READ),
            Command::Set { key, value, .. } => {
                self.allows_fast_path(key, Demand::write(Access::Set, value.len()))
            }
            _ => return self.try_other(call, args),
        };
        if allowed != Ok(None) {
            let reason = allowed.err().unwrap_or(SlowReason::Ordering);
            self.driver.metrics.slow_path[reason as usize].add(u64::from(first_try));
            let Ok(blocker) = allowed else { return Some(call) };
            self.begin_or_hold(call, args, blocker);
            return None;
        }
        let (now, session) = (self.driver.reading.now, &self.client.session);
        let (read, write, timeout_ms) = (session.read, session.write, session.timeout_ms);
        (self.client.active_ms, self.client.last_command) = (now.mono_ms, call.spec.name);
        match call.command {
            Command::Get { key } => {
                self.metric = Metric::Get;
                self.begin_request(Request { key, op: Op::Get, level: read, timeout_ms }, ReplyKind::Value, 0)
            }
            Command::Set { key, value, expiry } => {
                (self.metric, self.client.wrote) = (Metric::Set, true);
                let expires_ms = expiry.map(|expiry| expiry.at_ms(now.wall_ms));
                let op = Op::Set { basis: Basis::Plain, value, expires_ms };
                let request = Request { key, op, level: write, timeout_ms };
                match peek_expire(input).filter(|_| expiry.is_none()) {
                    Some(length) => set_expire::begin(self, request, input, length),
                    None => self.begin_request(request, ReplyKind::Done, 0),
                }
            }
            _ => unreachable!("other commands were given back"),
        }
        None
    }

    /// Like [`Self::try_fast_path`], for other commands than `GET` and `SET`. The metric does not count these.
    #[inline(never)]
    fn try_other(&mut self, call: Call, args: &Args) -> Option<Call> {
        let (key, demand) = match &call.command {
            _ if call.spec.needs_collections() && self.lacking_level(ProtocolLevel::V8).is_some() => {
                return Some(call);
            }
            Command::Modify { change: Change::Once { .. }, .. } => return Some(call),
            _ if call.uses_several_keys() => return Some(call),
            Command::Modify { key, change } if self.lacking_level(protocol_level(change)).is_none() => {
                let has_small_reply = change.has_small_reply();
                (key, Demand { has_small_reply, ..Demand::write(Access::Change, change.value_bytes()) })
            }
            Command::Delete { keys } if keys.len() == 1 => (&keys[0], Demand::write(Access::Change, 0)),
            Command::Read { key, .. } => (key, Demand::READ),
            _ => return Some(call),
        };
        match self.allows_fast_path(key, demand) {
            // The slow path may answer a read from memory.
            Ok(None) if demand.access == Access::Read => return Some(call),
            Ok(blocker) => self.begin_or_hold(call, args, blocker),
            Err(_) => return Some(call),
        }
        None
    }

    /// Begins a command that the guard has admitted, or holds it behind `blocker`. A `SET` is always held.
    #[inline(never)]
    fn begin_or_hold(&mut self, call: Call, args: &Args, blocker: Option<Seq>) {
        self.metric = call.metric();
        (self.client.active_ms, self.client.last_command) = (self.driver.reading.now.mono_ms, call.spec.name);
        let (key, op, kind, expiry, has_small_reply) = match call.command {
            Command::Get { key } => (key, Op::Get, ReplyKind::Value, None, false),
            Command::Read { key, read } => (key, Op::Get, ReplyKind::Read(read), None, false),
            Command::Set { key, value, expiry } => {
                (key, Op::Set { basis: Basis::Plain, value, expires_ms: None }, ReplyKind::Done, expiry, true)
            }
            Command::Modify { key, change } => {
                (key, Op::Rmw { change: change.encode() }, ReplyKind::Change, None, change.has_small_reply())
            }
            Command::Delete { mut keys } => {
                (keys.remove(0), Op::Delete { basis: Basis::Plain }, ReplyKind::Number, None, true)
            }
            _ => unreachable!("the guard admits no other command"),
        };
        let session = &self.client.session;
        let level = if op.is_write() { session.write } else { session.read };
        let (request, detail) = (Request { key, op, level, timeout_ms: session.timeout_ms }, kind.detail());
        self.client.wrote |= request.op.is_write();
        let seq = self.reserve_place(&request, kind);
        if let Some(blocker) = blocker {
            return held::hold(self, seq, blocker, Prepared { request, expiry, has_small_reply }, args);
        }
        let bytes = self.submit(detail, seq, 0, request);
        self.client.replies.charge(seq, if has_small_reply { 0 } else { bytes });
    }

    /// Reserves the place of the reply to a command with one request.
    #[inline(always)]
    pub(super) fn reserve_place(&mut self, request: &Request, kind: ReplyKind) -> Seq {
        let pending = Pending {
            metric: self.metric,
            started_us: self.driver.reading.mono_us,
            key: request.key.clone(),
            work: PendingWork::One(kind),
        };
        self.client.replies.start(pending, Some(KeyUse::new(Access::of(&request.op), &request.key)))
    }

    /// Begins the only request of a command, and reserves the place of its reply. The outcome comes with `part`.
    pub(super) fn begin_request(&mut self, request: Request, kind: ReplyKind, part: u32) {
        let detail = kind.detail();
        let seq = self.reserve_place(&request, kind);
        let bytes = self.submit(detail, seq, part, request);
        self.client.replies.charge(seq, bytes);
    }

    /// Answers a `GET` at the start of `input`, if this shard can do so alone and from memory. Returns the length of the command
    /// in bytes.
    #[inline]
    pub(super) fn try_get(&mut self, input: &[u8]) -> Option<usize> {
        let level = self.client.session.read;
        let (key, length) = RequestParser::leading_get(input).filter(|_| self.needs_one(level))?;
        if !self.client.session.login.may_get(key) {
            return None;
        }
        let database = self.client.session.database;
        if database != Database::ZERO {
            return self.answer_get_in(database, key).map(|()| length);
        }
        // A key that must be escaped is left to the parser.
        if key::is_hidden(key) {
            return None;
        }
        self.answer_get(key).map(|()| length)
    }

    #[inline(never)]
    fn answer_get_in(&mut self, database: Database, key: &[u8]) -> Option<()> {
        self.answer_get(&key::stored(database, Bytes::copy_from_slice(key)))
    }

    /// Answers a `GET` of a stored key from memory, if possible.
    #[inline(always)]
    fn answer_get(&mut self, key: &[u8]) -> Option<()> {
        let level = self.client.session.read;
        // The reason for the slow path is counted later, in `try_fast_path`.
        self.allows_fast_path(key, Demand::READ).ok().filter(Option::is_none)?;
        let value = self.driver.value_from_memory(key, level)?;
        (self.client.active_ms, self.client.last_command) = (self.driver.reading.now.mono_ms, "get");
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
        self.queues.large_reply = self.queues.large_reply.max(bytes);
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
            FastKind::Read(value) => {
                self.driver.metrics.traffic.looked_up(value.is_some());
                (outcome.record.len(), Some(outcome))
            }
            FastKind::Typed => {
                self.driver.metrics.traffic.looked_up(true);
                if large::follows_fast_root(self, seq, &outcome) {
                    return;
                }
                (outcome.record.len(), Some(outcome))
            }
            FastKind::Written => {
                self.client.written.acknowledged(outcome.acks.len());
                if part == set_expire::PART {
                    set_expire::on_written(self, seq);
                }
                (0, None)
            }
        };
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
        held::release(self, seq);
    }
}
