//! The Redis listeners: client connections on the cluster port and the plain port.
//!
//! A connection belongs to the [`Clients`] of one shard. Its task ([`serve`]) reads bytes, and [`pipeline`] parses them and
//! passes each command to a [`Handler`](handler::Handler), which borrows the connection and the shard's driver. Outcomes
//! come back as values, and replies are sent in the order of the commands ([`replies`]). Nothing here waits for storage or
//! peers, and only the shard's flush writes to sockets.

mod accept;
mod access;
mod audited;
mod authentication;
pub(crate) mod blocking;
mod client_control;
mod clients;
mod cluster;
mod config;
mod connection;
mod database;
mod dump;
mod execute;
mod fast_path;
mod handler;
mod handshake_places;
mod held;
mod info;
mod input;
mod key_reports;
mod large;
mod local_commands;
mod login;
mod memory;
mod multi_request;
mod outcomes;
mod pipeline;
mod prove;
mod pubsub;
mod reads;
mod render;
mod replies;
mod reply_mode;
mod routing;
mod running;
mod runs;
mod scan;
mod scripts;
mod serve;
mod session;
mod set_expire;
mod spare;
mod tls_accept;
mod transaction;
mod users;
mod wait;
mod watch;
mod whole_versions;

pub(crate) use accept::accept;
pub(crate) use clients::{Clients, ClientsRef};
pub(crate) use pubsub::{on_delivered, on_peer_query, on_published, pubsub_loop, send_published};
pub(crate) use serve::welcome;
pub(crate) use tls_accept::accept_with_tls;
pub(crate) use watch::watch_loop;
