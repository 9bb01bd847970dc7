//! The basic operations on a connection: reply, reserve the place of a later reply, start a request, and close.

use crate::{
    driver::{Admission, Driver, ReplySize, RequestPart, Requester, WriteIntent},
    limits::{CONNECTION_REPLY_BYTES, PACED_REPLY_BYTES},
    redis::{
        connection::{Connection, Pending, PendingWork, Queues, Ready, render_replies},
        pubsub::PubSubClient,
    },
    state::queues::{ConnectionId, Seq},
    telemetry::namespace_clients::Total,
};
use clockwise_commands::{Failure, Metric};
use clockwise_core::{
    protocol::request::{AttemptKind, Detail, Rejected, Request},
    records::slot::Slot,
};
use clockwise_wire::resp::ReplyWriter;

/// One connection with the parts of its shard, borrowed for one input.
pub(crate) struct Handler<'a> {
    pub(crate) connection: ConnectionId,
    pub(crate) client: &'a mut Connection,
    pub(crate) driver: &'a mut Driver,
    pub(crate) queues: &'a mut Queues,
    /// How many connections the shard has.
    pub(crate) connections: usize,
    /// The label under which the command that is starting is counted.
    pub(crate) metric: Metric,
}

/// What the metrics record when a command is finished.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Counted {
    No,
    Done,
    DoneWithTime,
}

impl Handler<'_> {
    /// Answers with a reply that is already known. It is sent when its turn comes.
    pub(crate) fn reply(&mut self, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        self.driver.metrics.commands[self.metric].done.one();
        let (protocol, seq) = (self.client.session.protocol, self.client.replies.next_seq());
        let audit = &self.driver.shared.audit;
        if self.client.replies.is_empty() {
            let begin = self.client.output.buffer().len();
            write(&mut ReplyWriter::new(self.client.output.buffer(), protocol));
            let reply = &self.client.output.buffer()[begin..];
            self.driver.metrics.traffic.replied(reply);
            if let Some(counters) = self.client.session.login.counters() {
                counters.count_reply(reply, self.client.command.take().map(|it| (self.metric, Some(it), 0)));
            }
            self.client.audited.replied(audit, seq, reply);
            if self.client.is_silent() {
                self.client.output.buffer().truncate(begin);
            }
        } else {
            let mut bytes = Vec::new();
            write(&mut ReplyWriter::new(&mut bytes, protocol));
            if let Some(counters) = self.client.session.login.counters() {
                counters.count_call(self.client.command.take(), &bytes, 0);
            }
            self.client.audited.replied(audit, seq, &bytes);
            let length = bytes.len();
            self.client.replies.push(Ready::Bytes(bytes), length);
        }
        self.mark_dirty();
    }

    /// Answers that the command was rejected, and why.
    pub(crate) fn refuse(&mut self, why: Rejected) {
        let text = Failure::Rejected(why).text();
        self.reply(|writer| writer.error(&text));
    }

    /// Reserves the place of the reply to a command without a single key.
    pub(crate) fn begin(&mut self, work: PendingWork) -> Seq {
        self.client.replies.start(Pending {
            command: self.client.command.take(),
            ..Pending::new(self.metric, self.driver.reading.mono_us, work)
        })
    }

    /// Like [`Self::begin`], for a command that holds back all later commands until it is finished.
    pub(crate) fn begin_barrier(&mut self, work: PendingWork) -> Seq {
        let seq = self.begin(work);
        self.client.barrier = Some(seq);
        seq
    }

    /// Finishes the command at `seq`. `write` renders its reply.
    pub(crate) fn finish_with(
        &mut self,
        seq: Seq,
        counted: Counted,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) {
        let mut bytes = Vec::new();
        write(&mut ReplyWriter::new(&mut bytes, self.client.session.protocol));
        self.finish(seq, counted, bytes);
    }

    /// Finishes the command at `seq` with a reply that is already rendered.
    pub(crate) fn finish(&mut self, seq: Seq, counted: Counted, bytes: Vec<u8>) {
        // A `WAIT` can end before its reads.
        self.client.runs.open.remove(&seq);
        self.client.audited.replied(&self.driver.shared.audit, seq, &bytes);
        if let Some(counters) = self.client.session.login.counters()
            && let Some(pending) = self.client.replies.get(seq)
        {
            counters.count_call(
                pending.command,
                &bytes,
                self.driver.reading.mono_us.saturating_sub(pending.started_us),
            );
        }
        let next = self.client.finish(seq, bytes.len(), |pending| {
            if counted != Counted::No {
                self.driver.metrics.commands[pending.metric].done.one();
            }
            if counted == Counted::DoneWithTime {
                self.queues.ended.push((pending.metric, pending.started_us));
            }
            Ready::Bytes(bytes)
        });
        self.render(next);
    }

    /// Renders a reply and those that waited for it. `next` is `None` if the reply itself must wait.
    pub(crate) fn render(&mut self, next: Option<Ready>) {
        if next.is_none() {
            // A read of the same key may be waiting for the write that has just finished.
            self.client.wake();
            return self.account();
        }
        render_replies(next, self.client, self.driver, self.queues);
        // The invalidation for a client's own write must arrive together with the reply.
        if self.client.subscriber.is_some() {
            self.pubsub(|it| it.settle());
        }
        // Many connections may get large replies before the next flush counts them.
        if self.client.output.buffer().len() > PACED_REPLY_BYTES {
            self.account();
        }
        self.mark_dirty();
    }

    /// Where the outcome of one request of the command at `seq` goes.
    #[inline]
    pub(super) fn request_part(&self, seq: Seq, part: u32) -> RequestPart {
        RequestPart { connection: self.connection, seq, part, attempt: AttemptKind::Only }
    }

    /// Starts one request of the command at `seq`. Returns the expected bytes of its answer.
    #[inline]
    pub(super) fn submit(
        &mut self,
        detail: Detail,
        (seq, part): (Seq, u32),
        slot: Slot,
        request: Request,
    ) -> usize {
        let size = self.submit_sized(detail, self.request_part(seq, part), slot, request);
        self.client.estimate(size, self.queues.large_reply)
    }

    /// The same for a caller that needs to know whether the size is an estimate.
    #[inline(always)]
    pub(super) fn submit_sized(
        &mut self,
        detail: Detail,
        part: RequestPart,
        slot: Slot,
        request: Request,
    ) -> ReplySize {
        if request.op.is_write() {
            self.client.written.note_write(&request.key, self.connections);
        }
        let requester = Requester::Client(part);
        // A command that began before the shutdown may finish: stopping it halfway would make its outcome unknown.
        if self.driver.is_stopping() && self.client.begun_before_stop < Some(part.seq) {
            self.driver.reject(requester, Rejected::NotReady);
            return ReplySize::Known(0);
        }
        self.driver.submit_in(slot, detail, requester, request)
    }

    /// Asks admission control whether a write may start.
    pub(crate) fn admit(&mut self, write: WriteIntent) -> Admission {
        self.driver.admit(self.connection, &mut self.client.admission, write)
    }

    /// The deadline that the client has set for the command or the connection.
    pub(crate) fn client_deadline_ms(&self, command: Option<u64>) -> Option<u64> {
        let is_other = |chosen: &u64| *chosen != self.driver.shared.run_time.requests().timeout_ms;
        command.or_else(|| self.client.session.chosen.timeout_ms.filter(is_other))
    }

    #[inline]
    pub(crate) fn count_input(&self, bytes: usize) {
        self.driver.metrics.client_bytes_in.add(bytes as u64);
        if let Some(counters) = self.client.session.login.counters() {
            counters.add(Total::InputBytes, bytes);
        }
    }

    /// Updates the counted memory of the connection.
    pub(crate) fn account(&mut self) {
        self.client.account(&self.driver.shared.client_memory);
    }

    /// Marks the connection for the next flush, because it has something to write or may continue.
    #[inline]
    pub(crate) fn mark_dirty(&mut self) {
        if !std::mem::replace(&mut self.client.output.dirty, true) {
            self.queues.dirty.push(self.connection);
        }
        self.driver.flush.schedule();
    }

    /// Closes the socket; the connection's task sees the end and cleans up.
    pub(crate) fn disconnect(&mut self) {
        self.client.lifecycle.disconnect();
        self.client.output.shut_down();
        self.client.wake();
        if self.client.is_writing() {
            // Replies may have waited for space in the output, and further commands may have waited for those replies.
            self.mark_dirty();
        }
    }

    /// The results of the commands in progress will be dropped, with any messages in them.
    pub(crate) fn abandon_messages(&mut self) {
        let client = &*self.client;
        if client.results_carry_messages() && !client.replies.is_empty() && client.blocking_pop().is_none() {
            self.queues.pubsub.outgoing.push_gap(self.driver);
            self.driver.flush.schedule();
        }
    }

    /// Closes the connection if the server is cut off from its keyspace.
    pub(crate) fn close_if_cut_off(&mut self) {
        let shared = &self.driver.shared;
        if shared.settings.closes_when_cut_off() && self.client.must_leave(&shared.sentinel.cut_off.get()) {
            self.close_cut_off();
        }
    }

    /// Closes without an error: standalone clients reconnect after a close, but may exit after an error.
    pub(crate) fn close_cut_off(&mut self) {
        self.driver.metrics.cut_off_clients.one();
        self.kill();
    }

    /// Like [`Self::disconnect`], and of the held commands only those of a transaction still start.
    pub(crate) fn kill(&mut self) {
        self.client.held.is_killed = true;
        self.disconnect();
    }

    /// Closes a connection with an error in place of its next reply. Replies that are not rendered yet are dropped. If
    /// much output is already waiting, the socket is closed immediately, without the error.
    pub(crate) fn close_with_error(&mut self, text: &str) {
        if self.client.lifecycle.is_draining() || self.client.output.waiting() > CONNECTION_REPLY_BYTES {
            return self.disconnect();
        }
        if self.client.is_writing() {
            // The command is finished without its client, whose later replies must not follow the error.
            ReplyWriter::new(self.client.output.buffer(), self.client.session.protocol).error(text);
            self.client.output.write();
            return self.disconnect();
        }
        self.abandon_messages();
        self.client.end();
        self.driver.shared.client_memory.gathered(self.client.id);
        ReplyWriter::new(self.client.output.buffer(), self.client.session.protocol).error(text);
        self.client.wake();
        self.mark_dirty();
        self.account();
    }

    /// Lends the connection to publish and subscribe, and carries out what that asks for.
    #[inline(never)]
    pub(crate) fn pubsub<T>(&mut self, step: impl FnOnce(&mut PubSubClient<'_>) -> T) -> T {
        let client = &mut *self.client;
        let mut lent = PubSubClient {
            lifecycle: client.lifecycle,
            is_executing: client.is_executing(),
            owes_replies: !client.replies.is_empty(),
            is_blocked: client.replies.len() == 1 && client.blocking_pop().is_some(),
            is_publishing: client.publishing > 0 && client.blocking_pop().is_none(),
            places: client.replies.next_seq() - client.replies.len() as u64..client.replies.next_seq(),
            connection: self.connection,
            remote: &client.remote,
            session: &client.session,
            output: &mut client.output,
            subscriber: &mut client.subscriber,
            shard: &mut self.queues.pubsub,
            driver: self.driver,
            must_flush: false,
            must_disconnect: false,
        };
        let result = step(&mut lent);
        let PubSubClient { must_flush, must_disconnect, .. } = lent;
        if must_disconnect {
            self.disconnect();
        }
        if must_flush {
            self.mark_dirty();
        }
        result
    }

    /// Applies a new policy to a connection.
    #[inline]
    pub(crate) fn follow_policy(&mut self) {
        let now_ms = self.driver.reading.now.mono_ms;
        if !self.client.session.login.is_up_to_date(&self.driver.shared.policy, now_ms) {
            self.update_login(now_ms);
        }
    }

    #[cold]
    fn update_login(&mut self, now_ms: u64) {
        let client = &mut *self.client;
        client.wake();
        let is_valid = client.session.login.update(&self.driver.shared, now_ms);
        // As after a failover, the client connects again, and drops what it has cached, watched or scanned.
        if client.session.login.tenancy().is_some_and(|it| it.is_replaced) {
            return self.kill();
        }
        if is_valid {
            client.follow_namespace(&self.driver.shared);
            return self.pubsub(|it| it.follow_rights());
        }
        if client.is_idle() || client.output.blocked {
            return self.disconnect();
        }
        // Commands that have started get their replies, such as the `ACL DELUSER` of the user itself.
        client.lifecycle.drain();
        self.queues.leaving.push(self.connection);
    }
}
