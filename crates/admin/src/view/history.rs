//! The answer to `CW.STATUS HISTORY`: what a server remembers of the time since its start.

use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The recent traffic and events of one server.
#[derive(Serialize, Deserialize, Clone, Debug, Default)]
#[serde(default)]
pub struct HistoryView {
    /// The traffic in intervals of equal length, oldest first.
    pub samples: Vec<SampleView>,
    /// The events, in no particular order.
    pub events: Vec<EventView>,
    /// The latest flushes of this server's clients, oldest first. They survive a restart.
    pub flushes: Vec<FlushView>,
}

/// A `FLUSHALL` or `FLUSHDB`.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct FlushView {
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// `None`: the sharded keyspace.
    pub namespace: Option<String>,
    /// `None`: all databases.
    pub database: Option<u8>,
    /// `None` for a user who may not list clients.
    pub client: Option<FlushClient>,
}

/// The sender of a flush. The texts are printable ASCII.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct FlushClient {
    /// Its user.
    pub user: String,
    /// The address of its connection.
    pub address: String,
    /// From `CLIENT SETNAME`, or empty.
    pub name: String,
}

/// Shows all but the time.
impl fmt::Display for FlushView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.database {
            Some(database) => write!(f, "FLUSHDB of database {database}")?,
            None => f.write_str("FLUSHALL")?,
        }
        self.namespace.iter().try_for_each(|name| write!(f, " in namespace {}", name.escape_debug()))?;
        let Some(FlushClient { user, address, name }) = &self.client else { return Ok(()) };
        write!(f, " by user {user} from {address}")?;
        if name.is_empty() { Ok(()) } else { write!(f, " ({name})") }
    }
}

/// What a server has done in one interval.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
#[serde(default)]
pub struct SampleView {
    /// The start of the interval, in milliseconds since 1970. All servers use the same intervals.
    pub time_ms: u64,
    /// How long the server has counted, in milliseconds.
    pub span_ms: u64,
    /// How many members the cluster had, and so how many samples make its whole traffic. 0 if this server was none.
    pub members: u32,
    /// Commands that read keys.
    pub reads: u64,
    /// Commands that write keys.
    pub writes: u64,
    /// Reads and writes that were refused, or whose outcome is unknown.
    pub errors: u64,
    /// How long the reads and writes took.
    pub latency: Durations,
    /// How long the syncs of the commit log took.
    pub syncs: Durations,
}

/// The buckets of a [histogram](super::HistogramSnapshot) that are not empty, by their index.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug, Default)]
pub struct Durations(pub BTreeMap<u8, u64>);

impl Durations {
    /// Adds the counts of `other`.
    pub fn add(&mut self, other: &Durations) {
        for (bucket, more) in &other.0 {
            let count = self.0.entry(*bucket).or_default();
            *count = count.saturating_add(*more);
        }
    }

    /// The 99th percentile in microseconds, interpolated within its bucket. `None` without durations.
    pub fn p99_us(&self) -> Option<u64> {
        let total: u128 = self.0.values().map(|count| u128::from(*count)).sum();
        let mut rank = (total * 99).div_ceil(100);
        for (bucket, count) in self.0.iter().filter(|(_, count)| **count > 0) {
            let (count, high) = (u128::from(*count), 1_u128.checked_shl((*bucket).into())?);
            if rank <= count {
                return u64::try_from(high / 2 + (high - high / 2).checked_mul(rank)? / count).ok();
            }
            rank -= count;
        }
        None
    }
}

/// Something that a server has noticed.
#[derive(Serialize, Deserialize, Clone, PartialEq, Eq, Debug)]
pub struct EventView {
    /// When, in milliseconds since 1970.
    pub time_ms: u64,
    /// What has happened.
    pub kind: EventKind,
    /// The member that is down or up.
    pub member: Option<String>,
    /// The epoch with which a change has begun or ended.
    pub epoch: Option<u64>,
    /// What the change does, such as `add s4`, why keys are evicted, or the name of the namespace.
    pub summary: Option<String>,
}

/// The kinds of events.
#[derive(Serialize, Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// The server itself has started.
    Started,
    /// Gossip has declared a member down.
    Down,
    /// A member that was down answers again.
    Up,
    /// A change of the layout has begun.
    ChangeBegan,
    /// A change is complete.
    ChangeDone,
    /// A change was given up.
    ChangeAborted,
    /// A client has flushed. Servers report these as [`FlushView`]s.
    Flush,
    /// The server's disk has become full.
    DiskFull,
    /// That disk has room again.
    DiskFreed,
    /// The transfer of a slot has failed its audit, and is repeated.
    TransferMismatch,
    /// The server has begun to evict keys.
    Eviction,
    /// A namespace was added.
    NamespaceAdded,
    /// A namespace was removed.
    NamespaceRemoved,
    /// A restore has replaced the keys of a namespace.
    NamespaceReplaced,
    /// A namespace has begun to refuse writes for its size limit.
    NamespaceFull,
    /// That namespace is no longer full.
    NamespaceFreed,
    /// An event of a newer version.
    #[serde(other)]
    Unknown,
}

#[cfg(test)]
mod tests {
    use super::Durations;

    #[test]
    fn the_percentile_lies_within_its_bucket() {
        let of = |buckets: &[(u8, u64)]| Durations(buckets.iter().copied().collect());
        assert_eq!(of(&[]).p99_us(), None);
        assert_eq!(of(&[(7, 99), (20, 1)]).p99_us(), Some(128));
        assert_eq!(of(&[(7, 98), (11, 2)]).p99_us(), Some(1_536));
        let mut both = of(&[(7, 98)]);
        both.add(&of(&[(7, 1), (20, 1)]));
        assert_eq!(both, of(&[(7, 99), (20, 1)]));
        assert_eq!(of(&[(100, u64::MAX), (255, u64::MAX)]).p99_us(), None, "nonsense from another server");
    }
}
