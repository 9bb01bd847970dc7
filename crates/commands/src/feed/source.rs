//! A feed, the cluster that it is read from, and what can go wrong.

use crate::runner::Failure;
use alloc::{format, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    limits::DEFAULT_TIMEOUT_MS,
    protocol::request::{Level, Op, Outcome, Request},
    records::{key::Namespace, slot::Slot, version::Record},
    requests::feed::ChangesQuery,
};

/// What a feed covers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Feed {
    /// Random. A later feed of the same name has another one.
    pub id: u64,
    /// `None`: the sharded keyspace.
    pub namespace: Option<Namespace>,
    /// A glob. `None`: all keys.
    pub pattern: Option<Bytes>,
    /// When it was added, in milliseconds since 1970.
    pub added_ms: u64,
}

impl Feed {
    /// The first and the last slot of its keys.
    pub fn slots(&self) -> (Slot, Slot) {
        let all = || (Slot::FIRST, Slot::all().last().expect("there are slots"));
        self.namespace.map_or_else(all, |namespace| (namespace.into(), namespace.into()))
    }
}

/// What is passed to `core`.
#[derive(Debug)]
pub enum FeedRequest {
    /// A request for one key.
    Key(Request),
    /// A question about the changes in a cell.
    Changes(ChangesQuery),
}

impl FeedRequest {
    pub(super) fn of(key: Bytes, op: Op, level: Level) -> FeedRequest {
        FeedRequest::Key(Request { key, op, level, timeout_ms: 2 * DEFAULT_TIMEOUT_MS })
    }

    /// A slot of the shard that must take the request.
    pub fn slot(&self) -> Slot {
        match self {
            FeedRequest::Key(request) => request.slot(),
            FeedRequest::Changes(query) => query.cell,
        }
    }
}

/// The server through which a feed is read.
pub trait FeedCluster {
    /// Sends requests together, and returns their outcomes in the same order.
    fn send(&self, requests: Vec<FeedRequest>) -> impl Future<Output = Vec<Outcome>>;

    /// The server's time, in milliseconds since 1970.
    fn wall_ms(&self) -> u64;
}

/// Why a feed was not read or acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FeedError {
    /// A request has failed. A retry may succeed.
    Failed(Failure),
    /// Changes since the position may be lost, for this reason. The consumer must begin again.
    Lost(String),
    /// There is no such feed. The text begins with its code.
    Missing(String),
    /// The user may not read one of the keys.
    Forbidden,
    /// The position does not fit.
    BadPosition(&'static str),
}

impl FeedError {
    /// The error for a Redis client, which begins with its code.
    pub fn text(&self) -> String {
        match self {
            FeedError::Failed(failure) => failure.text(),
            FeedError::Lost(why) => format!("FEEDLOST {why}"),
            FeedError::Missing(text) => text.clone(),
            FeedError::Forbidden => "NOPERM this user may not read all keys of the feed".into(),
            FeedError::BadPosition(why) => format!("ERR {why}"),
        }
    }

    pub(super) fn of(outcome: &Outcome) -> FeedError {
        FeedError::Failed(Failure::of(outcome).unwrap_or_else(Failure::mismatch))
    }
}

/// The records of these keys.
pub(super) async fn get_all(
    cluster: &impl FeedCluster,
    keys: Vec<Bytes>,
    level: Level,
) -> Vec<Result<Record, FeedError>> {
    let requests = Vec::from_iter(keys.into_iter().map(|key| FeedRequest::of(key, Op::Get, level)));
    let outcomes = if requests.is_empty() { Vec::new() } else { cluster.send(requests).await };
    let record = |outcome| {
        if let Outcome::Read(read) = outcome { Ok(read.record) } else { Err(FeedError::of(&outcome)) }
    };
    outcomes.into_iter().map(record).collect()
}
