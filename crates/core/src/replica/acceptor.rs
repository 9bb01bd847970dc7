//! The Paxos acceptor: an owner's promises and votes on read-modify-writes (rules R30 to R33).
//!
//! A proposal that this owner has accepted is not in its record: nobody reads it, and no repair spreads it. It enters the record when a
//! majority has accepted it. Until then it is stored beside the hints of the slot, because like a hint it is a write that this server may
//! still spread.

use super::{Context, Current, Fate, Replica, promises::Promises};
use crate::{
    bug::Bug,
    hlc::Hlc,
    ids::{Actor, Lsn, MemberNumber},
    limits::{RMW_TRIES, SETTLE_AWAITED_MS, SETTLE_MS},
    message::{Body, StampedRecord, Vote, Watermarks},
    slot::Slot,
    storage::{Mutation, Page, SpaceUse},
    task::{Proposal, Requester, Step, Task, Waiter},
    version::{Kind, Record, Write},
};
use alloc::{
    boxed::Box,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};
use bytes::Bytes;

/// First byte of a stored proposal. Hints begin with another one.
const FORMAT: u8 = 2;

/// How many proposal numbers one promise covers. Small, so that the numbers do not run ahead of the clock.
pub(crate) const PROPOSALS_PER_PROMISE: u64 = 256;

const _: () = assert!((RMW_TRIES as u64) < PROPOSALS_PER_PROMISE);

/// An accepted proposal.
#[derive(Debug)]
struct Accepted {
    write: Arc<Write>,
    lsn: Lsn,
    accepted_ms: u64,
    /// When the proposal was accepted, or when this server last started its recovery.
    since_ms: u64,
    /// The record includes the decision, and lacks only the proposal's retry tokens.
    known: bool,
    /// The key may have been decided under an earlier layout, with only the acceptors knowing the decision.
    unsettled: bool,
    /// The proposal was computed from a proposal that the record does not have, and whose requests may have been answered.
    adopts: bool,
    /// `Some` for a proposal of this server that no promise has reported, so that it can be withdrawn: the proposal that it replaced.
    replaced: Option<Option<Box<Accepted>>>,
}

impl Accepted {
    /// A proposal of which nothing else is known, as after a restart.
    fn new(write: Arc<Write>, lsn: Lsn, now_ms: u64) -> Accepted {
        let (accepted_ms, since_ms, replaced) = (now_ms, now_ms, None);
        Accepted { write, lsn, accepted_ms, since_ms, known: false, unsettled: true, adopts: true, replaced }
    }
}

/// The acceptor's state in one shard.
#[derive(Debug, Default)]
pub(super) struct Acceptor {
    promises: Promises,
    accepted: BTreeMap<(Slot, Bytes), Accepted>,
    /// Slots whose stored proposals were not read since the start. `None`: it is not known yet which slots have some.
    unread: Option<BTreeSet<Slot>>,
    /// When `unread` was first set, in monotonic milliseconds.
    began_ms: u64,
    /// Slots in which accepted proposals may be lost. This server votes there again under the next layout.
    barred: BTreeSet<Slot>,
}

impl Acceptor {
    pub(super) fn new(clock_floor: Hlc) -> Acceptor {
        Acceptor { promises: Promises::above(clock_floor.0), ..Acceptor::default() }
    }

    fn of_slot(&self, slot: Slot) -> impl Iterator<Item = (&(Slot, Bytes), &Accepted)> {
        self.accepted.range((slot, Bytes::new())..).take_while(move |((of, _), _)| *of == slot)
    }
}

impl Replica {
    /// The number of accepted proposals whose decision is not in the records yet.
    pub(crate) fn proposals(&self) -> usize {
        self.acceptor.accepted.values().filter(|accepted| !accepted.known).count()
    }
}

impl Context<'_> {
    /// Whether this server may vote on keys in a slot.
    fn may_vote(&self, slot: Slot) -> bool {
        let acceptor = &self.replica.acceptor;
        self.config.confirmed
            && self.counted_owners(slot).contains(&self.config.me)
            && !self.withholds(slot)
            && acceptor.unread.as_ref().is_some_and(|unread| !unread.contains(&slot))
            && !acceptor.barred.contains(&slot)
    }

    /// Whether this server still holds its own promise for this proposal number: it has given no higher promise since.
    pub(crate) fn holds_promise(&self, key: &Bytes, number: u64) -> bool {
        let (promised, to) = self.replica.acceptor.promises.of(key);
        to == Some(self.config.me) && promised / PROPOSALS_PER_PROMISE == number / PROPOSALS_PER_PROMISE
    }

    /// Handles a prepare, from this server or another: promises to accept no proposal with a lower number.
    pub(crate) fn promise(
        &mut self,
        requester: Requester,
        slot: Slot,
        key: Bytes,
        number: u64,
        watermarks: Watermarks,
    ) {
        if !self.may_vote(slot) || !self.clock.covers(Hlc(number)) {
            self.clock.need(Hlc(number), self.now);
            return self.vote((requester, slot, number), Lsn(0), Vote::Refused);
        }
        // Rule R5: raise the watermarks first, then read.
        self.raise_watermarks(slot, watermarks);
        let (promises, most) = (&mut self.replica.acceptor.promises, self.config.capacity.promises);
        if self.config.bug.is(Bug::AllPromisesForgotten) && promises.is_full(most) {
            promises.forget_older();
            promises.forget_older();
        }
        match promises.give(&key, number, requester.from, most) {
            Err(highest) => self.vote((requester, slot, number), Lsn(0), Vote::Preempted { number: highest }),
            // A record that is read after the promise reflects every proposal that this owner accepted before.
            Ok(()) => self.look_up(slot, key, Task::Promise(requester, number)),
        }
    }

    /// The record for a prepare has been read: answers with the promise, unless a higher ballot has preempted it.
    pub(crate) fn promised(
        &mut self,
        requester: Requester,
        slot: Slot,
        key: &Bytes,
        number: u64,
        current: Current,
    ) {
        let (highest, _) = self.replica.acceptor.promises.of(key);
        let decided = current.record.seen.top(Actor::decider(self.layout.epoch()));
        if highest > number || decided >= number {
            return self.vote(
                (requester, slot, number),
                Lsn(0),
                Vote::Preempted { number: highest.max(decided) },
            );
        }
        if !self.has_no_proposals() {
            // The record may have learned the decision while the stored proposal was not read yet.
            self.settle_vote(slot, key, &current.record);
        }
        let accepted = self.replica.acceptor.accepted.get_mut(&(slot, key.clone()));
        let lsn = accepted.as_ref().map_or(current.lsn, |accepted| accepted.lsn.max(current.lsn));
        let accepted = accepted.map(|accepted| {
            accepted.replaced = None;
            Arc::clone(&accepted.write)
        });
        if let Some(write) = &accepted {
            self.observe(key, write.cmark, &write.ctx, Fate::Proposed);
        }
        let accepted = accepted.filter(|_| !self.config.bug.is(Bug::AcceptedNotTold));
        let record = StampedRecord { stamp: self.stamp(slot), record: current.encoded };
        self.vote((requester, slot, number), lsn, Vote::Promised { record, accepted });
    }

    /// Votes on a proposal. Returns whether this server has accepted it.
    pub(crate) fn judge_proposal(
        &mut self,
        requester: Requester,
        slot: Slot,
        proposal: Proposal,
        current: Current,
    ) -> bool {
        let number = proposal.write.dot.counter;
        let (lsn, vote) = self.judge(requester.from, slot, proposal, current);
        let is_accepted = vote == Vote::Accepted;
        self.vote((requester, slot, number), lsn, vote);
        is_accepted
    }

    /// The vote on a proposal, and the log position that the vote relies on.
    fn judge(&mut self, from: MemberNumber, slot: Slot, proposal: Proposal, current: Current) -> (Lsn, Vote) {
        let write = &proposal.write;
        let (at, number) = ((slot, write.key.clone()), write.dot.counter);
        let (promised, _) = self.replica.acceptor.promises.of(&write.key);
        let before = self.replica.acceptor.accepted.get(&at).map(|it| (it.write.dot, it.lsn));
        let known = before.map_or(0, |(dot, _)| if dot.actor == write.dot.actor { dot.counter } else { 0 });
        let decided = current.record.seen.top(write.dot.actor);
        if let Some((_, lsn)) = before.filter(|(dot, _)| *dot == write.dot) {
            return (lsn, Vote::Accepted);
        }
        let broken = number / PROPOSALS_PER_PROMISE < promised / PROPOSALS_PER_PROMISE;
        if broken && !self.config.bug.is(Bug::PromiseNotKept) || number < known.max(decided) {
            return (Lsn(0), Vote::Preempted { number: promised.max(known).max(decided) });
        }
        if number == decided {
            return (current.lsn, Vote::Accepted);
        }
        if !self.may_vote(slot) || !write.dot.actor.decides() {
            return (Lsn(0), Vote::Refused);
        }
        let is_own = from == self.config.me;
        if !self.is_covered(slot, &proposal, is_own, &current.record) {
            let record = StampedRecord { stamp: self.stamp(slot), record: current.encoded };
            return (Lsn(0), Vote::Uncovered(record));
        }
        // The limit on operations bounds this server's own proposals. A proposal that repeats a value may free an entry in another owner's
        // table, so it has a higher limit.
        let capacity = self.config.capacity;
        let most = capacity.proposals
            + if proposal.repeats { capacity.proposals + 4 * capacity.operations } else { 0 };
        // GC waits until an open proposal is decided again.
        let usage = match SpaceUse::of_write(write.has_value()) {
            SpaceUse::Data if proposal.repeats => SpaceUse::CatchUp,
            usage => usage,
        };
        let usage = usage.for_key(&write.key);
        let has_space = match is_own {
            true => self.admits_for(usage).is_ok(),
            false => {
                (before.is_some() || self.replica.acceptor.accepted.len() < most) && self.admits_begun(usage)
            }
        };
        if !has_space {
            return (Lsn(0), Vote::Refused);
        }
        let lsn = self.store_proposal(slot, &write.key, Some(write), i8::from(before.is_none()));
        let replaced =
            self.replica.acceptor.accepted.remove(&at).map(|it| Box::new(Accepted { replaced: None, ..it }));
        self.observe(&write.key, write.cmark.filter(|_| !is_own), &write.ctx, Fate::Proposed);
        let (unsettled, now_ms) = (replaced.as_ref().is_some_and(|it| it.unsettled), self.now.mono_ms);
        let adopts = write.ctx.last_decided() > current.record.last_decided();
        let (write, replaced) = (proposal.write, is_own.then_some(replaced));
        let accepted = Accepted { unsettled, adopts, replaced, ..Accepted::new(write, lsn, now_ms) };
        self.replica.acceptor.accepted.insert(at, accepted);
        (lsn, Vote::Accepted)
    }

    /// Whether a proposal knows enough of this server's record (rules R31 and R37).
    fn is_covered(&self, slot: Slot, proposal: &Proposal, is_own: bool, record: &Record) -> bool {
        let (write, meta) = (&proposal.write, self.slot_meta(slot));
        // A proposal computed under an older GC watermark may contain deleted data. Without a record, that cannot be checked.
        let collected = record.is_empty() && proposal.watermark < meta.watermark;
        if collected || write.time <= meta.fence.max(meta.watermark) {
            return false;
        }
        let knows = write.delta().seen;
        // The proposer may have counted a plain delete of its own, so its proposal must cover its whole record.
        let is_overwritten = || {
            proposal.current
                && !is_own
                && record.mark.is_some_and(|(time, dot)| time > write.rank().0 && !dot.actor.decides())
                && record.versions.iter().all(|version| version.kind == Kind::Register)
                && record.last_decided().is_none_or(|dot| knows.contains(dot))
                && !self.builds_on_beaten(write)
        };
        record.seen.is_subset(&knows)
            || proposal.repeats && record.seen_without_causal().is_subset(&knows)
            || is_overwritten()
    }

    /// Withdraws a proposal of this server that no other owner has received or accepted. Returns the log position of the removal. `None`:
    /// another proposer may know the proposal.
    pub(crate) fn withdraw_proposal(&mut self, slot: Slot, write: &Write) -> Option<Lsn> {
        let at = (slot, write.key.clone());
        let accepted =
            self.replica.acceptor.accepted.get_mut(&at).filter(|accepted| accepted.write.dot == write.dot)?;
        let Some(replaced) = accepted.replaced.take()? else {
            self.replica.acceptor.accepted.remove(&at);
            return Some(self.store_proposal(slot, &write.key, None, -1));
        };
        let unsettled = accepted.unsettled;
        let lsn = self.store_proposal(slot, &write.key, Some(&replaced.write), 0);
        self.replica.acceptor.accepted.insert(at, Accepted { lsn, unsettled, ..*replaced });
        Some(lsn)
    }

    /// The accepted proposal for a key, unless its decision is in the record.
    pub(crate) fn open_proposal(&self, key: &Bytes) -> Option<&Write> {
        let accepted = Some(&self.replica.acceptor.accepted).filter(|accepted| !accepted.is_empty())?;
        accepted.get(&(Slot::of(key), key.clone())).filter(|it| !it.known).map(|it| &*it.write)
    }

    /// Whether a proposal for a key may be stored here.
    pub(crate) fn may_hold_proposal(&self, slot: Slot, key: &Bytes) -> bool {
        let acceptor = &self.replica.acceptor;
        acceptor.unread.as_ref().is_none_or(|unread| unread.contains(&slot))
            || acceptor.accepted.contains_key(&(slot, key.clone()))
    }

    /// Gives a vote to the server that has asked for it, once answers may rely on `lsn`.
    fn vote(&mut self, (requester, slot, number): (Requester, Slot, u64), lsn: Lsn, vote: Vote) {
        match lsn <= self.answerable() {
            true => self.cast(requester, slot, number, vote),
            false => self.wait(lsn, Waiter::Vote(requester, slot, number, vote)),
        }
    }

    /// Sends a vote now.
    pub(crate) fn cast(
        &mut self,
        Requester { from, op, .. }: Requester,
        slot: Slot,
        number: u64,
        vote: Vote,
    ) {
        match from == self.config.me {
            true => self.queue_step(Step::Voted(op, number, vote)),
            false => self.send(from, Some(slot), 0, Body::Vote { op, number, vote }),
        }
    }

    /// Stores an accepted proposal, or with `None` removes the stored one.
    fn store_proposal(&mut self, slot: Slot, key: &[u8], write: Option<&Write>, live: i8) -> Lsn {
        let name = self.name_of_proposal(slot, key);
        let Some(write) = write else {
            return self.store.apply(slot.hints(), &[Mutation::Forget { key: &name, live, sums: &[] }]);
        };
        let mut record = Vec::with_capacity(key.len() + write.value_bytes() + 64);
        record.push(FORMAT);
        write.encode(&mut record);
        self.store.apply(slot.hints(), &[Mutation::Put { key: &name, record: &record, live, sums: &[] }])
    }

    /// The storage key of a proposal. It hashes to another slot, so it cannot collide with the key of a hint.
    fn name_of_proposal(&self, slot: Slot, key: &[u8]) -> Vec<u8> {
        let digest = self.layout.spec().digest_key.name(key).to_le_bytes();
        let name = |tag: u8| core::iter::once(tag).chain(digest).collect::<Vec<u8>>();
        (0..=u8::MAX).map(name).find(|name| Slot::of(name) != slot).unwrap_or_default()
    }

    /// A record has changed. An accepted proposal is removed once the record includes it or a later decision. If the record knows the
    /// proposal only from another write's context, it lacks the proposal's retry tokens, so the proposal stays.
    pub(super) fn settle_vote(&mut self, slot: Slot, key: &[u8], record: &Record) {
        let at = (slot, Bytes::copy_from_slice(key));
        let Some(accepted) = self.replica.acceptor.accepted.get_mut(&at) else { return };
        let epoch = Actor::decider(self.layout.epoch());
        accepted.unsettled &= record.seen.top(epoch) == 0;
        let (dot, last) = (accepted.write.dot, record.last_decided());
        let has_tokens = !record.lacks_retries(&accepted.write);
        // Decisions under a later layout have higher dots.
        let later = last > Some(dot);
        accepted.known = last >= Some(dot);
        if !accepted.known {
            return;
        }
        if later || has_tokens {
            self.replica.acceptor.accepted.remove(&at);
            self.store_proposal(slot, key, None, -1);
        }
        self.decision_known(&at);
    }

    /// Whether a read-modify-write of this key may have been acknowledged although this server's record lacks it (rule R36). A proposer
    /// replies only after its own record has the write. For sloppy reads, a proposal counts only until a majority would have decided the
    /// key again.
    #[inline]
    pub(super) fn may_be_decided(&self, slot: Slot, key: &[u8], strict: bool) -> bool {
        let acceptor = &self.replica.acceptor;
        let recent = |since_ms: u64| strict || self.now.mono_ms < since_ms + SETTLE_MS;
        let Some(unread) = &acceptor.unread else { return self.live(slot.hints()) > 0 };
        if unread.is_empty() && acceptor.accepted.is_empty() {
            return false;
        }
        // Few slots have proposals, so the key is rarely copied.
        let first = acceptor.accepted.range((slot, Bytes::new())..).next();
        let key = &if first.is_some_and(|((of, _), _)| *of == slot) {
            Bytes::copy_from_slice(key)
        } else {
            Bytes::new()
        };
        let accepted = acceptor.accepted.get(&(slot, key.clone()));
        let is_open = accepted.is_some_and(|it| {
            let is_unanswered = !it.adopts && self.holds_promise(key, it.write.dot.counter);
            !it.known && recent(it.accepted_ms) && !is_unanswered
        });
        is_open || unread.contains(&slot) && recent(acceptor.began_ms)
    }

    /// The time that a plain write must exceed, if it loses to a proposal that this server has accepted.
    pub(super) fn proposal_above(&self, slot: Slot, write: &Write) -> Option<Hlc> {
        if self.has_no_proposals() {
            return None;
        }
        let accepted = self.replica.acceptor.accepted.get(&(slot, write.key.clone()))?;
        let rank = accepted.write.rank();
        (rank > write.rank()).then_some(rank.0)
    }

    /// Whether this shard has no accepted proposals.
    pub(crate) fn has_no_proposals(&self) -> bool {
        self.replica.acceptor.accepted.is_empty()
    }

    /// The time of the oldest accepted proposal in a slot. A GC round must stay below that time.
    pub(crate) fn oldest_proposal(&self, slot: Slot) -> Option<Hlc> {
        self.replica.acceptor.of_slot(slot).map(|(_, accepted)| accepted.write.time).min()
    }

    /// Whether a key of the slot may have been decided under an earlier layout without being in this server's record. Until that is
    /// settled, no new owner can rely on this server's copy.
    pub(crate) fn has_unsettled(&self, slot: Slot) -> bool {
        !self.has_no_proposals()
            && self.replica.acceptor.of_slot(slot).any(|(_, accepted)| accepted.unsettled)
    }

    /// Notes the slots that may have stored proposals from before this process started.
    pub(crate) fn begin_loading_proposals(&mut self, slots: &BTreeSet<Slot>) {
        self.replica.acceptor.unread = Some(slots.clone());
        self.replica.acceptor.began_ms = self.now.mono_ms;
    }

    /// Loads the stored proposals from a page of a slot for hints, after a restart.
    pub(crate) fn load_proposals(&mut self, page: &Page) {
        let slot = page.slot.of_keys();
        for (_, record) in page.records.iter().filter(|(_, record)| record.first() == Some(&FORMAT)) {
            let mut reader = crate::varint::Reader::new(record.slice(1..));
            let Ok(write) = Write::decode(&mut reader).map(Arc::new) else {
                self.replica.acceptor.barred.insert(slot);
                continue;
            };
            let at = (slot, write.key.clone());
            let accepted = Accepted::new(write, Lsn(0), self.now.mono_ms);
            self.replica.acceptor.accepted.entry(at).or_insert(accepted);
        }
        if page.result.is_err() {
            self.replica.acceptor.barred.insert(slot);
        }
    }

    /// All stored proposals of a slot were read.
    pub(crate) fn proposals_loaded(&mut self, slot: Slot) {
        if let Some(unread) = &mut self.replica.acceptor.unread {
            unread.remove(&slot);
        }
    }

    /// A new layout has taken effect: drops the accepted proposals of slots that this server no longer keeps.
    pub(crate) fn drop_lost_proposals(&mut self) {
        self.replica.acceptor.barred.clear();
        let lost = self.replica.acceptor.accepted.keys().filter(|(slot, _)| !self.holds(*slot));
        for (slot, key) in lost.cloned().collect::<Vec<_>>() {
            self.store_proposal(slot, &key, None, -1);
            self.replica.acceptor.accepted.remove(&(slot, key));
        }
        self.replica.acceptor.accepted.values_mut().for_each(|accepted| accepted.unsettled = true);
    }

    /// Time passed: starts the recovery of proposals whose proposer seems to be gone.
    pub(crate) fn votes_tick(&mut self) {
        if self.has_no_proposals() {
            return;
        }
        let now_ms = self.now.mono_ms;
        let mut due = Vec::new();
        for (at, accepted) in &mut self.replica.acceptor.accepted {
            // The owners try one after another, so that they do not compete.
            let owners = self.layout.owners(at.0);
            let turn = owners.iter().position(|owner| *owner == self.config.me).unwrap_or(owners.len());
            let patience_ms = if self.replica.awaited.has(at) { SETTLE_AWAITED_MS } else { SETTLE_MS };
            if accepted.since_ms + patience_ms * (turn as u64 + 1) <= now_ms {
                accepted.since_ms = now_ms;
                due.push(at.clone());
            }
        }
        due.into_iter().for_each(|(slot, key)| self.queue_step(Step::Recover(slot, key)));
    }
}
