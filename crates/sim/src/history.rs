//! The history of a run: what the clients did and which answers they got. The checkers look only at this history and at
//! the reads after healing.
//!
//! The simulated clients write a history, and so do the clients of real processes
//! (`crates/node/tests/processes/chaos`). The latter know less: they learn the time of a write only by reading it, and
//! get only a description of an owner's copy.

use bytes::Bytes;
use clockwise_core::{
    base::ids::Dot,
    changes::change::{Changed, Conditions, Effect, Entry, Target},
    protocol::request::Level,
    records::version::{DotSet, Kind, Record, Value},
    time::hlc::Hlc,
};

/// How a key is used. Each class has its own promises.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Class {
    /// Causal reads, writes and deletes at any level.
    Causal,
    /// Plain reads, writes and deletes at any level.
    Plain,
    /// Causal and plain operations, some with expiries.
    Mixed,
    /// Plain reads and writes at strict levels of at least a majority.
    Register,
    /// Causal reads and writes at strict levels of at least a majority.
    StrictCausal,
    /// Used by one client, which writes with the context of its last write, at any level.
    Chain,
    /// Lists of operations: read-modify-writes append to them, and plain writes at strict majorities begin new ones.
    Log,
    /// Checked writes, which take effect only if their context covers the value that is there.
    Checked,
    /// Used by one client, which reads the key and then writes with the context of that read, at levels that overlap.
    Loner,
}

/// A key of the run.
#[derive(Clone, Debug)]
pub struct Key {
    /// Its name.
    pub name: Bytes,
    /// How it is used.
    pub class: Class,
    /// In which phase of the run it is used. Each phase has new keys.
    pub phase: u32,
    /// Whether it is ever deleted.
    pub deletes: bool,
    /// Whether it is deleted often.
    pub deleted: bool,
    /// Whether it is always written at all owners, so that any level is enough to read it.
    pub all: bool,
    /// The data centre whose clients use it, at levels by data centre. `None`: all clients do.
    pub dc: Option<usize>,
}

/// What a client asked a server to do.
#[derive(Clone, Debug)]
pub enum What {
    /// A read of all versions, or of the plain value.
    Read,
    /// A write.
    Write(Writing),
    /// A read-modify-write that appends the number of the operation to the value.
    Append,
}

/// What a client wrote. The value contains the number of the operation, so that a reader knows which write it sees.
#[derive(Clone, Debug)]
pub struct Writing {
    /// Plain or causal.
    pub plain: bool,
    /// Whether it is a delete.
    pub delete: bool,
    /// Whether it has an expiry.
    pub expires: bool,
    /// Milliseconds until it expires. If that is known, the value may be missing only after this time.
    pub ttl_ms: Option<u64>,
    /// Causal: the operations whose values came with the token.
    pub direct: Vec<u64>,
    /// Plain: its place among plain writes, if the answer tells.
    pub rank: Option<Hlc>,
}

/// One version in an answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Seen {
    /// The operation that wrote it. `None` if no operation of this run wrote it, or if the bytes are freed.
    pub value: Option<u64>,
    /// For a key with lists: all operations whose values are in it.
    pub list: Vec<u64>,
    /// Whether the replica has freed the bytes of the value.
    pub freed: bool,
    /// Whether it had expired when the server answered, by that server's clock.
    pub expired: bool,
    /// The dot of the write.
    pub dot: Dot,
    /// The context of the write: the versions that it replaced.
    pub ctx: DotSet,
    /// Its time.
    pub time: Hlc,
    /// Whether it is a plain write.
    pub register: bool,
}

/// How an operation ended.
#[derive(Clone, Debug)]
pub enum End {
    /// Not yet.
    Open,
    /// The read returned these versions.
    Read(Vec<Seen>),
    /// The write was acknowledged. Contains its time, if the client learned it.
    Written(Option<Hlc>),
    /// The read-modify-write was done, and returned the new list.
    Changed(Vec<u64>),
    /// Certainly not applied.
    Rejected,
    /// No server listened, so the request was not sent.
    Refused,
    /// The read got no answer.
    Failed,
    /// The write may have been applied.
    Unknown,
}

/// One operation of one client.
#[derive(Clone, Debug)]
pub struct Operation {
    /// The client that asked.
    pub client: usize,
    /// Index into [`History::keys`].
    pub key: usize,
    /// What the client asked for.
    pub what: What,
    /// The level of the request.
    pub level: Level,
    /// The server that was asked.
    pub server: usize,
    /// Which process of that server took it, counted from 1; 0 if none did.
    pub process_number: u64,
    /// Whether that server was an owner of the key and coordinated the operation itself.
    pub owner: bool,
    /// When the operation began, in microseconds of the run.
    pub invoked_us: u64,
    /// When the operation ended; `u64::MAX` until then.
    pub ended_us: u64,
    /// How it ended.
    pub end: End,
}

impl Operation {
    /// What it wrote, if it is a write.
    pub fn writing(&self) -> Option<&Writing> {
        match &self.what {
            What::Write(writing) => Some(writing),
            What::Read | What::Append => None,
        }
    }

    /// Whether it is an acknowledged write.
    pub fn acknowledged(&self) -> bool {
        matches!(self.end, End::Written(_) | End::Changed(_))
    }

    /// Whether it is a write that was certainly not applied.
    pub fn void(&self) -> bool {
        matches!(self.end, End::Rejected | End::Refused)
    }

    /// When a write was acknowledged; never, if it was not.
    pub fn answered_us(&self) -> u64 {
        if self.acknowledged() { self.ended_us } else { u64::MAX }
    }

    /// The versions that a read returned.
    pub fn versions(&self) -> Option<&[Seen]> {
        match &self.end {
            End::Read(seen) => Some(seen),
            _ => None,
        }
    }
}

/// An owner's copy of a key, as that owner reports it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnerCopy {
    /// The whole record.
    Record(Record),
    /// A text that is the same for equal records and leaves out the bytes of values that expire.
    Described(String),
}

/// The reads of a key after healing.
#[derive(Clone, Debug)]
pub struct Final {
    /// Index into [`History::keys`].
    pub key: usize,
    /// The versions that the last strict read of all replicas returned; `None` if no such read succeeded.
    pub read: Option<Vec<Seen>>,
    /// The versions that reads through other servers returned.
    pub others: Vec<Vec<Seen>>,
    /// The copy that each owner reported after these reads; `None` if it is damaged.
    pub holdings: Vec<(u32, Option<OwnerCopy>)>,
    /// The copy that each owner reported before any read; `None` if this run has only read repair and no anti-entropy.
    pub unread: Option<Vec<(u32, Option<OwnerCopy>)>>,
    /// How many owners the key has.
    pub owners: usize,
    /// When the owners had reported their copies, by the servers' clocks. A record that could be collected by then may
    /// be missing.
    pub until: Hlc,
    /// The time up to which everything that could be collected must be gone at all owners.
    pub collected: Option<Hlc>,
}

/// Everything that the checkers look at.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// All keys.
    pub keys: Vec<Key>,
    /// All operations, in the order in which they began. The index is the number of the operation.
    pub operations: Vec<Operation>,
    /// The reads after healing.
    pub finals: Vec<Final>,
    /// The last phase.
    pub phase: u32,
    /// How many owners a key has.
    pub owners: usize,
    /// Whether there are servers that may stand in for owners.
    pub stand_ins: bool,
    /// The largest skew between any two servers' clocks during the run, in microseconds.
    pub skew_us: u64,
    /// When the reads after healing ended.
    pub ended_us: u64,
}

/// The bytes that an operation writes.
pub fn value_of(operation: u64, padding: usize) -> Bytes {
    let mut bytes = format!("{operation}:").into_bytes();
    bytes.resize(bytes.len() + padding, b'.');
    Bytes::from(bytes)
}

/// The operation that wrote these bytes: the last one, if others were appended.
pub fn writer_of(bytes: &[u8]) -> Option<u64> {
    list_in(bytes).last().copied()
}

/// The operations whose values are in these bytes, in order.
pub fn list_in(bytes: &[u8]) -> Vec<u64> {
    let names = bytes.split(|byte| *byte == b':').rev().skip(1);
    let digits = |name: &[u8]| name.iter().rposition(|byte| *byte == b'.').map_or(0, |dot| dot + 1);
    let numbers = names.map(|name| std::str::from_utf8(&name[digits(name)..]).ok()?.parse().ok());
    let mut list: Vec<u64> = numbers.map_while(|number| number).collect();
    list.reverse();
    list
}

/// Appends to a value, for [`ShardConfig`](clockwise_core::shard::ShardConfig).
pub fn append(change: &Bytes, Target { old, .. }: Target<'_>, _: Conditions) -> Changed {
    let mut bytes = old.map(|old| old.bytes.to_vec()).unwrap_or_default();
    bytes.extend_from_slice(change);
    let bytes = Bytes::from(bytes);
    Changed::new(Effect::Set(Entry::string(bytes.clone(), None)), bytes)
}

/// What a client sees of a record.
pub fn seen_in(record: &Record, wall_ms: u64) -> Vec<Seen> {
    record
        .versions
        .iter()
        .map(|version| Seen {
            value: match &version.value {
                Value::Bytes(bytes) => writer_of(bytes),
                Value::Freed => None,
            },
            list: match &version.value {
                Value::Bytes(bytes) => list_in(bytes),
                Value::Freed => Vec::new(),
            },
            freed: version.value == Value::Freed,
            expired: version.expired(wall_ms),
            dot: version.dot,
            ctx: version.ctx.clone(),
            time: version.time,
            register: version.kind == Kind::Register,
        })
        .collect()
}
