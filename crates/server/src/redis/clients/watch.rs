//! The repeated reads that keep the watch of an absent key alive.
//!
//! `WATCH` reads a majority of the owners, and repairs them until a majority has the record that it found. The connection's
//! further reads of the key and the read of `EXEC` do so too. So no read returns an older record than an earlier read, and `EXEC`
//! finds every write that the client has seen. [`Watch`] decides from the reads whether the key was written.

use super::table::{Clients, ClientsRef};
use crate::{
    driver::Driver,
    limits::{WATCH_AGAIN_MS, WATCH_READS, WATCH_TRIES},
    redis::session::environment,
    state::queues::{ConnectionId, ExternalRequest, ShardMessage},
    system::clock::wall_ms,
};
use bytes::Bytes;
use clockwise_commands::{Observation, Watch};
use clockwise_core::protocol::request::{Op, Outcome, Request};
use std::time::Duration;
use tokio::{sync::oneshot, time::sleep};

fn is_due(watch: &Watch, now_ms: u64) -> bool {
    watch.due_ms().is_some_and(|due_ms| due_ms <= now_ms)
}

/// The task of a shard that reads absent watched keys again, each time before GC may remove their tombstones.
pub(crate) async fn watch_loop(shard: ClientsRef) {
    loop {
        let now_ms = wall_ms();
        sleep(Duration::from_millis(Watch::next_due_ms(now_ms).saturating_sub(now_ms) + 1)).await;
        // Further tries are for reads that have failed, and for a `WATCH` that was under way.
        for _ in 0..WATCH_TRIES {
            let due = shard.borrow_mut().due_watches(wall_ms());
            for some in due.chunks(WATCH_READS) {
                read_again(&shard, some).await;
            }
            sleep(Duration::from_millis(WATCH_AGAIN_MS)).await;
        }
    }
}

async fn read_again(shard: &ClientsRef, keys: &[(ConnectionId, Bytes)]) {
    let asked_ms = wall_ms();
    let reads: Vec<_> = keys
        .iter()
        .map(|(connection, key)| shard.borrow_mut().read_watched(&shard.driver.borrow(), *connection, key))
        .collect();
    for ((connection, key), read) in keys.iter().zip(reads) {
        let Ok(Outcome::Read(read)) = read.await else { continue };
        let mut state = shard.borrow_mut();
        let watch = state.connections.get_mut(*connection).and_then(|it| it.session.watched.get_mut(key));
        // A watch that was not due when the read started is newer than the read.
        if let Some(watch) = watch.filter(|watch| is_due(watch, asked_ms)) {
            watch.observe(Observation::of(&read.record, asked_ms, wall_ms()));
        }
    }
}

impl Clients {
    /// The watched keys that must be read again now, each with its connection.
    fn due_watches(&self, now_ms: u64) -> Vec<(ConnectionId, Bytes)> {
        let mut due = Vec::new();
        for (connection, client) in self.iter() {
            let keys = client.session.watched.iter().filter(|(_, watch)| is_due(watch, now_ms));
            due.extend(keys.map(|(key, _)| (connection, key.clone())));
        }
        due
    }

    fn read_watched(
        &self,
        driver: &Driver,
        connection: ConnectionId,
        key: &Bytes,
    ) -> oneshot::Receiver<Outcome> {
        let (reply, outcome) = oneshot::channel();
        if let Some(client) = self.connections.get(connection) {
            let (level, timeout_ms) =
                (environment(&client.session, driver).guard_level(), client.session.timeout_ms);
            let request = Request { key: key.clone(), op: Op::Get, level, timeout_ms };
            let ask = ExternalRequest { request, deadline_ms: None, reply, held: None };
            driver.shared.mailboxes[usize::from(driver.id)].post(ShardMessage::External(Box::new(ask)));
        }
        outcome
    }
}
