//! The systems that are measured: Clockwise, Redis, Kvrocks and Cassandra, in their setups.
//!
//! A started system answers SET on each of its ports. It has a fresh folder, and it stops when the value is dropped.
//! The folder stays until the next start, so that a failed run leaves its logs.

mod clusters;
mod kvrocks;
mod observe;
mod relay;
mod slots;
mod slow;
mod uncached;
mod zones;

pub use observe::COMPILER_THREADS;
pub use zones::Zoned;

use crate::{
    cassandra,
    cql::CqlClient,
    data::{Data, Size},
    load::{Dialect, Load, Socket},
    options::{Options, Programs, word},
    topology::{Software, Topology},
};
use anyhow::{Context, Error, Result, ensure};
use clockwise_tls::{Authority, CertificateRequest, client::Connector};
use harness::{
    client::Client,
    launcher::{PLAIN_PORT_OFFSET, PORT_OFFSETS, Servers, free_ports},
    output::fresh_folder,
};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// Number of Clockwise servers, which is also the number of replicas of each key.
pub const SERVERS: u16 = 3;
/// The distance from a cluster port of `clockwise dev --namespace` to the port of the namespace.
pub const NAMESPACE_PORT_OFFSET: i16 = -2_000;
/// By default a server has one shard for each core, up to this number.
const MOST_SHARDS: usize = 16;
/// A file in the folder of a system that says that all keys were written.
const LOADED_MARK: &str = "loaded";
/// The distance from a port of Redis to its port for TLS.
const TLS_PORT_OFFSET: u16 = 100;
/// The distance between the first ports of clusters whose data has different sizes.
const PORTS_OF_A_SIZE: u16 = 300;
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
    /// Three Clockwise servers with `sync`, which get the load on their plain ports.
    ClockwisePlain,
    /// The same of another build.
    BaselinePlain,
    /// Three Clockwise servers with the defaults of `clockwise start`, and ports for a namespace.
    ClockwiseNamespace,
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
    /// A Redis primary with two replicas, and `appendfsync everysec` or `always` on all three.
    RedisReplicated(Durability),
    /// One Redis server.
    RedisAlone,
    /// A Kvrocks primary with two replicas, and synced writes.
    Kvrocks,
    /// Three nodes of Cassandra.
    Cassandra,
    /// Clusters of any size.
    Clusters(Topology),
    /// Three servers with slow links and slow syncs.
    Zones(Zoned),
}

impl Setup {
    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Setup::Clockwise(Durability::Periodic) => "clockwise",
            Setup::Clockwise(Durability::Sync) => "clockwise sync",
            Setup::Baseline(Durability::Periodic) => "baseline",
            Setup::Baseline(Durability::Sync) => "baseline sync",
            Setup::ClockwisePlain => "clockwise plain",
            Setup::BaselinePlain => "baseline plain",
            Setup::ClockwiseNamespace => "clockwise namespace",
            Setup::Encrypted => "clockwise links",
            Setup::ClockwiseTls => "clockwise tls",
            Setup::RedisReplicatedTls => "redis 1+2 tls",
            Setup::RedisAloneTls => "redis tls",
            Setup::RedisReplicated(Durability::Periodic) => "redis 1+2",
            Setup::RedisReplicated(Durability::Sync) => "redis 1+2 always",
            Setup::Cassandra => "cassandra",
            Setup::Kvrocks => "kvrocks 1+2",
            Setup::RedisAlone => "redis",
            Setup::Zones(Zoned::Sharded) => "zones sharded",
            Setup::Zones(Zoned::Namespace) => "zones namespace",
            Setup::Zones(Zoned::Master) => "zones master",
            Setup::Zones(Zoned::LocalReads) => "zones local reads",
            Setup::Zones(Zoned::OwnerDown) => "zones owner down",
            Setup::Zones(Zoned::Redis) => "zones redis",
            Setup::Clusters(topology) => match topology.software {
                Software::Clockwise if topology.clusters > 1 => "control",
                Software::Clockwise | Software::Synced(_) => "clockwise",
                Software::Redis => "redis cluster",
            },
        }
    }

    /// The topology of [`Setup::Clusters`].
    pub fn topology(self) -> Option<Topology> {
        if let Setup::Clusters(topology) = self { Some(topology) } else { None }
    }

    fn is_sync(self) -> bool {
        match self {
            Setup::Clockwise(it) | Setup::Baseline(it) | Setup::RedisReplicated(it) => it == Durability::Sync,
            Setup::Clusters(topology) => matches!(topology.software, Software::Synced(_)),
            _ => matches!(self, Setup::ClockwiseNamespace | Setup::ClockwisePlain | Setup::BaselinePlain),
        }
    }

    fn is_clockwise(self) -> bool {
        matches!(
            self,
            Setup::Clockwise(_)
                | Setup::ClockwisePlain
                | Setup::BaselinePlain
                | Setup::ClockwiseNamespace
                | Setup::Baseline(_)
                | Setup::Encrypted
                | Setup::ClockwiseTls
        )
    }

    /// The server program, if this machine has it.
    pub fn program(self, programs: &Programs) -> Option<&Path> {
        match self {
            Setup::Clockwise(_)
            | Setup::Encrypted
            | Setup::ClockwiseTls
            | Setup::ClockwisePlain
            | Setup::Zones(
                Zoned::Sharded | Zoned::Namespace | Zoned::Master | Zoned::LocalReads | Zoned::OwnerDown,
            )
            | Setup::ClockwiseNamespace => programs.clockwise.as_deref(),
            Setup::Baseline(_) | Setup::BaselinePlain => programs.baseline.as_deref(),
            Setup::RedisReplicated(_)
            | Setup::RedisAlone
            | Setup::RedisReplicatedTls
            | Setup::Zones(Zoned::Redis)
            | Setup::RedisAloneTls => programs.redis_server.as_deref(),
            Setup::Kvrocks => programs.kvrocks.as_deref(),
            Setup::Cassandra => programs.java.as_deref(),
            Setup::Clusters(topology) => match topology.software {
                Software::Clockwise | Software::Synced(_) => programs.clockwise.as_deref(),
                Software::Redis => programs.redis_server.as_deref(),
            },
        }
    }
}

fn folder_name(setup: Setup, data: Data, options: &Options) -> String {
    let kinds: String = data.kinds.iter().map(|kind| format!("-{kind:?}")).collect();
    let mut name = format!("{}-{:?}-{}x{}{kinds}", setup.name(), data.size, data.keys, data.value_bytes);
    if let Some(Topology { software, clusters, size }) = setup.topology() {
        name += &format!("-{clusters}x{size}");
        if let Software::Synced(Some(slowness)) = software {
            name += &format!("-slow-{}", word(&slowness));
        }
    }
    if options.defaults {
        name += "-defaults";
    }
    name.replace([' ', '+'], "-").to_lowercase()
}

/// Whether the system will start with a folder that an earlier run with `--keep` has loaded.
pub fn is_kept(setup: Setup, data: Data, options: &Options) -> Result<bool> {
    Ok(options.keep && options.cache()?.join(folder_name(setup, data, options)).join(LOADED_MARK).exists())
}

/// A running system.
pub struct System {
    /// What runs.
    pub setup: Setup,
    /// Its keys.
    pub data: Data,
    /// The ports that get load: all cluster ports of Clockwise, that of the Redis primary, or that of all Cassandra nodes.
    pub ports: Vec<u16>,
    /// How the load connects if it uses TLS, and the distance from each of `ports` to the port for that.
    tls: Option<(Connector, u16)>,
    dialect: Dialect,
    /// Whether `--defaults` replaces the durability and the shards of `setup`.
    has_defaults: bool,
    folder: PathBuf,
    servers: Servers,
    /// Carries the links of the last server, if they are to be slow.
    relay: Option<relay::Relay>,
    zones: Option<zones::Zones>,
}

impl System {
    /// Starts a system and waits until it serves. Its folder is a fresh one below `parent`, unless `--keep` applies.
    pub fn start(
        setup: Setup,
        data: Data,
        programs: &Programs,
        options: &Options,
        parent: &Path,
    ) -> Result<Self> {
        let name = folder_name(setup, data, options);
        let folder = if is_kept(setup, data, options)? {
            options.cache()?.join(name)
        } else if options.keep && setup.is_clockwise() && data.size != Size::Memory {
            fresh_folder(Some(&options.cache()?), &name)?
        } else {
            fresh_folder(Some(parent), &name)?
        };
        let tls_offset = match setup {
            Setup::ClockwiseTls => Some(0),
            Setup::RedisReplicatedTls | Setup::RedisAloneTls => Some(TLS_PORT_OFFSET),
            _ => None,
        };
        let tls = tls_offset
            .map(|offset| write_certificate(&folder).map(|connector| (connector, offset)))
            .transpose()?;
        let servers = Servers::new(&folder);
        let mut system = Self {
            setup,
            data,
            ports: Vec::new(),
            tls,
            dialect: Dialect::Resp,
            has_defaults: options.defaults,
            folder,
            servers,
            relay: None,
            zones: None,
        };
        system.start_servers(programs, options).with_context(|| format!("{} did not start", setup.name()))?;
        Ok(system)
    }

    fn start_servers(&mut self, programs: &Programs, options: &Options) -> Result<()> {
        let program = self.setup.program(programs).context("the server is not installed")?;
        let replicas = match self.setup {
            Setup::Clusters(topology) => return self.start_clusters(topology, program, options),
            Setup::Zones(zoned) => {
                let zones =
                    zones::Zones::start(zoned, program, &mut self.servers, &self.folder, options.port)?;
                self.ports = self.zones.insert(zones).ports.clone();
                if zoned == Zoned::Redis {
                    self.dialect = Dialect::RespThenWait;
                }
                return Ok(());
            }
            Setup::Kvrocks => {
                let port = kvrocks::start(&mut self.servers, &self.folder, program, options.port)?;
                (self.ports, self.dialect) = (vec![port], Dialect::RespThenWait);
                return kvrocks::fill(port, self.data);
            }
            Setup::Cassandra => {
                let (port, statements) =
                    cassandra::start(&mut self.servers, &self.folder, program, options, self.data)?;
                (self.ports, self.dialect) = (vec![port], Dialect::Cql(statements));
                return Ok(());
            }
            Setup::Clockwise(_)
            | Setup::Baseline(_)
            | Setup::Encrypted
            | Setup::ClockwiseTls
            | Setup::ClockwisePlain
            | Setup::ClockwiseNamespace
            | Setup::BaselinePlain => {
                // A kept folder starts only on its own ports, so these must not depend on what else runs.
                let wanted = options.port + PORTS_OF_A_SIZE * self.data.size as u16;
                let mut offsets = PORT_OFFSETS.to_vec();
                offsets.extend((self.setup == Setup::ClockwiseNamespace).then_some(NAMESPACE_PORT_OFFSET));
                let first = free_ports(wanted, SERVERS, &offsets)?;
                self.ports = (first..first + SERVERS).collect();
                return self.start_clockwise(programs);
            }
            Setup::RedisReplicated(_) | Setup::RedisReplicatedTls => 2,
            Setup::RedisAlone | Setup::RedisAloneTls => 0,
        };
        self.dialect = if replicas > 0 { Dialect::RespThenWait } else { Dialect::Resp };
        self.start_redis(program, options.port, replicas)
    }

    fn durability(&self) -> &'static str {
        if self.has_defaults || self.setup.is_sync() { "sync" } else { "periodic" }
    }

    /// The flags of Redis for the same durability.
    fn redis_durability(&self) -> [&'static str; 2] {
        ["--appendfsync", if self.durability() == "sync" { "always" } else { "everysec" }]
    }

    fn start_clockwise(&mut self, programs: &Programs) -> Result<()> {
        let program = self.setup.program(programs).context("the server is not installed")?;
        let (count, certificate) = (SERVERS.to_string(), self.certificate_flags());
        let shards = std::thread::available_parallelism()?.get().min(MOST_SHARDS).to_string();
        let mut arguments = vec!["--servers", &count, "--durability", self.durability()];
        if self.setup == Setup::ClockwiseNamespace {
            arguments.extend(["--namespace", "bench"]);
        }
        if self.has_defaults || self.setup == Setup::ClockwiseNamespace {
            // `dev` would divide the cores among the servers.
            arguments.extend(["--shards", shards.as_str()]);
        }
        if matches!(self.setup, Setup::Encrypted | Setup::ClockwiseTls) {
            arguments.extend(["--", "--peer-encryption=always"]);
        }
        if self.tls.is_some() {
            // Only the load uses TLS.
            arguments.extend(certificate.iter().map(String::as_str).chain(["--tls=optional"]));
        }
        self.servers.start_dev(program, self.ports[0], &arguments)?;
        self.ports.iter().try_for_each(|&port| {
            self.servers.wait_until_ready(port, |client| {
                ensure!(!client.must(&["INFO", "clockwise"])?.contains("ready:0"), "the server says so");
                if self.setup == Setup::ClockwiseNamespace {
                    Client::connect(port.saturating_add_signed(NAMESPACE_PORT_OFFSET), REPLY_TIMEOUT)?
                        .must(&["SET", "bench:ready", "1"])?;
                }
                Ok(())
            })
        })
    }

    /// With TLS, replicas use it too.
    fn start_redis(&mut self, program: &Path, first_port: u16, replicas: u16) -> Result<()> {
        let primary = free_ports(first_port, 1 + replicas, &[TLS_PORT_OFFSET as i16])?;
        let (certificate, authority) =
            (self.certificate_flags(), self.folder.join(CA_FILE).display().to_string());
        for port in primary..=primary + replicas {
            let (mut flags, mut source, tls_port) =
                (Vec::new(), primary, (port + TLS_PORT_OFFSET).to_string());
            if self.tls.is_some() {
                flags
                    .extend(certificate.iter().map(String::as_str).chain(["--tls-ca-cert-file", &authority]));
                flags.extend([
                    "--tls-port",
                    &tls_port,
                    "--tls-replication",
                    "yes",
                    "--tls-auth-clients",
                    "no",
                ]);
                source += TLS_PORT_OFFSET;
            }
            flags.extend(self.redis_durability());
            self.servers.start_redis(program, port, (port != primary).then_some(source), &flags)?;
        }
        self.ports = vec![primary];
        self.servers.wait_for_replicas(primary, replicas.into())
    }

    fn certificate_flags(&self) -> Vec<String> {
        let flags = CERTIFICATE_FILES
            .map(|(flag, name)| [flag.to_owned(), self.folder.join(name).display().to_string()]);
        flags.concat()
    }

    /// Ends all Clockwise servers with `kill -9` and starts them again. Returns the time from the start until all serve.
    pub fn kill_and_start(&mut self, programs: &Programs) -> Result<Duration> {
        self.servers.kill()?;
        let began = Instant::now();
        self.start_clockwise(programs)?;
        Ok(began.elapsed())
    }

    /// Whether the system has started with all its keys.
    pub fn is_loaded(&self) -> bool {
        matches!(self.setup, Setup::Cassandra | Setup::Kvrocks) || self.loaded_mark().exists()
    }

    /// The file to create when all keys are written.
    pub fn loaded_mark(&self) -> PathBuf {
        self.folder.join(LOADED_MARK)
    }

    /// Connects clients, spread over the servers that take load. Each client first sends the command `session`.
    pub fn load(&self, connections: usize, session: &[&str]) -> Result<Load> {
        let streams = (0..connections).map(|index| self.socket(index, session)).collect::<Result<_>>()?;
        Load::new(streams, self.dialect.clone(), self.data.keys, self.data.value_bytes)
    }

    /// Connects one client, to the server with this index.
    pub fn load_at(&self, server: usize) -> Result<Load> {
        Load::new(
            vec![self.socket(server, &[])?],
            self.dialect.clone(),
            self.data.keys,
            self.data.value_bytes,
        )
    }

    /// The port of the client with this number.
    pub fn port_for(&self, client: usize) -> Result<u16> {
        if let Some(master) = self.zones.as_ref().map_or(Ok(None), zones::Zones::master)? {
            return Ok(master);
        }
        let port = self.ports[client % self.ports.len()] + self.tls.as_ref().map_or(0, |(_, offset)| *offset);
        Ok(port.saturating_add_signed(match self.setup {
            Setup::ClockwisePlain | Setup::BaselinePlain => PLAIN_PORT_OFFSET,
            Setup::ClockwiseNamespace => NAMESPACE_PORT_OFFSET,
            _ => 0,
        }))
    }

    /// Connects the client of the load with this number, and sends the command `session` unless that is empty.
    fn socket(&self, client: usize, session: &[&str]) -> Result<Socket> {
        if self.setup == Setup::Cassandra {
            // Every node has every key, so this is what a token-aware driver does.
            let node = (client % usize::from(cassandra::NODES)) as u8;
            return Ok(Socket::Plain(
                CqlClient::connect(cassandra::address(node, self.ports[0]))?.into_stream(),
            ));
        }
        let tcp = TcpStream::connect(("127.0.0.1", self.port_for(client)?))?;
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

impl Drop for System {
    fn drop(&mut self) {
        // After SIGTERM, they would take long to flush data that nobody needs.
        if matches!(self.setup, Setup::Cassandra | Setup::Clusters(_) | Setup::Zones(_))
            && let Err(error) = self.servers.kill()
        {
            eprintln!("{} could not be stopped: {error:#}", self.setup.name());
        }
    }
}
