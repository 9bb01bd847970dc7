//! Broken rules of batches.

use clockwise_models::bug::Bug;
use clockwise_models::operation::Operation::{
    Both, Change, Derive, Get, PlainSet, Read, Settle, Split, Sweep,
};
use clockwise_models::operation::{X, Y, Z};
use clockwise_models::scope::Route::{Asked, Attached};
use clockwise_models::scope::{A, B, C, Scope};
use clockwise_models::search::explore;
use clockwise_models::step::Step::{Ask, Begin, BeginSettle, Commit, Enter, Offer, Release};

use crate::{assert_script_catches, assert_walk_catches, violating_walk};

#[test]
fn attached_with_five_owners() {
    let scope = Scope::batches(&[(Change(X), Asked), (Change(X), Attached(A))]);
    assert!(violating_walk(&scope.with_five_owners()).is_some());
}

#[test]
fn the_exhaustive_search_finds_a_violation() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B))]);
    assert!(explore(&Scope { bug: Some(Bug::ProposerVotesFirst), ..scope }).is_err());
}

#[test]
fn attached_without_promise() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B))]);
    assert_walk_catches(Bug::AttachedWithoutPromise, scope);
}

#[test]
fn attached_digest_ignored() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B))]);
    assert_walk_catches(Bug::AttachedDigestIgnored, scope);
}

#[test]
fn attached_over_proposal() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B))]);
    assert_walk_catches(Bug::AttachedOverProposal, scope);
}

#[test]
fn proposer_votes_first() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Change(X), Attached(B))]);
    assert_walk_catches(Bug::ProposerVotesFirst, scope);
}

#[test]
fn attached_forgotten() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Settle, Asked), (Change(X), Asked)]);
    assert_walk_catches(Bug::AttachedForgotten, scope);
}

#[test]
fn read_keys_free() {
    let scope = Scope::batches(&[(Derive(X, Y), Asked), (Derive(Y, X), Asked)]);
    assert_walk_catches(Bug::ReadKeysFree, scope);
}

#[test]
fn base_not_agreed() {
    let scope = Scope::batches(&[(Change(X), Attached(A)), (Derive(X, Y), Asked)]);
    assert_walk_catches(Bug::BaseNotAgreed, scope);
}

#[test]
fn open_proposal_ignored() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Read(X, Y), Asked)]);
    assert_walk_catches(Bug::OpenProposalIgnored, scope);
}

#[test]
fn no_seal() {
    let scope = Scope::batches(&[(Derive(X, Y), Attached(A)), (PlainSet(X), Asked), (Read(X, Y), Asked)]);
    assert_walk_catches(Bug::NoSeal, scope);
}

#[test]
fn real_time_across_keys() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (PlainSet(X), Asked), (Get(Y), Asked)]);
    assert_walk_catches(Bug::RealTimeAcrossKeys, scope);
}

#[test]
fn batch_replaced() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Change(X), Asked), (Get(Y), Asked)]);
    assert_script_catches(
        Bug::BatchReplaced,
        scope,
        &[
            &[Begin(0), Offer(1, B), Offer(1, C), Begin(2), Ask(2, A)],
            &[Commit(1, A), Commit(1, B), Release(1, B)],
            &[Begin(1), Ask(1, A), Ask(1, B), Offer(4, C), Ask(2, C)],
        ],
    );
}

#[test]
fn dropped_when_entered() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Change(X), Asked)]);
    assert_walk_catches(Bug::DroppedWhenEntered, scope);
}

#[test]
fn released_while_behind() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Get(X), Asked)]);
    assert_walk_catches(Bug::ReleasedWhileBehind, scope);
}

#[test]
fn lower_batch_adopted() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Change(X), Asked), (Settle, Asked)]);
    assert_walk_catches(Bug::LowerBatchAdopted, scope);
}

#[test]
fn obsolete_batch_adopted() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Change(X), Asked)]);
    assert_walk_catches(Bug::ObsoleteBatchAdopted, scope);
}

#[test]
fn dropped_without_fetch() {
    let scope = Scope::batches(&[
        (Both(X, Y), Attached(A)),
        (Change(X), Attached(B)),
        (Settle, Asked),
        (Get(Y), Asked),
    ]);
    assert_script_catches(
        Bug::DroppedWithoutFetch,
        scope,
        &[
            &[Begin(0), Offer(1, B), Offer(1, C), Begin(3), Ask(3, A)],
            &[Commit(1, A), Commit(1, B), Release(1, B), Begin(1), Offer(3, A)],
            &[BeginSettle(2, C, 1), Ask(2, A), Ask(2, C), Ask(3, C)],
        ],
    );
}

/// The owner with index 3 gets the writes only after its promise to the settler.
#[test]
fn fetch_from_promises() {
    let scope = Scope::batches(&[(Both(X, Y), Asked), (Change(X), Asked), (Settle, Asked), (Get(Y), Asked)])
        .with_five_owners();
    assert_script_catches(
        Bug::FetchFromPromises,
        scope,
        &[
            &[Begin(0), Ask(0, A), Ask(0, B), Ask(0, C), Offer(2, A), Offer(2, B), Offer(2, C)],
            &[Begin(3), Ask(3, 3), Ask(3, 4), Enter(2, 3, X), Enter(2, 4, X), Begin(1), Ask(1, 3), Ask(1, 4)],
            &[BeginSettle(2, B, 2), Ask(2, 3)],
            &[Commit(2, A), Commit(2, C), Commit(2, 3), Release(2, A)],
            &[Ask(1, A), Offer(4, 4), Ask(2, 4), Ask(2, B), Ask(3, B)],
        ],
    );
}

#[test]
fn batch_not_awaited() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(A)), (Get(X), Asked)]);
    assert_walk_catches(Bug::BatchNotAwaited, scope);
}

#[test]
fn sweep_alone() {
    let scope = Scope::batches(&[(Split, Attached(B)), (Sweep, Asked)]);
    assert_walk_catches(Bug::SweepAlone, scope);
}

#[test]
fn unchecked_batch_adopted() {
    let scope = Scope::batches(&[(Both(X, Y), Attached(B)), (Both(Y, Z), Attached(A)), (Settle, Asked)]);
    assert_walk_catches(Bug::UncheckedBatchAdopted, scope);
}
