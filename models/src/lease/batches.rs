//! Proposals, votes and commits, with the gates of rules 4 and 7.

use super::scope::Bug;
use super::state::{Owner, Proposal, State, Successors, Timer};

/// What an owner can do about a batch.
pub fn add_steps(next: &mut Successors<'_>, at: usize, batch: usize) {
    let (state, scope, me, name) = (next.state, next.scope, at as u8, Some(batch));
    let (owner, [first, settle]) = (state.owners[at], state.proposals[batch]);
    if owner.is_rebuilding {
        return;
    }
    let sent = Proposal { sender: Some(me), votes: Some(0) };
    let may_follow = !(scope.chains && batch == 1) || state.has_tail && owner.has(scope.writes(0, 0));
    if first.sender.is_none() && scope.origins[batch] == me && may_follow {
        next.add((me, "proposes", name), |it| it.proposals[batch][0] = sent);
    }
    if scope.settles && settle.sender.is_none() && (owner.held[batch].is_some() || first.sender == Some(me)) {
        next.add((me, "settles", name), |it| it.proposals[batch][1] = sent);
    }
    for (round, proposal) in [first, settle].into_iter().enumerate() {
        let (Some(sender), writes) = (proposal.sender, scope.writes(batch, round)) else { continue };
        if round == 1 || owner.held[batch].is_none() && !owner.has(writes) {
            vote(next, at, (batch, round), sender);
        }
        if sender == me && proposal.votes.is_some_and(|votes| votes.count_ones() >= 2) {
            next.add((me, "decides and answers", name), |it| {
                it.proposals[batch][round].votes = None;
                it.decided |= writes;
                it.has_tail |= scope.chains && (batch, round) == (0, 0);
                it.owners[at].entering |= if owner.has(writes) { 0 } else { writes };
            });
        }
    }
    store_and_drop(next, at, batch);
}

/// Commits, hints and repairs bring decided writes, key by key.
fn store_and_drop(next: &mut Successors<'_>, at: usize, batch: usize) {
    let (state, scope, me, name) = (next.state, next.scope, at as u8, Some(batch));
    let (owner, decided) = (state.owners[at], state.decided & scope.writes(batch, 1));
    let missing = decided & !owner.records;
    // Without a marker the keys of a batch are alike, so the lowest goes first.
    let parts = (0..4).map(|bit| 1 << bit).filter(|write| missing & write != 0);
    for part in parts.take(if scope.flushes && scope.in_parts { 3 } else { 1 }) {
        next.add((me, "stores a write of", name), |it| {
            let (owner, stored) = (&mut it.owners[at], if scope.in_parts { part } else { missing });
            owner.records |= stored;
            owner.unsynced |= if scope.unsynced { stored } else { 0 };
            owner.entering &= if owner.has(decided) { !decided } else { !0 };
        });
    }
    let Some(writes) = owner.held[batch].map(|round| scope.writes(batch, round.into())) else { return };
    let keeps =
        |it: &&Owner| it.has(writes) && (it.unsynced & writes == 0 || scope.breaks(Bug::ReleasedBeforeSync));
    // The log has the owner's own writes before the end of its batch.
    if keeps(&&owner) && state.owners.iter().filter(keeps).count() >= 2 {
        next.add((me, "drops", name), |it| it.owners[at].held[batch] = None);
    }
}

/// R73: an owner votes for a successor if it holds the predecessor, which it enters first, or if the predecessor is released.
fn may_follow_predecessor(state: &State, at: usize, writes: u8) -> bool {
    let durable = state.owners.iter().filter(|it| it.has(writes) && it.unsynced & writes == 0);
    state.owners[at].held[0] == Some(0) || durable.count() >= 2
}

fn vote(next: &mut Successors<'_>, at: usize, (batch, round): (usize, usize), sender: u8) {
    let (state, scope, me, name) = (next.state, next.scope, at as u8, Some(batch));
    let is_successor = scope.chains && (batch, round) == (1, 0);
    if is_successor && !may_follow_predecessor(state, at, scope.writes(0, 0)) {
        return;
    }
    // Rule 4.
    let is_allowed = state.owners[at].grant.is_none_or(|(holder, _)| match scope.bug {
        Bug::GrantorVotes => true,
        Bug::GrantorVotesForItself => holder == sender || sender == me,
        Bug::GateByOrigin => holder == scope.origins[batch],
        _ => holder == sender,
    });
    if !is_allowed {
        if scope.refusals {
            next.add((me, "refuses", name), |it| _ = it.owners[at].refusing.get_or_insert(0));
        }
        return;
    }
    next.add((me, ["votes for", "votes to settle"][round], name), |it| {
        if let Some(votes) = &mut it.proposals[batch][round].votes {
            *votes |= 1 << at;
            // While no vote can be lost, all majorities are alike.
            *votes |= if votes.count_ones() == 2 && it.losses == scope.losses { 0b111 } else { 0 };
        }
        let owner = &mut it.owners[at];
        let entered =
            if is_successor && owner.held[0] == Some(0) { scope.writes(0, 0) & !owner.records } else { 0 };
        owner.records |= entered;
        owner.unsynced = if scope.breaks(Bug::SuccessorLoggedFirst) { entered } else { 0 };
        owner.held[batch] = Some(round as u8);
        // Rule 7. The reads of an open check stay right, but it brings no lease.
        if sender != me && !scope.breaks(Bug::HolderVoteKeepsLease) {
            owner.end_lease();
        }
        if sender != me && !scope.breaks(Bug::HolderVoteKeepsCheck) {
            owner.check.iter_mut().for_each(|check| check.timer = Timer::default());
        }
    });
}
