//! The systems that are measured: Clockwise, Redis and Valkey, in their setups.
//!
//! A started system answers SET on each of its ports. It has a fresh folder, and it stops when the value is dropped.
//! The folder stays until the next start, so that a failed run leaves its logs.

use crate::{load::Socket, options::Programs};
use anyhow::{Context, Error, Result, ensure};
use clockwise_tls::{Authority, CertificateRequest, client::Connector};
use harness::{
    client::Client,
    launcher::{PORT_OFFSETS, Servers, free_ports},
    output::fresh_folder,
    process::{self, Usage},
};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    time::Duration,
};

/// Number of Clockwise servers, which is also the number of replicas of each key.
const SERVERS: u16 = 3;
/// The first ports to try for Clockwise and for Redis. They are below the ports that the kernel gives to clients.
const FIRST_PORTS: [u16; 2] = [17_001, 27_001];
/// The distance from a port of Redis to its port for TLS.
const TLS_PORT_OFFSET: u16 = 100;
/// The flags for the files that `write_certificate` makes. Both programs have the same ones.
const CERTIFICATE_FILES: [(&str, &str); 2] =
    [("--tls-cert-file", "server.crt"), ("--tls-key-file", "server.key")];
const CA_FILE: &str = "ca.crt";
/// The longest wait for a reply outside of the measured stretches.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// When a write is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Before its sync, which follows within a second.
    Periodic,
    /// After its sync.
    Sync,
}

/// A program and its arrangement of servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setup {
    /// Three Clockwise servers on this machine.
    Clockwise(Durability),
    /// Three Clockwise servers with encrypted links, and `periodic`.
    Encrypted,
    /// The same, with TLS for the clients too.
    ClockwiseTls,
    /// A Redis primary with two replicas, and TLS for them and for the clients.
    RedisReplicatedTls,
    /// One Redis server with TLS for the clients.
    RedisAloneTls,
    /// Three servers of another build of Clockwise.
    Baseline(Durability),
    /// A Redis primary with two replicas.
    RedisReplicated,
    /// One Redis server.
    RedisAlone,
    /// A Valkey primary with two replicas.
    ValkeyReplicated,
    /// One Valkey server.
    ValkeyAlone,
}

impl Setup {
    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Setup::Clockwise(Durability::Periodic) => "clockwise",
            Setup::Clockwise(Durability::Sync) => "clockwise sync",
            Setup::Baseline(Durability::Periodic) => "baseline",
            Setup::Baseline(Durability::Sync) => "baseline sync",
            Setup::Encrypted => "clockwise links",
            Setup::ClockwiseTls => "clockwise tls",
            Setup::RedisReplicatedTls => "redis 1+2 tls",
            Setup::RedisAloneTls => "redis tls",
            Setup::RedisReplicated => "redis 1+2",
            Setup::RedisAlone => "redis",
            Setup::ValkeyReplicated => "valkey 1+2",
            Setup::ValkeyAlone => "valkey",
        }
    }

    /// The server program, if this machine has it.
    pub fn program(self, programs: &Programs) -> Option<&Path> {
        match self {
            Setup::Clockwise(_) | Setup::Encrypted | Setup::ClockwiseTls => programs.clockwise.as_deref(),
            Setup::Baseline(_) => programs.baseline.as_deref(),
            Setup::RedisReplicated | Setup::RedisAlone | Setup::RedisReplicatedTls | Setup::RedisAloneTls => {
                programs.redis_server.as_deref()
            }
            Setup::ValkeyReplicated | Setup::ValkeyAlone => programs.valkey_server.as_deref(),
        }
    }
}

/// A running system.
pub struct System {
    /// What runs.
    pub setup: Setup,
    /// The ports that get load: all cluster ports of Clockwise, or the port of the Redis primary.
    pub ports: Vec<u16>,
    /// How the load connects if it uses TLS, and the distance from each of `ports` to the port for that.
    tls: Option<(Connector, u16)>,
    servers: Servers,
}

impl System {
    /// Starts a system in a fresh folder below `data` and waits until it serves.
    pub fn start(setup: Setup, programs: &Programs, data: &Path) -> Result<Self> {
        let program = setup.program(programs).context("the server is not installed")?;
        let folder = fresh_folder(Some(data), &setup.name().replace([' ', '+'], "-"))?;
        let mut servers = Servers::new(&folder);
        let tls_offset = match setup {
            Setup::ClockwiseTls => Some(0),
            Setup::RedisReplicatedTls | Setup::RedisAloneTls => Some(TLS_PORT_OFFSET),
            _ => None,
        };
        let tls = tls_offset
            .map(|offset| write_certificate(&folder).map(|connector| (connector, offset)))
            .transpose()?;
        let path = |name| folder.join(name).display().to_string();
        let certificate =
            CERTIFICATE_FILES.into_iter().flat_map(|(flag, name)| [flag.to_owned(), path(name)]);
        let mut more = programs.clockwise_arguments.clone();
        if matches!(setup, Setup::Encrypted | Setup::ClockwiseTls) {
            more.extend((!more.iter().any(|argument| argument == "--")).then(|| "--".to_owned()));
            more.push("--peer-encryption=always".to_owned());
        }
        let ports = match setup {
            Setup::Clockwise(durability) | Setup::Baseline(durability) => {
                start_clockwise(&mut servers, program, durability, &more)
            }
            Setup::Encrypted => start_clockwise(&mut servers, program, Durability::Periodic, &more),
            Setup::ClockwiseTls => {
                // Only the load uses TLS.
                more.extend(certificate.chain(["--tls=optional".to_owned()]));
                start_clockwise(&mut servers, program, Durability::Periodic, &more)
            }
            Setup::RedisReplicated | Setup::ValkeyReplicated => start_redis(&mut servers, program, 2, &[]),
            Setup::RedisAlone | Setup::ValkeyAlone => start_redis(&mut servers, program, 0, &[]),
            Setup::RedisReplicatedTls | Setup::RedisAloneTls => {
                let flags =
                    Vec::from_iter(certificate.chain(["--tls-ca-cert-file".to_owned(), path(CA_FILE)]));
                start_redis(&mut servers, program, if setup == Setup::RedisAloneTls { 0 } else { 2 }, &flags)
            }
        };
        Ok(Self {
            setup,
            ports: ports.with_context(|| format!("{} did not start", setup.name()))?,
            tls,
            servers,
        })
    }

    /// Connects the client of the load with this number, and sends the command `session` unless that is empty.
    pub fn socket(&self, client: usize, session: &[&str]) -> Result<Socket> {
        let offset = self.tls.as_ref().map_or(0, |(_, offset)| *offset);
        let tcp = TcpStream::connect(("127.0.0.1", self.ports[client % self.ports.len()] + offset))?;
        tcp.set_read_timeout(Some(REPLY_TIMEOUT))?;
        let mut socket = match &self.tls {
            Some((connector, _)) => Socket::Tls(Box::new(connector.connect("127.0.0.1", tcp)?)),
            None => Socket::Plain(tcp),
        };
        if !session.is_empty() {
            socket.write_all(format!("{}\r\n", session.join(" ")).as_bytes())?;
            let mut reply = [0; 5];
            socket.read_exact(&mut reply)?;
            ensure!(&reply == b"+OK\r\n", "{session:?} is refused");
        }
        Ok(socket)
    }

    /// Connects the client with this number. Clients are spread over the ports.
    pub fn connect(&self, client: usize) -> Result<Client> {
        Client::connect(self.ports[client % self.ports.len()], REPLY_TIMEOUT)
    }

    /// The CPU time that all processes of the system have used.
    pub fn usage(&self) -> Usage {
        process::usage(&self.servers.pids())
    }

    /// The processes that serve clients, in the order of their start.
    pub fn server_pids(&self) -> Vec<i32> {
        let pids = self.servers.pids();
        match self.setup {
            // `clockwise dev` only starts the servers.
            Setup::Clockwise(_) | Setup::Baseline(_) | Setup::Encrypted | Setup::ClockwiseTls => {
                process::tree(pids[0]).split_off(1)
            }
            _ => pids,
        }
    }

    /// Resident memory of each server in MiB.
    pub fn resident_mib(&self) -> Result<Vec<f64>> {
        let mib =
            |pid| Ok(process::status_bytes(pid, "VmRSS").context("a server is gone")? as f64 / 1_048_576.0);
        self.server_pids().into_iter().map(mib).collect()
    }
}

fn start_clockwise(
    servers: &mut Servers,
    program: &Path,
    durability: Durability,
    more: &[String],
) -> Result<Vec<u16>> {
    let first = free_ports(FIRST_PORTS[0], SERVERS, &PORT_OFFSETS)?;
    let (count, durability) = (SERVERS.to_string(), format!("{durability:?}").to_lowercase());
    let mut arguments = vec!["--servers", &count, "--durability", &durability];
    arguments.extend(more.iter().map(String::as_str));
    servers.start_dev(program, first, &arguments)?;
    (first..first + SERVERS).map(|port| servers.wait_until_ready(port, |_| Ok(())).map(|()| port)).collect()
}

/// Makes an authority and a certificate for loopback. Returns a client that trusts the authority.
fn write_certificate(folder: &Path) -> Result<Connector> {
    let authority = Authority::new("benchmark").map_err(Error::msg)?;
    let issued = authority.issue(&CertificateRequest::new("server", &["127.0.0.1"])).map_err(Error::msg)?;
    fs::write(folder.join(CA_FILE), authority.certificate_pem())?;
    for ((_, name), pem) in CERTIFICATE_FILES.into_iter().zip([issued.certificate_pem, issued.key_pem]) {
        fs::write(folder.join(name), pem)?;
    }
    Connector::new(Some(&folder.join(CA_FILE)), None).map_err(Error::msg)
}

/// `tls` has the flags for the files of TLS. With any, replicas use TLS too.
fn start_redis(servers: &mut Servers, program: &Path, replicas: u16, tls: &[String]) -> Result<Vec<u16>> {
    let primary = free_ports(FIRST_PORTS[1], 1 + replicas, &[TLS_PORT_OFFSET as i16])?;
    for port in primary..=primary + replicas {
        let tls_port = (port + TLS_PORT_OFFSET).to_string();
        let (mut flags, mut source) = (Vec::from_iter(tls.iter().map(String::as_str)), primary);
        if !tls.is_empty() {
            flags.extend(["--tls-port", &tls_port, "--tls-replication", "yes", "--tls-auth-clients", "no"]);
            source += TLS_PORT_OFFSET;
        }
        servers.start_redis(program, port, (port != primary).then_some(source), &flags)?;
    }
    servers.wait_until_ready(primary, |client| {
        let online = client.must(&["INFO", "replication"])?.matches("state=online").count();
        ensure!(online == usize::from(replicas), "{online} of {replicas} replicas are online");
        Ok(())
    })?;
    Ok(vec![primary])
}
