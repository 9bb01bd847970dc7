//! The answers of Paxos acceptors in a read-modify-write of a key (rules R30 to R33).

use super::StampedRecord;
use crate::records::version::Write;
use alloc::sync::Arc;

/// An acceptor's answer to prepare or accept.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Vote {
    /// The acceptor promises to accept no lower proposal.
    Promised {
        /// The acceptor's record of the key.
        record: StampedRecord,
        /// The last accepted proposal, unless it is known to be in the record or void.
        accepted: Option<Arc<Write>>,
    },
    /// The proposal is accepted, and on the acceptor's disk.
    Accepted,
    /// The acceptor has promised a higher number to another proposer.
    Preempted {
        /// The promised number.
        number: u64,
    },
    /// The proposal's context does not cover the acceptor's record, or its GC watermark is lower.
    Uncovered(StampedRecord),
    /// The acceptor cannot take part at the moment.
    Refused,
}
