//! What a connection keeps of a command until its reply is rendered.

use super::{pop::PendingPop, wait::PendingWait};
use crate::{
    redis::render::{ReplyKind, Report, Verdict},
    reports::version_view::bytes_of,
    state::queues::{Lines, Purpose, Seq},
};
use bytes::Bytes;
use clockwise_commands::{LaneId, Metric};
use clockwise_core::{
    base::copies::detached,
    changes::change::Entry,
    protocol::request::Outcome,
    records::version::{Record, Value},
};

/// A command that has no answer yet.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) metric: Metric,
    /// In a namespace: its position in the table.
    pub(crate) command: Option<u16>,
    pub(crate) started_us: u64,
    /// The key, for the slow log; empty if there is none or there are several.
    pub(crate) key: Bytes,
    /// The lane that the command keeps busy until it is finished.
    pub(crate) lane: Option<LaneId>,
    pub(crate) work: PendingWork,
}

impl Pending {
    /// A command without a single key.
    pub(crate) fn new(metric: Metric, started_us: u64, work: PendingWork) -> Pending {
        Pending { metric, command: None, started_us, key: Bytes::new(), lane: None, work }
    }
}

/// What a command waits for, with the state from which its reply is made.
#[derive(Debug)]
pub(crate) enum PendingWork {
    /// One request.
    One(ReplyKind),
    /// A runner, whose answer is the reply. Also a command that is held, or is a part of a round.
    Run,
    /// The runner of a shared round, with the places of its commands.
    Round(Vec<Seq>),
    /// `GET`s of a namespace that have run, and wait for their slot check.
    CheckedGets(Box<UncheckedValues>),
    /// The commit of a transaction.
    Commit,
    /// `INFO`, which waits for the number of keys.
    Info(Option<Box<Report>>),
    /// `CLIENT LIST`.
    ClientList(Box<ClientList>),
    /// `WAIT`.
    Wait(Box<PendingWait>),
    /// `BLPOP` and its relatives.
    Pop(Box<PendingPop>),
}

/// What `GET`s have found. No client may see that before their slot check is confirmed (rule R114).
#[derive(Debug, Default)]
pub(crate) struct UncheckedValues {
    /// Each stored key with its value.
    pub(crate) found: Vec<(Bytes, Option<Bytes>)>,
    /// The length of the commands.
    pub(crate) input_bytes: usize,
}

/// The `GET`s at the start of a connection's input. They stay there until their slot check has ended, because they may have to run again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum LeadingGets {
    #[default]
    NotBegun,
    Unchecked,
    /// So many bytes of the input are answered.
    Answered(usize),
    /// They take the slow path.
    Refused,
}

/// A `CLIENT LIST`, `KILL` or `UNBLOCK` that is collecting the answers of all shards.
#[derive(Debug)]
pub(crate) struct ClientList {
    pub(crate) purpose: Purpose,
    /// Shards that have not answered.
    pub(crate) left: u16,
    pub(crate) lines: Lines,
}

/// A reply that waits for its turn.
#[derive(Debug)]
pub(crate) enum Ready {
    /// To be rendered.
    One(Pending, Box<Outcome>),
    /// The value for a `GET`.
    Value(Pending, Option<Bytes>),
    /// Any other read on the fast path, with the value of its key.
    Entry(Pending, Option<Box<Entry>>),
    /// A `SET` is done, or an `EXPIRE` as a part of the `SET` before it.
    Done(Pending),
    /// Rendered, and not counted yet.
    Ran(Pending, Box<Rendered>),
    /// Rendered already.
    Bytes(Vec<u8>),
}

impl Ready {
    /// Copies the values out of shared buffers, so that a reply that the client does not read keeps no other records in memory.
    pub(crate) fn detach(&mut self) {
        match self {
            Ready::Value(_, Some(value)) => *value = detached(value),
            Ready::Entry(_, Some(entry)) => entry.bytes = detached(&entry.bytes),
            Ready::One(_, outcome) => {
                let Outcome::Read(read) = &mut **outcome else { return };
                for version in &mut read.record.versions {
                    if let Value::Bytes(value) = &mut version.value {
                        *value = detached(value);
                    }
                }
            }
            _ => {}
        }
    }

    /// About how much memory it holds, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Ready::One(_, outcome) => outcome_bytes(outcome),
            Ready::Ran(_, reply) => reply.bytes.len(),
            Ready::Value(_, value) => value.as_ref().map_or(0, Bytes::len),
            Ready::Entry(_, entry) => entry.as_ref().map_or(0, |entry| entry.bytes.len()),
            Ready::Done(_) => 0,
            Ready::Bytes(bytes) => bytes.len(),
        }
    }
}

/// About how much memory an outcome holds, in bytes.
pub(crate) fn outcome_bytes(outcome: &Outcome) -> usize {
    match outcome {
        Outcome::Read(read) => record_bytes(&read.record),
        Outcome::Changed(answer) => answer.reply.len(),
        Outcome::Explained(explanation) => {
            explanation.holdings.iter().filter_map(|holding| holding.record.as_ref()).map(record_bytes).sum()
        }
        _ => 0,
    }
}

fn record_bytes(record: &Record) -> usize {
    record.versions.iter().filter_map(bytes_of).map(<[u8]>::len).sum()
}

/// The reply of a command that a runner has executed.
#[derive(Debug)]
pub(crate) struct Rendered {
    pub(crate) bytes: Vec<u8>,
    pub(crate) verdict: Verdict,
    /// How many requests have contributed to it.
    pub(crate) requests: usize,
}

/// The call to other servers that the next command needs before it starts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) enum CallState {
    #[default]
    None,
    Open,
    Ended,
}
