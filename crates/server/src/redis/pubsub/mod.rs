//! Publish and subscribe, in one shard. It sees a connection only as a [`PubSubClient`].
//!
//! | module | task |
//! |---|---|
//! | `subscriptions` | what one connection has subscribed to, and the shard's index of all subscriptions |
//! | `query` | `PUBSUB`, with the questions between servers |
//! | `publish` | collects the messages of this shard's clients, and sends them |
//! | `inbox` | the messages of all shards and servers that wait for this shard's subscribers |
//! | `subscriber`, `shard` | the state of a connection, and of the shard |
//! | `client` | which commands a subscriber may send, and when it gets its messages |
//! | `commands` | `SUBSCRIBE` and `UNSUBSCRIBE`, and the steps of all long commands |
//! | `delivery` | writes a message to a subscriber |
//! | `tracked`, `tracker`, `tracking` | client tracking: the keys of the shard, the state of a connection, and its steps |
//!
//! One message may have many thousand receivers, and one command as many names. So one task does all this work, in
//! [time slices](TimeSlice), and the shard serves its sockets between two of them.

mod client;
mod commands;
mod delivery;
mod inbox;
mod publish;
mod query;
mod shard;
mod subscriber;
mod subscriptions;
mod time_slice;
mod tracked;
mod tracker;
mod tracking;

pub(super) use client::PubSubClient;
pub(super) use shard::ShardPubSub;
pub(super) use subscriber::Subscriber;
pub(super) use time_slice::TimeSlice;
