//! The rules hold in small scopes and on seeded walks, and each broken rule gives a violation.

mod broken_batches;
mod broken_chains;
mod broken_one_key;
mod intact;
mod leases;
mod offers;
mod transactions;

use clockwise_models::bug::Bug;
use clockwise_models::scope::Scope;
use clockwise_models::search::{Coverage, replay, walk};
use clockwise_models::step::Step;

/// The parts of a script lead to a violation with the bug, and to none without it.
fn assert_script_catches(bug: Bug, scope: Scope, parts: &[&[Step]]) {
    let script = parts.concat();
    if let Some(found) = replay(&scope, &script) {
        panic!("a violation without {bug:?}: {found}");
    }
    assert!(replay(&Scope { bug: Some(bug), ..scope }, &script).is_some(), "{bug:?} breaks nothing");
}

/// The steps of the first walk that ends in a violation.
fn violating_walk(scope: &Scope) -> Option<Vec<Step>> {
    (0..50_000).find_map(|seed| walk(scope, seed, &mut Coverage::default()).err()).map(|found| found.steps)
}

/// A walk finds a script that catches the bug.
fn assert_walk_catches(bug: Bug, scope: Scope) {
    let script =
        violating_walk(&Scope { bug: Some(bug), ..scope.clone() }).expect("a walk finds a violation");
    assert_script_catches(bug, scope, &[&script]);
}
