//! Read leases and their grants (rule R115). A lease is a slot check that stays valid, because the owner that has confirmed it votes for
//! no other proposer meanwhile.
//!
//! Only reads rely on a lease. Every time here is in monotonic milliseconds, and must be read after the request has arrived.

use super::decision::may_answer_early;
use crate::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::{GRANT_MS, GRANT_PAUSE_MS, LEASE_IDLE_MS, LEASE_MS, LEASE_RENEW_MS},
    local::replica::Context,
    local::replica::proposals::Acceptor,
    protocol::request::Level,
    records::slot::Slot,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// An owner's word that it promises and votes only for one proposer.
#[derive(Debug)]
struct Grant {
    /// `None` after the link has changed: another process may send under the holder's number.
    holder: Option<MemberNumber>,
    until_ms: u64,
    /// Later than `until_ms` once a rival was refused, so that the rival gets its turn.
    paused_until_ms: u64,
}

/// The proposer's state for a slot whose namespace has local reads.
#[derive(Debug, Default)]
struct Lease {
    until_ms: u64,
    /// The number of the first check since the lease has ended early. Earlier checks bring no lease.
    first_check: Option<u64>,
    /// Reads want a lease until then.
    wanted_until_ms: u64,
    renews_ms: u64,
    /// After a vote for a rival, no check asks for a lease until then. Each new grant would hold up that rival again.
    paused_until_ms: u64,
}

impl Lease {
    fn is_wanted(&self, now_ms: u64) -> bool {
        (self.paused_until_ms..self.wanted_until_ms).contains(&now_ms)
    }

    fn end(&mut self) {
        (self.until_ms, self.first_check, self.renews_ms) = (0, None, 0);
    }
}

/// How the reads of namespaces were answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NamespaceReadStats {
    /// By this server alone, under a lease.
    pub local: u64,
    /// Together with another owner.
    pub quorum: u64,
}

/// The leases that a shard holds, and those that it has granted.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    held: BTreeMap<Slot, Lease>,
    grants: BTreeMap<Slot, Grant>,
    /// An earlier process may have given grants that last until then.
    forgotten_until_ms: u64,
    /// False only if votes need no look at the fields above.
    affects_votes: bool,
    pub(crate) stats: NamespaceReadStats,
}

impl Leases {
    #[inline]
    pub(crate) fn of<'a>(cx: &'a mut Context<'_>) -> &'a mut Leases {
        &mut cx.replica.leases
    }

    /// The state of a new process.
    pub(crate) fn after_start(bug: Bug) -> Leases {
        let forgotten_until_ms = if bug.is(Bug::RestartForgetsGrant) { 0 } else { GRANT_MS };
        Leases { forgotten_until_ms, affects_votes: true, ..Leases::default() }
    }

    /// Replaces the list of slots with local reads. Grants do not depend on it.
    pub(crate) fn enable(&mut self, slots: &[Slot]) {
        self.held.retain(|slot, _| slots.contains(slot));
        slots.iter().for_each(|slot| _ = self.held.entry(*slot).or_default());
        self.affects_votes = true;
    }

    pub(crate) fn is_enabled(&self, slot: Slot) -> bool {
        self.held.contains_key(&slot)
    }

    /// Whether this server may promise or vote for a proposer, which may be itself. If so, it must no longer read alone.
    #[inline(always)]
    pub(crate) fn admit(proposer: MemberNumber, slot: Slot, cx: &mut Context<'_>) -> bool {
        !cx.replica.leases.affects_votes || Leases::admit_beside_leases(proposer, slot, cx)
    }

    #[inline(never)]
    fn admit_beside_leases(proposer: MemberNumber, slot: Slot, cx: &mut Context<'_>) -> bool {
        let (leases, now_ms, bug) = (&mut cx.replica.leases, cx.now.mono_ms, cx.config.bug);
        if now_ms < leases.forgotten_until_ms {
            return false;
        }
        if let Some(grant) = leases.grants.get_mut(&slot)
            && now_ms < grant.until_ms
            && grant.holder != Some(proposer)
            && !bug.is(Bug::GrantorVotes)
        {
            grant.paused_until_ms = now_ms + GRANT_PAUSE_MS;
            return false;
        }
        if proposer != cx.config.me
            && !bug.is(Bug::HolderVoteKeepsLease)
            && let Some(lease) = leases.held.get_mut(&slot)
        {
            lease.end();
            lease.paused_until_ms = now_ms + GRANT_MS;
        }
        true
    }

    /// Grants a lease to the sender of a check that this owner confirms. False: it may not.
    pub(crate) fn grant(holder: MemberNumber, slot: Slot, cx: &mut Context<'_>) -> bool {
        let (leases, now_ms) = (&mut cx.replica.leases, cx.now.mono_ms);
        let is_in_the_way =
            |it: &Grant| now_ms < it.paused_until_ms || now_ms < it.until_ms && it.holder != Some(holder);
        let may_grant = cx.config.allows_leases
            && leases.forgotten_until_ms <= now_ms
            && !leases.grants.get(&slot).is_some_and(is_in_the_way);
        if may_grant {
            let grant = Grant { holder: Some(holder), until_ms: now_ms + GRANT_MS, paused_until_ms: 0 };
            leases.grants.insert(slot, grant);
            leases.affects_votes = true;
        }
        may_grant
    }

    /// The link to a peer has closed or opened. Its grants stay, because its old process may still read.
    pub(crate) fn link_changed(&mut self, peer: MemberNumber) {
        self.grants.values_mut().for_each(|grant| _ = grant.holder.take_if(|it| *it == peer));
    }

    /// This server's copy of a slot may lack a decided write: ends its lease, and those that open checks would bring.
    pub(crate) fn end(&mut self, slot: Slot) {
        self.held.entry(slot).and_modify(Lease::end);
    }

    /// The same for all slots.
    pub(crate) fn end_all(&mut self) {
        self.held.values_mut().for_each(Lease::end);
    }

    /// Whether a check of the slot should ask for a lease.
    pub(crate) fn is_wanted(&self, slot: Slot, now_ms: u64) -> bool {
        self.held.get(&slot).is_some_and(|lease| lease.is_wanted(now_ms))
    }

    /// The check with this number asks for a lease.
    pub(crate) fn asked(&mut self, slot: Slot, number: u64, now_ms: u64) {
        if let Some(lease) = self.held.get_mut(&slot) {
            lease.first_check.get_or_insert(number);
            lease.renews_ms = now_ms + LEASE_RENEW_MS;
        }
    }

    /// An owner has granted the check that was sent at this time.
    pub(crate) fn granted(&mut self, slot: Slot, number: u64, sent_ms: u64) {
        if let Some(lease) = self.held.get_mut(&slot)
            && lease.first_check.is_some_and(|first| first <= number)
        {
            lease.until_ms = lease.until_ms.max(sent_ms + LEASE_MS);
        }
    }

    /// A check has failed, so the next one is due at once.
    pub(crate) fn check_failed(&mut self, slot: Slot) {
        self.held.entry(slot).and_modify(|lease| lease.renews_ms = 0);
    }

    /// Time passed. Returns the slots whose lease should be renewed.
    pub(crate) fn tick(&mut self, now_ms: u64) -> Vec<Slot> {
        if !self.affects_votes {
            return Vec::new();
        }
        self.grants.retain(|_, grant| now_ms < grant.until_ms.max(grant.paused_until_ms));
        self.affects_votes =
            !self.held.is_empty() || !self.grants.is_empty() || now_ms < self.forgotten_until_ms;
        let is_due = |lease: &Lease| lease.renews_ms <= now_ms && lease.is_wanted(now_ms);
        self.held.iter().filter(|(_, lease)| is_due(lease)).map(|(slot, _)| *slot).collect()
    }

    /// Whether renewals need ticks.
    pub(crate) fn has_work(&self, now_ms: u64) -> bool {
        self.held.values().any(|lease| now_ms < lease.wanted_until_ms)
    }

    /// Whether this server may answer a read of a namespace alone. The question makes it want a lease.
    #[inline]
    pub(crate) fn allow_read(slot: Slot, level: Level, cx: &mut Context<'_>) -> bool {
        let Some(lease) = cx.replica.leases.held.get_mut(&slot).filter(|_| !level.strict) else {
            return false;
        };
        lease.wanted_until_ms = cx.now.mono_ms + LEASE_IDLE_MS;
        cx.now.mono_ms < lease.until_ms
            && may_answer_early(slot, level, cx)
            && Acceptor::may_vote(slot, cx)
            && !cx.acceptor().is_reserved(slot)
            // Other owners may have collected values that a clock behind the fence still shows.
            && cx.watermarks(slot).fence.wall_ms() <= cx.now.wall_ms
    }
}
