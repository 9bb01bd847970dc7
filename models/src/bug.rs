//! Rules that can be broken, to show that the checks notice it.

/// A deviation from the protocol.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Bug {
    /// R57: the proposer gives itself no promise.
    AttachedWithoutPromise,
    /// R57: records are not compared.
    AttachedDigestIgnored,
    /// R57: a held proposal is overlooked.
    AttachedOverProposal,
    /// R57: the proposer votes before anybody has checked.
    ProposerVotesFirst,
    /// R57: a change runs again while an owner may hold it. All operations are tries of one command.
    AttachedForgotten,
    /// R37: a promise counts although the owner has another last decision.
    OtherDecisionTolerated,
    /// R37: a run on records that differ proposes nothing if the value stays.
    JoinedRecordNotWritten,
    /// R37: a request that has arrived after the prepare runs on the promises.
    LateChangesAnswered,
    /// R122: the promises for a settler carry no records.
    BaseNotReported,
    /// R122: a batch of one key is proposed again although a majority may lack its base.
    BaseNotSpread,
    /// R122: a batch of several keys is attached over records that are not durable.
    SeveralKeysAttachedUnsynced,
    /// R49: keys that are only read are left out.
    ReadKeysFree,
    /// R50: a batch is built on records that differ.
    BaseNotAgreed,
    /// R50: a reported proposal is overlooked.
    OpenProposalIgnored,
    /// R51: plain writes are not sealed.
    NoSeal,
    /// R51: the check demands real-time order across keys beside plain writes, which is not promised.
    RealTimeAcrossKeys,
    /// R52: a higher proposal takes the place of a batch.
    BatchReplaced,
    /// R52: an owner drops a batch as soon as its own records have it.
    DroppedWhenEntered,
    /// R52: an owner drops a released batch that its records lack.
    ReleasedWhileBehind,
    /// R53: a batch is proposed again despite a higher proposal.
    LowerBatchAdopted,
    /// R53: a batch is proposed again despite a later decision.
    ObsoleteBatchAdopted,
    /// R53: an overtaken batch is dropped at once.
    DroppedWithoutFetch,
    /// R53: the promises stand in for the fetch.
    FetchFromPromises,
    /// R54: `GET` does not wait for a held batch.
    BatchNotAwaited,
    /// R55: the sweep trusts one owner's record of the root.
    SweepAlone,
    /// R57: a proposer settles its batch although no owner reports it.
    UncheckedBatchAdopted,
    /// R73: an owner accepts a successor without holding the predecessor or knowing it as released.
    PredecessorNotRequired,
    /// R73: an owner drops the predecessor when it accepts the successor.
    PredecessorDropped,
    /// R73: the keys of a predecessor do not count as held.
    PredecessorKeysFree,
    /// R73: a settler of the predecessor gets an ordinary report.
    PredecessorReported,
    /// R73: the commit of a successor drops a held predecessor that the records lack.
    PredecessorNotEntered,
    /// R73: an owner leaves the commit of its predecessor to the proposer.
    PredecessorNotCommitted,
    /// R73: an owner with a predecessor accepts either batch under a new number, in place of both.
    ReproposalAccepted,
    /// R73: an owner settles the successor while it keeps the predecessor.
    SuccessorSettledEarly,
    /// R73: the proposer settles its failed successor before the predecessor is released.
    ProposerSettlesEarly,
    /// R73: records in memory count for a release.
    ReleasedBeforeSync,
    /// R73: GC overlooks predecessors.
    CollectedUnderPredecessor,
    /// R73: no repair follows a commit that a write fence keeps out.
    FencedCommitNotRepaired,
    /// R73: the proposer enters a batch that it does not hold, although its write fence is above it.
    EnteredBelowFence,
    /// R73: the proposer continues a chain from a batch that its write fence has kept out.
    ChainedWithoutEntering,
    /// R73: a new owner copies from one that keeps a predecessor and its successor.
    ChainCountsAsSettled,
    /// R73: an attached batch goes on in a new epoch.
    VotesOutliveEpoch,
    /// R36: the source of a rebuild does not wait for commits.
    RebuildIgnoresProposals,
    /// R36, R73: the source of a rebuild sends a batch that it has entered only in memory.
    RebuildFromUnsyncedRecords,
    /// R74: the proposer votes after a check although it does not hold the predecessor.
    EarlyVoteWithoutPredecessor,
    /// R74: a check counts towards the decision.
    CheckCountsAsVote,
    /// R74: a check waits for the sync of none of the compared records.
    CheckedOverUnsyncedRecords,
    /// R74, R30: promises do not survive a crash.
    PromisesForgotten,
    /// R80: the other owner confirms a read without comparing the records.
    ReadNotCompared,
    /// R80: a read ignores all held batches.
    ReadIgnoresAnyBatch,
    /// R80: a read ignores the undecided batch under later numbers too.
    ReadIgnoresReproposal,
    /// R80: a batch counts as entered when the records have one of its writes.
    ReadIgnoresPartlyEntered,
}
