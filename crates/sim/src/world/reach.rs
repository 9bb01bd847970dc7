//! Checks that a read counts stand-ins only if the client's server cannot reach enough owners.
//!
//! The history of the clients does not show who reached whom. So this check watches the links: a server has reached a peer if that peer has
//! answered its pings throughout the read.

use crate::server::SimServer;
use clockwise_core::{
    base::ids::MemberNumber,
    limits::SILENT_MS,
    protocol::request::{Op, Outcome, ReadAnswer, Request},
    protocol::{message::Body, outbox::Event},
    records::slot::Slot,
};
use std::{collections::BTreeMap, ops::Range};

/// An answer to a ping proves the link for this long, in microseconds.
const PROOF_US: u64 = SILENT_MS * 1_000 / 2;

/// Who has reached whom, and the reads under way. Times are in microseconds.
#[derive(Debug, Default)]
pub(super) struct ReachCheck {
    /// By server, peer and shard: the latest time in which the link was proven without a gap.
    proven: BTreeMap<(usize, MemberNumber, usize), Range<u64>>,
    /// By server and operation: the slot, and when the read arrived.
    reads: BTreeMap<(usize, u64), (Slot, u64)>,
}

impl ReachCheck {
    pub(super) fn note_request(&mut self, id: (usize, u64), request: &Request, now_us: u64) {
        if request.op == Op::Get {
            self.reads.insert(id, (request.slot(), now_us));
        }
    }

    pub(super) fn note_message(&mut self, link: (usize, MemberNumber, usize), body: &Body, now_us: u64) {
        if let Body::Pong { .. } = body {
            let unbroken = self.proven.get(&link).filter(|proven| proven.contains(&now_us));
            self.proven.insert(link, unbroken.map_or(now_us, |proven| proven.start)..now_us + PROOF_US);
        }
    }

    pub(super) fn note_events(&mut self, server: usize, events: &[Event]) {
        for event in events {
            if let Event::PeerAlive(peer) | Event::PeerSuspected(peer) = event {
                self.forget(server, *peer);
            }
        }
    }

    /// A server has changed its verdict on a peer.
    pub(super) fn forget(&mut self, server: usize, peer: MemberNumber) {
        self.proven.retain(|link, _| (link.0, link.1) != (server, peer));
    }

    /// Judges the outcome of a request. Reads during a layout change are left out, because a receipt names only one level.
    pub(super) fn check(
        &mut self,
        id: (usize, u64),
        outcome: &Outcome,
        host: &SimServer,
        now_us: u64,
    ) -> Result<(), String> {
        let (Some((slot, began_us)), Outcome::Read(ReadAnswer { receipt, .. }), Some(process)) =
            (self.reads.remove(&id), outcome, &host.process)
        else {
            return Ok(());
        };
        let (required, index) = (usize::from(receipt.required), host.shard_of(Some(slot)));
        let shard = &process.units[index].shard;
        let owners = || receipt.acks.iter().filter(|ack| ack.owner);
        let counts_stand_ins = owners().count() < required.min(receipt.acks.len());
        if !counts_stand_ins || shard.record().next().is_some() || shard.record().epoch() != receipt.epoch {
            return Ok(());
        }
        let is_reached = |owner: &&MemberNumber| match self.proven.get(&(id.0, **owner, index)) {
            Some(proven) => proven.start < began_us && now_us < proven.end && shard.is_live(**owner),
            None => **owner == host.number && owners().any(|ack| ack.member == host.number),
        };
        let reached: Vec<_> = shard.layout().owners(slot).iter().filter(is_reached).collect();
        if reached.len() < required {
            return Ok(());
        }
        Err(format!(
            "read {} counts stand-ins although {} reaches {reached:?}: {receipt:?}",
            id.1, host.number
        ))
    }
}
