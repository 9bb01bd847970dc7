//! The protocol as it is specified has no violation.

use clockwise_models::catalog::{random_batches, random_chains, random_one_key, small_scopes};
use clockwise_models::scope::{Route, Scope};
use clockwise_models::search::{Coverage, explore, walk};

#[test]
fn all_states_of_the_small_scopes() {
    for (name, scope) in small_scopes() {
        let coverage = explore(&scope).unwrap_or_else(|found| panic!("{name}: {found}"));
        assert!(coverage.all_answered > 0, "{name}");
        let is_chain = scope.operations.iter().any(|(_, route)| matches!(route, Route::Chained(_)));
        assert_eq!(coverage.with_predecessor > 0, is_chain, "{name}");
        assert_eq!(coverage.with_watermark > 0, scope.gc_instant > 0, "{name}");
    }
}

fn walks(scope_of: fn(u64) -> Scope, count: u64) -> Coverage {
    let mut coverage = Coverage::default();
    for seed in 0..count {
        walk(&scope_of(seed), seed, &mut coverage).unwrap_or_else(|found| panic!("seed {seed}: {found}"));
    }
    coverage
}

#[test]
fn walks_with_batches() {
    assert!(walks(random_batches, 5_000).all_answered > 0);
}

#[test]
fn walks_with_chains() {
    let coverage = walks(random_chains, 15_000);
    assert!(coverage.all_answered > 0 && coverage.with_predecessor > 0 && coverage.with_watermark > 0);
}

#[test]
fn walks_with_one_key() {
    let coverage = walks(random_one_key, 5_000);
    assert!(coverage.all_answered > 0 && coverage.with_watermark > 0);
}
