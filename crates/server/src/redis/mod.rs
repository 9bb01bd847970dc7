//! The Redis listeners: client connections on the cluster port and the plain port.
//!
//! A connection belongs to the [`Clients`] of one shard. Outcomes come back as values, and replies are sent in the order of the
//! commands. Nothing here waits for storage or peers, and only the shard's flush writes to sockets.
//!
//! A folder uses only those of earlier rows.
//!
//! | folder | job |
//! |---|---|
//! | `sentinel` | which server the clients of a keyspace should use, and whether this one is cut off |
//! | `session` | the user, the database, the levels and the queued transaction of a client |
//! | `render` | the bytes of replies, made from outcomes and from the state of the server |
//! | `routing` | which routing map a cluster client has |
//! | `pubsub` | subscriptions and messages |
//! | `connection` | the state of a connection: the replies that it owes, its budgets, its rights |
//! | `local` | commands that start no request; each returns a `LocalReply` |
//! | `requests` | starts requests and takes their outcomes, with a `Handler` |
//! | `dispatch` | parses commands, and decides when and on which path each starts |
//! | `clients` | all connections of a shard: ticks, limits, `CLIENT KILL` |
//! | `serve` | listeners, reads, and the task of each connection |

mod clients;
mod connection;
mod dispatch;
mod local;
mod pubsub;
mod render;
mod requests;
mod routing;
pub(crate) mod sentinel;
mod serve;
mod session;

pub(crate) use clients::{Clients, ClientsRef, pubsub_loop, watch_loop};
pub(crate) use serve::{accept, accept_with_tls, adopt, welcome};
