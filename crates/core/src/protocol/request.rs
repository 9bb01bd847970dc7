//! Requests of clients to a shard, and the replies.

use crate::{
    base::copies::narrow,
    base::ids::{Epoch, MemberNumber},
    records::counts::{DatabaseCounts, KeyTally},
    records::key::{Database, Databases},
    records::version::{Entry, Record, RetryToken, Token, ValueView, Write},
    records::{point::Point, slot::Slot, storage::Probe},
    time::hlc::Hlc,
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use bytes::Bytes;
use core::ops::Range;
use smallvec::SmallVec;

/// Identifies an open request. The caller chooses it and gets it back with the outcome.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Ticket(pub u64);

impl Ticket {
    /// The caller sets this bit if the client has chosen the deadline, which no large change may then extend (rule R58). The ticket
    /// stays with a request when it is deferred or forwarded, whereas its timeout changes.
    pub const FIXED_DEADLINE: u64 = 1 << 31;

    pub(crate) fn has_fixed_deadline(self) -> bool {
        self.0 & Ticket::FIXED_DEADLINE != 0
    }

    /// All bits that say something about the request. The others are the caller's.
    pub const FLAGS: u64 = 0b111 << Ticket::ATTEMPT_SHIFT;
    const ATTEMPT_SHIFT: u32 = 29;

    /// Marks a ticket that has no kind of attempt yet.
    #[must_use]
    #[inline]
    pub fn with_attempt(self, kind: AttemptKind) -> Ticket {
        Ticket(self.0 | (kind as u64) << Ticket::ATTEMPT_SHIFT)
    }

    /// The kind of attempt.
    #[inline]
    pub fn attempt(self) -> AttemptKind {
        match self.0 >> Ticket::ATTEMPT_SHIFT & 0b11 {
            0 => AttemptKind::Only,
            1 => AttemptKind::First,
            2 => AttemptKind::Repeat,
            _ => AttemptKind::LateAnswer,
        }
    }
}

/// Whether the caller repeats a change of a namespace whose outcome is unknown (rule R70).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptKind {
    /// The caller cannot, so the request gets all its time.
    Only,
    /// The caller can, so the request ends when its proposer falls silent.
    First,
    /// An earlier attempt has an unknown outcome.
    Repeat,
    /// Applies nothing, but asks what the proposer has answered to the equal first attempt after its end. It is rejected as
    /// [overloaded](Rejected::Overloaded) while that answer may still come.
    LateAnswer,
}

/// How many answers a request needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// This many, at least 1.
    Count(u8),
    /// One.
    One,
    /// More than half of the owners in the layout.
    Quorum,
    /// Every owner.
    All,
    /// More than half of the owners in the data centre of the server that the client talks to. If there are none, of those
    /// in the data centre of the slot's first owner.
    LocalQuorum,
    /// In each data centre more than half of the owners there.
    EachQuorum,
}

impl Need {
    /// The number for a slot with `owners` owners in one data centre. It may exceed `owners`; then it can never be met.
    pub fn of(self, owners: usize) -> usize {
        match self {
            Need::Count(count) => usize::from(count.max(1)),
            Need::One => 1,
            Need::Quorum | Need::LocalQuorum | Need::EachQuorum => owners / 2 + 1,
            Need::All => owners,
        }
    }

    /// Whether the level may be met without a majority of so many owners.
    pub fn is_below_majority(self, owners: usize) -> bool {
        self == Need::LocalQuorum || 2 * self.of(owners) <= owners
    }

    /// Whether it matters in which data centres the owners are.
    pub fn is_by_dc(self) -> bool {
        matches!(self, Need::LocalQuorum | Need::EachQuorum)
    }
}

/// The level of a request: how many answers it needs, and whose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Level {
    /// How many.
    pub need: Need,
    /// True for strict levels: only owners count, and a read waits for its read repair. False for sloppy levels, where
    /// stand-ins may count.
    pub strict: bool,
}

impl Level {
    /// Whether stand-ins never count: at strict levels, and at those by data centre.
    pub fn is_owners_only(self) -> bool {
        self.strict || self.need.is_by_dc()
    }

    /// The weakest strict level that includes this one and a majority of so many owners.
    #[must_use]
    pub fn at_least_majority(self, owners: usize) -> Level {
        let need = match self.need {
            Need::All | Need::EachQuorum => self.need,
            Need::Count(count) if 2 * usize::from(count) > owners => self.need,
            Need::One | Need::Quorum | Need::LocalQuorum | Need::Count(_) => Need::Quorum,
        };
        Level { need, strict: true }
    }

    /// A majority of the owners.
    pub const MAJORITY: Level = Level { need: Need::Quorum, strict: true };

    /// As many answers as a majority of the owners, for which stand-ins count too. The default of causal reads and writes.
    pub const SLOPPY: Level = Level { need: Need::Quorum, strict: false };

    /// The default of all other reads and writes, which makes them linearizable.
    pub const DEFAULT: Level = Level::MAJORITY;
}

/// The levels that a user or the settings have chosen. `None` leaves the choice to others.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ChosenLevels {
    /// The level of reads.
    pub read: Option<Level>,
    /// The level of writes.
    pub write: Option<Level>,
}

/// Which existing versions a write replaces.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Basis {
    /// A plain write (`SET`, `DEL`) replaces all that the coordinator has seen of the key.
    Plain,
    /// A causal write (`CW.SET`) replaces exactly what the token covers. [`Token::EMPTY`] replaces nothing.
    Causal(Token),
    /// A checked write (`CW.SET … IF`) takes effect only if the token covers every existing value. The owners decide it like a
    /// read-modify-write. If it does not take effect, its outcome is [`Outcome::Read`], with the current values.
    Checked(Token),
}

/// What a request asks for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Op {
    /// The join of the records of as many replicas as the level requires.
    Get,
    /// Writes a value.
    Set {
        /// What it replaces.
        basis: Basis,
        /// The value.
        value: Bytes,
        /// When the value expires, in wall-clock milliseconds; `None`: never.
        expires_ms: Option<u64>,
    },
    /// Deletes versions.
    Delete {
        /// What it deletes.
        basis: Basis,
    },
    /// A read-modify-write: computes the new value from the old one.
    Rmw {
        /// What [`Apply`](crate::changes::change::Apply) gets.
        change: Bytes,
    },
    /// A read-modify-write that takes effect only once, however often the client sends it with this token. If it has
    /// taken effect before and its answer is not known any more, its outcome is [`Outcome::Written`].
    Once {
        /// The retry token.
        token: RetryToken,
        /// What [`Apply`](crate::changes::change::Apply) gets.
        change: Bytes,
    },
    /// A read-modify-write whose client may go on to wait for a value. The proposer answers the next value of the key with
    /// [`Action::Wake`](crate::protocol::outbox::Action::Wake) at the client's server (rule R46).
    Await {
        /// What [`Apply`](crate::changes::change::Apply) gets.
        change: Bytes,
    },
    /// Deletes pages of the generation whose header is the key, unless it has a root (rule R55).
    Sweep {
        /// Their numbers, as varints.
        pages: Bytes,
    },
    /// What each owner holds of the key.
    Explain,
    /// Plain deletes of keys of one cell, each of which takes effect only if the coordinator has the listed record. The outcome is
    /// [`Outcome::Changed`], with a byte for each key: 1 if it is deleted, 0 if it is untouched.
    DeleteListed {
        /// Keys of the sharded keyspace with their [digests](KeyPage::digests). The first is the key of the request.
        keys: Vec<(Bytes, u64)>,
    },
}

impl Op {
    /// Whether it changes anything.
    pub fn is_write(&self) -> bool {
        !matches!(self, Op::Get | Op::Explain)
    }

    /// Whether several writes like this one may be in flight for one key and one connection, at one level. The shard keeps their order. Any
    /// other write must wait for the connection's earlier writes of its key, and later writes must wait for it.
    pub fn may_overlap(&self) -> bool {
        matches!(self, Op::Set { basis: Basis::Plain, .. })
    }

    /// Whether it depends on the old value, so that a majority of the owners decides on it.
    pub fn is_decided(&self) -> bool {
        match self {
            Op::Rmw { .. } | Op::Once { .. } | Op::Await { .. } | Op::Sweep { .. } => true,
            Op::Set { basis, .. } | Op::Delete { basis } => matches!(basis, Basis::Checked(_)),
            Op::Get | Op::Explain | Op::DeleteListed { .. } => false,
        }
    }
}

/// One request for one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The key, at most [`crate::limits::STORED_KEY_BYTES`].
    pub key: Bytes,
    /// What is asked.
    pub op: Op,
    /// How many replicas must answer.
    pub level: Level,
    /// How long the client waits, in milliseconds from now.
    pub timeout_ms: u64,
}

/// A timeout with the time for a large change (rule R58).
#[cold]
pub(crate) fn extended_timeout_ms(timeout_ms: u64, ticket: Ticket) -> u64 {
    let is_fixed = ticket.has_fixed_deadline() || timeout_ms < crate::limits::EXTENDED_TIMEOUT_MS;
    if is_fixed { timeout_ms } else { timeout_ms.max(crate::limits::LARGE_EXTENSION_MS) }
}

impl Request {
    /// Adds the time for a large change (rule R58).
    #[cold]
    pub(crate) fn extend_timeout(&mut self, ticket: Ticket) {
        self.timeout_ms = extended_timeout_ms(self.timeout_ms, ticket);
    }

    /// The slot of its key.
    pub fn slot(&self) -> Slot {
        Slot::of(&self.key)
    }
}

/// What a list has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListKind {
    /// The keys that exist.
    Live,
    /// The keys that a flush must delete: also those that have expired, or that only some owners have.
    Stored,
    /// No keys, but what each owner has counted of a namespace.
    Tally,
}

/// The keys that a list is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListScope {
    /// Their databases.
    pub databases: Databases,
    /// What is wanted of them.
    pub kind: ListKind,
}

/// The live keys of a database, or with `None` of the sharded keyspace.
impl From<Option<Database>> for ListScope {
    fn from(database: Option<Database>) -> ListScope {
        ListScope { databases: database.into(), kind: ListKind::Live }
    }
}

/// Names that may match a pattern. They are listed in their own order, which is that of the storage.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NameFilter {
    /// Each name begins with these bytes, ...
    pub prefix: Bytes,
    /// ... and contains these.
    pub infix: Bytes,
    /// Only stored keys above this one.
    pub after: Bytes,
}

/// A request for the next keys in the order of their [`Point`]s. Each request stays within one cell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListRequest {
    /// Only keys from here on.
    pub from: Point,
    /// First and last slot of each range, ascending. Other slots are left out.
    pub ranges: Vec<(Slot, Slot)>,
    /// Only these keys.
    pub scope: ListScope,
    /// Replaces `from` and `wanted`. Only for one database of a namespace.
    pub names: Option<Box<NameFilter>>,
    /// About how many keys the page should have. The answer has more if a slot has more, and fewer at the end of the cell.
    pub wanted: usize,
    /// How many owners of each slot must answer, as for a read.
    pub level: Level,
    /// How long the client waits, in milliseconds from now.
    pub timeout_ms: u64,
}

/// The answer to a [`ListRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct KeyPage {
    /// Stored keys that exist, in no particular order.
    pub keys: Vec<Bytes>,
    /// The listed digest of the key at the same index. 0 or missing: too few owners have listed the same one.
    pub digests: Vec<u64>,
    /// For [`ListKind::Stored`]: a number for each key. Keys with equal numbers have one cell, and can have one coordinator.
    pub groups: Vec<u64>,
    /// So many keys at the front are known to be strings. The others may have any type.
    pub strings: usize,
    /// Keys of a namespace that some clock takes for expired. The shard has them decided before it answers, so callers find none (rule R76).
    pub overdue: Vec<Bytes>,
    /// Where the next page begins; `None` at the end of the cell.
    pub next: Option<Point>,
    /// With a [`NameFilter`]: the next page begins after this stored key.
    pub last: Option<Bytes>,
    /// For [`ListKind::Tally`]: the answers of as many owners as the level needs.
    pub tallies: Vec<(MemberNumber, KeyTally)>,
}

/// A replica's acknowledgement, and how it counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ack {
    /// The replica or stand-in.
    pub member: MemberNumber,
    /// Whether it counts as an owner of the slot; if not, it is a stand-in.
    pub owner: bool,
    /// Whether the data was on its disk when it answered.
    pub durable: bool,
}

/// Acknowledgements. Those of a quorum of three owners need no memory on the heap.
pub type Acks = SmallVec<Ack, 3>;

/// Which servers acknowledged a request.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Receipt {
    /// The layout under which the answers count.
    pub epoch: Epoch,
    /// How many were needed.
    pub required: u8,
    /// The acknowledgements, in the order of arrival.
    pub acks: Acks,
}

/// Why a request was rejected. Nothing was applied, so it is safe to retry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Rejected {
    /// Fewer owners answer than are needed.
    NoQuorum {
        /// How many are needed.
        required: u8,
        /// How many answer.
        alive: u8,
    },
    /// The level needs more answers than a key has replicas, so a retry cannot succeed either.
    AboveReplicas {
        /// How many are needed.
        required: u8,
        /// How many replicas there are.
        replicas: u8,
    },
    /// Too many requests are in flight.
    Overloaded,
    /// The disk is nearly full.
    DiskFull,
    /// The key has as many concurrent versions as are kept. The client must read them and write with their context.
    TooManySiblings,
    /// For a write: the record with this version would be too large. For a strict read: the joined record is too large
    /// to repair.
    RecordTooLarge,
    /// The context token is forged, damaged, or belongs to another key.
    BadContext,
    /// This server is taking a new incarnation, is not confirmed by the others yet, or has no layout yet.
    NotReady,
    /// This server's copy of the key is damaged and no other owner has answered.
    Damaged,
    /// Key, value or level out of bounds.
    BadRequest,
    /// A transaction across slots has held the key until the deadline.
    Locked,
    /// A read did not get enough answers before its deadline.
    ReadTimeout {
        /// How many are needed.
        required: u8,
        /// How many came.
        acked: u8,
    },
}

/// The answer to a read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadAnswer {
    /// The joined record with all concurrent versions, including expired ones.
    pub record: Record,
    /// The servers that answered.
    pub receipt: Receipt,
    /// A flush may have deleted the value. The shard asks the proposer before it answers, so callers can ignore this (rule R88).
    pub may_be_flushed: bool,
}

impl ReadAnswer {
    /// An answer that no flush puts in doubt.
    #[inline]
    pub fn new(record: Record, receipt: Receipt) -> ReadAnswer {
        ReadAnswer { record, receipt, may_be_flushed: false }
    }
}

/// The context in the answer to a write: it covers the writer's context and the write. Few clients need the context, so it is built on
/// demand.
#[derive(Clone, Debug)]
pub enum Reply {
    /// The context is computed from this write.
    To(Arc<Write>),
    /// The context as another server has sent it.
    Token(Box<Token>),
}

impl Reply {
    /// The context.
    pub fn token(&self) -> Token {
        match self {
            Reply::To(write) => write.reply(),
            Reply::Token(token) => (**token).clone(),
        }
    }
}

impl From<Token> for Reply {
    fn from(token: Token) -> Reply {
        Reply::Token(Box::new(token))
    }
}

impl PartialEq for Reply {
    fn eq(&self, other: &Reply) -> bool {
        self.token() == other.token()
    }
}

impl Eq for Reply {}

/// The answer to a write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteAnswer {
    /// The context for the client.
    pub reply: Reply,
    /// The write's timestamp.
    pub time: Hlc,
    /// Whether the coordinator knew a live value before this write.
    pub existed: bool,
    /// The servers that acknowledged.
    pub receipt: Receipt,
}

/// The answer to a read-modify-write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RmwAnswer {
    /// What [`Apply`](crate::changes::change::Apply) has returned for the client.
    pub reply: Bytes,
    /// The servers that acknowledged the write; none if the value has not changed.
    pub receipt: Receipt,
}

/// What one owner holds of a key, for `explain`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Holding {
    /// The owner.
    pub member: MemberNumber,
    /// Its record; `None` if it did not answer or its copy is damaged.
    pub record: Option<Record>,
    /// How its storage engine found the record.
    pub probe: Probe,
}

/// The answer to `explain`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Explanation {
    /// The layout.
    pub epoch: Epoch,
    /// The slot.
    pub slot: Slot,
    /// Its owners clockwise, with what each holds.
    pub holdings: Vec<Holding>,
}

/// How a request ends: done, rejected (certainly not applied) or unknown (possibly applied).
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// A read.
    Read(ReadAnswer),
    /// A write.
    Written(WriteAnswer),
    /// A read-modify-write.
    Changed(RmwAnswer),
    /// Numbers of live keys.
    Counted(DatabaseCounts),
    /// Keys that exist.
    Listed(KeyPage),
    /// An explanation.
    Explained(Explanation),
    /// Certainly not applied.
    Rejected(Rejected),
    /// Possibly applied.
    Unknown {
        /// How many acknowledgements were needed.
        required: u8,
        /// How many came.
        acked: u8,
    },
}

/// How much of its outcome a request needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Detail {
    /// The full [`Outcome`].
    Full,
    /// A [`FastOutcome`] is enough. The request may still end with a full one.
    ValueOnly,
}

/// The outcome of a read or plain write on the fast path, with its record not decoded. That is enough to answer `GET` and `SET`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FastOutcome {
    /// The record that was read or written, in its stored form.
    pub record: Bytes,
    /// The owners that have it.
    pub acks: [Ack; 2],
    /// Whether it was read or written.
    pub kind: FastKind,
}

/// What a request with a [`FastOutcome`] has done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FastKind {
    /// A read, with the position of the string in the record if there is one.
    Read(Option<Range<usize>>),
    /// A read that has found a typed value.
    Typed,
    /// A write.
    Written,
}

impl FastKind {
    #[inline]
    pub(crate) fn of_read(view: ValueView) -> FastKind {
        if view.typed { FastKind::Typed } else { FastKind::Read(view.value) }
    }
}

impl FastOutcome {
    /// The string that a read has found.
    #[inline]
    pub fn into_value(self) -> Option<Bytes> {
        let FastKind::Read(value) = self.kind else { return None };
        Some(narrow(self.record, value?))
    }

    /// The value of any type that a read has found, with its expiry.
    pub fn into_entry(self) -> Option<Entry> {
        let (FastKind::Read(Some(_)) | FastKind::Typed) = self.kind else { return None };
        let ValueView { value, expires_ms, typed, .. } = Record::glance(&self.record)?;
        Some(Entry::new(narrow(self.record, value?), expires_ms, typed))
    }
}
