//! What may happen in one search.

/// A broken rule.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Bug {
    /// All rules are kept.
    #[default]
    None,
    /// Rule 1: the asker does not check its own proposals.
    AskerProposalsIgnored,
    /// Rule 2: an owner confirms any root.
    RootNotCompared,
    /// Rule 2: an owner confirms whatever it holds.
    OwnerProposalsIgnored,
    /// Rule 2: no batch of the asker is in the way, not even a decided one.
    AllOwnBatchesExempt,
    /// Rule 2: the named batch is exempt under later numbers too.
    SettledBatchExempt,
    /// Rule 2: an owner confirms while its copy is incomplete.
    RebuildingOwnerConfirms,
    /// Rule 2: a held predecessor counts as entered, although a crash can lose its writes and keep its successor.
    SuccessorLoggedFirst,
    /// Rule 2: an owner drops a batch when a majority has its writes in memory.
    ReleasedBeforeSync,
    /// Rule 2: a flush that is proposed again counts as entered at an owner with its first cutoff.
    SecondCutoffIgnored,
    /// Rule 3: the answer to an earlier check counts.
    OldAnswerCounts,
    /// Rule 3: reads share a check that has left before they arrived.
    LateReadsShareCheck,
    /// Rule 4: a grantor votes for any sender.
    GrantorVotes,
    /// Rule 4: a grantor votes for its own proposals.
    GrantorVotesForItself,
    /// Rule 4: a grantor votes for the holder's batch, whoever sends it.
    GateByOrigin,
    /// Rule 4: a grant to another holder replaces the present one.
    GrantReplaced,
    /// Rule 5: a closed link ends a grant.
    GrantEndsWithLink,
    /// Rule 5: a new process votes at once.
    RestartForgetsGrant,
    /// Rule 5: a grant is renewed although a rival waits.
    RivalStarved,
    /// Rule 6: a lease counts from the answer.
    LeaseFromAnswer,
    /// Rule 6: a lease is as long as its grant.
    NoMargin,
    /// Rule 6: the holder reads its clock before the read has arrived.
    HolderClockReadEarly,
    /// Rule 6: the grantor reads its clock before the check has arrived.
    GrantorClockReadEarly,
    /// Rule 7: the holder keeps its lease when it votes for a rival.
    HolderVoteKeepsLease,
    /// Rule 7: an open check still brings a lease after such a vote.
    HolderVoteKeepsCheck,
    /// Rule 7: the holder keeps its lease when it loses its copy.
    DamageKeepsLease,
    /// Rule 8: the holder reads the keys of a decided batch that it has not entered.
    ReadBeforeEntered,
    /// Rule 8: the holder reads other keys while a decided flush is not entered.
    MarkerIsNoKeyOfReads,
    /// Rule 8: the holder ignores its write fence.
    FenceIgnored,
    /// Rule 9: checks go on while the slot moves.
    ChecksWhileMoving,
    /// Rule 9: new owners are ready as soon as they have caught up.
    NewOwnersDoNotWait,
}

/// The batches X and Y, and the faults of one search.
#[derive(Clone, Copy, Debug, Default)]
pub struct Scope {
    /// The first proposer of each batch.
    pub origins: &'static [u8],
    /// So many owners send checks, from A on.
    pub askers: u8,
    /// Checks bring leases.
    pub leases: bool,
    /// A batch may be proposed once more, under a new number.
    pub settles: bool,
    /// The writes of a batch are stored one by one.
    pub in_parts: bool,
    /// Y is the successor of X (R73).
    pub chains: bool,
    /// X flushes the namespace (R88). Each decision of X has another cutoff.
    pub flushes: bool,
    /// Stored writes are durable only after a sync or the owner's next vote.
    pub unsynced: bool,
    /// How often a process may restart.
    pub restarts: u8,
    /// How often an owner may lose its copy.
    pub losses: u8,
    /// A layout change may give the slot to other owners.
    pub moves: bool,
    /// GC may remove an expired value.
    pub collects: bool,
    /// A grantor notes that it has refused a rival.
    pub refusals: bool,
    /// A's clock may stand still for any time.
    pub freezes: bool,
    /// The broken rule.
    pub bug: Bug,
}

/// A set of writes. X has the lowest two bits, Y the third.
pub(super) type Writes = u8;

/// If X flushes: its write of the marker, and the higher cutoff of its second decision.
pub(super) const MARKER: Writes = 0b0001;
pub(super) const SECOND_CUTOFF: Writes = 0b1000;

impl Scope {
    /// The writes of the first proposal of a batch, or in round 1 of the proposal that settles it.
    pub(super) fn writes(&self, batch: usize, round: usize) -> Writes {
        match batch {
            0 if self.flushes && round == 1 => 0b0011 | SECOND_CUTOFF,
            0 => 0b0011,
            _ => 0b0100,
        }
    }

    pub(super) fn breaks(&self, bug: Bug) -> bool {
        self.bug == bug
    }
}
