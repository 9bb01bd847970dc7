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
//! | [`profile`] | fault profiles, and the plan of a run |
//! | [`mod@run`] | one run from its plan to its report |
//! | [`mod@catch`] | measures how long an injected bug stays hidden |
//! | `world`, `setup`, `event` | virtual time and the queue of events |
//! | `effects` | carries out the effects that the state machines return |
//! | `server`, `storage`, `files`, `clock` | one server: processes, disk and clocks |
//! | `membership` | gossip and its verdicts |
//! | `joining` | servers that join the cluster and leave it |
//! | `chain`, `layouts`, `wanted` | records of layouts, the ballot for the next one, and what operators want |
//! | `network`, `links`, `frame` | links and the frames on them |
//! | `faults`, `orderly` | inject faults and orderly stops |
//! | `client`, `workload`, `play`, `repeat`, `api`, `requests` | what clients do, and the API of a server |
//! | [`apps`], `attend` | clients that use locks, counters, tokens, `WATCH` and pipelines, with their checkers |
//! | `finale` | heals the cluster and reads every key |
//! | `history`, [`checkers`] | what clients saw, and checks of what they were promised |
//! | `trace`, `random` | make runs reproducible |
//!
//! Modules that are hidden from the documentation are public only for the scenarios in `tests`.
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod api;
pub mod apps;
mod attend;
pub mod catch;
pub mod checkers;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod effects;
#[doc(hidden)]
pub mod event;
#[doc(hidden)]
pub mod faults;
#[doc(hidden)]
pub mod files;
#[doc(hidden)]
pub mod finale;
#[doc(hidden)]
pub mod frame;
pub mod history;
pub mod joining;
#[doc(hidden)]
pub mod layout_log;
#[doc(hidden)]
pub mod layouts;
#[doc(hidden)]
pub mod links;
#[doc(hidden)]
pub mod membership;
#[doc(hidden)]
pub mod network;
mod orderly;
#[doc(hidden)]
pub mod play;
pub mod profile;
pub mod random;
#[doc(hidden)]
pub mod repeat;
mod requests;
pub mod run;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod setup;
#[doc(hidden)]
pub mod storage;
#[doc(hidden)]
pub mod trace;
#[doc(hidden)]
pub mod wanted;
pub mod workload;
#[doc(hidden)]
pub mod world;

pub use profile::Profile;
pub use run::{Options, Report, run};
