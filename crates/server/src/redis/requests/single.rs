//! Starts the commands that need one request.

use super::{continuation, handler::Handler};
use crate::{
    limits::{CONNECTION_REPLY_BYTES, FIRST_READS, FOREIGN_REPLY_BYTES, PACED_REPLY_BYTES},
    redis::{
        connection::{LeadingGets, Pending, PendingWork, Ready, UncheckedValues, outcome_bytes},
        render::ReplyKind,
        session::environment,
    },
    state::{Levels, queues::Seq},
};
use bytes::Bytes;
use clockwise_commands::{Change, Environment, LaneAccess, LaneUse, Metric, RequestOptions};
use clockwise_core::{
    limits::RETRY_AHEAD_MS,
    protocol::request::{Basis, Op, Outcome, Rejected, Request},
    records::version::{RetryToken, Token},
};

impl Handler<'_> {
    /// Starts a command that needs a single request. The level and the timeout come from `options`, and default to the
    /// settings of the connection.
    pub(crate) fn start_one(&mut self, key: Bytes, op: Op, options: Option<RequestOptions>, kind: ReplyKind) {
        let mut options = options.unwrap_or_default();
        // The time that a write has waited for admission counts against a deadline that the client has set.
        if self.client.waited_ms > 0 {
            let waited_ms = std::mem::take(&mut self.client.waited_ms);
            let named = self.client_deadline_ms(options.timeout_ms);
            options.timeout_ms = named.map(|named| named.saturating_sub(waited_ms).max(1));
        }
        let wants_context = matches!(kind, ReplyKind::Versions { any_type: false, .. });
        let levels = Levels { read: self.client.read_level(), ..self.client.session.levels };
        let default = levels.of(&op, wants_context);
        let timeout_ms = options.timeout_ms.unwrap_or(self.client.session.timeout_ms);
        self.client.session.note_own(&key, &op);
        let is_watched = op == Op::Get && self.client.session.watches(&key);
        let level = if is_watched {
            Environment { read: options.level(default), ..environment(&self.client.session, self.driver) }
                .guard_level()
        } else {
            options.level(default)
        };
        if op == Op::Get
            && let Some(answer) = self.driver.read_from_memory(&key, level)
        {
            let outcome = Outcome::Read(answer);
            if continuation::may_be_needed(&kind, &outcome, self.driver.reading.now.wall_ms)
                || outcome_bytes(&outcome) > PACED_REPLY_BYTES
            {
                let seq =
                    self.reserve_place(&key, self.client.held.lanes.use_of(LaneAccess::Read, &key), kind);
                return self.on_outcome(seq, 0, outcome);
            }
            return self.answer_read(kind, outcome);
        }
        let uses = self.client.held.lanes.use_of(LaneAccess::of(&op), &key);
        self.begin_request(Request { key, op, level, timeout_ms }, uses, kind, 0);
    }

    /// Reserves the place of the reply to a command with one request, whose lane is free.
    #[inline(always)]
    pub(super) fn reserve_place(&mut self, key: &Bytes, uses: LaneUse, kind: ReplyKind) -> Seq {
        let (metric, started_us) = (self.metric, self.driver.reading.mono_us);
        self.client.held.lanes.start(uses);
        self.client.replies.start(Pending {
            metric,
            command: self.client.command.take(),
            started_us,
            key: key.clone(),
            lane: Some(uses.lane),
            work: PendingWork::One(kind),
        })
    }

    /// Begins the only request of a command, and reserves the place of its reply. The outcome comes with `part`.
    pub(crate) fn begin_request(&mut self, request: Request, uses: LaneUse, kind: ReplyKind, part: u32) {
        let detail = kind.detail();
        let seq = self.reserve_place(&request.key, uses, kind);
        let is_script = matches!(self.metric, Metric::Eval);
        let is_early_read = seq < FIRST_READS as Seq && (matches!(request.op, Op::Get) || is_script);
        let mut bytes = self.submit(detail, (seq, part), uses.slot, request);
        // The value of its key says nothing about the reply of a script.
        if is_script {
            bytes = bytes.max(self.client.estimate(crate::driver::ReplySize::Foreign, 0));
        }
        if is_early_read && bytes >= FOREIGN_REPLY_BYTES {
            bytes = bytes.max(CONNECTION_REPLY_BYTES / FIRST_READS);
        }
        self.client.replies.charge(seq, bytes);
    }

    /// Answers a read that needed no request.
    fn answer_read(&mut self, kind: ReplyKind, outcome: Outcome) {
        let wall_ms = self.driver.reading.now.wall_ms;
        let exists = matches!(&outcome, Outcome::Read(answer) if answer.record.plain(wall_ms).is_some());
        self.driver.metrics.traffic.looked_up(exists);
        let pending = Pending {
            command: self.client.command.take(),
            ..Pending::new(self.metric, self.driver.reading.mono_us, PendingWork::One(kind))
        };
        self.answer_in_turn(Ready::One(pending, Box::new(outcome)));
    }

    /// Begins the `GET`s at the start of a namespace's input with one request: their slot check. False: nothing has changed.
    pub(crate) fn begin_checked_gets(&mut self, input: &[u8]) -> bool {
        let part = self.request_part(self.client.replies.next_seq(), 0);
        let Some(values) = UncheckedValues::read(input, &self.client.session, part, self.driver) else {
            return false;
        };
        self.metric = Metric::Get;
        self.begin(PendingWork::CheckedGets(Box::new(values)));
        (self.client.active_ms, self.client.last_command) = (self.driver.reading.now.mono_ms, "get");
        self.client.leading_gets = LeadingGets::Unchecked;
        true
    }

    /// The slot check of the `GET`s at `seq` has ended.
    pub(super) fn end_checked_gets(&mut self, seq: Seq, is_confirmed: bool) {
        let mut confirmed = None;
        let placeholder = self.client.finish(seq, 0, |pending| {
            if let PendingWork::CheckedGets(values) = pending.work {
                confirmed = is_confirmed.then_some((values, pending.started_us));
            }
            Ready::Bytes(Vec::new())
        });
        self.render(placeholder);
        self.client.wake();
        self.client.leading_gets = LeadingGets::Refused;
        let Some((values, started_us)) = confirmed else { return };
        self.client.leading_gets = LeadingGets::Answered(values.input_bytes);
        values
            .into_replies(started_us, &self.client.session, self.driver)
            .for_each(|it| self.answer_in_turn(it));
    }

    /// Renders a reply that has no place yet, or keeps it until its turn.
    #[inline]
    fn answer_in_turn(&mut self, ready: Ready) {
        let bytes = ready.bytes();
        if self.client.replies.is_empty() && self.client.can_render(bytes) {
            return self.render(Some(ready));
        }
        self.client.keep(ready, bytes);
        self.account();
    }

    /// Starts a read-modify-write.
    pub(crate) fn modify(&mut self, key: Bytes, change: &Change) {
        let op = match change {
            Change::Once { token, .. }
                if RetryToken::made_ms(token.name) > self.driver.reading.now.wall_ms + RETRY_AHEAD_MS =>
            {
                let text = "ERR the token is from a clock that is more than a minute ahead: use CW.TOKEN";
                return self.reply(|writer| writer.error(text));
            }
            Change::Once { token, change: inner } => {
                // A token covers one request. Inside `Once`, a command keeps the full limits of a change.
                let is_namespaced = self.client.session.database.namespace().is_some();
                let change =
                    if matches!(**inner, Change::Command(_)) || is_namespaced { change } else { inner };
                Op::Once { token: *token, change: change.encode() }
            }
            _ => Op::Rmw { change: change.encode() },
        };
        self.start_one(key, op, None, ReplyKind::Change);
    }

    /// Starts a write that replaces the versions that its context covers. `checked`: only if the key has no other versions.
    pub(crate) fn write_causal(
        &mut self,
        key: Bytes,
        (context, checked): (Option<Bytes>, bool),
        options: RequestOptions,
        op: impl FnOnce(Basis) -> Op,
    ) {
        let token = match self.open_context(&key, context) {
            Ok(token) => token,
            Err(why) => return self.refuse(why),
        };
        let (basis, kind) = match checked {
            true => (Basis::Checked(token), ReplyKind::Checked(key.clone())),
            false => (Basis::Causal(token), ReplyKind::Context(key.clone())),
        };
        self.start_one(key, op(basis), Some(options), kind);
    }

    fn open_context(&self, key: &[u8], context: Option<Bytes>) -> Result<Token, Rejected> {
        let Some(context) = context else { return Ok(Token::EMPTY) };
        let core = self.driver.core().ok_or(Rejected::NotReady)?;
        Token::open(context, &core.layout().spec().token_key, key).map_err(|_| Rejected::BadContext)
    }
}
