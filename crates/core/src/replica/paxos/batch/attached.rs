//! An owner's answer to a batch that is attached to its prepare (rule R57).

use super::{
    loaded::{NotLoaded, load, load_all},
    votes::{Answered, REFUSED, repeated_vote, report_on, vote},
};
use crate::{
    bug::Bug,
    ids::{Lsn, MemberNumber},
    limits::SLOTS,
    message::{Batch, BatchAnswer, KeysQuestion},
    replica::Context,
    slot::Slot,
};
use alloc::{sync::Arc, vec::Vec};

/// For each slot, the highest number of an attached batch that this owner has answered. Empty before the first one.
///
/// A proposer runs the requests of a declined batch again. So an owner judges each attached batch only once, however often it arrives.
#[derive(Debug, Default)]
pub(super) struct JudgedBatches(Vec<u64>);

impl JudgedBatches {
    fn of(&mut self, slot: Slot) -> &mut u64 {
        self.0.resize(usize::from(SLOTS), 0);
        &mut self.0[usize::from(slot.number() % SLOTS)]
    }
}

/// Promises, and accepts the batch if the promise would tell its proposer nothing new.
pub(super) fn judge(
    from: MemberNumber,
    slot: Slot,
    question: &KeysQuestion,
    batch: &Arc<Batch>,
    cx: &mut Context<'_>,
) -> Answered {
    let (number, judged) = (batch.dot().counter, *cx.replica.acceptor.batches.judged.of(slot));
    if number <= judged.max(cx.config.clock_floor.0) && !cx.config.bug.is(Bug::DeclinedBatchAccepted) {
        return repeated_vote(slot, batch, cx).map_or(REFUSED, Ok);
    }
    let answer = match promise_and_vote(from, slot, question, batch, cx) {
        Err(NotLoaded::Pending) => return Err(NotLoaded::Pending),
        Err(NotLoaded::Failed(_)) | Ok((_, BatchAnswer::Refused)) => (Lsn(0), BatchAnswer::NotHeld),
        Ok(answer) => answer,
    };
    *cx.replica.acceptor.batches.judged.of(slot) = number;
    Ok(answer)
}

fn promise_and_vote(
    from: MemberNumber,
    slot: Slot,
    question: &KeysQuestion,
    batch: &Arc<Batch>,
    cx: &mut Context<'_>,
) -> Answered {
    if !cx.may_vote(slot) {
        return REFUSED;
    }
    // Rule R5: raise the watermarks first, then read.
    cx.raise_watermarks(slot, question.watermarks);
    let keys = question.keys.iter().map(|(key, _)| key);
    let records = load_all(keys.clone(), |key| load(slot, key, cx))?;
    let bug = cx.config.bug;
    match report_on(from, slot, question, &records, cx)? {
        (_, BatchAnswer::Report(it)) if it.confirms(question, bug) || bug.is(Bug::AttachedBatchUnchecked) => {
            vote(from, slot, batch, (keys, &records), cx)
        }
        declined => Ok(declined),
    }
}
