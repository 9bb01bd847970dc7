//! A snapshot of a server's metrics, as part of `CW.STATUS`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{borrow::Cow, collections::BTreeMap};

/// The group of a shard's metric in `CW.STATUS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricGroup {
    /// A direct field of the shard.
    Own,
    /// Storage engine.
    Engine,
    /// Anti-entropy.
    Exchange,
    /// Rebuilds of slots.
    Fill,
    /// GC of tombstones and expired records.
    Collect,
}

/// Metric values by name.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Numbers(Vec<(Cow<'static, str>, u64)>);

impl Numbers {
    /// The value with this name.
    pub fn get(&self, name: &str) -> Option<u64> {
        self.iter().find(|(of, _)| *of == name).map(|(_, number)| number)
    }

    /// All names and values, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().map(|(name, number)| (&**name, *number))
    }
}

impl From<Vec<(&'static str, u64)>> for Numbers {
    fn from(numbers: Vec<(&'static str, u64)>) -> Numbers {
        Numbers(numbers.into_iter().map(|(name, number)| (name.into(), number)).collect())
    }
}

/// Serialises `Numbers` as fields of the enclosing structure.
mod fields {
    use super::{Deserialize, Deserializer, Numbers, Serializer};
    use serde::ser::SerializeMap;

    pub fn serialize<S: Serializer>(numbers: &Numbers, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(None)?;
        numbers.iter().try_for_each(|(name, number)| map.serialize_entry(name, &number))?;
        map.end()
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Numbers, D::Error> {
        // Newer servers may send fields that are not numbers.
        let all = serde_json::Map::deserialize(from)?.into_iter();
        Ok(Numbers(all.filter_map(|(name, value)| Some((name.into(), value.as_u64()?))).collect()))
    }
}

/// The counts of one command, by outcome.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandCounts {
    /// The command's name; some commands are counted together.
    pub command: Cow<'static, str>,
    /// Done, syntax errors included.
    pub done: u64,
    /// Certainly not applied.
    pub rejected: u64,
    /// May have been applied.
    pub unknown: u64,
    /// Microseconds from arrival to reply, added up; 0 for commands that ask no replica.
    pub took_us: u64,
}

/// The metrics of one shard, by group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardNumbers {
    /// The index of the shard.
    pub shard: usize,
    /// The clock of the server's machine is wrong.
    pub own_clock_skewed: bool,
    /// The metrics that belong to no other group.
    #[serde(flatten, with = "fields")]
    pub own: Numbers,
    /// Storage engine.
    pub engine: Numbers,
    /// Anti-entropy.
    pub exchange: Numbers,
    /// Slots being rebuilt.
    pub fill: Numbers,
    /// The owners that rebuilds wait for, each with the number of slots.
    pub fill_waits: Vec<(String, u64)>,
    /// Garbage collection of deleted and expired records.
    pub collect: Numbers,
}

impl ShardNumbers {
    /// The metrics of one group.
    pub fn part(&self, part: MetricGroup) -> &Numbers {
        match part {
            MetricGroup::Own => &self.own,
            MetricGroup::Engine => &self.engine,
            MetricGroup::Exchange => &self.exchange,
            MetricGroup::Fill => &self.fill,
            MetricGroup::Collect => &self.collect,
        }
    }
}

/// A snapshot of all metrics.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MetricsSnapshot {
    /// Commands of clients.
    pub commands: Vec<CommandCounts>,
    /// From the arrival of a read to its reply.
    #[serde(skip_deserializing)]
    pub read_latency: HistogramSnapshot,
    /// From the arrival of a write to its reply.
    #[serde(skip_deserializing)]
    pub write_latency: HistogramSnapshot,
    /// Duration of syncs of the commit log.
    #[serde(skip_deserializing)]
    pub log_sync: HistogramSnapshot,
    /// Bytes that wait for the commit log.
    pub log_backlog_bytes: u64,
    /// Commit log.
    pub log: Numbers,
    /// Client connections over all shards.
    pub clients: u64,
    /// Clients that were refused because there were too many.
    pub refused_clients: u64,
    /// HTTP clients that were disconnected because they did not read their answers, or too slowly.
    pub http_slow_clients: u64,
    /// Statistics about clients.
    #[serde(skip_deserializing)]
    pub traffic: Traffic,
    /// Keys that were read and existed.
    pub hits: u64,
    /// Keys that were read and did not exist.
    pub misses: u64,
    /// The resident memory of the process, if the system reports it.
    pub resident_bytes: Option<u64>,
    /// Refusals, failed logins, and lost lines of the audit log.
    pub audit: AuditCounts,
    /// What recovery found when the server started.
    pub recovery: Numbers,
    /// Events of replication.
    pub events: Numbers,
    /// Requests that did not take the fast path: layer, reason and count.
    #[serde(skip)]
    pub slow_path: Vec<(&'static str, &'static str, u64)>,
    /// Slots whose entry in the routing map names an owner.
    pub owned_slots: u64,
    /// The number of other members in each gossip state.
    pub members: Numbers,
    /// The other members, with the milliseconds since their last new heartbeat.
    pub heartbeat_ages: Vec<(String, u64)>,
    /// Upper bound for the age of the oldest write that an owner lacks, as far as this server knows.
    pub oldest_unreplicated_ms: u64,
    /// How often this server was stalled for so long that it had to restart timing the other members' heartbeats.
    pub gossip_stalls: u64,
    /// Why eviction frees no space although space is short.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub eviction_blocked: Option<String>,
    /// Each shard.
    pub shards: Vec<ShardNumbers>,
}

impl MetricsSnapshot {
    /// The value of a metric in each shard that has it.
    pub fn each(&self, part: MetricGroup, name: &str) -> impl Iterator<Item = u64> {
        self.shards.iter().filter_map(move |shard| shard.part(part).get(name))
    }

    /// The sum of a metric over all shards.
    pub fn total(&self, part: MetricGroup, name: &str) -> u64 {
        self.each(part, name).sum()
    }

    /// Whether writes are refused because the disk is nearly full, as of about a second ago.
    pub fn disk_full(&self) -> bool {
        self.each(MetricGroup::Engine, "disk_full").any(|on| on > 0)
    }

    /// Slots whose data recovery found damaged.
    pub fn damaged_slots(&self) -> u64 {
        self.recovery.get("damaged_slots").unwrap_or(0)
    }
}

/// A histogram as it was at one moment.
#[derive(Clone, Debug, Default, Serialize)]
pub struct HistogramSnapshot {
    /// Bucket *i* counts durations below 2^i microseconds that no bucket before it counts; the last one counts
    /// all that are longer.
    pub buckets: [u64; HistogramSnapshot::BUCKETS],
    /// All durations together, in microseconds.
    pub sum_us: u64,
}

impl HistogramSnapshot {
    /// The last bucket begins at about 67 seconds, beyond every deadline.
    pub const BUCKETS: usize = 28;

    /// How many durations were recorded.
    pub fn count(&self) -> u64 {
        self.buckets.iter().sum()
    }

    /// Upper bound of the bucket in which the given share (in per mille) is reached, in microseconds.
    pub fn quantile_us(&self, per_mille: u64) -> u64 {
        let rank = (self.count() * per_mille).div_ceil(1000);
        let mut seen = 0;
        for (bucket, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= rank {
                return 1 << bucket;
            }
        }
        1 << (HistogramSnapshot::BUCKETS - 1)
    }
}

/// What happened in the last second.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Rates {
    /// Commands.
    pub commands: u64,
    /// Bytes read from clients.
    pub bytes_in: u64,
    /// Bytes written to clients.
    pub bytes_out: u64,
}

/// Events of the audit trail since the start.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct AuditCounts {
    /// Logins with a wrong name or password.
    pub failed_logins: u64,
    /// Commands that the user may not run.
    pub refused_commands: u64,
    /// Commands on a key that the user may not use.
    pub refused_keys: u64,
    /// Commands on a channel that the user may not use.
    pub refused_channels: u64,
    /// Administration commands that the audit log lacks.
    pub lost_commands: u64,
    /// Failed logins that the audit log lacks.
    pub lost_logins: u64,
    /// Refusals that the audit log lacks.
    pub lost_refusals: u64,
}

/// Statistics about clients, over all shards.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Traffic {
    /// Connections accepted since the start.
    pub accepted: u64,
    /// Connections that wait in `WAIT`.
    pub blocked: u64,
    /// Keys that were read and existed.
    pub hits: u64,
    /// Keys that were read and did not exist.
    pub misses: u64,
    /// Errors answered, by their code.
    pub errors: BTreeMap<String, u64>,
    /// The last second.
    pub rates: Rates,
}

#[cfg(test)]
mod tests {
    use super::{Numbers, ShardNumbers};

    #[test]
    fn unknown_and_missing_numbers_of_a_shard_do_no_harm() {
        let newer =
            r#"{ "shard": 1, "live_keys": 7, "tables": [["a", 1]], "mode": "fast", "engine": [["new", 2]] }"#;
        let shard: ShardNumbers = serde_json::from_str(newer).unwrap();
        assert_eq!(
            (shard.own.get("live_keys"), shard.engine.get("new"), shard.own.iter().count()),
            (Some(7), Some(2), 1)
        );
        let again: ShardNumbers = serde_json::from_str(&serde_json::to_string(&shard).unwrap()).unwrap();
        assert_eq!((again.shard, again.own), (1, shard.own));
        assert_eq!(serde_json::from_str::<ShardNumbers>("{}").unwrap().own, Numbers::default());
    }
}
