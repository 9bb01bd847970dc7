//! The orderly stop of a server, so that no request in flight loses its answer.
//!
//! A stopping server notifies its peers, once for each of its cells. A peer then sends the server no new work, and answers when the
//! operations that waited for the server have ended. The server closes its links when all peers have answered.
//!
//! This module does not limit how long that takes: the program does.

use super::Coordinator;
use crate::{
    base::ids::MemberNumber,
    base::small_map::SmallMap,
    limits::CELLS,
    local::replica::Context,
    protocol::message::{Body, OpId},
    protocol::task::Members,
    records::slot::Slot,
};
use alloc::{collections::BTreeSet, vec::Vec};

#[derive(Debug)]
struct StoppingPeer {
    /// The cells for which the peer awaits an answer, each identified by one of its slots.
    cells: BTreeSet<Slot>,
    /// The operations that waited for the peer when its `Stopping` message arrived.
    operations: Vec<OpId>,
}

/// The progress of this server's own stop, and of the stops of its peers.
#[derive(Debug, Default)]
pub(crate) struct Drain {
    /// Once this server stops: the peers that have not answered, for each cell.
    awaited: Option<BTreeSet<(MemberNumber, Slot)>>,
    leaving: SmallMap<MemberNumber, StoppingPeer>,
}

impl Drain {
    /// This server begins to stop.
    pub(crate) fn begin(&mut self, cx: &mut Context<'_>) {
        let peers: Members = cx.liveness.linked().collect();
        let awaited = self.awaited.insert(BTreeSet::new());
        let (shard, shards) = (cx.config.shard, cx.config.shards);
        for cell in (0..CELLS).filter(|cell| cell % shards == shard).filter_map(Slot::new) {
            let answers = peers.iter().filter(|peer| cx.liveness.is_live(**peer));
            awaited.extend(answers.map(|peer| (*peer, cell)));
            cx.send_all(peers.clone(), Some(cell), 0, Body::Stopping);
        }
    }

    /// Whether this server is shutting down.
    pub(crate) fn has_begun(&self) -> bool {
        self.awaited.is_some()
    }

    /// Whether all peers have answered this server's `Stopping` messages.
    pub(crate) fn is_done(&self) -> bool {
        self.awaited.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Whether a peer waits for an answer.
    pub(crate) fn has_work(&self) -> bool {
        !self.leaving.is_empty()
    }

    /// A peer has sent `Stopping` for a cell.
    pub(crate) fn peer_stops(&mut self, peer: MemberNumber, cell: Slot, coordinator: &mut Coordinator) {
        let leaving = || StoppingPeer { cells: BTreeSet::new(), operations: coordinator.waiting_for(peer) };
        self.leaving.entry(peer).or_insert_with(leaving).cells.insert(cell);
    }

    /// A peer has nothing in flight with this server.
    pub(crate) fn peer_drained(&mut self, peer: MemberNumber, cell: Slot) {
        self.awaited.iter_mut().for_each(|awaited| _ = awaited.remove(&(peer, cell)));
    }

    /// The link to a peer went down.
    pub(crate) fn peer_lost(&mut self, peer: MemberNumber) {
        self.leaving.remove(&peer);
        self.awaited.iter_mut().for_each(|awaited| awaited.retain(|(other, _)| *other != peer));
    }

    /// Time passed: answers the peers for which no operation waits any more.
    pub(crate) fn tick(&mut self, coordinator: &mut Coordinator, cx: &mut Context<'_>) {
        // Repeats `Stopping`, because a full link drops the request or the answer.
        self.awaited.iter().flatten().for_each(|&(peer, cell)| cx.send(peer, Some(cell), 0, Body::Stopping));
        self.leaving.retain(|&peer, leaving| {
            leaving.operations.retain(|op| coordinator.waits_for(*op, peer));
            if leaving.operations.is_empty() {
                leaving.cells.iter().for_each(|cell| cx.send(peer, Some(*cell), 0, Body::Drained));
            }
            !leaving.operations.is_empty()
        });
    }
}
