//! Active expiry: in an observed namespace, the proposer decides each expiry without waiting for a read (rule R104).
//! The same happens to the expired keys that an owner may not free by itself (rule R140).

use super::reclaim::is_proposer;
use crate::{
    Knob,
    base::ids::MemberNumber,
    bug::Bug,
    consensus::proposer::Proposer,
    knob,
    local::replica::{Context, FlushMarkers, ObservedSlots},
    operations::rmw::RmwRequest,
    operations::roles::duty_holder,
    protocol::message::{OpId, StampedRecord},
    protocol::task::Task,
    records::slot::Slot,
    records::version::Record,
};
use alloc::{boxed::Box, collections::BTreeMap, vec::Vec};
use bytes::Bytes;

/// The keys of one request. With ordinary values they fit into a small batch.
const KEYS: Knob = knob!(KEYS, 256, 1..=4);
/// Another owner reports a key to the proposer so long after its expiry, in milliseconds, ...
const REPORT_AFTER_MS: u64 = 500;
/// ... and so many keys in a tick. The proposer may merely have a backlog.
const REPORTED_KEYS: Knob = knob!(REPORTED_KEYS, 8, 1..=2);

/// Requests for single keys that are in flight at a time.
const SINGLE_KEYS: Knob = knob!(SINGLE_KEYS, 64, 1..=4);

#[derive(Debug, Default)]
pub(crate) struct ActiveExpiry {
    singles: Vec<OpId>,
    /// The request of each slot that has one.
    requests: BTreeMap<Slot, OpId>,
    /// The reports answered since the last tick. Two owners that both propose would answer each other without a pause.
    answers: usize,
}

impl ActiveExpiry {
    /// Whether ticks should not be rare.
    pub(crate) fn has_work(&self) -> bool {
        !self.requests.is_empty()
    }

    /// An owner has sent its record of a key. If that is a report, the owner may have missed the tombstone, and holds GC back.
    pub(crate) fn answer_report(
        &mut self,
        from: MemberNumber,
        (slot, key): (Slot, &Bytes),
        records: &[StampedRecord],
        cx: &mut Context<'_>,
    ) {
        if ObservedSlots::include(key, cx)
            && self.answers < KEYS.get()
            && is_proposer(slot, cx)
            && let [StampedRecord { record, .. }] = records
            && Record::decode(record.clone()).is_ok_and(|it| cx.is_overdue(slot, key, &it))
        {
            self.answers += 1;
            cx.look_up(slot, key.clone(), Task::SendOwnRecord(from, Box::new(record.clone())));
        }
    }

    /// Has the expiry of the next keys decided, as far as there is room.
    pub(crate) fn decide(
        &mut self,
        mut next: impl FnMut() -> Option<(Slot, Bytes)>,
        mut proposer: Proposer<'_>,
        cx: &mut Context<'_>,
    ) {
        self.singles.retain(|op| proposer.operations.get(*op).is_some());
        while self.singles.len() < SINGLE_KEYS.get()
            && proposer.operations.has_capacity()
            && let Some((slot, key)) = next()
        {
            if cx.owns(slot) && !cx.withholds(slot) {
                self.singles.push(proposer.queue_own((slot, key), RmwRequest::Expire, cx));
            }
        }
    }

    /// Time passed.
    pub(crate) fn tick(&mut self, mut proposer: Proposer<'_>, cx: &mut Context<'_>) {
        self.requests.retain(|_, op| proposer.operations.get(*op).is_some());
        self.answers = 0;
        for slot in ObservedSlots::tick(cx) {
            if !is_proposer(slot, cx) {
                report_overdue(slot, cx);
            } else if cx.clocks.may_collect()
                && !self.requests.contains_key(&slot)
                && proposer.operations.has_capacity()
            {
                let keys = ObservedSlots::take_expired(
                    slot,
                    (cx.config.capacity.small_batch_keys - 1).clamp(1, KEYS.get()),
                    0,
                    cx,
                );
                if !keys.is_empty() {
                    // Any run writes the tombstones of the expired keys that it meets.
                    self.requests.insert(
                        slot,
                        proposer.queue_own(
                            (slot, FlushMarkers::key(slot, cx)),
                            RmwRequest::Reclaim { flushed: keys.into(), finished: None },
                            cx,
                        ),
                    );
                }
            }
        }
    }
}

/// The proposer may have missed the writes of these keys, and anti-entropy can take long to bring them.
fn report_overdue(slot: Slot, cx: &mut Context<'_>) {
    if let Some(proposer) = duty_holder(slot, cx).filter(|it| *it != cx.config.me)
        && !cx.config.bug.is(Bug::MissedKeysNotReported)
    {
        for key in ObservedSlots::take_expired(slot, REPORTED_KEYS.get(), REPORT_AFTER_MS, cx) {
            cx.look_up(slot, key, Task::SendOwnRecord(proposer, Box::default()));
        }
    }
}
