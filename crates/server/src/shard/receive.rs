//! Dispatches the messages of other threads to the parts of a shard, in order.

use super::ShardThread;
use crate::{
    driver::Requester,
    limits::DRAIN_MS,
    peer, redis,
    state::{queues::ShardMessage, run_time},
};
use clockwise_core::{
    base::ids::MemberNumber,
    membership::layout_log::LayoutRecord,
    protocol::request::Detail,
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
    let is_drained = || {
        let driver = shard.driver.borrow();
        driver.is_drained() && shard.clients.borrow_mut().is_drained(driver.reading.now.mono_ms)
    };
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
                // A peer treats the loss of one link as the loss of this server. So no shard ends before all shards are drained.
                if !is_counted && is_drained() {
                    is_counted = true;
                    shared.lifecycle.note_drained();
                }
                let are_all_drained = shared.lifecycle.drained_shards() == shared.shards;
                // Messages already taken from the mailbox are still handled: the flush of a memtable cannot end without
                // the result of its job.
                ends = late || messages.is_empty() && are_all_drained && is_drained();
            }
        }
        shard.driver.borrow_mut().begin();
        prepare(shard, &messages);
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
    shard.driver.borrow_mut().disk().hand_over_batch();
}

/// Prefetches the keys of other shards' requests. The scheduling policy counts these requests and their replies like those of clients,
/// because with several shards they are most of a shard's work.
fn prepare(shard: &ShardThread, messages: &[ShardMessage]) {
    let (mut driver, mut count) = (shard.driver.borrow_mut(), 0);
    for message in messages {
        if let ShardMessage::Request { request, .. } = message {
            driver.prefetch_key(request.slot(), &request.key, request.op.is_write());
        }
        count +=
            usize::from(matches!(message, ShardMessage::Request { .. } | ShardMessage::FastReply { .. }));
    }
    if count > 0 {
        shard.io.borrow_mut().policy.note_batch(count, driver.reading.now.mono_ms);
    }
}

/// Each message borrows only the parts that it needs: requests and replies of other shards are frequent.
fn handle(shard: &ShardThread, message: ShardMessage) {
    let driver = || shard.driver.borrow_mut();
    let (clients, gossip) = (|| shard.clients.borrow_mut(), || shard.gossip.borrow_mut());
    let changes_links = changes_links(&message);
    match message {
        ShardMessage::Request { from, ticket, detail, request } => {
            driver().submit(detail, Requester::Shard(from, ticket), request);
        }
        ShardMessage::Count { from, ticket, cell, targets, expiring } => {
            driver().submit_count(Requester::Shard(from, ticket), cell, &targets, expiring);
        }
        ShardMessage::List { from, ticket, request } => {
            driver().submit_list(Requester::Shard(from, ticket), request)
        }
        ShardMessage::Snapshot { from, ticket, query } => {
            driver().submit_snapshot(Requester::Shard(from, ticket), query)
        }
        ShardMessage::Feed(requests) => crate::driver::feeds::submit(&mut driver(), requests),
        ShardMessage::Reply { ticket, outcome } => driver().on_reply(ticket, outcome),
        ShardMessage::FastReply { ticket, outcome } => driver().on_fast_reply(ticket, outcome),
        ShardMessage::External(request) => driver().on_external(*request),
        ShardMessage::CopyRead(read) => driver().on_copy_read(*read),
        ShardMessage::Eviction(request) => driver().on_eviction_request(*request),
        ShardMessage::Crossing(crossing) => driver().on_crossing(crossing),
        ShardMessage::LinkLost(peer) => on_link_lost(shard, peer),
        ShardMessage::ForceComplete(slots) => driver().on_force_complete(slots.as_deref()),
        ShardMessage::Durable(lsn) => driver().on_durable(lsn),
        ShardMessage::Written(lsn) => driver().on_written(lsn),
        ShardMessage::Flush => driver().disk().on_flush(),
        ShardMessage::LogGrew => driver().disk().on_log_grew(),
        ShardMessage::JobDone(done, scan_ns) => driver().on_job_done(*done, scan_ns),
        ShardMessage::Checkpoint(to) => driver().disk().on_checkpoint(to),
        ShardMessage::LayoutLog(sends) => driver().messenger().send_layout_messages(sends),
        ShardMessage::Script(message) => driver().messenger().share_script(message),
        ShardMessage::Bus(namespace, request) => driver().ask_bus(namespace, *request),
        ShardMessage::CallReply(to, cell, reply) => driver().messenger().send_pubsub(&[to], cell, reply),
        ShardMessage::AskWhoStops { since_ms, replies } => {
            driver().messenger().ask_who_stops(since_ms, replies)
        }
        ShardMessage::EndLeases => driver().follow_read_modes(),
        ShardMessage::CopyLimit => driver().limit_copies(),
        ShardMessage::Record(record) => on_record(shard, record, false),
        ShardMessage::Joined(record) => on_record(shard, record, true),
        ShardMessage::Entered(record) => gossip().follow_layout(&driver(), &record),
        ShardMessage::Ready(epoch) => gossip().set_ready(epoch),
        ShardMessage::Reported(member, epoch) => with_core(shard, |core| core.on_report(member, epoch)),
        ShardMessage::Incarnation(incarnation) => with_core(shard, |core| core.on_incarnation(incarnation)),
        ShardMessage::Confirmed => driver().on_confirmed(),
        ShardMessage::ClockReserved(reserved) => with_core(shard, |core| core.on_hlc_reserved(reserved)),
        ShardMessage::Verdict(member, verdict) => with_core(shard, |core| core.on_verdict(member, verdict)),
        ShardMessage::LongSteps(slot) => driver().on_long_steps(slot),
        ShardMessage::Clocks(judgement) => with_core(shard, |core| core.on_clocks(judgement)),
        ShardMessage::PolicyMessages(sends) => driver().messenger().send_policy_messages(sends),
        // Skips admission: an overloaded server must still be able to revoke a user.
        ShardMessage::PolicyRequest(request) => {
            _ = driver().submit(Detail::Full, Requester::Policy, *request)
        }
        ShardMessage::PolicyChanged => on_policy_changed(shard),
        ShardMessage::Client(socket, port) => redis::welcome(&shard.clients, socket, port),
        ShardMessage::Link(handover) => peer::take_over(&shard.links, *handover),
        ShardMessage::PeerShards => peer::follow(&shard.links),
        ShardMessage::Announcement => review_masters(shard),
        ShardMessage::CutOff { is_new } => clients().on_cut_off(&mut driver(), is_new),
        ShardMessage::Stop => on_stop(shard),
        message => handle_for_clients(shard, message),
    }
    if changes_links {
        peer::follow(&shard.links);
    }
}

/// Handles the messages that concern the connections of clients.
fn handle_for_clients(shard: &ShardThread, message: ShardMessage) {
    let (driver, clients) = (|| shard.driver.borrow_mut(), || shard.clients.borrow_mut());
    match message {
        ShardMessage::Unfit(keyspaces) => clients().on_unfit(&mut driver(), keyspaces),
        ShardMessage::Published(batch) => clients().on_published(&mut driver(), batch),
        ShardMessage::Delivered(batch) => clients().on_delivered(&mut driver(), &batch),
        ShardMessage::SubscriptionsKnown(connection) => {
            clients().on_subscriptions_known(&mut driver(), connection)
        }
        ShardMessage::MessageGap(namespace) => clients().on_message_gap(&mut driver(), namespace),
        ShardMessage::ListenersClosed(ids) => clients().on_listeners_closed(&mut driver(), &ids),
        ShardMessage::CallEnded(connection) => {
            clients().with(&mut driver(), connection, |it| it.on_call_ended())
        }
        ShardMessage::DropCaches(namespace) => {
            clients().invalidate(&mut driver(), namespace, &Default::default())
        }
        ShardMessage::Invalidated(namespace, id, keys) => {
            clients().on_redirected(&mut driver(), namespace, id, keys)
        }
        ShardMessage::MovedClient(moved) => redis::adopt(&shard.clients, moved),
        ShardMessage::PubSubQuery(from, cell, bytes) => {
            clients().on_peer_query(&mut driver(), from, cell, bytes)
        }
        ShardMessage::Answer { connection, seq, reply } => {
            clients().with(&mut driver(), connection, |client| client.on_answer(seq, &reply))
        }
        ShardMessage::Worked { connection, seq, worked } => {
            clients().with(&mut driver(), connection, |client| client.on_worker_done(seq, worked))
        }
        ShardMessage::PopNotice { connection, seq, notice } => {
            clients().with(&mut driver(), connection, |client| client.on_pop_notice(seq, notice))
        }
        ShardMessage::PolicyEdited { connection, seq, result } => {
            clients().with(&mut driver(), connection, |client| client.on_policy_edited(seq, result))
        }
        ShardMessage::ListClients(query) => clients().on_list_query(&mut driver(), &query),
        ShardMessage::ClientLines { connection, seq, lines } => {
            clients().on_list_part(&mut driver(), connection, seq, lines)
        }
        _ => unreachable!("the caller has matched the variant"),
    }
}

/// Whether the shard may need other links after this message.
#[inline]
fn changes_links(message: &ShardMessage) -> bool {
    matches!(
        message,
        ShardMessage::Record(_)
            | ShardMessage::Joined(_)
            | ShardMessage::Entered(_)
            | ShardMessage::Reported(..)
            | ShardMessage::Ready(_)
    )
}

/// Requests that wait for the peer stop waiting, as after the loss of a link of this shard.
fn on_link_lost(shard: &ShardThread, peer: MemberNumber) {
    if shard.links.borrow_mut().is_up(peer) {
        let mut driver = shard.driver.borrow_mut();
        driver.on_link(peer, LinkState::Down);
        driver.on_link(peer, LinkState::Up);
    }
}

/// Runs `step` on `core`. A shard without a layout skips it: when `core` is created, it reads the current state.
fn with_core(shard: &ShardThread, step: impl FnOnce(&mut Shard)) {
    if let Some(core) = shard.driver.borrow_mut().core_mut() {
        step(core);
    }
}

fn review_masters(shard: &ShardThread) {
    shard.masters.borrow_mut().run(&mut shard.driver.borrow_mut(), true);
}

fn on_stop(shard: &ShardThread) {
    // The successor is named first, so that the clients that are disconnected find it.
    review_masters(shard);
    let mut driver = shard.driver.borrow_mut();
    driver.stop();
    shard.clients.borrow_mut().stop(&mut driver);
}

fn on_policy_changed(shard: &ShardThread) {
    review_masters(shard);
    follow_settings(shard);
    let (mut driver, mut clients) = (shard.driver.borrow_mut(), shard.clients.borrow_mut());
    clients.follow_policy(&mut driver);
    clients.resume_paused(&mut driver);
}

fn on_record(shard: &ShardThread, record: Arc<LayoutRecord>, joins: bool) {
    let mut step = shard.step();
    if !step.gossip.is_running() {
        step.gossip.follow_layout(&step.driver, &record);
    }
    step.driver.on_record(record, joins, &step.links.up());
    drop(step);
    // The cluster's levels may not fit the new number of replicas.
    follow_settings(shard);
}

fn follow_settings(shard: &ShardThread) {
    let mut driver = shard.driver.borrow_mut();
    let effective = run_time::refresh(&driver.shared);
    driver.follow_settings(&effective.values);
    shard.clients.borrow_mut().follow_defaults(driver.shared.run_time.requests());
}
