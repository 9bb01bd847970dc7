//! The other members, each with its session. What is known about a peer ends with that session.

use crate::{
    batch::{Batch, BatchId, HighWaterMarks, ProcessId, Term},
    frame::Item,
    interest::Interest,
    limits::{LOST_MS, RELAY_BYTES, SILENT_MS},
    session::{Session, SessionId},
    view::View,
};
use alloc::vec::Vec;
use bytes::Bytes;
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};

#[derive(Debug, Default)]
pub(crate) struct Peer {
    pub(crate) session: Session,
    pub(crate) interest: Interest,
    /// All its subscriptions have arrived, if this server is an owner.
    pub(crate) has_synced: bool,
    /// It answers pings.
    pub(crate) is_live: bool,
    /// Since when it does not, or acknowledges nothing.
    pub(crate) unreached_since_ms: Option<u64>,
    /// It has sent `Leave`, or this server has.
    pub(crate) is_leaving: bool,
    pub(crate) is_told_of_leave: bool,
    /// The subscribers have had a gap since it became unreachable, or it had left before the session was reset.
    is_written_off: bool,
    /// It has been sent a gap, because its subscriptions are not known.
    is_passed_over: bool,
    /// This server has put batches in order during the session.
    pub(crate) has_sequenced: bool,
    /// The last `Suspects` from it, and to it.
    pub(crate) suspects: Vec<MemberNumber>,
    told_suspects: Vec<MemberNumber>,
    queued: HighWaterMarks,
}

impl Peer {
    pub(crate) fn is_reachable(&self) -> bool {
        self.unreached_since_ms.is_none()
    }

    /// Whether the end of its process would be a gap.
    pub(crate) fn may_hold_messages(&self) -> bool {
        self.session.id.peer != 0 && !self.is_leaving && !self.is_written_off
    }

    /// Queues a batch for the peer's subscribers, unless it has come before from another sequencer.
    pub(crate) fn deliver(&mut self, process: ProcessId, batch: Batch) {
        if self.queued.raise(batch.id) {
            self.session.push(Item::Deliver(process, batch));
        }
    }
}

#[derive(Debug)]
pub(crate) struct Peers {
    pub(crate) me: MemberNumber,
    pub(crate) process: ProcessId,
    pub(crate) all: SmallMap<MemberNumber, Peer>,
    /// The clock of all timeouts. It leaves out the stalls of this server.
    pub(crate) now_ms: u64,
    gaps: u64,
}

impl Peers {
    pub(crate) fn new(me: MemberNumber, process: ProcessId) -> Peers {
        Peers { me, process, all: SmallMap::new(), now_ms: 0, gaps: 0 }
    }

    /// Follows the server's view of who is live.
    pub(crate) fn follow(&mut self, view: &View) {
        for (member, is_live) in &view.peers {
            let peer = self.all.entry(*member).or_default();
            if *is_live && !peer.is_live {
                peer.session.restart_timeout();
                peer.session.greet();
            }
            peer.is_live = *is_live;
            let is_reachable = *is_live && peer.session.waited_ms(self.now_ms) < SILENT_MS;
            peer.is_written_off &= !is_reachable;
            peer.unreached_since_ms = (!is_reachable).then(|| peer.unreached_since_ms.unwrap_or(self.now_ms));
        }
    }

    /// True once for a peer that may hold messages, when it has been unreachable for too long.
    pub(crate) fn write_off_lost(&mut self) -> bool {
        let mut has_lost = false;
        for peer in self.all.values_mut().filter(|it| it.may_hold_messages()) {
            peer.is_written_off =
                peer.unreached_since_ms.is_some_and(|since_ms| since_ms + LOST_MS <= self.now_ms);
            has_lost |= peer.is_written_off;
        }
        has_lost
    }

    /// Whether a batch of the sharded keyspace may be sent: the subscriptions of all reachable peers are known. Other peers
    /// whose subscriptions are unknown get a gap.
    pub(crate) fn pass_over_unknown(&mut self) -> bool {
        let unknown = self.all.iter().filter(|(_, it)| !it.has_synced);
        if unknown.clone().any(|(_, it)| it.is_reachable()) {
            return false;
        }
        for member in Vec::from_iter(unknown.filter(|(_, it)| !it.is_passed_over).map(|(member, _)| *member))
        {
            self.all.entry(member).and_modify(|it| it.is_passed_over = true);
            self.send_gap(member);
        }
        true
    }

    pub(crate) fn send(&mut self, to: MemberNumber, item: Item) {
        self.all.entry(to).and_modify(|peer| peer.session.push(item));
    }

    pub(crate) fn broadcast(&mut self, item: &Item) {
        self.all.values_mut().for_each(|peer| peer.session.push(item.clone()));
    }

    /// For how long the server of a term has been unreachable, if it is.
    pub(crate) fn unreached_ms(&self, term: &Term) -> Option<u64> {
        Some(self.now_ms - self.all.get(&term.member)?.unreached_since_ms?)
    }

    /// Where this server sends its batches: to the proposer, or else to the first owner that it reaches, or else to itself.
    pub(crate) fn sequencer(&self, view: &View) -> MemberNumber {
        if view.is_sharded {
            return self.me;
        }
        let serves = |member: &&MemberNumber| match self.all.get(member) {
            Some(peer) => peer.is_reachable() && !peer.is_leaving,
            None => **member == self.me && !view.is_stopping,
        };
        view.proposer.iter().chain(&view.owners).find(serves).copied().unwrap_or(self.me)
    }

    /// An owner tells the servers with subscribers which owners do not answer it.
    pub(crate) fn report_suspects(&mut self, view: &View) {
        if view.is_sharded || !view.owners.contains(&self.me) {
            return;
        }
        let silent = view.peers.iter().filter(|(member, is_live)| !is_live && view.owners.contains(member));
        let suspects = Vec::from_iter(silent.map(|(member, _)| *member));
        for peer in self
            .all
            .values_mut()
            .filter(|it| it.is_live && it.interest.bytes() > 0 && it.told_suspects != suspects)
        {
            peer.told_suspects.clone_from(&suspects);
            peer.session.push(Item::Suspects(suspects.clone()));
        }
    }

    /// Whether an unreachable owner may still decide writes. It cannot if a majority of the owners is reachable, and none of them hears it.
    pub(crate) fn has_hidden_owner(&self, view: &View) -> bool {
        let owners = view.owners.iter().filter_map(|member| Some((member, self.all.get(member)?)));
        let mut unreached = owners.clone().filter(|(_, it)| !it.is_reachable());
        let is_heard =
            |member| owners.clone().any(|(_, it)| it.is_reachable() && !it.suspects.contains(member));
        2 * unreached.clone().count() >= view.owners.len()
            || unreached.any(|(member, it)| it.is_live || is_heard(member))
    }

    /// Whether the other owners could miss a term of this server. Half of them are enough: during a move, the owners are those of two layouts.
    pub(crate) fn is_cut_off(&self, view: &View) -> bool {
        let reached = view.owners.iter().filter(|it| self.all.get(it).is_none_or(Peer::is_reachable)).count();
        2 * reached < view.owners.len() || reached < view.owners.len().min(2)
    }

    fn gap(&mut self) -> Batch {
        self.gaps += 1;
        Batch {
            id: BatchId { origin: self.process - 1, number: self.gaps },
            term: Term::ZERO,
            payload: Bytes::new(),
        }
    }

    pub(crate) fn send_gap(&mut self, to: MemberNumber) {
        let gap = self.gap();
        self.all.entry(to).and_modify(|peer| peer.deliver(0, gap));
    }

    /// Replaces a session. The new one begins with a gap if the peer may lack batches of the old one.
    pub(crate) fn reset(&mut self, member: MemberNumber, id: SessionId, may_keep: bool) {
        let Some(peer) = self.all.get_mut(&member) else { return };
        let is_batch = |item: &&Item| matches!(item, Item::Deliver(..));
        // The first contact with a peer that knew this server's previous process is a reset too, but must lose nothing.
        let is_first_contact = may_keep && peer.session.is_unused();
        let kept =
            Vec::from_iter(peer.session.unacked().filter(|it| is_first_contact && is_batch(it)).cloned());
        let has_gap = peer.has_sequenced || kept.is_empty() && peer.session.unacked().any(|it| is_batch(&it));
        let Peer { is_live, unreached_since_ms, .. } = *peer;
        let is_written_off = id.peer == peer.session.id.peer && (peer.is_written_off || peer.is_leaving);
        *peer = Peer {
            session: Session::new(id),
            is_live,
            unreached_since_ms,
            is_written_off,
            ..Peer::default()
        };
        peer.session.greet();
        kept.into_iter().for_each(|item| peer.session.push(item));
        if has_gap {
            self.send_gap(member);
        }
    }

    /// Hands the next sequencer the batches that other peers have not acknowledged.
    pub(crate) fn relay_to(&mut self, next: MemberNumber) {
        let (gap, mut relayed) = (self.gap(), Vec::new());
        for (member, peer) in self.all.iter().filter(|(member, _)| **member != next) {
            let mut batches = peer.session.unacked().filter_map(|item| match item {
                Item::Deliver(process, batch) => Some(Item::Relay(*member, *process, batch.clone())),
                _ => None,
            });
            if peer.is_reachable() || peer.session.backlog_bytes() <= RELAY_BYTES {
                relayed.extend(batches);
            } else if batches.next().is_some() {
                relayed.push(Item::Relay(*member, 0, gap.clone()));
            }
        }
        relayed.into_iter().for_each(|item| self.send(next, item));
    }
}
