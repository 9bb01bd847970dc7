//! An owner's promises and votes for one key, and the end of an accepted proposal (rules R30 to R33).

use super::{
    Acceptor, FORMAT, Leases, PROPOSALS_PER_PROMISE,
    batch::held,
    decision,
    grace::Grace,
    proposals::{Accepted, Replaced, StoredName, Withdrawal, stored_name},
};
use crate::{
    base::ids::{Actor, Lsn, MemberNumber},
    bug::Bug,
    limits::{EARLY_OWNERS, HLC_RESERVE_MS, SETTLE_MS},
    local::replica::{Context, Current, Growth, recent},
    protocol::message::{Body, StampedRecord, Vote, Watermarks},
    protocol::task::{Proposal, Requester, Step, Task, Waiter},
    records::slot::Slot,
    records::storage::{Mutation, Similarity, SpaceUse},
    records::version::{Kind, Mark, Payload, Record, Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc};
use bytes::Bytes;

impl Context<'_> {
    /// What this owner has promised and accepted.
    #[inline(always)]
    pub(crate) fn acceptor(&self) -> &Acceptor {
        &self.replica.acceptor
    }

    /// Whether this server may vote on keys in a slot.
    pub(in crate::local::replica) fn may_vote(&self, slot: Slot) -> bool {
        let acceptor = &self.replica.acceptor;
        self.config.confirmed
            && self.counted_owners(slot).contains(&self.config.me)
            && !self.withholds(slot)
            && acceptor.unread.as_ref().is_some_and(|unread| !unread.contains(&slot))
            && !acceptor.barred.contains(&slot)
    }

    /// The highest number that may have been promised for a key, and to whom if that is known.
    pub(super) fn promised_to(&self, key: &[u8]) -> (u64, Option<MemberNumber>) {
        self.replica.acceptor.promises.of(recent::hash(&self.layout.spec().digest_key, key))
    }

    /// Whether this server still holds its own promise for this proposal number: it has given no higher promise since.
    pub(crate) fn holds_promise(&self, key: &[u8], number: u64) -> bool {
        let (promised, to) = self.promised_to(key);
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
        match self.give_promise(requester.from, slot, &key, number, watermarks) {
            Err(vote) => self.vote((requester, slot, number), Lsn(0), vote),
            // A record that is read after the promise reflects every proposal that this owner accepted before.
            Ok(()) => self.look_up(slot, key, Task::Promise(requester, number)),
        }
    }

    /// Promises to accept no proposal with a lower number, or returns the vote that refuses the promise. Sends nothing.
    pub(crate) fn give_promise(
        &mut self,
        to: MemberNumber,
        slot: Slot,
        key: &[u8],
        number: u64,
        watermarks: Watermarks,
    ) -> Result<(), Vote> {
        if !self.may_vote(slot) || !self.clock.covers(Hlc(number)) {
            self.clock.need(Hlc(number), self.now);
            return Err(Vote::Refused);
        }
        if !Leases::admit(to, slot, self) {
            return Err(Vote::Refused);
        }
        // Rule R5: raise the watermarks first, then read.
        self.raise_watermarks(slot, watermarks);
        let (promises, most) = (&mut self.replica.acceptor.promises, self.config.capacity.promises);
        if self.config.bug.is(Bug::AllPromisesForgotten) && promises.is_full(most) {
            promises.forget_older();
            promises.forget_older();
        }
        let hash = recent::hash(&self.layout.spec().digest_key, key);
        promises.give(hash, number, to, most).map_err(|number| Vote::Preempted { number })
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
        let (highest, _) = self.promised_to(key);
        let decided = current.record.seen.top(Actor::decider(self.layout.epoch()));
        if highest > number || decided >= number {
            return self.vote(
                (requester, slot, number),
                Lsn(0),
                Vote::Preempted { number: highest.max(decided) },
            );
        }
        if held::blocks(slot, key, self) && !self.config.bug.is(Bug::PartAdopted) {
            return self.vote((requester, slot, number), Lsn(0), Vote::Refused);
        }
        // The record may have learned the decision while the stored proposal was not read yet.
        self.learn_from_record(slot, key, &current.record);
        let accepted = self.replica.acceptor.proposals.get_mut(slot, key);
        let lsn = accepted.as_ref().map_or(current.lsn, |accepted| accepted.lsn.max(current.lsn));
        let accepted = accepted.map(|accepted| {
            accepted.withdrawal = Withdrawal::Impossible;
            let bytes = accepted.write.value_bytes().max(current.encoded.len());
            accepted.grace = accepted.grace.promised(requester.from, bytes);
            if accepted.grace.ms() > 0 {
                accepted.since_ms = self.now.mono_ms;
            }
            Arc::clone(&accepted.write)
        });
        let accepted = if self.config.bug.is(Bug::AcceptedNotTold) { None } else { accepted };
        let record = StampedRecord { stamp: self.stamp(slot), record: current.encoded };
        self.vote((requester, slot, number), lsn, Vote::Promised { record, accepted });
    }

    /// Votes on a proposal. Returns whether this server has accepted it.
    pub(crate) fn vote_on_proposal(
        &mut self,
        requester: Requester,
        slot: Slot,
        proposal: Proposal,
        current: Current,
    ) -> bool {
        let number = proposal.write.dot.counter;
        let (lsn, vote) = self.try_accept(requester.from, slot, proposal, current);
        let is_accepted = vote == Vote::Accepted;
        self.vote((requester, slot, number), lsn, vote);
        is_accepted
    }

    /// The vote on a proposal, and the log position that the vote relies on.
    fn try_accept(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        mut proposal: Proposal,
        current: Current,
    ) -> (Lsn, Vote) {
        let write = &proposal.write;
        let number = write.dot.counter;
        let (promised, _) = self.promised_to(&write.key);
        let before = self.replica.acceptor.proposals.get(slot, &write.key).map(|it| (it.write.dot, it.lsn));
        let known = before.map_or(0, |(dot, _)| if dot.actor == write.dot.actor { dot.counter } else { 0 });
        let decided = current.record.seen.top(write.dot.actor);
        if let Some((_, lsn)) = before.filter(|(dot, _)| *dot == write.dot) {
            return (lsn, Vote::Accepted);
        }
        let breaks_promise = number / PROPOSALS_PER_PROMISE < promised / PROPOSALS_PER_PROMISE;
        if breaks_promise && !self.config.bug.is(Bug::PromiseNotKept) || number < known.max(decided) {
            return (Lsn(0), Vote::Preempted { number: promised.max(known).max(decided) });
        }
        if number == decided {
            return (current.lsn, Vote::Accepted);
        }
        if !self.may_vote(slot) || !write.dot.actor.decides() || !Leases::admit(from, slot, self) {
            return (Lsn(0), Vote::Refused);
        }
        let is_own = from == self.config.me;
        if !self.is_covered(slot, &proposal, is_own, &current.record) {
            let record = StampedRecord { stamp: self.stamp(slot), record: current.encoded };
            return (Lsn(0), Vote::Uncovered(record));
        }
        if proposal.is_compressed {
            let Some(write) = proposal.write.expanded(&current.record) else {
                return (Lsn(0), Vote::Refused);
            };
            proposal.write = Arc::new(write);
        }
        let write = &proposal.write;
        if !self.has_space_for(write, is_own, proposal.repeats, before.is_some(), Some(&current.record)) {
            return (Lsn(0), Vote::Refused);
        }
        if !held::admits_single(slot, &write.key, self) {
            return (Lsn(0), Vote::Refused);
        }
        let previous = self.replica.acceptor.proposals.remove(slot, &write.key);
        let name = previous.as_ref().map_or_else(|| self.name_of_proposal(slot, &write.key), |it| it.name);
        let lsn = self.store_proposal(slot, &name, (write, None), i8::from(previous.is_none()));
        let may_predate_layout = previous.as_ref().is_some_and(|it| it.may_predate_layout);
        let grace = previous.as_ref().map_or(Grace::NONE, |it| it.grace).accepted(from, write.value_bytes());
        let adopts = write.ctx.last_decided() > current.record.last_decided();
        let replaces = decision::replaced_by(slot, &current.record, None, write, self);
        let withdrawal = match previous {
            _ if !is_own => Withdrawal::Impossible,
            None => Withdrawal::Remove,
            Some(it) => {
                let previous = Accepted { withdrawal: Withdrawal::Impossible, replaces: None, ..it };
                Withdrawal::Restore(Box::new(previous))
            }
        };
        let new = Accepted::new(proposal.write, name, lsn, self.now.mono_ms);
        self.replica.acceptor.proposals.insert(
            slot,
            Accepted { may_predate_layout, adopts, is_own, withdrawal, replaces, grace, ..new },
        );
        (lsn, Vote::Accepted)
    }

    /// The fast path of a vote: accepts a proposal that replaces the whole record, which `replaced` describes as it is now. Returns the log
    /// position that the vote relies on. `None`: nothing has changed. `encoded`: the encoded write, if the caller has it.
    pub(crate) fn accept_over(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        write: &Arc<Write>,
        watermark: Hlc,
        replaced: Replaced,
        encoded: Option<&[u8]>,
    ) -> Option<Lsn> {
        let (key, is_own) = (&write.key, from == self.config.me);
        let breaks_promise =
            write.dot.counter / PROPOSALS_PER_PROMISE < self.promised_to(key).0 / PROPOSALS_PER_PROMISE;
        let may_accept = (!breaks_promise || self.config.bug.is(Bug::PromiseNotKept))
            && !self.replica.acceptor.holds_proposal(slot, key)
            && self.may_vote(slot)
            && Leases::admit(from, slot, self)
            && self.is_above_watermarks(slot, write, watermark, write.ctx.is_empty())
            && self.has_space_for(write, is_own, false, false, None);
        if !may_accept {
            return None;
        }
        let name = self.name_of_proposal(slot, key);
        let lsn = self.store_proposal(slot, &name, (write, encoded), 1);
        let withdrawal = if is_own { Withdrawal::Remove } else { Withdrawal::Impossible };
        let replaces = Some(replaced);
        let new = Accepted::new(Arc::clone(write), name, lsn, self.now.mono_ms);
        let grace = Grace::NONE.accepted(from, write.value_bytes());
        let accepted =
            Accepted { may_predate_layout: false, adopts: false, is_own, withdrawal, replaces, grace, ..new };
        self.replica.acceptor.proposals.insert(slot, accepted);
        Some(lsn)
    }

    /// Whether table and disk have space for a proposal. `is_listed`: its key is in the table. Without `record`, a value is new data.
    fn has_space_for(
        &mut self,
        write: &Write,
        is_own: bool,
        repeats: bool,
        is_listed: bool,
        record: Option<&Record>,
    ) -> bool {
        // The limit on operations bounds this server's own proposals. A proposal that repeats a value may free an entry in another owner's
        // table, so it has a higher limit.
        let capacity = self.config.capacity;
        let most =
            capacity.proposals + if repeats { capacity.proposals + 4 * capacity.operations } else { 0 };
        // GC waits until an open proposal is decided again.
        let usage = match SpaceUse::of_write(write.has_value()) {
            SpaceUse::Data if repeats => SpaceUse::CatchUp,
            usage => usage,
        };
        let usage = usage.for_key(&write.key);
        let shrinks = |cx: &Self| {
            record.is_some_and(|it| Growth::of(&write.key, it, &write.payload).is_admitted(repeats, cx))
        };
        match is_own {
            // The proposer has judged the change by the records of a majority. Its own record may be older.
            true => {
                self.admits_for(usage).is_ok()
                    || matches!(write.payload, Payload::Value { typed: true, .. })
                        && self.admits_for(SpaceUse::Shrink).is_ok()
            }
            false => {
                (is_listed || self.replica.acceptor.proposals.counted() < most)
                    && (self.admits_from_peer(usage) || shrinks(self))
            }
        }
    }

    /// Whether the watermarks of the slot allow a proposal that was computed under the GC watermark `watermark` (rule R31).
    fn is_above_watermarks(&self, slot: Slot, write: &Write, watermark: Hlc, lacks_record: bool) -> bool {
        let meta = self.stored_meta(slot);
        // A proposal computed under an older GC watermark may contain deleted data. Without a record, that cannot be checked.
        let collected = lacks_record && watermark < meta.watermark;
        !collected && write.time > meta.fence.max(meta.watermark)
    }

    /// Whether a proposal knows enough of this server's record (rules R31 and R37).
    fn is_covered(&self, slot: Slot, proposal: &Proposal, is_own: bool, record: &Record) -> bool {
        let write = &proposal.write;
        if !self.is_above_watermarks(slot, write, proposal.watermark, record.is_empty()) {
            return false;
        }
        if record.seen.is_subset(&write.ctx) {
            return true;
        }
        let knows = write.delta().seen;
        // The proposer may have counted a plain delete of its own, so its proposal must cover its whole record.
        let is_overwritten = || {
            proposal.current
                && !is_own
                && record.mark.is_some_and(|(time, dot)| time > write.rank().0 && !dot.actor.decides())
                && record.versions.iter().all(|version| version.kind == Kind::Register)
                && record.last_decided().is_none_or(|dot| knows.contains(dot))
        };
        record.seen.is_subset(&knows)
            || proposal.repeats && record.seen_without_causal().is_subset(&knows)
            || is_overwritten()
    }

    /// Withdraws a proposal of this server that no other owner has received or accepted. Returns the log position of the removal. `None`:
    /// another proposer may know the proposal.
    pub(crate) fn withdraw_proposal(&mut self, slot: Slot, write: &Write) -> Option<Lsn> {
        let proposals = &mut self.replica.acceptor.proposals;
        let accepted =
            proposals.get_mut(slot, &write.key).filter(|accepted| accepted.write.dot == write.dot)?;
        let previous = match core::mem::replace(&mut accepted.withdrawal, Withdrawal::Impossible) {
            Withdrawal::Impossible => return None,
            Withdrawal::Remove => return self.drop_proposal(slot, &write.key),
            Withdrawal::Restore(previous) => previous,
        };
        let may_predate_layout = accepted.may_predate_layout;
        let lsn = self.store_proposal(slot, &previous.name, (&previous.write, None), 0);
        self.replica.acceptor.proposals.insert(slot, Accepted { lsn, may_predate_layout, ..*previous });
        Some(lsn)
    }

    /// The keys of a slot whose decision may be missing from the records. `None`: the stored proposals of the slot were not read yet.
    #[inline(always)]
    pub(crate) fn undecided_keys(&self, slot: Slot) -> Option<impl Iterator<Item = &Bytes>> {
        let acceptor = &self.replica.acceptor;
        let is_read = match &acceptor.unread {
            Some(unread) => !unread.contains(&slot),
            None => self.live(slot.hints()) == 0,
        };
        is_read.then(|| {
            acceptor.proposals.of_slot(slot).iter().filter(|it| !it.is_learned).map(|it| &it.write.key)
        })
    }

    /// Gives a vote to the server that has asked for it, once answers may rely on `lsn`.
    pub(crate) fn vote(&mut self, (requester, slot, number): (Requester, Slot, u64), lsn: Lsn, vote: Vote) {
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

    /// Stores an accepted proposal, from its encoded form if there is one.
    fn store_proposal(
        &mut self,
        slot: Slot,
        name: &StoredName,
        (write, encoded): (&Write, Option<&[u8]>),
        live: i8,
    ) -> Lsn {
        let mut record = core::mem::take(&mut self.replica.scratch);
        record.clear();
        record.push(FORMAT);
        match encoded {
            Some(encoded) => record.extend_from_slice(encoded),
            None => write.encode(&mut record),
        }
        if let Some(part) = write.long_part(0..record.len()) {
            self.store.note_similar(Similarity { mutation: 0, part, slot, key: write.key.clone(), from: 0 });
        }
        let lsn =
            self.store.apply(slot.hints(), &[Mutation::Put { key: name, record: &record, live, sums: &[] }]);
        self.replica.scratch = record;
        lsn
    }

    /// Removes the proposal of a key from memory and storage, if there is one. Returns the log position of the removal.
    pub(super) fn drop_proposal(&mut self, slot: Slot, key: &[u8]) -> Option<Lsn> {
        let name = self.replica.acceptor.proposals.remove(slot, key)?.name;
        Some(self.store.apply(slot.hints(), &[Mutation::Forget { key: &name, live: -1, sums: &[] }]))
    }

    /// Like [`Self::drop_proposal`], when the record has the proposal or a later decision.
    #[inline]
    pub(super) fn drop_decided(&mut self, slot: Slot, key: &[u8]) {
        if let Some(Accepted { name, .. }) = self.replica.acceptor.proposals.remove(slot, key) {
            self.store.apply_decided(slot.hints(), &[Mutation::Forget { key: &name, live: -1, sums: &[] }]);
        }
    }

    /// The storage key of a proposal.
    pub(super) fn name_of_proposal(&self, slot: Slot, key: &[u8]) -> StoredName {
        stored_name(slot, self.layout.spec().digest_key.name(key))
    }

    /// The record of a key has changed, so its proposal must be joined with it.
    #[inline]
    pub(in crate::local::replica) fn record_changed(
        &mut self,
        slot: Slot,
        key: &[u8],
        record: &Record,
        lsn: Lsn,
    ) {
        let Some(accepted) = self.replica.acceptor.proposals.get_mut(slot, key) else { return };
        if !self.config.bug.is(Bug::CommitOverChangedRecord) {
            accepted.replaces = None;
        }
        accepted.is_tied |= accepted.ties_with(record.mark);
        // A repair may have brought a write of a held batch.
        self.replica.acceptor.batches.entered_lsn = lsn;
        self.learn_from_record(slot, key, record);
    }

    /// An accepted proposal is removed once the record includes it or a later decision. If the record knows the proposal only from another
    /// write's context, it lacks the proposal's retry tokens, so the proposal stays.
    fn learn_from_record(&mut self, slot: Slot, key: &[u8], record: &Record) {
        let Some(accepted) = self.replica.acceptor.proposals.get_mut(slot, key) else { return };
        if accepted.batch.is_some() {
            return held::record_changed(slot, key, record, self);
        }
        let epoch = Actor::decider(self.layout.epoch());
        accepted.may_predate_layout &= record.seen.top(epoch) == 0;
        let (dot, last) = (accepted.write.dot, record.last_decided());
        let has_tokens = !record.lacks_retries(&accepted.write);
        // Decisions under a later layout have higher dots.
        let later = last > Some(dot);
        accepted.is_learned = last >= Some(dot);
        if !accepted.is_learned {
            return;
        }
        if later || has_tokens {
            self.drop_decided(slot, key);
        }
        self.resume_reads(slot, key);
    }

    /// The decision has reached the key's record: resumes the reads that wait for it.
    #[inline]
    pub(super) fn resume_reads(&mut self, slot: Slot, key: &[u8]) {
        if self.replica.awaits_decisions() {
            let key = self.replica.copies.of(key);
            self.decision_known(&(slot, key));
        }
    }

    /// Whether a read-modify-write of this key may have been acknowledged although this server's record lacks it (rule R36). A proposer
    /// replies only after its own record has the write. For sloppy reads, a proposal counts only until a majority would have decided the
    /// key again.
    #[inline]
    pub(in crate::local::replica) fn may_be_decided(&self, slot: Slot, key: &[u8], strict: bool) -> bool {
        let acceptor = &self.replica.acceptor;
        let recent = |since_ms: u64| strict || self.now.mono_ms < since_ms + SETTLE_MS;
        let Some(unread) = &acceptor.unread else { return self.live(slot.hints()) > 0 };
        let is_open = acceptor.proposals.get(slot, key).is_some_and(|it| {
            // Another proposer may have chosen the same ballot, so the promise alone does not say whose proposal this is.
            let is_unanswered =
                it.is_own && !it.adopts && !it.is_tied && self.holds_promise(key, it.write.dot.counter);
            let is_ignored = self.config.bug.is(Bug::BatchNotAwaited) && it.batch.is_some();
            let is_awaited = || recent(it.accepted_ms) || is_decided_soon(slot, it, self);
            !it.is_learned && !is_unanswered && !is_ignored && is_awaited()
        });
        is_open || !unread.is_empty() && unread.contains(&slot) && recent(acceptor.began_ms)
    }

    /// Whether a strict read must not count on this mark, because an open proposal may tie with it (rule R45).
    pub(in crate::local::replica) fn may_tie_with_proposal(
        &self,
        slot: Slot,
        key: &[u8],
        mark: Mark,
    ) -> bool {
        let proposal = self.replica.acceptor.proposals.get(slot, key);
        self.undecided_keys(slot).is_none() || proposal.is_some_and(|it| !it.is_learned && it.ties_with(mark))
    }

    /// The time of the oldest accepted proposal in a slot. A GC round must stay below that time.
    pub(crate) fn oldest_proposal(&self, slot: Slot) -> Option<Hlc> {
        self.replica.acceptor.proposals.of_slot(slot).iter().map(|it| held::gc_limit(slot, it, self)).min()
    }
}

/// Whether sloppy reads go on waiting for a proposal that is older than [`SETTLE_MS`]. A majority can decide it, but after a restart that
/// takes several tries. Without a majority, only stand-ins could complete the read.
#[cold]
fn is_decided_soon(slot: Slot, accepted: &Accepted, cx: &Context<'_>) -> bool {
    let has_majority = 2 * cx.live_owners(slot) > cx.layout.owners(slot).len();
    let patience_ms = SETTLE_MS + HLC_RESERVE_MS + accepted.grace.ms();
    let is_worth_waiting = if has_majority {
        cx.now.mono_ms < accepted.accepted_ms + patience_ms || cx.liveness.has_new_peer(patience_ms, cx.now)
    } else {
        cx.layout.owners(slot).len() == EARLY_OWNERS && cx.layout_record.stand_ins(slot).is_empty()
    };
    is_worth_waiting || accepted.batch.is_some() && cx.replica.acceptor.is_reserved(slot)
}
