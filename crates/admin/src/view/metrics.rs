//! All numbers of a server at one moment, as a part of `CW.STATUS`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{borrow::Cow, collections::BTreeMap};

/// Where a number stands in `CW.STATUS`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricGroup {
    /// A field of the shard.
    Own,
    /// In the list of the storage engine.
    Engine,
    /// In the list of anti-entropy.
    Exchange,
    /// In the list of slots being rebuilt.
    Fill,
    /// In the list of the garbage collection of deletes.
    Collect,
}

/// Numbers by name.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Numbers(Vec<(Cow<'static, str>, u64)>);

impl Numbers {
    /// The number of this name.
    pub fn get(&self, name: &str) -> Option<u64> {
        self.iter().find(|(of, _)| *of == name).map(|(_, number)| number)
    }

    /// All of them, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().map(|(name, number)| (&**name, *number))
    }
}

impl From<Vec<(&'static str, u64)>> for Numbers {
    fn from(numbers: Vec<(&'static str, u64)>) -> Numbers {
        Numbers(numbers.into_iter().map(|(name, number)| (name.into(), number)).collect())
    }
}

/// Numbers as fields of the structure that they belong to.
mod fields {
    use super::{Deserialize, Deserializer, Numbers, Serializer};
    use serde::ser::SerializeMap;

    pub fn serialize<S: Serializer>(numbers: &Numbers, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(None)?;
        numbers.iter().try_for_each(|(name, number)| map.serialize_entry(name, &number))?;
        map.end()
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Numbers, D::Error> {
        // Fields of newer servers may be no numbers.
        let all = serde_json::Map::deserialize(from)?.into_iter();
        Ok(Numbers(all.filter_map(|(name, value)| Some((name.into(), value.as_u64()?))).collect()))
    }
}

/// How often a command ended in which way.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandCounts {
    /// Its name; some commands are counted together.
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

/// Numbers of one shard, as their table names them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ShardNumbers {
    /// Which shard.
    pub shard: usize,
    /// The clock of the server's machine is wrong.
    pub own_clock_skewed: bool,
    /// The shard's own numbers.
    #[serde(flatten, with = "fields")]
    pub own: Numbers,
    /// Storage engine.
    pub engine: Numbers,
    /// Anti-entropy.
    pub exchange: Numbers,
    /// Slots being rebuilt.
    pub fill: Numbers,
    /// Owners for which such slots wait, with the number of slots.
    pub fill_waits: Vec<(String, u64)>,
    /// Garbage collection of deleted and expired records.
    pub collect: Numbers,
}

impl ShardNumbers {
    /// The numbers of one part.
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

/// All numbers at one moment.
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
    /// What clients do.
    #[serde(skip_deserializing)]
    pub traffic: Traffic,
    /// What recovery found when the server started.
    pub recovery: Numbers,
    /// Events of replication.
    pub events: Numbers,
    /// Requests that did not take the fast path: layer, reason and count.
    #[serde(skip)]
    pub slow_path: Vec<(&'static str, &'static str, u64)>,
    /// Slots whose entry in the routing map names an owner.
    pub owned_slots: u64,
    /// The other members by their state, as gossip tells it.
    pub members: Numbers,
    /// The other members, with the milliseconds since their last new heartbeat.
    pub heartbeat_ages: Vec<(String, u64)>,
    /// Upper bound for the age of the oldest write that an owner lacks, as far as this server knows.
    pub oldest_unreplicated_ms: u64,
    /// Times that this server did not run for so long that it had to measure the heartbeats of the others from the
    /// start.
    pub gossip_stalls: u64,
    /// Each shard.
    pub shards: Vec<ShardNumbers>,
}

impl MetricsSnapshot {
    /// A number of each shard that has it.
    pub fn each(&self, part: MetricGroup, name: &str) -> impl Iterator<Item = u64> {
        self.shards.iter().filter_map(move |shard| shard.part(part).get(name))
    }

    /// A number of all shards together.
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

/// Statistics about clients, over all shards.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Traffic {
    /// Connections taken since the start.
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
    fn shards_of_older_and_newer_servers_are_read() {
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
