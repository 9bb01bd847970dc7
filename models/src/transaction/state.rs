//! What the slots store, what coordinators remember, and what is under way.

use super::bug::Bug;
use super::history::{Event, Histories, History};
use super::job::{Attempts, Replies, Value};
use super::scope::{JOBS, KEYS, Scope};
use super::step::Step;
use crate::set::Set;

/// Names the last writer of a key. An absent key has 0.
pub type Revision = u8;

/// The id of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Id {
    /// It is also the age: the lower number is the older one.
    job: u8,
    pub is_retry: bool,
}

impl Id {
    pub fn new(job: usize, is_retry: bool) -> Id {
        Id { job: job as u8, is_retry }
    }

    pub fn all(scope: &Scope) -> impl Iterator<Item = Id> + use<> {
        (0..scope.jobs.len()).flat_map(|job| [false, true].map(|is_retry| Id::new(job, is_retry)))
    }

    pub fn job(self) -> usize {
        self.job.into()
    }

    /// It has no record, and takes no locks.
    pub fn is_read_only(self, scope: &Scope) -> bool {
        !self.is_retry && !scope.jobs[self.job()].entries.iter().any(|it| it.writes())
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Lock {
    pub owner: Id,
    /// Missing if the attempt only reads the key.
    pub new: Option<Value>,
}

/// Under a lock, the value and the revision are those that the lock has kept.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Key {
    pub value: Value,
    pub revision: Revision,
    pub lock: Option<Lock>,
}

impl Key {
    pub fn is_locked_by(self, id: Id) -> bool {
        self.lock.is_some_and(|it| it.owner == id)
    }

    /// The value that it has if its lock commits.
    pub fn newest(self) -> Value {
        self.lock.and_then(|it| it.new).unwrap_or(self.value)
    }
}

/// The transaction record in the primary slot.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash, Debug)]
pub enum Record {
    #[default]
    Missing,
    Pending,
    Committed,
    Aborted,
}

/// What prepares have reported, and validation must find again.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Claims {
    pub used: Set,
    pub locked: Set,
    /// The first revision of each used key.
    pub revisions: [Revision; KEYS],
}

/// What somebody may have seen of an attempt, and may act on at any later time.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Sightings {
    pub lock: bool,
    pub committed: bool,
    pub aborted: bool,
    /// First a lock, and then no record.
    pub orphan: bool,
}

/// The part of an attempt that outlasts its coordinator's interest.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Attempt {
    pub primary_slot: u8,
    pub round: u8,
    pub record: Record,
    pub seen: Sightings,
    /// The slots with a prepare of this round that nobody awaits, and that may still arrive.
    pub late_prepares: Set,
    /// A commit without an answer that may still arrive.
    pub late_commit: Option<Claims>,
}

impl Attempt {
    pub fn primary(&self) -> usize {
        self.primary_slot.into()
    }
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum Phase {
    #[default]
    Idle,
    /// The prepare that creates the record is under way.
    First,
    Prepare,
    Validate,
    Commit,
    /// The commit got no answer.
    InDoubt,
    /// The first attempt has failed, and the retry has not begun.
    Failed,
    Done,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Coordinator {
    pub phase: Phase,
    pub is_retrying: bool,
    /// The slots whose prepares it awaits, or the keys whose validation it awaits.
    pub awaited: Set,
    pub claims: Claims,
    pub replies: Replies,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub keys: [Key; KEYS],
    pub coordinators: [Coordinator; JOBS],
    attempts: [[Attempt; 2]; JOBS],
    pub plain_writes: u8,
    /// The key of the `GET` that has passed the proposer.
    pub passed_get: Option<u8>,
    pub history: History,
}

impl State {
    pub fn start(scope: &Scope) -> State {
        let mut state = State::default();
        for (coordinator, job) in state.coordinators.iter_mut().zip(&scope.jobs) {
            coordinator.is_retrying = job.attempts == Attempts::Retry;
        }
        state
    }

    pub fn attempt(&self, id: Id) -> &Attempt {
        &self.attempts[id.job()][usize::from(id.is_retry)]
    }

    pub fn attempt_mut(&mut self, id: Id) -> &mut Attempt {
        &mut self.attempts[id.job()][usize::from(id.is_retry)]
    }

    /// The latest attempt of a job.
    pub fn current(&self, job: usize) -> Id {
        Id::new(job, self.coordinators[job].is_retrying)
    }

    pub fn is_running(&self, id: Id) -> bool {
        let phase = self.coordinators[id.job()].phase;
        self.current(id.job()) == id && !matches!(phase, Phase::Idle | Phase::Failed | Phase::Done)
    }

    pub fn has_locks(&self, id: Id) -> bool {
        self.keys.iter().any(|it| it.is_locked_by(id))
    }

    /// Whatever can be seen is seen at once. That loses no behaviour, because nobody has to act on it.
    fn note_sightings(&mut self, scope: &Scope, id: Id) {
        let has_locks = self.has_locks(id);
        let Attempt { record, seen, .. } = self.attempt_mut(id);
        seen.lock |= has_locks;
        match record {
            Record::Missing => seen.orphan |= seen.lock || scope.breaks(Bug::RecordReadBeforeLock),
            Record::Pending => seen.orphan |= scope.breaks(Bug::PendingLockReleased),
            Record::Committed => seen.committed = true,
            Record::Aborted => seen.aborted = true,
        }
    }

    /// States that differ only in an attempt of which nothing is left have the same future, if resolves compare ids.
    fn forget_if_gone(&mut self, scope: &Scope, id: Id) {
        let attempt = self.attempt(id);
        let is_under_way = !attempt.late_prepares.is_empty() || attempt.late_commit.is_some();
        let is_stored = attempt.record != Record::Missing || self.has_locks(id);
        if !is_under_way && !is_stored && !self.is_running(id) && scope.bug.is_none() {
            *self.attempt_mut(id) = Attempt::default();
        }
    }
}

/// A state that a step is changing.
pub struct Draft<'a> {
    pub state: State,
    pub scope: &'a Scope,
    histories: &'a Histories<'a>,
}

impl Draft<'_> {
    pub fn observe(&mut self, event: Event) {
        self.state.history = self.histories.after(self.state.history, event);
    }
}

/// Collects the states that follow from one.
pub struct Successors<'a> {
    pub state: &'a State,
    pub scope: &'a Scope,
    pub histories: &'a Histories<'a>,
    pub found: &'a mut Vec<(Step, State)>,
}

impl Successors<'_> {
    /// Adds a step, unless it changes nothing.
    pub fn add(&mut self, take: impl FnOnce(&mut Draft<'_>) -> Step) {
        let mut draft = Draft { state: *self.state, scope: self.scope, histories: self.histories };
        let step = take(&mut draft);
        if draft.state == *self.state {
            return;
        }
        for id in Id::all(self.scope) {
            draft.state.note_sightings(self.scope, id);
            draft.state.forget_if_gone(self.scope, id);
        }
        self.found.push((step, draft.state));
    }
}
