//! Makes this server's subscriptions known, and filters what arrives for them (rules R99 and R100).

use crate::{
    batch::{Batch, HighWaterMarks, Term},
    frame::Item,
    interest::{Interest, Name},
    limits::STALE_MS,
    peers::Peers,
    view::{Bug, Effect, View},
};
use alloc::{collections::VecDeque, vec::Vec};
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};

/// What a peer knows of this server's subscriptions.
#[derive(Debug, Default)]
struct Replica {
    /// It gets each change: it is an owner, or has asked to be the sequencer.
    is_watching: bool,
    /// The numbers of the last `Sync` to it, and of the last answer.
    asked: u64,
    answered: u64,
    /// Subscriptions were confirmed without it: since when, and up to which `Sync`.
    skipped: Option<(u64, u64)>,
    /// It is an owner that is reachable and knows the subscriptions. Another owner may decide writes without their invalidations.
    is_reliable: bool,
    /// The `Sync` that follows all subscriptions.
    snapshot: u64,
}

#[derive(Debug)]
pub(crate) struct Subscriber<T> {
    pub(crate) interest: Interest,
    replicas: SmallMap<MemberNumber, Replica>,
    /// Each with the number of its `Sync`, and whether it confirms a new subscription.
    waiters: VecDeque<(u64, bool, T)>,
    syncs: u64,
    stale_ms: u64,
    /// At the last poll, writes could be decided without their invalidations reaching this server.
    was_cut_off: bool,
    delivered: HighWaterMarks,
    /// The highest term of a delivered batch.
    term: Term,
    bug: Option<Bug>,
}

impl<T> Subscriber<T> {
    pub(crate) fn new(bug: Option<Bug>) -> Subscriber<T> {
        let (interest, replicas, waiters, delivered) = Default::default();
        Subscriber {
            interest,
            replicas,
            waiters,
            syncs: 0,
            stale_ms: 0,
            was_cut_off: false,
            delivered,
            term: Term::ZERO,
            bug,
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.waiters.is_empty()
    }

    pub(crate) fn change(&mut self, name: &Name, by: i32, peers: &mut Peers) {
        let count = self.interest.get(name).saturating_add_signed(by);
        self.interest.set(name, count, usize::MAX);
        for (member, _) in self.replicas.iter().filter(|(_, it)| it.is_watching) {
            peers.send(*member, Item::Interest(name.clone(), count));
        }
    }

    pub(crate) fn sync(&mut self, waiter: T, subscribes: bool) {
        self.syncs += 1;
        self.waiters.push_back((self.syncs, subscribes, waiter));
    }

    /// Sends a peer all subscriptions, and from then on each change.
    pub(crate) fn add_watcher(&mut self, member: MemberNumber, peers: &mut Peers) {
        if peers.all.contains_key(&member)
            && !core::mem::replace(&mut self.replicas.entry(member).or_default().is_watching, true)
        {
            self.interest.iter().for_each(|(name, count)| peers.send(member, Item::Interest(name, count)));
            self.syncs += 1;
            peers.send(member, Item::Sync(self.syncs));
            self.replicas.entry(member).and_modify(|it| (it.snapshot, it.asked) = (self.syncs, self.syncs));
        }
    }

    /// Whether caches must be dropped: an owner has become reliable or has ceased to be, or invalidations may not arrive.
    pub(crate) fn becomes_stale(&mut self, view: &View, peers: &Peers, lacks_sequencer: bool) -> bool {
        let is_cut_off = lacks_sequencer || self.interest.bytes() > 0 && peers.has_hidden_owner(view);
        let was_cut_off = core::mem::replace(&mut self.was_cut_off, is_cut_off);
        let mut is_stale = if is_cut_off { self.stale_ms + STALE_MS <= peers.now_ms } else { was_cut_off };
        for (member, it) in self.replicas.iter_mut().filter(|(member, _)| view.owners.contains(member)) {
            let is_reliable = it.is_watching
                && it.answered >= it.snapshot
                && peers.all.get(member).is_some_and(|peer| peer.is_reachable());
            is_stale |= core::mem::replace(&mut it.is_reliable, is_reliable && it.skipped.is_none())
                != it.is_reliable;
        }
        if is_stale {
            self.stale_ms = peers.now_ms;
        }
        is_stale
    }

    pub(crate) fn poll(&mut self, view: &View, peers: &mut Peers, out: &mut Vec<Effect<T>>) {
        view.owners.iter().for_each(|owner| self.add_watcher(*owner, peers));
        if self.waiters.is_empty() {
            return;
        }
        let mut known = self.syncs;
        for (member, peer) in &mut peers.all {
            let replica = self.replicas.entry(*member).or_default();
            // Any member may be the sequencer with the grant of this server's previous process.
            if replica.is_watching || replica.answered == 0 {
                if core::mem::replace(&mut replica.asked, self.syncs) < self.syncs {
                    peer.session.push(Item::Sync(self.syncs));
                }
                if peer.is_reachable() && self.bug != Some(Bug::ConfirmedEarly) {
                    known = known.min(if replica.answered < replica.snapshot { 0 } else { replica.answered });
                }
            }
        }
        let confirmed = self.waiters.partition_point(|(number, ..)| *number <= known);
        for (number, subscribes, waiter) in self.waiters.drain(..confirmed) {
            for replica in self
                .replicas
                .values_mut()
                .filter(|it| subscribes && it.answered < number && number <= it.asked)
            {
                replica.skipped =
                    Some((replica.skipped.map_or(view.now_ms, |(since_ms, _)| since_ms), number));
            }
            out.push(Effect::Synced(waiter));
        }
    }

    /// Returns whether the peer has put batches in order without knowing a confirmed subscription.
    pub(crate) fn on_synced(&mut self, from: MemberNumber, number: u64, idle_ms: u64, now_ms: u64) -> bool {
        let replica = self.replicas.entry(from).or_default();
        replica.answered = replica.answered.max(number);
        replica
            .skipped
            .take_if(|(_, last)| *last <= number)
            .is_some_and(|(since_ms, _)| idle_ms <= now_ms - since_ms + 1)
    }

    /// Whether subscriptions were confirmed that this peer may not know.
    pub(crate) fn has_skipped(&self, member: MemberNumber) -> bool {
        self.replicas.get(&member).is_some_and(|it| it.skipped.is_some())
    }

    pub(crate) fn on_reset(&mut self, member: MemberNumber) {
        self.replicas.remove(&member);
    }

    pub(crate) fn deliver(&mut self, batch: Batch, out: &mut Vec<Effect<T>>) {
        if !self.delivered.raise(batch.id) && self.bug != Some(Bug::DuplicatesDelivered) {
            return;
        }
        // A lower term shows that two sequencers have worked at once.
        if batch.payload.is_empty() || batch.term < self.term {
            out.push(Effect::Gap);
        }
        if !batch.payload.is_empty() {
            self.term = self.term.max(batch.term);
            out.push(Effect::Deliver(batch.payload));
        }
    }
}
