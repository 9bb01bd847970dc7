//! Messages travel in batches. A batch keeps its id on every path, so that it can be sent again.

use crate::limits::ORIGINS;
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_commands::Publication;
use clockwise_core::base::{ids::MemberNumber, varint::Reader};

/// Names one start of a bus. Random and odd.
pub(crate) type ProcessId = u64;

/// One attempt of a process to be the sequencer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Term {
    /// A Lamport clock.
    pub(crate) number: u64,
    pub(crate) member: MemberNumber,
    pub(crate) process: ProcessId,
}

impl Term {
    pub(crate) const ZERO: Term = Term { number: 0, member: MemberNumber(0), process: 0 };
}

/// The batches of one origin keep the order of their numbers on every path.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BatchId {
    /// A process, or one less for the gaps that it sends past the sequencer.
    pub(crate) origin: u64,
    pub(crate) number: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Batch {
    pub(crate) id: BatchId,
    /// In which it was put in order.
    pub(crate) term: Term,
    /// Encoded messages. Without any, the batch signals a gap.
    pub(crate) payload: Bytes,
}

/// Decodes the messages of a batch.
pub fn messages(payload: &Bytes) -> impl Iterator<Item = Publication> + use<> {
    let mut input = Reader::new(payload.clone());
    core::iter::from_fn(move || Publication::decode(&mut input))
}

/// The highest number of each origin. The one that has risen last is at the end.
#[derive(Clone, Default, Debug)]
pub(crate) struct HighWaterMarks(pub(crate) Vec<BatchId>);

impl HighWaterMarks {
    /// Returns whether the batch is a new one.
    pub(crate) fn raise(&mut self, id: BatchId) -> bool {
        match self.0.iter().rposition(|it| it.origin == id.origin) {
            Some(at) if self.0[at].number >= id.number => return false,
            Some(at) => _ = self.0.remove(at),
            None if self.0.len() == ORIGINS => _ = self.0.remove(0),
            None => {}
        }
        self.0.push(id);
        true
    }
}
