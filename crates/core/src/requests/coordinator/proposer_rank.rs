//! The rule that chooses a proposer among the owners of a slot: the first one with the best rank. `roles` supplies the facts.

use crate::{base::ids::MemberNumber, protocol::message::Fitness};

/// A reason to prefer another owner for one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Drawback {
    /// A peer that is not live, or this server while it may not propose.
    Unavailable,
    /// A peer whose clock is wrong.
    WrongClock,
    /// A layout change takes the slot from it. It would see no further proposals, which it needs to learn an outcome (rule R39).
    LosingSlot,
    /// It answers pings too late for this kind of request.
    Lagging,
    /// It leaves the cluster, and may be gone before it knows the outcome.
    Leaving,
    /// Its disk is full.
    Full,
    /// Its disk is too full even for deletes.
    Exhausted,
    /// It is unresponsive (rule R70). In the sharded keyspace it must be deaf too.
    Unresponsive,
    /// In a namespace: it stops, or its log has stalled (rule R70).
    SteppingAside,
    /// It leaves its proposals to the next owner because it is a straggler.
    Straggler,
    /// The verdict on it is this one or a worse one (rule R107).
    Unfit(Fitness),
}

/// How well an owner suits as the proposer, from best to worst. A rank is named after the owner's worst [`Drawback`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum ProposerRank {
    Healthy,
    Straggler,
    SteppingAside,
    /// Lagging, leaving or full. `Exhausted` and `Unresponsive` are worse cases of this one.
    Degraded,
    Behind,
    PacketLoss,
    Exhausted,
    HungDisk,
    Unresponsive,
    LosingSlot,
    WrongClock,
}

impl ProposerRank {
    /// The rank of an owner that has these drawbacks. `None`: it cannot propose.
    #[inline(always)]
    pub(super) fn of(has: impl Fn(Drawback) -> bool) -> Option<ProposerRank> {
        if has(Drawback::Unavailable) {
            return None;
        }
        let rank = if has(Drawback::WrongClock) {
            ProposerRank::WrongClock
        } else if has(Drawback::LosingSlot) {
            ProposerRank::LosingSlot
        } else if has(Drawback::Lagging) || has(Drawback::Leaving) || has(Drawback::Full) {
            if has(Drawback::Unresponsive) {
                ProposerRank::Unresponsive
            } else if has(Drawback::Exhausted) {
                ProposerRank::Exhausted
            } else {
                ProposerRank::Degraded
            }
        } else if has(Drawback::SteppingAside) {
            ProposerRank::SteppingAside
        } else if has(Drawback::Straggler) {
            ProposerRank::Straggler
        } else {
            ProposerRank::Healthy
        };
        if !has(Drawback::Unfit(Fitness::Behind)) {
            return Some(rank);
        }
        Some(rank.max(if has(Drawback::Unfit(Fitness::HungDisk)) {
            ProposerRank::HungDisk
        } else if has(Drawback::Unfit(Fitness::PacketLoss)) {
            ProposerRank::PacketLoss
        } else {
            ProposerRank::Behind
        }))
    }
}

/// The first owner with the best rank.
#[inline]
pub(super) fn best(mut ranked: impl Iterator<Item = (MemberNumber, ProposerRank)>) -> Option<MemberNumber> {
    match ranked.next()? {
        // The common case needs no rank of the other owners.
        (owner, ProposerRank::Healthy) => Some(owner),
        first => core::iter::once(first).chain(ranked).min_by_key(|(_, rank)| *rank).map(|(owner, _)| owner),
    }
}

#[cfg(test)]
mod tests {
    use super::{Drawback::*, *};

    const BEHIND: Drawback = Unfit(Fitness::Behind);

    /// From best to worst. The owners in one row are equally good.
    const TABLE: [&[&[Drawback]]; 11] = [
        &[&[], &[Unresponsive], &[Exhausted]],
        &[&[Straggler]],
        &[&[SteppingAside], &[SteppingAside, Straggler]],
        &[&[Lagging], &[Leaving], &[Full], &[Lagging, Leaving, Full, SteppingAside, Straggler]],
        &[&[BEHIND], &[BEHIND, Lagging, Straggler]],
        &[&[BEHIND, Unfit(Fitness::PacketLoss)]],
        &[&[Full, Exhausted], &[Full, Exhausted, Lagging, BEHIND]],
        &[&[BEHIND, Unfit(Fitness::PacketLoss), Unfit(Fitness::HungDisk), SteppingAside]],
        &[&[Lagging, Unresponsive], &[Lagging, Unresponsive, Full, Exhausted]],
        &[&[LosingSlot], &[LosingSlot, Leaving, Lagging, Unresponsive]],
        &[&[WrongClock], &[WrongClock, LosingSlot, Full]],
    ];

    /// The position of the proposer among owners with these drawbacks.
    fn choose(owners: &[&[Drawback]]) -> Option<u32> {
        let ranked = (0..).zip(owners).filter_map(|(at, drawbacks)| {
            Some((MemberNumber(at), ProposerRank::of(|it| drawbacks.contains(&it))?))
        });
        best(ranked).map(|owner| owner.0)
    }

    #[test]
    fn the_first_owner_with_the_best_rank_proposes() {
        let owners = || TABLE.iter().enumerate().flat_map(|(row, all)| all.iter().map(move |it| (row, *it)));
        for (first_row, first) in owners() {
            for (second_row, second) in owners() {
                let expected = u32::from(second_row < first_row);
                assert_eq!(choose(&[first, second, second]), Some(expected), "{first:?}, {second:?}");
            }
        }
    }

    #[test]
    fn an_unavailable_owner_never_proposes() {
        assert_eq!(choose(&[&[Unavailable], &[WrongClock]]), Some(1));
        assert_eq!(choose(&[&[Unavailable], &[Unavailable, WrongClock]]), None);
    }

    #[test]
    fn a_healthy_first_owner_ends_the_search() {
        let mut ranked = [0, 1, 2].map(|at| (MemberNumber(at), ProposerRank::Healthy)).into_iter();
        assert_eq!(best(&mut ranked), Some(MemberNumber(0)));
        assert_eq!(ranked.len(), 2);
    }
}
