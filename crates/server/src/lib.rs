//! The server: sockets, clocks and threads.
//!
//! This is the only crate that serves connections. It makes no decision that belongs to `core`.
//!
//! A module imports only modules of earlier rows.
//!
//! | module | owns |
//! |---|---|
//! | `limits`, `sync` | the limits of the data path; locks |
//! | [`stderr`], [`signals`], [`arenas`], `process`, `sched_policy`, `sockets` | the process and its threads, as the system sees them |
//! | `version_view`, `collection_view` | what clients see of a version and of a collection, in both protocols |
//! | [`logging`] | structured logs |
//! | [`folder`] | the data folder: its lock, the identity and the layout, durable before they are used |
//! | `transport` | buffers and sockets |
//! | `clock` | the monotonic clock and the server's time |
//! | `telemetry`, `access`, `budgets` | metrics and history; secrets, logins and audit; shares of memory, connections and files |
//! | `threads` | the queues between threads, and their messages |
//! | `cluster_state` | addresses, members, layouts, the routing map and the policy |
//! | `client_state` | scripts, channels and blocked clients |
//! | `shared` | one of each of these for all threads, and the run-time settings that reach several |
//! | [`dns_cache`] | keeps clients away while DNS may have an old address of this server |
//! | `runs` | commands of several requests outside a Redis connection |
//! | `purge` | deletes the keys of removed namespaces |
//! | `status` | health checks and status reports, read from `shared` |
//! | `report` | reports about the whole cluster, for which this server asks the other members |
//! | `key_reports` | the threads that find hot keys, large keys and keys with siblings in the whole cluster |
//! | `eviction` | the thread that deletes keys and has tables merged when disk space is short |
//! | `disk` | the threads of the commit log and of the engine's jobs |
//! | `control` | the thread that writes the folder's records: layouts, incarnations, clock reservations |
//! | `policy_thread` | the thread that decides and spreads the users and settings of the cluster |
//! | `driver` | `core` and the storage engine of one shard, and admission of requests |
//! | `sentinel` | which server the clients of a keyspace should use, and whether this one is cut off |
//! | `peer`, `redis`, [`http`] | links between servers, and the two client protocols |
//! | `shard` | one thread that owns cells, client connections and links |
//! | [`server`] | start and stop of all threads, and the handle on a running server |
//! | [`autoscale`] | adds and removes servers as the load demands |
//! | [`service_manager`] | reports start, health and stop to systemd |
#![forbid(unsafe_code)]
// The printing macros panic if the output is closed, and block while its reader is slow.
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod access;
pub mod arenas;
pub mod autoscale;
mod budgets;
mod client_state;
mod clock;
mod cluster_state;
mod collection_view;
mod control;
mod disk;
pub mod dns_cache;
mod driver;
mod eviction;
pub mod folder;
pub mod http;
mod key_reports;
mod limits;
pub mod logging;
mod peer;
mod policy_thread;
mod process;
mod purge;
mod redis;
mod report;
mod runs;
mod sched_policy;
mod sentinel;
pub mod server;
pub mod service_manager;
mod shard;
mod shared;
pub mod signals;
mod sockets;
mod status;
pub mod stderr;
mod sync;
mod telemetry;
mod threads;
mod transport;
mod version_view;

pub use clockwise_kernel::use_built_in_resolvers;
pub use clockwise_settings as settings;
pub use limits::{BACKUP_MS, DELAY_MS};
