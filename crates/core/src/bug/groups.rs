//! The bugs that one kind of test catches.

use super::Bug;

impl Bug {
    /// Bugs in versions, quorums, hints, repair and the fast path. Most are caught by random runs, the rest by scripted tests.
    pub const ALL: [Bug; 32] = [
        Bug::AckBeforeSync,
        Bug::AckAtWMinusOne,
        Bug::CounterReset,
        Bug::IncarnationNotDurable,
        Bug::LastWriteWins,
        Bug::ContextIgnored,
        Bug::MarkNotAsked,
        Bug::ReadRepairNotAwaited,
        Bug::StaleEpochAccepted,
        Bug::ExchangeIgnoresTombstones,
        Bug::SumsNotKept,
        Bug::TornTailAccepted,
        Bug::StandInsCountAtStrictLevels,
        Bug::HintDroppedWhenSent,
        Bug::HintLeavesNoLines,
        Bug::StandInForgetsUsed,
        Bug::HintsReplaceEachOther,
        Bug::CollectEarly,
        Bug::RoundWithoutAll,
        Bug::FloorIgnoresHints,
        Bug::ConfirmBeforeSync,
        Bug::CollectForgetsUsed,
        Bug::PrunedToTwo,
        Bug::OldSessionAccepted,
        Bug::ExpiryFromArrival,
        Bug::GainedSlotKeepsData,
        Bug::AllCountAsLocal,
        Bug::TokenNotCompared,
        Bug::OverwriteNotCompared,
        Bug::SumNotCompared,
        Bug::DigestNotCompared,
        Bug::HeadsNotCompared,
    ];

    /// Bugs in the repair of damaged slots. Random runs inject no damage, so only scripted tests catch these.
    pub const OF_DAMAGE: [Bug; 4] =
        [Bug::FillAckBeforeItsLine, Bug::FillingServes, Bug::FillKeptAboveItsLine, Bug::SalvageSkipped];

    /// Bugs in eviction, which random runs catch.
    pub const OF_EVICTION: [Bug; 2] = [Bug::EvictionUnchecked, Bug::EvictionFreesTwice];

    /// Bugs in the ballot for the next layout, which `core/tests/layout_log` catches.
    pub const OF_BALLOTS: [Bug; 8] = [
        Bug::FoundVoteIgnored,
        Bug::VoteBelowPromise,
        Bug::PromiseClearsVote,
        Bug::VoteBeforeEntering,
        Bug::VoteNotKept,
        Bug::VotersOfTheWish,
        Bug::LostDiskVotes,
        Bug::LostDiskWaitsOnce,
    ];

    /// The mistakes that would make offers lose linearizability.
    pub const OF_OFFERS: [Bug; 11] = [
        Bug::TiesIgnored,
        Bug::DeclinedOfferStored,
        Bug::OfferStoredFirst,
        Bug::MintedAgainAfterOneRefusal,
        Bug::OfferStoredAtDeadline,
        Bug::OfferIgnoresProposal,
        Bug::KnownOfferDeclined,
        Bug::OfferedDotReused,
        Bug::DeclinedWriteGoesLast,
        Bug::StrictCheckWaived,
        Bug::UnsyncedCopyCounts,
    ];

    /// Bugs that break the guarantees of the sloppy level. `core/tests/coordinator/defaults` catches each step by step.
    pub const OF_DEFAULTS: [Bug; 10] = [
        Bug::TimesShared,
        Bug::LateChangesAnswered,
        Bug::ForwardsOvertake,
        Bug::LateForwardsApplied,
        Bug::DeleteAnywhere,
        Bug::DecidedValueDeletedPlainly,
        Bug::OnlyFirstOwnerAsked,
        Bug::StandInsCountBesideOwners,
        Bug::CollectedMarkForgotten,
        Bug::MasterDoesNotPropose,
    ];

    /// Bugs in batches and in the sweep of pages.
    pub const OF_BATCHES: [Bug; 19] = [
        Bug::ReadKeysFree,
        Bug::BaseNotAgreed,
        Bug::OpenProposalIgnored,
        Bug::NoSeal,
        Bug::BatchReplaced,
        Bug::DroppedWhenEntered,
        Bug::ReleasedWhileBehind,
        Bug::LowerBatchAdopted,
        Bug::ObsoleteBatchAdopted,
        Bug::DroppedWithoutFetch,
        Bug::FetchFromPromises,
        Bug::BatchNotAwaited,
        Bug::SweepAlone,
        Bug::BatchOutcomeGuessed,
        Bug::CollectedUnderBatch,
        Bug::SlowRoundsAbandoned,
        Bug::AttachedBatchUnchecked,
        Bug::UncheckedBatchAdopted,
        Bug::DeclinedBatchAccepted,
    ];

    /// Bugs in chains, in deltas, and in what else shortens the write path.
    pub const OF_WRITE_PATH: [Bug; 8] = [
        Bug::PredecessorDropped,
        Bug::SuccessorSettledFirst,
        Bug::CheckCountsAsVote,
        Bug::ReadUnconfirmed,
        Bug::DeltasNotReplayed,
        Bug::EarlyRunOnOldValues,
        Bug::LastReplyShared,
        Bug::PreviewTrusted,
    ];

    /// Bugs in slot checks.
    pub const OF_SLOT_CHECKS: [Bug; 4] =
        [Bug::RootNotCompared, Bug::HeldBatchConfirmed, Bug::OwnHeldBatchIgnored, Bug::LateReadSharesCheck];

    /// Bugs in read leases.
    pub const OF_LEASES: [Bug; 6] = [
        Bug::GrantorVotes,
        Bug::RestartForgetsGrant,
        Bug::LeaseFromAnswer,
        Bug::HolderVoteKeepsLease,
        Bug::ReadBeforeEntered,
        Bug::NewOwnersDoNotWait,
    ];

    /// Bugs in the flush of a namespace.
    pub const OF_FLUSHES: [Bug; 3] =
        [Bug::MarkerNotConfirmed, Bug::ProposedFlushIgnored, Bug::CutoffNotFixed];
}
