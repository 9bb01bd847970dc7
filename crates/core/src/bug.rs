//! Bugs that tests inject to prove that the simulator and the scripted tests catch them. Without the feature `bugs`,
//! [`Bug::is`] is always false and the compiler removes the code of all bugs.

mod groups;
mod versions;

/// Declares [`Bug`], and the names by which a command line chooses one.
macro_rules! bugs {
    ($($(#[$doc:meta])+ $name:ident,)*) => {
        /// A bug that can be injected into a shard, or into a member's part in the ballot for the next layout.
        #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
        pub enum Bug {
            $($(#[$doc])+ $name,)*
        }

        const NAMES: &[(&str, Bug)] = &[$((stringify!($name), Bug::$name)),*];
    };
}

bugs! {
    /// The unmodified code.
    #[default]
    None,
    /// R105: a list of keys that becomes full with the last record of a page counts as complete.
    FullListEnds,
    /// R105: the same, and the sender's audit is off.
    FullListEndsUnaudited,
    /// R105: the sender leaves out the first record of each page of a copy or of ranges.
    RecordNotSent,
    /// R105: the receiver stops after the first page.
    CursorDropped,
    /// R105: the receiver does not store the last record of a page.
    RecordNotStored,
    /// Writes are acknowledged before the commit log is synced. See `docs/internals/quorums.md`.
    AckBeforeSync,
    /// A request is answered with one answer fewer than its level requires. See `docs/internals/quorums.md`.
    AckAtWMinusOne,
    /// R13: counters start at 1 again whenever the record of the key has no version.
    CounterReset,
    /// R18: a start after an unclean stop keeps the old incarnation.
    IncarnationNotDurable,
    /// R1, R15: of concurrent causal versions only the latest is kept.
    LastWriteWins,
    /// R14: a causal write's context is ignored, as if the write were blind.
    ContextIgnored,
    /// R121: all owners store an offer, even those that decline it. After one refusal the write is minted again.
    DeclinedOfferStored,
    /// R121: a coordinator stores its write before an owner has accepted the offer.
    OfferStoredFirst,
    /// R121: a write is minted again as soon as one owner has declined it.
    MintedAgainAfterOneRefusal,
    /// R121: an offer without an acceptance is stored at its deadline.
    OfferStoredAtDeadline,
    /// R121: a write is compared only with records, and not with open proposals.
    OfferIgnoresProposal,
    /// R121: an offer is sent twice, and an owner that has the write declines it.
    KnownOfferDeclined,
    /// R121: the counter of an abandoned offer is used again.
    OfferedDotReused,
    /// R41: a write whose offer was declined is minted again behind the later writes of its key.
    DeclinedWriteGoesLast,
    /// R121: a strict write goes on unchecked if the owners are slow, as a sloppy one does.
    StrictCheckWaived,
    /// R11: a strict read counts a copy that is not synced.
    UnsyncedCopyCounts,
    /// R121: a plain write is stored without an offer or a read phase.
    MarkNotAsked,
    /// R11: a strict read is answered before its read repair is acknowledged.
    ReadRepairNotAwaited,
    /// R10: a replica serves requests that were sent under an older layout.
    StaleEpochAccepted,
    /// An anti-entropy exchange does not list deleted keys. See `docs/internals/anti-entropy.md`.
    ExchangeIgnoresTombstones,
    /// Writes do not update the sums of their slots, so that copies never seem to differ. See `docs/internals/anti-entropy.md`.
    SumsNotKept,
    /// Recovery accepts the torn end of the commit log as valid. See `docs/internals/quorums.md`.
    TornTailAccepted,
    /// The acknowledgement of a stand-in counts at strict levels too. See `docs/internals/quorums.md`.
    StandInsCountAtStrictLevels,
    /// R6: a hint is removed when it is sent, not when its owner has it on disk.
    HintDroppedWhenSent,
    /// R16: removing a hint does not record its counter and time in the slot metadata.
    HintLeavesNoLines,
    /// R13: a stand-in mints writes without consulting the slot metadata.
    StandInForgetsUsed,
    /// R6: a hint replaces earlier hints of the same key even if it does not include them.
    HintsReplaceEachOther,
    /// R9: while an owner rebuilds a slot, it acknowledges writes before it has the write fence and GC watermark of a complete
    /// owner.
    FillAckBeforeItsLine,
    /// R9: while an owner rebuilds a slot, it serves requests as if its copy were complete.
    FillingServes,
    /// R9: records that were fetched for a rebuild under a lower GC watermark are kept when a source has a higher one.
    FillKeptAboveItsLine,
    /// R9: the readable versions of a damaged slot are not offered to the other owners.
    SalvageSkipped,
    /// R8: deleted records are collected by the server's own clock instead of the GC watermark.
    CollectEarly,
    /// R140: expired values are freed by the server's own time, although no other clock vouches for it.
    FreedByOwnClock,
    /// R140: an owner frees causal values too.
    SiblingFreed,
    /// R140: a value that was freed before the clocks went back gets no tombstone.
    FreedValueNotDecided,
    /// R7: a GC round ends when all owners except one have confirmed.
    RoundWithoutAll,
    /// R6: the floor that a stand-in reports ignores the hints that it holds.
    FloorIgnoresHints,
    /// R7: an owner confirms a GC round before the records that it has fetched are on its disk.
    ConfirmBeforeSync,
    /// R16: collecting a record does not record its counter in the slot metadata.
    CollectForgetsUsed,
    /// R17: the context of a write is cut to two ranges of dots.
    PrunedToTwo,
    /// A reply meant for an earlier process of a server is accepted by its current process. See `docs/internals/quorums.md`.
    OldSessionAccepted,
    /// R12: each replica counts the time to live from the moment at which the write arrives there.
    ExpiryFromArrival,
    /// R20: a proposer ignores that an acceptor has accepted another record, and proposes its own.
    FoundVoteIgnored,
    /// R20: an acceptor accepts a record although it has promised a higher proposal number.
    VoteBelowPromise,
    /// R20: an acceptor that promises forgets which record it has accepted.
    PromiseClearsVote,
    /// R20: a member votes on a record before it has entered the previous record.
    VoteBeforeEntering,
    /// R20: votes are not stored, so a restart loses them.
    VoteNotKept,
    /// R20: the set of acceptors depends on the proposed record.
    VotersOfTheWish,
    /// R20, R22: a member that has lost its disk votes immediately.
    LostDiskVotes,
    /// R20, R22: a member that has lost its disk skips one decision, and then votes under its old node id.
    LostDiskWaitsOnce,
    /// R24: while two layouts are valid, operations need their level of the present owners only.
    JointNeedsPresentOnly,
    /// R24: while two layouts are valid, operations need their level of the next owners only.
    JointNeedsNextOnly,
    /// R24: while two layouts are valid, operations need a level of all owners together.
    JointNeedsQuorumOfAll,
    /// R23: a slot that a server gains keeps the data from the time when the server owned it before.
    GainedSlotKeepsData,
    /// R25: a new owner catches up with a single old owner.
    CaughtUpFromOne,
    /// R21: a new owner reports that it has caught up before that is on its disk.
    ReadyBeforeSync,
    /// R26: a member leaves although it holds hints.
    LeavesWithHints,
    /// R26: hints do not go to the new owners of a slot.
    HintsNotForNewOwners,
    /// R26: a server that becomes a stand-in accepts writes with timestamps that a GC round may have closed.
    NewStandInTakesOldWrites,
    /// R21: a member's ready report for an earlier record counts for the current record.
    OldReportCounts,
    /// R19: a layout change advances before the new owners have copied their slots.
    CopyNotAwaited,
    /// R19: a server that has missed a record skips it and enters the next one.
    RecordSkipped,
    /// R23: an old owner deletes its copy of a slot while two layouts are valid.
    OldOwnerForgetsEarly,
    /// R10: acknowledgements under the previous layout record count for the current one.
    OldAcksCount,
    /// R10: a write that is retried under a new layout record is minted again, and so outranks later writes.
    WriteCreatedAgain,
    /// R25: a new owner that has copied before two layouts were valid counts as caught up.
    CaughtUpEarly,
    /// R25: a new owner catches up with only the minimum of old owners, although more of them answer.
    CaughtUpFromEnough,
    /// R25: if a slot will have fewer owners, the remaining owners do not catch up.
    RestNotCaughtUp,
    /// R19: a server works under a record that is not on its disk.
    RecordNotKept,
    /// R24: while two layouts are valid, a strict read awaits the read repair of the present owners only, not of the next
    /// owners.
    NextOwnersNotRepaired,
    /// R25: a new owner gets only what an old owner has on disk, and misses the writes that are not synced yet.
    AnsweredFromDisk,
    /// R21, R22: a member that has lost its disk keeps its old node id, and no layout record notes the loss.
    LostDiskKeepsName,
    /// R29: at levels by data centre, the answers of owners in any data centre count.
    AllCountAsLocal,
    /// R30: an owner accepts proposals below the number that it has promised.
    PromiseNotKept,
    /// R31: a checked write takes effect whatever its token covers.
    TokenNotCompared,
    /// R31: a read-modify-write that changes nothing still replaces the siblings by one of them.
    SiblingsDecidedAway,
    /// R68: a write that repeats a value names no origin.
    OriginNotNamed,
    /// R34: when a key has too many retry tokens, the oldest is dropped without a trace.
    RetryFloorStays,
    /// R36: an owner answers reads although it has accepted a proposal that may be decided.
    DecisionsNotAwaited,
    /// R37: a read-modify-write that changes nothing is answered from promises that were given before it arrived.
    LateChangesAnswered,
    /// R37: a promise counts although the owner has another last decision than the proposer.
    OtherDecisionTolerated,
    /// R122: an owner that holds a later batch of one key does not send its record with its promise.
    BaseNotReported,
    /// R122: a batch of one key is proposed again to owners that lack its base.
    BaseNotSpread,
    /// An owner proposes a stored proposal of an earlier release again, although another owner has reported a higher one.
    LowerProposalAdopted,
    /// R41: each write of a key is forwarded independently, so it can overtake the previous one.
    ForwardsOvertake,
    /// R41: a forwarded write is applied although its sender has stopped waiting.
    LateForwardsApplied,
    /// R45: two owners may give the same timestamp to their writes of a key.
    TimesShared,
    /// R45: they may. An owner accepts an offer that ties with its record, and counts for a strict read although its open proposal does.
    TiesIgnored,
    /// R38: `DEL` is a plain write, minted by whichever server receives it.
    DeleteAnywhere,
    /// R38: the proposer deletes with a plain write whatever its record holds.
    DecidedValueDeletedPlainly,
    /// A request is rejected if the first owner that gets it has no quorum. See `docs/internals/paxos.md`.
    OnlyFirstOwnerAsked,
    /// A read or a list counts stand-ins although the client's server reaches enough owners. See `docs/internals/quorums.md`.
    StandInsCountBesideOwners,
    /// R32: the first read-modify-write after GC ranks below the tombstone that some owners still have.
    CollectedMarkForgotten,
    /// The master in the routing map passes read-modify-writes on to the first owner. See `docs/internals/paxos.md`.
    MasterDoesNotPropose,
    /// R57: a batch is attached to its prepare although the proposer and one other owner are no majority.
    AttachedWithFiveOwners,
    /// R57: a proposer attaches a batch of one key without giving its own promise.
    AttachedWithoutPromise,
    /// R57: an owner accepts an attached batch of one key although its record differs from the proposer's.
    AttachedDigestIgnored,
    /// R46: the proposer does not wake the servers whose clients wait for a key.
    WakeNotSent,
    /// On the fast path, a replica stores the coordinator's record although its own record differs from the overwritten one.
    OverwriteNotCompared,
    /// R56, R111: an owner stores or confirms the coordinator's record without a lookup, although its sum differs from the coordinator's.
    SumNotCompared,
    /// On the fast path, a replica answers a read with "same digest" without comparing the digests.
    DigestNotCompared,
    /// A direct read returns the record of one owner without comparing the head from the other. See
    /// `docs/internals/fast-path.md`.
    HeadsNotCompared,
    /// R52: an owner stores a decided write in place of a record that has changed since its vote.
    CommitOverChangedRecord,
    /// R36: a list of keys leaves out keys that have only a proposal.
    ProposalsNotListed,
    /// R36: an owner sends a slot for a rebuild although a proposal there is open.
    RebuildIgnoresProposals,
    /// R49: a batch leaves out the keys that it only reads.
    ReadKeysFree,
    /// R50: a batch is proposed although the records of the owners differ from the proposer's.
    BaseNotAgreed,
    /// R50: a batch is proposed although an owner holds another proposal for one of its keys.
    OpenProposalIgnored,
    /// R51: a batch does not seal the plain writes that it has read.
    NoSeal,
    /// R52: a proposal with a higher number replaces a held batch.
    BatchReplaced,
    /// R52: an owner drops a batch when its own records have the writes, without a release.
    DroppedWhenEntered,
    /// R52: an owner drops a released batch although its own records lack the writes.
    ReleasedWhileBehind,
    /// R53: an owner proposes its held batch again although another owner holds a higher proposal.
    LowerBatchAdopted,
    /// R53: an owner proposes its held batch again although one of the keys has a later decision.
    ObsoleteBatchAdopted,
    /// R53: an owner drops an overtaken batch without fetching the records of a majority.
    DroppedWithoutFetch,
    /// R53: an owner drops an overtaken batch with the records that came with the promises.
    FetchFromPromises,
    /// R54: an owner answers reads although it holds a batch that may be decided.
    BatchNotAwaited,
    /// R60: an owner acknowledges writes while the others are still pinning a snapshot.
    PinnedWithoutPause,
    /// R60: a snapshot has only the records.
    ProposalsNotPinned,
    /// R150: a write that arrives after a feed has passed its time is not listed.
    TimeTakenForArrival,
    /// R150: a feed takes a restarted server for one that has noted all its arrivals.
    FeedIgnoresRestarts,
    /// R150: the same for a server that has copied slots.
    FeedTrustsCopies,
    /// R151: a time is final for a feed although a server has not answered.
    FeedFinalAtMajority,
    /// R151: a time is final for a feed although older hints or proposals are held.
    FeedIgnoresHeldWrites,
    /// R151: owners accept writes below the final time of a feed.
    FeedWithoutFence,
    /// R151: GC collects tombstones that a feed has not delivered.
    FeedWithoutHold,
    /// R152: a feed delivers a record that only a minority has.
    FeedOfMinorityWrites,
    /// R152: a feed delivers a record that is not durable yet.
    FeedOfUnsyncedWrites,
    /// A feed leaves out the flushes of a namespace.
    FeedWithoutFlushes,
    /// A feed delivers only the changed pages of a collection that has got another key.
    FeedIgnoresRenames,
    /// R55: the sweep deletes pages without reading their root from a majority.
    SweepAlone,
    /// R53: a proposer runs the requests of a batch again although the batch may be decided.
    BatchOutcomeGuessed,
    /// R54: GC ignores held batches.
    CollectedUnderBatch,
    /// R123: the other slots are prepared beside the primary one.
    LocksBeforeRecord,
    /// R123: a prepare with an unknown outcome is sent again.
    PrepareResent,
    /// R123: a later prepare reads the old value under its own lock.
    StepReadsOldValue,
    /// R123: a later prepare takes a key that another client has written since the first.
    ChangedKeyLocked,
    /// R124: locked keys are not validated.
    LocksTrusted,
    /// R124: only the commit validates.
    NoValidationRound,
    /// R124: a key that was only read passes with another attempt's lock.
    ValidationOverlooksLocks,
    /// R124: an attempt that only reads does not validate.
    ReadsOnce,
    /// R125: the commit does not validate its slot.
    PrimaryNotValidated,
    /// R125: the commit needs no pending record.
    CommitUnconditional,
    /// R125: after a commit without an answer, a missing record counts as an abort.
    MissingRecordIsAbort,
    /// R126: a resolve takes any lock for its own.
    ResolveIgnoresId,
    /// R126: the record is deleted before the locks are resolved.
    RecordDeletedEarly,
    /// R127: a lock is released although its attempt is pending.
    PendingLockReleased,
    /// R127: a read takes the old value of a lock at once.
    GetPassesLock,
    /// R128: a younger transaction waits too.
    EveryoneWaits,
    /// R128: a retry has the id of the attempt before.
    RetryKeepsId,
    /// R128: a retry locks only what it writes.
    RetryLocksNoReads,
    /// R130: a backup takes the old value of every lock.
    BackupIgnoresRecord,
    /// Pipelined commands wait only for those on their own key. See `docs/internals/runner.md`.
    SlotOrderIgnored,
    /// R62: `SET` and `DEL` in a namespace are plain writes at the level of their client.
    NamespaceWrittenPlainly,
    /// R62: the pipelined reads of a namespace run at the same time.
    NamespaceReadsOverlap,
    /// R67: a write of a namespace whose outcome is unknown is sent again under a new number.
    RepeatRenumbered,
    /// R75: the change of a transaction compares only the values of its watched keys.
    WatchComparesValues,
    /// R76: each server hides expired values by its own clock.
    ExpiryUndecided,
    /// R70: a request of a namespace waits for a silent proposer until its deadline.
    FailoverAtDeadline,
    /// R71: the two ends of a broken link both propose.
    BrokenLinkIgnored,
    /// R72: a write of a namespace is repeated although its client has gone.
    RepeatedWithoutClient,
    /// A command that has applied a write answers the refusal of a later request. See `docs/internals/runner.md`.
    PartRefused,
    /// A batch is refused unless its proposer reaches all owners.
    BatchNeedsAllOwners,
    /// R65: a size limit overlooks the earlier changes of the same batch.
    BatchSizeIgnored,
    /// R53: retries do not wait for an owner that settles a batch, and that owner takes the very next ballot after a
    /// preemption.
    SettleOutbid,
    /// A snapshot is read from one owner.
    SnapshotOfOneOwner,
    /// R48: eviction deletes a key whatever value it has by then.
    EvictionUnchecked,
    /// R48: eviction deletes its whole share of a cell, although replaced records free a part of that.
    EvictionFreesTwice,
    /// R53: a round of a batch is given up after a fixed time, whatever its size, and its late answers do not count.
    SlowRoundsAbandoned,
    /// R57: an owner accepts an attached batch although its records differ from the proposer's.
    AttachedBatchUnchecked,
    /// R57: a proposer in doubt proposes an attached batch again that no other owner has checked.
    UncheckedBatchAdopted,
    /// R57: an owner that has declined an attached batch votes on it again.
    DeclinedBatchAccepted,
    /// R73: an owner drops a batch when the next one of its chain arrives.
    PredecessorDropped,
    /// R73: a batch is settled before its predecessor is released.
    SuccessorSettledFirst,
    /// R74: the early report of a check counts as a vote.
    CheckCountsAsVote,
    /// R80: a read beside the queue of its slot is answered whatever the other owner reports.
    ReadUnconfirmed,
    /// R114: an owner confirms a slot check whatever its root is.
    RootNotCompared,
    /// R114: an owner confirms a slot check although it holds a batch that may be decided.
    HeldBatchConfirmed,
    /// R114: the proposer sends a slot check although it holds such a batch itself.
    OwnHeldBatchIgnored,
    /// R114: a read shares a slot check that has left before the read arrived.
    LateReadSharesCheck,
    /// R115: an owner that has granted a lease votes for a rival.
    GrantorVotes,
    /// R115: a new process votes at once.
    RestartForgetsGrant,
    /// R115: a lease begins when its answer arrives.
    LeaseFromAnswer,
    /// R115: the holder keeps its lease when it votes for a rival.
    HolderVoteKeepsLease,
    /// R115: the holder keeps its lease while its records lack a write that it has decided.
    ReadBeforeEntered,
    /// R115: new owners do not wait for the leases of the old ones.
    NewOwnersDoNotWait,
    /// R81: recovery skips the deltas in the log.
    DeltasNotReplayed,
    /// R86: a run during the votes sees the versions of the undecided batch, but the values from before it.
    EarlyRunOnOldValues,
    /// R82: the connections that share a record of last replies share one entry in it.
    LastReplyShared,
    /// R87: the client gets a previewed result although the value has changed since.
    PreviewTrusted,
    /// R88: a batch that does not write the flush marker leaves it out.
    MarkerNotConfirmed,
    /// R88: reads and listings ignore a flush that is only proposed.
    ProposedFlushIgnored,
    /// R88: the cutoff of a flush moves to each later write of its marker.
    CutoffNotFixed,
    /// R104: GC collects expired keys that still wait for their events.
    GcOvertakesExpiry,
    /// R103: a commit assumes that its batch was decided under the present layout.
    VisibilityJudgedTwice,
    /// R104: a seal writes the tombstone of an expired key, without its event.
    SealExpiresSilently,
    /// R101: the messages of a change are published with its proposal.
    PublishedBeforeDecision,
    /// R101: a proposer that gives up learning an outcome publishes no gap.
    LostMessagesUnreported,
    /// R104: only scans add keys to the expiry index.
    ExpiryIndexNotUpdated,
    /// R104: the proposer is not told of the expired keys that it lacks.
    MissedKeysNotReported,
}

impl Bug {
    /// The bug with this name, in any case.
    pub fn named(name: &str) -> Option<Bug> {
        NAMES.iter().find(|(its, _)| its.eq_ignore_ascii_case(name)).map(|(_, bug)| *bug)
    }

    /// Whether the bug changes how an offer is made. Only the slow path has such bugs.
    #[inline(always)]
    pub(crate) fn spoils_offers(self) -> bool {
        self.stores_offers() || self.is(Bug::KnownOfferDeclined) || self.is(Bug::MarkNotAsked)
    }

    /// Whether a coordinator stores its offer before any verdict.
    #[inline(always)]
    pub(crate) fn stores_offers(self) -> bool {
        self.is(Bug::OfferStoredFirst) || self.is(Bug::DeclinedOfferStored)
    }

    /// Whether one refusal is enough to mint a write again.
    #[inline(always)]
    pub(crate) fn mints_hastily(self) -> bool {
        self.is(Bug::MintedAgainAfterOneRefusal) || self.is(Bug::DeclinedOfferStored)
    }

    /// Whether a strict read ignores the later writes that it meets during its repair. They would mostly hide an unchecked write.
    #[inline(always)]
    pub(crate) fn trusts_first_answers(self) -> bool {
        self.is(Bug::OfferStoredFirst) || self.is(Bug::OfferStoredAtDeadline)
    }

    pub(crate) fn ends_full_lists(self) -> bool {
        self.is(Bug::FullListEnds) || self.is(Bug::FullListEndsUnaudited)
    }

    /// Whether the bug is to show its effect, which the sender's audit would prevent.
    pub(crate) fn skips_audit(self) -> bool {
        self.is(Bug::FullListEndsUnaudited) || self.is(Bug::AnsweredFromDisk)
    }

    /// Whether `bug` is the injected one. Always false without the feature `bugs`.
    #[inline(always)]
    pub fn is(self, bug: Bug) -> bool {
        cfg!(feature = "bugs") && self == bug
    }
}
