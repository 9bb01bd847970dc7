//! The scopes that must pass, and for each broken rule one that must not.

use super::scope::{Bug, Scope};

fn checks(origins: &'static [u8]) -> Scope {
    Scope { origins, askers: 1, ..Scope::default() }
}

fn lease(origins: &'static [u8]) -> Scope {
    Scope { leases: true, ..checks(origins) }
}

fn with_faults(scope: Scope) -> Scope {
    Scope { settles: true, in_parts: true, restarts: 1, losses: 1, ..scope }
}

fn chain(scope: fn(&'static [u8]) -> Scope) -> Scope {
    Scope { chains: true, unsynced: true, restarts: 1, ..scope(&[0, 0]) }
}

fn flush(scope: Scope) -> Scope {
    Scope { flushes: true, settles: true, ..scope }
}

/// Scopes of up to about 100,000 states.
pub fn small_scopes() -> Vec<(&'static str, Scope)> {
    vec![
        ("no clock: chain, unsynced writes, restart", chain(checks)),
        ("no clock: a rival's flush, settle", flush(checks(&[1]))),
        ("lease: rival's batch in parts, restart", Scope { in_parts: true, restarts: 1, ..lease(&[1]) }),
        ("lease: loss of a copy", Scope { losses: 1, ..lease(&[1]) }),
    ]
}

/// Scopes that take seconds or minutes.
pub fn long_scopes() -> Vec<(&'static str, Scope)> {
    let unsynced = |scope| Scope { unsynced: true, ..scope };
    vec![
        ("no clock: own batch in parts, settle, restart, loss", with_faults(unsynced(checks(&[0])))),
        ("no clock: the same with a rival's batch", with_faults(unsynced(checks(&[1])))),
        ("no clock: both batches, move", Scope { moves: true, ..checks(&[0, 1]) }),
        ("no clock: chain, two restarts, loss", Scope { restarts: 2, losses: 1, ..chain(checks) }),
        ("no clock: chain, settle", Scope { settles: true, restarts: 0, unsynced: false, ..chain(checks) }),
        ("no clock: own flush in parts, settle, restart, loss", with_faults(flush(checks(&[0])))),
        ("no clock: a frozen clock", Scope { freezes: true, ..checks(&[0, 1]) }),
        ("lease: own batch in parts, restart", Scope { in_parts: true, restarts: 1, ..lease(&[0]) }),
        ("lease: own batch, settle", Scope { settles: true, ..lease(&[0]) }),
        ("lease: rival's batch, settle", Scope { settles: true, ..lease(&[1]) }),
        ("lease: both batches", lease(&[0, 1])),
        ("lease: two holders", Scope { askers: 2, ..lease(&[1]) }),
        ("lease: move", Scope { moves: true, ..lease(&[1]) }),
        ("lease: a rival's wait, GC", Scope { refusals: true, collects: true, ..lease(&[1]) }),
        ("lease: chain, unsynced writes, restart", chain(lease)),
        ("lease: a rival's chain", Scope { origins: &[1, 1], ..chain(lease) }),
        ("lease: own flush, settle", flush(lease(&[0]))),
        (
            "lease: own flush in parts, and a rival's batch",
            Scope { flushes: true, in_parts: true, ..lease(&[0, 1]) },
        ),
        ("lease: a rival's flush in parts, settle", Scope { in_parts: true, ..flush(lease(&[1])) }),
    ]
}

/// All rules are kept, but the holder's clock stops. This is why leases cannot be the default.
pub fn frozen_holder() -> Scope {
    Scope { freezes: true, ..lease(&[1]) }
}

/// Each bug in a scope where it gives a violation.
pub fn mutants() -> Vec<Scope> {
    let (own, rival) = (with_faults(checks(&[0])), with_faults(checks(&[1])));
    let (held, settled) = (lease(&[1]), Scope { settles: true, ..lease(&[0]) });
    let waiting = Scope { refusals: true, collects: true, ..held };
    let mutants = [
        (Bug::AskerProposalsIgnored, rival),
        (Bug::RootNotCompared, rival),
        (Bug::OwnerProposalsIgnored, rival),
        (Bug::AllOwnBatchesExempt, own),
        (Bug::SettledBatchExempt, own),
        (Bug::RebuildingOwnerConfirms, rival),
        (Bug::SuccessorLoggedFirst, Scope { restarts: 2, ..chain(checks) }),
        (Bug::ReleasedBeforeSync, chain(checks)),
        (Bug::SecondCutoffIgnored, flush(checks(&[1]))),
        (Bug::OldAnswerCounts, rival),
        (Bug::LateReadsShareCheck, rival),
        (Bug::GrantorVotes, held),
        (Bug::GrantorVotesForItself, held),
        (Bug::GateByOrigin, settled),
        (Bug::GrantReplaced, Scope { askers: 2, ..held }),
        (Bug::GrantEndsWithLink, held),
        (Bug::RestartForgetsGrant, Scope { restarts: 1, ..held }),
        (Bug::RivalStarved, waiting),
        (Bug::LeaseFromAnswer, held),
        (Bug::NoMargin, held),
        (Bug::HolderClockReadEarly, held),
        (Bug::GrantorClockReadEarly, held),
        (Bug::HolderVoteKeepsLease, held),
        (Bug::HolderVoteKeepsCheck, held),
        (Bug::DamageKeepsLease, Scope { losses: 1, ..held }),
        (Bug::ReadBeforeEntered, settled),
        (Bug::MarkerIsNoKeyOfReads, flush(lease(&[0]))),
        (Bug::FenceIgnored, waiting),
        (Bug::ChecksWhileMoving, Scope { moves: true, ..held }),
        (Bug::NewOwnersDoNotWait, Scope { moves: true, ..held }),
    ];
    mutants.map(|(bug, scope)| Scope { bug, ..scope }).to_vec()
}
