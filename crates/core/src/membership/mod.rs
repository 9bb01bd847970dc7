//! Which servers belong to the cluster, and which of them are up.
//!
//! | module | contents |
//! |---|---|
//! | [`layout_log`] | the replicated log of layouts, decided by Paxos |
//! | [`gossip`] | heartbeats, and the verdict which members are down |
//! | `liveness` | which peers answer pings |
//! | `connectivity` | which links between running servers are broken |
//! | `straggler` | whether work waits much longer here than at the peers |
//! | `fitness` | the verdict on each server: fit, behind, packet loss or a hung disk |
//! | `hold` | how long a bad verdict lasts |
//! | [`identity`] | what must be on disk before a server creates writes |
//! | `incarnations` | the incarnations of all servers |
//! | [`witness`] | detects data folders that are copies or outdated |

pub(crate) mod connectivity;
pub(crate) mod fitness;
pub mod gossip;
mod hold;
pub mod identity;
pub(crate) mod incarnations;
pub mod layout_log;
pub(crate) mod liveness;
pub(crate) mod straggler;
pub mod witness;
