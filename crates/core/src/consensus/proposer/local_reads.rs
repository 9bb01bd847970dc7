//! The reads that the holder of a lease answers alone (rule R115), and why a namespace cannot have them.

use crate::{
    base::copies::narrow,
    limits::{EARLY_OWNERS, LEASE_TRIP_MS},
    local::replica::{Context, KnownFlushes, Leases},
    operations::roles::proposes_batches,
    protocol::request::{Ack, Level, ReadAnswer, Receipt},
    records::slot::Slot,
    records::tree,
    records::version::Record,
    time::hlc::Hlc,
};
use bytes::Bytes;

/// This server's copy of a namespace, within one step.
pub(crate) struct OwnCopy {
    slot: Slot,
    flushes: KnownFlushes,
    watermark: Hlc,
}

impl OwnCopy {
    /// `None`: it is not known which keys are flushed.
    pub(super) fn of(slot: Slot, cx: &mut Context<'_>) -> Option<OwnCopy> {
        match KnownFlushes::of(slot, cx) {
            KnownFlushes::Unknown => None,
            flushes => Some(OwnCopy { slot, flushes, watermark: cx.watermarks(slot).watermark }),
        }
    }

    /// `None`: no lease shows that the copy is complete.
    #[inline]
    pub(crate) fn under_lease(slot: Slot, level: Level, cx: &mut Context<'_>) -> Option<OwnCopy> {
        if Leases::allow_read(slot, level, cx) { OwnCopy::of(slot, cx) } else { None }
    }

    /// `None`: the record is not in memory, or is damaged.
    pub(super) fn record(&self, key: &[u8], cx: &mut Context<'_>) -> Option<Record> {
        self.decode(key, cx.record_in_memory(self.slot, key)?)
    }

    fn decode(&self, key: &[u8], stored: Bytes) -> Option<Record> {
        let mut record = Record::decode(stored).ok()?;
        // The root does not cover such a record.
        if tree::collectable_from(&record).is_some_and(|from| from <= self.watermark) {
            return Some(Record::default());
        }
        if self.flushes.marker().is_some_and(|marker| marker.deletes(key, &record)) {
            record.versions.clear();
        }
        Some(record)
    }

    /// The string of a key. The inner `None`: it has no value. `None`: the read needs a request.
    #[inline]
    pub(super) fn string(&self, key: &[u8], cx: &mut Context<'_>) -> Option<Option<Bytes>> {
        let stored = cx.record_in_memory(self.slot, key)?;
        if self.flushes.marker().is_none()
            && let Some(view) = Record::glance(&stored)
            && view.expires_ms.is_none_or(|it| it > cx.now.wall_ms.max(self.watermark.wall_ms()))
        {
            return (!view.typed).then(|| view.value.map(|value| narrow(stored, value)));
        }
        let record = self.decode(key, stored).filter(|it| !is_overdue(it, cx))?;
        match record.plain(cx.now.wall_ms).and_then(|it| it.entry()) {
            Some(entry) => (!entry.typed).then_some(Some(entry.bytes)),
            None => Some(None),
        }
    }

    /// Answers a read of a string under a lease.
    #[inline]
    pub(crate) fn read_string(&self, key: &[u8], cx: &mut Context<'_>) -> Option<Option<Bytes>> {
        self.string(key, cx).inspect(|_| Leases::of(cx).stats.local += 1)
    }

    /// Answers a read of any key under a lease.
    pub(crate) fn read(&self, key: &[u8], cx: &mut Context<'_>) -> Option<ReadAnswer> {
        let mut record = self.record(key, cx).filter(|it| !is_overdue(it, cx))?;
        // The reply is written later, when the value may have expired.
        record.versions.iter_mut().for_each(|it| it.is_found_alive = !it.expired(cx.now.wall_ms));
        Leases::of(cx).stats.local += 1;
        let acks = [Ack { member: cx.config.me, owner: true, durable: false }][..].into();
        Some(ReadAnswer::new(record, Receipt { epoch: cx.layout.epoch(), required: 1, acks }))
    }
}

/// An expiry must be decided before a client sees it (rule R76).
fn is_overdue(record: &Record, cx: &Context<'_>) -> bool {
    !record.versions.is_empty() && record.plain(cx.now.wall_ms).is_none()
}

/// Why a namespace has no local reads although they are switched on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LeaseObstacle {
    /// The slot does not have three owners.
    Owners,
    /// The layout changes.
    LayoutChange,
    /// No other owner is near enough to renew a lease in time. Only the proposer knows that.
    Distance,
}

impl LeaseObstacle {
    pub(crate) fn of(slot: Slot, cx: &Context<'_>) -> Option<LeaseObstacle> {
        let is_near = |it: &_| cx.is_live(*it) && cx.liveness.fastest_ms(*it) <= LEASE_TRIP_MS;
        if cx.layout_record.next().is_some() {
            Some(LeaseObstacle::LayoutChange)
        } else if cx.layout.owners(slot).len() != EARLY_OWNERS {
            Some(LeaseObstacle::Owners)
        } else if proposes_batches(slot, cx) && !cx.other_owners(slot).iter().any(is_near) {
            Some(LeaseObstacle::Distance)
        } else {
            None
        }
    }
}
