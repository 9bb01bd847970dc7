//! Dispatches the messages of other threads to the parts of a shard, in order.

use super::{EventLoop, ShardThread};
use crate::{driver::Requester, limits::DRAIN_MS, shared::ShardMessage};
use clockwise_core::{
    ids::MemberNumber,
    layout_log::LayoutRecord,
    shard::{LinkState, Shard},
};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// Handles messages until the shard has stopped.
pub(super) async fn receive(shard: &ShardThread) {
    let shared = shard.driver.borrow().shared.clone();
    let id = usize::from(shard.driver.borrow().id);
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
                if !is_counted && shard.step().is_drained() {
                    is_counted = true;
                    shared.lifecycle.note_drained();
                }
                let are_all_drained = shared.lifecycle.drained_shards() == shared.shards;
                // Messages that were taken are still handled: the flush of a memtable never ends without the result of
                // its job.
                ends = late || messages.is_empty() && are_all_drained && shard.step().is_drained();
            }
        }
        shard.driver.borrow_mut().begin();
        for message in &messages {
            if let ShardMessage::Request { request, .. } = message {
                shard.driver.borrow_mut().prefetch_key(request.slot(), &request.key, request.op.is_write());
            }
        }
        for message in messages.drain(..) {
            if matches!(message, ShardMessage::Stop) {
                // After a failure nothing more may be acknowledged.
                let drain_ms = if shared.lifecycle.failure().is_some() { 0 } else { DRAIN_MS };
                stop_at = Some(Instant::now() + Duration::from_millis(drain_ms));
            }
            handle(shard, message);
        }
    }
    mailbox.refuse_requests();
    shard.driver.borrow_mut().hand_over_batch();
}

fn handle(shard: &ShardThread, message: ShardMessage) {
    let changes_links = matches!(
        message,
        ShardMessage::Record(_)
            | ShardMessage::Joined(_)
            | ShardMessage::Entered(_)
            | ShardMessage::Reported(..)
            | ShardMessage::Ready(_)
            | ShardMessage::PeerShards
    );
    match message {
        // These start tasks, which borrow the shard themselves.
        ShardMessage::Client(socket, port) => crate::redis::welcome(&shard.clients, socket, port),
        ShardMessage::Link(handover) => crate::peer::take_over(&shard.links, *handover),
        message => shard.step().dispatch(message),
    }
    if changes_links {
        crate::peer::follow(&shard.links);
    }
}

impl EventLoop<'_> {
    fn dispatch(&mut self, message: ShardMessage) {
        let (driver, clients) = (&mut *self.driver, &mut *self.clients);
        match message {
            ShardMessage::Request { from, ticket, detail, request } => {
                driver.submit(detail, Requester::Shard(from, ticket), request);
            }
            ShardMessage::Count { from, ticket, cell, targets, expiring } => {
                driver.submit_count(Requester::Shard(from, ticket), cell, &targets, expiring);
            }
            ShardMessage::List { from, ticket, request } => {
                driver.submit_list(Requester::Shard(from, ticket), request)
            }
            ShardMessage::Reply { ticket, outcome } => driver.on_reply(ticket, outcome),
            ShardMessage::FastReply { ticket, outcome } => driver.on_fast_reply(ticket, outcome),
            ShardMessage::External(ask) => driver.on_external(*ask),
            ShardMessage::Crossing(crossing) => driver.on_crossing(crossing),
            ShardMessage::LinkLost(peer) => self.on_link_lost(peer),
            ShardMessage::ForceComplete(slots) => driver.on_force_complete(slots.as_deref()),
            ShardMessage::Durable(lsn) => driver.on_durable(lsn),
            ShardMessage::Written(lsn) => driver.on_written(lsn),
            ShardMessage::Flush => driver.on_flush(),
            ShardMessage::JobDone(done) => driver.on_job_done(*done),
            ShardMessage::Checkpoint(to) => driver.on_checkpoint(to),
            ShardMessage::Chain(sends) => driver.send_chain(sends),
            ShardMessage::Script(text) => driver.share_script(text),
            ShardMessage::CopyLimit => driver.limit_copies(),
            ShardMessage::Record(record) => self.on_record(record, false),
            ShardMessage::Joined(record) => self.on_record(record, true),
            ShardMessage::Entered(record) => self.gossip.follow_layout(driver, &record),
            ShardMessage::Ready(epoch) => self.gossip.set_ready(epoch),
            ShardMessage::VersionsKnown => self.gossip.learn_versions(driver),
            ShardMessage::Reported(member, epoch) => self.tell_core(|core| core.on_report(member, epoch)),
            ShardMessage::Incarnation(incarnation) => self.tell_core(|core| core.on_incarnation(incarnation)),
            ShardMessage::Confirmed => self.tell_core(|core| core.on_confirmed()),
            ShardMessage::ClockReserved(reserved) => self.tell_core(|core| core.on_hlc_reserved(reserved)),
            ShardMessage::Verdict(member, verdict) => self.tell_core(|core| core.on_verdict(member, verdict)),
            ShardMessage::Clocks(judgement) => self.tell_core(|core| core.on_clocks(judgement)),
            ShardMessage::Installed { connection, seq, result } => {
                clients.on_installed(driver, connection, seq, result)
            }
            ShardMessage::Answer { connection, seq, result } => {
                clients.on_answer(driver, connection, seq, result)
            }
            ShardMessage::ListClients(query) => clients.on_list_query(driver, &query),
            ShardMessage::ClientLines { connection, seq, lines } => {
                clients.on_list_part(driver, connection, seq, lines)
            }
            ShardMessage::Stop => {
                driver.stop();
                clients.stop();
            }
            ShardMessage::PeerShards => {}
            ShardMessage::Client(..) | ShardMessage::Link(_) => {
                unreachable!("connections are taken by the caller")
            }
        }
    }

    /// A shard without a layout has no `core` yet, and reads the present state when it gets one.
    fn tell_core(&mut self, tell: impl FnOnce(&mut Shard)) {
        if let Some(core) = self.driver.core_mut() {
            tell(core);
        }
    }

    fn on_record(&mut self, record: Arc<LayoutRecord>, joins: bool) {
        if !self.gossip.is_running() {
            self.gossip.follow_layout(&self.driver, &record);
        }
        self.driver.on_record(record, joins, &self.links.up());
    }

    /// Another shard lost a link. Requests that wait for the peer stop waiting, as after the loss of a link of this
    /// shard.
    fn on_link_lost(&mut self, peer: MemberNumber) {
        if self.links.is_up(peer) {
            self.driver.on_link(peer, LinkState::Down);
            self.driver.on_link(peer, LinkState::Up);
        }
    }

    /// Whether nothing is in flight and every reply is written.
    fn is_drained(&self) -> bool {
        self.driver.is_drained() && self.clients.is_drained()
    }
}
