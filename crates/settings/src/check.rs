//! Checks the settings, and derives addresses and secrets from them.

use super::{
    ByteSize, Listen, LogFormat, RunTimeValues, Settings,
    advertise::{advertise, seeds},
    autoscale::policy,
    error::{SettingsError, refuse},
    filter::parse_filter,
    machine, memory, outer_space_warning, read_text,
};
use crate::limits::{CLIENT_MEMORY_LEAST_BYTES, DELAY_MS, SLOW_COMMANDS};
use clap::Args;
use clockwise_admin::names::normalised_name;
use clockwise_core::limits::{CELLS, MAX_TIMEOUT_MS, NAME_BYTES, SILENT_MS};
use clockwise_wire::limits::CREDENTIAL_BYTES;
use std::{fmt, net::SocketAddr, ops::RangeInclusive, os::unix::fs::PermissionsExt, path::Path};

/// Shortest cluster secret, in bytes.
const SECRET_BYTES_MIN: usize = 16;
/// Longest cluster secret, in bytes.
const SECRET_BYTES_MAX: usize = 4 * 1024;

/// Lowest limit for copying between data centres, in bytes a second: a single answer may take 256 KiB.
const DC_COPY_LIMIT_MIN: u64 = 64 << 10;
/// The lowest `erase-within-ms`. Removed keys reach the tables after up to 20 s, and merges begin at half of the deadline.
const ERASE_WITHIN_MS_MIN: u64 = 60_000;
/// The lowest `transfer-limit`. With less, requests for pages would time out.
const TRANSFER_LIMIT_MIN: ByteSize = ByteSize(1 << 20);

/// Least size of a cache, in bytes. A mistaken unit must not evict all keys.
const EVICT_ABOVE_MIN: ByteSize = ByteSize(16 << 20);

/// How logs are written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogSettings {
    /// A level or filters.
    pub filter: String,
    /// Text or JSON.
    pub format: LogFormat,
}

/// Settings that have passed every check.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checked {
    /// For the server.
    pub settings: Settings,
    /// For its logs.
    pub log: LogSettings,
    /// Settings that are accepted but are probably mistakes.
    pub warnings: Vec<String>,
}

/// Fills in the settings that follow from others, and refuses what cannot work or is not safe.
pub(super) fn check(mut settings: Settings) -> Result<Checked, SettingsError> {
    let s = &mut settings;
    s.listen = listen(s)?;
    let own = s.own.over_defaults();
    let log = LogSettings { filter: log_filter(&own)?, format: s.log_format };
    let warnings = warnings(s);
    s.advertise = advertise(&s.listen, s.advertise_host.as_deref())?;
    s.seeds = seeds(&s.seeds, s.listen.peer.port())?;
    let cluster_secret =
        secret("cluster-secret", &s.cluster_secret_text, s.cluster_secret_file.as_deref(), SECRET_BYTES_MAX)?;
    s.cluster_secret = cluster_secret.unwrap_or_default().into_bytes();
    s.password = secret("password", &s.password, s.password_file.as_deref(), CREDENTIAL_BYTES)?;
    s.memory_bytes = s.memory.map_or(s.memory_bytes, |size| size.0);
    (s.dc, s.rack) = (normalised_name(&s.dc), normalised_name(&s.rack));
    s.http_allowed_hosts = allowed_hosts(&s.http_allowed_hosts)?;
    bounds(s)?;
    run_time_bounds(&own)?;
    let scales =
        own.autoscale_max.is_some() || s.autoscale_command.is_some() || s.autoscale_statefulset.is_some();
    ensure(
        s.autoscale_command.is_none() || s.autoscale_statefulset.is_none(),
        "give either --autoscale-command or --autoscale-statefulset".to_owned(),
    )?;
    if scales {
        within("autoscale-timeout-ms", s.autoscale_timeout_ms, 1_000..=86_400_000)?;
    }
    s.client_tls = super::tls::client_tls(s)?;
    super::tls::check_scaling(s, scales)?;
    safety(s)?;
    s.namespace_sockets = super::namespace_ports::sockets(s)?;
    s.sentinel_socket = super::sentinel::socket(s)?;
    s.sentinel_aliases = super::sentinel::aliases(&s.sentinel_alias)?;
    Ok(Checked { settings, log, warnings })
}

pub(super) fn listen(settings: &Settings) -> Result<Listen, SettingsError> {
    let (host, base) = (settings.host, settings.port);
    let derived = |name: &str, own: Option<SocketAddr>, offset: i32| match own {
        Some(address) => Ok(address),
        None => match u16::try_from(i32::from(base) + offset) {
            Ok(port) if port > 0 => Ok(SocketAddr::new(host, port)),
            _ => refuse(format!("port {base} leaves no port for {name} ({offset:+}): give --listen-{name}")),
        },
    };
    let listen = Listen {
        peer: derived("peer", settings.listen_peer, 2_000)?,
        cluster: derived("cluster", settings.listen_cluster, 0)?,
        plain: derived("plain", settings.listen_plain, -1_000)?,
        http: derived("http", settings.listen_http, 1_000)?,
    };
    let named = listen.named();
    for (at, (name, address)) in named.iter().enumerate() {
        if address.port() == 0 {
            return refuse(format!("--listen-{name} {address}: port 0 cannot be advertised to others"));
        }
        if let Some((other, _)) = named[..at].iter().find(|(_, earlier)| earlier == address) {
            return refuse(format!("{other} and {name} cannot both listen on {address}"));
        }
    }
    Ok(listen)
}

fn allowed_hosts(given: &[String]) -> Result<Vec<String>, SettingsError> {
    let names = given.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
    let checked = |name: &str| {
        let is_name = name.starts_with(|c: char| c != '.')
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        // A URL may hold a password, so the value is not quoted.
        let why =
            "--http-allowed-hosts: write host names such as db.example.org, without scheme, port or wildcard";
        if is_name { Ok(name.to_owned()) } else { refuse(why) }
    };
    names.map(checked).collect()
}

fn secret(
    name: &str,
    text: &Option<String>,
    file: Option<&Path>,
    most_bytes: usize,
) -> Result<Option<String>, SettingsError> {
    let found = match (text, file) {
        (Some(_), Some(_)) => return refuse(format!("give either --{name} or --{name}-file")),
        (None, None) => return Ok(None),
        (Some(text), None) => text.clone(),
        // Two more bytes for the end of the line.
        (None, Some(file)) => match read_text(file, most_bytes as u64 + 2) {
            // Editors and `echo` add a line feed that is not part of the secret.
            Ok(text) => text.trim_end_matches(['\r', '\n']).to_owned(),
            Err(why) => return refuse(format!("--{name}-file {}: {why}", file.display())),
        },
    };
    if found.is_empty() || found.len() > most_bytes {
        return refuse(format!("the {name} is empty or longer than {most_bytes} bytes"));
    }
    Ok(Some(found))
}

/// Reads the password while the server runs. `None` if a start would not accept the file, or if it is a pipe, whose
/// second read may never end.
pub fn read_password(file: &Path) -> Option<String> {
    secret("password", &None, Some(file).filter(|file| file.is_file()), CREDENTIAL_BYTES).ok()?
}

/// Reads a cluster secret while the server runs. The error does not name the file.
pub fn read_cluster_secret(file: &Path) -> Result<Vec<u8>, String> {
    // Reading a pipe may never end.
    if !file.metadata().map_err(|error| error.to_string())?.is_file() {
        return Err("it is no regular file".to_owned());
    }
    let text = read_text(file, SECRET_BYTES_MAX as u64 + 2)?;
    let secret = text.trim_end_matches(['\r', '\n']);
    match (SECRET_BYTES_MIN..=SECRET_BYTES_MAX).contains(&secret.len()) {
        true => Ok(secret.into()),
        false => Err(format!("a cluster secret has {SECRET_BYTES_MIN} to {SECRET_BYTES_MAX} bytes")),
    }
}

/// Settings that are accepted but are probably mistakes.
fn warnings(settings: &Settings) -> Vec<String> {
    let files = [
        ("cluster-secret-file", &settings.cluster_secret_file),
        ("cluster-secret-extra-file", &settings.cluster_secret_extra_file),
        ("password-file", &settings.password_file),
        ("tls-key-file", &settings.tls_key_file),
    ];
    let spaced = files.into_iter().filter(|(name, _)| *name != "tls-key-file").filter_map(|(name, file)| {
        // A pipe can be read only once.
        let text =
            read_text(file.as_ref().filter(|file| file.is_file())?, SECRET_BYTES_MAX as u64 + 2).ok()?;
        outer_space_warning(&format!("the text in --{name}"), text.trim_end_matches(['\r', '\n']))
    });
    let open = files.into_iter().filter_map(|(name, file)| {
        let mode = std::fs::metadata(file.as_ref()?).ok()?.permissions().mode();
        let file = file.as_ref()?.display();
        (mode & 0o004 != 0).then(|| {
            format!(
                "every user of this machine can read --{name} {file}: take the right from them with chmod 600"
            )
        })
    });
    let memory = machine::memory_bytes().and_then(|has| memory_warning(settings, has));
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let provider = super::autoscale::provider_warning(settings);
    open.chain(spaced)
        .chain(memory)
        .chain(provider)
        .chain(super::sentinel::warning(settings))
        .chain(misspelt(names))
        .collect()
}

/// A warning if the budgets of the server exceed the bytes that its process may have.
pub(super) fn memory_warning(settings: &Settings, has: u64) -> Option<String> {
    let (data, clients) =
        (settings.memory.unwrap_or(ByteSize(settings.memory_bytes)), ByteSize(settings.client_memory_bytes));
    let all =
        [data.0, clients.0, settings.log_backlog_bytes].into_iter().fold(0, usize::saturating_add) as u64;
    (all > has).then(|| {
        format!(
            "--memory {data}, --client-memory {clients} and the commit log may take {} MiB, more than the {} MiB that this process may have",
            all >> 20,
            has >> 20
        )
    })
}

/// Environment variables that look like settings but are not.
fn misspelt(names: impl Iterator<Item = String>) -> impl Iterator<Item = String> {
    let known = Settings::augment_args(clap::Command::new("start"));
    let known: Vec<String> =
        known.get_arguments().filter_map(|arg| Some(arg.get_env()?.to_str()?.to_owned())).collect();
    // Kubernetes sets variables with these parts for each service.
    let of_a_service = |name: &str| name.contains("_SERVICE_") || name.contains("_PORT");
    names
        .filter(move |name| name.starts_with("CLOCKWISE_") && !known.contains(name))
        .filter(move |name| !OTHER_VARIABLES.contains(&name.as_str()) && !of_a_service(name))
        .map(|name| format!("{name} is in the environment, but there is no such setting"))
}

/// Variables that other commands read, and variables that one process sets for the next.
const OTHER_VARIABLES: [&str; 13] = [
    "CLOCKWISE_CONFIG",
    "CLOCKWISE_SERVER",
    "CLOCKWISE_USER",
    "CLOCKWISE_LOGIN_SECRET_FILE",
    "CLOCKWISE_CLIENT_TLS",
    "CLOCKWISE_CACERT",
    "CLOCKWISE_CLIENT_CERT",
    "CLOCKWISE_CLIENT_KEY",
    "CLOCKWISE_STARTUP_PASSWORD_FILE",
    "CLOCKWISE_URL_HOST",
    "CLOCKWISE_WHILE_NAME_EXISTS",
    "CLOCKWISE_BEGUN_ANEW",
    "CLOCKWISE_CANARY",
];

#[test]
fn only_misspelt_names_are_reported() {
    let names = [
        "CLOCKWISE_MEMROY",
        "CLOCKWISE_MEMORY",
        "CLOCKWISE_PORT_7001_TCP",
        "CLOCKWISE_SERVICE_HOST",
        "CLOCKWISE_USER",
        "CLOCKWISE_CACERT",
        "HOME",
    ];
    let told: Vec<String> = misspelt(names.into_iter().map(str::to_owned)).collect();
    assert!(matches!(told.as_slice(), [one] if one.contains("CLOCKWISE_MEMROY")), "{told:?}");
}

fn bounds(s: &Settings) -> Result<(), SettingsError> {
    let secret = s.cluster_secret.len();
    ensure(
        secret == 0 || secret >= SECRET_BYTES_MIN,
        format!("the cluster secret has {secret} bytes: take at least {SECRET_BYTES_MIN}"),
    )?;
    within("shards", s.shards, 1..=usize::from(CELLS))?;
    within("dns-cache-ms", s.dns_cache_ms, 0..=3_600_000)?;
    within("sync-every-ms", s.sync_every_ms, 1..=60_000)?;
    at_least("memory", ByteSize(s.memory_bytes), ByteSize(memory::DATA_LEAST_BYTES))?;
    ensure((1..=NAME_BYTES).contains(&s.dc.len()), format!("--dc: 1 to {NAME_BYTES} bytes"))?;
    ensure((1..=NAME_BYTES).contains(&s.rack.len()), format!("--rack: 1 to {NAME_BYTES} bytes"))?;
    at_least("weight", s.weight.unwrap_or(1), 1)?;
    at_least("clock-threshold", s.clock_threshold, 1)?;
    within("gossip-interval-ms", s.gossip_interval_ms, 20..=10_000)?;
    let down = s.down_after_ms;
    ensure(
        (SILENT_MS.max(5 * s.gossip_interval_ms)..=600_000).contains(&down),
        format!("--down-after-ms {down}: {SILENT_MS} to 600000, and at least five --gossip-interval-ms"),
    )?;
    ensure(s.delay_ms <= DELAY_MS, format!("--delay-ms {}: at most {DELAY_MS}", s.delay_ms))?;
    at_least("client-memory", ByteSize(s.client_memory_bytes), ByteSize(CLIENT_MEMORY_LEAST_BYTES))
}

/// The checks of the run-time settings, at the start and for every change.
pub(super) fn run_time_bounds(values: &RunTimeValues) -> Result<(), SettingsError> {
    ensure(
        values.dc_copy_limit.is_none_or(|bytes| bytes >= DC_COPY_LIMIT_MIN),
        format!("--dc-copy-limit: at least {}", ByteSize(DC_COPY_LIMIT_MIN as usize)),
    )?;
    if let Some(bytes) = values.transfer_limit {
        at_least("transfer-limit", ByteSize(bytes as usize), TRANSFER_LIMIT_MIN)?;
    }
    if let Some(ms) = values.erase_within_ms {
        at_least("erase-within-ms", ms, ERASE_WITHIN_MS_MIN)?;
    }
    if let Some(bytes) = values.evict_above_bytes {
        at_least("evict-above", ByteSize(bytes as usize), EVICT_ABOVE_MIN)?;
    }
    within("timeout-ms", values.timeout_ms, 1..=MAX_TIMEOUT_MS)?;
    at_least("max-connections", values.max_connections, 1)?;
    at_least("slowlog-log-slower-than", values.slowlog_log_slower_than, -1)?;
    within("slowlog-max-len", values.slowlog_max_len, 0..=SLOW_COMMANDS)?;
    within("acllog-max-len", values.acllog_max_len, 0..=crate::limits::ACL_LOG_ENTRIES)?;
    log_filter(values)?;
    policy(values).map(drop)
}

fn log_filter(values: &RunTimeValues) -> Result<String, SettingsError> {
    parse_filter(&values.log_level).map_err(|why| SettingsError(format!("--log-level: {why}")))
}

fn within<T: Ord + fmt::Display>(
    flag: &str,
    value: T,
    range: RangeInclusive<T>,
) -> Result<(), SettingsError> {
    ensure(range.contains(&value), format!("--{flag} {value}: {} to {}", range.start(), range.end()))
}

fn at_least<T: Ord + fmt::Display>(flag: &str, value: T, least: T) -> Result<(), SettingsError> {
    ensure(value >= least, format!("--{flag} {value}: at least {least}"))
}

fn ensure(holds: bool, otherwise: String) -> Result<(), SettingsError> {
    if holds { Ok(()) } else { refuse(otherwise) }
}

/// Ports that other machines can reach need a secret or a password.
fn safety(settings: &Settings) -> Result<(), SettingsError> {
    if settings.insecure {
        return Ok(());
    }
    for (name, address) in settings.listen.named() {
        let (missing, what) = match name {
            "peer" => (settings.cluster_secret.is_empty(), "--cluster-secret-file"),
            _ => (settings.password.is_none(), "--password-file"),
        };
        if missing && !address.ip().is_loopback() {
            return refuse(format!(
                "{name} would listen on {address}, which other machines can reach: give {what}, \
                 or --insecure if that is meant"
            ));
        }
    }
    Ok(())
}
