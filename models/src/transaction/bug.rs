//! The rules that a search can break.

/// A broken rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// The other slots are prepared at the same time as the primary, so a lock may precede its record.
    LocksBeforeRecord,
    /// A prepare is sent twice under one id.
    PrepareResent,
    /// Keys that the attempt has locked are not validated, although a `SET` can replace a lock.
    LocksTrusted,
    /// The commit validates the primary slot, but there is no round of validation.
    NoValidationRound,
    /// The round of validation is skipped if there is only one other slot, however many prepares followed the first.
    SkipCountsSlots,
    /// Validation compares the revision, but overlooks the lock of another transaction.
    ValidationOverlooksLocks,
    /// The commit does not validate the primary slot.
    PrimaryNotValidated,
    /// A read-only attempt does not validate.
    ReadsOnce,
    /// The commit does not require a pending record.
    CommitUnconditional,
    /// The commit deletes the record although another slot has locks.
    CommitAlwaysDeletes,
    /// The abort that follows a commit without an answer also changes a committed record.
    AbortOverridesCommit,
    /// After a commit without an answer, the coordinator takes a missing record for an abort.
    MissingRecordIsAbort,
    /// A resolve does not compare the id of the lock.
    ResolveIgnoresId,
    /// A finisher deletes a committed record before all locks are resolved.
    RecordDeletedEarly,
    /// Whoever finds a pending record releases locks without aborting it.
    PendingLockReleased,
    /// A lock is released because its record was missing before the lock was seen.
    RecordReadBeforeLock,
    /// A `GET` returns the old value of a lock at once, if the record is pending.
    GetPassesPendingLock,
    /// A `GET` passes a proposer that does not know the lock yet, and so takes the lock that it found for a later one.
    ProposerMissesLock,
    /// A `GET` that has passed the proposer returns the new value of a later lock.
    GetTakesNewValue,
    /// The younger transaction waits too.
    EveryoneWaits,
    /// A younger transaction waits if it had no lock when it sent the prepare, although other prepares run beside that.
    ParallelPreparesWait,
    /// A retry has the id of the first attempt, so resolves that are meant for that hit its locks.
    RetryKeepsId,
    /// A prepare takes a lock of the same age for its own.
    RetryAdoptsLock,
    /// A backup takes the old value of every lock.
    BackupIgnoresRecord,
    /// The first member of a group is answered when the commit is sent.
    MemberAnsweredEarly,
    /// A member of a group does not see what the members before it have written.
    MemberReadsOldValue,
    /// The other slots run the members of a group in another order than the primary slot.
    MembersReordered,
    /// A later step reads the old value under its own lock.
    StepReadsOldValue,
    /// A later step locks a key again, and keeps the new value of the first lock as the old one.
    StepOverwritesOldValue,
    /// A later step waits at its own lock.
    StepWaitsAtOwnLock,
    /// A later step locks a key that has changed since an earlier one read it: revisions are not compared, and validation
    /// only looks for the lock.
    ChangedKeyLocked,
    /// Like [`Bug::ChangedKeyLocked`], and a prepare does not require the earlier locks: it takes a replaced lock again.
    ReplacedLockRetaken,
}
