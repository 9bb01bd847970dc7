//! Which servers belong to the cluster, and which of them are up.
//!
//! | module | contents |
//! |---|---|
//! | [`layout_log`] | the replicated log of layouts, decided by Paxos |
//! | [`gossip`] | heartbeats, and the verdict which members are down |
//! | `liveness` | which peers answer pings |
//! | `connectivity` | which links between running servers are broken |
//! | `fitness` | the verdict on each server, from fit to a hung disk |
//! | [`identity`] | what must be on disk before a server creates writes |
//! | `incarnations` | the incarnations of all servers |
//! | [`witness`] | detects data folders that are copies or outdated |

pub(crate) mod connectivity;
pub(crate) mod fitness;
pub mod gossip;
pub mod identity;
pub(crate) mod incarnations;
pub mod layout_log;
pub(crate) mod liveness;
pub mod witness;
