//! The data path as clients see it: three servers in this process, each with a different number of shards.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod across_slots;
mod administration;
mod batches;
mod blocking;
mod bursts;
mod changes;
mod combinations;
mod connections;
mod databases;
mod failures;
mod fast_path;
mod growing;
#[path = "../harness/mod.rs"]
mod harness;
mod held;
mod http;
mod http_users;
mod items;
mod keys;
mod large;
mod later_commands;
mod layouts;
mod leaving;
mod levels;
mod lua_libraries;
mod many_queues;
mod old_maps;
mod one_slot;
mod ordering;
mod protocol;
mod pubsub;
mod random;
mod scan_types;
mod shared_limits;
mod slow_syncs;
mod streams;
mod users;
mod watching;
