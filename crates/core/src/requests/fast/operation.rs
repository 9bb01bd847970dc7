//! Fast operations: plain writes and reads that need two of three healthy owners. They keep the stored form of the record,
//! allocate nothing for small values, and end with a [`FastOutcome`].
//!
//! Only the expected answers are handled here: "accepted" and "taken" for a write, "same digest" for a read. Any other answer, a slow owner, the deadline
//! or a new layout converts (*expands*) the operation into the equivalent slow-path operation.

use super::{ClientRequest, are_live};
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    local::replica::proposals::loaded::SlotVersion,
    local::replica::{Context, Offers, Overwrite},
    operations::fast::{FastOp, FastState},
    operations::{Operation, OperationKind, Operations, Origin, deadline_ms, remaining_ms},
    protocol::message::{Body, OpId, Stamp},
    protocol::request::{Ack, FastKind, FastOutcome},
    protocol::task::Waiter,
    records::version::Record,
};
use bytes::Bytes;

/// How many answers a fast operation needs.
pub(super) const REQUIRED: usize = 2;

impl Operations {
    /// Adds an operation. Returns its id, and how much time it has left.
    #[inline]
    pub(super) fn insert_fast(
        &mut self,
        ClientRequest { origin, slot, request, .. }: ClientRequest<'_>,
        record: Bytes,
        others: [MemberNumber; 2],
        state: FastState,
        cx: &Context<'_>,
    ) -> (OpId, u32) {
        let deadline_ms = deadline_ms(request.timeout_ms, cx.now.mono_ms);
        let op = self.insert(Operation {
            origin,
            key: request.key.clone(),
            slot,
            level: request.level,
            required: REQUIRED,
            epoch: cx.layout.epoch(),
            began_ms: cx.now.mono_ms,
            deadline_ms,
            kind: OperationKind::Fast(FastOp { record, me: cx.config.me, others, state }),
        });
        (op, remaining_ms(deadline_ms, cx.now.mono_ms))
    }

    /// An owner has accepted an offer, so this server stores the write. False: nothing has changed, and the answer takes the slow path.
    #[inline]
    pub(crate) fn fast_accepted(&mut self, op: OpId, from: MemberNumber, cx: &mut Context<'_>) -> bool {
        let Some(Operation { key, slot, kind: OperationKind::Fast(fast), .. }) = self.get_mut(op) else {
            return false;
        };
        let FastState::Offered { ref over, change, version, existed } = fast.state else {
            return fast.is_write();
        };
        if !fast.others.contains(&from) {
            return false;
        }
        let is_unchanged = version == SlotVersion::of(*slot, cx);
        let Ok(lsn) = Overwrite::store_own((*slot, key), (over, change, &fast.record), is_unchanged, cx)
        else {
            return false;
        };
        Offers::close(key, cx);
        let mut first = None;
        match cx.may_answer(lsn) {
            true => first = Some(Ack { member: fast.me, owner: true, durable: cx.answers_are_durable() }),
            false => cx.wait(lsn, Waiter::OwnWrite(op)),
        }
        fast.state = FastState::Stored { lsn, existed, first };
        true
    }

    /// An owner has acknowledged a write. False: nothing has changed, and the acknowledgement takes the slow path.
    pub(crate) fn fast_acked(&mut self, op: OpId, ack: Ack, cx: &mut Context<'_>) -> bool {
        let Some((origin, fast)) = self.fast(op) else { return false };
        let FastState::Stored { first, existed, .. } = &mut fast.state else { return false };
        let is_owner = ack.member == fast.me || fast.others.contains(&ack.member);
        if !is_owner || first.is_some_and(|first| first.member == ack.member) {
            return false;
        }
        let first = match *first {
            Some(first) => first,
            None if cx.config.bug.is(Bug::AckAtWMinusOne) => ack,
            None => {
                *first = Some(ack);
                return true;
            }
        };
        // An owner that has gone down meanwhile needs a hint.
        if !are_live(fast.others, cx) {
            return false;
        }
        let record = core::mem::take(&mut fast.record);
        let acks = [first, ack];
        match *origin {
            Origin::Client(ticket) => {
                cx.out.fast_replies.push((ticket, FastOutcome { record, acks, kind: FastKind::Written }))
            }
            Origin::Peer(to, op, slot) => cx.send(
                to,
                Some(slot),
                0,
                Body::Written { op, acks, existed: *existed, head: Record::head_of(record) },
            ),
            _ => unreachable!("only clients and peers begin fast operations"),
        }
        self.remove(op);
        true
    }

    /// Another owner has the same record. False: nothing has changed, and the answer takes the slow path.
    pub(crate) fn fast_agreed(
        &mut self,
        op: OpId,
        from: MemberNumber,
        theirs: &Stamp,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(Operation {
            origin: Origin::Client(ticket), level, kind: OperationKind::Fast(fast), ..
        }) = self.get_mut(op)
        else {
            return false;
        };
        let FastState::Read { stamp } = &fast.state else { return false };
        if from != fast.others[0] {
            return false;
        }
        let watermark = || stamp.watermark.max(theirs.watermark);
        let Some(view) = Record::value_at(&fast.record, cx.now.wall_ms, watermark) else { return false };
        let acks = [fast.me, from].map(|member| Ack { member, owner: true, durable: level.strict });
        let record = core::mem::take(&mut fast.record);
        let kind = FastKind::of_read(view);
        cx.out.fast_replies.push((*ticket, FastOutcome { record, acks, kind }));
        self.remove(op);
        true
    }

    fn fast(&mut self, op: OpId) -> Option<(&Origin, &mut FastOp)> {
        match self.get_mut(op)? {
            Operation { origin, kind: OperationKind::Fast(fast), .. } => Some((origin, fast)),
            _ => None,
        }
    }
}
