//! The server: sockets, clocks, threads, and settings.
//!
//! This is the only crate that uses tokio, the network and the machine's clock. It takes no decision that belongs to
//! `core`.
//!
//! | module | owns |
//! |---|---|
//! | [`server`] | a server's threads and what they share, from start to stop |
//! | `shard` | one thread that owns cells, client connections and links |
//! | `log` | the thread of the commit log, and the threads that run the engine's jobs |
//! | `redis` | the Redis listener: client connections |
//! | `peer` | links between servers |
//! | [`http`] | the HTTP listener: keys, health and metrics |
//! | `shown` | what clients see of a version, in both protocols |
//! | [`folder`] | the data folder: its lock, the identity and the layout, durable before they are used |
//! | [`settings`] | flags, environment, file and defaults, made into one checked value |
//! | `autoscale` | adds and removes servers as the load demands |
//! | [`signals`] | how the process reacts to signals |
//! | [`logging`] | structured logs |
//! | `stderr` | writes to standard error without holding up other threads |
//! | `policy` | whether busy threads preempt others |
//! | `arenas` | how many heaps the allocator keeps |
//! | `limits` | every limit of the data path |
#![forbid(unsafe_code)]

pub mod arenas;
pub mod autoscale;
mod control;
mod disk;
mod driver;
pub mod folder;
pub mod http;
mod limits;
pub mod logging;
mod peer;
mod policy;
mod process;
mod redis;
pub mod server;
pub mod settings;
mod shard;
mod shared;
mod shown;
pub mod signals;
mod sockets;
mod status;
pub mod stderr;
mod transport;

pub use limits::{BACKUP_MS, DELAY_MS};
