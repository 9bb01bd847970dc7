//! The systems that are compared: their settings, and how a client finds their master.

use crate::network::{HOSTS, Network};
use anyhow::{Context, Result};
use clap::ValueEnum;
use harness::client::Client;
use std::{fs, path::Path, time::Duration};

/// The master name, and the namespace of Clockwise.
pub const NAME: &str = "bench";
const DATA_PORT: u16 = 6379;
pub const SENTINEL_PORT: u16 = 26379;
/// The timeouts of `docs/develop/clients.md`.
const DATA_TIMEOUT: Duration = Duration::from_secs(2);
const SENTINEL_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum System {
    Clockwise,
    RedisDefaults,
    RedisTuned,
    /// Tuned, and the client sends WAIT after each write
    RedisWait,
}

impl System {
    pub fn label(self) -> &'static str {
        match self {
            System::Clockwise => "Clockwise",
            System::RedisDefaults => "Redis, defaults",
            System::RedisTuned => "Redis, tuned",
            System::RedisWait => "Redis, tuned, `WAIT`",
        }
    }

    /// Writes a host's files into its folder, and returns the arguments of each of its processes.
    pub fn configure(self, network: Network, host: usize, folder: &Path) -> Result<Vec<String>> {
        let (address, primary) = (network.address(host), network.address(0));
        fs::create_dir_all(folder)?;
        if self == System::Clockwise {
            return Ok(vec![format!(
                "start --data data --host {address} --insecure --sentinel-port {SENTINEL_PORT} --namespace-port {NAME}={DATA_PORT}"
            )]);
        }
        let listen = |port| format!("bind {address}\nport {port}\nprotected-mode no\n");
        let mut redis = listen(DATA_PORT);
        let mut sentinel =
            listen(SENTINEL_PORT) + &format!("sentinel monitor {NAME} {primary} {DATA_PORT} 2\n");
        if host > 0 {
            redis += &format!("replicaof {primary} {DATA_PORT}\n");
        }
        // Otherwise a Sentinel needs 10 seconds to find them.
        for replica in (1..HOSTS).map(|host| network.address(host)) {
            sentinel += &format!("sentinel known-replica {NAME} {replica} {DATA_PORT}\n");
        }
        if self != System::RedisDefaults {
            redis += "appendonly yes\nappendfsync always\nmin-replicas-to-write 1\nmin-replicas-max-lag 1\n";
            redis += "repl-diskless-sync-delay 0\n";
            sentinel += &format!("sentinel down-after-milliseconds {NAME} 1000\n");
            sentinel += &format!("sentinel failover-timeout {NAME} 3000\n");
        }
        fs::write(folder.join("redis.conf"), redis)?;
        fs::write(folder.join("sentinel.conf"), sentinel)?;
        Ok(vec!["redis.conf".to_owned(), "sentinel.conf --sentinel".to_owned()])
    }
}

pub fn data_client(network: Network, host: usize) -> Result<Client> {
    Client::connect_to((network.address(host), DATA_PORT).into(), DATA_TIMEOUT)
}

pub fn sentinel_client(network: Network, host: usize) -> Result<Client> {
    Client::connect_to((network.address(host), SENTINEL_PORT).into(), SENTINEL_TIMEOUT)
}

/// The host that this host's Sentinel names.
pub fn named_master(network: Network, host: usize) -> Result<usize> {
    let named = sentinel_client(network, host)?.list(&["SENTINEL", "get-master-addr-by-name", NAME])?;
    (0..HOSTS)
        .find(|host| named == [network.address(*host).to_string(), DATA_PORT.to_string()])
        .with_context(|| format!("a Sentinel names {named:?}"))
}
