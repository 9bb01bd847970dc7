//! Paxos, which decides every read-modify-write and every write of a namespace. `docs/internals/paxos.md` is the introduction.
//!
//! | module | contents |
//! |---|---|
//! | `run` | requests run on this server's records, and their writes become a *batch* |
//! | `acceptor` | an owner's promises and votes, and its commits |
//! | `proposer` | the rounds that decide a batch, and the reads that need no batch |
//! | `failover` | requests of namespaces whose proposer is silent |
//! | `duties` | a proposer's background work: expiry, flushed keys, pages without a root, unfinished transactions |

pub(crate) mod acceptor;
pub(crate) mod duties;
pub(crate) mod failover;
pub(crate) mod proposer;
mod run;
