//! Carries out the effects of a shard: once per wake-up, after all tasks that were ready have run.
//!
//! The flush is itself a task, which is woken when there is an effect. The runtime's queue is first in, first out, so
//! the flush runs after all tasks that the same wake-up made ready. It works in this order: messages are encoded once
//! and appended to each link, and replies to each connection; log bytes and jobs go to their threads; each socket
//! with new bytes gets one write; last, messages go to other shards.

use super::{EventLoop, ShardThread};
use crate::{
    driver::RequestPart,
    limits::FLUSH_ROUNDS,
    peer::Unsent,
    state::queues::ConnectionId,
    system::transport::{Output, WriteResult},
};
use clockwise_core::base::ids::MemberNumber;
use clockwise_kernel::BATCH_CALLS;
use smallvec::SmallVec;
use std::{future::poll_fn, rc::Rc, task::Poll};
use tokio::task::{spawn_local, yield_now};

/// The owner of an output.
#[derive(Clone, Copy, Debug)]
enum Writer {
    Client(ConnectionId),
    Link(MemberNumber, u16),
}

/// Runs the flush whenever it is due.
pub(super) async fn flush_loop(shard: Rc<ShardThread>) {
    loop {
        poll_fn(|cx| shard.driver.borrow_mut().flush.poll(cx)).await;
        // Connections whose sockets were just read may be behind this task in the queue.
        after_ready_tasks().await;
        let blocked = shard.step().flush();
        for writer in blocked {
            spawn_local(write_when_possible(Rc::clone(&shard), writer));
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

/// Writes the rest of an output as soon as its full socket accepts more.
async fn write_when_possible(shard: Rc<ShardThread>, writer: Writer) {
    let Some(transport) = shard.step().output(writer).map(|output| output.transport().clone()) else {
        return;
    };
    loop {
        if matches!(writer, Writer::Link(..)) {
            // A link also stops after a long write, although its socket has room.
            yield_now().await;
        }
        let writable = transport.writable().await;
        let mut step = shard.step();
        // The connection may have ended. A connection that has replaced it has its own task.
        let Some(output) = step.output(writer).filter(|output| output.transport().is(&transport)) else {
            return;
        };
        output.blocked = false;
        let result = if writable.is_ok() { step.write(writer) } else { WriteResult::Broken };
        let EventLoop { driver, links, .. } = &mut step;
        driver.note_congested(links.congested());
        match result {
            WriteResult::Blocked => {}
            WriteResult::Done => return,
            WriteResult::Broken => return step.disconnect(writer),
        }
    }
}

impl EventLoop<'_> {
    /// Carries out all waiting effects. Returns the outputs whose sockets are full.
    fn flush(&mut self) -> Vec<Writer> {
        self.driver.begin();
        if self.driver.has_gossip() {
            self.gossip.run(&mut self.driver, false);
        }
        if std::mem::take(&mut self.driver.woken_by_peer) {
            self.tick_if_near();
        }
        self.clients.send_published(&mut self.driver);
        self.driver.poll_buses();
        self.driver.flush.begin();
        self.driver.metrics.flushes.one();
        let mut wrote = false;
        for _ in 0..FLUSH_ROUNDS {
            // Requests that waited for the log may write again without producing any other effect.
            wrote = !self.driver.has_effects() && self.driver.write_log();
            if self.driver.has_effects() {
                self.carry_out();
            } else if !wrote {
                break;
            }
        }
        if wrote || self.driver.has_effects() {
            self.driver.flush.schedule();
        }
        self.driver.disk().serve();
        self.clients.record_times(&self.driver);
        let blocked = self.write_dirty();
        // A shard that is woken may preempt this one, so the sockets come first.
        self.driver.post_messages();
        self.admit_waiters(false);
        self.end_rest();
        self.io.policy.adapt(self.driver.reading.now.mono_ms);
        if let Some(moment) = self.io.policy.sleep_for()
            && self.driver.is_idle()
        {
            // A timer of the runtime would not keep sockets from waking the thread.
            std::thread::sleep(moment);
        }
        blocked
    }

    /// Empties the outbox once.
    fn carry_out(&mut self) {
        let (driver, clients, links) = (&mut *self.driver, &mut *self.clients, &mut *self.links);
        let (dirty, mut failed) = (&mut self.io.dirty_links, Vec::new());
        driver.drain_sends(|to, message| links.send(to, message, dirty, &mut failed));
        if driver.in_flight.has_large_values() {
            // An outcome may start the next large write of its command, which must see these frames.
            driver.note_congested(links.congested());
        }
        driver.drain_outcomes(|driver, RequestPart { connection, seq, part, .. }, outcome| {
            clients.with(driver, connection, |client| client.on_outcome(seq, part, outcome))
        });
        driver.drain_fast_outcomes(|driver, RequestPart { connection, seq, part, .. }, outcome| {
            clients.with(driver, connection, |client| client.on_fast_outcome(seq, part, outcome))
        });
        driver.drain_actions();
        driver.poll_buses();
        for (peer, message, why) in failed {
            driver.on_unsent(peer, &message, why == Unsent::Full);
        }
    }

    /// Lets waiting writes start. `all`: see `Driver::admit_waiters`.
    pub(super) fn admit_waiters(&mut self, all: bool) {
        self.driver.note_congested(self.links.congested());
        for (connection, admission) in self.driver.admit_waiters(all) {
            self.clients.with(&mut self.driver, connection, |client| client.on_admission(admission));
        }
    }

    /// Gives each socket with new bytes one write. Returns the outputs whose sockets are full.
    fn write_dirty(&mut self) -> Vec<Writer> {
        let (mut links, mut clients) =
            (std::mem::take(&mut self.io.dirty_links), std::mem::take(&mut self.io.dirty_clients));
        self.clients.swap_dirty(&mut clients);
        // A link is listed twice if its connection was replaced, and no bytes may be sent twice.
        links.sort_unstable();
        links.dedup();
        let dirty = links.iter().map(|&(peer, shard)| Writer::Link(peer, shard));
        let dirty = dirty.chain(clients.iter().copied().map(Writer::Client));
        self.write_batches(dirty.clone());
        let mut blocked = Vec::new();
        for writer in dirty {
            // The connection may have ended since it was listed.
            let Some(output) = self.output(writer) else { continue };
            output.dirty = false;
            match (output.blocked, writer) {
                // A task already waits for the socket, but the output may have grown too large meanwhile.
                (true, Writer::Client(id)) => {
                    self.clients.with(&mut self.driver, id, |client| client.after_write())
                }
                (true, Writer::Link(..)) => {}
                (false, _) => match self.write(writer) {
                    WriteResult::Done => {}
                    WriteResult::Blocked => blocked.push(writer),
                    WriteResult::Broken => self.disconnect(writer),
                },
            }
        }
        links.clear();
        clients.clear();
        (self.io.dirty_links, self.io.dirty_clients) = (links, clients);
        blocked
    }

    /// Writes many outputs in one system call, if that is possible. [`EventLoop::write`] must follow for each.
    fn write_batches(&mut self, mut writers: impl Iterator<Item = Writer>) {
        while self.io.ring.is_available() {
            let has_bytes = |writer: &Writer| self.output(*writer).is_some_and(Output::prepare_batch);
            let batch: SmallVec<Writer, BATCH_CALLS> =
                writers.by_ref().filter(has_bytes).take(BATCH_CALLS).collect();
            if batch.len() < 2 {
                return;
            }
            let sent = self.io.ring.send(batch.iter().map_while(|writer| match *writer {
                Writer::Client(connection) => self.clients.output(connection),
                Writer::Link(peer, shard) => self.links.framed_output(peer, shard),
            }));
            for (&writer, &bytes) in batch.iter().zip(&sent) {
                self.output(writer).expect("the batch has open connections only").note_sent(bytes);
            }
        }
    }

    fn output(&mut self, writer: Writer) -> Option<&mut Output> {
        match writer {
            Writer::Client(connection) => self.clients.output_mut(connection),
            Writer::Link(peer, shard) => self.links.output(peer, shard),
        }
    }

    /// Writes as much of an open connection's output as its socket accepts.
    fn write(&mut self, writer: Writer) -> WriteResult {
        match writer {
            Writer::Client(connection) => self.clients.write(&mut self.driver, connection),
            Writer::Link(peer, shard) => {
                let (result, bytes) = self.links.write(peer, shard);
                self.driver.metrics.peer_bytes_out.add(bytes as u64);
                result
            }
        }
    }

    /// Closes a broken connection; its task sees the end and cleans up.
    fn disconnect(&mut self, writer: Writer) {
        match writer {
            Writer::Client(id) => self.clients.with(&mut self.driver, id, |client| client.on_hang_up()),
            Writer::Link(peer, shard) => {
                self.links.output(peer, shard).into_iter().for_each(Output::shut_down)
            }
        }
    }
}
