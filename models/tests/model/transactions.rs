//! Transactions across slots are strictly serializable and free of deadlocks, and each broken rule is found.

use clockwise_models::transaction::Violation::{self, Deadlock, NotSerializable, TornBackup};
use clockwise_models::transaction::catalog::{returning_revision, scope_against, small_scopes};
use clockwise_models::transaction::{Bug, Scope, explore};

/// A scope has the violation with the bug, and none without it. `--nocapture` shows the steps.
fn assert_search_catches(bug: Bug, violation: Violation) {
    let scope = scope_against(bug);
    if let Err(found) = explore(&scope) {
        panic!("without {bug:?}: {found}");
    }
    let found = explore(&Scope { bug: Some(bug), ..scope }).expect_err("the bug breaks nothing");
    println!("{bug:?}: {found}");
    assert_eq!(found.violation, violation);
}

#[test]
fn all_states_of_the_small_scopes() {
    for (name, scope) in small_scopes() {
        let coverage = explore(&scope).unwrap_or_else(|found| panic!("{name}: {found}"));
        assert!(coverage.has_all_successes(&scope), "{name}");
        assert_eq!(coverage.gets_under_lock > 0, scope.waiting_gets, "{name}");
    }
}

#[test]
fn a_retry_waits_at_the_locks_of_its_first_attempt() {
    let scope = scope_against(Bug::RetryAdoptsLock);
    assert!(explore(&scope).unwrap().waits_for_first_attempt > 0);
}

#[test]
fn comparing_revisions_is_not_enough_if_one_can_return() {
    let scope = returning_revision();
    if let Err(found) = explore(&scope) {
        panic!("with all checks: {found}");
    }
    let found = explore(&Scope { only_compares_revisions: true, ..scope }).unwrap_err();
    println!("{found}");
    assert_eq!(found.violation, NotSerializable);
}

#[test]
fn locks_before_record() {
    assert_search_catches(Bug::LocksBeforeRecord, NotSerializable);
}

#[test]
fn prepare_resent() {
    assert_search_catches(Bug::PrepareResent, NotSerializable);
}

#[test]
fn locks_trusted() {
    assert_search_catches(Bug::LocksTrusted, NotSerializable);
}

#[test]
fn no_validation_round() {
    assert_search_catches(Bug::NoValidationRound, NotSerializable);
}

#[test]
fn skip_counts_slots() {
    assert_search_catches(Bug::SkipCountsSlots, NotSerializable);
}

#[test]
fn validation_overlooks_locks() {
    assert_search_catches(Bug::ValidationOverlooksLocks, NotSerializable);
}

#[test]
fn primary_not_validated() {
    assert_search_catches(Bug::PrimaryNotValidated, NotSerializable);
}

#[test]
fn reads_once() {
    assert_search_catches(Bug::ReadsOnce, NotSerializable);
}

#[test]
fn commit_unconditional() {
    assert_search_catches(Bug::CommitUnconditional, NotSerializable);
}

#[test]
fn commit_always_deletes() {
    assert_search_catches(Bug::CommitAlwaysDeletes, NotSerializable);
}

#[test]
fn abort_overrides_commit() {
    assert_search_catches(Bug::AbortOverridesCommit, NotSerializable);
}

#[test]
fn missing_record_is_abort() {
    assert_search_catches(Bug::MissingRecordIsAbort, NotSerializable);
}

#[test]
fn resolve_ignores_id() {
    assert_search_catches(Bug::ResolveIgnoresId, NotSerializable);
}

#[test]
fn record_deleted_early() {
    assert_search_catches(Bug::RecordDeletedEarly, NotSerializable);
}

#[test]
fn pending_lock_released() {
    assert_search_catches(Bug::PendingLockReleased, NotSerializable);
}

#[test]
fn record_read_before_lock() {
    assert_search_catches(Bug::RecordReadBeforeLock, NotSerializable);
}

#[test]
fn get_passes_pending_lock() {
    assert_search_catches(Bug::GetPassesPendingLock, NotSerializable);
}

#[test]
fn proposer_misses_lock() {
    assert_search_catches(Bug::ProposerMissesLock, NotSerializable);
}

#[test]
fn get_takes_new_value() {
    assert_search_catches(Bug::GetTakesNewValue, NotSerializable);
}

#[test]
fn everyone_waits() {
    assert_search_catches(Bug::EveryoneWaits, Deadlock);
}

#[test]
fn parallel_prepares_wait() {
    assert_search_catches(Bug::ParallelPreparesWait, Deadlock);
}

#[test]
fn retry_keeps_id() {
    assert_search_catches(Bug::RetryKeepsId, NotSerializable);
}

#[test]
fn retry_adopts_lock() {
    assert_search_catches(Bug::RetryAdoptsLock, NotSerializable);
}

#[test]
fn backup_ignores_record() {
    assert_search_catches(Bug::BackupIgnoresRecord, TornBackup);
}

#[test]
fn member_answered_early() {
    assert_search_catches(Bug::MemberAnsweredEarly, NotSerializable);
}

#[test]
fn member_reads_old_value() {
    assert_search_catches(Bug::MemberReadsOldValue, NotSerializable);
}

#[test]
fn members_reordered() {
    assert_search_catches(Bug::MembersReordered, NotSerializable);
}

#[test]
fn step_reads_old_value() {
    assert_search_catches(Bug::StepReadsOldValue, NotSerializable);
}

#[test]
fn step_overwrites_old_value() {
    assert_search_catches(Bug::StepOverwritesOldValue, NotSerializable);
}

#[test]
fn step_waits_at_own_lock() {
    assert_search_catches(Bug::StepWaitsAtOwnLock, Deadlock);
}

#[test]
fn changed_key_locked() {
    assert_search_catches(Bug::ChangedKeyLocked, NotSerializable);
}

#[test]
fn replaced_lock_retaken() {
    assert_search_catches(Bug::ReplacedLockRetaken, NotSerializable);
}
