//! The proposals for single keys that releases up to 0.6 have stored. Each is settled as a batch of one key.
//!
//! Such a proposal may be computed from an earlier one that is in no record, and then it alone carries that one's effect. So it must not
//! overtake the earlier one, as a batch would. Instead all proposals of a key get the same origin, and replace each other by their numbers.

use crate::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    base::varint::{Malformed, Reader},
    local::replica::Context,
    protocol::message::{Batch, BatchId},
    records::version::Write,
    time::hlc::Hlc,
};
use bytes::Bytes;

/// First byte of such a proposal. The write follows.
pub(crate) const FORMAT: u8 = 2;

/// No server has this number.
pub(crate) const NOBODY: MemberNumber = MemberNumber(0);

/// Reads a stored proposal.
pub(crate) fn read(record: &Bytes, cx: &Context<'_>) -> Result<Batch, Malformed> {
    let write = Write::decode(&mut Reader::new(record.slice(1..)))?;
    // 48 bits of the hash tell the keys of a slot apart, and stay below every ballot.
    let counter = (cx.layout.spec().digest_key.name(&write.key) >> 80) as u64;
    let origin = BatchId { dot: Dot { actor: Actor::decider(Epoch(0)), counter }, proposer: NOBODY };
    Ok(Batch { origin, ..Batch::of_one(NOBODY, Hlc::ZERO, write) })
}
