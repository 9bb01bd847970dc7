//! The scenes of Paxos once more, as they run while a member has release 0.2: no attached proposals, and commits with their values.

#[allow(clippy::duplicate_mod, reason = "the same scenes, with another `PROTOCOL`")]
#[path = "paxos.rs"]
mod paxos;

use super::{cluster, values};

const PROTOCOL: ProtocolLevel = ProtocolLevel::V2;
