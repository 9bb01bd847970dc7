//! The fast path of a namespace's reads: the proposer takes the records from its memory, and a slot check confirms them (rule R114).

use super::{
    Proposer,
    local_reads::OwnCopy,
    slot_checks::{CheckPlan, CheckedRead, OpenCheck, ReadTerms},
};
use crate::{
    base::ids::MemberNumber,
    local::replica::{Context, Leases, uses},
    operations::{Origin, roles},
    protocol::request::{
        Ack, Acks, Level, Outcome, ReadAnswer, Receipt, Rejected, Request, RmwAnswer, Ticket,
    },
    protocol::task::Step,
    records::slot::Slot,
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

impl Proposer<'_> {
    /// The check for reads that run now. They are ordered before the batch on which the owners vote.
    pub(super) fn plan_check(&mut self, terms: ReadTerms, cx: &mut Context<'_>) -> Option<CheckPlan> {
        let undecided = self.paxos.announce_chain(terms.slot, cx);
        self.paxos.checks.plan(terms, undecided, cx)
    }

    fn own_copy(
        &mut self,
        slot: Slot,
        level: Level,
        timeout_ms: u64,
        cx: &mut Context<'_>,
    ) -> Option<(OwnCopy, CheckPlan)> {
        if !cx.owns(slot) {
            return None;
        }
        let plan =
            self.plan_check(ReadTerms { slot, level: roles::level(level, slot, cx), timeout_ms }, cx)?;
        Some((OwnCopy::of(slot, cx)?, plan))
    }

    /// Time passed: renews the leases that reads still want (rule R115).
    pub(super) fn renew_leases(&mut self, cx: &mut Context<'_>) {
        let now_ms = cx.now.mono_ms;
        for slot in Leases::of(cx).tick(now_ms) {
            let terms = ReadTerms { slot, level: Level::MAJORITY, timeout_ms: u64::MAX };
            if cx.owns(slot)
                && let Some(plan) = self.plan_check(terms, cx)
            {
                self.paxos.checks.renew_lease(slot, plan, cx);
            }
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
        let under_lease = OwnCopy::under_lease(slot, request.level, cx);
        if let Some(answer) = under_lease.and_then(|copy| copy.read(&request.key, cx)) {
            Origin::Client(ticket).reply(Outcome::Read(answer), cx);
            return true;
        }
        Leases::of(cx).stats.quorum += 1;
        let Some((copy, plan)) = self.own_copy(slot, request.level, request.timeout_ms, cx) else {
            return false;
        };
        let Some(record) = copy.record(&request.key, cx) else { return false };
        let read = CheckedRead::One(ticket, Box::new((request.clone(), record)));
        self.paxos.checks.confirm(slot, plan, read, cx);
        true
    }

    /// See [`Shard::on_checked_gets`](crate::shard::Shard::on_checked_gets).
    pub(crate) fn try_checked_gets(
        &mut self,
        ticket: Ticket,
        gets: CheckedGets<'_>,
        cx: &mut Context<'_>,
    ) -> Option<Vec<(Bytes, Option<Bytes>)>> {
        let slot = gets.slot;
        if Leases::allow_read(slot, gets.level, cx) {
            return None;
        }
        let (copy, plan) = self.own_copy(slot, gets.level, gets.timeout_ms, cx)?;
        let (mut found, mut room) = (Vec::with_capacity(gets.keys.size_hint().0), gets.most_bytes);
        for key in gets.keys {
            let value = copy.string(&key, cx)?;
            room = room.checked_sub(value.as_ref().map_or(0, Bytes::len))?;
            found.push((key, value));
        }
        if uses::are_tracked(cx) {
            found.iter().for_each(|(key, _)| uses::note(slot, key, false, cx));
        }
        self.paxos.checks.confirm(slot, plan, CheckedRead::Values(ticket, found.len()), cx);
        Some(found)
    }

    /// Answers the reads of a check that this owner has confirmed.
    pub(super) fn check_confirmed(&mut self, check: OpenCheck, owner: MemberNumber, cx: &mut Context<'_>) {
        let acks = [cx.config.me, owner].map(|member| Ack { member, owner: true, durable: false });
        let receipt = Receipt { epoch: cx.layout.epoch(), required: 2, acks: acks[..].into() };
        for read in check.reads {
            match read {
                CheckedRead::Values(ticket, count) => {
                    Leases::of(cx).stats.quorum += count as u64;
                    let answer = RmwAnswer { reply: Bytes::new(), receipt: receipt.clone() };
                    Origin::Client(ticket).reply(Outcome::Changed(answer), cx);
                }
                CheckedRead::One(ticket, found) => {
                    Origin::Client(ticket).reply(Outcome::Read(ReadAnswer::new(found.1, receipt.clone())), cx)
                }
                CheckedRead::Run(results) => {
                    Leases::of(cx).stats.quorum += results.len() as u64;
                    self.answer(results, &Acks::new(), cx)
                }
            }
        }
    }

    /// Discards the results of a check that has failed. Its reads run again.
    pub(super) fn check_refused(&mut self, check: OpenCheck, cx: &mut Context<'_>) {
        let waited_ms = cx.now.mono_ms - check.sent_ms;
        for read in check.reads {
            match read {
                CheckedRead::Values(ticket, _) => {
                    Origin::Client(ticket).reply(Outcome::Rejected(Rejected::NotReady), cx)
                }
                CheckedRead::One(ticket, found) => {
                    let timeout_ms = found.0.timeout_ms.saturating_sub(waited_ms).max(1);
                    cx.queue_step(Step::ReadAgain(ticket, Box::new(Request { timeout_ms, ..found.0 })));
                }
                CheckedRead::Run(results) => {
                    results.into_iter().for_each(|(op, _)| self.paxos.reads.push(check.slot, op, cx))
                }
            }
        }
    }
}
