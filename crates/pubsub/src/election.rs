//! Mutual exclusion of sequencers, by the algorithm of Ricart and Agrawala (rule R98).
//!
//! Messages need no majority, so a candidate does without the grants of unreachable members. If one of them may be the sequencer, that is
//! a gap.

use crate::{
    batch::{BatchId, ProcessId, Term},
    frame::{Grant, Item},
    limits::{IDLE_TAKEOVER_MS, TAKEOVER_MS, UNREACHED_MS},
    peers::Peers,
    view::{Bug, View},
};
use alloc::{collections::BTreeSet, vec::Vec};
use clockwise_core::base::{ids::MemberNumber, small_map::SmallMap};

#[derive(Debug)]
enum Role {
    Follower,
    /// With the open terms that each grant has named.
    Candidate {
        term: Term,
        grants: SmallMap<MemberNumber, Vec<Term>>,
        since_ms: u64,
    },
    /// With the members whose grants were missing, and which have not been told of a gap yet.
    Sequencer {
        term: Term,
        absent: Vec<MemberNumber>,
    },
}

#[derive(Debug)]
pub(crate) struct Election {
    role: Role,
    clock: u64,
    begun: Term,
    /// See [`Grant::open`]. One for each process.
    open: BTreeSet<Term>,
    /// The requests that have no grant yet.
    deferred: SmallMap<MemberNumber, Term>,
    /// When this server has last lost the role to another one.
    yielded_ms: Option<u64>,
    /// The subscribers have been told that the sequencer is unreachable.
    is_cut_off: bool,
    /// The last process that has left. Grants from before that still name its term.
    left: Option<ProcessId>,
    bug: Option<Bug>,
}

impl Election {
    pub(crate) fn new(bug: Option<Bug>) -> Election {
        let (open, deferred) = Default::default();
        Election {
            role: Role::Follower,
            clock: 0,
            begun: Term::ZERO,
            open,
            deferred,
            yielded_ms: None,
            is_cut_off: false,
            left: None,
            bug,
        }
    }

    pub(crate) fn is_candidate(&self) -> bool {
        matches!(self.role, Role::Candidate { .. })
    }

    pub(crate) fn resign(&mut self) {
        self.role = Role::Follower;
    }

    pub(crate) fn on_reset(&mut self, peer: MemberNumber) {
        self.deferred.remove(&peer);
        self.resign();
    }

    /// The term for the next batch, if this server is the sequencer. It does not know what absent members have subscribed to.
    pub(crate) fn use_term(&mut self, peers: &mut Peers) -> Option<Term> {
        let Role::Sequencer { term, absent } = &mut self.role else { return None };
        absent.drain(..).for_each(|member| peers.send_gap(member));
        Some(*term)
    }

    /// The members that may be the sequencer, besides this one.
    pub(crate) fn rivals(&self) -> impl Iterator<Item = MemberNumber> {
        self.open.iter().map(|it| it.member)
    }

    /// Whether a proposer without messages should take over. Only a takeover reveals that a sequencer has died.
    pub(crate) fn may_take_over_idly(&self, peers: &Peers) -> bool {
        self.yielded_ms.is_none_or(|at_ms| at_ms + IDLE_TAKEOVER_MS <= peers.now_ms)
            && self.open.iter().filter_map(|it| peers.unreached_ms(it)).all(|ms| ms >= IDLE_TAKEOVER_MS)
    }

    /// Asks for all grants, if this server is a follower. Returns whether it was one.
    pub(crate) fn stand(&mut self, peers: &mut Peers) -> bool {
        let Role::Follower = self.role else { return false };
        self.clock += 1;
        let term = Term { number: self.clock, member: peers.me, process: peers.process };
        peers.broadcast(&Item::Request(term));
        self.role = Role::Candidate { term, grants: SmallMap::new(), since_ms: peers.now_ms };
        true
    }

    pub(crate) fn on_request(&mut self, term: Term) {
        self.clock = self.clock.max(term.number);
        self.deferred.insert(term.member, term);
    }

    /// Answers the requests, except those that must wait for this server's own.
    pub(crate) fn grant(&mut self, sequenced: &[BatchId], peers: &mut Peers) {
        for (member, term) in core::mem::take(&mut self.deferred) {
            match self.role {
                Role::Candidate { term: own, .. } if own < term => {
                    self.deferred.insert(member, term);
                    continue;
                }
                Role::Sequencer { .. } => (self.role, self.yielded_ms) = (Role::Follower, Some(peers.now_ms)),
                _ => {}
            }
            if self.bug != Some(Bug::NoRelay) {
                peers.relay_to(member);
            }
            self.open.retain(|it| it.process != term.process);
            let grant = Grant {
                term,
                begun: self.begun,
                open: self.open.iter().copied().collect(),
                sequenced: sequenced.to_vec(),
            };
            peers.send(member, Item::Grant(grant.into()));
            self.open.insert(term);
        }
    }

    pub(crate) fn on_grant(&mut self, from: MemberNumber, grant: Grant) {
        self.clock = self.clock.max(grant.begun.number);
        self.begun = self.begun.max(grant.begun);
        match &mut self.role {
            Role::Candidate { term, grants, .. } if *term == grant.term => {
                _ = grants.insert(from, grant.open)
            }
            // An absent member is back. The next term includes it.
            Role::Sequencer { term, .. } if *term == grant.term => self.resign(),
            _ => {}
        }
    }

    /// Begins the term of a candidate that has waited enough. Returns it, and whether this server's subscribers have a gap.
    pub(crate) fn conclude(&mut self, view: &View, peers: &mut Peers) -> Option<(Term, bool)> {
        let Role::Candidate { term, ref grants, since_ms } = self.role else { return None };
        if term < self.begun {
            // A new process has no clock yet.
            self.resign();
            return None;
        }
        let absent = Vec::from_iter(peers.all.keys().copied().filter(|it| !grants.contains_key(it)));
        let has_granted = |it: &Term| {
            it.process == peers.process
                || grants.contains_key(&it.member)
                    && peers.all.get(&it.member).is_some_and(|peer| peer.session.id.peer == it.process)
        };
        let reported = grants.iter().flat_map(|(member, open)| open.iter().map(|it| (*member, *it)));
        let lost = Vec::from_iter(
            reported.chain(self.open.iter().map(|it| (peers.me, *it))).filter(|(_, it)| !has_granted(it)),
        );
        // A restarted server may have reached others first. How long its previous process has been away says nothing about it.
        let is_restarted = |it: &Term| {
            peers
                .all
                .get(&it.member)
                .is_some_and(|peer| !peer.is_reachable() && peer.session.id.peer != it.process)
        };
        if absent.iter().any(|it| peers.all[it].is_reachable())
            || peers.now_ms < since_ms + TAKEOVER_MS && lost.iter().any(|(_, it)| is_restarted(it))
            || lost.iter().filter_map(|(_, it)| peers.unreached_ms(it)).any(|ms| ms < TAKEOVER_MS)
        {
            return None;
        }
        if self.left.take().is_some_and(|left| lost.iter().any(|(_, it)| it.process == left)) {
            self.resign();
            return None;
        }
        // A term that a later one has followed is a gap only for the servers that have missed that change.
        let is_latest_lost = lost.iter().any(|(_, it)| *it >= self.begun);
        let has_majority =
            2 * view.owners.iter().filter(|it| !absent.contains(it)).count() > view.owners.len();
        let has_gap = |member: MemberNumber| {
            (is_latest_lost && (has_majority || !absent.contains(&member))
                || lost.iter().any(|(reporter, _)| *reporter == member))
                && self.bug != Some(Bug::SilentTakeover)
        };
        grants.keys().chain(&absent).filter(|it| has_gap(**it)).for_each(|member| peers.send_gap(*member));
        grants.keys().for_each(|member| peers.send(*member, Item::Begin(term)));
        let has_own_gap = has_gap(peers.me);
        self.role = Role::Sequencer { term, absent };
        Some((term, has_own_gap))
    }

    /// A term has begun with this server's grant. Returns the terms that it ends.
    pub(crate) fn on_begin(&mut self, term: Term) -> BTreeSet<Term> {
        self.begun = self.begun.max(term);
        let later = self.open.split_off(&term);
        core::mem::replace(&mut self.open, later)
    }

    /// A process has left in order.
    pub(crate) fn on_leave(&mut self, member: MemberNumber, peers: &Peers) {
        self.deferred.remove(&member);
        self.left = Some(peers.all[&member].session.id.peer);
        self.open.retain(|it| Some(it.process) != self.left);
    }

    /// True once when the sequencer has been unreachable for too long, and no other has taken over.
    pub(crate) fn becomes_cut_off(&mut self, peers: &Peers) -> bool {
        let is_cut_off =
            self.open.iter().filter_map(|it| peers.unreached_ms(it)).any(|ms| ms >= UNREACHED_MS);
        !core::mem::replace(&mut self.is_cut_off, is_cut_off) && is_cut_off
    }
}
