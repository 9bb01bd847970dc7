//! The requests of proposers that wait for records from the disk, and the attached batches that have had their answer.

use crate::{base::ids::MemberNumber, limits::SLOTS, protocol::message::BatchRequest, records::slot::Slot};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};

/// A request of a proposer.
#[derive(Debug)]
pub(crate) struct Waiting {
    pub(crate) from: MemberNumber,
    pub(crate) round: u64,
    pub(crate) request: BatchRequest,
    pub(crate) bytes: usize,
    pub(crate) is_large: bool,
    /// It is refused if its records are not in memory by then, nor after several loads. In monotonic milliseconds.
    pub(crate) until_ms: u64,
    pub(crate) loads: u8,
}

/// The requests that wait for records.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    pub(crate) slots: BTreeMap<Slot, VecDeque<Waiting>>,
    /// Of the small requests and of the large ones.
    pub(crate) bytes: [usize; 2],
}

impl Inbox {
    /// Whether a new request of a slot would be served at once.
    pub(crate) fn is_idle(&self, slot: Slot) -> bool {
        !self.slots.contains_key(&slot)
    }
}

/// For each slot, the highest number of an attached batch that this owner has answered. Empty before the first one.
///
/// A proposer runs the requests of a declined batch again. So an owner judges each attached batch only once, however often it arrives.
#[derive(Debug, Default)]
pub(crate) struct JudgedBatches(Vec<u64>);

impl JudgedBatches {
    pub(crate) fn of(&mut self, slot: Slot) -> &mut u64 {
        self.0.resize(usize::from(SLOTS), 0);
        &mut self.0[usize::from(slot.number() % SLOTS)]
    }
}
