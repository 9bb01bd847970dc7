//! Fills a slot that is being rebuilt, without lookups and log entries (rule R109).

use super::{Context, Current};
use crate::{
    Knob,
    base::ids::Lsn,
    knob,
    local::replica::transfers,
    protocol::outbox::Forgets,
    records::version::{self, Record},
    records::{slot::Slot, storage::Probe},
};
use bytes::Bytes;

/// So many keys are prefetched together, so that their cache misses overlap.
pub(crate) const PREFETCHED_KEYS: Knob = knob!(PREFETCHED_KEYS, 32, 1..=2);

/// Stores the records of keys that the slot does not have, up to the first one that is refused, and passes each to `on_stored`. The
/// caller has checked their stamp (R5). Returns the position that must be flushed, if the log was skipped.
pub(crate) fn append(
    slot: Slot,
    records: &[(Bytes, Bytes)],
    may_skip_log: bool,
    cx: &mut Context<'_>,
    mut on_stored: impl FnMut(&[u8], &Record, &Context<'_>),
) -> Option<Lsn> {
    let none =
        Current { record: Record::default(), encoded: Bytes::new(), lsn: Lsn(0), probe: Probe::default() };
    let (meta, mut last) = (cx.slot_meta(slot), None);
    // A record may end a proposal, and answers then wait for its position in the log.
    let skips_log = cx.store.skip_log(slot, may_skip_log && !cx.replica.acceptor.has_proposals_in(slot));
    let before = cx.before(slot, &[], &none);
    transfers::store(
        |cx| {
            for (at, (key, encoded)) in records.iter().enumerate() {
                if at.is_multiple_of(PREFETCHED_KEYS.get()) {
                    records[at..]
                        .iter()
                        .take(PREFETCHED_KEYS.get())
                        .for_each(|(key, _)| cx.store.prefetch(slot, key));
                }
                crate::slow_assert!(
                    cx.store.get_from_memory(slot, key).is_none_or(|(stored, _)| stored.is_empty()),
                    "R109: only new keys are appended"
                );
                let Ok(record) = Record::decode(encoded.clone()) else { return };
                if version::amnesia(&none.record, &meta, cx.actor(), &record.seen) {
                    cx.take_incarnation(Forgets::Told);
                }
                if !record.is_known_to(&none.record) {
                    let Ok(lsn) = cx.keep(slot, key, &before, &record) else { return };
                    last = Some(lsn);
                }
                on_stored(key, &record, cx);
            }
        },
        cx,
    );
    cx.store.skip_log(slot, false);
    last.filter(|_| skips_log)
}

/// Begins to flush what was appended to the slot's cell.
pub(crate) fn flush(slot: Slot, cx: &mut Context<'_>) {
    cx.store.flush_unlogged(slot);
}

/// Whether what was appended up to this position is durable.
pub(crate) fn is_flushed(slot: Slot, lsn: Lsn, cx: &Context<'_>) -> bool {
    lsn <= cx.store.flushed(slot)
}

/// Has the records so far counted, with the leaves and ranges for this number of keys.
pub(crate) fn presize(slot: Slot, keys: u64, cx: &mut Context<'_>) {
    if cx.config.anti_entropy {
        cx.replica.trees.presize(slot, keys);
    }
}

/// Whether an urgent count of the slot is running.
pub(crate) fn is_counting(slot: Slot, cx: &Context<'_>) -> bool {
    cx.replica.trees.is_counting(slot)
}

/// Has the slot's sums counted again.
pub(crate) fn recount(slot: Slot, cx: &mut Context<'_>) {
    cx.replica.trees.suspect(slot);
}
