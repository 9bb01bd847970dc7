//! What the runner knows of its connection and its cluster, and the levels that follow from that.

use crate::{
    WriteNumber,
    limits::{ChangeLimits, SLOWED_MS},
};
use clockwise_core::{
    base::ids::MemberNumber,
    bug::Bug,
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Level, Need},
    records::key::Database,
};

/// The settings under which a command runs, from its start to its end.
#[derive(Clone, Copy, Debug)]
pub struct Environment {
    /// The level of the connection's reads.
    pub read: Level,
    /// The level of the connection's writes.
    pub write: Level,
    /// The timeout of each request.
    pub timeout_ms: u64,
    /// The deadline that the client has set, if any. It limits retries too.
    pub deadline_ms: Option<u64>,
    /// The server closes the connection if it stays without a majority, so a command of a namespace may keep waiting for one.
    pub closes_when_cut_off: bool,
    /// How many owners a slot has.
    pub replicas: usize,
    /// This server, which coordinates the transactions across slots.
    pub server: MemberNumber,
    /// The database of the connection. See [`Environment::within`].
    pub database: Database,
    /// Whether the user may list and delete all keys of its namespace.
    pub has_all_keys: bool,
    /// In a namespace: the connection's read level is not strict, so a lease may answer commands that only read (rule R115).
    pub accepts_lease: bool,
    /// In a namespace: the number of the command's first write. Without one, no write with an unknown outcome is repeated.
    pub number: Option<WriteNumber>,
    /// Random, and different for each command.
    pub seed: u64,
    /// The injected bug.
    pub bug: Bug,
}

/// What a read is for, which determines its level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReadFor {
    /// The client gets the value.
    Client,
    /// The same, and an [`Arrival::Value`](super::Arrival) is enough.
    ClientValue,
    /// The client gets a result that is computed from several values.
    Derivation,
    /// A write depends on the value.
    Write,
    /// `WAIT` asks whether so many owners have the value.
    Copies(u8),
    /// A backup, an export, or a listing of a namespace.
    Transfer,
}

impl Environment {
    /// The default settings.
    pub fn with_defaults(seed: u64) -> Environment {
        Environment {
            read: Level::DEFAULT,
            write: Level::DEFAULT,
            timeout_ms: DEFAULT_TIMEOUT_MS,
            deadline_ms: None,
            closes_when_cut_off: false,
            replicas: 3,
            server: MemberNumber(0),
            database: Database::ZERO,
            has_all_keys: true,
            accepts_lease: false,
            number: None,
            seed,
            bug: Bug::None,
        }
    }

    /// The same settings for a connection in this database. A namespace has no level below a strict majority.
    #[must_use]
    pub fn within(mut self, database: Database) -> Environment {
        self.database = database;
        if self.is_namespaced() {
            self.accepts_lease = !self.read.strict;
            self.read = self.read.at_least_majority(self.replicas);
            self.write = self.write.at_least_majority(self.replicas);
        }
        self
    }

    /// Whether the connection is in a namespace.
    pub fn is_namespaced(&self) -> bool {
        self.database.namespace().is_some()
    }

    /// The limits of one change.
    pub(crate) fn limits(&self) -> &'static ChangeLimits {
        ChangeLimits::get()
    }

    /// The level of a read on which a write depends, such as every read of a watched key: a majority of the owners, or more.
    pub fn guard_level(&self) -> Level {
        match self.majority_level() {
            Level { need: Need::LocalQuorum, .. } => Level::MAJORITY,
            level => Level { strict: true, ..level },
        }
    }

    fn majority_level(&self) -> Level {
        let need = match self.read.need {
            Need::Count(count) if 2 * usize::from(count) > self.replicas => self.read.need,
            Need::One | Need::Count(_) => Need::Quorum,
            need => need,
        };
        Level { need, ..self.read }
    }

    pub(crate) fn level_of(&self, purpose: ReadFor, is_watched: bool) -> Level {
        match purpose {
            ReadFor::Copies(copies) => Level { need: Need::Count(copies), strict: true },
            ReadFor::Transfer => Level::MAJORITY,
            _ if is_watched => self.guard_level(),
            ReadFor::Write => self.guard_level(),
            ReadFor::Derivation => self.majority_level(),
            ReadFor::Client | ReadFor::ClientValue => self.read,
        }
    }

    /// Whether reads for this purpose may do without a majority of the owners, and so without the proposer.
    pub(crate) fn is_below_majority(&self, purpose: ReadFor) -> bool {
        self.level_of(purpose, false).need.is_below_majority(self.replicas)
    }

    /// Whether a change, which a majority confirms, may stand for a read of the connection.
    pub(crate) fn reads_in_changes(&self) -> bool {
        self.is_within_majority(self.read)
    }

    /// Whether a command without progress since `since_ms` should keep waiting. Times are wall-clock milliseconds.
    pub fn may_keep_waiting(&self, since_ms: u64, wall_ms: u64) -> bool {
        wall_ms.abs_diff(since_ms) < self.deadline_ms.unwrap_or(SLOWED_MS)
    }

    /// Whether a majority of the owners is enough for the connection's writes.
    pub(crate) fn writes_at_majority(&self) -> bool {
        self.is_within_majority(self.write)
    }

    fn is_within_majority(&self, level: Level) -> bool {
        level.need != Need::EachQuorum && level.need.of(self.replicas) <= self.replicas / 2 + 1
    }
}
