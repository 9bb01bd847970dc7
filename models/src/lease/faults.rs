//! Restarts, lost copies, GC, layout changes, and time.

use super::scope::Bug;
use super::state::{GRANT, NOBODY, Owner, Successors, Timer};

/// What can happen to an owner.
pub fn add_steps(next: &mut Successors<'_>, at: usize) {
    let (state, scope, me) = (next.state, next.scope, at as u8);
    let owner = state.owners[at];
    next.add((me, "syncs", None), |it| it.owners[at].unsynced = 0);
    if state.restarts < scope.restarts {
        next.add((me, "restarts", None), |it| {
            it.restarts += 1;
            it.has_tail &= scope.origins[0] != me;
            it.proposals
                .iter_mut()
                .flatten()
                .filter(|it| it.sender == Some(me))
                .for_each(|it| it.votes = None);
            // Rule 5.
            let grant = (scope.leases && !scope.breaks(Bug::RestartForgetsGrant)).then_some((NOBODY, GRANT));
            let records = owner.records & !owner.unsynced;
            it.owners[at] =
                Owner { records, unsynced: 0, grant, entering: 0, refusing: None, check: None, ..owner };
            it.owners[at].end_lease();
        });
    }
    if state.losses < scope.losses {
        next.add((me, "loses its copy", None), |it| {
            it.losses += 1;
            // R22: its earlier votes count no more.
            it.proposals
                .iter_mut()
                .flatten()
                .flat_map(|it| &mut it.votes)
                .for_each(|votes| *votes &= !(1 << at));
            it.owners[at] =
                Owner { records: 0, unsynced: 0, held: [None; 2], is_rebuilding: true, check: None, ..owner };
            if !scope.breaks(Bug::DamageKeepsLease) {
                it.owners[at].end_lease();
            }
        });
    }
    // R9: a rebuild copies from both others, and waits for their proposals and syncs.
    let is_ready =
        |other: usize| !state.is_blocked(other, NOBODY, 0, scope) && state.owners[other].unsynced == 0;
    if owner.is_rebuilding && (0..3).all(is_ready) {
        let records = state.owners.iter().fold(0, |all, it| all | it.records);
        next.add((me, "is rebuilt", None), |it| {
            it.owners[at] = Owner { records, is_rebuilding: false, entering: 0, ..owner }
        });
    }
    if scope.breaks(Bug::GrantEndsWithLink) {
        next.add((me, "loses a link", None), |it| it.owners[at].grant = None);
    }
    if scope.collects {
        next.add((me, "raises its write fence above an expiry", None), |it| it.owners[at].is_fenced = true);
    }
    if scope.moves {
        next.add((me, "enters a layout that moves the slot", None), |it| it.owners[at].is_moving = true);
    }
    // R25 and rule 9.
    if at == 0
        && state.new_owners_wait.is_none()
        && state.owners.iter().filter(|it| it.is_moving).count() >= 2
    {
        let wait = if scope.leases && !scope.breaks(Bug::NewOwnersDoNotWait) { GRANT } else { 0 };
        next.add((NOBODY, "new owners catch up", None), |it| it.new_owners_wait = Some(wait));
    }
}

/// One tick of the fastest clock. A slow clock only lengthens a grant, so only the clocks of holders lag.
pub fn add_ticks(next: &mut Successors<'_>) {
    for lagging in 0..1u8 << next.scope.askers {
        let is_frozen = next.scope.freezes && lagging & 1 == 1;
        let name = match lagging {
            _ if is_frozen => "tick, with A frozen",
            0 => "tick",
            _ => "tick, with a slow holder",
        };
        next.add((NOBODY, name, None), |it| {
            it.new_owners_wait = it.new_owners_wait.map(|left| left.saturating_sub(1));
            for (at, owner) in it.owners.iter_mut().enumerate().skip(usize::from(is_frozen)) {
                owner.grant = owner.grant.filter(|it| it.1 > 1).map(|(holder, left)| (holder, left - 1));
                owner.refusing = owner.grant.and(owner.refusing).map(|ticks| ticks + 1);
                for timer in owner.check.iter_mut().map(|it| &mut it.timer).chain([&mut owner.lease]) {
                    *timer = match *timer {
                        Timer { left, may_lag: true } if lagging >> at & 1 == 1 => {
                            Timer { left, may_lag: false }
                        }
                        Timer { left: 0 | 1, .. } => Timer::default(),
                        Timer { left, may_lag } => Timer { left: left - 1, may_lag },
                    };
                }
            }
        });
    }
}
