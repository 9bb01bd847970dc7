//! The settings of one server: declared, read and checked.
//!
//! Flags win over `CLOCKWISE_*` environment variables, these over the TOML file, and the file over the defaults.
//! [`load()`] puts them together and returns only settings that pass every check. This module starts nothing and opens
//! no files except the configuration and the secrets that it names.

mod advertise;
mod autoscale;
mod check;
mod duration;
mod filter;
mod given;
mod load;
mod machine;
mod secrets;
mod seeds;
mod size;
mod text;
mod words;

#[cfg(test)]
mod tests;

pub use check::{Checked, LogSettings, SettingsError};
pub use duration::parse_ms;
pub use load::{Flags, load};
pub(crate) use machine::{memory_bytes as machine_memory_bytes, millicores as machine_millicores};
pub use size::ByteSize;
pub use text::read_text;
pub use words::{
    DurabilityName, LogFormat, RmwName, compression_text, durability_text, parse_compression, parse_level,
    rmw_text,
};

use crate::limits::CLIENT_MEMORY_BYTES;
use clap::{
    ArgAction, Args,
    builder::{EnumValueParser, TypedValueParser},
};
use clockwise_core::{
    ids::NodeId,
    layout::Addresses,
    limits::{CELLS, CLOCK_PAIRS, DEFAULT_TIMEOUT_MS, DOWN_AFTER_MS, GOSSIP_INTERVAL_MS, SCALE_COOL_DOWN_MS},
    request::Level,
    scale::Policy,
    shard::{Durability, Rmw},
};
use clockwise_store::{Compression, Options};
use given::{parse_bool, parse_ip, parse_node, parse_size, parse_socket};
use serde::Deserialize;
use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};
use subtle::ConstantTimeEq;

/// The sockets of one server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Listen {
    /// Other servers.
    pub peer: SocketAddr,
    /// Redis cluster clients.
    pub cluster: SocketAddr,
    /// Plain Redis clients.
    pub plain: SocketAddr,
    /// HTTP.
    pub http: SocketAddr,
}

/// Everything that a server is told, each setting declared once: its flag, its environment variable, its key in the file
/// (the name of the flag with `_` for `-`) and its help text.
#[derive(Args, Deserialize, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// Data folder; made if it is not there [default: clockwise-data/server in the current folder]
    #[arg(long = "data", value_name = "DIR", env = "CLOCKWISE_DATA")]
    #[serde(rename = "data")]
    pub data_dir: PathBuf,

    /// Address that all four sockets bind to [default: 127.0.0.1]
    #[arg(long, value_name = "IP", env = "CLOCKWISE_HOST", value_parser = parse_ip, help_heading = "Addresses")]
    #[serde(deserialize_with = "given::ip")]
    pub host: IpAddr,
    /// Port for Redis cluster clients; plain Redis clients 1000 below, HTTP 1000 above, other servers 2000 above
    /// [default: 7001]
    #[arg(long, value_name = "PORT", env = "CLOCKWISE_PORT", help_heading = "Addresses")]
    #[serde(deserialize_with = "given::number")]
    pub port: u16,
    /// Socket for other servers, if not as --host and --port say
    #[arg(long, value_name = "IP:PORT", env = "CLOCKWISE_LISTEN_PEER", value_parser = parse_socket, help_heading = "Addresses")]
    #[serde(deserialize_with = "given::socket")]
    pub listen_peer: Option<SocketAddr>,
    /// Socket for Redis cluster clients
    #[arg(long, value_name = "IP:PORT", env = "CLOCKWISE_LISTEN_CLUSTER", value_parser = parse_socket, help_heading = "Addresses")]
    #[serde(deserialize_with = "given::socket")]
    pub listen_cluster: Option<SocketAddr>,
    /// Socket for plain Redis clients
    #[arg(long, value_name = "IP:PORT", env = "CLOCKWISE_LISTEN_PLAIN", value_parser = parse_socket, help_heading = "Addresses")]
    #[serde(deserialize_with = "given::socket")]
    pub listen_plain: Option<SocketAddr>,
    /// Socket for HTTP
    #[arg(long, value_name = "IP:PORT", env = "CLOCKWISE_LISTEN_HTTP", value_parser = parse_socket, help_heading = "Addresses")]
    #[serde(deserialize_with = "given::socket")]
    pub listen_http: Option<SocketAddr>,
    /// Host name or address under which others reach this server [default: the address bound to]
    #[arg(long, value_name = "HOST", env = "CLOCKWISE_ADVERTISE_HOST", help_heading = "Addresses")]
    pub advertise_host: Option<String>,
    /// Where other servers of the cluster may be found, separated by commas: host, and their port for servers if it is not
    /// the same as here. Used by new servers, and when the others are not where they were. A name with several
    /// addresses counts for all of them
    #[arg(
        long,
        value_name = "HOST[:PORT]",
        env = "CLOCKWISE_SEEDS",
        value_delimiter = ',',
        help_heading = "Addresses"
    )]
    pub seeds: Vec<String>,

    /// Secret that all servers of the cluster share. Others on this machine can see flags: prefer a file
    #[arg(
        long = "cluster-secret",
        value_name = "TEXT",
        env = "CLOCKWISE_CLUSTER_SECRET",
        hide_env_values = true,
        help_heading = "Safety"
    )]
    #[serde(rename = "cluster_secret")]
    pub cluster_secret_text: Option<String>,
    /// File with the cluster secret
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_CLUSTER_SECRET_FILE", help_heading = "Safety")]
    pub cluster_secret_file: Option<PathBuf>,
    /// Password that clients must give with AUTH. Others on this machine can see flags: prefer a file
    #[arg(
        long,
        value_name = "TEXT",
        env = "CLOCKWISE_PASSWORD",
        hide_env_values = true,
        help_heading = "Safety"
    )]
    pub password: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_PASSWORD_FILE", help_heading = "Safety")]
    pub password_file: Option<PathBuf>,
    /// Bind to addresses beyond loopback even without secret and password
    #[arg(
        long,
        value_name = "BOOL",
        env = "CLOCKWISE_INSECURE",
        value_parser = parse_bool,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        help_heading = "Safety"
    )]
    #[serde(deserialize_with = "given::yes_or_no")]
    pub insecure: bool,
    /// Refuse to start unless the data folder is that of this node (40 hex digits)
    #[arg(long, value_name = "ID", env = "CLOCKWISE_NODE_ID", value_parser = parse_node, help_heading = "Safety")]
    #[serde(deserialize_with = "given::node")]
    pub node_id: Option<NodeId>,
    /// Client connections at the same time [default: 10000]
    #[arg(long, value_name = "N", env = "CLOCKWISE_MAX_CONNECTIONS", help_heading = "Safety")]
    #[serde(deserialize_with = "given::number")]
    pub max_connections: usize,
    /// Memory that all client connections may hold together, such as 1GiB: replies that they have not read, and commands
    /// that wait behind these; beyond it the connections that hold most are closed [default: 256MiB]
    #[arg(
        long = "client-memory",
        value_name = "SIZE",
        env = "CLOCKWISE_CLIENT_MEMORY",
        value_parser = parse_size::<usize>,
        help_heading = "Safety"
    )]
    #[serde(rename = "client_memory", deserialize_with = "given::size")]
    pub client_memory_bytes: usize,
    /// Reads and writes many sockets in one system call, where the system allows io_uring [default: true]
    #[arg(long, value_name = "BOOL", env = "CLOCKWISE_IO_URING", help_heading = "Performance")]
    #[arg(value_parser = parse_bool, action = ArgAction::Set)]
    #[serde(deserialize_with = "given::yes_or_no")]
    pub io_uring: bool,
    /// Lets busy threads wait for their core instead of preempting others, and sleep for a moment on a crowded core
    /// [default: true]
    #[arg(long, value_name = "BOOL", env = "CLOCKWISE_BATCH_SCHEDULING", help_heading = "Performance")]
    #[arg(value_parser = parse_bool, action = ArgAction::Set)]
    #[serde(deserialize_with = "given::yes_or_no")]
    pub batch_scheduling: bool,

    /// Acknowledge a write after the sync of its log, or at once and sync from time to time [default: sync]
    #[arg(
        long,
        value_name = "WHEN",
        env = "CLOCKWISE_DURABILITY",
        value_parser = EnumValueParser::<DurabilityName>::new().map(Durability::from),
        ignore_case = true,
        help_heading = "Storage"
    )]
    #[serde(deserialize_with = "given::durability")]
    pub durability: Durability,
    /// Longest time between syncs with --durability periodic, in milliseconds or like 2s [default: 1000]
    #[arg(long, value_name = "TIME", env = "CLOCKWISE_SYNC_EVERY_MS", value_parser = parse_ms, help_heading = "Storage")]
    #[serde(deserialize_with = "given::ms")]
    pub sync_every_ms: u64,
    /// Memory for data, such as 1GiB: three fifths for what is not yet in tables, two for what is read of them, with their
    /// indexes and filters [default: 320MiB]
    #[arg(long, value_name = "SIZE", env = "CLOCKWISE_MEMORY", help_heading = "Storage")]
    pub memory: Option<ByteSize>,
    /// Free disk space below which writes are refused; reads go on [default: 5 % of the disk, or 1GiB if that
    /// is more, but at most a tenth]
    #[arg(
        long = "disk-reserve",
        value_name = "SIZE",
        env = "CLOCKWISE_DISK_RESERVE",
        value_parser = parse_size::<u64>,
        help_heading = "Storage"
    )]
    #[serde(rename = "disk_reserve", deserialize_with = "given::size_or_none")]
    pub disk_reserve_bytes: Option<u64>,
    /// Disk space for writes that are held for one server that is down, such as 1GiB; four times as much for all [default: 1GiB]
    #[arg(
        long = "hints",
        value_name = "SIZE",
        env = "CLOCKWISE_HINTS",
        value_parser = parse_size::<u64>,
        help_heading = "Storage"
    )]
    #[serde(rename = "hints", deserialize_with = "given::size")]
    pub hint_bytes: u64,
    /// Compression of new tables: none, lz4, zstd, or zstd:LEVEL with a level from 1 to 19 [default: lz4]
    #[arg(
        long,
        value_name = "NAME",
        env = "CLOCKWISE_COMPRESSION",
        value_parser = parse_compression,
        help_heading = "Storage"
    )]
    #[serde(deserialize_with = "given::compression")]
    pub compression: Compression,
    /// Shard threads, 1 to 16 [default: one per core]
    #[arg(long, value_name = "N", env = "CLOCKWISE_SHARDS", help_heading = "Storage")]
    #[serde(deserialize_with = "given::number")]
    pub shards: usize,

    /// Data centre [default: dc1]
    #[arg(long, value_name = "NAME", env = "CLOCKWISE_DC", help_heading = "Place in the cluster")]
    #[serde(deserialize_with = "given::name")]
    pub dc: String,
    /// Most bytes that the server fetches in a second from other data centres, to repair its data and for changes of the
    /// cluster, such as 20MiB [default: no limit]
    #[arg(
        long = "dc-copy-limit",
        value_name = "SIZE",
        env = "CLOCKWISE_DC_COPY_LIMIT",
        value_parser = parse_size::<u64>,
        help_heading = "Place in the cluster"
    )]
    #[serde(deserialize_with = "given::size_or_none")]
    pub dc_copy_limit: Option<u64>,
    /// Rack [default: rack1]
    #[arg(long, value_name = "NAME", env = "CLOCKWISE_RACK", help_heading = "Place in the cluster")]
    #[serde(deserialize_with = "given::name")]
    pub rack: String,
    /// Share of the data, relative to the other servers [default: by the size of the machine]
    #[arg(long, value_name = "N", env = "CLOCKWISE_WEIGHT", help_heading = "Place in the cluster")]
    #[serde(deserialize_with = "given::number_or_none")]
    pub weight: Option<u16>,

    /// Level of reads that name none: one, quorum, all, local_quorum, each_quorum or a number, with :strict behind it
    /// [default: quorum]
    #[arg(long, value_name = "LEVEL", env = "CLOCKWISE_READ_LEVEL", value_parser = parse_level, help_heading = "Requests")]
    #[serde(deserialize_with = "given::level")]
    pub read_level: Level,
    /// Level of writes that name none [default: quorum]
    #[arg(long, value_name = "LEVEL", env = "CLOCKWISE_WRITE_LEVEL", value_parser = parse_level, help_heading = "Requests")]
    #[serde(deserialize_with = "given::level")]
    pub write_level: Level,
    /// Deadline of requests that name none, in milliseconds or like 2s [default: 1500]
    #[arg(long, value_name = "TIME", env = "CLOCKWISE_TIMEOUT_MS", value_parser = parse_ms, help_heading = "Requests")]
    #[serde(deserialize_with = "given::ms")]
    pub timeout_ms: u64,
    /// Consistency of read-modify-write commands, such as INCR and SET NX. `linearizable` keeps locks and counters right;
    /// `available` goes on without a majority of a key's owners, and may lose updates [default: linearizable]
    #[arg(
        long,
        value_name = "HOW",
        env = "CLOCKWISE_RMW",
        value_parser = EnumValueParser::<RmwName>::new().map(Rmw::from),
        ignore_case = true,
        help_heading = "Requests"
    )]
    #[serde(deserialize_with = "given::rmw")]
    pub rmw: Rmw,
    /// Most entries that are shown of the vector clock of a value. It has nothing to do with the time of day [default: 10]
    #[arg(long, value_name = "N", env = "CLOCKWISE_CLOCK_THRESHOLD", help_heading = "Requests")]
    #[serde(deserialize_with = "given::number")]
    pub clock_threshold: usize,

    /// Time between two rounds of gossip, in milliseconds or like 1s [default: 200]
    #[arg(long, value_name = "TIME", env = "CLOCKWISE_GOSSIP_INTERVAL_MS", value_parser = parse_ms, help_heading = "Failures")]
    #[serde(deserialize_with = "given::ms")]
    pub gossip_interval_ms: u64,
    /// Time after which a server without a heartbeat counts as down, in milliseconds or like 5s; at least five
    /// gossip intervals [default: 3000]
    #[arg(long, value_name = "TIME", env = "CLOCKWISE_DOWN_AFTER_MS", value_parser = parse_ms, help_heading = "Failures")]
    #[serde(deserialize_with = "given::ms")]
    pub down_after_ms: u64,

    /// Let the cluster grow and shrink by itself, up to this many servers [default: it does not]
    #[arg(long, value_name = "N", env = "CLOCKWISE_AUTOSCALE_MAX", help_heading = "Automatic scaling")]
    #[serde(deserialize_with = "given::number_or_none")]
    pub autoscale_max: Option<u16>,
    /// The least number of servers [default: 1]
    #[arg(long, value_name = "N", env = "CLOCKWISE_AUTOSCALE_MIN", help_heading = "Automatic scaling")]
    #[serde(deserialize_with = "given::number")]
    pub autoscale_min: u16,
    /// Highest CPU load that servers should have, in percent [default: 60]
    #[arg(long, value_name = "PERCENT", env = "CLOCKWISE_AUTOSCALE_CPU", value_parser = autoscale::parse_percent, help_heading = "Automatic scaling")]
    #[serde(deserialize_with = "autoscale::percent")]
    pub autoscale_cpu: u32,
    /// How much of the memory for caches indexes and filters should take at most, in percent [default: 80]
    #[arg(
        long,
        value_name = "PERCENT",
        env = "CLOCKWISE_AUTOSCALE_MEMORY",
        value_parser = autoscale::parse_percent,
        help_heading = "Automatic scaling"
    )]
    #[serde(deserialize_with = "autoscale::percent")]
    pub autoscale_memory: u32,
    /// How full disks should be at most, in percent [default: 70]
    #[arg(
        long,
        value_name = "PERCENT",
        env = "CLOCKWISE_AUTOSCALE_DISK",
        value_parser = autoscale::parse_percent,
        help_heading = "Automatic scaling"
    )]
    #[serde(deserialize_with = "autoscale::percent")]
    pub autoscale_disk: u32,
    /// Most reads and writes of clients that a server should have in a second [default: their number does not matter]
    #[arg(
        long,
        value_name = "N",
        env = "CLOCKWISE_AUTOSCALE_OPERATIONS",
        help_heading = "Automatic scaling"
    )]
    #[serde(deserialize_with = "given::number_or_none")]
    pub autoscale_operations: Option<u32>,
    /// Time for which the load must have been low before a server is removed, in milliseconds or like 5m
    /// [default: 300000]
    #[arg(
        long,
        value_name = "TIME",
        env = "CLOCKWISE_AUTOSCALE_COOL_DOWN_MS",
        value_parser = parse_ms,
        help_heading = "Automatic scaling"
    )]
    #[serde(deserialize_with = "given::ms")]
    pub autoscale_cool_down_ms: u64,
    /// Remove a server only if the others then have less than this much of their targets, in percent [default: 70]
    #[arg(
        long,
        value_name = "PERCENT",
        env = "CLOCKWISE_AUTOSCALE_SPARE",
        value_parser = autoscale::parse_percent,
        help_heading = "Automatic scaling"
    )]
    #[serde(deserialize_with = "autoscale::percent")]
    pub autoscale_spare: u32,
    /// Program that starts and stops servers. Without one, this server only says what it would do
    #[arg(
        long,
        value_name = "FILE",
        env = "CLOCKWISE_AUTOSCALE_COMMAND",
        help_heading = "Automatic scaling"
    )]
    pub autoscale_command: Option<PathBuf>,
    /// Time in which a server that the program starts must wait to be added, in milliseconds or like 5m
    /// [default: 300000]
    #[arg(
        long,
        value_name = "TIME",
        env = "CLOCKWISE_AUTOSCALE_TIMEOUT_MS",
        value_parser = parse_ms,
        help_heading = "Automatic scaling"
    )]
    #[serde(deserialize_with = "given::ms")]
    pub autoscale_timeout_ms: u64,

    /// Which logs: error, warn, info, debug, trace, or filters such as `info,clockwise::peer=debug`
    /// [default: info]
    #[arg(long, value_name = "LEVEL", env = "CLOCKWISE_LOG_LEVEL", help_heading = "Logs")]
    #[serde(deserialize_with = "given::name")]
    pub log_level: String,
    /// How they are written, to stderr [default: text]
    #[arg(
        long,
        value_name = "FORMAT",
        env = "CLOCKWISE_LOG_FORMAT",
        ignore_case = true,
        help_heading = "Logs"
    )]
    #[serde(deserialize_with = "given::log_format")]
    pub log_format: LogFormat,

    /// Delay what arrives from servers in other data centres by this many milliseconds. For `dev` and tests, not in the file
    #[arg(long, value_name = "TIME", value_parser = parse_ms, hide = true)]
    #[serde(skip)]
    pub delay_ms: u64,

    // `check` works out the following fields from the settings above.
    /// Where the server listens: from `host`, `port` and the four `listen_` settings.
    #[arg(skip = Listen::default())]
    #[serde(skip)]
    pub listen: Listen,
    /// Where others reach the server: from `listen` and `advertise_host`.
    #[arg(skip = Listen::default().addresses())]
    #[serde(skip)]
    pub advertise: Addresses,
    /// The cluster secret, from its text or its file; may be empty while everything is on loopback.
    #[arg(skip)]
    #[serde(skip)]
    pub cluster_secret: Vec<u8>,
    /// The policy of automatic scaling, from the settings that begin with `autoscale`.
    #[arg(skip)]
    #[serde(skip)]
    pub autoscale: Option<Policy>,
    /// `memory` or its default. [`Options::with_memory`] divides it.
    #[arg(skip)]
    #[serde(skip)]
    pub memory_bytes: usize,
}

impl Settings {
    /// The options of the storage engine that follow from the settings.
    pub(crate) fn store_options(&self) -> Options {
        let shards = self.shards.clamp(1, crate::limits::SHARDS);
        let options =
            Options { shards, compression: self.compression, ..Options::with_memory(self.memory_bytes) };
        match self.disk_reserve_bytes {
            // A reserve that the operator has set does not depend on the size of the disk.
            Some(reserve_bytes) => {
                Options { reserve_bytes, reserve_percent: 0, reserve_bytes_percent: 100, ..options }
            }
            None => options,
        }
    }

    /// Whether a client may use this password. Without a configured one any is right, as in Redis. The time does not
    /// depend on how much of it is right.
    pub(crate) fn is_password(&self, given: &[u8]) -> bool {
        self.password.as_ref().is_none_or(|expected| expected.as_bytes().ct_eq(given).into())
    }
}

impl Default for Settings {
    fn default() -> Settings {
        let listen = Listen::default();
        Settings {
            data_dir: PathBuf::from("clockwise-data/server"),
            host: listen.cluster.ip(),
            port: listen.cluster.port(),
            listen_peer: None,
            listen_cluster: None,
            listen_plain: None,
            listen_http: None,
            advertise_host: None,
            seeds: Vec::new(),
            cluster_secret_text: None,
            cluster_secret_file: None,
            password: None,
            password_file: None,
            insecure: false,
            node_id: None,
            max_connections: 10_000,
            client_memory_bytes: CLIENT_MEMORY_BYTES,
            io_uring: true,
            batch_scheduling: true,
            durability: Durability::Sync,
            sync_every_ms: 1_000,
            memory: None,
            disk_reserve_bytes: None,
            hint_bytes: 1 << 30,
            compression: Compression::Lz4,
            shards: default_shards(1),
            dc: "dc1".to_owned(),
            dc_copy_limit: None,
            rack: "rack1".to_owned(),
            weight: None,
            read_level: Level::DEFAULT,
            write_level: Level::DEFAULT,
            timeout_ms: DEFAULT_TIMEOUT_MS,
            rmw: Rmw::Linearizable,
            clock_threshold: CLOCK_PAIRS,
            gossip_interval_ms: GOSSIP_INTERVAL_MS,
            down_after_ms: DOWN_AFTER_MS,
            autoscale_max: None,
            autoscale_min: 1,
            autoscale_cpu: 60,
            autoscale_memory: 80,
            autoscale_disk: 70,
            autoscale_operations: None,
            autoscale_cool_down_ms: SCALE_COOL_DOWN_MS,
            autoscale_spare: 70,
            autoscale_command: None,
            autoscale_timeout_ms: 300_000,
            log_level: "info".to_owned(),
            log_format: LogFormat::Text,
            delay_ms: 0,
            listen,
            advertise: listen.addresses(),
            cluster_secret: Vec::new(),
            autoscale: None,
            memory_bytes: 320 << 20,
        }
    }
}

// Secrets stay out of logs.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").field("data_dir", &self.data_dir).finish_non_exhaustive()
    }
}

impl Default for Listen {
    fn default() -> Listen {
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Listen { peer: at(9001), cluster: at(7001), plain: at(6001), http: at(8001) }
    }
}

impl Listen {
    /// The four sockets and their names.
    pub fn named(&self) -> [(&'static str, SocketAddr); 4] {
        [("peer", self.peer), ("cluster", self.cluster), ("plain", self.plain), ("http", self.http)]
    }

    /// The addresses that are advertised by default.
    pub fn addresses(&self) -> Addresses {
        Addresses {
            peer: self.peer.to_string(),
            cluster: self.cluster.to_string(),
            plain: self.plain.to_string(),
            http: self.http.to_string(),
        }
    }
}

/// The cores of the machine, divided between `servers` servers; at most the number of cells.
pub fn default_shards(servers: usize) -> usize {
    // A part of a core needs a shard too, or it would stay unused.
    let cores = machine_millicores().map_or(1, |millicores| millicores.div_ceil(1_000) as usize);
    (cores / servers.max(1)).clamp(1, usize::from(CELLS))
}
