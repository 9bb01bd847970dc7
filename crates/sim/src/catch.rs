//! Measures how long an injected bug stays hidden: runs seeds of the bug's profile, from several starting points, until
//! one of them catches the bug.

use crate::{
    profile::Profile,
    run::{RunOptions, RunReport, run},
};
use clockwise_core::bug::Bug;

/// Distance between two starting points, in seeds.
const APART: u64 = 10_000;
/// Seeds after which a bug counts as not caught.
const MOST: u64 = 2_000;

/// The profile that is the most likely to reveal a bug. The tests must catch the bug with the seeds that they run of
/// this profile.
pub fn profile_against(bug: Bug) -> Profile {
    match bug {
        Bug::None => Profile::Everything,
        Bug::AckBeforeSync => Profile::Crash,
        Bug::AckAtWMinusOne => Profile::Network,
        Bug::CounterReset => Profile::Crash,
        Bug::IncarnationNotDurable => Profile::Crash,
        Bug::LastWriteWins => Profile::Calm,
        Bug::ContextIgnored => Profile::Calm,
        Bug::MarkNotAsked => Profile::DefaultsRaces,
        Bug::ReadRepairNotAwaited => Profile::Network,
        Bug::StaleEpochAccepted => Profile::Layout,
        Bug::TornTailAccepted => Profile::Crash,
        Bug::ExchangeIgnoresTombstones => Profile::Deletes,
        Bug::SumsNotKept => Profile::Network,
        Bug::StandInsCountAtStrictLevels | Bug::StandInsCountBesideOwners => Profile::StandIn,
        Bug::HintDroppedWhenSent => Profile::Storm,
        Bug::HintLeavesNoLines => Profile::StandIn,
        Bug::StandInForgetsUsed => Profile::StandIn,
        Bug::HintsReplaceEachOther => Profile::StandIn,
        Bug::FillAckBeforeItsLine | Bug::FillingServes | Bug::FillKeptAboveItsLine | Bug::SalvageSkipped => {
            Profile::Rot
        }
        Bug::CollectEarly
        | Bug::RoundWithoutAll
        | Bug::FloorIgnoresHints
        | Bug::ConfirmBeforeSync
        | Bug::CollectForgetsUsed => Profile::Deletes,
        Bug::PrunedToTwo => Profile::Calm,
        Bug::OldSessionAccepted => Profile::Crash,
        Bug::FoundVoteIgnored
        | Bug::VoteBelowPromise
        | Bug::PromiseClearsVote
        | Bug::VoteBeforeEntering
        | Bug::VoteNotKept => Profile::Everything,
        Bug::ExpiryFromArrival => Profile::Network,
        Bug::ExpiryUndecided => Profile::DefaultsClocks,
        Bug::AllCountAsLocal => Profile::DataCentres,
        Bug::PromiseNotKept | Bug::TokenNotCompared | Bug::DecisionsNotAwaited => Profile::Decide,
        Bug::LateChangesAnswered => Profile::DefaultsRaces,
        Bug::DigestNotCompared => Profile::AppsThree,
        Bug::ForwardsOvertake => Profile::AppsFive,
        Bug::DeleteAnywhere => Profile::AppsHealthy,
        _ if Bug::OF_OFFERS.contains(&bug) => Profile::DefaultsRaces,
        Bug::BatchNeedsAllOwners => Profile::BatchesThree,
        _ if Bug::OF_LEASES.contains(&bug) || Bug::OF_SLOT_CHECKS.contains(&bug) => Profile::NamespacesLeases,
        Bug::SnapshotOfOneOwner => Profile::NamespacesThree,
        Bug::BatchSizeIgnored => Profile::NamespacesHealthy,
        _ if Bug::OF_EVICTION.contains(&bug) => Profile::Eviction,
        Bug::SlotOrderIgnored | Bug::EveryoneWaits => Profile::CommandsHealthy,
        Bug::BackupIgnoresRecord => Profile::NamespacesHealthy,
        Bug::PartRefused => Profile::CommandsThree,
        _ if OF_TRANSACTIONS.contains(&bug) => Profile::CommandsAcross,
        _ if OF_NAMESPACES.contains(&bug) => Profile::NamespacesThree,
        _ if Bug::OF_BATCHES.contains(&bug) => Profile::BatchesThree,
        _ if Bug::OF_DEFAULTS.contains(&bug) => Profile::AppsFive,
        _ => Profile::Layout,
    }
}

/// The mistakes of transactions across slots that seeds find. A scenario finds [`Bug::RetryLocksNoReads`].
pub const OF_TRANSACTIONS: [Bug; 18] = [
    Bug::LocksBeforeRecord,
    Bug::PrepareResent,
    Bug::StepReadsOldValue,
    Bug::ChangedKeyLocked,
    Bug::LocksTrusted,
    Bug::NoValidationRound,
    Bug::ValidationOverlooksLocks,
    Bug::ReadsOnce,
    Bug::PrimaryNotValidated,
    Bug::CommitUnconditional,
    Bug::MissingRecordIsAbort,
    Bug::ResolveIgnoresId,
    Bug::RecordDeletedEarly,
    Bug::PendingLockReleased,
    Bug::GetPassesLock,
    Bug::EveryoneWaits,
    Bug::RetryKeepsId,
    Bug::BackupIgnoresRecord,
];

/// Bugs that scenarios of this crate or tests of core catch step by step. Random seeds rarely produce the events that
/// these bugs need.
pub const BY_SCENARIO: [Bug; 23] = [
    Bug::TimesShared,
    Bug::HintLeavesNoLines,
    Bug::HintDroppedWhenSent,
    Bug::StaleEpochAccepted,
    Bug::GainedSlotKeepsData,
    Bug::FillAckBeforeItsLine,
    Bug::FillingServes,
    Bug::FillKeptAboveItsLine,
    Bug::SalvageSkipped,
    Bug::CollectEarly,
    Bug::RoundWithoutAll,
    Bug::FloorIgnoresHints,
    Bug::ConfirmBeforeSync,
    Bug::CollectForgetsUsed,
    Bug::OldSessionAccepted,
    Bug::LateForwardsApplied,
    Bug::DecidedValueDeletedPlainly,
    Bug::OnlyFirstOwnerAsked,
    Bug::CollectedMarkForgotten,
    Bug::MasterDoesNotPropose,
    Bug::OverwriteNotCompared,
    Bug::SumNotCompared,
    Bug::HeadsNotCompared,
];

/// The bugs in commands of several requests.
pub const OF_COMMANDS: [Bug; 2] = [Bug::SlotOrderIgnored, Bug::PartRefused];

/// The bugs in the order of a namespace.
pub const OF_NAMESPACES: [Bug; 2] = [Bug::NamespaceReadsOverlap, Bug::RepeatRenumbered];

/// Bugs that break no history of the usual clients, each with the checker that finds it.
pub const OF_PROBES: [(Bug, &str); 3] = [
    (Bug::BatchNeedsAllOwners, "progress"),
    (Bug::SnapshotOfOneOwner, "snapshot"),
    (Bug::BatchSizeIgnored, "size-limit"),
];

/// The effort to catch a bug once.
#[derive(Clone, Debug)]
pub struct Catch {
    /// Seeds that were run. The last one caught the bug.
    pub seeds: u64,
    /// Client operations in these seeds.
    pub operations: u64,
    /// Virtual time of these seeds, in milliseconds.
    pub simulated_ms: u64,
    /// The run that caught the bug.
    pub report: RunReport,
}

/// Runs seeds from `first` on until one catches the bug. `None` if `MOST` seeds do not catch it.
pub fn catch(bug: Bug, first: u64) -> Option<Catch> {
    let profile = profile_against(bug);
    let (mut operations, mut simulated_ms) = (0, 0);
    for seeds in 1..=MOST {
        let seed = first + seeds - 1;
        let report = run(RunOptions { profile, seed, bug, operations: 0, trace: false });
        operations += report.operations;
        simulated_ms += report.simulated_us / 1_000;
        if !report.violations.is_empty() {
            return Some(Catch { seeds, operations, simulated_ms, report });
        }
    }
    None
}

/// Catches a bug several times, each time from another starting point. `None` for each time that it was not caught.
pub fn catch_often(bug: Bug, times: u64) -> Vec<Option<Catch>> {
    (0..times).map(|time| catch(bug, 1 + time * APART)).collect()
}

/// The median, where a missing value counts as the largest. `None` if the median itself is missing.
pub fn median<T: Ord + Copy>(values: impl Iterator<Item = Option<T>>) -> Option<T> {
    let mut values: Vec<Option<T>> = values.collect();
    values.sort_by_key(|value| (value.is_none(), *value));
    values.get(values.len().saturating_sub(1) / 2).copied().flatten()
}
