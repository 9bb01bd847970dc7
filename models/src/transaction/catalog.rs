//! The scopes that must pass, and those that must not.

use super::bug::Bug;
use super::job::Command::{self, Append, Read, Store};
use super::job::{Attempts, Job};
use super::scope::Scope;

const X: usize = 0;
const Y: usize = 1;
const Z: usize = 2;

fn scope(plain_writes: u8, jobs: impl Into<Vec<Job>>) -> Scope {
    Scope { jobs: jobs.into(), plain_writes, ..Scope::default() }
}

fn sharing_slot(scope: Scope) -> Scope {
    Scope { shares_slot: true, ..scope }
}

fn with_waiting_gets(scope: Scope) -> Scope {
    Scope { waiting_gets: true, ..scope }
}

fn only_revisions(scope: Scope) -> Scope {
    Scope { only_compares_revisions: true, ..scope }
}

fn retrying(job: Job) -> Job {
    Job { attempts: Attempts::Both, ..job }
}

fn transfer(primary: usize) -> Job {
    Job::single(primary, &[Append(X), Append(Y)])
}

fn wide_transfer() -> Job {
    Job::single(X, &[Append(X), Append(Y), Append(Z)])
}

fn audit() -> Job {
    Job::single(X, &[Read(X), Read(Y)])
}

/// Each reads its primary key, and writes that of the other.
fn write_skew() -> [Job; 2] {
    [Job::single(X, &[Read(X), Append(Y)]), Job::single(Y, &[Append(X), Read(Y)])]
}

fn two_transfers() -> Job {
    Job::group(X, &[&[Append(X), Append(Y)], &[Append(X), Append(Y)]])
}

/// Like `LMOVE`: reads the source, writes the destination from it, and changes the source.
fn move_to_x(primary: usize) -> Job {
    Job::steps(primary, &[Read(Y), Store(X), Append(Y)])
}

/// Prepares y again under its own lock.
fn y_twice() -> Job {
    Job::steps(X, &[Append(Y), Store(X), Append(Y)])
}

/// Scopes of up to about 100,000 states.
pub fn small_scopes() -> Vec<(&'static str, Scope)> {
    vec![
        ("opposed transfers", scope(1, [transfer(X), transfer(Y)])),
        ("write skew", scope(1, write_skew())),
        ("a transfer and an audit", scope(1, [transfer(X), audit()])),
        ("three slots", scope(2, [wide_transfer()])),
        ("a transfer that retries", scope(1, [retrying(transfer(X))])),
        ("an audit that retries", scope(1, [retrying(audit())])),
        ("a transfer and waiting GETs", with_waiting_gets(scope(1, [transfer(X)]))),
        ("a group and an audit", scope(0, [two_transfers(), audit()])),
        ("a move and a transfer", scope(0, [move_to_x(Y), transfer(X)])),
        ("a key prepared twice", scope(2, [y_twice()])),
        ("only revisions, a key prepared twice", only_revisions(scope(2, [y_twice()]))),
        ("only revisions, a move", only_revisions(scope(2, [move_to_x(X)]))),
    ]
}

/// Scopes of up to several million states.
pub fn long_scopes() -> Vec<(&'static str, Scope)> {
    let mixed_group = Job::group(X, &[&[Append(X), Read(Y)], &[Append(X), Append(Y)], &[Read(X), Read(Y)]]);
    let move_to_y = Job::steps(X, &[Append(X), Store(Y), Append(X)]);
    let around_y = Job::steps(X, &[Append(X), Append(Y), Append(Z), Read(X)]);
    let far_transfer = Job::single(Z, &[Append(Y), Append(Z)]);
    vec![
        ("opposed transfers, two writes", scope(2, [transfer(X), transfer(Y)])),
        ("write skew, two writes", scope(2, write_skew())),
        ("three slots and a transfer", scope(1, [wide_transfer(), far_transfer.clone()])),
        (
            "two keys in a slot, and a transfer",
            sharing_slot(scope(1, [around_y.clone(), far_transfer.clone()])),
        ),
        ("opposed transfers, both retry", scope(0, [retrying(transfer(X)), retrying(transfer(Y))])),
        ("opposed transfers, the younger retries", scope(1, [transfer(X), retrying(transfer(Y))])),
        ("write skew, both retry", scope(0, write_skew().map(retrying))),
        (
            "three slots and a transfer that retries",
            scope(1, [wide_transfer(), retrying(far_transfer.clone())]),
        ),
        ("a transfer and an audit that retries", scope(1, [transfer(X), retrying(audit())])),
        ("a transfer and a move that retries", scope(1, [transfer(X), retrying(move_to_x(Y))])),
        ("opposed transfers and waiting GETs", with_waiting_gets(scope(1, [transfer(X), transfer(Y)]))),
        ("a retry of steps and waiting GETs", with_waiting_gets(scope(2, [retrying(y_twice())]))),
        ("a group of three and a transfer", scope(1, [mixed_group, transfer(Y)])),
        ("two groups", scope(1, [two_transfers(), two_transfers()])),
        ("a group that retries", scope(2, [retrying(two_transfers())])),
        ("opposed moves", scope(1, [move_to_x(Y), move_to_y.clone()])),
        ("only revisions, opposed moves", only_revisions(scope(1, [y_twice(), move_to_y]))),
        ("only revisions, a retry", only_revisions(scope(2, [retrying(y_twice())]))),
        (
            "only revisions, two keys in a slot",
            only_revisions(sharing_slot(scope(1, [around_y, far_transfer]))),
        ),
    ]
}

/// Families of scopes that differ in their commands.
pub fn families() -> Vec<(&'static str, Vec<Scope>)> {
    let pairs = on_two_slots(X).into_iter().flat_map(|older| {
        [X, Y].into_iter().flat_map(on_two_slots).map(move |younger| scope(1, [older.clone(), younger]))
    });
    let steps = || of_steps(&[X, Y]).into_iter().map(|job| scope(2, [job]));
    let shared = || of_steps(&[X, Y, Z]).into_iter().map(|job| sharing_slot(scope(1, [job])));
    vec![
        ("all pairs on two slots", pairs.collect()),
        ("all steps on two keys", steps().collect()),
        ("all steps with two keys in a slot", shared().collect()),
        ("only revisions, all steps on two keys", steps().map(only_revisions).collect()),
        ("only revisions, all steps with two keys in a slot", shared().map(only_revisions).collect()),
    ]
}

/// A job as a first attempt, and as a retry if that locks more.
fn first_and_retry(job: Job) -> impl Iterator<Item = Job> {
    let reads = job.entries.iter().any(|it| !it.writes());
    let retry = reads.then(|| Job { attempts: Attempts::Retry, ..job.clone() });
    std::iter::once(job).chain(retry)
}

fn on_two_slots(primary: usize) -> Vec<Job> {
    let uses = |key| [Read(key), Append(key)];
    let jobs = uses(X).into_iter().flat_map(|x| uses(Y).map(|y| Job::single(primary, &[x, y])));
    jobs.flat_map(first_and_retry).collect()
}

/// All commands of two or three steps on these keys.
fn of_steps(keys: &[usize]) -> Vec<Job> {
    let uses = Vec::from_iter(keys.iter().flat_map(|&key| [Read(key), Append(key)]));
    let extended = |lists: &[Vec<Command>]| {
        Vec::from_iter(lists.iter().flat_map(|list| uses.iter().map(|&last| [&list[..], &[last]].concat())))
    };
    let two = extended(&extended(&[Vec::new()]));
    let three = extended(&two);
    two.iter().chain(&three).map(|it| Job::steps(X, it)).flat_map(first_and_retry).collect()
}

/// An absent key is locked, written, deleted and collected, so that its first revision returns. This scope passes, but not
/// with [`Scope::only_compares_revisions`].
pub fn returning_revision() -> Scope {
    Scope { forgets_deletes: true, ..scope(2, [y_twice()]) }
}

/// A scope that passes, but gives a violation with the bug.
pub fn scope_against(bug: Bug) -> Scope {
    match bug {
        Bug::LocksBeforeRecord
        | Bug::PrepareResent
        | Bug::CommitUnconditional
        | Bug::CommitAlwaysDeletes
        | Bug::AbortOverridesCommit
        | Bug::MissingRecordIsAbort
        | Bug::RecordDeletedEarly
        | Bug::PendingLockReleased
        | Bug::RecordReadBeforeLock
        | Bug::BackupIgnoresRecord => scope(0, [transfer(X)]),
        Bug::LocksTrusted | Bug::PrimaryNotValidated | Bug::GetPassesPendingLock => scope(1, [transfer(X)]),
        Bug::NoValidationRound => scope(1, [wide_transfer()]),
        Bug::SkipCountsSlots => sharing_slot(scope(1, [Job::steps(X, &[Append(X), Append(Y), Append(Z)])])),
        Bug::ValidationOverlooksLocks => scope(0, write_skew()),
        Bug::ReadsOnce => scope(0, [transfer(X), audit()]),
        Bug::ResolveIgnoresId | Bug::EveryoneWaits => scope(0, [transfer(X), transfer(Y)]),
        Bug::ProposerMissesLock | Bug::GetTakesNewValue => with_waiting_gets(scope(0, [transfer(X)])),
        Bug::ParallelPreparesWait => {
            let younger = Job::single(Z, &[Append(X), Append(Y), Read(Z)]);
            scope(0, [transfer(X), younger])
        }
        Bug::RetryKeepsId | Bug::RetryAdoptsLock => scope(0, [retrying(transfer(X))]),
        Bug::MemberAnsweredEarly | Bug::MemberReadsOldValue | Bug::MembersReordered => {
            scope(0, [two_transfers()])
        }
        Bug::StepReadsOldValue | Bug::StepOverwritesOldValue | Bug::StepWaitsAtOwnLock => {
            scope(0, [y_twice()])
        }
        Bug::ChangedKeyLocked => scope(1, [move_to_x(X)]),
        Bug::ReplacedLockRetaken => scope(1, [y_twice()]),
    }
}
