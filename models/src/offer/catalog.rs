//! The scopes that must pass, and those that must not.

use super::scope::{Bug, Scope};

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

/// `SET`s at these coordinators, and one reader.
fn sets(sets: &'static [usize]) -> Scope {
    Scope { sets, readers: 1, declines: true, ..Scope::default() }
}

fn swaps(swaps: usize, scope: Scope) -> Scope {
    Scope { swaps, ..scope }
}

/// Each of these owners may restart as often as it is named.
fn restarting(owners: &[usize], mut scope: Scope) -> Scope {
    owners.iter().for_each(|&at| scope.restarts[at] += 1);
    scope
}

/// Offers may be sent again, but no owner declines, and none restarts.
fn resending() -> Scope {
    Scope { resends: true, declines: false, opening: &["A offers w to both"], ..sets(&[A, B]) }
}

/// Two rivals and a swap. The opening computes the swap from a write that is at no majority: only then is a proposal above
/// its voter's record in time. Without an opening there are nine million states, even before restarts.
fn over_lone_write(opening: &'static [&'static str]) -> Scope {
    Scope { opening, ..swaps(1, sets(&[A, B])) }
}

/// Scopes of up to about 200,000 states.
pub fn small_scopes() -> Vec<(&'static str, Scope)> {
    vec![
        ("two rivals, a coordinator restarts", restarting(&[A], sets(&[A, B]))),
        ("a pipeline, its coordinator restarts", restarting(&[A], sets(&[A, A]))),
        ("a SET and a swap, a recipient restarts", restarting(&[B], swaps(1, sets(&[A])))),
    ]
}

/// Scopes that take seconds or minutes.
pub fn long_scopes() -> Vec<(&'static str, Scope)> {
    let over_unsynced =
        over_lone_write(&["A offers w to C", "C accepts w", "A promises for y", "C promises for y"]);
    vec![
        ("two rivals, all restart", restarting(&[A, B, C], sets(&[A, B]))),
        ("a pipeline, all restart", restarting(&[A, B, C], sets(&[A, A]))),
        ("a SET and a swap, all restart", restarting(&[A, B, C], swaps(1, sets(&[A])))),
        ("two rivals, two readers", Scope { readers: 2, ..sets(&[A, B]) }),
        ("a pipeline and a rival", sets(&[A, A, B])),
        ("three rivals", sets(&[A, B, C])),
        ("a SET and two swaps", swaps(2, sets(&[A]))),
        ("two rivals and a swap", Scope { declines: false, ..swaps(1, sets(&[A, B])) }),
        ("a swap over an unsynced write, a rival, two restarts", restarting(&[B, C], over_unsynced)),
    ]
}

/// All rules are kept, but an offer is sent again. A seen dot does not make that safe: an owner that has accepted the first
/// copy can still turn down the second, and the write then takes effect twice.
pub fn unsafe_resends() -> Vec<(&'static str, Scope)> {
    vec![
        ("resends, an owner declines", Scope { declines: true, ..resending() }),
        ("resends, a recipient restarts", restarting(&[C], resending())),
    ]
}

/// A scope that passes, but gives a violation with the bug.
pub fn scope_against(bug: Bug) -> Scope {
    match bug {
        Bug::StoredEverywhere | Bug::OneRefusalIsEnough | Bug::DeclinesAreEnough => sets(&[A, B]),
        Bug::CoordinatorStoresFirst | Bug::StoredAtDeadline => sets(&[A, B]),
        Bug::RecipientIgnoresProposal => over_lone_write(&[
            "A offers w to C",
            "C accepts w",
            "A promises for y",
            "C promises for y",
            "A votes for y",
            "C votes for y",
        ]),
        Bug::CoordinatorIgnoresProposal => over_lone_write(&[
            "A offers w to C",
            "C accepts w",
            "B promises for y",
            "C promises for y",
            "B votes for y",
            "C votes for y",
        ]),
        Bug::ReadIgnoresProposal => swaps(1, sets(&[])),
        Bug::NoWriteBack => sets(&[A]),
        Bug::SeenDotRefused => resending(),
        Bug::DotReused => restarting(&[A], sets(&[A, A])),
        Bug::TwoOffersInFlight | Bug::ClockForgetsOffer | Bug::FirstValueShared => sets(&[A, A]),
        Bug::ReadCountsUnsynced | Bug::AcknowledgedBeforeSync => restarting(&[B], sets(&[A])),
    }
}
