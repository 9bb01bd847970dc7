//! Slot checks and leases give no stale read, and each broken rule does.

use clockwise_models::lease::catalog::{frozen_holder, mutants, small_scopes};
use clockwise_models::lease::{Violation, explore};

#[test]
fn all_states_of_the_small_scopes() {
    for (name, scope) in small_scopes() {
        let coverage = explore(&scope).unwrap_or_else(|found| panic!("{name}: {found}"));
        assert!(coverage.confirmed_at_end > 0, "{name}");
        assert_eq!(coverage.with_lease > 0, scope.leases, "{name}");
    }
}

#[test]
fn each_broken_rule_gives_a_violation() {
    let missed = Vec::from_iter(mutants().into_iter().filter(|it| explore(it).is_ok()).map(|it| it.bug));
    assert_eq!(missed, []);
}

#[test]
fn a_holder_whose_clock_stops_reads_stale_values() {
    assert_eq!(explore(&frozen_holder()).err().map(|it| it.violation), Some(Violation::StaleLocalRead));
}
