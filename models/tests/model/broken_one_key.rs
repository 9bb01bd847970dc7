//! Broken rules of batches of one key (R37, R122).

use clockwise_models::bug::Bug;
use clockwise_models::operation::Operation::{Both, Change, Create, Get, PlainSet, Settle};
use clockwise_models::operation::{X, Y};
use clockwise_models::scope::Feature::Crashes;
use clockwise_models::scope::Route::{Asked, Attached};
use clockwise_models::scope::{A, B, C, Scope};
use clockwise_models::step::Step::{self, Ask, Begin, BeginSettle, Crash, Decide, Offer, ShortCommit};

use crate::{assert_script_catches, assert_walk_catches};

/// Batch 1 is answered. A has it in memory only, B has entered and dropped it, and C still holds it.
const DROPPED_BY_B: &[Step] = &[Begin(0), Offer(1, B), Offer(1, C), Decide(1, A), ShortCommit(1, B)];
/// B accepts batch 3, which is computed from batch 1. Then A loses batch 1.
const BASE_AT_B_ONLY: &[Step] = &[Begin(1), Offer(3, B), Crash(A)];
/// C hears of batch 3 from B, and fetches from A.
const OVERTAKEN_AT_C: &[Step] = &[BeginSettle(2, C, 1), Ask(2, B), Ask(2, C), Ask(2, A), Ask(2, C)];

#[test]
fn base_not_reported() {
    let scope = Scope::chains(&[(Change(X), Attached(A)), (Change(X), Attached(A)), (Settle, Asked)]);
    assert_script_catches(
        Bug::BaseNotReported,
        scope.with(&[Crashes]),
        &[DROPPED_BY_B, BASE_AT_B_ONLY, OVERTAKEN_AT_C],
    );
}

#[test]
fn several_keys_attached_unsynced() {
    let scope = Scope::chains(&[
        (Change(X), Attached(A)),
        (Both(X, Y), Attached(A)),
        (Settle, Asked),
        (Settle, Asked),
        (Get(X), Asked),
    ]);
    assert_script_catches(Bug::SeveralKeysAttachedUnsynced, scope.with(&[Crashes]), OVERTAKEN_WITHOUT_BASE);
}

/// A answers a `GET`, and then accepts batch 3 from B without its base. C hears of that from A, and drops batch 1.
const OVERTAKEN_WITHOUT_BASE: &[&[Step]] = &[
    DROPPED_BY_B,
    BASE_AT_B_ONLY,
    &[Begin(4), Ask(4, A)],
    &[BeginSettle(2, B, 3), Ask(2, B), Ask(2, A), Offer(6, A)],
    &[BeginSettle(3, C, 1), Ask(3, A), Ask(3, C), Ask(3, A), Ask(3, C)],
    &[Ask(4, C)],
];

#[test]
fn base_not_spread() {
    let scope = Scope::chains(&[
        (Change(X), Attached(A)),
        (Change(X), Attached(A)),
        (Settle, Asked),
        (Settle, Asked),
        (Get(X), Asked),
    ]);
    assert_script_catches(Bug::BaseNotSpread, scope.with(&[Crashes]), OVERTAKEN_WITHOUT_BASE);
}

/// A accepts a batch whose base only B has, so C drops that base as overtaken.
#[test]
fn other_decision_tolerated() {
    let scope =
        Scope::chains(&[(Change(X), Attached(A)), (Change(X), Asked), (Settle, Asked), (Get(X), Asked)]);
    assert_script_catches(
        Bug::OtherDecisionTolerated,
        scope.with(&[Crashes]),
        &[
            DROPPED_BY_B,
            &[Crash(A), Begin(3), Ask(3, A), Begin(1), Ask(1, A), Ask(1, B), Offer(4, A)],
            &[BeginSettle(2, C, 1), Ask(2, A), Ask(2, C), Ask(2, A), Ask(2, C), Ask(3, C)],
        ],
    );
}

#[test]
fn joined_record_not_written() {
    let scope = Scope::batches(&[(Create(X), Asked), (PlainSet(X), Asked)]);
    assert_walk_catches(Bug::JoinedRecordNotWritten, scope);
}

#[test]
fn late_changes_answered() {
    let scope = Scope::batches(&[(Change(X), Asked), (PlainSet(X), Asked)]);
    assert_walk_catches(Bug::LateChangesAnswered, scope);
}
