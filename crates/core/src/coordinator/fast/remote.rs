//! The fast path of a server that does not own the slot. A read is a direct read. A `SET` is forwarded without waiting in its queue, and
//! asks for the short answer, a [`ShortAnswer`].

use super::{ClientRequest, REQUIRED};
use crate::{
    coordinator::{
        Coordinator,
        forward::forward_target,
        operation::{ForwardOp, IN_FLIGHT, OperationKind, Origin},
    },
    gossip::ProtocolLevel,
    ids::{Epoch, MemberNumber},
    limits::{LARGE_MESSAGE_BYTES, STORED_KEY_BYTES},
    message::OpId,
    replica::{Context, SlowReason},
    request::{Ack, Basis, Detail, FastKind, FastOutcome, Op, Outcome, Receipt, Reply, WriteAnswer},
    task::Members,
    version::Write,
};
use alloc::sync::Arc;

/// The content of a [`Body::Written`](crate::message::Body::Written).
pub(crate) struct ShortAnswer<'a> {
    pub(crate) epoch: Epoch,
    pub(crate) acks: [Ack; 2],
    pub(crate) existed: bool,
    pub(crate) head: &'a [u8],
}

impl Coordinator {
    /// Starts a request for a slot of other servers.
    #[inline(never)]
    pub(super) fn fast_remote(
        &mut self,
        client: ClientRequest<'_>,
        cx: &mut Context<'_>,
    ) -> Result<(), SlowReason> {
        let ClientRequest { origin, slot, request, .. } = client;
        SlowReason::NotOwner.unless(origin.peer().is_none() && cx.all_speak(ProtocolLevel::V9))?;
        SlowReason::Level.unless(!request.level.is_owners_only() && request.level.need.of(3) <= REQUIRED)?;
        SlowReason::LayoutChange.unless(cx.layout_record.next().is_none())?;
        SlowReason::Backpressure.unless(self.operations.has_capacity())?;
        SlowReason::Command.unless(request.key.len() <= STORED_KEY_BYTES)?;
        SlowReason::NotReady
            .unless(cx.config.confirmed && !cx.clocks.defers_to_peers() && self.deferred.is_over(cx.now))?;
        let owners: [MemberNumber; 3] = cx.layout.owners(slot).try_into().or(Err(SlowReason::Owners))?;
        SlowReason::Owners
            .unless(cx.layout.has_one_dc() && owners.iter().all(|owner| cx.liveness.is_live(*owner)))?;
        match &request.op {
            Op::Get => self.read_directly(client, owners, cx),
            Op::Set { basis: Basis::Plain, value, .. }
                if request.key.len() + value.len() < LARGE_MESSAGE_BYTES / 2 =>
            {
                self.forward_set(client, cx)
            }
            _ => Err(SlowReason::NotOwner),
        }
    }

    fn read_directly(
        &mut self,
        ClientRequest { origin, slot, request, detail }: ClientRequest<'_>,
        owners: [MemberNumber; 3],
        cx: &mut Context<'_>,
    ) -> Result<(), SlowReason> {
        // An owner coalesces the reads of all servers.
        SlowReason::HotKey.unless(self.coalesced.is_cool(slot))?;
        self.coalesced.count(slot);
        let mut owners = owners;
        owners.sort_by_key(|owner| cx.is_slow(*owner));
        self.direct.begin(&mut self.operations, (origin, detail), (slot, request), owners, cx);
        if self.sampler.count(cx.now.mono_ms) && !self.operations.is_crowded() {
            self.begin_read(Origin::NoClient, slot, request.clone(), cx);
        }
        Ok(())
    }

    fn forward_set(
        &mut self,
        ClientRequest { origin, slot, request, detail }: ClientRequest<'_>,
        cx: &mut Context<'_>,
    ) -> Result<(), SlowReason> {
        // An earlier write may have begun here while this server was an owner or a stand-in (rule R41).
        SlowReason::Queued
            .unless(!self.operations.has_local(slot) && !self.queues.has(&origin, slot, &request.key))?;
        let to = forward_target(slot, request.level, &Members::new(), cx).ok_or(SlowReason::Owners)?;
        let forward = ForwardOp { detail, ..ForwardOp::new(request.clone(), true) };
        let op = self.insert_forward(origin, slot, forward, cx);
        self.queues.begin_sole(request.key.clone(), op, to);
        self.forward_to(op, to, cx);
        Ok(())
    }

    /// Two owners have a forwarded `SET`.
    pub(crate) fn forward_written(
        &mut self,
        op: OpId,
        from: MemberNumber,
        ShortAnswer { epoch, acks, existed, head }: ShortAnswer<'_>,
        cx: &mut Context<'_>,
    ) {
        let Some(operation) = self.operations.get(op) else { return };
        let OperationKind::Forward(forward) = &operation.kind else { return };
        let (Op::Set { value, .. }, true) = (&forward.request.op, forward.to.contains(&from)) else { return };
        let record = cx.copies().joined(head, value);
        if let (Origin::Client(ticket), Detail::ValueOnly) = (operation.origin, forward.detail)
            && self.queues.end_sole(&operation.key, op)
        {
            self.operations.remove(op).expect(IN_FLIGHT);
            return cx.out.fast_replies.push((ticket, FastOutcome { record, acks, kind: FastKind::Written }));
        }
        let outcome =
            Write::from_record(operation.key.clone(), record, epoch).map_or(operation.unknown(0), |write| {
                let receipt = Receipt { epoch, required: REQUIRED as u8, acks: acks[..].into() };
                Outcome::Written(WriteAnswer {
                    time: write.time,
                    reply: Reply::To(Arc::new(write)),
                    existed,
                    receipt,
                })
            });
        self.finish(op, outcome, cx);
    }
}
