//! The subscriptions of one connection, and the index that finds a shard's subscribers for a message.
//!
//! A pattern is indexed by its *prefix*: the bytes before its first special character. So a message meets only the patterns
//! whose prefix begins its channel, however many others there are.

use crate::{
    driver::Driver,
    state::cluster::sentinel::has_bus,
    state::queues::{BusRequest, ConnectionId},
};
use bytes::Bytes;
use clockwise_commands::{Publication, Topic};
use clockwise_core::{changes::events::INVALIDATIONS, records::key::Namespace};
use clockwise_pubsub::{PREFIX_BYTES, prefix_length};
use clockwise_wire::glob::Pattern;
use std::collections::{BTreeMap, btree_map::Entry};

/// The memory of a subscription in its connection, in the index and in the server's list of names, besides its name.
const SUBSCRIPTION_BYTES: usize = 400;
const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::ShardChannel];

/// A channel or a pattern.
#[derive(Clone, Debug)]
pub(super) struct Subscription {
    pub(super) topic: Topic,
    /// The whole name of a channel, or the prefix of a pattern.
    indexed: Bytes,
    pub(super) name: Bytes,
}

impl Subscription {
    pub(super) fn new(topic: Topic, name: Bytes) -> Subscription {
        let indexed = if topic == Topic::Pattern { name.slice(..prefix_length(&name)) } else { name.clone() };
        Subscription { topic, indexed, name }
    }
}

/// The subscriptions of one connection.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    /// For each [`Topic`], by indexed part and name. A pattern has what follows its prefix, compiled.
    by_topic: [BTreeMap<(Bytes, Bytes), Option<Pattern>>; 3],
    memory_bytes: usize,
}

fn memory_bytes(name: &Bytes, rest: Option<&Pattern>) -> usize {
    SUBSCRIPTION_BYTES + name.len() + rest.map_or(0, Pattern::held)
}

impl Subscriptions {
    pub(super) fn count(&self, topic: Topic) -> usize {
        self.by_topic[topic as usize].len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.memory_bytes == 0
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    pub(super) fn contains(&self, Subscription { topic, indexed, name }: &Subscription) -> bool {
        self.by_topic[*topic as usize].contains_key(&(indexed.clone(), name.clone()))
    }

    /// Adds a subscription that the connection does not have.
    pub(super) fn add(&mut self, Subscription { topic, indexed, name }: Subscription) {
        let rest = (topic == Topic::Pattern).then(|| Pattern::new(name.slice(indexed.len()..)));
        self.memory_bytes += memory_bytes(&name, rest.as_ref());
        self.by_topic[topic as usize].insert((indexed, name), rest);
    }

    /// Returns whether the connection had the subscription.
    pub(super) fn remove(&mut self, Subscription { topic, indexed, name }: &Subscription) -> bool {
        let Some(rest) = self.by_topic[*topic as usize].remove(&(indexed.clone(), name.clone())) else {
            return false;
        };
        self.memory_bytes -= memory_bytes(name, rest.as_ref());
        true
    }

    pub(super) fn names(&self, topic: Topic) -> impl Iterator<Item = &Bytes> {
        self.by_topic[topic as usize].keys().map(|(_, name)| name)
    }

    /// Whether `holds` is true for all subscriptions.
    pub(super) fn all(&self, holds: impl Fn(Topic, &Bytes) -> bool) -> bool {
        TOPICS.into_iter().all(|topic| self.names(topic).all(|name| holds(topic, name)))
    }

    /// Removes any subscription.
    pub(super) fn pop(&mut self) -> Option<Subscription> {
        let first = |topic| self.names(topic).next().map(|name| Subscription::new(topic, name.clone()));
        TOPICS.into_iter().find_map(first).filter(|subscription| self.remove(subscription))
    }

    /// The patterns with this prefix, each with its compiled rest.
    pub(super) fn patterns(&self, prefix: Bytes) -> impl Iterator<Item = (&Bytes, &Pattern)> {
        let from = self.by_topic[Topic::Pattern as usize].range((prefix.clone(), Bytes::new())..);
        from.map_while(
            move |((indexed, name), rest)| {
                if *indexed == prefix { Some((name, rest.as_ref()?)) } else { None }
            },
        )
    }
}

/// Why a connection may want a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Interest {
    Channel,
    /// It has patterns whose prefix is the beginning of the channel, of this length.
    Prefix(usize),
}

/// The namespace, the indexed part of a name, and the connection.
type IndexKey = (Option<Namespace>, Bytes, u64);

/// The subscriptions of all connections of a shard. It may still list some that have ended.
pub(super) struct SubscriptionIndex {
    /// For each [`Topic`], the number of subscriptions.
    by_topic: [BTreeMap<IndexKey, usize>; 3],
    /// The number of patterns by the length of their prefix.
    prefix_lengths: [usize; PREFIX_BYTES + 1],
    count: u64,
    /// The connections that track keys.
    trackers: i32,
}

impl Default for SubscriptionIndex {
    fn default() -> SubscriptionIndex {
        SubscriptionIndex {
            by_topic: Default::default(),
            prefix_lengths: [0; PREFIX_BYTES + 1],
            count: 0,
            trackers: 0,
        }
    }
}

impl SubscriptionIndex {
    pub(super) fn add(
        &mut self,
        driver: &mut Driver,
        namespace: Option<Namespace>,
        connection: ConnectionId,
        subscription: Subscription,
    ) {
        let Subscription { topic, indexed, name } = subscription;
        if topic == Topic::Pattern {
            self.prefix_lengths[indexed.len()] += 1;
        }
        *self.by_topic[topic as usize].entry((namespace, indexed, connection.into())).or_default() += 1;
        driver.shared.pubsub.add_subscriber(namespace, topic, &name);
        self.set_count(driver, self.count + 1);
        if has_bus(namespace) {
            driver.ask_bus(namespace, BusRequest::Interest(topic, name, 1));
        }
    }

    pub(super) fn remove(
        &mut self,
        driver: &mut Driver,
        namespace: Option<Namespace>,
        connection: ConnectionId,
        subscription: Subscription,
    ) {
        let Subscription { topic, indexed, name } = subscription;
        if topic == Topic::Pattern {
            self.prefix_lengths[indexed.len()] -= 1;
        }
        let Entry::Occupied(mut entry) =
            self.by_topic[topic as usize].entry((namespace, indexed, connection.into()))
        else {
            unreachable!("every subscription is in the index")
        };
        *entry.get_mut() -= 1;
        if *entry.get() == 0 {
            entry.remove();
        }
        if has_bus(namespace) {
            driver.ask_bus(namespace, BusRequest::Interest(topic, name.clone(), -1));
        }
        driver.shared.pubsub.remove_subscriber(namespace, topic, name);
        self.set_count(driver, self.count - 1);
    }

    /// A tracking connection counts as a subscriber of the invalidations.
    pub(super) fn count_tracker(&mut self, driver: &mut Driver, namespace: Namespace, by: i32) {
        self.trackers += by;
        self.set_count(driver, self.count);
        driver.shared.admin.namespace_clients.count_trackers(namespace, by);
        driver.ask_bus(Some(namespace), BusRequest::Interest(Topic::ShardChannel, INVALIDATIONS.into(), by));
    }

    fn set_count(&mut self, driver: &Driver, count: u64) {
        if self.count == 0 || count == 0 {
            driver.shared.pubsub.set_listening(driver.id, count > 0 || self.trackers > 0);
        }
        self.count = count;
        driver.metrics.pubsub.subscriptions.set(count);
    }

    /// Appends the connections that may want a message: those with patterns, then those with its channel. Returns the number
    /// of look-ups.
    pub(super) fn find(
        &self,
        namespace: Option<Namespace>,
        message: &Publication,
        found: &mut Vec<(ConnectionId, Interest)>,
    ) -> usize {
        let mut look_ups = 0;
        let mut look_up = |topic: Topic, indexed: Bytes, interest| {
            let entries = self.by_topic[topic as usize]
                .range((namespace, indexed.clone(), 0)..=(namespace, indexed, u64::MAX));
            found.extend(entries.map(|((.., connection), _)| (ConnectionId::from(*connection), interest)));
            look_ups += 1;
        };
        let channel = &message.channel;
        if !message.is_sharded && !self.by_topic[Topic::Pattern as usize].is_empty() {
            for length in
                (0..=channel.len().min(PREFIX_BYTES)).filter(|length| self.prefix_lengths[*length] > 0)
            {
                look_up(Topic::Pattern, channel.slice(..length), Interest::Prefix(length));
            }
        }
        look_up(topic_of(message), channel.clone(), Interest::Channel);
        look_ups
    }
}

/// The kind of a message's channel.
pub(super) fn topic_of(message: &Publication) -> Topic {
    if message.is_sharded { Topic::ShardChannel } else { Topic::Channel }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clockwise_wire::glob;

    #[test]
    fn prefix_and_rest_match_what_the_whole_pattern_matches() {
        let long = "x".repeat(PREFIX_BYTES + 5);
        let patterns =
            ["", "*", "a", "ab", "a*", "a?", "a[b]", "a\\b", "a\\", "*b", &format!("{long}*"), &long];
        let mut all = Subscriptions::default();
        patterns.iter().for_each(|name| all.add(Subscription::new(Topic::Pattern, name.to_string().into())));
        for channel in ["", "a", "ab", "abc", "b", "a\\", &long, &format!("{long}b")] {
            let channel = Bytes::from(channel.to_owned());
            let mut found = Vec::new();
            for length in 0..=channel.len() {
                let matching = all
                    .patterns(channel.slice(..length))
                    .filter(|(_, rest)| rest.matches(&channel[length..]));
                found.extend(matching.map(|(name, _)| &name[..]));
            }
            let mut expected = patterns.map(str::as_bytes).to_vec();
            expected.retain(|pattern| glob::matches(pattern, &channel, false));
            found.sort_unstable();
            expected.sort_unstable();
            assert_eq!(found, expected, "{channel:?}");
        }
        assert_eq!(std::iter::from_fn(|| all.pop()).count(), patterns.len());
        assert!(all.is_empty());
    }
}
