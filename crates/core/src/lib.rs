//! The logic of a Clockwise server, without I/O.
//!
//! Everything here is a state machine: each input arrives as a value together with the time, and every effect leaves
//! through an [`outbox::Outbox`]. This crate has no sockets, files, threads, clocks or random numbers. So the simulator
//! runs the same code as production, and the same seed always gives the same run.
//!
//! **How a request goes through core.** [`shard`] receives every input and routes it to the state machine that handles
//! it. A client's request goes to the `Coordinator`, which creates the write or reads the record at this server's own
//! replica, sends messages to the other owners of the slot, and replies when enough of them have answered. At those
//! owners `shard` routes the messages to `replica`, and the answers back to the coordinator.
//!
//! `Coordinator`, `Hints`, `Rebuilds`, [`anti_entropy`] and `GarbageCollector` each own their state. Each gets a `replica::Context` with
//! every input: time, layout, storage and outbox. To ask another state machine for something, each queues a `task::Step`, which `shard`
//! delivers.
//!
//! | module | contents |
//! |---|---|
//! | [`shard`] | one shard of one server: routes inputs, messages and steps to the state machines |
//! | `coordinator` | client requests: which replicas to ask, how many answers are enough, what to reply |
//! | `replica` | the only way into storage: reads, joins and writes single records |
//! | [`hints`] | writes that a stand-in keeps for owners that are down |
//! | [`anti_entropy`] | anti-entropy: owners compare their copies of a slot and fetch what they lack |
//! | `fetch` | fetches from another owner what this one lacks of a slot, for an exchange or a GC round |
//! | [`rebuild`] | slots whose copy is damaged, lost or outdated: salvage, then a new copy from the other owners |
//! | `catch_up` | new owners fetch what they lack before the old owners give a slot up |
//! | `audit` | checks each transfer between owners before a copy counts or data is dropped |
//! | `drain` | the orderly stop of a server |
//! | [`gc`] | GC rounds, and the removal of deleted and expired records |
//! | [`events`] | keyspace notifications and invalidations, as messages |
//! | [`eviction`] | which keys go when disk space is short, and how they are deleted |
//! | [`snapshot`] | the slots of a cell at one moment, for backups |
//! | `task` | what state machines ask of each other, and what waits for the disk |
//! | `rate_limit` | a token bucket for received bytes |
//! | [`version`] | concurrent versions of a key: dots, records, joins, new writes, tokens |
//! | [`tree`] | the digest tree of a slot |
//! | [`layout`] | members, the ring, the owners of each slot, the routing map for clients |
//! | [`layout_log`] | the replicated log of layouts, decided by Paxos |
//! | [`gossip`] | heartbeats, and the verdict which members are down |
//! | [`upgrade`] | when a server raises the format of its folder, and which protocol level it announces |
//! | `liveness` | which peers answer pings |
//! | `connectivity` | which links between running servers are broken |
//! | `straggler` | whether work waits much longer here than at the peers |
//! | [`scale`] | automatic scaling: when the cluster grows or shrinks |
//! | [`timekeeper`] | which time a server uses, and whose clock is wrong |
//! | [`hlc`], `clock` | hybrid logical time, and the clock that gives it out |
//! | [`identity`], `incarnations` | what must be on disk before a server creates writes; incarnations of all servers |
//! | [`witness`] | detects data folders that are copies or outdated |
//! | [`message`], `list_end` | messages between servers; how one page of a transfer ends |
//! | [`flush`] | the record that deletes all older keys of a namespace |
//! | `expiry` | reads of namespaces that wait until an expiry is decided |
//! | `lister`, [`point`] | lists the keys of slots; the order in which keys are listed |
//! | [`awaited`] | how one request waits for several keys |
//! | [`rename`] | the records of a `RENAME` across slots |
//! | [`request`], [`outbox`] | requests and replies of clients; all effects of a shard |
//! | [`storage`] | what core needs from a storage engine |
//! | [`ids`], [`slot`] | names: nodes, members, actors, dots, epochs, log positions; slots |
//! | [`key`], [`counts`] | stored keys: databases, and keys that clients cannot name; how many keys each database has |
//! | [`copies`] | short-lived copies of records, without an allocation for each |
//! | [`prefetch`] | loads memory into the processor's cache ahead of its use |
//! | [`random`] | pseudorandom numbers from a seed |
//! | [`small_map`] | an ordered map for few keys, which compiles quickly |
//! | [`small_sort`] | a sort for short lists, which compiles quickly |
//! | `sip` | the keyed hash of keys and records |
//! | [`delta`] | a value as its differences from an earlier one |
//! | [`varint`] | integers and byte strings in all formats |
//! | [`config`], [`limits`], [`sizes`] | settings of a shard; all limits and timeouts; the lower limits during an upgrade |
//! | `knobs` | [`Knob`]: a limit that the simulator can make tiny |
//! | [`bug`] | bugs that tests inject to prove that they are caught |
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(any(test, feature = "bugs"))]
extern crate std;

pub mod anti_entropy;
mod audit;
pub mod awaited;
pub mod bug;
mod catch_up;
pub mod change;
mod clock;
pub mod config;
mod connectivity;
mod coordinator;
pub mod copies;
pub mod counts;
pub mod delta;
mod drain;
pub mod events;
pub mod eviction;
mod expiry;
mod fetch;
pub mod flush;
pub mod gc;
pub mod gossip;
pub mod hints;
pub mod hlc;
pub mod identity;
pub mod ids;
mod incarnations;
pub mod key;
mod knobs;
pub mod layout;
pub mod layout_log;
pub mod limits;
mod list_end;
mod lister;
mod liveness;
pub mod message;
pub mod outbox;
pub mod pages;
pub mod point;
pub mod prefetch;
pub mod random;
mod rate_limit;
pub mod rebuild;
pub mod rename;
mod replica;
pub mod request;
pub mod scale;
pub mod shard;
mod sip;
pub mod sizes;
pub mod slot;
pub mod small_map;
pub mod small_sort;
pub mod snapshot;
pub mod storage;
mod straggler;
mod task;
pub mod timekeeper;
pub mod tree;
pub mod upgrade;
pub mod varint;
pub mod version;
pub mod witness;

pub use knobs::{Knob, KnobSpec};
