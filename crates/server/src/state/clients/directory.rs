//! Which shard has each connection. A connection may move to another shard, and neither a query nor an invalidation may miss it on the way.

use crate::{
    state::queues::{ClientListQuery, ConnectionId, Mailboxes, ShardMessage},
    system::sync::Mutex,
};
use clockwise_core::records::key::Namespace;
use std::{collections::BTreeMap, sync::MutexGuard};

/// Where a connection is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnectionPlace {
    pub(crate) namespace: Option<Namespace>,
    pub(crate) shard: u16,
    /// `None` while the connection is in the shard's mailbox.
    pub(crate) connection: Option<ConnectionId>,
}

#[derive(Debug, Default)]
struct Entries {
    /// By the ids of `CLIENT ID`.
    places: BTreeMap<u64, ConnectionPlace>,
    /// How many queries were posted to all shards.
    queries: u64,
}

/// The connections of a server.
#[derive(Debug, Default)]
pub(crate) struct ConnectionDirectory(Mutex<Entries>);

impl ConnectionDirectory {
    pub(crate) fn insert(&self, id: u64, place: ConnectionPlace) {
        self.0.lock().places.insert(id, place);
    }

    pub(crate) fn remove(&self, id: u64) {
        self.0.lock().places.remove(&id);
    }

    pub(crate) fn set_namespace(&self, id: u64, namespace: Option<Namespace>) {
        self.0.lock().places.entry(id).and_modify(|place| place.namespace = namespace);
    }

    /// A namespace sees only its own connections.
    pub(crate) fn find(&self, namespace: Namespace, id: u64) -> Option<ConnectionPlace> {
        self.0.lock().places.get(&id).filter(|place| place.namespace == Some(namespace)).copied()
    }

    /// Posts a query to all shards. Exactly one of them has each connection when it runs the query.
    pub(crate) fn ask_all(&self, mailboxes: &Mailboxes, query: &ClientListQuery) {
        let mut entries = self.0.lock();
        entries.queries += 1;
        mailboxes.broadcast(|| ShardMessage::ListClients(query.clone().into()));
    }

    /// Lets a shard that has run so many queries send a connection away. `None`: the shard must first run a further query, because the
    /// other shard may have done so already.
    pub(crate) fn begin_move(&self, queries: u64) -> Option<Departure<'_>> {
        Some(self.0.lock()).filter(|entries| entries.queries == queries).map(Departure)
    }
}

/// Holds back new queries until a connection is in the mailbox of its next shard.
pub(crate) struct Departure<'a>(MutexGuard<'a, Entries>);

impl Departure<'_> {
    pub(crate) fn post(mut self, id: u64, shard: u16, mailboxes: &Mailboxes, message: ShardMessage) {
        self.0.places.entry(id).and_modify(|place| (place.shard, place.connection) = (shard, None));
        mailboxes[usize::from(shard)].post(message);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::queues::{ListReceiver, Purpose};
    use clockwise_commands::ClientFilter;

    #[test]
    fn a_connection_stays_until_its_shard_has_run_every_query() {
        let (directory, mailboxes) = (ConnectionDirectory::default(), Mailboxes::new(2));
        assert!(directory.begin_move(0).is_some());
        let to = ListReceiver::Task(tokio::sync::mpsc::channel(1).0);
        directory.ask_all(
            &mailboxes,
            &ClientListQuery { to, purpose: Purpose::List(ClientFilter::All), namespace: None },
        );
        assert!(directory.begin_move(0).is_none());
        directory.begin_move(1).unwrap().post(7, 1, &mailboxes, ShardMessage::Flush);
        let mut messages = Vec::new();
        mailboxes[1].take_now(&mut messages);
        assert!(matches!(messages[..], [ShardMessage::ListClients(_), ShardMessage::Flush]));
    }
}
