//! Offers are linearizable, and each broken rule is not.

use clockwise_models::offer::catalog::{scope_against, small_scopes, unsafe_resends};
use clockwise_models::offer::{Bug, Scope, explore};

/// A scope has a violation with the bug, and none without it.
fn assert_search_catches(bug: Bug) {
    let scope = scope_against(bug);
    if let Err(found) = explore(&scope) {
        panic!("without {bug:?}: {found}");
    }
    assert!(explore(&Scope { bug: Some(bug), ..scope }).is_err(), "{bug:?} breaks nothing");
}

#[test]
fn all_states_of_the_small_scopes() {
    for (name, scope) in small_scopes() {
        let coverage = explore(&scope).unwrap_or_else(|found| panic!("{name}: {found}"));
        assert!(coverage.answered_sets > 0 && coverage.lost_writes > 0, "{name}");
        assert_eq!(coverage.second_rounds > 0, scope.sets.len() > 1, "{name}");
    }
}

#[test]
fn a_seen_dot_does_not_make_it_safe_to_send_an_offer_again() {
    for (name, scope) in unsafe_resends() {
        assert!(explore(&scope).is_err(), "{name}");
    }
}

#[test]
fn storing_everywhere_before_a_new_time() {
    assert_search_catches(Bug::StoredEverywhere);
}

#[test]
fn storing_at_the_coordinator_first() {
    assert_search_catches(Bug::CoordinatorStoresFirst);
}

#[test]
fn a_new_time_after_one_refusal() {
    assert_search_catches(Bug::OneRefusalIsEnough);
}

#[test]
fn a_new_time_without_a_mark() {
    assert_search_catches(Bug::DeclinesAreEnough);
}

#[test]
fn storing_at_the_deadline() {
    assert_search_catches(Bug::StoredAtDeadline);
}

#[test]
fn accepting_below_a_proposal() {
    assert_search_catches(Bug::RecipientIgnoresProposal);
}

#[test]
fn minting_below_a_proposal() {
    assert_search_catches(Bug::CoordinatorIgnoresProposal);
}

#[test]
fn reading_beside_an_open_proposal() {
    assert_search_catches(Bug::ReadIgnoresProposal);
}

#[test]
fn reading_without_a_write_back() {
    assert_search_catches(Bug::NoWriteBack);
}

#[test]
fn refusing_an_offer_that_was_accepted() {
    assert_search_catches(Bug::SeenDotRefused);
}

#[test]
fn using_a_dot_again_after_a_restart() {
    assert_search_catches(Bug::DotReused);
}

#[test]
fn two_offers_of_a_pipeline_in_flight() {
    assert_search_catches(Bug::TwoOffersInFlight);
}

#[test]
fn minting_below_a_dropped_offer() {
    assert_search_catches(Bug::ClockForgetsOffer);
}

#[test]
fn sharing_the_first_value() {
    assert_search_catches(Bug::FirstValueShared);
}

#[test]
fn counting_an_unsynced_copy_for_a_read() {
    assert_search_catches(Bug::ReadCountsUnsynced);
}

#[test]
fn acknowledging_before_the_sync() {
    assert_search_catches(Bug::AcknowledgedBeforeSync);
}
