//! Quorum reads in which only the coordinator reads a file (rule R111).

use super::{Context, KnownFlushes};
use crate::{
    Knob,
    bug::Bug,
    knob,
    local::replica::DecisionWaiters,
    records::slot::Slot,
    records::tree::{self, Item, ReadProof},
    records::version::{Record, RecordHeader},
};

/// An owner with another sum sends its whole record. For a longer record that would cost more than proofs save.
const PROVEN_BYTES: Knob = knob!(PROVEN_BYTES, 16 * 1024, 32..=256);

impl ReadProof {
    /// The proof for the record that this server has just looked up, if the other owners would probably read a file too.
    #[inline]
    pub(crate) fn of_lookup(slot: Slot, key: &[u8], stored: &[u8], cx: &Context<'_>) -> Option<ReadProof> {
        if cx.store.came_from_file(slot, key, stored) {
            ReadProof::of_record(slot, key, stored, cx)
        } else {
            None
        }
    }

    #[inline(never)]
    fn of_record(slot: Slot, key: &[u8], stored: &[u8], cx: &Context<'_>) -> Option<ReadProof> {
        if stored.is_empty() || stored.len() > PROVEN_BYTES.get() || !cx.has_one_dc() {
            return None;
        }
        let digest_key = &cx.layout.spec().digest_key;
        let item = match RecordHeader::of(stored) {
            Some(header) => Item::of_header(digest_key, slot, key, &header),
            None => cx.item(slot, key, &Record::decode(bytes::Bytes::copy_from_slice(stored)).ok()?),
        };
        ReadProof::new(item, tree::key_hash(digest_key, key), &cx.storage().sums(slot)?)
    }

    /// Whether this owner has the coordinator's record at this moment.
    pub(super) fn holds(self, slot: Slot, key: &[u8], cx: &Context<'_>) -> bool {
        let hash = tree::key_hash(&cx.layout.spec().digest_key, key);
        cx.storage().sums(slot).is_some_and(|sums| self.holds_for(hash, &sums))
            || cx.config.bug.is(Bug::SumNotCompared)
    }

    /// Whether this owner may answer that it has the same record, without a lookup.
    #[inline(never)]
    pub(crate) fn confirms(self, slot: Slot, key: &[u8], is_strict: bool, cx: &mut Context<'_>) -> bool {
        let confirms = cx.holds(slot)
            && !cx.withholds(slot)
            // Queued steps and parked tasks came first, and may change the record.
            && cx.steps.is_empty()
            && !cx.is_parked(slot, key)
            && !DecisionWaiters::must_wait(slot, key, is_strict, cx)
            && self.holds(slot, key, cx)
            // The sums include changes that are not durable yet.
            && (!is_strict || cx.store.position_of(slot, key).is_some_and(|lsn| cx.may_answer(lsn)))
            // Without its record, the key counts as older than any flush.
            && !KnownFlushes::may_cover(slot, key, &Record::default(), cx);
        cx.replica.reads_without_lookup += u64::from(confirms);
        confirms
    }
}
