//! The command line, and the programs that a run needs.

use crate::{
    data::{Data, Size},
    load::Kind,
    topology::{Access, ClusterSize, Slowness},
};
use clap::{Parser, ValueEnum, value_parser};
use harness::{
    launcher::clockwise_binary,
    machine::{self, find_program},
    output,
};
use std::path::PathBuf;

/// The version in `cassandra/pom.xml`.
pub const CASSANDRA_VERSION: &str = "5.0.9";

/// A part of the run that can be chosen alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// The main ratios, measured second by second in turn
    Pairs,
    /// INCR, EXPIRE, locks, hashes, and durability=sync, against Redis with two replicas and WAIT 1
    Changes,
    /// Large values, MGET, transactions, a script, a queue and a sorted set, against Redis with two replicas
    Applications,
    /// BullMQ in a namespace, against Redis with two replicas. Needs node, and BullMQ in NODE_PATH
    Bullmq,
    /// Latency and rate with 1 ms between the servers and 1 ms more for a sync, against Redis with two replicas. Needs cc
    Zones,
    /// Reads of a namespace in the same zones, with all clients at the Sentinel master. Needs cc; BullMQ as in `bullmq`
    Reads,
    /// Transactions across slots in the same zones: latency, a busy queue, and bulk writes. Needs cc
    Transactions,
    /// CPU time and written bytes of a namespace, against Redis with two replicas
    Namespace,
    /// Memory of servers that do nothing
    Idle,
    /// Keys in tables and in the page cache against keys in memory
    Tables,
    /// Keys in tables against Cassandra, with the workloads of YCSB; needs JDK 17, Maven and 10 GB of memory
    Cassandra,
    /// Keys on disk in both keyspaces, against Kvrocks with two replicas; needs kvrocks
    Kvrocks,
    /// Very many keys: loading, memory, disk, latency during merges, and a start after kill -9
    Large,
    /// More servers and shards, against separate clusters of three and against Redis Cluster
    Scaling,
    /// The p99 with one slow server of six, against that with none
    SlowServer,
}

/// What `scaling` compares a cluster with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Against {
    /// As many threads in separate clusters of three
    Control,
    /// Redis Cluster with as many servers and copies
    Redis,
}

/// A command that can be chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Command {
    /// At a quorum
    Set,
    /// At a quorum
    Get,
    /// Only in slow-server
    Incr,
}

impl Command {
    /// Its requests.
    pub fn kind(self) -> Kind {
        match self {
            Command::Set => Kind::Set,
            Command::Get => Kind::Get,
            Command::Incr => Kind::Incr,
        }
    }
}

/// A value as it is written on the command line.
pub fn word(value: &impl ValueEnum) -> String {
    value.to_possible_value().expect("no value is hidden").get_name().to_owned()
}

/// Runs a Clockwise cluster and Redis or Cassandra in turn under the same load, and prints operations per
/// second of server CPU and their ratios.
#[derive(Parser, Clone)]
#[command(name = "cluster-bench", version)]
pub struct Options {
    /// Write all figures to this file
    #[arg(long, value_name = "FILE")]
    pub json: Option<PathBuf>,
    /// Seconds of a latency run in `large` [default: 30]
    #[arg(long, value_name = "S", value_parser = seconds)]
    pub duration: Option<f64>,
    /// Rounds of `bullmq`; medians are taken over them
    #[arg(long, default_value_t = 3)]
    pub rounds: u32,
    /// Client connections; in `scaling`, for every three servers or shards
    #[arg(long, default_value_t = 48)]
    pub connections: usize,
    /// Bytes of a value
    #[arg(long, default_value_t = 100)]
    pub value: usize,
    /// Distinct keys [default: 200000, slow-server 20000, kvrocks 1000000]
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    pub keys: Option<u64>,
    /// Keys of `tables` and `cassandra`
    #[arg(long, default_value_t = 4_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000))]
    pub table_keys: u64,
    /// Keys of `large`
    #[arg(long, default_value_t = 40_000_000, value_parser = value_parser!(u64).range(1..=1_000_000_000_000))]
    pub large_keys: u64,
    /// Keep the tables of `large` out of the page cache, so that fewer keys are enough
    #[arg(long)]
    pub uncached: bool,
    /// Bytes of a value in `tables`, `cassandra` and `large`
    #[arg(long, default_value_t = 200)]
    pub table_value: usize,
    /// Commands in one batch of a connection, in `scaling`
    #[arg(long, value_delimiter = ',', default_value = "1,16")]
    pub depths: Vec<u32>,
    /// Clusters of `scaling`: SERVERS or SERVERSxSHARDS
    #[arg(long, value_delimiter = ',', default_value = "3,6,12,24,3x4")]
    pub sizes: Vec<ClusterSize>,
    /// Create each cluster of `scaling` with three servers, and add the others three at a time
    #[arg(long)]
    pub grown: bool,
    /// Where the clients of `scaling` send their requests
    #[arg(long, value_delimiter = ',', default_value = "routed,plain")]
    pub access: Vec<Access>,
    /// What `scaling` compares with
    #[arg(long, value_delimiter = ',', default_value = "control,redis")]
    pub against: Vec<Against>,
    /// Commands of `scaling` and `slow-server`
    #[arg(long, value_delimiter = ',', default_value = "set,get,incr", ignore_case = true)]
    pub commands: Vec<Command>,
    /// What is slow in `slow-server`
    #[arg(long, value_delimiter = ',', default_value = "cpu,disk,link")]
    pub slow: Vec<Slowness>,
    /// Requests per second in `slow-server`
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(100..=1_000_000))]
    pub rate: u32,
    /// Start Clockwise as `clockwise start` does: with `sync`, and a shard for each core unless a size sets them. Redis with replicas
    /// syncs each write too. Rows about `periodic` are left out
    #[arg(long)]
    pub defaults: bool,
    /// The parts to run
    #[arg(long, value_delimiter = ',', value_name = "NAME", default_value = "pairs,changes,idle")]
    pub scenario: Vec<Scenario>,
    /// The clockwise binary [default: ../../target/dist/clockwise, built first]
    #[arg(long, value_name = "PATH")]
    pub clockwise: Option<PathBuf>,
    /// Another clockwise binary, with which `pairs` and `applications` compare that one too
    #[arg(long, value_name = "PATH")]
    pub baseline: Option<PathBuf>,
    /// Pairs of turns in each comparison [default: 3 to 15, by comparison]
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    pub pairs: Option<u32>,
    /// Seconds of a turn [default: 0.5 to 5, by comparison]
    #[arg(long, value_name = "S", value_parser = seconds)]
    pub turn: Option<f64>,
    /// Print the names of the chosen comparisons, and run nothing
    #[arg(long)]
    pub list: bool,
    /// Only the comparisons whose name contains this text; may be repeated
    #[arg(long, value_name = "TEXT")]
    pub only: Vec<String>,
    /// Not the comparisons whose name contains this text; may be repeated
    #[arg(long, value_name = "TEXT")]
    pub skip: Vec<String>,
    /// Most seconds for warming up Cassandra, for all comparisons together. Each may take half of what is left
    #[arg(long, value_name = "S", default_value_t = 900, value_parser = value_parser!(u64).range(..=86_400))]
    pub warm_up: u64,
    /// Keep the Clockwise folders of --table-keys and --large-keys, and use them again instead of loading
    #[arg(long)]
    pub keep: bool,
    /// The first port to try. Clockwise also takes ports 1000 and 2000 below, and 1000, 2000 and 3000 above
    #[arg(long, default_value_t = 17_001, value_parser = value_parser!(u16).range(2_025..=60_000))]
    pub port: u16,
    /// Folder for the servers' data; its disk is what is measured [default: target]
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
}

fn seconds(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|seconds| (0.1..=3600.0).contains(seconds))
        .ok_or("not a number from 0.1 to 3600")
}

impl Options {
    /// Plain keys that the memory of the servers holds.
    pub fn in_memory(&self) -> Data {
        let keys = self.keys.unwrap_or(200_000);
        Data { size: Size::Memory, keys, value_bytes: self.value, kinds: &[Kind::Set] }
    }

    /// The keys of `tables` and `cassandra`.
    pub fn in_page_cache(&self) -> Data {
        Data {
            size: Size::PageCache,
            keys: self.table_keys,
            value_bytes: self.table_value,
            ..self.in_memory()
        }
    }

    /// The keys of `large`.
    pub fn on_disk(&self) -> Data {
        Data { size: Size::Disk, keys: self.large_keys, ..self.in_page_cache() }
    }

    /// The folder for what later runs use again. It is on the disk of the data, so that files can be linked.
    pub fn cache(&self) -> anyhow::Result<PathBuf> {
        output::path_below(self.data.as_deref(), "cluster-bench-cache")
    }

    /// Whether the run includes this part.
    pub fn includes(&self, scenario: Scenario) -> bool {
        self.scenario.contains(&scenario)
    }

    /// Whether the run includes the comparison with this name.
    pub fn chooses(&self, name: &str) -> bool {
        let has_any = |texts: &[String]| texts.iter().any(|text| name.contains(text));
        let is_replaced = self.defaults && name.contains("periodic");
        (self.only.is_empty() || has_any(&self.only)) && !has_any(&self.skip) && !is_replaced
    }
}

/// The programs that a run uses. If one is missing, its measurements are skipped, and the run reports that.
#[derive(Clone, Default)]
pub struct Programs {
    /// The server under test.
    pub clockwise: Option<PathBuf>,
    /// Another build of it.
    pub baseline: Option<PathBuf>,
    /// `redis-server`.
    pub redis_server: Option<PathBuf>,
    /// `kvrocks`, if the run includes it.
    pub kvrocks: Option<PathBuf>,
    /// The JVM for Cassandra, if the run includes it.
    pub java: Option<PathBuf>,
    /// Why programs are missing.
    pub absent: Vec<String>,
}

impl Programs {
    /// Finds all programs. Builds Clockwise if necessary.
    pub fn find(options: &Options) -> Self {
        let mut programs = Self::default();
        match clockwise_binary(options.clockwise.as_deref(), "dist") {
            Ok(path) => programs.clockwise = Some(path),
            Err(reason) => programs.absent.push(format!("everything about Clockwise: {reason:#}")),
        }
        if let Some(path) = &options.baseline {
            match path.canonicalize() {
                Ok(path) => programs.baseline = Some(path),
                Err(error) => programs.absent.push(format!("the baseline: {}: {error}", path.display())),
            }
        }
        programs.redis_server = find_program("redis-server");
        if programs.redis_server.is_none() {
            programs.absent.push("the comparison: redis-server is absent".into());
        }
        if options.includes(Scenario::Kvrocks) {
            programs.kvrocks = find_program("kvrocks");
            programs.absent.extend(programs.kvrocks.is_none().then(|| "kvrocks is absent".to_owned()));
        }
        if options.includes(Scenario::Cassandra) {
            programs.java = find_java();
            programs.absent.extend(programs.java.is_none().then(|| "cassandra: java is absent".to_owned()));
        }
        programs
    }

    /// The versions that the programs report.
    pub fn versions(&self) -> serde_json::Value {
        let version = |path: &Option<PathBuf>| {
            path.as_deref().map(|path| machine::version(path).unwrap_or_else(|| "unknown".to_owned()))
        };
        serde_json::json!({
            "clockwise": version(&self.clockwise), "redis": version(&self.redis_server),
            "java": version(&self.java), "kvrocks": version(&self.kvrocks),
            "cassandra": self.java.as_ref().map(|_| CASSANDRA_VERSION),
        })
    }
}

/// The JVM of `JAVA_HOME`, or the one in `PATH`.
fn find_java() -> Option<PathBuf> {
    let of_home = std::env::var_os("JAVA_HOME").map(|home| PathBuf::from(home).join("bin/java"));
    of_home.or_else(|| find_program("java"))
}

#[cfg(test)]
mod tests {
    use super::{Options, Parser, Scenario};
    use crate::scenario::chosen_rows;

    fn parse(line: &str) -> Result<Options, clap::Error> {
        Options::try_parse_from(["cluster-bench"].into_iter().chain(line.split_whitespace()))
    }

    #[test]
    fn scenarios_with_much_data_run_only_by_name() {
        let [all, named] = ["", "--scenario tables,large"].map(|line| parse(line).unwrap());
        for scenario in [Scenario::Tables, Scenario::Cassandra, Scenario::Large] {
            assert!(!all.includes(scenario));
            assert_eq!(named.includes(scenario), scenario != Scenario::Cassandra);
        }
        assert!(all.includes(Scenario::Changes) && !named.includes(Scenario::Changes));
    }

    #[test]
    fn only_chooses_among_the_rows_of_the_scenarios() {
        let rows = |line| chosen_rows(&parse(line).unwrap());
        assert_eq!(
            rows("--scenario changes,cassandra --only EXPIRE --only writes"),
            ["SET then EXPIRE / Redis, depth 16", "uniform writes / Cassandra"]
        );
        assert_eq!(rows("--scenario cassandra --skip YCSB"), ["uniform writes / Cassandra"]);
        assert!(rows("--scenario changes --only writes").is_empty());
        assert_eq!(
            rows("--scenario changes --only INCR --defaults"),
            ["sync INCR / Redis, depth 1", "sync INCR / Redis, depth 16"]
        );
        assert_eq!(
            rows("--scenario scaling --sizes 12 --commands get --depths 16"),
            [
                "routed, GET, depth 16 / control",
                "plain, GET, depth 16 / control",
                "routed, GET, depth 16 / redis"
            ]
            .map(|case| format!("12 servers, {case}"))
        );
    }

    #[test]
    fn sizes_have_their_flags_and_bad_numbers_are_refused() {
        let options = parse("--keys 5 --table-keys 6 --large-keys 7 --table-value 8").unwrap();
        let sizes = [options.in_memory(), options.in_page_cache(), options.on_disk()];
        assert_eq!(sizes.map(|data| (data.keys, data.value_bytes)), [(5, 100), (6, 8), (7, 8)]);
        for line in
            ["--turn 0", "--turn NaN", "--duration inf", "--pairs 0", "--table-keys 0", "--port 65000"]
        {
            assert!(parse(line).is_err(), "{line}");
        }
    }
}
