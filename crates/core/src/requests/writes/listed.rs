//! Deletes a page of listed keys for a flush: one operation, and one message to each other owner, whatever the slots of the keys.
//!
//! The listing was the read phase of these plain writes (rule R121): a quorum had the record with the listed digest. So an owner with that
//! record mints a tombstone over it and stores it at once. It leaves any other key alone, and the flush deletes that key like `DEL`.

use super::{
    line::Lines,
    mint::{time_at_level, time_of_write},
};
use crate::{
    base::ids::{Lsn, MemberNumber},
    local::replica::{Context, Current, Offers},
    operations::roles::{has_space, reaches_majority, residue},
    operations::{
        IN_FLIGHT, ListedDeleteOp, Operation, OperationKind, Operations, Origin, remaining_ms, take,
    },
    protocol::message::{Body, OpId, WriteVerdict},
    protocol::request::{Ack, Level, Op, Outcome, Rejected, Request, RmwAnswer},
    protocol::task::{Members, Task, TombstonePage, Waiter},
    records::slot::Slot,
    records::storage::SpaceUse,
    records::version::{self, Intent, MintInput, Payload, Token, Write},
    requests::{Coordinator, deferred::may_mint_now},
};
use alloc::{boxed::Box, sync::Arc, vec};
use bytes::Bytes;
use core::sync::atomic::Ordering::Relaxed;

/// The pages that this server deletes. It borrows the coordinator's state.
pub(crate) struct ListedDeletes<'a> {
    operations: &'a mut Operations,
    lines: &'a Lines,
}

impl ListedDeletes<'_> {
    pub(crate) fn of(coordinator: &mut Coordinator) -> ListedDeletes<'_> {
        ListedDeletes { operations: &mut coordinator.operations, lines: &coordinator.lines }
    }

    /// Looks up the keys of an [`Op::DeleteListed`].
    pub(super) fn begin(&mut self, origin: Origin, slot: Slot, request: Request, cx: &mut Context<'_>) {
        let Request { key, op: Op::DeleteListed { keys }, level, timeout_ms } = request else {
            unreachable!("the caller has checked the kind")
        };
        if cx.is_disk_hanging() {
            return origin.reply(Outcome::Rejected(Rejected::NotReady), cx);
        }
        let page = ListedDeleteOp { looking: keys.len(), deleted: vec![0; keys.len()], ..Default::default() };
        let kind = OperationKind::ListedDelete(Box::new(page));
        let op = self.operations.insert(Operation::new(origin, (slot, key), level, timeout_ms, kind, cx));
        for (at, (key, digest)) in keys.into_iter().enumerate() {
            let slot = Slot::of(&key);
            cx.prefetch(slot, &key);
            cx.look_up(slot, key, Task::DeleteListed(op, at, digest));
        }
    }

    /// Deletes the key with this index, if it has the listed record. `None`: the record cannot be read.
    pub(crate) fn looked_up(
        &mut self,
        (op, at, digest): (OpId, usize, u64),
        found: Option<(Slot, Bytes, Current)>,
        cx: &mut Context<'_>,
    ) {
        let Some(Operation { level, deadline_ms, kind: OperationKind::ListedDelete(page), .. }) =
            self.operations.get_mut(op)
        else {
            return;
        };
        if let Some((slot, key, current)) = found
            && cx.now.mono_ms < *deadline_ms
            && !self.lines.has(&key)
            && let Some((write, lsn)) = delete((slot, &key), digest, current, *level, cx)
        {
            page.writes.push(write);
            page.slots.push(slot);
            (page.lsn, page.deleted[at]) = (lsn, 1);
        }
        page.looking -= 1;
        if page.looking == 0 && page.writes.is_empty() {
            // Another owner may have the listed records.
            self.operations
                .remove(op)
                .expect(IN_FLIGHT)
                .origin
                .reply(Outcome::Rejected(Rejected::NotReady), cx);
        } else if page.looking == 0 {
            self.send(op, cx);
        }
    }

    /// Sends the tombstones to their owners in the present layout. Earlier acknowledgements do not count.
    pub(crate) fn send(&mut self, op: OpId, cx: &mut Context<'_>) {
        let operation = self.operations.in_flight(op);
        let OperationKind::ListedDelete(page) = &mut operation.kind else { unreachable!("{IN_FLIGHT}") };
        let (me, left_ms) = (cx.config.me, remaining_ms(operation.deadline_ms, cx.now.mono_ms));
        let mut others = Members::new();
        for &owner in page.slots.iter().flat_map(|slot| cx.counted_owners(*slot)) {
            if owner != me && !others.contains(&owner) && cx.liveness.is_up(owner) {
                others.push(owner);
            }
        }
        others.iter().for_each(|to| cx.send(*to, Some(operation.slot), left_ms, page.message(op, *to, cx)));
        page.acks.clear();
        page.outstanding = others.into_iter().chain([me]).collect();
        if cx.may_answer(page.lsn) {
            let durable = is_kept(&page.slots, page.lsn, cx).then(|| cx.answers_are_durable());
            self.answered(op, me, durable, cx);
        } else {
            cx.wait(page.lsn, Waiter::Tombstones(me, op, page.slots.clone()));
        }
    }

    /// An owner has all its tombstones, and says whether they are synced. With `None` it will not take them.
    pub(crate) fn answered(
        &mut self,
        op: OpId,
        from: MemberNumber,
        durable: Option<bool>,
        cx: &mut Context<'_>,
    ) {
        let Some(Operation { level, kind: OperationKind::ListedDelete(page), .. }) =
            self.operations.get_mut(op)
        else {
            return;
        };
        if !take(&mut page.outstanding, from) {
            return;
        }
        page.acks.extend(durable.map(|durable| Ack { member: from, owner: true, durable }));
        let suffice = |more: &[MemberNumber]| {
            let members = page.acks.iter().map(|ack| ack.member).chain(more.iter().copied());
            page.slots.iter().all(|&slot| {
                let owners = members.clone().filter(|member| cx.counted_owners(slot).contains(member));
                cx.tally(slot, *level, owners) >= cx.needed(slot, level.need)
            })
        };
        let is_done = suffice(&[]);
        if !is_done && suffice(&page.outstanding) {
            return;
        }
        let (reply, acks) = (core::mem::take(&mut page.deleted).into(), core::mem::take(&mut page.acks));
        let operation = self.operations.remove(op).expect(IN_FLIGHT);
        let outcome = match is_done {
            true => Outcome::Changed(RmwAnswer { reply, receipt: operation.receipt(acks) }),
            false => operation.unknown(0),
        };
        operation.origin.reply(outcome, cx);
    }
}

impl ListedDeleteOp {
    /// The tombstones of one owner.
    pub(crate) fn message(&self, op: OpId, to: MemberNumber, cx: &Context<'_>) -> Body {
        let own =
            self.writes.iter().zip(&self.slots).filter(|(_, slot)| cx.counted_owners(**slot).contains(&to));
        Body::Tombstones { op, writes: own.map(|(write, _)| write.clone()).collect() }
    }
}

/// Mints and stores a tombstone. `None`: nothing has changed.
fn delete(
    (slot, key): (Slot, &Bytes),
    digest: u64,
    mut current: Current,
    level: Level,
    cx: &mut Context<'_>,
) -> Option<(Write, Lsn)> {
    let before = cx.before(slot, key, &current);
    let may_mint = before.listed_digest() == digest
        && cx.owns(slot)
        && may_mint_now(cx)
        && !Offers::is_open(key, cx)
        && Offers::may_check(slot, cx)
        && !cx.acceptor().holds_proposal(slot, key)
        && reaches_majority(slot, level, cx).is_ok()
        && has_space(slot, level, SpaceUse::Delete, cx);
    if !may_mint {
        return None;
    }
    let clock = time_at_level(time_of_write(SpaceUse::Delete, cx).ok()?, slot, level, cx);
    let (me, meta, residue, epoch) = (cx.actor(), &cx.slot_meta(slot), residue(slot, cx), cx.layout.epoch());
    let (intent, payload) = (Intent::Plain { learned: &Token::EMPTY }, Payload::Delete);
    cx.incarnations.note_use();
    let input = MintInput { key, me, meta, clock, residue, intent, payload, epoch };
    let write = version::mint(&mut current.record, input).ok()?;
    cx.clock.observe(write.time, cx.now);
    Some((write, cx.keep(slot, key, &before, &current.record).ok()?))
}

/// Whether no damage has destroyed what was stored in these slots.
pub(crate) fn is_kept(slots: &[Slot], lsn: Lsn, cx: &Context<'_>) -> bool {
    !slots.iter().any(|slot| cx.is_void(*slot, lsn))
}

/// Joins one tombstone of another server's page, like any write (rule R4).
pub(crate) fn take_tombstone(page: Arc<TombstonePage>, at: usize, current: Current, cx: &mut Context<'_>) {
    let has_space = cx.admits_from_peer(SpaceUse::Delete);
    if let Ok((lsn, _)) = cx.take(page.slots[at], &page.writes[at], current, has_space) {
        page.taken.fetch_add(1, Relaxed);
        page.lsn.fetch_max(lsn.0, Relaxed);
    }
    answer_if_last(page, cx);
}

/// Answers a page when its last task ends. The coordinator sends it again if a tombstone is missing.
pub(crate) fn answer_if_last(page: Arc<TombstonePage>, cx: &mut Context<'_>) {
    let Some(TombstonePage { from, op, slots, taken, lsn, .. }) = Arc::into_inner(page) else { return };
    let lsn = Lsn(lsn.into_inner());
    if taken.into_inner() < slots.len() {
        cx.send(from, Some(slots[0]), 0, Body::WriteAck { op, verdict: WriteVerdict::TooOld });
    } else if cx.may_answer(lsn) {
        acknowledge(from, op, &slots, lsn, cx);
    } else {
        cx.wait(lsn, Waiter::Tombstones(from, op, slots));
    }
}

/// Answers a page whose tombstones are as durable as any acknowledged write.
pub(crate) fn acknowledge(to: MemberNumber, op: OpId, slots: &[Slot], lsn: Lsn, cx: &mut Context<'_>) {
    let taken = WriteVerdict::Taken { durable: cx.answers_are_durable(), is_beaten: false };
    let verdict = if is_kept(slots, lsn, cx) { taken } else { WriteVerdict::Refused };
    cx.send(to, Some(slots[0]), 0, Body::WriteAck { op, verdict });
}
