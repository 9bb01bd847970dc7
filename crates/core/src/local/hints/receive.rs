//! How an owner accepts the hints that a stand-in delivers. The owner judges each write like a write from a coordinator
//! (rule R4), and acknowledges a delivery when all accepted writes are on disk. It applies backpressure by
//! rate-limiting the acknowledgements. Otherwise the hints for an owner that was down for long would saturate its disk
//! and slow clients down.

use super::Hints;
use crate::{
    Knob,
    base::ids::{Lsn, MemberNumber},
    knob,
    limits::{DELIVERIES, UNANSWERED_BYTES},
    local::replica::transfers,
    local::replica::{Context, Current},
    membership::liveness::Liveness,
    protocol::message::{Body, Delivered, OpId, WriteVerdict},
    protocol::task::{Receipt, Task, Waiter},
    records::{
        slot::Slot,
        storage::SpaceUse,
        version::{Payload, Write},
    },
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    vec::Vec,
};

/// How many unacknowledged bytes a stand-in may have in flight while this owner is not busy.
const IDLE_CREDIT_BYTES: Knob<u32> = knob!(IDLE_CREDIT_BYTES, 128 * 1024, 1..=512);
/// How many unacknowledged bytes a stand-in may have in flight while this owner is busy.
const BUSY_CREDIT_BYTES: Knob<u32> = knob!(BUSY_CREDIT_BYTES, 32 * 1024, 1..=512);

/// Deliveries that are not answered yet.
#[derive(Debug, Default)]
pub(super) struct Receiving {
    open: BTreeMap<(MemberNumber, OpId), Receipt>,
    /// Acknowledgements that wait for the budget. All their writes are on disk.
    throttled: VecDeque<Receipt>,
    /// The bytes written for the deliveries in `throttled`.
    throttled_bytes: usize,
}

impl Receiving {
    /// Forgets all deliveries. The stand-ins will repeat them.
    pub(super) fn clear(&mut self) {
        self.open.clear();
        self.throttled.clear();
        self.throttled_bytes = 0;
    }
}

impl Hints {
    /// Whether this owner applies backpressure to deliveries.
    pub(crate) fn is_throttling(&self) -> bool {
        !self.receiving.throttled.is_empty()
    }

    /// Whether hints are being delivered, to this owner or by this server.
    pub(crate) fn is_delivering(&self, liveness: &Liveness) -> bool {
        self.is_throttling() || self.ledger.targets().any(|(target, _)| liveness.is_live(target))
    }

    /// Handles a delivery of hints from a stand-in.
    pub(crate) fn take_delivery(
        &mut self,
        from: MemberNumber,
        op: OpId,
        slot: Slot,
        writes: Vec<Write>,
        cx: &mut Context<'_>,
    ) {
        let is_holder = cx.holds(slot);
        let receiving = &self.receiving;
        let is_full =
            receiving.open.len() >= DELIVERIES.get() || receiving.throttled_bytes >= UNANSWERED_BYTES.get();
        let receipt = Receipt {
            to: from,
            op,
            slot,
            bytes: 0,
            verdicts: alloc::vec![Delivered::Refused; writes.len()],
            left: writes.len(),
            lsn: Lsn(0),
        };
        let has_foreign_keys = writes.iter().any(|write| Slot::of(&write.key) != slot);
        if !is_holder || is_full || has_foreign_keys || writes.is_empty() {
            return self.send_receipt(receipt, cx);
        }
        self.receiving.open.insert((from, op), receipt);
        for (at, write) in writes.into_iter().enumerate() {
            cx.look_up(slot, write.key.clone(), Task::TakeHint(from, op, at, Arc::new(write)));
        }
    }

    /// Judges one write of a delivery. `current` is the record of its key.
    pub(crate) fn take_hint(
        &mut self,
        (from, op, at): (MemberNumber, OpId, usize),
        slot: Slot,
        write: &Write,
        current: Current,
        cx: &mut Context<'_>,
    ) {
        let known = current.record.seen.contains(write.dot);
        let admitted = cx
            .storage()
            .admits_for(SpaceUse::of_write(matches!(write.payload, Payload::Value { .. })))
            .is_ok();
        let (verdict, lsn) = match transfers::store(|cx| cx.take(slot, write, current, admitted), cx) {
            Ok((lsn, _)) => (Delivered::Done, lsn),
            // Every owner refuses so old a write: the GC round that raised the write fence has settled the write.
            Err(WriteVerdict::TooOld) => (Delivered::Done, Lsn(0)),
            Err(_) => (Delivered::Refused, Lsn(0)),
        };
        if verdict == Delivered::Done {
            self.ledger.taken += 1;
        }
        // Only writes that are new to this owner cost disk bandwidth.
        if !known
            && lsn > Lsn(0)
            && let Some(receipt) = self.receiving.open.get_mut(&(from, op))
        {
            // Charging a very long value in full would delay the next answer beyond its sender's timeout.
            receipt.bytes += write.key.len() + write.value_bytes().min(UNANSWERED_BYTES.get() / 4);
        }
        self.hint_judged((from, op, at), verdict, lsn, cx);
    }

    /// Records the verdict on one write of a delivery.
    pub(crate) fn hint_judged(
        &mut self,
        (from, op, at): (MemberNumber, OpId, usize),
        verdict: Delivered,
        lsn: Lsn,
        cx: &mut Context<'_>,
    ) {
        // A layout change forgets open deliveries.
        let Some(receipt) = self.receiving.open.get_mut(&(from, op)) else { return };
        if let Some(place) = receipt.verdicts.get_mut(at) {
            *place = verdict;
        }
        receipt.left -= 1;
        receipt.lsn = receipt.lsn.max(lsn);
        if receipt.left == 0
            && let Some(receipt) = self.receiving.open.remove(&(from, op))
        {
            self.answer_delivery(receipt, cx);
        }
    }

    /// Answers a delivery when it is on disk, whatever the durability setting says.
    fn answer_delivery(&mut self, receipt: Receipt, cx: &mut Context<'_>) {
        if receipt.lsn <= cx.storage().durable() {
            return self.delivery_durable(receipt, cx);
        }
        cx.wait_for_sync(receipt.lsn, Waiter::Delivery(Box::new(receipt)));
    }

    /// Queues the acknowledgement of a delivery whose accepted writes are all on disk.
    pub(crate) fn delivery_durable(&mut self, receipt: Receipt, cx: &mut Context<'_>) {
        self.receiving.throttled_bytes += receipt.bytes;
        self.receiving.throttled.push_back(receipt);
        self.send_receipts(cx);
    }

    /// Sends acknowledgements while the budget lasts.
    pub(super) fn send_receipts(&mut self, cx: &mut Context<'_>) {
        // An acknowledgement to another data centre waits for its own rate limit, without blocking other senders.
        let may_answer = |cx: &Context<'_>, receipt: &Receipt| cx.may_fetch_from(receipt.to);
        while transfers::may_step(cx)
            && let Some(next) = self.receiving.throttled.iter().position(|it| may_answer(cx, it))
            && let Some(receipt) = self.receiving.throttled.remove(next)
        {
            cx.fetched(receipt.to, receipt.bytes);
            transfers::charge(receipt.bytes, cx);
            self.receiving.throttled_bytes -= receipt.bytes;
            self.send_receipt(receipt, cx);
        }
    }

    fn send_receipt(&mut self, receipt: Receipt, cx: &mut Context<'_>) {
        let Receipt { to, op, slot, verdicts, .. } = receipt;
        let credit_bytes = if cx.load.busy { BUSY_CREDIT_BYTES.get() } else { IDLE_CREDIT_BYTES.get() };
        if to == cx.config.me {
            return self.delivery_answered(to, op, &verdicts, credit_bytes, cx);
        }
        cx.send(to, Some(slot), 0, Body::DeliverAck { op, verdicts, credit_bytes });
    }
}
