//! The logic of a Clockwise server, without I/O.
//!
//! Everything here is a state machine: each input arrives as a value together with the time, and every effect leaves
//! through an [`protocol::outbox::Outbox`]. This crate has no sockets, files, threads, clocks or random numbers. So the simulator
//! runs the same code as production, and the same seed always gives the same run.
//!
//! **How a request goes through core.** [`shard`] receives every input and routes it to the state machine that handles
//! it. A client's request goes to the `Coordinator`, which creates the write or reads the record at this server's own
//! replica, sends messages to the other owners of the slot, and replies when enough of them have answered. At those
//! owners `shard` routes the messages to `replica`, and the answers back to the coordinator.
//!
//! `Coordinator`, `Hints`, `Rebuilds`, `AntiEntropy` and `GarbageCollector` each own their state. Each gets a `replica::Context` with
//! every input: time, layout, storage and outbox. To ask another state machine for something, each queues a `task::Step`, which `shard`
//! delivers.
//!
//! Each subject uses only those in earlier rows.
//!
//! | subject | contents |
//! |---|---|
//! | [`limits`] | All limits and timeouts, and [`Knob`]: a limit that the simulator can make tiny |
//! | [`base`] | Identifiers, encodings and small tools that every subject uses |
//! | [`time`] | Hybrid logical time, and the detection of wrong clocks |
//! | [`records`] | Keys, their versions and digests, and the interface of the storage engine |
//! | [`bug`] | Bugs that tests inject to prove that they are caught |
//! | [`placement`] | Which servers own a slot, and how many servers the cluster needs |
//! | [`changes`] | Read-modify-writes as data, and the records that they store beside plain values |
//! | [`protocol`] | The inputs and outputs of a shard: requests, messages between servers, and effects |
//! | [`membership`] | Which servers belong to the cluster, and which of them are up |
//! | [`local`] | The data that this server holds: its replicas, and hints for other servers |
//! | `operations` | The requests in flight, and the roles of the servers in them |
//! | `consensus` | Paxos: the proposer and the acceptor |
//! | `listing` | Pages and counts of keys, and `explain` |
//! | [`requests`] | The entry of every request; plain reads and writes with quorums; snapshots |
//! | [`repair`] | Background work between owners: anti-entropy, rebuilds, moves of slots, and GC |
//! | [`shard`] | One shard of one server: routes inputs, messages and steps to the state machines |
#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(not(test), warn(clippy::disallowed_types, clippy::float_arithmetic))]

extern crate alloc;
#[cfg(any(test, feature = "bugs"))]
extern crate std;

pub mod base;
pub mod bug;
pub mod changes;
mod consensus;
pub mod limits;
mod listing;
pub mod local;
pub mod membership;
mod operations;
pub mod placement;
pub mod protocol;
pub mod records;
pub mod repair;
pub mod requests;
pub mod shard;
pub mod time;

pub use limits::knobs::{Knob, KnobSpec};
