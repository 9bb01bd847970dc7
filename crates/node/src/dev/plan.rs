//! Which server gets which folder, ports and flags.

use super::{
    Dev,
    certificates::Certificates,
    place::DevFolder,
    process::{ServerSpec, find},
    shape::{SERVERS, Shape},
};
use clap::{Args, ValueEnum};
use clockwise::{
    folder,
    settings::{Listen, Settings, default_shards, read_cluster_secret},
};
use clockwise_admin::Credentials;
use clockwise_tls::client::Connector;
use std::{
    ffi::{OsStr, OsString},
    io,
    net::{Ipv4Addr, SocketAddr, TcpListener},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

/// The whole cluster.
#[derive(Debug)]
pub(super) struct DevPlan {
    pub(super) shape: Shape,
    pub(super) members: Vec<ServerSpec>,
    /// Servers that automatic scaling may add, or has added.
    pub(super) spares: Vec<ServerSpec>,
    /// This binary, to be started once for each server.
    pub(super) program: PathBuf,
    /// The password of the servers, and the file that holds it.
    pub(super) password: Option<(String, PathBuf)>,
    /// The files of `--tls`.
    pub(super) certificates: Option<Certificates>,
    pub(super) folder: PathBuf,
    /// Whether the cluster grows and shrinks by itself.
    pub(super) autoscale: bool,
    /// The namespace that has ports of its own.
    pub(super) namespace: Option<String>,
}

impl DevPlan {
    /// Plans all servers. Fails if their ports would be out of range.
    pub(super) fn new(place: &DevFolder, shape: Shape, dev: &Dev) -> io::Result<DevPlan> {
        let most = match dev.autoscale {
            true => most_servers(shape, dev)?,
            false => shape.servers,
        };
        let password = dev.password.read()?.map(|password| (password, place.password_file()));
        let (mut members, mut spares) = (Vec::new(), Vec::new());
        for number in 1..=SERVERS {
            let folder = place.path.join(format!("server{number}"));
            if number > most && !folder.exists() {
                continue;
            }
            let listen = listen(shape, number - 1).ok_or_else(|| {
                refused(format!("port {} leaves no room: take one from 1025 to 63000", shape.port))
            })?;
            let mut flags = flags(place, shape, dev, (number, &folder, &listen), password.is_some())?;
            if number > shape.servers {
                // A spare needs seeds to announce itself until it is a member.
                flags.extend(["--seeds".into(), seeds(&members).into()]);
            }
            let namespace_socket = dev.namespace.as_ref().map(|_| namespace_socket(&listen)).transpose()?;
            if let Some((name, socket)) = dev.namespace.as_ref().zip(namespace_socket) {
                flags.extend(["--namespace-port".into(), format!("{name}={}", socket.port()).into()]);
            }
            let sentinel_socket =
                listen.cluster.port().checked_sub(3_000).filter(|port| *port > 0 && dev.namespace.is_some());
            let sentinel_socket = sentinel_socket.map(|port| SocketAddr::new(listen.cluster.ip(), port));
            let log = place.path.join(format!("server{number}.log"));
            let member = ServerSpec { number, listen, namespace_socket, sentinel_socket, folder, log, flags };
            if number > shape.servers { spares.push(member) } else { members.push(member) }
        }
        let (program, folder) = (std::env::current_exe()?, place.path.clone());
        let certificates = dev.tls.then(|| Certificates::of(place));
        Ok(DevPlan {
            shape,
            members,
            spares,
            program,
            password,
            certificates,
            folder,
            autoscale: dev.autoscale,
            namespace: dev.namespace.clone(),
        })
    }

    /// How `dev` reaches its servers. It logs in by the cluster secret, which works whatever users there are. The files are
    /// read each time, because the secret may be changed. A server that was started elsewhere may lack TLS.
    pub(super) fn credentials(&self) -> Credentials {
        let flags = &self.members[0].flags;
        let files =
            ["--cluster-secret-file", "--cluster-secret-extra-file"].map(|flag| value_of(flags, flag));
        Credentials {
            secrets: files.iter().flatten().filter_map(|file| read_cluster_secret(file).ok()).collect(),
            tls: has_flag(flags, "--tls-cert-file").then(Connector::unverified),
            may_skip_tls: true,
            ..Credentials::with_password(self.password())
        }
    }

    /// The password for `AUTH`.
    pub(super) fn password(&self) -> Option<&str> {
        self.password.as_ref().map(|(password, _)| password.as_str())
    }

    /// The servers to start: the initial servers, then the spares that automatic scaling has added and that are still in use.
    pub(super) fn to_start(&self) -> impl Iterator<Item = &ServerSpec> {
        let in_use = |member: &&ServerSpec| member.folder.exists() && !folder::has_left(&member.folder);
        self.members.iter().chain(self.spares.iter().filter(in_use))
    }

    /// Gives the servers their Sentinel ports. A server whose port is taken goes without one, and gets a warning in the result.
    pub(super) fn claim_sentinel_ports(&mut self) -> Vec<String> {
        let (credentials, mut warnings) = (self.credentials(), Vec::new());
        for member in self.members.iter_mut().chain(&mut self.spares) {
            let Some(socket) = member.sentinel_socket.take() else { continue };
            match TcpListener::bind(socket) {
                _ if has_flag(&member.flags, "--sentinel-port") => {}
                Err(error) if find(member, &credentials).is_none() => warnings.push(format!(
                    "warning: server {} has no Sentinel port, because {socket} cannot be used: {error}",
                    member.number
                )),
                _ => {
                    member.flags.extend(["--sentinel-port".into(), socket.port().to_string().into()]);
                    member.sentinel_socket = Some(socket);
                }
            }
        }
        warnings
    }

    /// Fails, before anything is started, if a port is taken by anything but the server that belongs there.
    pub(super) fn check_ports(&self) -> io::Result<()> {
        for member in self.members.iter().chain(&self.spares) {
            let of_namespace = member.namespace_socket.map(|socket| ("namespace", socket));
            for (name, address) in member.listen.named().into_iter().chain(of_namespace) {
                if let Err(error) = TcpListener::bind(address) {
                    if find(member, &self.credentials()).is_some() {
                        break;
                    }
                    let why = format!(
                        "{address} ({name} port of server {}) cannot be used: {error}; give another --port",
                        member.number
                    );
                    return Err(io::Error::new(error.kind(), why));
                }
            }
        }
        Ok(())
    }
}

/// The peer ports of the initial servers.
fn seeds(members: &[ServerSpec]) -> String {
    let peers: Vec<String> = members.iter().map(|member| member.listen.peer.to_string()).collect();
    peers.join(",")
}

fn refused(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, why)
}

/// The highest number of servers with `--autoscale`.
fn most_servers(shape: Shape, dev: &Dev) -> io::Result<u16> {
    let least = dev.min.unwrap_or(shape.servers);
    let most = dev.max.unwrap_or(2 * shape.servers).min(SERVERS);
    if shape.data_centres > 1 {
        return Err(refused("--autoscale needs a cluster in one data centre".to_owned()));
    }
    if !(1..=most).contains(&least) || most < shape.servers || dev.max.is_some_and(|max| max > SERVERS) {
        return Err(refused(format!(
            "--min {least} --max {most}: the cluster begins with {} servers, and there are at most {SERVERS}",
            shape.servers
        )));
    }
    Ok(most)
}

/// The arguments of `clockwise` for a server.
fn flags(
    place: &DevFolder,
    shape: Shape,
    dev: &Dev,
    (number, folder, listen): (u16, &Path, &Listen),
    has_password: bool,
) -> io::Result<Vec<OsString>> {
    let shards = dev.shards.unwrap_or_else(|| default_shards(usize::from(shape.servers)));
    let mut own: Vec<(&str, OsString)> = Vec::new();
    let mut flag = |name, value: OsString| own.push((name, value));
    flag("--data", folder.into());
    flag("--port", listen.cluster.port().to_string().into());
    flag("--cluster-secret-file", place.secret_file().into());
    flag("--shards", shards.to_string().into());
    flag("--durability", dev.durability.to_possible_value().expect("no value is hidden").get_name().into());
    if let Some(dc) = shape.data_centre(number) {
        flag("--dc", dc.into());
    }
    if shape.delay_ms > 0 {
        flag("--delay-ms", shape.delay_ms.to_string().into());
    }
    if has_password {
        flag("--password-file", place.password_file().into());
    }
    if dev.tls {
        let Certificates { certificate, key, .. } = Certificates::of(place);
        flag("--tls-cert-file", certificate.into());
        flag("--tls-key-file", key.into());
    }
    if dev.autoscale {
        flag("--autoscale-min", dev.min.unwrap_or(shape.servers).to_string().into());
        flag("--autoscale-max", dev.max.unwrap_or(2 * shape.servers).min(SERVERS).to_string().into());
        flag("--autoscale-command", place.provider_file().into());
    }
    let sets = |name: &str| ALWAYS_RESERVED.contains(&name) || own.iter().any(|(own, _)| *own == name);
    if let Some((name, advice)) =
        RESERVED_FLAGS.iter().find(|(name, _)| sets(name) && has_flag(&dev.more, name))
    {
        return Err(refused(format!("{name} cannot stand after `--`: {advice}")));
    }
    own.retain(|(name, _)| !has_flag(&dev.more, name));
    let mut flags = vec![OsString::from("start")];
    flags.extend(own.into_iter().flat_map(|(name, value)| [name.into(), value]));
    flags.extend(dev.more.iter().cloned());
    flags.extend(from_environment(&flags));
    Ok(flags)
}

/// Server flags that the user must not override if `dev` sets them, each with the advice for the error.
const RESERVED_FLAGS: [(&str, &str); 12] = [
    ("--data", "each server needs its own folder. Put it before `--`"),
    ("--port", "each server needs its own ports. Put it before `--`"),
    ("--password", "`dev` needs it too. Put it before `--`"),
    ("--password-file", "`dev` needs it too. Put it before `--`"),
    ("--cluster-secret", "`dev` makes a secret itself, and --cluster-secret-file names another"),
    ("--tls-cert-file", "with --tls, `dev` makes the certificate itself"),
    ("--tls-key-file", "with --tls, `dev` makes the key itself"),
    ("--dc", "--data-centres names the data centres"),
    ("--delay-ms", "put it before `--`"),
    ("--autoscale-min", "put --min before `--`"),
    ("--autoscale-max", "put --max before `--`"),
    ("--autoscale-command", "with --autoscale, `dev` starts the servers itself"),
];
/// Flags that never work after `--`.
const ALWAYS_RESERVED: [&str; 3] = ["--password", "--password-file", "--cluster-secret"];

/// Whether `words` contains this flag, as `--flag=value` or `--flag value`.
fn has_flag(words: &[OsString], flag: &str) -> bool {
    words.iter().any(|word| word.to_string_lossy().split('=').next() == Some(flag))
}

/// The value of a flag in `words`, as a path.
fn value_of(words: &[OsString], flag: &str) -> Option<PathBuf> {
    words.iter().enumerate().find_map(|(at, word)| match word.as_bytes().strip_prefix(flag.as_bytes())? {
        [] => words.get(at + 1).map(PathBuf::from),
        [b'=', value @ ..] => Some(OsStr::from_bytes(value).into()),
        _ => None,
    })
}

/// Environment variables that `dev` does not pass on, because they differ between servers or `dev` sets them itself.
const NOT_PASSED_ON: [&str; 13] = [
    "CLOCKWISE_CONFIG",
    "CLOCKWISE_HOST",
    "CLOCKWISE_ADVERTISE_HOST",
    "CLOCKWISE_LISTEN_PEER",
    "CLOCKWISE_LISTEN_CLUSTER",
    "CLOCKWISE_LISTEN_PLAIN",
    "CLOCKWISE_LISTEN_HTTP",
    "CLOCKWISE_NAMESPACE_PORT",
    "CLOCKWISE_SENTINEL_PORT",
    "CLOCKWISE_NODE_ID",
    "CLOCKWISE_CLUSTER_SECRET",
    "CLOCKWISE_PASSWORD",
    "CLOCKWISE_PASSWORD_FILE",
];

/// Turns settings from environment variables into flags, unless `given` has the flag. With these flags, the command that `dev`
/// prints starts the same server from any shell.
fn from_environment(given: &[OsString]) -> Vec<OsString> {
    let known = Settings::augment_args(clap::Command::new("start"));
    let flag = |arg: &clap::Arg| {
        let name = arg.get_env().filter(|name| NOT_PASSED_ON.iter().all(|other| name != other))?;
        let (flag, value) = (format!("--{}", arg.get_long()?), std::env::var_os(name)?);
        if has_flag(given, &flag) {
            return None;
        }
        let mut flag = OsString::from(flag);
        flag.push("=");
        flag.push(value);
        Some(flag)
    };
    known.get_arguments().filter_map(flag).collect()
}

fn listen(shape: Shape, at: u16) -> Option<Listen> {
    let socket = |offset: i32| {
        let port =
            u16::try_from(i32::from(shape.port) + i32::from(at) + offset).ok().filter(|port| *port > 0)?;
        Some(SocketAddr::from((Ipv4Addr::LOCALHOST, port)))
    };
    Some(Listen { peer: socket(2_000)?, cluster: socket(0)?, plain: socket(-1_000)?, http: socket(1_000)? })
}

fn namespace_socket(listen: &Listen) -> io::Result<SocketAddr> {
    match listen.cluster.port() {
        port @ 2_001.. => Ok(SocketAddr::new(listen.cluster.ip(), port - 2_000)),
        port => Err(refused(format!("port {port} leaves no room for --namespace: take one from 3025"))),
    }
}
