//! What the shards share for publish and subscribe: the names that have subscribers, and the messages on their way to
//! the shards. `docs/internals/pubsub.md` has the rule, R47.
//!
//! Buses pass their batches, decoded, to every shard that has subscribers. Batches that wait for shards have a limit for each
//! source.

use crate::{
    access::budgets::ClientMemory,
    limits::{COPIED_MESSAGE_BYTES, PUBLISHED_BYTES},
    state::queues::{BatchSource, BusWaiter, Mailboxes, MessageBatch, Publishers, ShardMessage},
    system::sync::Mutex,
};
use bytes::Bytes;
use clockwise_commands::{Publication, Topic};
use clockwise_core::{base::small_map::SmallMap, records::key::Namespace};
use clockwise_pubsub::Bus;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    ops::Bound::{Excluded, Unbounded},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU16, AtomicUsize, Ordering::SeqCst},
    },
};

const _: () = assert!(crate::limits::SHARDS <= u16::BITS as usize);

/// The memory of a batch that waits for a sequencer, besides its messages.
const HELD_BATCH_BYTES: usize = 256;

/// The first byte of a message between servers: a question of `PUBSUB`, ...
pub(crate) const QUESTION: u8 = 1;
/// ... or its answer.
pub(crate) const ANSWER: u8 = 2;
/// The id and the slot of a namespace follow, and then a frame, a question or a script of that namespace.
const NAMESPACE: u8 = 3;
/// A script follows: whether `SCRIPT LOAD` has sent it, and its source.
pub(crate) const SCRIPT: u8 = 4;
/// What a Sentinel tells the others.
pub(crate) const ANNOUNCEMENT: u8 = 5;
/// A frame for the bus of a keyspace.
pub(crate) const BUS: u8 = 6;
/// A number follows, and a call about the scripts or clients of a namespace, ...
pub(crate) const CALL: u8 = 7;
/// ... or the reply to that call.
pub(crate) const REPLY: u8 = 8;

/// A message between servers for the keyspace to which it belongs.
pub(crate) fn with_namespace(namespace: Option<Namespace>, message: &[u8]) -> Vec<u8> {
    let Some(namespace) = namespace else { return message.to_vec() };
    [&[NAMESPACE][..], &namespace.id().to_le_bytes(), &namespace.slot_number().to_le_bytes(), message]
        .concat()
}

/// The reverse of [`with_namespace`]. `None`: the namespace is malformed.
pub(crate) fn split_namespace(bytes: &[u8]) -> Option<(Option<Namespace>, &[u8])> {
    let Some(rest) = bytes.strip_prefix(&[NAMESPACE]) else { return Some((None, bytes)) };
    let (&[id @ .., low, high], message) = rest.split_first_chunk::<6>()?;
    Some((Some(Namespace::new(u32::from_le_bytes(id), u16::from_le_bytes([low, high]))?), message))
}

/// The shard of a bus runs it. Scripts at other shards read that of the sharded keyspace.
pub(crate) type SharedBus = Arc<Mutex<Bus<BusWaiter>>>;

/// For each [`Topic`], the number of subscribers by name.
type SubscribedNames = [BTreeMap<Bytes, usize>; 3];

/// The state of publish and subscribe that all shards share.
#[derive(Debug, Default)]
pub(crate) struct PubSub {
    names: Mutex<SmallMap<Option<Namespace>, SubscribedNames>>,
    /// A bit for each shard that has subscribers.
    listening: AtomicU16,
    /// The memory of the batches that wait for shards, in bytes, for each [`BatchSource`].
    waiting_bytes: [AtomicUsize; 3],
    /// The bus of the sharded keyspace, from its first use on.
    pub(crate) sharded_bus: Arc<OnceLock<SharedBus>>,
}

impl PubSub {
    pub(crate) fn add_subscriber(&self, namespace: Option<Namespace>, topic: Topic, name: &Bytes) {
        *self.names.lock().entry(namespace).or_default()[topic as usize].entry(name.clone()).or_default() +=
            1;
    }

    pub(crate) fn remove_subscriber(&self, namespace: Option<Namespace>, topic: Topic, name: Bytes) {
        let mut all = self.names.lock();
        let names = all.entry(namespace).or_default();
        let Entry::Occupied(mut entry) = names[topic as usize].entry(name) else {
            unreachable!("every subscription is counted")
        };
        *entry.get_mut() -= 1;
        if *entry.get() == 0 {
            entry.remove();
        }
        if names.iter().all(BTreeMap::is_empty) {
            all.remove(&namespace);
        }
    }

    pub(crate) fn subscribers(&self, namespace: Option<Namespace>, topic: Topic, name: &[u8]) -> usize {
        self.names
            .lock()
            .get(&namespace)
            .and_then(|names| names[topic as usize].get(name))
            .copied()
            .unwrap_or(0)
    }

    /// How many names of this kind have subscribers.
    pub(crate) fn count_names(&self, namespace: Option<Namespace>, topic: Topic) -> usize {
        self.names.lock().get(&namespace).map_or(0, |names| names[topic as usize].len())
    }

    /// The first name with subscribers after `name`, or the first of all.
    pub(crate) fn name_after(
        &self,
        namespace: Option<Namespace>,
        topic: Topic,
        name: Option<&Bytes>,
    ) -> Option<Bytes> {
        let names = self.names.lock();
        let mut later = names.get(&namespace)?[topic as usize]
            .range::<Bytes, _>((name.map_or(Unbounded, Excluded), Unbounded));
        later.next().map(|(name, _)| name.clone())
    }

    /// Notes whether a shard has subscribers, and so needs the messages.
    pub(crate) fn set_listening(&self, shard: u16, listens: bool) {
        match listens {
            true => self.listening.fetch_or(1 << shard, SeqCst),
            false => self.listening.fetch_and(!(1 << shard), SeqCst),
        };
    }

    /// The memory of this server's own batches that wait for shards, in bytes.
    pub(crate) fn own_bytes(&self) -> usize {
        self.waiting_bytes[BatchSource::OwnClient as usize].load(SeqCst)
    }

    /// Counts a batch among this server's own until a sequencer has it.
    pub(crate) fn hold(&self, payload_bytes: usize) {
        self.waiting_bytes[BatchSource::OwnClient as usize]
            .fetch_add(payload_bytes + HELD_BATCH_BYTES, SeqCst);
    }

    pub(crate) fn release(&self, payload_bytes: usize) {
        self.waiting_bytes[BatchSource::OwnClient as usize]
            .fetch_sub(payload_bytes + HELD_BATCH_BYTES, SeqCst);
    }

    /// Whether the shards are so far behind that buses must take no further batch.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.waiting_bytes[BatchSource::Bus as usize].load(SeqCst) >= PUBLISHED_BYTES / 2
    }
}

/// Passes batches to the shards with subscribers.
pub(crate) struct FanOut<'a> {
    pub(crate) pubsub: &'a PubSub,
    pub(crate) mailboxes: &'a Mailboxes,
    pub(crate) client_memory: &'a ClientMemory,
}

impl FanOut<'_> {
    /// Answers publishers once the shards have delivered all earlier batches.
    pub(crate) fn answer(&self, publishers: Publishers) {
        self.post(None, Vec::new(), 0, BatchSource::OwnClient, Some(publishers));
    }

    pub(crate) fn post_ordered(
        &self,
        namespace: Option<Namespace>,
        messages: Vec<Publication>,
        bytes: usize,
    ) {
        self.post(namespace, messages, bytes, BatchSource::Bus, None);
    }

    /// Passes messages of the server itself to its own subscribers.
    pub(crate) fn post_events(&self, namespace: Option<Namespace>, messages: Vec<Publication>) {
        let bytes = messages.iter().map(Publication::encoded_bytes).sum();
        self.post(namespace, messages, bytes, BatchSource::Sentinel, None);
    }

    fn post(
        &self,
        namespace: Option<Namespace>,
        mut messages: Vec<Publication>,
        bytes: usize,
        source: BatchSource,
        publishers: Option<Publishers>,
    ) {
        for long in messages.iter_mut().filter(|it| it.message.len() > COPIED_MESSAGE_BYTES) {
            long.message = self.client_memory.accounts.open(namespace).attach(long.message.clone());
        }
        let listening = self.pubsub.listening.load(SeqCst);
        let memory_bytes =
            bytes + size_of_val(&messages[..]) + size_of::<MessageBatch>() + size_of::<ShardMessage>();
        self.pubsub.waiting_bytes[source as usize].fetch_add(memory_bytes, SeqCst);
        // The caller counts as one more shard, so that a batch for no shard ends too.
        let shards_left = AtomicUsize::new(listening.count_ones() as usize + 1);
        let batch =
            Arc::new(MessageBatch { namespace, messages, publishers, shards_left, memory_bytes, source });
        for (_, mailbox) in self.mailboxes.iter().enumerate().filter(|(shard, _)| listening & 1 << shard != 0)
        {
            mailbox.post(ShardMessage::Published(Arc::clone(&batch)));
        }
        self.note_delivered(batch);
    }

    /// A shard has delivered a batch. After the last shard, the batch returns to its publishers.
    pub(crate) fn note_delivered(&self, batch: Arc<MessageBatch>) {
        if batch.shards_left.fetch_sub(1, SeqCst) > 1 {
            return;
        }
        self.pubsub.waiting_bytes[batch.source as usize].fetch_sub(batch.memory_bytes, SeqCst);
        if let Some(shard) = batch.publishers.as_ref().filter(|it| !it.places.is_empty()).map(|it| it.shard) {
            self.mailboxes[usize::from(shard)].post(ShardMessage::Delivered(batch));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_of_a_namespace_keep_their_bytes() {
        let (namespace, bytes) = (Namespace::new(0x0102_0304, 0x0506), b"\x03\x04\x03\x02\x01\x06\x05\x04x");
        assert_eq!(with_namespace(namespace, &[SCRIPT, b'x']), bytes);
        assert_eq!(split_namespace(bytes), Some((namespace, &bytes[7..])));
        assert!((1..7).all(|length| split_namespace(&bytes[..length]).is_none()));
        assert_eq!(split_namespace(b"\x03\0\0\0\0\0\0\0"), None);
    }
}
