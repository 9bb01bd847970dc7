//! The fast path of `GET` and `SET`, which are most commands. It is for connections on which nothing can delay a command or
//! change its reply. [`Handler::allows_fast_path`] is its only guard; everything else takes the slow path,
//! [`Handler::execute`]. The user's rights are checked before either path.

use super::{
    connection::{Pending, PendingWork, Ready},
    execute::short_hash,
    handler::Handler,
    render::ReplyKind,
    replies::KeyUse,
    reply_mode::Silence,
};
use crate::{
    driver::Admission,
    limits::{CONNECTION_READS, OUTPUT_CROWDED_BYTES},
    shared::{Seq, metrics::SlowReason},
};
use bytes::Bytes;
use clockwise_commands::{Call, Command, Metric};
use clockwise_core::{
    key::{self, Database},
    request::{Basis, Detail, FastKind, FastOutcome, Level, Op, Request},
};
use clockwise_wire::resp::{ReplyWriter, RequestParser};
use std::sync::atomic::Ordering::Relaxed;

impl Handler<'_> {
    /// Whether a `GET`, or a `SET` of `value_bytes`, may take the fast path, or else the first reason against it.
    #[inline(always)]
    fn allows_fast_path(&mut self, key: &[u8], value_bytes: Option<usize>) -> Result<(), SlowReason> {
        let require = |holds: bool, reason| if holds { Ok(()) } else { Err(reason) };
        let (client, shared) = (&*self.client, &self.driver.shared);
        let (session, replies) = (&client.session, &client.replies);
        require(session.login.is_authenticated(), SlowReason::Unauthenticated)?;
        require(
            session.transaction.is_none() && client.due.is_none() && session.watched.is_empty(),
            SlowReason::Transaction,
        )?;
        require(session.silence == Silence::Nothing, SlowReason::ReplyMode)?;
        require(!session.read.need.is_by_dc() && !session.write.need.is_by_dc(), SlowReason::DcLevel)?;
        require(!client.broken && !client.ended && client.spare.is_none(), SlowReason::Closing)?;
        require(client.barrier.is_none(), SlowReason::Ordering)?;
        require(client.admission == Admission::None && client.waited_ms == 0, SlowReason::Admission)?;
        require(
            replies.len() < CONNECTION_READS
                && client.output.waiting() + replies.bytes() < OUTPUT_CROWDED_BYTES,
            SlowReason::Backpressure,
        )?;
        require(
            client.map.as_ref().is_none_or(|map| map.is_settled(shared.map_number())),
            SlowReason::RoutingMap,
        )?;
        require(!shared.admin.pause.holds(true, self.driver.reading.now.mono_ms), SlowReason::Paused)?;
        require(shared.admin.slow_log.from_us.load(Relaxed) != 0, SlowReason::SlowLog)?;
        let is_in_order = replies.is_empty()
            || match value_bytes {
                // At R = 1 the reply may be immediate, so no earlier reply may be pending. Any read must find the writes before it.
                None => !self.needs_one(session.read) && !replies.writes(short_hash(key)),
                // Neither an earlier read-modify-write nor an earlier read may find the value of this write.
                Some(_) => !client.changes() && !replies.reads(short_hash(key)),
            };
        require(is_in_order, SlowReason::Ordering)?;
        let is_admitted = self.driver.allows_request(replies.open())
            && value_bytes.is_none_or(|bytes| self.driver.admits_small_write(bytes));
        require(is_admitted, SlowReason::Admission)
    }

    fn needs_one(&self, level: Level) -> bool {
        self.driver.core().is_some_and(|core| level.need.of(core.layout().replicas()) == 1)
    }

    /// Starts a `GET` or `SET` on the fast path. Otherwise returns the command, and changes nothing. `first_try` is
    /// false for a command that has waited, so that the slow-path metric does not count it again.
    pub(super) fn try_fast_path(&mut self, call: Call, first_try: bool) -> Option<Call> {
        let allowed = match &call.command {
            Command::Get { key } => self.allows_fast_path(key, None),
            Command::Set { key, value, .. } => self.allows_fast_path(key, Some(value.len())),
            _ => return Some(call),
        };
        if let Err(reason) = allowed {
            self.driver.metrics.slow_path[reason as usize].add(u64::from(first_try));
            return Some(call);
        }
        let (now, session) = (self.driver.reading.now, &self.client.session);
        let (read, write, timeout_ms) = (session.read, session.write, session.timeout_ms);
        (self.client.active_ms, self.client.last_command) = (now.mono_ms, call.spec.name);
        match call.command {
            Command::Get { key } => {
                self.metric = Metric::Get;
                self.begin_request(Request { key, op: Op::Get, level: read, timeout_ms }, ReplyKind::Value)
            }
            Command::Set { key, value, expiry } => {
                (self.metric, self.client.wrote) = (Metric::Set, true);
                let op = Op::Set {
                    basis: Basis::Plain,
                    value,
                    expires_ms: expiry.map(|expiry| expiry.at_ms(now.wall_ms)),
                };
                self.begin_request(Request { key, op, level: write, timeout_ms }, ReplyKind::Done);
            }
            _ => unreachable!("other commands were given back"),
        }
        None
    }

    /// Begins the only request of a command, and reserves the place of its reply.
    pub(super) fn begin_request(&mut self, request: Request, kind: ReplyKind) {
        let hash = short_hash(&request.key);
        let uses = if request.op.is_write() { KeyUse::Writes(hash) } else { KeyUse::Reads(hash) };
        let detail =
            if matches!(kind, ReplyKind::Value | ReplyKind::Done) { Detail::ValueOnly } else { Detail::Full };
        let pending = Pending {
            metric: self.metric,
            started_us: self.driver.reading.mono_us,
            key: request.key.clone(),
            work: PendingWork::One(kind),
        };
        let changes = request.op.is_write() && !request.op.may_overlap();
        let seq = self.client.replies.start(pending, Some(uses));
        if changes {
            self.client.last_ordered_write = Some(seq);
        }
        let bytes = self.submit(detail, seq, 0, request);
        self.client.replies.charge(seq, bytes);
    }

    /// Answers a `GET` at the start of `input`, if this shard can do so alone and from memory and no earlier reply is
    /// owed. Returns the length of the command in bytes.
    #[inline]
    pub(super) fn try_get(&mut self, input: &[u8]) -> Option<usize> {
        if !self.client.replies.is_empty() {
            return None;
        }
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
        self.allows_fast_path(key, None).ok()?;
        let value = self.driver.value_from_memory(key, level)?;
        (self.client.active_ms, self.client.last_command) = (self.driver.reading.now.mono_ms, "get");
        let out = self.client.output.buffer();
        let begin = out.len();
        ReplyWriter::new(out, self.client.session.protocol).optional(value.as_deref());
        let bytes = out.len() - begin;
        self.client.replied(bytes);
        self.queues.large_reply = self.queues.large_reply.max(bytes);
        self.driver.metrics.traffic.looked_up(value.is_some());
        self.driver.metrics.commands[Metric::Get].done.one();
        self.queues.ended.push((Metric::Get, self.driver.reading.mono_us));
        self.mark_dirty();
        Some(())
    }

    /// Finishes a `GET` or `SET` with its outcome from the fast path.
    #[inline]
    pub(crate) fn on_fast_outcome(&mut self, seq: Seq, outcome: FastOutcome) {
        let (bytes, read) = match &outcome.kind {
            FastKind::Read(value) => {
                self.driver.metrics.traffic.looked_up(value.is_some());
                (outcome.record.len(), Some(outcome))
            }
            FastKind::Written => {
                self.client.written.acknowledged(outcome.acks.len());
                (0, None)
            }
        };
        let next = self.client.finish(seq, bytes, |pending| match read {
            Some(read) => Ready::Value(pending, read.into_value()),
            None => Ready::Done(pending),
        });
        self.render(next);
    }
}
