//! Leads clients to a server that works. Shard 0 runs this, and publishes the results in `state::cluster::sentinel`.
//! `docs/internals/sentinel.md` has the rule, R85.
//!
//! | module | task |
//! |---|---|
//! | `reach` | of which keyspaces this server reaches a majority, and since when |
//! | `announcement` | what Sentinels tell each other |
//! | `choice` | which server is the master of a keyspace |
//! | `vacancy` | what clients are told without a master |
//! | `exchange` | when announcements are sent, and which ones are kept |
//! | `directory` | the answers and the events of the Sentinel port |
//! | `dismissal` | when an unfit server sends its clients away |
//! | `monitor` | runs all of them |

mod announcement;
mod choice;
mod directory;
mod dismissal;
mod exchange;
mod monitor;
mod reach;
mod vacancy;

pub(crate) use monitor::MasterMonitor;
