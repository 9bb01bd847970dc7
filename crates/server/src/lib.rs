//! The server: sockets, clocks and threads.
//!
//! This is the only crate that serves connections. It makes no decision that belongs to `core`.
//!
//! A module imports only modules of earlier rows.
//!
//! | module | owns |
//! |---|---|
//! | `limits` | the limits of the data path |
//! | [`system`] | clocks, sockets, signals and logs |
//! | [`folder`] | the data folder: its lock, the identity and the layout, durable before they are used |
//! | `telemetry` | metrics, and the history of the server's own work |
//! | `access` | who may connect, and how memory, connections and files are divided |
//! | `state` | what all threads share: the cluster as this server knows it, clients' scripts and channels, and the queues between threads |
//! | `reports` | health checks, status, and reports about the whole cluster and its keys |
//! | `background` | the threads of the commit log, the engine's jobs, the folder's records, the policy and eviction |
//! | `driver` | `core` and the storage engine of one shard, and admission of requests |
//! | `peer`, `redis`, [`http`] | links between servers, and the two client protocols |
//! | `shard` | one thread that owns cells, client connections and links |
//! | [`server`] | start and stop of all threads, the handle on a running server, and automatic scaling |
#![forbid(unsafe_code)]
// The printing macros panic if the output is closed, and block while its reader is slow.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod access;
mod background;
mod driver;
pub mod folder;
pub mod http;
mod limits;
mod peer;
mod redis;
mod reports;
pub mod server;
mod shard;
mod state;
pub mod system;
mod telemetry;

pub use clockwise_heap::ThreadCache;
pub use clockwise_kernel::use_built_in_resolvers;
pub use clockwise_settings as settings;
pub use limits::{BACKUP_MS, DELAY_MS};
