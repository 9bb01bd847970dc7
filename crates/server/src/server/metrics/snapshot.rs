//! All numbers at one moment, as `CW.STATUS` writes them and the command line reads them.

use super::{EVENTS, Metrics, ShardMetrics, table};
use crate::{
    redis::COUNTED,
    server::{HistogramSnapshot, Traffic, metrics::Part},
};
use clockwise_store::{LogStats, RecoveryReport};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    borrow::Cow,
    sync::{PoisonError, atomic::Ordering::Relaxed},
};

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

    pub(super) fn serialize<S: Serializer>(numbers: &Numbers, to: S) -> Result<S::Ok, S::Error> {
        let mut map = to.serialize_map(None)?;
        numbers.iter().try_for_each(|(name, number)| map.serialize_entry(name, &number))?;
        map.end()
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Numbers, D::Error> {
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
    pub(crate) fn part(&self, part: Part) -> &Numbers {
        match part {
            Part::Own => &self.own,
            Part::Engine => &self.engine,
            Part::Exchange => &self.exchange,
            Part::Fill => &self.fill,
            Part::Collect => &self.collect,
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
    pub(crate) fn each(&self, part: Part, name: &str) -> impl Iterator<Item = u64> {
        debug_assert!(
            table::NUMBERS.iter().any(|number| number.part == part && number.name == name),
            "{name}"
        );
        self.shards.iter().filter_map(move |shard| shard.part(part).get(name))
    }

    /// A number of all shards together.
    pub(crate) fn total(&self, part: Part, name: &str) -> u64 {
        self.each(part, name).sum()
    }

    /// Whether writes are refused because the disk is nearly full, as of about a second ago.
    pub fn disk_full(&self) -> bool {
        self.each(Part::Engine, "disk_full").any(|on| on > 0)
    }

    /// Slots whose data recovery found damaged.
    pub fn damaged_slots(&self) -> u64 {
        self.recovery.get("damaged_slots").unwrap_or(0)
    }
}

impl Metrics {
    pub(in crate::server) fn snapshot(&self) -> MetricsSnapshot {
        let shards = &self.shards;
        let mut all = MetricsSnapshot {
            refused_clients: self.refused_clients.load(Relaxed),
            http_slow_clients: self.http_slow_clients.load(Relaxed),
            traffic: self.traffic(),
            recovery: self.recovery.get().cloned().unwrap_or_default(),
            log: log_numbers(&self.log.lock().unwrap_or_else(PoisonError::into_inner)),
            clients: shards.iter().map(|shard| shard.clients.get()).sum(),
            shards: shards.iter().enumerate().map(|(number, shard)| shard.numbers(number)).collect(),
            ..Default::default()
        };
        self.log_syncs.0.add_to(&mut all.log_sync);
        for shard in shards {
            shard.reads.add_to(&mut all.read_latency);
            shard.writes.add_to(&mut all.write_latency);
        }
        let commands = COUNTED.iter().enumerate().map(|(at, &command)| {
            let mut total = CommandCounts { command: command.into(), ..Default::default() };
            for counters in shards.iter().map(|shard| &shard.commands[at]) {
                total.done += counters.done.get();
                total.rejected += counters.rejected.get();
                total.unknown += counters.unknown.get();
                total.took_us += counters.took_us.get();
            }
            total
        });
        all.commands = commands.collect();
        let events = EVENTS.iter().enumerate().map(|(at, &event)| {
            // Clocks are cut in two places: by `core`, which reports an event, and when a reply is written.
            let cuts = |shard: &ShardMetrics| if event == "clock_cut" { shard.clock_cuts.get() } else { 0 };
            (event, shards.iter().map(|shard| shard.events[at].get() + cuts(shard)).sum())
        });
        all.events = events.collect::<Vec<_>>().into();
        all
    }
}

impl ShardMetrics {
    pub(crate) fn numbers(&self, shard: usize) -> ShardNumbers {
        let gauges = self.gauges().clone();
        let part = |part| {
            let numbers = table::NUMBERS.iter().filter(|number| number.part == part);
            numbers.map(|number| (number.name, (number.read)(self, &gauges))).collect::<Vec<_>>().into()
        };
        ShardNumbers {
            shard,
            // One for the whole server: [`crate::server::snapshot`] fills it in.
            own_clock_skewed: false,
            own: part(Part::Own),
            engine: part(Part::Engine),
            exchange: part(Part::Exchange),
            fill: part(Part::Fill),
            fill_waits: gauges.fill_waits.iter().map(|(owner, slots)| (owner.to_string(), *slots)).collect(),
            collect: part(Part::Collect),
        }
    }
}

pub(super) fn recovery_numbers(report: &RecoveryReport) -> Numbers {
    let numbers = vec![
        ("batches", report.batches),
        ("replayed", report.replayed),
        ("torn_bytes", report.torn_bytes),
        ("damaged_log_places", report.damaged_log_places),
        ("damaged_tables", report.damaged_tables.len() as u64),
        ("damaged_slots", report.damaged_slots.len() as u64),
        ("tables", report.tables),
        ("orphans", report.orphans),
    ];
    numbers.into()
}

fn log_numbers(log: &LogStats) -> Numbers {
    let numbers = vec![
        ("batches", log.batches),
        ("written_bytes", log.bytes),
        ("syncs", log.syncs),
        ("segments_begun", log.segments_begun),
        ("segments_recycled", log.segments_recycled),
        ("segments_kept", log.segments_kept),
        ("kept_bytes", log.kept_bytes),
    ];
    numbers.into()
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
