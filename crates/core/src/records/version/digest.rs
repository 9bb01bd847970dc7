//! The digest of a record. Two replicas with the same digest have the same versions.
//!
//! It depends only on slot, key, `seen`, mark and the write that carried the retry tokens, because `hi` and the versions follow from these.
//! So the digest stays the same when the bytes of an expired value are freed. It does not detect damaged bytes: block checksums and the
//! scrub do.

use super::{COUNTER_MAX, DotSet, Mark, Record};
use crate::{
    base::ids::{Actor, Dot},
    base::sip::Sip,
    limits::{DOT_RANGES, STORED_KEY_BYTES},
    records::slot::Slot,
};

/// Set in the counter of a repeat whose version is gone (rule R68). No counter has this bit.
const DROPPED_REPEAT: u64 = COUNTER_MAX + 1;

/// The cluster's key for digests (in the layout).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DigestKey(pub [u8; 16]);

impl core::fmt::Debug for DigestKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("DigestKey(..)")
    }
}

impl DigestKey {
    /// A 128-bit hash that identifies a key.
    pub(crate) fn name(&self, key: &[u8]) -> u128 {
        let mut sip = Sip::new_128(&self.0);
        sip.bytes(key);
        sip.finish_128()
    }

    /// 128 bits of keyed SipHash-1-3 over (slot, key, seen, mark, writer of the retries). 0 for the empty record, so that "no record" is equal
    /// on all servers.
    pub fn digest(&self, slot: Slot, key: &[u8], record: &Record) -> u128 {
        let by = record.retries.as_ref().map(|(by, _)| *by);
        let flag = if record.has_dropped_repeat() { DROPPED_REPEAT } else { 0 };
        self.digest_of(
            slot,
            key,
            &record.seen,
            record.mark,
            by.map(|by| Dot { counter: by.counter | flag, ..by }),
        )
    }

    /// Like [`DigestKey::digest`], from the parts of a record. `by`: the write that carried the retry tokens.
    pub(crate) fn digest_of(
        &self,
        slot: Slot,
        key: &[u8],
        seen: &DotSet,
        mark: Mark,
        by: Option<Dot>,
    ) -> u128 {
        if seen.is_empty() {
            return 0;
        }
        let mut sip = Sip::new_128(&self.0);
        let ranges = seen.ranges();
        sip.word(head(slot, key.len(), ranges.len()));
        sip.bytes(key);
        for range in ranges {
            sip.word(actor_bits(range.actor));
            sip.word(range.lo);
            sip.word(range.hi);
        }
        mark_words(mark).into_iter().for_each(|word| sip.word(word));
        if let Some(by) = by {
            sip.word(actor_bits(by.actor));
            sip.word(by.counter);
        }
        sip.finish_128()
    }
}

/// The lengths come first, so that no two inputs give the same bytes.
fn head(slot: Slot, key_bytes: usize, ranges: usize) -> u64 {
    const { assert!(STORED_KEY_BYTES < 1 << 16 && DOT_RANGES < 1 << 32) };
    u64::from(slot.number()) << 48 | (key_bytes as u64) << 32 | ranges as u64
}

/// "No mark" is all zeros. No real mark encodes like that, because counters start at 1.
fn mark_words(mark: Mark) -> [u64; 3] {
    match mark {
        Some((time, Dot { actor, counter })) => [time.0, actor_bits(actor), counter],
        None => [0; 3],
    }
}

fn actor_bits(actor: Actor) -> u64 {
    u64::from(actor.member.0) << 32 | u64::from(actor.incarnation)
}
