//! Collects the messages of a shard's clients, and sends them with the next flush.
//!
//! All messages of a connection pass its shard's queue, and all batches of a shard take the same way to each receiver. That
//! keeps their order. `PUBLISH` is answered when every shard of this server has delivered the message.

use crate::{
    client_state::pubsub::{BatchNumber, with_namespace},
    driver::Driver,
    limits::{PUBLISHED_BATCH_BYTES, PUBLISHED_BATCH_MESSAGES, PUBLISHED_BYTES, PUBLISHERS_WAIT_BYTES},
    threads::{BusRequest, ConnectionId, Publishers, Seq},
};
use bytes::Bytes;
use clockwise_commands::Publication;
use clockwise_core::key::{Database, Namespace};

/// The messages that a shard has yet to send.
pub(crate) struct PublishQueue {
    batches: Vec<OpenBatch>,
    bytes: usize,
    latest: BatchNumber,
}

struct OpenBatch {
    namespace: Option<Namespace>,
    /// It goes through the bus of its namespace, and has no head.
    is_ordered: bool,
    encoded: Vec<u8>,
    messages: usize,
    places: Vec<(usize, ConnectionId, Seq)>,
}

impl Default for PublishQueue {
    fn default() -> PublishQueue {
        // Any number will do that differs from that of the previous process.
        let stream = getrandom::u64().unwrap_or_else(|_| crate::clock::wall_ms());
        PublishQueue { batches: Vec::new(), bytes: 0, latest: BatchNumber { stream, number: 0 } }
    }
}

impl PublishQueue {
    fn waiting_bytes(&self, driver: &Driver) -> usize {
        self.bytes + driver.shared.pubsub.own_bytes()
    }

    pub(crate) fn push(
        &mut self,
        driver: &Driver,
        database: Database,
        message: &Publication,
        place: Option<(ConnectionId, Seq)>,
    ) {
        let namespace = database.namespace();
        let has_room = |batch: &OpenBatch| {
            batch.namespace == namespace
                && batch.messages < PUBLISHED_BATCH_MESSAGES
                && batch.encoded.len() + message.encoded_bytes() <= PUBLISHED_BATCH_BYTES
        };
        if !self.batches.last().is_some_and(has_room) {
            self.latest.number += 1;
            let is_ordered = namespace.is_some() && driver.has_buses();
            let encoded =
                if is_ordered { Vec::new() } else { with_namespace(namespace, &self.latest.encode()) };
            self.batches.push(OpenBatch { namespace, is_ordered, encoded, messages: 0, places: Vec::new() });
        }
        let batch = self.batches.last_mut().expect("one was just added");
        message.encode(&mut batch.encoded);
        batch.places.extend(place.map(|(connection, seq)| (batch.messages, connection, seq)));
        batch.messages += 1;
        self.bytes += message.encoded_bytes();
        driver.metrics.pubsub.published.one();
    }

    /// Queues the messages of a script. The script has run and cannot wait, so they are dropped if the queues are full.
    #[inline]
    pub(crate) fn push_all(&mut self, driver: &Driver, database: Database, messages: &[Publication]) {
        // With a bus, only a script that has waited for room gets here.
        let may_drop = || database.namespace().is_none() || !driver.has_buses();
        if !messages.is_empty() && self.waiting_bytes(driver) >= PUBLISHED_BYTES && may_drop() {
            return driver.metrics.pubsub.dropped.one();
        }
        messages.iter().for_each(|message| self.push(driver, database, message, None));
    }

    /// Whether publishers must wait until the shards have delivered what is queued.
    pub(crate) fn is_full(&self, driver: &Driver) -> bool {
        self.waiting_bytes(driver) >= PUBLISHERS_WAIT_BYTES
    }

    /// Passes the queued messages to the other servers, and to the shards of this one.
    #[inline]
    pub(crate) fn send(&mut self, driver: &mut Driver) {
        if !self.batches.is_empty() {
            self.send_batches(driver);
        }
    }

    #[inline(never)]
    fn send_batches(&mut self, driver: &mut Driver) {
        self.bytes = 0;
        for OpenBatch { namespace, is_ordered, encoded, places, .. } in std::mem::take(&mut self.batches) {
            let (encoded, publishers) =
                (Bytes::from(encoded), Publishers { shard: driver.id, places, counts: Vec::new() });
            if is_ordered && let Some(namespace) = namespace {
                driver.shared.pubsub.hold(encoded.len());
                driver.ask_bus(namespace, BusRequest::Publish(encoded, publishers));
            } else {
                // Also to the peers that are silent for a moment: a link keeps a limited amount for them.
                driver.send_pubsub(&driver.linked_peers(), driver.own_cell(), encoded.clone());
                driver.shared.fan_out().post_own(encoded, publishers);
            }
        }
    }
}
