//! The coordination of clients' requests: quorums, Paxos, listings and snapshots.
//!
//! | module | contents |
//! |---|---|
//! | `coordinator` | client requests: which replicas to ask, how many answers are enough, what to reply |
//! | `expiry` | reads of namespaces that wait until an expiry is decided |
//! | `lister` | lists the keys of slots |
//! | [`snapshot`] | the slots of a cell at one moment, for backups |
//! | `drain` | the orderly stop of a server |

pub(crate) mod coordinator;
pub(crate) mod drain;
pub(crate) mod expiry;
pub(crate) mod lister;
pub mod snapshot;
