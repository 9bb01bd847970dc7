//! The owners, the requests under way, and what clients have seen.

use super::history::History;
use super::record::{Record, Time, Value, Write};
use super::scope::{OWNERS, READERS, SWAPS, Scope, WRITERS};
use super::step::Step;
use crate::set::Set;

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Owner {
    pub memory: Record,
    pub disk: Record,
    /// It survives a restart, because a new process accepts nothing below the ballots of the last one (R30).
    pub promised: u8,
    /// The last one that it has voted for. A vote is on disk.
    pub proposal: Write,
    /// The last time that this process has minted.
    pub clock: Time,
    /// The `SET`s that this process has begun.
    pub pipeline: Set,
    /// Only a bug sets it: a dot of the last process that this one takes for unused.
    pub forgotten_dot: Set,
    pub restarts_left: u8,
}

impl Owner {
    /// The time that a new write must be above. A swap that was answered early is only in proposals (R36).
    pub fn mark(&self, ignores_proposal: bool) -> Time {
        self.memory.latest.time.max(if ignores_proposal { 0 } else { self.proposal.time })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum OfferStage {
    /// The `SET` has not arrived, or waits for the offer before it.
    #[default]
    Waiting,
    /// The coordinator has stored nothing yet.
    InFlight,
    /// The coordinator has stored the write, and waits for two disks.
    Stored,
    /// The coordinator keeps nothing of it. Copies may still be on their way.
    Over,
}

/// It has the number of the last `SET` that shares it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Offer {
    pub stage: OfferStage,
    pub write: Write,
    /// The `SET`s that get its outcome.
    pub sets: Set,
    /// The recipients that it may still reach.
    pub on_the_way: Set,
    /// The recipients that have neither refused nor declined.
    pub undecided: Set,
    /// An acceptance is on its way to the coordinator.
    pub is_accepted: bool,
    /// The highest mark in a refusal. 0: there was none.
    pub mark: Time,
}

impl Offer {
    /// The coordinator forgets it, with or without an answer to the clients.
    pub fn end(&mut self) {
        let Offer { write, on_the_way, .. } = *self;
        *self = Offer { stage: OfferStage::Over, write, on_the_way, ..Offer::default() };
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Swap {
    #[default]
    New,
    /// One owner has promised, and has sent its record and its proposal.
    Preparing { first: u8, record: Write, proposal: Write },
    /// Two votes decide it.
    Proposed { write: Write, old: Value, voters: Set, is_answered: bool },
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Read {
    #[default]
    Idle,
    /// One owner has sent its record. `known` is for [`History::read`].
    Asking { first: u8, found: Write, known: Set },
    /// Two have. The later record must be on two disks.
    Securing { found: Write, known: Set },
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct State {
    pub owners: [Owner; OWNERS],
    pub offers: [Offer; WRITERS],
    pub swaps: [Swap; SWAPS],
    pub reads: [Read; READERS],
    /// The writes that were ever in a record or decided, and so may reach any owner unconditionally.
    /// For each writer: one without a dot, and its offer.
    pub spreading: [[Write; 2]; WRITERS],
    pub history: History,
}

impl State {
    pub fn start(scope: &Scope) -> State {
        let owners = scope.restarts.map(|restarts_left| Owner { restarts_left, ..Owner::default() });
        State { owners, ..State::default() }
    }

    pub fn spread(&mut self, write: Write) {
        let writer = write.value.writer().expect("a write has a writer");
        self.spreading[writer][write.dot.len()] = write;
    }

    /// From now on the write can spread, even if this owner loses it before its sync.
    pub fn store(&mut self, at: usize, write: Write) {
        self.owners[at].memory.join(write);
        self.spread(write);
    }

    /// Whether two owners can acknowledge a write. Their messages are no steps, because a late one only delays an answer.
    pub fn is_at_majority(&self, write: Write, counts_memory: bool) -> bool {
        let covers = |it: &&Owner| if counts_memory { it.memory } else { it.disk }.covers(write);
        self.owners.iter().filter(covers).count() >= 2
    }
}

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
        state.make_canonical(self.scope);
        self.found.push((step, state));
    }
}
