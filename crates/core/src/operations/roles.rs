//! Chooses the proposer of a read-modify-write, the owners that vote on it, and the stand-ins that may answer.
//!
//! Any owner may propose. Two proposers of one key are safe, but preempt each other, so all servers try to choose the same proposer. The
//! first choice is the slot's master in the routing map: cluster clients send their requests there.

use crate::{
    base::ids::MemberNumber,
    base::small_sort::SmallSort,
    bug::Bug,
    limits::{BROKEN_LINK_MS, ORDERED_BROKEN_LINK_MS},
    local::replica::Context,
    local::replica::proposals::reservations::Reservations,
    protocol::message::Fitness,
    protocol::request::{Basis, Level, Need, Op, Rejected, Request},
    protocol::task::Members,
    records::slot::Slot,
    records::storage::{Refusal, SpaceUse},
    time::hlc::Residue,
};

/// Whether all writes of a key go through the queue of its slot: the key is in a namespace (rule R62).
#[inline]
pub(crate) fn is_ordered(key: &[u8], cx: &Context<'_>) -> bool {
    crate::records::key::is_namespaced(key) && !cx.config.bug.is(Bug::NamespaceWrittenPlainly)
}

/// Whether a request goes to the proposer of its key. `DEL` does so at levels of a majority or more (rule R38).
pub(crate) fn needs_proposer(request: &Request, slot: Slot, cx: &Context<'_>) -> bool {
    if is_ordered(&request.key, cx) {
        return request.op.is_write();
    }
    let Op::Delete { basis: Basis::Plain } = request.op else { return request.op.is_decided() };
    let need = request.level.need;
    need != Need::LocalQuorum && cx.overlaps(slot, need) && !cx.config.bug.is(Bug::DeleteAnywhere)
}

/// The owners in the order in which they propose.
pub(crate) fn candidates<'a>(slot: Slot, cx: &'a Context<'_>) -> impl Iterator<Item = MemberNumber> + 'a {
    let owners = cx.layout.owners(slot);
    // Each data centre has its own routing map.
    let follows_map = cx.layout.has_one_dc();
    let map = if follows_map && !cx.config.bug.is(Bug::MasterDoesNotPropose) { cx.map } else { None };
    let master = map.map(|map| map.row(slot).master).filter(|master| owners.contains(master));
    master.into_iter().chain(owners.iter().copied().filter(move |owner| Some(*owner) != master))
}

/// The verdict by which an owner gets proposals and duties. With several data centres a slow one keeps them: the next may be far away.
#[inline]
fn verdict(owner: MemberNumber, cx: &Context<'_>) -> Fitness {
    match cx.fitness(owner) {
        Fitness::Slow if !cx.layout.has_one_dc() => Fitness::Fit,
        fitness => fitness,
    }
}

/// The first owner with the least rank. The default is the least of all, so the common case needs no rank of the other owners.
#[inline]
fn first_best<R: Ord + Default + Copy>(
    mut ranked: impl Iterator<Item = (MemberNumber, R)>,
) -> Option<MemberNumber> {
    match ranked.next()? {
        (owner, rank) if rank == R::default() => Some(owner),
        first => core::iter::once(first).chain(ranked).min_by_key(|(_, rank)| *rank).map(|(owner, _)| owner),
    }
}

/// The first of the owners with the best verdict. If all are unfit, one is still chosen (rule R107).
#[inline]
pub(super) fn fittest(owners: impl Iterator<Item = MemberNumber>, cx: &Context<'_>) -> Option<MemberNumber> {
    first_best(owners.map(|owner| (owner, verdict(owner, cx))))
}

/// The owner with the background duties of a slot: active expiry, reclaiming and the sweep (rule R107).
pub(crate) fn duty_holder(slot: Slot, cx: &Context<'_>) -> Option<MemberNumber> {
    fittest(candidates(slot, cx).filter(|it| cx.is_live(*it)), cx)
}

/// Whether this owner's state of a slot lets it propose. A proposer must be able to vote.
#[inline]
pub(crate) fn may_propose(slot: Slot, cx: &Context<'_>) -> bool {
    !cx.withholds(slot) && !cx.acceptor().is_barred(slot)
}

/// The owner that has a large change for a slot (rule R58). It looks slow, but the small changes of a rival would always overtake it.
#[inline]
pub(crate) fn reserved_for(slot: Slot, cx: &Context<'_>) -> Option<MemberNumber> {
    let holder = Reservations::of(cx).holder(slot)?;
    let is_out_of_reach =
        cx.liveness.is_stopping(holder) || link_ends(BROKEN_LINK_MS, cx).any(|it| it == holder);
    (cx.layout.owners(slot).contains(&holder) && !is_out_of_reach).then_some(holder)
}

/// The ends of the links that have been broken for so long.
pub(crate) fn link_ends(for_ms: u64, cx: &Context<'_>) -> impl Iterator<Item = MemberNumber> + Clone {
    cx.liveness.connectivity.broken_link_ends(cx.now.mono_ms.saturating_sub(for_ms))
}

/// The owner that proposes a request. Owners that have refused it are left out.
pub(crate) fn proposer(
    request: &Request,
    slot: Slot,
    refused: &Members,
    cx: &Context<'_>,
) -> Option<MemberNumber> {
    ProposerChoice { slot, is_ordered: is_ordered(&request.key, cx), cx }.best(refused)
}

/// Whether this server gets the writes of the namespace in a slot.
pub(crate) fn proposes_batches(slot: Slot, cx: &Context<'_>) -> bool {
    ProposerChoice { slot, is_ordered: true, cx }.best(&Members::new()) == Some(cx.config.me)
}

/// How well an owner suits as the proposer. Less is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
struct Rank {
    /// It probably cannot tell the outcome.
    is_last_resort: bool,
    /// Its verdict, or a worse one for a drawback that this server knows of.
    fitness: Fitness,
}

/// What the choice of a proposer depends on.
struct ProposerChoice<'a, 'b> {
    slot: Slot,
    is_ordered: bool,
    cx: &'a Context<'b>,
}

impl ProposerChoice<'_, '_> {
    #[inline(always)]
    fn best(&self, refused: &Members) -> Option<MemberNumber> {
        let ProposerChoice { slot, cx, .. } = *self;
        if let Some(holder) = reserved_for(slot, cx)
            && !refused.contains(&holder)
        {
            return Some(holder);
        }
        if cx.liveness.connectivity.has_broken_link()
            && let Some(owner) = self.reached_by_all(refused)
        {
            return Some(owner);
        }
        let owners = candidates(slot, cx).filter(|it| !refused.contains(it) && self.is_available(*it));
        first_best(owners.map(|owner| (owner, self.rank(owner))))
    }

    #[inline(always)]
    fn is_available(&self, owner: MemberNumber) -> bool {
        let ProposerChoice { slot, cx, .. } = *self;
        match owner == cx.config.me {
            true => may_propose(slot, cx) && cx.config.confirmed,
            false => cx.liveness.is_live(owner),
        }
    }

    #[inline(always)]
    fn rank(&self, owner: MemberNumber) -> Rank {
        let cx = self.cx;
        let mut rank = Rank { is_last_resort: self.is_misplaced(owner), fitness: verdict(owner, cx) };
        // A member that leaves may be gone before it knows the outcome.
        if self.lags(owner) || cx.layout_record.leaves(owner) || is_full(owner, cx) {
            let least = if is_exhausted(owner, cx) { Fitness::HungDisk } else { Fitness::Behind };
            rank.fitness = rank.fitness.max(least);
            rank.is_last_resort |= self.is_unresponsive(owner);
        }
        rank
    }

    /// Whether a peer's clock is wrong, or a layout change takes the slot from an owner. That one may lose the slot before it knows
    /// an outcome.
    #[inline(always)]
    fn is_misplaced(&self, owner: MemberNumber) -> bool {
        let (cx, me) = (self.cx, self.cx.config.me);
        owner != me && cx.clocks.is_wrong(owner, me)
            || cx.layout_record.joint_owners(self.slot).is_some_and(|next| !next.contains(&owner))
    }

    #[inline]
    fn lags(&self, owner: MemberNumber) -> bool {
        let cx = self.cx;
        if cx.is_late(owner) {
            return true;
        }
        // While all peers have been late, none counts as slow, not even one that this server's messages do not reach.
        owner != cx.config.me && self.is_unresponsive(owner)
    }

    #[inline]
    fn is_unresponsive(&self, owner: MemberNumber) -> bool {
        let cx = self.cx;
        cx.liveness.is_unresponsive(owner) && (self.is_ordered || cx.liveness.is_deaf(owner, cx.now))
    }

    /// While a link is broken: the first suitable owner that all servers reach (rule R71). The routing maps of the two ends differ from the
    /// others in any slot, so the order is that of the layout.
    #[cold]
    fn reached_by_all(&self, refused: &Members) -> Option<MemberNumber> {
        let cx = self.cx;
        let ends = link_ends(if self.is_ordered { ORDERED_BROKEN_LINK_MS } else { BROKEN_LINK_MS }, cx);
        if ends.clone().next().is_none() || cx.config.bug.is(Bug::BrokenLinkIgnored) {
            return None;
        }
        let suitable = cx.layout.owners(self.slot).iter().copied().filter(|&owner| {
            let is_reached = !cx.liveness.is_unresponsive(owner) && ends.clone().all(|end| end != owner);
            let has_disk =
                !is_full(owner, cx) && !matches!(cx.fitness(owner), Fitness::Blocked | Fitness::HungDisk);
            let is_willing = !refused.contains(&owner) && self.is_available(owner);
            is_reached && has_disk && is_willing && !self.is_misplaced(owner)
        });
        fittest(suitable, cx)
    }
}

/// Paxos rounds need a majority of all owners at least, in each layout that is valid. Stand-ins do not vote.
pub(crate) fn level(client_level: Level, slot: Slot, cx: &Context<'_>) -> Level {
    let next = cx.layout_record.next().map_or(0, |next| next.layout.owners(slot).len());
    client_level.at_least_majority(cx.layout.owners(slot).len().max(next))
}

/// Fails if too few owners would answer this server at a strict level.
pub(crate) fn reaches_majority(slot: Slot, level: Level, cx: &Context<'_>) -> Result<(), Rejected> {
    let required = cx.needed(slot, level.need);
    // Links can fail in one direction: a peer whose messages arrive may not receive this server's messages.
    let answers = |owner: &MemberNumber| cx.is_live(*owner) && !cx.liveness.is_deaf(*owner, cx.now);
    let owners = cx.counted_owners(slot).iter().copied().filter(answers);
    match cx.tally(slot, level, owners) {
        alive if alive < required => {
            Err(Rejected::NoQuorum { required: required.min(255) as u8, alive: alive as u8 })
        }
        _ => Ok(()),
    }
}

/// Whether the disk of a member is full. The member may be this server.
fn is_full(member: MemberNumber, cx: &Context<'_>) -> bool {
    if member == cx.config.me { cx.storage().admits() == Err(Refusal::DiskFull) } else { cx.is_full(member) }
}

/// Whether the disk of a member is too full even for deletes. Its log may be stalled, and then its requests wait until their deadlines.
pub(crate) fn is_exhausted(member: MemberNumber, cx: &Context<'_>) -> bool {
    match member == cx.config.me {
        true => cx.storage().admits_for(SpaceUse::Delete) == Err(Refusal::DiskFull),
        false => cx.lacks_space(member, SpaceUse::Delete),
    }
}

/// Whether enough owners have disk space for a proposal. An owner that proposes must have space itself: it cannot withdraw a proposal that
/// other owners have stored.
pub(crate) fn has_space(slot: Slot, level: Level, usage: SpaceUse, cx: &Context<'_>) -> bool {
    let owners = cx.counted_owners(slot);
    // An owner that is down cannot take the place of a full one.
    let all_have_space = !owners.iter().any(|owner| cx.lacks_space(*owner, usage));
    let counts = |it: &MemberNumber| all_have_space || !cx.lacks_space(*it, usage) && cx.is_live(*it);
    cx.tally(slot, level, owners.iter().copied().filter(counts)) >= cx.needed(slot, level.need)
        && !(owners.contains(&cx.config.me) && cx.storage().admits_for(usage) == Err(Refusal::DiskFull))
}

/// The owners that are asked for their votes.
pub(crate) fn voters(slot: Slot, cx: &Context<'_>) -> Members {
    let stays = |owner: MemberNumber| cx.liveness.is_up(owner) && !cx.liveness.is_stopping(owner);
    cx.counted_owners(slot).iter().copied().filter(|&owner| owner == cx.config.me || stays(owner)).collect()
}

/// The nearest other owners that meet a level together with this server.
pub(crate) fn confirming_owners(
    slot: Slot,
    level: Level,
    avoided: Option<MemberNumber>,
    cx: &Context<'_>,
) -> Option<Members> {
    let (me, mut others) = (cx.config.me, voters(slot, cx));
    others.retain(|it| *it != me && cx.is_live(*it) && !cx.liveness.is_unresponsive(*it));
    others.small_sort_by_key(|it| {
        (cx.is_late(*it) || cx.is_unfit(*it), !cx.is_near(*it), avoided == Some(*it))
    });
    let meets = |count: &usize| {
        cx.tally(slot, level, others[..*count].iter().copied().chain([me])) >= cx.needed(slot, level.need)
    };
    let count = (0..=others.len()).find(meets)?;
    others.truncate(count);
    Some(others)
}

/// Whether this server reaches enough owners for a read or a list. Then stand-ins do not count, however slow the owners are: a stand-in
/// knows nothing of what the owners have acknowledged.
pub(crate) fn reaches_owners(slot: Slot, level: Level, cx: &Context<'_>) -> bool {
    let answers = |owner: &MemberNumber| match *owner == cx.config.me {
        true => !cx.withholds(slot),
        false => cx.is_live(*owner) && !cx.liveness.is_deaf(*owner, cx.now),
    };
    let owners = cx.counted_owners(slot).iter().copied().filter(answers);
    cx.tally(slot, level, owners) >= cx.needed(slot, level.need)
        && !cx.config.bug.is(Bug::StandInsCountBesideOwners)
}

/// The healthy stand-ins of a slot, clockwise.
pub(crate) fn healthy_stand_ins<'a>(
    slot: Slot,
    cx: &'a Context<'_>,
) -> impl Iterator<Item = MemberNumber> + 'a {
    cx.layout_record.stand_ins(slot).iter().copied().filter(|&member| cx.is_live(member))
}

/// The timestamps that this server may give to the writes of a slot (rule R45).
#[inline]
pub(crate) fn residue(slot: Slot, cx: &Context<'_>) -> Residue {
    if cx.config.bug.is(Bug::TimesShared) || cx.config.bug.is(Bug::TiesIgnored) {
        return Residue::ALL;
    }
    let (owners, is_me) = (cx.layout.owner_set(slot), |owner: &MemberNumber| *owner == cx.config.me);
    let Some(next) = cx.layout_record.joint_owners(slot) else {
        return Residue::of(owners.iter().position(is_me), owners.len());
    };
    // The present owners keep their positions, because they learn of a layout change at different times.
    let mut all = owners.iter().chain(next.iter().filter(|owner| !owners.contains(owner)));
    let count = all.clone().count();
    Residue::of(all.position(is_me), count)
}
