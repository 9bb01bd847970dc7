//! What to use in place of the settings of Redis.

/// The most lines of a file that get advice.
const ADVISED_LINES: usize = 50;

/// Names in Redis, and the advice for them.
const ADVICE: &[(&str, &str)] = &[
    (
        "maxmemory",
        "data lives on disk: bound a cache with the settings eviction and evict-above, or with `clockwise namespace set --max-size`",
    ),
    ("maxmemory-policy", "use the setting eviction"),
    ("maxmemory-clients", "start the server with --client-memory"),
    ("maxclients", "use the setting max-connections"),
    ("loglevel", "use the setting log-level"),
    ("appendfsync", "start the server with --durability sync or periodic"),
    ("appendonly", "it is fixed: the commit log is always on, and --durability says when it is synced"),
    ("save dbfilename", "it is fixed: there are no RDB snapshots, use `clockwise backup`"),
    ("dir", "start the server with --data"),
    ("bind", "start the server with --host"),
    ("protected-mode", "addresses beyond loopback need a password, or --insecure"),
    ("requirepass", "start the server with --password-file"),
    ("aclfile", "the cluster stores its users: see `clockwise user`"),
    ("masterauth", "start the server with --cluster-secret-file"),
    ("replicaof slaveof", "there is no primary: `clockwise init --replicas` sets the number of copies"),
    ("min-replicas-to-write", "use the setting write-level"),
    (
        "cluster-enabled",
        "it is fixed: a server has one port for cluster clients and one for standalone clients",
    ),
    ("cluster-node-timeout", "start the server with --down-after-ms"),
    ("cluster-announce-ip cluster-announce-hostname", "start the server with --advertise-host"),
    ("io-threads", "start the server with --shards"),
    ("daemonize pidfile logfile", "it is fixed: the server stays in the foreground, and logs to stderr"),
    ("databases", "it is fixed at 16: `clockwise namespace` separates more applications"),
    (
        "timeout",
        "it is fixed: idle clients stay connected. The setting timeout-ms is the deadline of requests",
    ),
    ("proto-max-bulk-len", "it is fixed: split longer values over several keys or items"),
    ("lua-time-limit busy-reply-threshold", "it is fixed: split longer scripts"),
    (
        "latency-monitor-threshold latency-tracking",
        "it is fixed: latencies are in the slow log and in /metrics",
    ),
    ("notify-keyspace-events", "set it in a namespace, with CONFIG SET"),
    ("loadmodule", "there are no modules"),
];

/// The advice for a setting that Redis has, and Clockwise lacks or names differently. The name may be written as a flag.
pub fn redis_advice(name: &str) -> Option<&'static str> {
    let name = name.trim_start_matches('-').to_ascii_lowercase().replace('_', "-");
    ADVICE.iter().find(|(names, _)| names.split(' ').any(|known| known == name)).map(|(_, advice)| *advice)
}

/// The error for a file in the syntax of `redis.conf`. It quotes only known names, because the rest may be secret.
pub(super) fn redis_conf_error(text: &str) -> Option<String> {
    let mut lines = Vec::new();
    for (number, line) in (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.starts_with('#')) {
        let (name, value) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        if name.contains('=') || value.trim_start().starts_with('=') {
            return None;
        }
        let port = (name == "port")
            .then_some("--port is for cluster clients, and --listen-plain for standalone clients");
        lines
            .extend(redis_advice(name).or(port).map(|advice| format!("\n  line {number}, {name}: {advice}")));
    }
    lines.truncate(ADVISED_LINES);
    (!lines.is_empty()).then(|| {
        format!(
            "this looks like a redis.conf. Clockwise reads TOML, such as `max_connections = 500`, with the settings of \
             `clockwise start --help`. For some of these lines:{}",
            lines.concat()
        )
    })
}
