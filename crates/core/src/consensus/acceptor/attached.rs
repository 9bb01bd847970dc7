//! An owner's answer to a batch that is attached to its prepare (rule R57).

use super::{
    entering::follow,
    reports::{Answered, Asked, REFUSED},
    votes::{expand, repeated_vote, store, vote},
};
use crate::{
    base::ids::{Actor, Lsn},
    bug::Bug,
    local::replica::Context,
    local::replica::proposals::Acceptor,
    local::replica::proposals::loaded::NotLoaded,
    protocol::message::{Batch, BatchAnswer, CompressedBatch, Purpose, ballot_of},
};

/// Promises, and accepts the batch if the promise would tell its proposer nothing new. Then `checked` gets the log position that the
/// check alone relies on.
pub(super) fn check_and_vote(
    asked: Asked<'_>,
    batch: &CompressedBatch,
    checked: &mut Option<Lsn>,
    cx: &mut Context<'_>,
) -> Answered {
    let slot = asked.slot;
    let (number, judged) = (batch.outline.dot().counter, *cx.replica.acceptor.judged.of(slot));
    if number <= judged.max(cx.config.clock_floor.0) && !cx.config.bug.is(Bug::DeclinedBatchAccepted) {
        return repeated_vote(slot, &batch.outline, cx).map_or(REFUSED, Ok);
    }
    let answer = match promise_and_vote(asked, batch, checked, cx) {
        Err(NotLoaded::Pending) => return Err(NotLoaded::Pending),
        Err(NotLoaded::Failed(_)) | Ok((_, BatchAnswer::Refused)) => (Lsn(0), BatchAnswer::DECLINED),
        Ok(answer) => answer,
    };
    *cx.replica.acceptor.judged.of(slot) = number;
    Ok(answer)
}

fn promise_and_vote(
    asked: Asked<'_>,
    sent: &CompressedBatch,
    checked: &mut Option<Lsn>,
    cx: &mut Context<'_>,
) -> Answered {
    let (Asked { from, slot, question }, bug) = (asked, cx.config.bug);
    if !Acceptor::may_vote(slot, cx) || !follow(slot, &sent.outline, cx)? {
        return REFUSED;
    }
    let records = asked.load(cx)?;
    let (check_lsn, is_confirmed) = match asked.report(&records, cx) {
        (lsn, BatchAnswer::Report(it))
            if it.confirms(question, bug) || bug.is(Bug::AttachedBatchUnchecked) =>
        {
            (lsn, it.confirms(question, Bug::None))
        }
        declined => return Ok(declined),
    };
    let Some(batch) = expand(slot, sent, cx)? else { return REFUSED };
    let base = question.keys.iter().zip(&records);
    let base =
        base.map(|((key, digest), own)| (key, &own.record, if is_confirmed { Some(*digest) } else { None }));
    if !is_confirmed || !is_prepare_of(asked, &batch, cx) {
        return vote(from, slot, &batch, base, cx);
    }
    let Some(lsn) = store(from, slot, &batch, base, cx) else { return REFUSED };
    *checked = Some(check_lsn);
    Ok((lsn, BatchAnswer::ACCEPTED))
}

/// Whether a question has the ballot and the keys of a batch. Then its report has checked all that a vote would.
fn is_prepare_of(asked: Asked<'_>, batch: &Batch, cx: &Context<'_>) -> bool {
    let dot = batch.dot();
    let ballot = ballot_of(dot.counter);
    let (mut writes, mut reads) =
        (batch.writes.iter().map(|it| &it.key).peekable(), batch.reads.iter().peekable());
    dot.actor == Actor::decider(cx.layout.epoch())
        && asked.question.purpose == Purpose::prepare(ballot, batch.predecessor)
        && asked.question.keys.len() == batch.key_count()
        && asked.keys().all(|key| writes.next_if_eq(&key).or_else(|| reads.next_if_eq(&key)).is_some())
}
