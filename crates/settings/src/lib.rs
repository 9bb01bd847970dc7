//! The settings of one server: declared, read and checked.
//!
//! Flags win over `CLOCKWISE_*` environment variables, these over the TOML file, and the file over the defaults.
//! [`load()`] puts them together and returns only settings that pass every check. This crate starts nothing and opens
//! no files except the configuration and the secrets that it names.
//!
//! The *run-time settings* can also be set for the whole cluster while it runs. They are no fields of [`Settings`], so
//! that nobody reads an outdated value. [`run_time`] says which value holds.
//!
//! The generated parsers are large and run rarely. In a crate of their own they are compiled without optimisation.
#![forbid(unsafe_code)]

mod advertise;
mod autoscale;
mod check;
mod duration;
mod error;
mod filter;
mod from_redis;
mod gone;
pub mod limits;
mod load;
mod login;
mod machine;
mod memory;
mod namespace_ports;
pub mod run_time;
mod sentinel;
mod size;
mod syntax;
mod text;
mod tls;
mod words;

#[cfg(test)]
mod tests;

pub use check::{Checked, LogSettings};
pub use check::{read_cluster_secret, read_password};
pub use clockwise_core::local::eviction::Eviction;
pub use duration::parse_ms;
pub use error::SettingsError;
pub use filter::parse_filter;
pub use from_redis::redis_advice;
pub use load::{Flags, listen_of_environment, load};
pub use machine::{memory_bytes as machine_memory_bytes, millicores as machine_millicores};
pub use memory::is_memory_scarce;
pub use run_time::standard_name;
pub use size::{ByteSize, DiskReserve};
pub use text::{decode_text, outer_space_warning, read_text};
pub use tls::{AuthClients, CertificateField, TlsMode, TlsSettings};
pub use words::{
    DurabilityName, LogFormat, PeerEncryption, compression_text, durability_text, parse_compression,
};

use clap::{ArgAction, Args};
use clockwise_core::{
    base::ids::NodeId,
    limits::{CELLS, CLOCK_PAIRS, DEFAULT_TIMEOUT_MS, DOWN_AFTER_MS, GOSSIP_INTERVAL_MS, SCALE_COOL_DOWN_MS},
    placement::layout::Addresses,
    protocol::request::Level,
    shard::Durability,
};
use clockwise_store::{Compression, Options};
use run_time::Row;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
};
use syntax::{FromFile, Millis, Name, OrAuto, OrNone, Percent, Size, Syntax, Value};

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

/// Declares [`Settings`], its defaults and its file. The flag is named after the field, and so is the key in the file
/// unless `as` gives another. The comment of a field is its text in `--help`. A [`Syntax`] says how a value is written.
/// The rows under `run_time` become [`OwnValues`], [`RunTimeValues`] and [`RUN_TIME_ROWS`].
macro_rules! settings {
    (
        $(heading($heading:expr) {$(
            $(#[$attribute:meta])*
            $field:ident $(as $key:literal)?: $type:ty = $default:expr => $syntax:ty, $value:literal, $variable:literal;
        )+})+
        run_time {$(heading($run_heading:expr) {$(
            $(#[$run_attribute:meta])*
            $name:literal $run_field:ident $(as $run_key:literal)?: $run_type:ty = $run_default:expr
                => $run_syntax:ty, $run_value:literal, $run_variable:literal;
        )+})+}
        not_in_file {$($(#[$other_attribute:meta])* $other:ident: $other_type:ty = $other_default:expr;)+}
    ) => {
        /// Everything that a server is told.
        #[derive(Args, Deserialize, Clone, PartialEq, Eq)]
        #[serde(from = "File")]
        pub struct Settings {
            $($(
                #[arg(long, env = $variable, value_name = $value, help_heading = $heading)]
                #[arg(value_parser = <$syntax as Syntax>::flag_parser())]
                $(#[$attribute])*
                pub $field: $type,
            )+)+
            /// This server's own values of the run-time settings.
            #[command(flatten)]
            pub own: OwnValues,
            $($(#[$other_attribute])* pub $other: $other_type,)+
        }

        /// The run-time settings that a server's flags, variables and file give. They win over the cluster's values.
        #[derive(Args, Clone, Default, PartialEq, Eq, Debug)]
        pub struct OwnValues {
            $($(
                #[arg(long = $name, env = $run_variable, value_name = $run_value, help_heading = $run_heading)]
                #[arg(value_parser = <$run_syntax as Syntax>::flag_parser())]
                $(#[$run_attribute])*
                $run_field: Option<<$run_syntax as Syntax>::Value>,
            )+)+
        }

        /// A value for each run-time setting.
        #[derive(Clone, PartialEq, Eq, Debug)]
        pub struct RunTimeValues {
            $($(#[doc = concat!("The value of `", stringify!($run_field), "`.")] pub $run_field: $run_type,)+)+
        }

        impl Default for RunTimeValues {
            fn default() -> RunTimeValues {
                RunTimeValues { $($($run_field: $run_default,)+)+ }
            }
        }

        /// All run-time settings.
        pub static RUN_TIME_ROWS: &[Row] = &[$($(Row {
            name: $name,
            parse: |values, text| <$run_syntax as Value>::parse(text).map(|value| values.$run_field = value),
            text: |values| <$run_syntax as Value>::text(&values.$run_field),
            redis_text: |values| <$run_syntax as Value>::redis_text(&values.$run_field),
            parse_own: |own, text| <$run_syntax as Value>::parse(text).map(|value| own.$run_field = Some(value)),
            take_own: |values, own| own.$run_field.as_ref().map(|value| values.$run_field.clone_from(value)).is_some(),
        },)+)+];

        /// What the configuration file sets.
        #[derive(Deserialize, Default)]
        #[serde(deny_unknown_fields)]
        struct File {
            $($($(#[serde(rename = $key)])? $field: Option<FromFile<$syntax>>,)+)+
            $($($(#[serde(rename = $run_key)])? $run_field: Option<FromFile<$run_syntax>>,)+)+
        }

        impl From<File> for Settings {
            fn from(file: File) -> Settings {
                Settings {
                    $($($field: file.$field.map_or_else(|| $default, |value| value.0.into()),)+)+
                    own: OwnValues { $($($run_field: file.$run_field.map(|value| value.0),)+)+ },
                    $($other: $other_default,)+
                }
            }
        }
    };
}

// Each row: `field: type = default => syntax, name of the value in --help, variable`.
settings! {
    heading(None::<&str>) {
        /// Data folder; made if it is not there [default: clockwise-data/server in the current folder]
        #[arg(long = "data")]
        data_dir as "data": PathBuf = PathBuf::from("clockwise-data/server") => PathBuf, "DIR", "CLOCKWISE_DATA";
    }

    heading("Addresses") {
        /// Address that all four sockets bind to [default: 127.0.0.1]
        host: IpAddr = Listen::default().cluster.ip() => IpAddr, "IP", "CLOCKWISE_HOST";
        /// Port for Redis cluster clients; plain Redis clients 1000 below, HTTP 1000 above, other servers 2000 above
        /// [default: 7001]
        port: u16 = Listen::default().cluster.port() => u16, "PORT", "CLOCKWISE_PORT";
        /// Socket for other servers, if not as --host and --port say
        listen_peer: Option<SocketAddr> = None => SocketAddr, "IP:PORT", "CLOCKWISE_LISTEN_PEER";
        /// Socket for Redis cluster clients
        listen_cluster: Option<SocketAddr> = None => SocketAddr, "IP:PORT", "CLOCKWISE_LISTEN_CLUSTER";
        /// Socket for plain Redis clients
        listen_plain: Option<SocketAddr> = None => SocketAddr, "IP:PORT", "CLOCKWISE_LISTEN_PLAIN";
        /// Socket for HTTP
        listen_http: Option<SocketAddr> = None => SocketAddr, "IP:PORT", "CLOCKWISE_LISTEN_HTTP";
        /// A further port for Redis clients, who are in this namespace without a login. Separate several by commas
        #[arg(value_delimiter = ',')]
        namespace_port: Vec<String> = Vec::new() => Vec<String>, "NAME=[IP:]PORT", "CLOCKWISE_NAMESPACE_PORT";
        /// Host name or address under which others reach this server [default: the address bound to]
        advertise_host: Option<String> = None => String, "HOST", "CLOCKWISE_ADVERTISE_HOST";
        /// How long DNS may cache the advertised name, in milliseconds or like 30s. After a restart, clients are sent to other
        /// servers for this time. For servers whose address changes [default: 0]
        dns_cache_ms: u64 = 0 => Millis, "TIME", "CLOCKWISE_DNS_CACHE_MS";
        /// Where other servers of the cluster may be found, separated by commas: host, and their port for servers if it is not
        /// the same as here. Used by new servers, and when the others are not where they were. A name with several
        /// addresses counts for all of them
        #[arg(value_delimiter = ',')]
        seeds: Vec<String> = Vec::new() => Vec<String>, "HOST[:PORT]", "CLOCKWISE_SEEDS";
    }

    heading("Failover of clients") {
        /// Port on which this server answers as a Redis Sentinel, usually 26379. The name of a master is a namespace, or
        /// `default` for the sharded keyspace
        sentinel_port: Option<String> = None => Name, "[IP:]PORT", "CLOCKWISE_SENTINEL_PORT";
        /// A further name of a master, such as mymaster=jobs. Separate several by commas
        #[arg(value_delimiter = ',')]
        sentinel_alias: Vec<String> = Vec::new() => Vec<String>, "ALIAS=NAME", "CLOCKWISE_SENTINEL_ALIAS";
        /// Whether the Sentinel port demands the login of some user [default: false]
        #[arg(action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
        sentinel_login: bool = false => bool, "BOOL", "CLOCKWISE_SENTINEL_LOGIN";
        /// Whether Sentinels list this server as a replica where another one is the master. It then reports the role `slave`
        /// [default: true]
        #[arg(action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
        sentinel_replica: bool = true => bool, "BOOL", "CLOCKWISE_SENTINEL_REPLICA";
        /// Whether a server that reaches no majority closes the connections of applications, so that they go to another
        /// server [default: true with --sentinel-port, else false]
        #[arg(action = ArgAction::Set, num_args = 0..=1, default_missing_value = "true")]
        close_when_cut_off: Option<bool> = None => bool, "BOOL", "CLOCKWISE_CLOSE_WHEN_CUT_OFF";
    }

    heading("Safety") {
        /// Secret that all servers of the cluster share. Others on this machine can see flags: prefer a file
        #[arg(long = "cluster-secret", hide_env_values = true)]
        cluster_secret_text as "cluster_secret": Option<String> = None => String, "TEXT", "CLOCKWISE_CLUSTER_SECRET";
        /// File with the cluster secret
        cluster_secret_file: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_CLUSTER_SECRET_FILE";
        /// File with a second cluster secret, to change the secret without a restart. The file may be missing
        cluster_secret_extra_file: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_CLUSTER_SECRET_EXTRA_FILE";
        /// When links between servers are encrypted [default: auto]
        #[arg(ignore_case = true)]
        peer_encryption: PeerEncryption = PeerEncryption::Auto => PeerEncryption, "WHEN", "CLOCKWISE_PEER_ENCRYPTION";
        /// Password that clients must give with AUTH. Others on this machine can see flags: prefer a file
        #[arg(hide_env_values = true)]
        password: Option<String> = None => String, "TEXT", "CLOCKWISE_PASSWORD";
        /// File with the password
        password_file: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_PASSWORD_FILE";
        /// Bind to addresses beyond loopback even without secret and password
        #[arg(action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
        insecure: bool = false => bool, "BOOL", "CLOCKWISE_INSECURE";
        /// Further names under which HTTP is served without a password, separated by commas. With this setting /v1/kv
        /// refuses other names for all clients, not only for browsers
        #[arg(value_delimiter = ',')]
        http_allowed_hosts: Vec<String> = Vec::new() => Vec<String>, "NAME", "CLOCKWISE_HTTP_ALLOWED_HOSTS";
        /// Refuse to start unless the data folder is that of this node (40 hex digits)
        node_id: Option<NodeId> = None => NodeId, "ID", "CLOCKWISE_NODE_ID";
        /// Memory that all client connections may hold together, such as 1GiB: replies that they have not read, and commands
        /// that wait behind these; beyond it the connections that hold most are closed. Less with under 1GiB of memory
        /// [default: 256MiB]
        #[arg(long = "client-memory")]
        client_memory_bytes as "client_memory": usize = memory::DEFAULTS.client_bytes => Size<usize>, "SIZE", "CLOCKWISE_CLIENT_MEMORY";
        /// Whether each of several namespaces leaves some of --max-connections and --client-memory to the others
        /// [default: true]
        #[arg(action = ArgAction::Set)]
        namespace_reserve: bool = true => bool, "BOOL", "CLOCKWISE_NAMESPACE_RESERVE";
    }

    heading("TLS for clients") {
        /// PEM file with the server's certificate and its chain. All ports for clients then speak TLS. The files
        /// are read again every 10 seconds and on SIGHUP
        tls_cert_file: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_TLS_CERT_FILE";
        /// PEM file with the private key of the certificate, without a passphrase
        tls_key_file: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_TLS_KEY_FILE";
        /// PEM file with the authorities that issue the certificates of clients
        tls_ca_cert_file: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_TLS_CA_CERT_FILE";
        /// Whether clients must show a certificate [default: yes with --tls-ca-cert-file, else no]
        #[arg(ignore_case = true)]
        tls_auth_clients: Option<AuthClients> = None => AuthClients, "WHETHER", "CLOCKWISE_TLS_AUTH_CLIENTS";
        /// The part of a client's certificate that names the user whom it logs in [default: off]
        #[arg(ignore_case = true)]
        tls_auth_clients_user: CertificateField = CertificateField::Off => CertificateField, "FIELD", "CLOCKWISE_TLS_AUTH_CLIENTS_USER";
        /// Whether clients must use TLS [default: required with a certificate]
        #[arg(ignore_case = true)]
        tls: Option<TlsMode> = None => TlsMode, "MODE", "CLOCKWISE_TLS";
    }

    heading("Performance") {
        /// Batches the calls of sockets and reads the disk without threads, where the system allows io_uring [default: true]
        #[arg(action = ArgAction::Set)]
        io_uring: bool = true => bool, "BOOL", "CLOCKWISE_IO_URING";
        /// Lets busy threads wait for their core instead of preempting others, and sleep for a moment on a crowded core
        /// [default: true]
        #[arg(action = ArgAction::Set)]
        batch_scheduling: bool = true => bool, "BOOL", "CLOCKWISE_BATCH_SCHEDULING";
    }

    heading("Storage") {
        /// Acknowledge a write after the sync of its log, or at once and sync from time to time [default: sync]
        #[arg(ignore_case = true)]
        durability: Durability = Durability::Sync => Durability, "WHEN", "CLOCKWISE_DURABILITY";
        /// Longest time between syncs with --durability periodic, in milliseconds or like 2s [default: 1000]
        sync_every_ms: u64 = 1_000 => Millis, "TIME", "CLOCKWISE_SYNC_EVERY_MS";
        /// Memory for data, such as 1GiB: three fifths for what is not yet in tables, two for what is read of them, with their
        /// indexes and filters. Less with under 1GiB of memory [default: 320MiB]
        memory: Option<ByteSize> = None => ByteSize, "SIZE", "CLOCKWISE_MEMORY";
        /// Shard threads, 1 to 16 [default: one per core]
        shards: usize = default_shards(1) => usize, "N", "CLOCKWISE_SHARDS";
    }

    heading("Place in the cluster") {
        /// Data centre [default: dc1]
        dc: String = "dc1".to_owned() => Name, "NAME", "CLOCKWISE_DC";
        /// Rack [default: rack1]
        rack: String = "rack1".to_owned() => Name, "NAME", "CLOCKWISE_RACK";
        /// Share of the data, relative to the other servers [default: by the size of the machine]
        weight: Option<u16> = None => u16, "N", "CLOCKWISE_WEIGHT";
    }

    heading("Requests") {
        /// Most entries that are shown of the vector clock of a value. It has nothing to do with the time of day [default: 10]
        clock_threshold: usize = CLOCK_PAIRS => usize, "N", "CLOCKWISE_CLOCK_THRESHOLD";
    }

    heading("Failures") {
        /// Time between two rounds of gossip, in milliseconds or like 1s [default: 200]
        gossip_interval_ms: u64 = GOSSIP_INTERVAL_MS => Millis, "TIME", "CLOCKWISE_GOSSIP_INTERVAL_MS";
        /// Time after which a server without a heartbeat counts as down, in milliseconds or like 5s; at least five
        /// gossip intervals [default: 3000]
        down_after_ms: u64 = DOWN_AFTER_MS => Millis, "TIME", "CLOCKWISE_DOWN_AFTER_MS";
    }

    heading("Automatic scaling") {
        /// Program that starts and stops servers, once --autoscale-max is set here or for the cluster. Without one,
        /// this server only says what it would do
        autoscale_command: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_AUTOSCALE_COMMAND";
        /// Instead of a program: the StatefulSet whose pods are added and removed. This server runs in it, or under its service
        autoscale_statefulset: Option<String> = None => Name, "NAME", "CLOCKWISE_AUTOSCALE_STATEFULSET";
        /// Time in which a server that the program starts must wait to be added, in milliseconds or like 5m
        /// [default: 300000]
        autoscale_timeout_ms: u64 = 300_000 => Millis, "TIME", "CLOCKWISE_AUTOSCALE_TIMEOUT_MS";
    }

    heading("Logs") {
        /// How they are written, to stderr [default: text]
        #[arg(ignore_case = true)]
        log_format: LogFormat = LogFormat::Text => LogFormat, "FORMAT", "CLOCKWISE_LOG_FORMAT";
        /// File that gets a JSON line for each administration command, failed login and refusal
        audit_log: Option<PathBuf> = None => PathBuf, "FILE", "CLOCKWISE_AUDIT_LOG";
    }

    // Each row: `name`, and then as above. A row may depend on earlier rows, as the minimum does on the maximum.
    run_time {
        heading("Safety") {
            /// Client connections at the same time [default: 10000]
            "max-connections" max_connections: usize = 10_000 => usize, "N", "CLOCKWISE_MAX_CONNECTIONS";
        }

        heading("Storage") {
            /// Free disk space below which writes are refused, such as 10GiB or 20%; reads go on [default: 5 % of the disk,
            /// or 1GiB if that is more, but at most a tenth]
            "disk-reserve" disk_reserve: Option<DiskReserve> = None => OrAuto<DiskReserve>, "SIZE", "CLOCKWISE_DISK_RESERVE";
            /// Which keys are deleted when disk space is short, for caches: none; allkeys-lru, allkeys-lfu, volatile-lru or
            /// volatile-lfu, the least used; volatile, those that expire first; or all, those that were written first [default: none]
            "eviction" eviction: Eviction = Eviction::None => Eviction, "POLICY", "CLOCKWISE_EVICTION";
            /// Size of a cache: with --eviction, keys are also deleted when the data of this server takes more disk space than
            /// this, such as 2GiB [default: none]
            "evict-above" evict_above_bytes as "evict_above": Option<u64> = None => OrNone<Size<u64>>, "SIZE", "CLOCKWISE_EVICT_ABOVE";
            /// Disk space for writes that are held for one server that is down, such as 1GiB; four times as much for all [default: 1GiB]
            "hints" hint_bytes as "hints": u64 = 1 << 30 => Size<u64>, "SIZE", "CLOCKWISE_HINTS";
            /// Compression of new tables: none, lz4, zstd, or zstd:LEVEL with a level from 1 to 19 [default: lz4]
            "compression" compression: Compression = Compression::Lz4 => Compression, "NAME", "CLOCKWISE_COMPRESSION";
            /// Replaces lz4 in the oldest tables while the data is larger than the machine's memory [default: zstd:1]
            "cold-compression" cold_compression: Compression = Compression::COLD => Compression, "NAME", "CLOCKWISE_COLD_COMPRESSION";
            /// Time within which deleted, replaced and expired values leave the files once all owners have removed them, such as 7d; each
            /// half of it may rewrite all data [default: none, they leave when that costs little]
            "erase-within-ms" erase_within_ms: Option<u64> = None => OrNone<Millis>, "TIME", "CLOCKWISE_ERASE_WITHIN_MS";
        }

        heading("Place in the cluster") {
            /// Most bytes that the server fetches in a second from other data centres, to repair its data and for changes of the
            /// cluster, such as 20MiB [default: no limit]
            "dc-copy-limit" dc_copy_limit: Option<u64> = None => OrNone<Size<u64>>, "SIZE", "CLOCKWISE_DC_COPY_LIMIT";
            /// Most bytes that the server sends and receives in a second for repairs, hints and changes of the cluster, such as
            /// 50MiB [default: what clients leave]
            "transfer-limit" transfer_limit: Option<u64> = None => OrNone<Size<u64>>, "SIZE", "CLOCKWISE_TRANSFER_LIMIT";
        }

        heading("Requests") {
            /// Level of reads that name none: one, quorum, all, local_quorum, each_quorum or a number. With :strict behind it
            /// only owners count; with :sloppy or nothing, stand-ins too [default: quorum:strict; for CW.GET quorum:sloppy]
            "read-level" read_level: Level = Level::DEFAULT => Level, "LEVEL", "CLOCKWISE_READ_LEVEL";
            /// Level of writes that name none [default: quorum:strict; for CW.SET and CW.DEL quorum:sloppy]
            "write-level" write_level: Level = Level::DEFAULT => Level, "LEVEL", "CLOCKWISE_WRITE_LEVEL";
            /// Deadline of requests that name none, in milliseconds or like 2s [default: 1500]
            "timeout-ms" timeout_ms: u64 = DEFAULT_TIMEOUT_MS => Millis, "TIME", "CLOCKWISE_TIMEOUT_MS";
        }

        heading("Automatic scaling") {
            /// Let the cluster grow and shrink by itself, up to this many servers [default: it does not]
            "autoscale-max" autoscale_max: Option<u16> = None => OrNone<u16>, "N", "CLOCKWISE_AUTOSCALE_MAX";
            /// The least number of servers [default: 1]
            "autoscale-min" autoscale_min: u16 = 1 => u16, "N", "CLOCKWISE_AUTOSCALE_MIN";
            /// Highest CPU load that servers should have, in percent [default: 60]
            "autoscale-cpu" autoscale_cpu: u32 = 60 => Percent, "PERCENT", "CLOCKWISE_AUTOSCALE_CPU";
            /// How much of the memory for caches indexes and filters should take at most, in percent [default: 80]
            "autoscale-memory" autoscale_memory: u32 = 80 => Percent, "PERCENT", "CLOCKWISE_AUTOSCALE_MEMORY";
            /// How full disks should be at most, in percent [default: 70]
            "autoscale-disk" autoscale_disk: u32 = 70 => Percent, "PERCENT", "CLOCKWISE_AUTOSCALE_DISK";
            /// Most reads and writes of clients that a server should have in a second [default: their number does not matter]
            "autoscale-operations" autoscale_operations: Option<u32> = None => OrNone<u32>, "N", "CLOCKWISE_AUTOSCALE_OPERATIONS";
            /// Time for which the load must have been low before a server is removed, in milliseconds or like 5m
            /// [default: 300000]
            "autoscale-cool-down-ms" autoscale_cool_down_ms: u64 = SCALE_COOL_DOWN_MS => Millis, "TIME", "CLOCKWISE_AUTOSCALE_COOL_DOWN_MS";
            /// Remove a server only if the others then have less than this much of their targets, in percent [default: 70]
            "autoscale-spare" autoscale_spare: u32 = 70 => Percent, "PERCENT", "CLOCKWISE_AUTOSCALE_SPARE";
        }

        heading("Logs") {
            /// Which logs: error, warn, info, debug, trace, or filters such as `info,clockwise::peer=debug`
            /// [default: info]
            "log-level" log_level: String = "info".to_owned() => Name, "LEVEL", "CLOCKWISE_LOG_LEVEL";
            /// Commands that take at least this many microseconds enter the slow log; -1 for none [default: 10000]
            #[arg(allow_negative_numbers = true)]
            "slowlog-log-slower-than" slowlog_log_slower_than: i64 = 10_000 => i64, "MICROSECONDS", "CLOCKWISE_SLOWLOG_LOG_SLOWER_THAN";
            /// Entries that the slow log keeps [default: 128]
            "slowlog-max-len" slowlog_max_len: usize = 128 => usize, "N", "CLOCKWISE_SLOWLOG_MAX_LEN";
            /// Entries that ACL LOG keeps [default: 128]
            "acllog-max-len" acllog_max_len: usize = 128 => usize, "N", "CLOCKWISE_ACLLOG_MAX_LEN";
        }
    }

    not_in_file {
        /// Delay what arrives from servers in other data centres by this many milliseconds. For `dev` and tests, not in the file
        #[arg(long, value_name = "TIME", value_parser = parse_ms, hide = true)]
        delay_ms: u64 = 0;
        /// The flag of Redis, which is refused with an explanation
        #[arg(long, value_name = "PORT", hide = true)]
        tls_port: Option<String> = None;

        // `check` derives the following fields from the settings above.
        /// Where the server listens: from `host`, `port` and the four `listen_` settings.
        #[arg(skip)]
        listen: Listen = Listen::default();
        /// The sockets of `namespace_port`, each with the name of its namespace.
        #[arg(skip)]
        namespace_sockets: Vec<(String, SocketAddr)> = Vec::new();
        /// The socket of `sentinel_port`.
        #[arg(skip)]
        sentinel_socket: Option<SocketAddr> = None;
        /// The name for which each `sentinel_alias` stands.
        #[arg(skip)]
        sentinel_aliases: BTreeMap<String, String> = BTreeMap::new();
        /// Where others reach the server: from `listen` and `advertise_host`.
        #[arg(skip)]
        advertise: Addresses = Listen::default().addresses();
        /// The cluster secret at the start, from its text or its file; may be empty while everything is on loopback.
        #[arg(skip)]
        cluster_secret: Vec<u8> = Vec::new();
        /// TLS for clients, from the settings that begin with `tls`.
        #[arg(skip)]
        client_tls: Option<TlsSettings> = None;
        /// `memory` or its default. [`Options::with_memory`] divides it.
        #[arg(skip)]
        memory_bytes: usize = memory::DEFAULTS.data_bytes;
        /// Bytes that may wait for the commit log.
        #[arg(skip)]
        log_backlog_bytes: usize = memory::DEFAULTS.log_bytes;
    }
}

impl Settings {
    /// `close_when_cut_off` or its default.
    pub fn closes_when_cut_off(&self) -> bool {
        self.close_when_cut_off.unwrap_or(self.sentinel_socket.is_some())
    }

    /// How many shards the server runs.
    pub fn shard_count(&self) -> usize {
        self.shards.clamp(1, crate::limits::SHARDS)
    }

    /// The options of the storage engine that follow from the settings.
    pub fn store_options(&self, values: &RunTimeValues) -> Options {
        let shards = self.shard_count();
        let part_bytes = match self.durability {
            Durability::Sync => clockwise_store::limits::PART_BYTES.real,
            Durability::Periodic => clockwise_store::limits::LARGE_PART_BYTES,
        };
        let options = Options {
            shards,
            compression: values.compression,
            cold_compression: values.cold_compression,
            erase_ticks: values.erase_within_ms.map(|ms| ms / 1_000),
            part_bytes,
            headroom_bytes: clockwise_core::limits::RECORD_BYTES,
            serial_full_merges: values.eviction != Eviction::None,
            ..Options::with_memory(self.memory_bytes)
        };
        match values.disk_reserve {
            Some(DiskReserve::Percent(reserve_percent)) => {
                Options { reserve_bytes: 0, reserve_percent, ..options }
            }
            Some(DiskReserve::Bytes(reserve_bytes)) => {
                Options { reserve_bytes, reserve_percent: 0, reserve_bytes_percent: 100, ..options }
            }
            None => options,
        }
    }
}

impl Default for Settings {
    fn default() -> Settings {
        File::default().into()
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
        self.addresses_as(|socket| socket.to_string())
    }

    fn addresses_as(&self, text: impl Fn(SocketAddr) -> String) -> Addresses {
        let [peer, cluster, plain, http] = self.named().map(|(_, socket)| text(socket));
        Addresses { peer, cluster, plain, http }
    }
}

/// The cores of the machine, divided between `servers` servers; at most the number of cells.
pub fn default_shards(servers: usize) -> usize {
    // A fraction of a core needs a shard too, or it would stay unused.
    let cores = machine_millicores().map_or(1, |millicores| millicores.div_ceil(1_000) as usize);
    (cores / servers.max(1)).clamp(1, usize::from(CELLS))
}
