//! Compact operations: plain writes and reads that need two of three healthy owners. Most `GET`s and `SET`s are of
//! this kind. They keep the stored form of the record, need no allocation for small values, and end with a [`FastOutcome`].
//!
//! This module handles only the expected answers: "taken" for a write, "the same as yours" for a read. Everything else goes
//! through `Operations::get`, which first turns the operation into a general one in the same state: other answers, slow
//! owners, deadlines, new layouts.

use super::{
    Coordinator, deadline_ms,
    operation::{CompactOp, CompactState, Operation, OperationKind, Origin},
    remaining_ms,
    spare::rank,
};
use crate::{
    bug::Bug,
    ids::{Lsn, MemberNumber},
    message::{Body, OpId, Stamp},
    replica::Context,
    request::{Ack, BareKind, Detail, FastOutcome, Request, Ticket},
    slot::Slot,
    task::Members,
    version::Record,
};
use bytes::Bytes;

/// How many answers a compact operation needs.
const REQUIRED: usize = 2;

/// A client's request, with what is known of it besides.
#[derive(Clone, Copy)]
pub(crate) struct Asked<'a> {
    pub(crate) ticket: Ticket,
    pub(crate) slot: Slot,
    pub(crate) request: &'a Request,
    pub(crate) detail: Detail,
}

/// The other owners, if a request for a slot of this server may be compact.
pub(super) fn other_owners(asked: Asked<'_>, cx: &Context<'_>) -> Option<[MemberNumber; 2]> {
    let &[first, second, third] = cx.layout.owner_set(asked.slot) else { return None };
    let me = cx.config.me;
    let others = [if first == me { second } else { first }, if third == me { second } else { third }];
    let is_usual = asked.detail == Detail::ValueOnly && asked.request.level.need.of(3) == REQUIRED;
    (is_usual && are_live(others, cx)).then_some(others)
}

fn are_live(others: [MemberNumber; 2], cx: &Context<'_>) -> bool {
    others.iter().all(|other| cx.liveness.is_live(*other))
}

impl Coordinator {
    /// Adds an operation. Returns its id, and how much time it has left.
    #[inline]
    fn insert_compact(
        &mut self,
        Asked { ticket, slot, request, .. }: Asked<'_>,
        record: Bytes,
        others: [MemberNumber; 2],
        state: CompactState,
        cx: &Context<'_>,
    ) -> (OpId, u32) {
        let deadline_ms = deadline_ms(request.timeout_ms, cx.now.mono_ms);
        let op = self.operations.insert(Operation {
            origin: Origin::Client(ticket),
            key: request.key.clone(),
            slot,
            level: request.level,
            required: REQUIRED,
            epoch: cx.layout.epoch(),
            began_ms: cx.now.mono_ms,
            deadline_ms,
            kind: OperationKind::Compact(CompactOp { record, me: cx.config.me, others, state }),
        });
        (op, remaining_ms(deadline_ms, cx.now.mono_ms))
    }

    /// Sends a write that this server has stored to the other owners, as a whole record.
    pub(super) fn offer_compact(
        &mut self,
        asked: Asked<'_>,
        others: [MemberNumber; 2],
        lsn: Lsn,
        (over, change, record): (Bytes, u128, Bytes),
        cx: &mut Context<'_>,
    ) {
        let state = CompactState::Write { lsn, first: None };
        let (op, left_ms) = self.insert_compact(asked, record.clone(), others, state, cx);
        let body = Body::Overwrite { op, key: asked.request.key.clone(), over, change, record };
        cx.send_all(Members::from_slice(&others), Some(asked.slot), left_ms, body);
        self.count_own(op, lsn, cx);
    }

    /// An owner has taken a write. False: nothing has changed, and the answer must be handled like any other.
    pub(super) fn compact_acked(&mut self, op: OpId, ack: Ack, cx: &mut Context<'_>) -> bool {
        let Some((ticket, compact)) = self.compact(op) else { return false };
        let CompactState::Write { first, .. } = &mut compact.state else { return false };
        let is_owner = ack.member == compact.me || compact.others.contains(&ack.member);
        if !is_owner || first.is_some_and(|first| first.member == ack.member) {
            return false;
        }
        let Some(first) = first.or(cx.config.bug.is(Bug::AckAtWMinusOne).then_some(ack)) else {
            *first = Some(ack);
            return true;
        };
        // An owner that has gone down meanwhile needs a hint.
        if !are_live(compact.others, cx) {
            return false;
        }
        let record = core::mem::take(&mut compact.record);
        cx.out
            .bare_replies
            .push((ticket, FastOutcome { record, acks: [first, ack], kind: BareKind::Written }));
        self.operations.remove(op);
        true
    }

    /// Reads this server's record, and asks one other owner whether it has the same. `None`: nothing has changed, and the read
    /// must be begun like any other.
    pub(super) fn read_compact(&mut self, asked: Asked<'_>, cx: &mut Context<'_>) -> Option<()> {
        let (slot, key) = (asked.slot, &asked.request.key);
        if self.checks.is_due() || !self.spared.allows(cx) || !self.shared.is_cool(slot) {
            return None;
        }
        let mut others = other_owners(asked, cx)?;
        let (record, digest) = cx.digest_at_once(slot, key)?;
        self.checks.count(cx.now.mono_ms);
        self.shared.count(slot);
        if rank(others[1], cx) < rank(others[0], cx) {
            others.reverse();
        }
        let state = CompactState::Read { stamp: cx.stamp(slot) };
        let (op, left_ms) = self.insert_compact(asked, record, others, state, cx);
        self.spared.watch(op, cx);
        cx.send(
            others[0],
            Some(slot),
            left_ms,
            Body::Read { op, key: key.clone(), digest: Some(digest), durable: false },
        );
        Some(())
    }

    /// Another owner has the same record. False: nothing has changed, and the answer must be handled like any other.
    pub(super) fn compact_agreed(
        &mut self,
        op: OpId,
        from: MemberNumber,
        theirs: &Stamp,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some((ticket, compact)) = self.compact(op) else { return false };
        let CompactState::Read { stamp } = &compact.state else { return false };
        if from != compact.others[0] {
            return false;
        }
        let watermark = || stamp.watermark.max(theirs.watermark);
        let Some(value) = Record::value_at(&compact.record, cx.now.wall_ms, watermark) else { return false };
        let acks = [compact.me, from].map(|member| Ack { member, owner: true, durable: false });
        let record = core::mem::take(&mut compact.record);
        cx.out.bare_replies.push((ticket, FastOutcome { record, acks, kind: BareKind::Read(value) }));
        self.operations.remove(op);
        true
    }

    fn compact(&mut self, op: OpId) -> Option<(Ticket, &mut CompactOp)> {
        match self.operations.get_as_it_is(op)? {
            Operation { origin: Origin::Client(ticket), kind: OperationKind::Compact(compact), .. } => {
                Some((*ticket, compact))
            }
            _ => None,
        }
    }
}
