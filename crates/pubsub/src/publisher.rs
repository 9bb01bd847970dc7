//! Keeps this server's batches until a sequencer has put them in order.

use crate::{
    batch::{BatchId, ProcessId},
    limits::FORWARDED_BATCHES,
};
use alloc::collections::VecDeque;
use bytes::Bytes;
use clockwise_core::base::ids::MemberNumber;

#[derive(Debug)]
pub(crate) struct Publisher<T> {
    pending: VecDeque<(Bytes, Option<T>)>,
    /// The last of them is a gap that no sequencer has got yet.
    has_unsent_gap: bool,
    /// Of the first pending batch.
    first: BatchId,
    /// The server that has got the first so many of them.
    forwarded: Option<(MemberNumber, usize)>,
}

impl<T> Publisher<T> {
    pub(crate) fn new(origin: ProcessId) -> Publisher<T> {
        Publisher {
            pending: VecDeque::new(),
            has_unsent_gap: false,
            first: BatchId { origin, number: 1 },
            forwarded: None,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    pub(crate) fn push(&mut self, payload: Bytes, waiter: T) {
        self.pending.push_back((payload, Some(waiter)));
        self.has_unsent_gap = false;
    }

    /// A gap that was forwarded cannot stand for a later loss: subscribers may have it already.
    pub(crate) fn push_gap(&mut self) {
        if !core::mem::replace(&mut self.has_unsent_gap, true) {
            self.pending.push_back((Bytes::new(), None));
        }
    }

    /// The next batch for a sequencer. A new sequencer gets all pending ones, which keeps their order.
    pub(crate) fn next_for(&mut self, sequencer: MemberNumber) -> Option<(BatchId, Bytes)> {
        self.forwarded.take_if(|(to, _)| *to != sequencer);
        let (_, count) = self.forwarded.get_or_insert((sequencer, 0));
        if *count == FORWARDED_BATCHES.get() {
            return None;
        }
        let (payload, _) = self.pending.get(*count)?;
        let id = BatchId { number: self.first.number + *count as u64, ..self.first };
        *count += 1;
        self.has_unsent_gap &= *count < self.pending.len();
        Some((id, payload.clone()))
    }

    /// Ends a batch. `None`: it is a gap, or another sequencer has answered before.
    pub(crate) fn on_sequenced(&mut self, number: u64) -> Option<T> {
        if number != self.first.number {
            return None;
        }
        let (_, waiter) = self.pending.pop_front()?;
        self.first.number += 1;
        self.forwarded = self.forwarded.map(|(to, count)| (to, count.saturating_sub(1)));
        waiter
    }

    pub(crate) fn on_reset(&mut self, peer: MemberNumber) {
        self.forwarded.take_if(|(to, _)| *to == peer);
    }
}
