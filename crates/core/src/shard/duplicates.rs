//! Recognises an offer that arrives twice, as an anti-replay window does.
//!
//! A coordinator mints its write again if all owners have declined it. So an owner must judge an offer once: it must neither accept a
//! duplicate after a refusal, nor decline a duplicate after an acceptance.

use crate::{
    base::{ids::MemberNumber, small_map::SmallMap},
    protocol::message::{Body, Message, OpId, Terms},
    records::{slot::Slot, version::Record},
    time::hlc::Hlc,
};
use alloc::vec::Vec;

/// How many offers of each peer are remembered.
const WINDOW: usize = 128;

/// The latest offers of one peer.
#[derive(Debug, Default)]
struct PeerOffers {
    /// The number, the operation and the slot of each. Two shards of the peer may use the same number and operation.
    latest: Vec<(u64, OpId, Slot)>,
    /// How many have arrived. Once the window is full, each replaces the oldest.
    count: usize,
    highest: u64,
}

/// The latest offers that a shard has received.
#[derive(Debug, Default)]
pub(super) struct ReceivedOffers {
    peers: SmallMap<MemberNumber, PeerOffers>,
}

impl ReceivedOffers {
    /// Notes a write with this time, if it is an offer. False: that offer has arrived before.
    #[inline]
    pub(super) fn is_new_write(
        &mut self,
        (from, op, terms): (MemberNumber, OpId, Terms),
        slot: Slot,
        time: impl FnOnce() -> Option<Hlc>,
    ) -> bool {
        terms == Terms::Store || time().is_none_or(|time| self.is_new(from, op, slot, time.0))
    }

    /// The same for any message.
    pub(super) fn is_new_message(&mut self, from: MemberNumber, message: &Message) -> bool {
        match (&message.body, message.slot) {
            (Body::Write { op, terms, write }, Some(slot)) => {
                self.is_new_write((from, *op, *terms), slot, || Some(write.time))
            }
            (Body::Overwrite { op, terms, record, .. }, Some(slot)) => {
                self.is_new_write((from, *op, *terms), slot, || Record::time_of(record))
            }
            _ => true,
        }
    }

    /// Notes an offer. False: it has arrived before.
    #[inline]
    fn is_new(&mut self, from: MemberNumber, op: OpId, slot: Slot, number: u64) -> bool {
        let PeerOffers { latest, count, highest } = self.peers.entry(from).or_default();
        // Numbers mostly rise, so few offers need the search.
        if number <= *highest && latest.contains(&(number, op, slot)) {
            return false;
        }
        *highest = number.max(*highest);
        match latest.get_mut(*count % WINDOW) {
            Some(oldest) => *oldest = (number, op, slot),
            None => latest.push((number, op, slot)),
        }
        *count = count.wrapping_add(1);
        true
    }
}
