//! Offers at the replica (rule R121): whether this owner accepts one, and the dots of those that it has made itself.
//!
//! A coordinator stores its write only after another owner has accepted it. Until then the dot is in no record here, so this table
//! reserves it: the key gets no other write, and a repair that brings the dot is no sign of amnesia (rule R18).

use super::{Context, Current, slot_meta::stored_meta};
use crate::{
    base::{
        ids::{Dot, Lsn},
        key_map::KeyMap,
    },
    bug::Bug,
    local::replica::proposals::Acceptor,
    records::slot::Slot,
    records::storage::{Mutation, Refusal, SpaceUse, Storage},
    records::version::{Kind, Record, SlotMeta, Token, Write},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// The writes that this server has offered and not stored. A key has at most one.
#[derive(Debug, Default)]
pub(crate) struct Offers {
    dots: KeyMap<Dot>,
}

impl Offers {
    /// Whether this server's record and proposals show all that a write of the key must be above.
    #[inline(always)]
    pub(crate) fn may_check(slot: Slot, cx: &Context<'_>) -> bool {
        Acceptor::undecided_keys(slot, cx).is_some()
    }

    /// The time above which a plain write wins over the key's open proposal, which may have been answered already (rule R36).
    pub(crate) fn proposed_time(key: &[u8], cx: &Context<'_>) -> Hlc {
        let proposal =
            cx.acceptor().open_proposal(key).filter(|_| !cx.config.bug.is(Bug::OfferIgnoresProposal));
        proposal.map_or(Hlc::ZERO, |proposal| proposal.rank().0)
    }

    /// Accepts another owner's offer, or returns the content of [`WriteVerdict::Declined`](crate::protocol::message::WriteVerdict).
    pub(super) fn judge(
        slot: Slot,
        write: &Write,
        record: &Record,
        cx: &Context<'_>,
    ) -> Result<(), Option<Box<Token>>> {
        // The third owner has accepted the write, and a repair has brought it here.
        if record.seen.contains(write.dot) && !cx.config.bug.is(Bug::KnownOfferDeclined) {
            return Ok(());
        }
        // The coordinator finds the lock in its read phase, and lets the transaction finish.
        let is_locked =
            record.lock().is_some() || cx.acceptor().open_proposal(&write.key).is_some_and(Write::is_lock);
        if is_locked || !Offers::may_check(slot, cx) {
            return Err(None);
        }
        let meta = cx.stored_meta(slot);
        let marked = record.mark.map_or(Hlc::ZERO, |(time, _)| time);
        let floor = marked.max(Offers::proposed_time(&write.key, cx)).max(meta.fence).max(meta.watermark);
        // A plain write replaces the causal writes that were complete before it.
        let replaces_all =
            record.versions.iter().all(|it| it.kind == Kind::Register || write.ctx.contains(it.dot));
        if (write.time > floor || write.time == floor && cx.config.bug.is(Bug::TiesIgnored)) && replaces_all {
            return Ok(());
        }
        let token = record.token();
        Err(Some(Box::new(Token { hi: token.hi.max(floor), ..token })))
    }

    /// Whether this server has offered a write of the key, and has neither stored nor dropped it.
    #[inline(always)]
    pub(crate) fn is_open(key: &[u8], cx: &Context<'_>) -> bool {
        cx.replica.offers.dots.get(key).is_some()
    }

    /// Reserves the dot of an offer.
    #[inline]
    pub(crate) fn open(key: &Bytes, dot: Dot, cx: &mut Context<'_>) {
        cx.replica.offers.dots.insert_new(key.clone(), dot);
    }

    /// The key's offer is in the record here, or exists nowhere.
    #[inline]
    pub(crate) fn close(key: &[u8], cx: &mut Context<'_>) {
        cx.replica.offers.dots.remove(key);
    }

    /// This server will not store the key's offer, which another owner may have accepted.
    pub(crate) fn abandon(key: &[u8], cx: &mut Context<'_>) {
        let dot = cx.replica.offers.dots.remove(key).filter(|dot| dot.actor == cx.actor());
        if let Some(dot) = dot.filter(|_| !cx.config.bug.is(Bug::OfferedDotReused)) {
            keep_reserved(Slot::of(key), dot, cx.store);
        }
    }

    /// The process ends, and the next one may have the same incarnation.
    pub(crate) fn abandon_all(&mut self, me: crate::base::ids::Actor, store: &mut dyn Storage) {
        for (key, dot) in core::mem::take(&mut self.dots).iter().filter(|(_, dot)| dot.actor == me) {
            keep_reserved(Slot::of(key), *dot, store);
        }
    }

    /// Joins this server's own offer, which another owner has accepted, and closes it. `None`: the record cannot take the write.
    pub(crate) fn store(
        slot: Slot,
        write: &Write,
        current: Option<Current>,
        cx: &mut Context<'_>,
    ) -> Option<Lsn> {
        let usage = SpaceUse::of_write(write.has_value());
        // The write was admitted when it was minted.
        let has_space = cx.admits_from_peer(usage) || cx.storage().admits_for(usage) == Err(Refusal::Backlog);
        let stored =
            current.filter(|_| cx.holds(slot)).and_then(|it| cx.take(slot, write, it, has_space).ok());
        match stored {
            Some(_) => Offers::close(&write.key, cx),
            None => Offers::abandon(&write.key, cx),
        }
        stored.map(|(lsn, _)| lsn)
    }

    /// The slot metadata for the check of amnesia: the counter of the key's offer counts as used.
    pub(super) fn meta_of_key(slot: Slot, key: &[u8], cx: &Context<'_>) -> SlotMeta {
        let mut meta = cx.slot_meta(slot);
        if let Some(dot) = cx.replica.offers.dots.get(key).filter(|dot| dot.actor == cx.actor()) {
            meta.held(dot.actor, dot.counter);
        }
        meta
    }

    /// The keys with an open offer.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.dots.keys()
    }
}

/// Notes in the slot metadata that a dot may exist on other servers.
fn keep_reserved(slot: Slot, dot: Dot, store: &mut dyn Storage) {
    let (mut meta, mut encoded) = (stored_meta(slot, store), Vec::new());
    meta.abandoned(dot.actor, dot.counter);
    meta.encode(&mut encoded);
    store.apply(slot, &[Mutation::SlotMeta(&encoded)]);
}
