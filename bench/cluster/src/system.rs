//! The systems that are measured: Clockwise, Redis and Valkey, in their setups.
//!
//! A started system answers SET on each of its ports. It has a fresh folder, and it stops when the value is dropped.
//! The folder stays until the next start, so that a failed run leaves its logs.

use crate::options::Programs;
use anyhow::{Context, Result, ensure};
use harness::{
    client::Client,
    launcher::{PORT_OFFSETS, Servers, free_ports},
    output::fresh_folder,
    process::{self, Usage},
};
use std::{path::Path, time::Duration};

/// Number of Clockwise servers, which is also the number of replicas of each key.
const SERVERS: u16 = 3;
/// The first ports to try for Clockwise and for Redis. They are below the ports that the kernel gives to clients.
const FIRST_PORTS: [u16; 2] = [17_001, 27_001];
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
            Setup::RedisReplicated => "redis 1+2",
            Setup::RedisAlone => "redis",
            Setup::ValkeyReplicated => "valkey 1+2",
            Setup::ValkeyAlone => "valkey",
        }
    }

    /// The server program, if this machine has it.
    pub fn program(self, programs: &Programs) -> Option<&Path> {
        match self {
            Setup::Clockwise(_) => programs.clockwise.as_deref(),
            Setup::Baseline(_) => programs.baseline.as_deref(),
            Setup::RedisReplicated | Setup::RedisAlone => programs.redis_server.as_deref(),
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
    servers: Servers,
}

impl System {
    /// Starts a system in a fresh folder below `data` and waits until it serves.
    pub fn start(setup: Setup, programs: &Programs, data: &Path) -> Result<Self> {
        let program = setup.program(programs).context("the server is not installed")?;
        let mut servers = Servers::new(&fresh_folder(Some(data), &setup.name().replace([' ', '+'], "-"))?);
        let ports = match setup {
            Setup::Clockwise(durability) | Setup::Baseline(durability) => {
                start_clockwise(&mut servers, program, durability, &programs.clockwise_arguments)
            }
            Setup::RedisReplicated | Setup::ValkeyReplicated => start_redis(&mut servers, program, 2),
            Setup::RedisAlone | Setup::ValkeyAlone => start_redis(&mut servers, program, 0),
        };
        Ok(Self { setup, ports: ports.with_context(|| format!("{} did not start", setup.name()))?, servers })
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
            Setup::Clockwise(_) | Setup::Baseline(_) => process::tree(pids[0]).split_off(1),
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

fn start_redis(servers: &mut Servers, program: &Path, replicas: u16) -> Result<Vec<u16>> {
    let primary = free_ports(FIRST_PORTS[1], 1 + replicas, &[])?;
    for port in primary..=primary + replicas {
        servers.start_redis(program, port, (port != primary).then_some(primary))?;
    }
    servers.wait_until_ready(primary, |client| {
        let online = client.must(&["INFO", "replication"])?.matches("state=online").count();
        ensure!(online == usize::from(replicas), "{online} of {replicas} replicas are online");
        Ok(())
    })?;
    Ok(vec![primary])
}
