//! A server: its threads and what they share, from start to stop.
//!
//! | thread | owns |
//! |---|---|
//! | `shard-N` | cells, client connections, links (`shard`) |
//! | `log` | the commit log (`log`) |
//! | `read-N`, `compaction` | nothing; they run jobs (`log::jobs`) |
//! | `control` | the data folder's records ([`control`]) |
//! | `supervisor` | the order in which all of them end ([`handle`]) |

mod addresses;
mod backup;
mod cache_parts;
mod capacity;
mod change;
pub(crate) mod clock;
mod control;
mod copy_limit;
mod counter;
mod files;
mod handle;
pub(crate) mod health;
mod heap;
mod identity;
mod joining;
mod keys;
mod layout_log;
mod lifecycle;
mod listeners;
mod membership;
pub(crate) mod metrics;
mod own_load;
mod process;
mod proposal;
mod reply_to;
mod scaling;
mod shared;
pub(crate) mod sockets;
mod start;
mod status;
mod topology;
mod traffic;

pub use control::InstallError;
pub use files::check_files;
pub use handle::ServerHandle;
pub use lifecycle::Exit;
pub use listeners::Listeners;
pub use start::{Server, StartError};

pub(crate) use crate::folder::kept::BACKUP;
pub(crate) use change::change;
pub(crate) use control::{Control, InstallRequester};
pub(crate) use files::{Files, Refused};
pub(crate) use identity::Judged;
#[cfg(test)]
pub(crate) use identity::Standing;
pub(crate) use membership::MembershipView;
pub(crate) use own_load::OwnLoad;
pub(crate) use process::{cpu, machine_memory, memory, open_files, system};
pub(crate) use proposal::Proposal;
pub(crate) use reply_to::ReplyTo;
pub(crate) use scaling::{pause_scaling, scaling};
pub(crate) use shared::Shared;
#[cfg(test)]
pub(crate) use shared::StartState;
pub(crate) use status::{identify, snapshot, status};
pub(crate) use topology::{MapKeeper, Topology};
