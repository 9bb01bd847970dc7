//! A batch of one key at the acceptor: the fast path of its vote, and its short commit (rule R122).
//!
//! The fast path serves a record in memory in its stored form, without the inbox. In any other case the request takes the general path.

use super::{
    inbox::{answer, receive},
    votes::is_admitted,
};
use crate::{
    base::ids::{Actor, Lsn, MemberNumber},
    base::prefetch::prefetch,
    bug::Bug,
    local::replica::proposals::Acceptor,
    local::replica::proposals::decision,
    local::replica::proposals::held::{self},
    local::replica::proposals::table::Replaced,
    local::replica::{Context, Growth, Leases, RecordUse, key_hash},
    protocol::message::{Batch, BatchAnswer, BatchId, BatchRequest, KeysQuestion, Watermarks, ballot_of},
    records::slot::Slot,
    records::version::{RecordHeader, Write},
    time::hlc::Hlc,
};
use alloc::sync::Arc;
use bytes::Bytes;

/// Handles [`Body::Attached`](crate::protocol::message::Body::Attached).
pub(crate) fn attached(
    (from, round): (MemberNumber, u64),
    slot: Slot,
    (watermarks, digest): (Watermarks, u128),
    encoded: &Bytes,
    cx: &mut Context<'_>,
) {
    let is_sound = |write: &Write| Slot::of(&write.key) == slot && write.dot.actor.decides();
    let Some(write) = Write::from_encoded(encoded).filter(is_sound) else { return };
    let batch = Arc::new(Batch::of_one(from, watermarks.watermark, write));
    if let Some(lsn) = try_accept(slot, &batch, (watermarks, digest), cx) {
        return answer(from, (slot, round), lsn, BatchAnswer::ACCEPTED, cx);
    }
    let question = Some(Arc::new(KeysQuestion::of_one(&batch.writes[0], watermarks, digest)));
    receive(
        from,
        slot,
        round,
        BatchRequest::Offer { question, batch: (&batch).into(), reports_check: false },
        cx,
    );
}

/// Accepts a batch whose write replaces the whole record. `None`: the batch is not judged yet.
#[inline]
fn try_accept(
    slot: Slot,
    batch: &Arc<Batch>,
    (watermarks, digest): (Watermarks, u128),
    cx: &mut Context<'_>,
) -> Option<Lsn> {
    let (write, number) = (&batch.writes[0], batch.dot().counter);
    let judged = *cx.replica.acceptor.judged.of(slot);
    if number <= judged.max(cx.config.clock_floor.0) || write.dot.actor != Actor::decider(cx.layout.epoch()) {
        return None;
    }
    // Rule R5: raise the watermarks first, then read.
    cx.raise_watermarks(slot, watermarks);
    let header = RecordHeader::of(&cx.fast_record(slot, &write.key, RecordUse::Local).ok()?)?;
    let own = cx.layout.spec().digest_key.digest_of(slot, &write.key, &header.seen, header.mark, None);
    // The write follows directly on the record's last decision, so it is above that.
    let replaced = Replaced::of(&header, own, write).filter(|_| own == digest);
    let may_accept = (replaced.is_some() || cx.config.bug.is(Bug::AttachedDigestIgnored))
        && is_admitted(slot, batch, false, Growth::default, cx)
        && promise(batch.origin.proposer, slot, &write.key, ballot_of(number), cx);
    may_accept.then(|| {
        *cx.replica.acceptor.judged.of(slot) = number;
        held::hold(slot, batch, &[replaced], cx)
    })
}

/// Promises a ballot for a key that no batch holds. False: only the general path can tell why not.
#[inline]
pub(crate) fn promise(to: MemberNumber, slot: Slot, key: &[u8], ballot: u64, cx: &mut Context<'_>) -> bool {
    let (hash, most) = (key_hash(&cx.layout.spec().digest_key, key), cx.config.capacity.promises);
    Acceptor::may_vote(slot, cx)
        && cx.replica.acceptor.inbox.is_idle(slot)
        && !cx.replica.acceptor.holds_proposal(slot, key)
        && cx.clock.covers(Hlc(ballot))
        && Leases::admit(to, slot, cx)
        && cx.replica.acceptor.promises.give(hash, ballot, to, most).is_ok()
}

/// Enters and drops a held batch of one key that is decided. False: nothing has changed.
#[inline]
pub(crate) fn try_commit(slot: Slot, origin: BatchId, cx: &mut Context<'_>) -> bool {
    let Some(accepted) = cx.replica.acceptor.proposals.of_slot(slot).iter().find(|it| it.origin == origin)
    else {
        return false;
    };
    let (write, Some(replaced)) = (Arc::clone(&accepted.write), accepted.replaces) else { return false };
    let is_entered = write.dot == origin.dot && try_enter(slot, &write, replaced, cx);
    if is_entered {
        held::drop_decided(slot, origin, cx);
    }
    is_entered
}

/// Stores a decided write in place of the record that `replaced` describes. False: nothing has changed.
#[inline]
pub(crate) fn try_enter(slot: Slot, write: &Write, replaced: Replaced, cx: &mut Context<'_>) -> bool {
    let meta = cx.stored_meta(slot);
    // Rule R4.
    let may_enter = write.time > meta.fence.max(meta.watermark) && cx.replica.acceptor.inbox.is_idle(slot);
    let entered = if may_enter { decision::enter_write(slot, write, replaced, cx) } else { None };
    entered.inspect(|lsn| cx.replica.acceptor.entered_lsn = *lsn).is_some()
}

/// Prefetches what this server needs to enter its own write.
#[inline]
pub(crate) fn prefetch_record(slot: Slot, write: &Write, cx: &mut Context<'_>) {
    prefetch(write.ctx.ranges().first());
    cx.prefetch(slot, &write.key);
}
