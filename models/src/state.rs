//! The state of all owners, proposers and messages.

use std::hash::{Hash, Hasher};

use crate::hashing::hash;
use crate::operation::{KEYS, Values};
use crate::scope::{OPERATIONS_MAX, OWNERS_MAX, Scope};
use crate::set::Set;
use crate::step::Number;

/// No proposal. It names an empty one, and is below all others.
pub const NONE: Number = 0;

/// The ballot of a run, which is also the number of its attached proposal.
pub fn ballot(run: usize) -> Number {
    2 * run as Number + 1
}

pub fn run_of(number: Number) -> usize {
    usize::from(number - 1) / 2
}

pub fn is_attached(number: Number) -> bool {
    number % 2 == 1
}

/// What an owner has of a key.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Record {
    /// Whether the winning write is the plain one or was computed from it. That ranks first (R32).
    pub after_plain: bool,
    /// The proposal that made the winning write.
    pub writer: Number,
    /// The highest known decision.
    pub decided: Number,
    pub value: u32,
}

pub type Records = [Record; KEYS];

impl Record {
    pub fn join(self, other: Record) -> Record {
        let wins = (other.after_plain, other.writer) > (self.after_plain, self.writer);
        Record { decided: self.decided.max(other.decided), ..if wins { other } else { self } }
    }

    pub fn covers(self, other: Record) -> bool {
        self.join(other) == self
    }

    /// A decided write that is computed from this record.
    pub fn followed_by(self, number: Number, value: u32) -> Record {
        Record { writer: number, decided: number, value, ..self }
    }
}

impl Hash for Record {
    /// One word, because a search spends much of its time here.
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let version = u32::from_le_bytes([self.after_plain.into(), self.writer, self.decided, 0]);
        hasher.write_u64(u64::from(version) << 32 | u64::from(self.value));
    }
}

/// A proposal that was sent. It stands for all messages about it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Proposal {
    pub number: Number,
    /// The first number of the batch.
    pub origin: Number,
    pub predecessor: Number,
    pub keys: Set,
    pub written: Set,
    pub writes: Records,
    /// The records that an attached proposal was computed from.
    pub assumed: Records,
    /// Its proposer has declared it decided, so commits are under way.
    pub decided: bool,
    /// A majority has had its writes on disk, so releases are under way.
    pub released: bool,
    /// It is from an earlier epoch, and gets no more votes.
    pub expired: bool,
}

impl Proposal {
    pub fn has_one_key(&self) -> bool {
        self.keys.len() == 1
    }
}

/// What an owner writes to its log.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Store {
    pub records: Records,
    /// The accepted proposal of each key.
    pub held: [Number; KEYS],
    /// An entered batch that is kept beside its successor (R73).
    pub predecessor: Number,
}

impl Store {
    /// Whether a proposal is held, other than as predecessor.
    pub fn holds(&self, number: Number) -> bool {
        number != NONE && self.held.contains(&number)
    }

    /// The predecessor and all held proposals, with repeats.
    pub fn kept(self) -> impl Iterator<Item = Number> {
        let [x, y, z, w] = self.held;
        [self.predecessor, x, y, z, w].into_iter().filter(|&number| number != NONE)
    }

    pub fn has_entered(&self, proposal: &Proposal) -> bool {
        proposal.written.iter().all(|key| self.records[key].decided >= proposal.number)
    }

    pub fn forget(&mut self, number: Number) {
        for kept in self.held.iter_mut().chain([&mut self.predecessor]) {
            if *kept == number {
                *kept = NONE;
            }
        }
    }
}

/// An owner. What others know of it is here too, so that states can be compared without the owners' names.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Owner {
    pub memory: Store,
    pub disk: Store,
    pub promised: [Number; KEYS],
    pub fence: Number,
    /// The decided batch that this owner's next one may name as predecessor.
    pub chain_end: Number,
    pub rebuilds: bool,
    pub sent_copy: bool,
    /// The runs that have its answer.
    pub answered: Set,
    /// The runs that have its durable vote.
    pub voted: Set,
    /// The runs that it has begun.
    pub proposes: Set,
}

impl Owner {
    pub fn sync(&mut self) {
        self.disk = self.memory;
    }
}

/// How far an operation has got.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub enum Stage {
    #[default]
    New,
    Asks,
    /// A read beside batches waits for another owner.
    Confirms,
    Attached,
    Proposes,
    Fetches,
    /// A plain write or the result of a `GET` has yet to reach a majority.
    Writes,
    Answered,
    /// It has ended without an answer, and may still take effect.
    Stopped,
}

/// The sum of the owners' answers in one round.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Reports {
    pub count: u8,
    pub joined: Records,
    pub differ: bool,
    /// For one key: the lowest of the owners' last decisions.
    pub lowest_decided: Number,
    /// For one key: the join of the records of the owners that hold a proposal.
    pub of_holders: Record,
    pub highest: Number,
}

/// An operation at its proposer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Run {
    pub stage: Stage,
    /// The runs that were answered before this one began.
    pub after: Set,
    pub answer: Values,
    pub keys: Set,
    pub reports: Reports,
    /// The proposal that it settles, or the undecided batch that a read ignores.
    pub subject: Number,
    /// Some owner is known to have accepted its attached batch.
    pub checked: bool,
}

/// One slot of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct State {
    pub owners: [Owner; OWNERS_MAX],
    pub runs: [Run; OPERATIONS_MAX],
    pub proposals: [Proposal; 2 * OPERATIONS_MAX + 1],
    pub watermark: Number,
    pub layout_changed: bool,
    pub disk_lost: bool,
}

impl State {
    pub fn proposal(&self, number: Number) -> &Proposal {
        &self.proposals[usize::from(number)]
    }

    pub fn sent(&self) -> impl Iterator<Item = &Proposal> {
        self.proposals.iter().filter(|proposal| proposal.number != NONE)
    }

    pub fn majority(&self, scope: &Scope, test: impl Fn(&Owner) -> bool) -> bool {
        2 * self.owners[..scope.owners].iter().filter(|owner| test(owner)).count() > scope.owners
    }

    /// The join of these owners' records.
    pub fn joined(&self, owners: Set) -> Records {
        std::array::from_fn(|key| {
            owners.iter().map(|at| self.owners[at].memory.records[key]).fold(Record::default(), Record::join)
        })
    }

    /// Equal for states that differ only in the names of owners at which no operation has yet to begin.
    pub fn fingerprint(&self, scope: &Scope) -> u64 {
        let runs = &self.runs[..scope.operations.len()];
        let waiting_at = |at| -> Set {
            let waits =
                |&run: &usize| runs[run].stage == Stage::New && scope.operations[run].1.owner() == Some(at);
            (0..runs.len()).filter(waits).collect()
        };
        let owners = (0..scope.owners).map(|at| hash((&self.owners[at], waiting_at(at))));
        let unordered = owners.chain(self.sent().map(hash)).fold(0, u64::wrapping_add);
        hash((runs, unordered, self.watermark, self.layout_changed, self.disk_lost))
    }
}
