//! Simulates a whole Clockwise cluster in one thread, in virtual time. It runs the production code of `core` and
//! `store` over a simulated network, disk and clock, injects faults chosen by a seed, and checks what the clients saw.
//!
//! The tests with real processes, in `crates/node/tests/processes/chaos`, use [`history`], [`checkers`], [`workload`]
//! and [`random`] too.
//!
//! The same seed gives the same run, byte for byte. The simulator uses no real time, thread, socket or file.
//!
//! | module | what it does |
//! |---|---|
//! | [`mod@run`], [`mod@catch`] | one run from its plan to its report; how long an injected bug stays hidden |
//! | `world` | the whole cluster: handles events, runs clients and consumers of feeds, injects faults, and heals at the end |
//! | [`profile`] | fault profiles, and the plan of a run |
//! | [`knobs`] | which limits are tiny in a run |
//! | `server`, `clock` | one server: processes, disk and clocks |
//! | `network`, `bottleneck`, `frame` | links, their bandwidth, and the frames on them |
//! | `lasting` | hung disks, packet loss, narrow links and long absences |
//! | `connection` | the server's side of a Redis connection |
//! | [`apps`] | clients that use locks, counters, tokens, `WATCH` and pipelines, with their checkers |
//! | [`batches`] | clients that use transactions on one slot and large collections, with their checkers |
//! | `eviction` | servers that evict the keys of a cache, and their checker |
//! | [`commands`] | clients that send Redis commands through the production runner, with their checkers |
//! | `probes` | further clients that check progress, snapshots and size limits |
//! | `event` | virtual time and the queue of events |
//! | `client`, [`workload`] | the state of a client, and what it does next |
//! | [`history`], [`checkers`] | what clients saw, and checks of what they were promised |
//! | `serial_order` | the search behind the checks of linearizability and strict serializability |
//! | `trace`, [`random`] | make runs reproducible |
//!
//! Modules that are hidden from the documentation are public only for the scenarios in `tests`.
#![forbid(unsafe_code)]

pub mod apps;
pub mod batches;
#[doc(hidden)]
pub mod bottleneck;
pub mod catch;
pub mod checkers;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod clock;
pub mod commands;
mod connection;
#[doc(hidden)]
pub mod event;
mod eviction;
#[doc(hidden)]
pub mod frame;
pub mod history;
pub mod knobs;
#[doc(hidden)]
pub mod lasting;
#[doc(hidden)]
pub mod network;
#[doc(hidden)]
pub mod probes;
pub mod profile;
pub mod random;
pub mod run;
mod serial_order;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod trace;
#[doc(hidden)]
pub mod workload;
#[doc(hidden)]
pub mod world;

pub use profile::Profile;
pub use run::{RunOptions, RunReport, run};
