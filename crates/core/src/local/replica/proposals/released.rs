//! The proposals for single keys that releases up to 0.6 have stored. Each is settled as a batch of one key.
//!
//! Such a proposal may be computed from an earlier one that is in no record, and then it alone carries that one's effect. So it must not
//! overtake the earlier one, as a batch would. Instead all proposals of a key get the same origin, and replace each other by their numbers.

use super::{held::Unsettled, loaded::load};
use crate::{
    base::ids::{Actor, Dot, Epoch, MemberNumber},
    base::varint::{Malformed, Reader},
    bug::Bug,
    local::replica::Context,
    protocol::message::{Batch, BatchId},
    records::slot::Slot,
    records::tree,
    records::version::Write,
    time::hlc::Hlc,
};
use bytes::Bytes;

/// First byte of such a proposal. The write follows.
pub(crate) const FORMAT: u8 = 2;

/// No server has this number.
const NOBODY: MemberNumber = MemberNumber(0);

/// Reads a stored proposal.
pub(crate) fn read(record: &Bytes, cx: &Context<'_>) -> Result<Batch, Malformed> {
    let write = Write::decode(&mut Reader::new(record.slice(1..)))?;
    // 48 bits of the hash tell the keys of a slot apart, and stay below every ballot.
    let counter = (cx.layout.spec().digest_key.name(&write.key) >> 80) as u64;
    let origin = BatchId { dot: Dot { actor: Actor::decider(Epoch(0)), counter }, proposer: NOBODY };
    Ok(Batch { origin, ..Batch::of_one(NOBODY, Hlc::ZERO, write) })
}

/// Whether another owner's proposal of the same origin with this dot has other content, and takes precedence.
pub(crate) fn yields_to(subject: &Unsettled, latest: Dot, cx: &Context<'_>) -> bool {
    subject.0.origin.proposer == NOBODY
        && latest > subject.0.dot()
        && !cx.config.bug.is(Bug::LowerProposalAdopted)
}

/// Whether a proposal may be settled now. One that a delete has beaten is dropped instead, if other owners may have collected that delete:
/// those releases kept only the holder from collecting it.
pub(crate) fn is_to_settle(slot: Slot, subject: &Unsettled, cx: &mut Context<'_>) -> bool {
    let write = &subject.0.writes[0];
    if subject.0.origin.proposer != NOBODY {
        return true;
    }
    let Ok(own) = load(slot, &write.key, cx) else { return false };
    let is_void = own.record.mark > Some(write.rank())
        && tree::is_collectable(&own.record, cx.watermarks(slot).watermark);
    if is_void {
        subject.drop_held(slot, cx);
    }
    !is_void
}
