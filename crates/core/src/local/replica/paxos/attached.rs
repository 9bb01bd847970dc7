//! An owner's answer to a prepare with an attached proposal (rule R43).
//!
//! The owner promises as for any prepare. It also accepts the proposal if its promise would have told the proposer nothing new: its record
//! and GC watermark equal the proposer's, and it holds no proposal for the key. Otherwise it *declines*, and answers with the promise.

use super::{PROPOSALS_PER_PROMISE, proposals::Replaced};
use crate::{
    base::ids::{Actor, Lsn, MemberNumber},
    base::prefetch::prefetch,
    bug::Bug,
    local::replica::{Context, Current, RecordUse, recent},
    protocol::message::{Body, Watermarks},
    protocol::task::{Attached, Proposal, Requester, Task},
    records::slot::Slot,
    records::version::{Record, RecordHeader, Write},
};
use alloc::{boxed::Box, sync::Arc};
use bytes::Bytes;

impl Context<'_> {
    /// The encoded form of a proposal, for [`Body::Attached`]. `base`: the record from which it was computed.
    pub(crate) fn encode_attached(&mut self, write: &Write, base: Option<&Record>) -> Bytes {
        let compressed = base.and_then(|base| write.compressed(base));
        let scratch = &mut self.replica.scratch;
        scratch.clear();
        match compressed {
            Some(compressed) => compressed.encode_compressed(scratch),
            None => write.encode(scratch),
        }
        self.replica.copies.of(scratch)
    }

    /// Gives this server's promise for a ballot under which it attaches a proposal. False: it cannot.
    pub(crate) fn promise_to_attach(&mut self, slot: Slot, key: &[u8], ballot: u64) -> bool {
        self.config.bug.is(Bug::AttachedWithoutPromise)
            || self.give_promise(self.config.me, slot, key, ballot, Watermarks::default()).is_ok()
    }

    /// Prefetches what this owner needs to vote on an encoded proposal.
    #[inline]
    pub(crate) fn prefetch_vote(&self, slot: Slot, encoded: &[u8]) {
        Write::short_key_of(encoded).into_iter().for_each(|key| self.prefetch_promise(slot, key));
    }

    /// Prefetches what this owner needs to promise for a key.
    #[inline]
    pub(crate) fn prefetch_promise(&self, slot: Slot, key: &[u8]) {
        let acceptor = &self.replica.acceptor;
        acceptor.promises.prefetch(recent::hash(&self.layout.spec().digest_key, key));
        acceptor.proposals.prefetch(slot);
    }

    /// Prefetches the proposals of a slot, of which one will be committed.
    #[inline]
    pub(crate) fn prefetch_commit(&self, slot: Slot) {
        for accepted in self.replica.acceptor.proposals.of_slot(slot).iter().take(2) {
            prefetch(Some(&accepted.name));
            self.prefetch_write(&accepted.write);
        }
    }

    /// Prefetches what this server needs to commit its own proposal.
    #[inline]
    pub(crate) fn prefetch_own_commit(&mut self, slot: Slot, proposal: &Write) {
        self.prefetch_write(proposal);
        self.store.prefetch(slot, &proposal.key);
    }

    /// Prefetches a proposal that will be committed, and what its commit needs besides the record.
    #[inline(always)]
    fn prefetch_write(&self, proposal: &Write) {
        prefetch(Some(&proposal.dot));
        prefetch(proposal.ctx.ranges().first());
        prefetch(proposal.key.first());
    }

    /// Handles [`Body::Attached`]. `encoded`: the write as it was sent.
    pub(crate) fn take_attached(
        &mut self,
        requester: Requester,
        slot: Slot,
        attached: Attached,
        encoded: &[u8],
    ) {
        let (Attached { watermarks, write, .. }, from) = (&attached, requester.from);
        let number = write.dot.counter;
        let ballot = number - number % PROPOSALS_PER_PROMISE;
        if write.dot.actor != Actor::decider(self.layout.epoch()) {
            return;
        }
        if let Err(vote) = self.give_promise(from, slot, &write.key, ballot, *watermarks) {
            return self.vote((requester, slot, number), Lsn(0), vote);
        }
        match self.try_fast_accept(from, slot, &attached, encoded) {
            Some(lsn) => self.answer(from, slot, lsn, Body::AttachedAck { op: requester.op, number }),
            None => self.look_up(slot, write.key.clone(), Task::Attached(requester, Box::new(attached))),
        }
    }

    /// Accepts a proposal over a record in memory, without decoding the record. `None`: nothing has changed.
    fn try_fast_accept(
        &mut self,
        from: MemberNumber,
        slot: Slot,
        attached: &Attached,
        encoded: &[u8],
    ) -> Option<Lsn> {
        let Attached { watermarks: Watermarks { watermark, .. }, write, .. } = attached;
        let stored = self.fast_record(slot, &write.key, RecordUse::Local).ok()?;
        let header = RecordHeader::of(&stored)?;
        let digest =
            self.layout.spec().digest_key.digest_of(slot, &write.key, &header.seen, header.mark, None);
        let replaced = Replaced::of(&header, digest, write)?;
        if !self.has_base(slot, attached, digest) {
            return None;
        }
        if attached.is_compressed {
            let write = Arc::new(write.expanded(&Record::decode(stored).ok()?)?);
            return self.accept_over(from, slot, &write, *watermark, replaced, None);
        }
        self.accept_over(from, slot, write, *watermark, replaced, Some(encoded))
    }

    /// The record for an attached proposal has been read: votes on the proposal, or declines it.
    pub(crate) fn vote_on_attached(
        &mut self,
        requester: Requester,
        slot: Slot,
        attached: Attached,
        current: Current,
    ) {
        let (key, number) = (&attached.write.key, attached.write.dot.counter);
        let digest = self.layout.spec().digest_key.digest(slot, key, &current.record);
        let write = match attached.is_compressed {
            _ if !self.has_base(slot, &attached, digest) => None,
            true => attached.write.expanded(&current.record).map(Arc::new),
            false => Some(Arc::clone(&attached.write)),
        };
        let Some(write) = write else { return self.promised(requester, slot, key, number, current) };
        let watermark = attached.watermarks.watermark;
        let proposal = Proposal { watermark, repeats: false, current: false, is_compressed: false, write };
        self.vote_on_proposal(requester, slot, proposal, current);
    }

    /// Whether this owner, whose record has this digest, holds exactly what the proposal was computed from.
    fn has_base(&self, slot: Slot, attached: &Attached, digest: u128) -> bool {
        let bug = self.config.bug;
        (digest == attached.digest || bug.is(Bug::AttachedDigestIgnored))
            && (!self.replica.acceptor.holds_proposal(slot, &attached.write.key)
                || bug.is(Bug::AttachedOverProposal))
            && self.stored_meta(slot).watermark <= attached.watermarks.watermark
    }
}
