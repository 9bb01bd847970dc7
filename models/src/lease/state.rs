//! The state of the three owners, and what must hold in it.

use super::scope::{Bug, MARKER, SECOND_CUTOFF, Scope, Writes};

/// In ticks. A holder's clock may miss one tick in each lease.
pub const LEASE: u8 = 2;
pub const GRANT: u8 = 3;
/// No owner. It holds the grant that a new process may have forgotten.
pub const NOBODY: u8 = 3;

/// What is wrong in a state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Violation {
    /// The holder of a lease would miss a write that a client may have seen.
    StaleLocalRead,
    /// A confirmed read has missed such a write.
    StaleConfirmedRead,
    /// A slow wall clock shows a value that others have collected.
    CollectedValueRead,
    /// A rival waits for longer than one grant.
    RivalStarves,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Timer {
    pub left: u8,
    pub may_lag: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Check {
    pub root: Writes,
    /// A bit for each batch whose first votes the asker awaited.
    pub undecided: u8,
    pub timer: Timer,
    pub is_confirmed: bool,
    /// For the checker: the reads that ran with this check have a wrong result.
    pub is_wrong: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Owner {
    pub records: Writes,
    /// The part of the records that a restart loses.
    pub unsynced: Writes,
    /// For each batch: the round of the held proposal.
    pub held: [Option<u8>; 2],
    /// The writes of batches that this process has declared decided and not fully entered.
    pub entering: Writes,
    /// The holder, and the ticks left.
    pub grant: Option<(u8, u8)>,
    /// Ticks since the grant first refused a rival.
    pub refusing: Option<u8>,
    pub check: Option<Check>,
    pub lease: Timer,
    pub is_rebuilding: bool,
    pub is_moving: bool,
    pub is_fenced: bool,
    /// Only bugs set these two.
    pub has_old_answer: bool,
    pub saw_lease: bool,
}

impl Owner {
    pub fn has(&self, writes: Writes) -> bool {
        self.records & writes == writes
    }

    pub fn has_lease(&self) -> bool {
        self.lease.left > 0 || self.saw_lease
    }

    pub fn end_lease(&mut self) {
        (self.lease, self.saw_lease) = (Timer::default(), false);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Proposal {
    /// `None`: not sent yet.
    pub sender: Option<u8>,
    /// A bit for each vote that its sender may count. `None`: it counts no more.
    pub votes: Option<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    pub owners: [Owner; 3],
    /// For each batch: its first proposal, and one that settles it.
    pub proposals: [[Proposal; 2]; 2],
    /// The writes that a client may have seen.
    pub decided: Writes,
    /// The present process of X's proposer has decided X in its first round, so Y may follow in a chain.
    pub has_tail: bool,
    /// New owners have caught up, and wait so many ticks. Then they may write.
    pub new_owners_wait: Option<u8>,
    pub restarts: u8,
    pub losses: u8,
    pub answered_wrongly: bool,
}

impl State {
    /// Whether an owner lacks something that a client may have seen, apart from these writes. Records hold only decided writes,
    /// so a read that lacks nothing returns the present state of the slot, with whole batches.
    pub fn lacks(&self, at: usize, except: Writes) -> bool {
        self.decided & !self.owners[at].records & !except != 0 || self.new_owners_wait == Some(0)
    }

    /// Rule 8: whether the holder of a lease would answer some read wrongly.
    fn reads_stale(&self, at: usize, scope: &Scope) -> bool {
        let entering = if scope.breaks(Bug::ReadBeforeEntered) { 0 } else { self.owners[at].entering };
        // Each read depends on the marker.
        let markers = if scope.flushes { MARKER | SECOND_CUTOFF } else { 0 };
        (entering & markers == 0 || scope.breaks(Bug::MarkerIsNoKeyOfReads))
            && self.lacks(at, entering & !markers)
    }

    pub fn violation(&self, scope: &Scope) -> Option<Violation> {
        let is_collected = self.owners.iter().all(|it| it.is_fenced);
        for (at, owner) in self.owners.iter().enumerate() {
            if owner.has_lease() && self.reads_stale(at, scope) {
                return Some(Violation::StaleLocalRead);
            }
            if owner.has_lease() && is_collected && (!owner.is_fenced || scope.breaks(Bug::FenceIgnored)) {
                return Some(Violation::CollectedValueRead);
            }
            if owner.refusing.is_some_and(|ticks| ticks >= GRANT) {
                return Some(Violation::RivalStarves);
            }
        }
        self.answered_wrongly.then_some(Violation::StaleConfirmedRead)
    }

    /// Rule 2: whether an owner holds a proposal that is in the way of a check.
    pub fn is_blocked(&self, at: usize, asker: u8, undecided: u8, scope: &Scope) -> bool {
        let owner = &self.owners[at];
        (0..scope.origins.len()).any(|batch| {
            let Some(round) = owner.held[batch].map(usize::from) else { return false };
            let is_named = undecided >> batch & 1 == 1;
            let is_exempt = match round {
                0 => is_named || scope.breaks(Bug::AllOwnBatchesExempt) && scope.origins[batch] == asker,
                _ => is_named && scope.breaks(Bug::SettledBatchExempt),
            };
            // As after a real restart, where the records are not looked up.
            let is_predecessor = scope.chains && batch == 0 && owner.held == [Some(0); 2];
            let round = if scope.breaks(Bug::SecondCutoffIgnored) { 0 } else { round };
            !(is_exempt || is_predecessor || owner.has(scope.writes(batch, round)))
        })
    }
}

/// Who acts, what happens, and to which batch.
pub type Step = (u8, &'static str, Option<usize>);

/// Collects the states that follow one state.
pub struct Successors<'a> {
    pub state: &'a State,
    pub scope: &'a Scope,
    pub found: &'a mut Vec<(Step, State)>,
}

impl Successors<'_> {
    pub fn add(&mut self, step: Step, change: impl FnOnce(&mut State)) {
        let mut state = *self.state;
        change(&mut state);
        if state != *self.state {
            self.found.push((step, state));
        }
    }
}
