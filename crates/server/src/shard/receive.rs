//! Handles messages from other threads and from peers, in order.

use super::{Requester, ShardRef, ShardState};
use crate::{folder::kept::BACKUP, limits::DRAIN_MS, peer, redis, shared::ShardMessage};
use clockwise_core::{
    hlc::Hlc,
    ids::MemberNumber,
    message::{Message, MessageRef},
    request::{Outcome, Ticket},
};
use clockwise_store::{JobDone, checkpoint::Part};
use std::{
    io,
    sync::mpsc::Sender,
    time::{Duration, Instant},
};

/// Handles messages until the shard has stopped.
pub(super) async fn receive(shard: ShardRef) {
    let shared = shard.borrow().shared.clone();
    let id = usize::from(shard.borrow().id);
    let mailbox = &shared.mailboxes[id];
    let mut messages = Vec::new();
    let mut stop_at: Option<Instant> = None;
    let (mut ends, mut is_counted) = (false, false);
    while !ends {
        match stop_at {
            None => mailbox.take(&mut messages).await,
            Some(at) => {
                // The last requests may be waiting for messages.
                let pause = Duration::from_millis(5);
                let _ = tokio::time::timeout(pause, mailbox.take(&mut messages)).await;
                let late = at <= Instant::now();
                if late && shared.lifecycle.failure().is_some() {
                    break;
                }
                // A peer takes the loss of one link for the loss of this server. So no shard ends before all are drained.
                if !is_counted && shard.borrow_mut().is_drained() {
                    is_counted = true;
                    shared.lifecycle.note_drained();
                }
                let are_all_drained = shared.lifecycle.drained_shards() == shared.shards;
                // Messages that were taken are still handled: the flush of a memtable never ends without the result of
                // its job.
                ends = late || messages.is_empty() && are_all_drained && shard.borrow_mut().is_drained();
            }
        }
        shard.borrow_mut().begin();
        for message in &messages {
            if let ShardMessage::Request { request, .. } = message {
                shard.borrow_mut().expect_key(request.slot(), &request.key, request.op.is_write());
            }
        }
        for message in messages.drain(..) {
            if matches!(message, ShardMessage::Stop) {
                // After a failure nothing more may be acknowledged.
                let drain_ms = if shared.lifecycle.failure().is_some() { 0 } else { DRAIN_MS };
                stop_at = Some(Instant::now() + Duration::from_millis(drain_ms));
            }
            handle(&shard, message);
        }
    }
    mailbox.refuse_requests();
    shard.borrow_mut().hand_over_batch();
}

fn handle(shard: &ShardRef, message: ShardMessage) {
    let mut state = shard.borrow_mut();
    match message {
        ShardMessage::Request { from, ticket, detail, request } => {
            state.submit_for(detail, Requester::Shard(from, ticket), request);
        }
        ShardMessage::Count { from, ticket, cell, targets, expiring } => {
            state.submit_count(Requester::Shard(from, ticket), cell, &targets, expiring);
        }
        ShardMessage::List { from, ticket, request } => {
            state.submit_list(Requester::Shard(from, ticket), request);
        }
        ShardMessage::Reply { ticket, outcome } => state.on_reply(ticket, outcome),
        ShardMessage::BareReply { ticket, outcome } => state.deliver_bare(ticket, outcome),
        ShardMessage::Ask(ask) => state.on_ask(*ask),
        ShardMessage::Crossing(crossing) => state.on_crossing(crossing),
        ShardMessage::LinkLost(peer) => state.on_link_lost(peer),
        ShardMessage::ForceComplete(slots) => state.on_force_complete(slots.as_deref()),
        ShardMessage::Durable(lsn) => {
            state.store.engine.on_durable(lsn);
            state.answer_written();
            state.flush_later();
        }
        ShardMessage::Written(lsn) => {
            // With periodic durability that is enough to acknowledge writes.
            state.store.on_written(lsn);
            state.answer_written();
            state.flush_later();
        }
        ShardMessage::Flush => state.on_flush(),
        ShardMessage::JobDone(done) => state.on_job_done(*done),
        message @ (ShardMessage::Record(_)
        | ShardMessage::Joined(_)
        | ShardMessage::Entered(_)
        | ShardMessage::Reported(..)
        | ShardMessage::Ready(_)) => {
            state.on_change(message);
            drop(state);
            peer::follow(shard);
        }
        ShardMessage::Chain(sends) => state.send_chain(sends),
        ShardMessage::Script(text) => state.share_script(text),
        ShardMessage::Installed { connection, seq, result } => state.on_installed(connection, seq, result),
        ShardMessage::Checkpoint(to) => state.on_checkpoint(to),
        ShardMessage::Answer { connection, seq, result } => state.on_answer(connection, seq, result),
        ShardMessage::CopyLimit => state.limit_copies(),
        ShardMessage::RollCall(call) => state.on_roll_call(&call),
        ShardMessage::Rolled { connection, seq, lines } => state.on_rolled(connection, seq, lines),
        ShardMessage::Incarnation(incarnation) => state.on_incarnation(incarnation),
        ShardMessage::Confirmed => state.on_confirmed(),
        ShardMessage::ClockReserved(reserved) => state.on_clock_reserved(reserved),
        ShardMessage::Verdict(member, verdict) => state.on_verdict(member, verdict),
        ShardMessage::VersionsKnown => state.learn_versions(),
        ShardMessage::Clocks(judgement) => state.on_clocks(judgement),
        ShardMessage::PeerShards => {
            drop(state);
            peer::follow(shard);
        }
        ShardMessage::Client(stream, port) => {
            drop(state);
            redis::welcome(shard, stream, port);
        }
        ShardMessage::Link(handover) => {
            drop(state);
            peer::take_over(shard, *handover);
        }
        ShardMessage::Stop => state.stop(),
    }
}

impl ShardState {
    /// Handles messages for this shard from an authenticated peer.
    pub(crate) fn on_messages(&mut self, from: MemberNumber, messages: impl IntoIterator<Item = Message>) {
        let Some(core) = &mut self.core else { return };
        for message in messages {
            core.on_message(from, message, self.reading.now, &mut self.store, &mut self.outbox);
        }
        if !self.outbox.gossip.is_empty() {
            self.host_gossip(false);
        }
        self.flush_later();
    }

    /// The same for messages of a batch.
    pub(crate) fn on_batch(&mut self, from: MemberNumber, messages: &[MessageRef<'_>]) {
        let Some(core) = self.core.as_mut().filter(|_| !messages.is_empty()) else { return };
        core.on_batch(from, messages, self.reading.now, &mut self.store, &mut self.outbox);
        self.flush_later();
    }

    /// A message about a change of the layout.
    fn on_change(&mut self, message: ShardMessage) {
        match message {
            ShardMessage::Record(record) => self.on_record(record, false),
            ShardMessage::Joined(record) => self.on_record(record, true),
            ShardMessage::Entered(record) => self.follow_gossip(&record),
            ShardMessage::Reported(member, epoch) => {
                if let Some(core) = &mut self.core {
                    core.on_report(member, epoch);
                }
            }
            ShardMessage::Ready(epoch) => {
                if let Some(gossip) = &mut self.gossip {
                    gossip.set_ready(epoch);
                }
            }
            _ => {}
        }
    }

    /// Preserves all changes that are applied so far, for a backup.
    fn on_checkpoint(&mut self, to: Sender<io::Result<Part>>) {
        if self.store.engine.checkpoint(BACKUP) {
            self.checkpoint = Some(to);
        } else {
            // The backup's thread may have given up.
            let _ =
                to.send(Err(io::Error::other("another one is being made, or the storage engine has failed")));
        }
        self.store.touch();
        self.flush_later();
    }

    pub(super) fn limit_copies(&mut self) {
        let limit = self.shared.copy_limit.of_shard(self.shared.shards);
        if let Some(core) = &mut self.core {
            core.limit_copies(limit);
        }
    }

    /// Writes all memtables to tables.
    fn on_flush(&mut self) {
        self.store.engine.freeze_all();
        self.store.touch();
        self.flush_later();
    }

    /// Handles the result of a job of the engine.
    fn on_job_done(&mut self, done: JobDone) {
        let mut loaded = Vec::new();
        self.store.engine.on_job_done(done, &mut loaded);
        self.store.touch();
        if let Some(core) = &mut self.core {
            for loaded in loaded {
                core.on_loaded(loaded, self.reading.now, &mut self.store, &mut self.outbox);
            }
        }
        self.repair_damage();
        self.flush_later();
    }

    /// Handles the answer of another shard to a request of this one.
    fn on_reply(&mut self, ticket: Ticket, outcome: Outcome) {
        self.outbox.replies.push((ticket, outcome));
        self.flush_later();
    }

    /// Adopts an incarnation that is durable.
    fn on_incarnation(&mut self, incarnation: u32) {
        if let Some(core) = &mut self.core {
            core.on_incarnation(incarnation);
        }
    }

    /// Allows `core` to create writes.
    fn on_confirmed(&mut self) {
        if let Some(core) = &mut self.core {
            core.on_confirmed();
        }
    }

    /// Adopts a new reservation of the clock.
    fn on_clock_reserved(&mut self, reserved: Hlc) {
        if let Some(core) = &mut self.core {
            core.on_hlc_reserved(reserved);
        }
    }

    /// Accepts nothing new from now on. Requests in flight may end.
    fn stop(&mut self) {
        self.stopping = true;
        if self.shared.lifecycle.failure().is_some() {
            self.store.engine.fail();
        } else if let Some(core) = &mut self.core {
            core.begin_stop(self.reading.now, &mut self.store, &mut self.outbox);
        }
        for connection in self.connections.keys() {
            if let Some(client) = self.connections.get_mut(connection) {
                client.begun_before_stop = client.last_begun();
                client.wake();
            }
        }
        self.store.touch();
        self.flush_later();
    }

    /// Whether nothing is in flight and every reply is written.
    fn is_drained(&mut self) -> bool {
        self.tickets.len() == 0
            && !self.room.waits()
            && !self.due
            && self.core.as_ref().is_none_or(|core| core.is_drained())
            && self
                .connections
                .keys()
                .into_iter()
                .all(|key| self.connections.get(key).is_none_or(|c| c.is_idle() && !c.is_writing()))
    }
}
