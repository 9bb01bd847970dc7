//! The fast path of a namespace's reads: the proposer takes the records from its memory, and a slot check confirms them (rule R114).

use super::{
    BatchProposer,
    slot_checks::{CheckPlan, CheckedRead, OpenCheck, ReadTerms},
};
use crate::{
    base::ids::MemberNumber,
    local::config::Rmw,
    local::replica::{Context, KnownFlushes, uses},
    protocol::request::{
        Ack, Acks, Level, Outcome, ReadAnswer, Receipt, Rejected, Request, RmwAnswer, Ticket,
    },
    protocol::task::Step,
    records::version::{Record, Version},
    records::{slot::Slot, tree},
    requests::coordinator::{operation::Origin, roles},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// Consecutive `GET`s of one connection in a namespace.
pub struct CheckedGets<'a> {
    /// The slot of the namespace.
    pub slot: Slot,
    /// The stored keys.
    pub keys: &'a mut dyn Iterator<Item = Bytes>,
    /// The level of the connection.
    pub level: Level,
    /// Its timeout.
    pub timeout_ms: u64,
    /// The most bytes of all values together.
    pub most_bytes: usize,
}

/// This server's copy of a namespace, in the step in which a check is planned.
struct OwnCopy {
    slot: Slot,
    plan: CheckPlan,
    flushes: KnownFlushes,
    watermark: Hlc,
}

impl OwnCopy {
    /// `None`: the record is not in memory, or is damaged.
    fn record(&self, key: &[u8], cx: &mut Context<'_>) -> Option<Record> {
        let mut record = Record::decode(cx.record_in_memory(self.slot, key)?).ok()?;
        // The root does not cover such a record.
        if tree::collectable_from(&record).is_some_and(|from| from <= self.watermark) {
            return Some(Record::default());
        }
        if self.flushes.marker().is_some_and(|marker| marker.deletes(key, &record)) {
            record.versions.clear();
        }
        Some(record)
    }
}

impl BatchProposer<'_> {
    /// The check for reads that run now. They are ordered before the batch on which the owners vote.
    pub(super) fn plan_check(&mut self, terms: ReadTerms, cx: &mut Context<'_>) -> Option<CheckPlan> {
        let undecided = self.paxos.batches.announce_chain(terms.slot, cx);
        self.paxos.batches.checks.plan(terms, undecided, cx)
    }

    fn own_copy(
        &mut self,
        slot: Slot,
        level: Level,
        timeout_ms: u64,
        cx: &mut Context<'_>,
    ) -> Option<OwnCopy> {
        if cx.config.rmw != Rmw::Linearizable || !cx.owns(slot) {
            return None;
        }
        let plan =
            self.plan_check(ReadTerms { slot, level: roles::level(level, slot, cx), timeout_ms }, cx)?;
        match KnownFlushes::of(slot, cx) {
            KnownFlushes::Unknown => None,
            flushes => Some(OwnCopy { slot, plan, flushes, watermark: cx.watermarks(slot).watermark }),
        }
    }

    /// Begins a client's read of one key. False: the read needs another path.
    pub(crate) fn try_checked_read(
        &mut self,
        ticket: Ticket,
        slot: Slot,
        request: &Request,
        cx: &mut Context<'_>,
    ) -> bool {
        let Some(copy) = self.own_copy(slot, request.level, request.timeout_ms, cx) else { return false };
        let Some(record) = copy.record(&request.key, cx) else { return false };
        let read = CheckedRead::One(ticket, Box::new((request.clone(), record)));
        self.paxos.batches.checks.confirm(slot, copy.plan, read, cx);
        true
    }

    /// See [`Shard::on_checked_gets`](crate::shard::Shard::on_checked_gets).
    pub(crate) fn try_checked_gets(
        &mut self,
        ticket: Ticket,
        gets: CheckedGets<'_>,
        cx: &mut Context<'_>,
    ) -> Option<Vec<(Bytes, Option<Bytes>)>> {
        let copy = self.own_copy(gets.slot, gets.level, gets.timeout_ms, cx)?;
        let (mut found, mut room) = (Vec::with_capacity(gets.keys.size_hint().0), gets.most_bytes);
        for key in gets.keys {
            let record = copy.record(&key, cx)?;
            let entry = record.plain(cx.now.wall_ms).and_then(Version::entry);
            // An expiry must be decided first (rule R76).
            if entry.as_ref().map_or(!record.versions.is_empty(), |entry| entry.typed) {
                return None;
            }
            room = room.checked_sub(entry.as_ref().map_or(0, |entry| entry.bytes.len()))?;
            found.push((key, entry.map(|entry| entry.bytes)));
        }
        if uses::are_tracked(cx) {
            found.iter().for_each(|(key, _)| uses::note(copy.slot, key, false, cx));
        }
        self.paxos.batches.checks.confirm(copy.slot, copy.plan, CheckedRead::Values(ticket), cx);
        Some(found)
    }

    /// Answers the reads of a check that this owner has confirmed.
    pub(super) fn check_confirmed(&mut self, check: OpenCheck, owner: MemberNumber, cx: &mut Context<'_>) {
        let acks = [cx.config.me, owner].map(|member| Ack { member, owner: true, durable: false });
        let receipt = Receipt { epoch: cx.layout.epoch(), required: 2, acks: acks[..].into() };
        for read in check.reads {
            match read {
                CheckedRead::Values(ticket) => {
                    let answer = RmwAnswer { reply: Bytes::new(), receipt: receipt.clone() };
                    Origin::Client(ticket).reply(Outcome::Changed(answer), cx);
                }
                CheckedRead::One(ticket, found) => {
                    Origin::Client(ticket).reply(Outcome::Read(ReadAnswer::new(found.1, receipt.clone())), cx)
                }
                CheckedRead::Run(results) => self.answer(results, &Acks::new(), cx),
            }
        }
    }

    /// Discards the results of a check that has failed. Its reads run again.
    pub(super) fn check_refused(&mut self, check: OpenCheck, cx: &mut Context<'_>) {
        let waited_ms = cx.now.mono_ms - check.sent_ms;
        for read in check.reads {
            match read {
                CheckedRead::Values(ticket) => {
                    Origin::Client(ticket).reply(Outcome::Rejected(Rejected::NotReady), cx)
                }
                CheckedRead::One(ticket, found) => {
                    let timeout_ms = found.0.timeout_ms.saturating_sub(waited_ms).max(1);
                    cx.queue_step(Step::ReadAgain(ticket, Box::new(Request { timeout_ms, ..found.0 })));
                }
                CheckedRead::Run(results) => {
                    results.into_iter().for_each(|(op, _)| self.paxos.batches.reads.push(check.slot, op, cx))
                }
            }
        }
    }
}
