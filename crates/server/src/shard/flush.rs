//! Carries out the effects of a shard: once per wake-up, after all tasks that were ready have run.
//!
//! The flush is itself a task, which is woken when there is an effect. The runtime's queue is first in, first out, so
//! the flush runs after all tasks that the same wake-up made ready. It works in this order: messages are encoded once
//! and appended to each link, and replies to each connection; log bytes and jobs go to their threads, and messages to
//! other shards; last, each socket with new bytes gets one write.

use super::{
    ShardRef, ShardState,
    output::{Progress, Writer, write_when_possible},
};
use crate::{
    limits::FLUSH_ROUNDS,
    peer::Unsent,
    shared::{Control, LogMessage, ShardMessage},
};
use clockwise_core::{
    ids::MemberNumber,
    message::Message,
    outbox::{Action, Send},
    request::Outcome,
    shard::Durability,
};
use std::{future::poll_fn, task::Poll};

/// Runs the flush whenever it is due.
pub(super) async fn flush_loop(shard: ShardRef) {
    loop {
        poll_fn(|cx| {
            let mut state = shard.borrow_mut();
            if state.due {
                return Poll::Ready(());
            }
            if !state.flusher.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
                state.flusher = Some(cx.waker().clone());
            }
            Poll::Pending
        })
        .await;
        // Connections whose sockets were just read may be behind this task in the queue.
        after_ready_tasks().await;
        let blocked = shard.borrow_mut().flush();
        for what in blocked {
            tokio::task::spawn_local(write_when_possible(shard.clone(), what));
        }
    }
}

/// Lets the tasks that are ready run first. Unlike `yield_now`, it does not make the runtime poll the sockets.
async fn after_ready_tasks() {
    let mut queued = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut queued, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl ShardState {
    /// Asks for the flush at the end of this wake-up.
    pub(crate) fn flush_later(&mut self) {
        if !self.due {
            self.due = true;
            if let Some(flusher) = &self.flusher {
                flusher.wake_by_ref();
            }
        }
    }

    /// Carries out all waiting effects. Returns the outputs whose sockets are full.
    fn flush(&mut self) -> Vec<Writer> {
        self.due = false;
        self.metrics.flushes.one();
        self.begin();
        let mut wrote = false;
        for _ in 0..FLUSH_ROUNDS {
            // What waited for the log may write again, without any other effect.
            wrote = self.outbox.is_empty() && self.write_log();
            if !self.outbox.is_empty() {
                self.carry_out();
            } else if !wrote {
                break;
            }
        }
        if wrote || !self.outbox.is_empty() {
            self.flush_later();
        }
        self.serve_engine();
        self.post_messages();
        self.record_times();
        // Each socket with new bytes gets one write.
        let mut blocked = Vec::new();
        let mut links = std::mem::take(&mut self.dirty_links);
        let mut clients = std::mem::take(&mut self.dirty_clients);
        // A connection that has replaced another one has listed its link again, and no bytes may be sent twice.
        links.sort_unstable();
        links.dedup();
        let dirty = links.iter().map(|&(peer, shard)| Writer::Link(peer, shard));
        let dirty = dirty.chain(clients.iter().copied().map(Writer::Client));
        self.write_together(dirty.clone());
        for what in dirty {
            let Some(output) = self.output_of(what) else { continue };
            output.dirty = false;
            if output.blocked {
                // A task already waits for the socket, but the output may have grown too large meanwhile.
                self.look_after(what);
                continue;
            }
            match self.write_output(what) {
                Progress::Done => {}
                Progress::Blocked => blocked.push(what),
                Progress::Broken => self.break_off(what),
            }
        }
        links.clear();
        clients.clear();
        // The buffers are kept, unless writing filled new ones.
        if self.dirty_links.is_empty() {
            self.dirty_links = links;
        }
        if self.dirty_clients.is_empty() {
            self.dirty_clients = clients;
        }
        self.make_room(false);
        self.end_rest();
        self.policy.adapt(self.reading.now.mono_ms);
        if let Some(moment) = self.policy.sleep_for().filter(|_| !self.due && self.tickets.len() == 0) {
            // No request of this shard's clients is under way. A timer of the runtime would not keep sockets from waking it.
            std::thread::sleep(moment);
        }
        blocked
    }

    fn carry_out(&mut self) {
        let mut failed: Vec<(MemberNumber, Message, Unsent)> = Vec::new();
        let mut sends = std::mem::take(&mut self.outbox.sends);
        for Send { to, message } in &sends {
            self.metrics.messages_out.add(to.len() as u64);
            self.links.send(to, message, &mut self.dirty_links, &mut failed);
        }
        sends.clear();
        let mut replies = std::mem::take(&mut self.outbox.replies);
        for (ticket, outcome) in replies.drain(..) {
            self.deliver(ticket, outcome);
        }
        let mut bare = std::mem::take(&mut self.outbox.bare_replies);
        for (ticket, outcome) in bare.drain(..) {
            self.deliver_bare(ticket, outcome);
        }
        for action in std::mem::take(&mut self.outbox.actions) {
            let (step, may_drop) = match action {
                // Peers send these again.
                Action::Chain(from, message) => (Control::Chain(from, message), true),
                Action::ToldNewer(from) => (Control::ToldNewer(from), true),
                Action::Script(text) => {
                    self.shared.admin.scripts.told(&text);
                    continue;
                }
                Action::Ready(epoch) => {
                    self.shared.shard_is_ready(self.id, epoch);
                    continue;
                }
                Action::TakeIncarnation(incarnation, why) => (Control::Incarnation(incarnation, why), false),
                Action::ReserveHlc(up_to) => (Control::ReserveClock(up_to), false),
            };
            let sent = self.shared.control.send(step) || may_drop;
            if !sent && !self.stopping {
                // Without an answer the shard would wait forever.
                self.shared.lifecycle.fail("too many durable steps wait for the data folder".to_owned());
            }
        }
        for event in std::mem::take(&mut self.outbox.events) {
            self.metrics.event(event);
        }
        // The buffers are kept, unless delivering filled new ones.
        if self.outbox.sends.is_empty() {
            self.outbox.sends = sends;
        }
        if self.outbox.replies.is_empty() {
            self.outbox.replies = replies;
        }
        if self.outbox.bare_replies.is_empty() {
            self.outbox.bare_replies = bare;
        }
        self.metrics.send_failures.add(failed.len() as u64);
        if let Some(core) = &mut self.core {
            let now = self.reading.now;
            for (peer, message, why) in failed {
                match why {
                    Unsent::Full => core.on_link_full(peer, &message, now, &mut self.store, &mut self.outbox),
                    Unsent::Missing => {
                        core.on_send_failed(peer, &message, now, &mut self.store, &mut self.outbox);
                    }
                }
            }
        }
    }

    /// Passes log bytes, jobs and finished flushes to their threads.
    pub(super) fn serve_engine(&mut self) {
        if !self.store.take_touched() {
            return;
        }
        if self.shared.settings.durability == Durability::Sync
            && let Some(batch) = self.store.engine.take_batch()
        {
            self.shared.log.post(LogMessage::Batch(batch));
        }
        self.store.engine.take_jobs(&mut self.jobs);
        self.shared.jobs.run(self.id, &mut self.jobs);
        self.store.engine.take_flushed(&mut self.flushed);
        for flushed in self.flushed.drain(..) {
            self.shared.log.post(LogMessage::Flushed(flushed));
        }
        if let Some(part) = self.store.engine.take_checkpoint()
            && let Some(to) = self.checkpoint.take()
        {
            // The backup's thread may have given up.
            let _ = to.send(part);
        }
    }

    /// With periodic durability, writes go to the operating system before they are acknowledged, in one system call for
    /// all changes of this wake-up. If the shard would have to wait for that, the log thread writes them instead, and
    /// the answers wait for its message. Returns whether answers were sent that may have led to more changes.
    fn write_log(&mut self) -> bool {
        if self.shared.settings.durability == Durability::Periodic
            && let Some(batch) = self.store.engine.take_batch()
            && let Some((written, batch)) = self.shared.log.write_at_once(usize::from(self.id), batch)
        {
            self.store.engine.reuse(batch);
            self.store.on_written(written);
            self.answer_written();
            return true;
        }
        false
    }

    /// Sends the answers that waited for the log.
    pub(super) fn answer_written(&mut self) {
        if let Some(core) = &mut self.core {
            core.on_durable(self.reading.now, &mut self.store, &mut self.outbox);
        }
    }

    /// Passes the last changes to the log thread, when the shard has stopped.
    pub(super) fn hand_over_batch(&mut self) {
        if let Some(batch) = self.store.engine.take_batch() {
            self.shared.log.post(LogMessage::Batch(batch));
        }
    }

    fn post_messages(&mut self) {
        for (shard, outgoing) in self.outgoing.iter_mut().enumerate() {
            let mailbox = &self.shared.mailboxes[shard];
            if !outgoing.crossing.is_empty() {
                mailbox.post(ShardMessage::Crossing(std::mem::take(&mut outgoing.crossing)));
            }
            if outgoing.requests.is_empty() && outgoing.answers.is_empty() {
                continue;
            }
            mailbox.post_all(&mut outgoing.answers);
            mailbox.requests(&mut outgoing.requests);
            for refused in outgoing.requests.drain(..) {
                if let ShardMessage::Request { ticket, .. }
                | ShardMessage::Count { ticket, .. }
                | ShardMessage::List { ticket, .. } = refused
                {
                    let overloaded = Outcome::Rejected(clockwise_core::request::Rejected::Overloaded);
                    self.outbox.replies.push((ticket, overloaded));
                }
            }
        }
        if !self.outbox.is_empty() {
            self.flush_later();
        }
    }
}
