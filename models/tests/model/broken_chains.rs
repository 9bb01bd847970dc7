//! Broken rules of chains (R73), early checks (R74) and reads beside batches (R80).

use clockwise_models::bug::Bug;
use clockwise_models::operation::Operation::{Both, Change, Derive, Get, Read, Settle, Take};
use clockwise_models::operation::{Operation, W, X, Y, Z};
use clockwise_models::scope::Feature::{Crashes, EarlyChecks, LayoutChange, LostDisk, SingleWrites};
use clockwise_models::scope::Route::{Asked, Attached, Beside, Chained};
use clockwise_models::scope::{A, B, C, Route, Scope};
use clockwise_models::step::Step;
use clockwise_models::step::Step::{
    Ask, Begin, BeginSettle, Check, Collect, Commit, Crash, Decide, Enter, Fence, LoseDisk, Offer,
    RaiseWatermark, Release, Replace, SendCopy, ShortCommit, Sync,
};

use crate::assert_script_catches;

const DECIDED_BY_B_AND_C: &[Step] = &[Begin(0), Offer(1, B), Offer(1, C), Decide(1, A)];
const DECIDED_BY_A_AND_B: &[Step] = &[Begin(0), Offer(1, B), Offer(1, A), Decide(1, A)];
const GC_ROUND: &[Step] = &[Fence(A), Fence(B), Fence(C), RaiseWatermark, Collect(A), Collect(B)];

/// Batch 1, its successor 3, and further operations.
fn chain(others: &[(Operation, Route)]) -> Scope {
    Scope::chains(&[&[(Both(X, Y), Attached(A)), (Both(Y, Z), Chained(A))], others].concat())
}

#[test]
fn predecessor_not_required() {
    let scope = Scope::chains(&[(Derive(X, Y), Attached(A)), (Derive(X, Z), Chained(A))]);
    assert_script_catches(
        Bug::PredecessorNotRequired,
        scope,
        &[DECIDED_BY_A_AND_B, &[Begin(1), Offer(3, C)]],
    );
}

#[test]
fn released_before_sync() {
    let scope = Scope::chains(&[(Derive(X, Y), Attached(A)), (Derive(X, Z), Chained(A))]);
    assert_script_catches(
        Bug::ReleasedBeforeSync,
        scope,
        &[DECIDED_BY_A_AND_B, &[Begin(1), Offer(3, B), Offer(3, C)]],
    );
}

#[test]
fn predecessor_dropped() {
    let scope = chain(&[(Settle, Asked)]);
    assert_script_catches(
        Bug::PredecessorDropped,
        scope,
        &[
            DECIDED_BY_A_AND_B,
            &[Begin(1), Offer(3, B), BeginSettle(2, B, 3), Ask(2, B), Ask(2, C), Offer(6, C)],
        ],
    );
}

#[test]
fn successor_settled_early() {
    let scope = chain(&[(Settle, Asked)]);
    assert_script_catches(
        Bug::SuccessorSettledEarly,
        scope,
        &[
            DECIDED_BY_A_AND_B,
            &[Begin(1), Offer(3, B), BeginSettle(2, B, 3), Ask(2, B), Ask(2, C), Offer(6, C)],
        ],
    );
}

#[test]
fn proposer_settles_early() {
    let scope = chain(&[(Settle, Asked)]);
    assert_script_catches(
        Bug::ProposerSettlesEarly,
        scope,
        &[
            DECIDED_BY_A_AND_B,
            &[Begin(1), Offer(3, B), BeginSettle(2, A, 3), Ask(2, B), Ask(2, C), Offer(6, C)],
        ],
    );
}

#[test]
fn predecessor_keys_free() {
    let scope = Scope::chains(&[(Derive(X, Y), Attached(A)), (Both(Y, Z), Chained(A)), (Change(X), Asked)]);
    assert_script_catches(
        Bug::PredecessorKeysFree,
        scope,
        &[DECIDED_BY_A_AND_B, &[Begin(1), Offer(3, B), Begin(2), Ask(2, B), Ask(2, C), Offer(6, C)]],
    );
}

/// C takes the batch for overtaken, and fetches from a majority that lacks it.
#[test]
fn predecessor_reported() {
    let scope = chain(&[(Settle, Asked)]).with(&[Crashes]);
    assert_script_catches(
        Bug::PredecessorReported,
        scope,
        &[
            DECIDED_BY_B_AND_C,
            &[Begin(1), Offer(3, B), Crash(A)],
            &[BeginSettle(2, C, 1), Ask(2, B), Ask(2, C), Ask(2, A), Ask(2, C)],
        ],
    );
}

/// B misses the successor but gets its commit. A `GET` has C's answer from before.
#[test]
fn predecessor_not_entered() {
    let scope = chain(&[(Get(X), Asked)]);
    assert_script_catches(
        Bug::PredecessorNotEntered,
        scope,
        &[
            DECIDED_BY_A_AND_B,
            &[Begin(2), Ask(2, C), Commit(1, C), Sync(C), Sync(A)],
            &[Begin(1), Offer(3, C), Offer(3, A), Decide(3, A), Commit(3, B), Ask(2, B)],
        ],
    );
}

#[test]
fn predecessor_not_committed() {
    let scope = chain(&[]);
    assert_script_catches(
        Bug::PredecessorNotCommitted,
        scope,
        &[DECIDED_BY_B_AND_C, &[Begin(1), Offer(3, B)]],
    );
}

/// Without a common key, the settler's promises do not stop the successor.
#[test]
fn reproposal_accepted() {
    let scope = Scope::chains(&[(Both(X, Y), Attached(A)), (Both(Z, W), Chained(A)), (Settle, Asked)]);
    assert_script_catches(
        Bug::ReproposalAccepted,
        scope,
        &[
            DECIDED_BY_B_AND_C,
            &[BeginSettle(2, C, 1), Ask(2, B), Ask(2, C)],
            &[Begin(1), Offer(3, B), Offer(3, A), Decide(3, A), Offer(6, B)],
        ],
    );
}

/// B's commit of the predecessor brings a deleted value back.
#[test]
fn collected_under_predecessor() {
    let scope = Scope::chains(&[(Both(X, Y), Attached(A)), (Take(X), Attached(C)), (Both(Y, Z), Chained(A))])
        .with_gc_after(2);
    assert_script_catches(
        Bug::CollectedUnderPredecessor,
        scope,
        &[
            DECIDED_BY_B_AND_C,
            &[Begin(2), Offer(5, B), Sync(A), Commit(1, C), Release(1, C)],
            &[Begin(1), Offer(3, A), Offer(3, C), Decide(3, C), ShortCommit(3, A), ShortCommit(3, C)],
            GC_ROUND,
        ],
    );
}

#[test]
fn fenced_commit_not_repaired() {
    let scope = chain(&[]).with_gc_after(1);
    assert_script_catches(
        Bug::FencedCommitNotRepaired,
        scope,
        &[DECIDED_BY_A_AND_B, &[Fence(C), Begin(1), Offer(3, B)]],
    );
}

/// The votes reach A after the batch was settled, and one of its keys deleted and collected.
#[test]
fn entered_below_fence() {
    let scope =
        Scope::chains(&[(Both(X, Y), Attached(A)), (Settle, Asked), (Take(X), Attached(C))]).with_gc_after(3);
    assert_script_catches(
        Bug::EnteredBelowFence,
        scope,
        &[
            &[Begin(0), Offer(1, B), Offer(1, C)],
            &[BeginSettle(1, B, 1), Ask(1, B), Ask(1, C), Offer(4, B), Offer(4, C)],
            &[Commit(4, B), Commit(4, C), Sync(B), Sync(C), Release(4, B), Release(4, C)],
            &[Begin(2), Offer(5, B), Offer(5, C), Decide(5, C), ShortCommit(5, B), ShortCommit(5, C)],
            GC_ROUND,
            &[Decide(1, A)],
        ],
    );
}

#[test]
fn chained_without_entering() {
    let scope = Scope::chains(&[(Derive(X, Y), Attached(A)), (Derive(X, Z), Chained(A))]).with_gc_after(1);
    assert_script_catches(
        Bug::ChainedWithoutEntering,
        scope,
        &[&[Fence(A)], DECIDED_BY_B_AND_C, &[Begin(1), Offer(3, B), Offer(3, A)]],
    );
}

#[test]
fn chain_counts_as_settled() {
    let scope = chain(&[]).with(&[LayoutChange]);
    assert_script_catches(
        Bug::ChainCountsAsSettled,
        scope,
        &[DECIDED_BY_B_AND_C, &[Begin(1), Offer(3, B), Offer(3, C), Decide(3, A), Replace(C, A)]],
    );
}

#[test]
fn votes_outlive_epoch() {
    let scope = chain(&[]).with(&[LostDisk]);
    assert_script_catches(
        Bug::VotesOutliveEpoch,
        scope,
        &[
            DECIDED_BY_A_AND_B,
            &[Begin(1), Offer(3, B), LoseDisk(B), SendCopy(A), SendCopy(C)],
            &[Offer(3, A), Decide(3, A)],
        ],
    );
}

#[test]
fn rebuild_ignores_proposals() {
    let scope = chain(&[]).with(&[LostDisk]);
    assert_script_catches(
        Bug::RebuildIgnoresProposals,
        scope,
        &[DECIDED_BY_A_AND_B, &[LoseDisk(A), SendCopy(B), SendCopy(C)]],
    );
}

/// A and C overtake the batch while its write is on C's disk only.
#[test]
fn rebuild_from_unsynced_records() {
    let scope =
        Scope::chains(&[(Derive(X, Y), Attached(A)), (Change(X), Attached(A))]).with(&[LostDisk, Crashes]);
    assert_script_catches(
        Bug::RebuildFromUnsyncedRecords,
        scope,
        &[
            DECIDED_BY_B_AND_C,
            &[Crash(A), LoseDisk(C), Commit(1, B), SendCopy(A), SendCopy(B)],
            &[Begin(1), Offer(3, C), Offer(3, A)],
        ],
    );
}

/// A's vote overtakes a predecessor that only A has entered.
#[test]
fn early_vote_without_predecessor() {
    let scope = chain(&[(Settle, Asked), (Settle, Asked)]).with(&[EarlyChecks, Crashes]);
    assert_script_catches(
        Bug::EarlyVoteWithoutPredecessor,
        scope,
        &[
            DECIDED_BY_B_AND_C,
            &[Begin(1), Check(3, B), Offer(3, A), Crash(B)],
            &[BeginSettle(2, C, 1), Ask(2, A), Ask(2, C), Ask(2, B), Ask(2, C)],
            &[BeginSettle(3, B, 1), Ask(3, A), Ask(3, B), Ask(3, B), Ask(3, C)],
        ],
    );
}

#[test]
fn check_counts_as_vote() {
    let scope = chain(&[]).with(&[EarlyChecks]);
    assert_script_catches(
        Bug::CheckCountsAsVote,
        scope,
        &[&[Begin(0), Check(1, B), Offer(1, A), Decide(1, A)]],
    );
}

/// B confirms a change of one key, loses it, and then accepts the batch that overtakes it.
#[test]
fn checked_over_unsynced_records() {
    let scope = Scope::chains(&[(Change(X), Attached(A)), (Derive(X, Y), Attached(A)), (Settle, Asked)])
        .with(&[EarlyChecks, Crashes]);
    assert_script_catches(
        Bug::CheckedOverUnsyncedRecords,
        scope,
        &[
            &[Begin(0), Offer(1, C), Offer(1, A), Decide(1, A), ShortCommit(1, A), Commit(1, B)],
            &[Begin(1), Check(3, B), Offer(3, A), Crash(B)],
            &[BeginSettle(2, A, 3), Ask(2, A), Ask(2, B), Offer(6, B)],
        ],
    );
}

#[test]
fn promises_forgotten() {
    let scope =
        Scope::chains(&[(Both(X, Y), Attached(C)), (Both(X, Y), Attached(A))]).with(&[EarlyChecks, Crashes]);
    assert_script_catches(
        Bug::PromisesForgotten,
        scope,
        &[
            &[Begin(1), Check(3, B), Offer(3, A), Crash(B)],
            &[Begin(0), Offer(1, B), Offer(1, C), Decide(1, C)],
        ],
    );
}

#[test]
fn read_not_compared() {
    let scope = chain(&[(Read(X, Y), Beside(A))]).with(&[Crashes]);
    assert_script_catches(
        Bug::ReadNotCompared,
        scope,
        &[DECIDED_BY_B_AND_C, &[Crash(A), Commit(1, B), Begin(2), Ask(2, B)]],
    );
}

#[test]
fn read_ignores_any_batch() {
    let scope = chain(&[(Read(X, Y), Beside(A))]).with(&[Crashes]);
    assert_script_catches(
        Bug::ReadIgnoresAnyBatch,
        scope,
        &[DECIDED_BY_B_AND_C, &[Crash(A), Begin(2), Ask(2, B)]],
    );
}

#[test]
fn read_ignores_partly_entered() {
    let scope = chain(&[(Read(Y, Z), Beside(A))]).with(&[Crashes, SingleWrites]);
    assert_script_catches(
        Bug::ReadIgnoresPartlyEntered,
        scope,
        &[DECIDED_BY_B_AND_C, &[Crash(A), Enter(1, B, X), Begin(2), Ask(2, B)]],
    );
}

/// B and C decide the batch without A, and a client sees one of its writes.
#[test]
fn read_ignores_reproposal() {
    let scope = Scope::chains(&[
        (Both(X, Y), Attached(A)),
        (Settle, Asked),
        (Get(X), Asked),
        (Read(Y, Z), Beside(A)),
    ])
    .with(&[SingleWrites]);
    assert_script_catches(
        Bug::ReadIgnoresReproposal,
        scope,
        &[
            &[Begin(0), Offer(1, B), BeginSettle(1, B, 1), Ask(1, B), Ask(1, C)],
            &[Offer(4, B), Offer(4, C), Commit(4, C), Enter(4, B, X)],
            &[Begin(2), Ask(2, B), Ask(2, C), Begin(3), Ask(3, B)],
        ],
    );
}
