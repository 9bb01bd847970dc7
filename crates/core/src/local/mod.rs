//! The data that this server holds: its replicas, and hints for other servers.
//!
//! | module | contents |
//! |---|---|
//! | [`config`] | the settings of a shard |
//! | `replica` | the only way into storage: reads, joins and writes single records |
//! | [`hints`] | writes that a stand-in keeps for owners that are down |
//! | `audit` | checks each transfer between owners before a copy counts or data is dropped |
//! | [`eviction`] | which keys go when disk space is short, and how they are deleted |

pub(crate) mod audit;
pub mod config;
pub mod eviction;
pub mod hints;
pub(crate) mod replica;
