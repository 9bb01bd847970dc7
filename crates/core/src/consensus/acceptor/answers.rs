//! One name for each meaning of an owner's answer.
//!
//! Votes and commits share the tags `Stored` and `NotHeld` of the peer protocol. A proposer tells them apart by the phase of the round.

use crate::protocol::message::BatchAnswer;

impl BatchAnswer {
    /// A vote: the owner has accepted the batch, and holds it on its disk.
    pub(crate) const ACCEPTED: BatchAnswer = BatchAnswer::Stored;
    /// A vote: the owner cannot accept an attached batch, or lacks the base of a delta. It may take an ordinary accept.
    pub(crate) const DECLINED: BatchAnswer = BatchAnswer::NotHeld;
    /// To a commit: the writes are in the owner's records, and on its disk.
    pub(crate) const COMMITTED: BatchAnswer = BatchAnswer::Stored;
    /// To a commit: the owner lacks the batch that the commit names.
    pub(crate) const BATCH_MISSING: BatchAnswer = BatchAnswer::NotHeld;
}
