//! Collects the messages of a shard's clients, and sends them with the next flush.
//!
//! All messages of a connection pass its shard's queue, and all batches of a shard take the same way to each receiver. That
//! keeps their order. `PUBLISH` is answered when every shard of this server has delivered the message.

use crate::{
    driver::Driver,
    limits::{PUBLISHED_BATCH_BYTES, PUBLISHED_BATCH_MESSAGES, PUBLISHED_BYTES, PUBLISHERS_WAIT_BYTES},
    state::queues::{BusRequest, ConnectionId, Publishers, Seq},
};
use clockwise_commands::Publication;
use clockwise_core::records::key::{Database, Namespace};

/// The messages that a shard has yet to send.
#[derive(Default)]
pub(crate) struct PublishQueue {
    batches: Vec<OpenBatch>,
    bytes: usize,
    /// Messages of the sharded keyspace are lost.
    has_gap: bool,
}

struct OpenBatch {
    namespace: Option<Namespace>,
    encoded: Vec<u8>,
    messages: usize,
    places: Vec<(usize, ConnectionId, Seq)>,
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
            self.batches.push(OpenBatch { namespace, encoded: Vec::new(), messages: 0, places: Vec::new() });
        }
        let batch = self.batches.last_mut().expect("one was just added");
        message.encode(&mut batch.encoded);
        batch.places.extend(place.map(|(connection, seq)| (batch.messages, connection, seq)));
        batch.messages += 1;
        self.bytes += message.encoded_bytes();
        driver.metrics.pubsub.published.one();
    }

    /// Queues the messages of a script. The script has run and cannot wait, so they become a gap if the queues are full.
    #[inline]
    pub(crate) fn push_all(&mut self, driver: &Driver, database: Database, messages: &[Publication]) {
        // In a namespace, only a script that has waited for room gets here.
        if !messages.is_empty()
            && database.namespace().is_none()
            && self.waiting_bytes(driver) >= PUBLISHED_BYTES
        {
            return self.push_gap(driver);
        }
        let is_key_report =
            |message: &Publication| database.namespace().is_some() && message.is_invalidation();
        messages
            .iter()
            .filter(|it| !is_key_report(it))
            .for_each(|message| self.push(driver, database, message, None));
    }

    /// Tells all subscribers of the sharded keyspace that messages may be lost.
    #[cold]
    pub(crate) fn push_gap(&mut self, driver: &Driver) {
        driver.metrics.pubsub.dropped.one();
        self.has_gap = true;
    }

    /// Whether publishers must wait until the shards have delivered what is queued.
    pub(crate) fn is_full(&self, driver: &Driver) -> bool {
        self.waiting_bytes(driver) >= PUBLISHERS_WAIT_BYTES
    }

    /// Passes the queued messages to the other servers, and to the shards of this one.
    #[inline]
    pub(crate) fn send(&mut self, driver: &mut Driver) {
        if !self.batches.is_empty() || self.has_gap {
            self.send_batches(driver);
        }
    }

    #[inline(never)]
    fn send_batches(&mut self, driver: &mut Driver) {
        self.bytes = 0;
        // First, so that no subscriber gets a later message than a lost one.
        if std::mem::take(&mut self.has_gap) {
            driver.ask_bus(None, BusRequest::Gap);
        }
        for OpenBatch { namespace, encoded, places, .. } in std::mem::take(&mut self.batches) {
            driver.publish(namespace, encoded, Publishers { shard: driver.id, places, counts: Vec::new() });
        }
    }
}
