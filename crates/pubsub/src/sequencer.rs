//! Puts batches in order, and sends each to the servers that have subscribers for it.

use crate::{
    batch::{Batch, BatchId, HighWaterMarks, Term, messages},
    interest::Interest,
    limits::{LAG_BYTES, MATCH_STEPS},
    peers::Peers,
};
use alloc::{collections::VecDeque, vec, vec::Vec};
use bytes::Bytes;
use clockwise_core::base::ids::MemberNumber;

/// A batch that has its place.
pub(crate) struct Sequenced {
    pub(crate) publisher: MemberNumber,
    pub(crate) number: u64,
    pub(crate) counts: Vec<u32>,
    /// The batch, if this server's own subscribers need it.
    pub(crate) own: Option<Batch>,
}

#[derive(Debug, Default)]
pub(crate) struct Sequencer {
    /// Each server bounds what it forwards.
    waiting: VecDeque<(MemberNumber, BatchId, Bytes)>,
    pub(crate) sequenced: HighWaterMarks,
    /// When the last batch was put in order, in monotonic milliseconds.
    pub(crate) active_ms: Option<u64>,
}

impl Sequencer {
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn push(&mut self, publisher: MemberNumber, id: BatchId, payload: Bytes) {
        if !self.waiting.iter().any(|(_, other, _)| *other == id) {
            self.waiting.push_back((publisher, id, payload));
        }
    }

    /// The peer forwards its batches again, from the first one that has no answer.
    pub(crate) fn on_reset(&mut self, peer: MemberNumber) {
        self.waiting.retain(|(publisher, ..)| *publisher != peer);
    }

    /// Whether a batch waits, and no peer needs backpressure.
    pub(crate) fn is_ready(&self, peers: &Peers) -> bool {
        !self.is_idle()
            && peers.all.values().all(|it| !it.is_reachable() || it.session.backlog_bytes() < LAG_BYTES.get())
    }

    /// Sends the next batch. The work of matching is added to `steps`.
    pub(crate) fn next(
        &mut self,
        term: Term,
        own: &Interest,
        peers: &mut Peers,
        steps: &mut usize,
    ) -> Option<Sequenced> {
        let (publisher, id, payload) = self.waiting.pop_front()?;
        let (all, is_new) = (Vec::from_iter(messages(&payload)), self.sequenced.raise(id));
        let (batch, mut counts) = (Batch { id, term, payload }, vec![(0_u32, false); all.len()]);
        let mut needs = |interest: &Interest, is_counted: bool| {
            let (mut is_needed, most_steps) = (all.is_empty(), *steps + 8 * MATCH_STEPS);
            for (message, (count, is_sent)) in all.iter().zip(&mut counts) {
                let found = if *steps < most_steps {
                    interest.matches(message.is_sharded, &message.channel, steps)
                } else {
                    Some(0)
                };
                (is_needed, *is_sent) = (is_needed | found.is_some(), *is_sent | found.is_some());
                *count = count.saturating_add(if is_counted { found.unwrap_or(0) } else { 0 });
            }
            is_needed && is_new
        };
        for peer in peers.all.values_mut() {
            peer.has_sequenced = true;
            // The subscribers of an unreachable server have probably gone, and a publisher may wait for as many answers as it has counted.
            if needs(&peer.interest, peer.is_reachable()) {
                peer.deliver(peer.session.id.peer, batch.clone());
            }
        }
        let own = needs(own, true).then_some(batch);
        // But 0 says that nobody gets the message.
        let counts = counts.into_iter().map(|(count, is_sent)| count.max(is_sent.into())).collect();
        Some(Sequenced { publisher, number: id.number, counts, own })
    }
}
