//! Slot checks, and the grants and leases that they bring (rules 1 to 6 and 9).

use super::scope::{Bug, Scope};
use super::state::{Check, GRANT, LEASE, Owner, Successors, Timer};

/// Rule 9.
fn stays(owner: &Owner, scope: &Scope) -> bool {
    !owner.is_moving || scope.breaks(Bug::ChecksWhileMoving)
}

fn full_lease(scope: &Scope) -> Timer {
    Timer { left: LEASE + u8::from(scope.breaks(Bug::NoMargin)), may_lag: true }
}

/// What can happen to the check of an asker.
pub fn add_steps(next: &mut Successors<'_>, at: usize) {
    let (state, scope, me) = (next.state, next.scope, at as u8);
    let owner = state.owners[at];
    if scope.breaks(Bug::HolderClockReadEarly) && owner.lease.left > 0 {
        next.add((me, "reads its clock", None), |it| it.owners[at].saw_lease = true);
    }
    let Some(check) = owner.check else { return send(next, at) };
    for other in (0..3).filter(|other| *other != at && !check.is_confirmed) {
        confirm(next, other, at, check);
    }
    if check.is_confirmed || owner.has_old_answer {
        // Rules 3 and 6.
        next.add((me, "gets an answer", None), |it| {
            it.answered_wrongly =
                check.is_wrong || scope.breaks(Bug::LateReadsShareCheck) && state.lacks(at, 0);
            let owner = &mut it.owners[at];
            owner.check = None;
            if check.timer.left > 0 {
                owner.lease =
                    if scope.breaks(Bug::LeaseFromAnswer) { full_lease(scope) } else { check.timer };
            }
        });
    }
    next.add((me, "gives up its check", None), |it| {
        it.owners[at].check = None;
        it.owners[at].has_old_answer |= check.is_confirmed && scope.breaks(Bug::OldAnswerCounts);
    });
}

/// Rule 1.
fn send(next: &mut Successors<'_>, at: usize) {
    let (state, scope, me) = (next.state, next.scope, at as u8);
    let owner = state.owners[at];
    let awaits = |batch: &usize| {
        let first = state.proposals[*batch][0];
        first.sender == Some(me) && first.votes.is_some()
    };
    let undecided = (0..2).filter(awaits).map(|batch| 1 << batch).sum();
    let is_free = !state.is_blocked(at, me, undecided, scope) || scope.breaks(Bug::AskerProposalsIgnored);
    if is_free && stays(&owner, scope) && !owner.is_rebuilding {
        let timer = if scope.leases { full_lease(scope) } else { Timer::default() };
        let check = Check {
            root: owner.records,
            undecided,
            timer,
            is_confirmed: false,
            is_wrong: state.lacks(at, 0),
        };
        next.add((me, "sends a check", None), |it| it.owners[at].check = Some(check));
    }
}

/// Rules 2, 4 and 5.
fn confirm(next: &mut Successors<'_>, at: usize, asker: usize, check: Check) {
    let (state, scope, holder) = (next.state, next.scope, asker as u8);
    let (owner, confirmed) = (state.owners[at], Check { is_confirmed: true, root: 0, undecided: 0, ..check });
    let confirms = stays(&owner, scope)
        && (!owner.is_rebuilding || scope.breaks(Bug::RebuildingOwnerConfirms))
        && (owner.records == check.root || scope.breaks(Bug::RootNotCompared))
        && (!state.is_blocked(at, holder, check.undecided, scope)
            || scope.breaks(Bug::OwnerProposalsIgnored));
    let grants = (owner.grant.is_none_or(|it| it.0 == holder) || scope.breaks(Bug::GrantReplaced))
        && (owner.refusing.is_none() || scope.breaks(Bug::RivalStarved));
    if confirms && scope.leases && grants {
        next.add((at as u8, ["grants to A", "grants to B", "grants to C"][asker], None), |it| {
            it.owners[at].grant = Some((holder, GRANT - u8::from(scope.breaks(Bug::GrantorClockReadEarly))));
            it.owners[asker].check = Some(confirmed);
        });
    } else if confirms {
        next.add((at as u8, "confirms", None), |it| {
            it.owners[asker].check = Some(Check { timer: Timer::default(), ..confirmed });
        });
    }
}
