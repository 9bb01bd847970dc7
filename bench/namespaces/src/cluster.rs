//! Three servers that can be killed one by one, with a port for each namespace.

use anyhow::{Context, Result};
use harness::{
    client::Client,
    launcher::{Servers, free_ports, server_command, succeed},
    process::status_bytes,
};
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};
use tempfile::TempDir;

pub const SERVERS: usize = 3;
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The first ports of a server. Those of its namespaces follow, after one for Sentinel.
const LISTENERS: [&str; 4] = ["cluster", "plain", "http", "peer"];
const SERVER_PORTS: usize = 10;
const RETRY: Duration = Duration::from_millis(200);

/// Dropping it stops the servers, then removes their data.
pub struct NamespaceCluster {
    program: PathBuf,
    first_port: u16,
    namespaces: Vec<&'static str>,
    flags: &'static [&'static str],
    servers: [Servers; SERVERS],
    folder: TempDir,
}

impl NamespaceCluster {
    pub fn start(program: &Path, namespaces: &[&'static str]) -> Result<NamespaceCluster> {
        NamespaceCluster::with_flags(program, namespaces, &[])
    }

    pub fn with_flags(
        program: &Path,
        namespaces: &[&'static str],
        flags: &'static [&'static str],
    ) -> Result<NamespaceCluster> {
        let folder = TempDir::with_prefix("namespace-bench-")?;
        let mut cluster = NamespaceCluster {
            program: program.to_owned(),
            first_port: free_ports(17_200, (SERVERS * SERVER_PORTS) as u16, &[])?,
            namespaces: namespaces.to_vec(),
            flags,
            servers: std::array::from_fn(|_| Servers::new(folder.path())),
            folder,
        };
        for server in 0..SERVERS {
            cluster.spawn(server)?;
            let port = cluster.port(server, 0);
            cluster.servers[server].retry(RETRY, || Client::connect(port, TIMEOUT))?;
        }
        let all = Vec::from_iter((0..SERVERS).map(|server| cluster.address(server, 0)));
        succeed(Command::new(program).args(["init", "--server", &all.join(",")]))?;
        for (namespace, name) in namespaces.iter().enumerate() {
            cluster.administer(&["namespace", "add", name])?;
            for server in 0..SERVERS {
                let port = cluster.namespace_port(server, namespace);
                cluster.servers[server]
                    .retry(RETRY, || Client::connect(port, TIMEOUT)?.must(&["DEL", "ready"]))?;
            }
        }
        Ok(cluster)
    }

    fn port(&self, server: usize, offset: usize) -> u16 {
        self.first_port + (server * SERVER_PORTS + offset) as u16
    }

    pub fn plain_port(&self, server: usize) -> u16 {
        self.port(server, 1)
    }

    pub fn namespace_port(&self, server: usize, namespace: usize) -> u16 {
        self.port(server, LISTENERS.len() + 1 + namespace)
    }

    fn address(&self, server: usize, offset: usize) -> String {
        format!("127.0.0.1:{}", self.port(server, offset))
    }

    fn data(&self, server: usize) -> PathBuf {
        self.folder.path().join(server.to_string())
    }

    pub fn spawn(&mut self, server: usize) -> Result<()> {
        let mut command = server_command(&self.program, "TERM");
        command.args(["start", "--data"]).arg(self.data(server)).args(self.flags);
        for (offset, name) in LISTENERS.iter().enumerate() {
            command.arg(format!("--listen-{name}={}", self.address(server, offset)));
        }
        command.arg(format!("--sentinel-port={}", self.port(server, LISTENERS.len())));
        for (namespace, name) in self.namespaces.iter().enumerate() {
            command.arg(format!("--namespace-port={name}={}", self.namespace_port(server, namespace)));
        }
        self.servers[server].spawn(&mut command, &format!("{server}.log"))
    }

    pub fn kill(&mut self, server: usize) -> Result<()> {
        self.servers[server].kill()
    }

    /// A command of the program that talks to a server. It runs in the cluster's folder.
    pub fn command(&self, server: usize, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(words).args(["--server", &self.address(server, 0)]).current_dir(self.folder.path());
        command
    }

    fn administer(&mut self, words: &[&str]) -> Result<()> {
        let mut command = self.command(0, words);
        self.servers[0].administer(&mut command)
    }

    pub fn limit(&mut self, name: &str, bytes: usize, policy: &str) -> Result<()> {
        self.administer(&["namespace", "set", name, "--max-size", &bytes.to_string(), "--eviction", policy])
    }

    pub fn connect(&self, server: usize, namespace: usize) -> Result<Client> {
        Client::connect(self.namespace_port(server, namespace), TIMEOUT)
    }

    pub fn proposer(&self, namespace: usize) -> Result<usize> {
        let mut sentinel = Client::connect(self.port(0, LISTENERS.len()), TIMEOUT)?;
        let address = sentinel.list(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", self.namespaces[namespace]])?;
        let is_named =
            |server: &usize| address.contains(&self.namespace_port(*server, namespace).to_string());
        (0..SERVERS).find(is_named).context("Sentinel names no server")
    }

    pub fn pids(&self) -> Vec<i32> {
        self.servers.iter().flat_map(Servers::pids).collect()
    }

    /// The resident memory of the largest server. Fails if one has ended by itself.
    pub fn memory_bytes(&self) -> Result<u64> {
        self.pids()
            .into_iter()
            .try_fold(0, |most, pid| Ok(status_bytes(pid, "VmRSS").context("a server has ended")?.max(most)))
    }

    /// The disk space of the largest data folder.
    pub fn disk_bytes(&self) -> u64 {
        (0..SERVERS).map(|server| allocated_bytes(&self.data(server))).max().unwrap_or(0)
    }
}

/// Files may vanish meanwhile.
fn allocated_bytes(path: &Path) -> u64 {
    let within = fs::read_dir(path).into_iter().flatten().flatten().map(|it| allocated_bytes(&it.path()));
    path.metadata().map_or(0, |it| it.blocks() * 512) + within.sum::<u64>()
}
