//! Three servers with a namespace, and a spare one.

use anyhow::{Context, Result};
use harness::{
    client::Client,
    launcher::{Servers, free_ports, server_command, succeed},
    process::{field, status_bytes},
};
use serde_json::Value;
use std::{
    fs,
    io::{self, Write},
    path::{self, Path, PathBuf},
    process::Command,
    time::Duration,
};
use tempfile::TempDir;

/// The first members have the numbers below this one.
pub const SPARE: usize = 3;
pub const NAMESPACE: &str = "app";
pub const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(100);
const SERVER_PORTS: u16 = 10;

#[derive(Clone, Copy)]
pub enum Listener {
    Cluster,
    Plain,
    Http,
    Peer,
    Sentinel,
    Namespace,
}

/// The ports of all servers, on loopback.
#[derive(Clone, Copy)]
pub struct Ports(u16);

impl Ports {
    fn of(self, server: usize, listener: Listener) -> u16 {
        self.0 + server as u16 * SERVER_PORTS + listener as u16
    }

    pub fn address(self, server: usize) -> String {
        format!("127.0.0.1:{}", self.of(server, Listener::Cluster))
    }

    pub fn connect(self, server: usize, listener: Listener) -> Result<Client> {
        Client::connect(self.of(server, listener), TIMEOUT)
    }

    /// The server that the first Sentinel with an answer names.
    pub fn master(self) -> Result<usize> {
        let ask = |sentinel| {
            let mut sentinel = self.connect(sentinel, Listener::Sentinel).ok()?;
            let address = sentinel.list(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAMESPACE]).ok()?;
            (0..=SPARE).find(|it| address.contains(&self.of(*it, Listener::Namespace).to_string()))
        };
        (0..SPARE).find_map(ask).context("no Sentinel names a server")
    }

    /// The keys that a server stores. To read them instead would repair them.
    pub fn stored_keys(self, server: usize) -> Result<u64> {
        self.metric(server, "clockwise_live_keys")
    }

    /// A metric, added up over the shards.
    pub fn metric(self, server: usize, name: &str) -> Result<u64> {
        let mut stream = self.connect(server, Listener::Http)?.into_stream();
        let request = format!("GET /metrics HTTP/1.0\r\nHost: {}\r\n\r\n", stream.peer_addr()?);
        stream.write_all(request.as_bytes())?;
        let text = io::read_to_string(stream)?;
        let shards = text.lines().filter(|line| line.starts_with(name));
        Ok(shards.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64)
    }

    fn json(self, command: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(&self.connect(0, Listener::Plain)?.must(command)?)?)
    }

    /// The name of a server as a member.
    pub fn member(self, server: usize) -> Result<String> {
        let status = self.json(&["CW.STATUS"])?;
        let mut members = status["members"].as_array().into_iter().flatten();
        let member = members.find(|it| it["addresses"]["cluster"] == self.address(server));
        Ok(member.and_then(|it| it["member"].as_str()).context("a server is no member")?.to_owned())
    }

    /// The members that own the namespace.
    pub fn owners(self) -> Result<Vec<String>> {
        Ok(serde_json::from_value(self.json(&["CW.NAMESPACE", "LIST"])?[0]["owners"].clone())?)
    }
}

/// Dropping it stops the servers, then removes their data unless that is to be kept.
pub struct RecoveryCluster {
    pub ports: Ports,
    program: PathBuf,
    /// Further flags of each server.
    flags: Vec<String>,
    servers: [Servers; SPARE + 1],
    folder: PathBuf,
    _temporary: TempDir,
}

impl RecoveryCluster {
    /// A cluster in which each member has all data. It may exist already in the folder `kept`.
    pub fn with_members(
        program: &Path,
        members: usize,
        flags: Vec<String>,
        kept: Option<&Path>,
    ) -> Result<RecoveryCluster> {
        let temporary = TempDir::with_prefix("recovery-bench-")?;
        let folder = path::absolute(kept.unwrap_or(temporary.path()))?;
        fs::create_dir_all(&folder)?;
        let ports = Ports(free_ports(17_800, (SPARE as u16 + 1) * SERVER_PORTS, &[])?);
        let servers = std::array::from_fn(|_| Servers::new(&folder));
        let mut cluster = RecoveryCluster {
            ports,
            program: program.to_owned(),
            flags,
            servers,
            folder,
            _temporary: temporary,
        };
        let is_new = !cluster.data(0).exists();
        (0..members).try_for_each(|server| cluster.start(server))?;
        if is_new {
            let all = Vec::from_iter((0..members).map(|server| ports.address(server))).join(",");
            succeed(Command::new(program).args([
                "init",
                "--server",
                &all,
                "--replicas",
                &members.to_string(),
            ]))?;
            let mut add = cluster.command(0, &["namespace", "add", NAMESPACE]);
            cluster.servers[0].administer(&mut add)?;
        }
        for (server, process) in cluster.servers[..members].iter_mut().enumerate() {
            process.retry(RETRY, || ports.connect(server, Listener::Namespace)?.must(&["DEL", "ready"]))?;
        }
        Ok(cluster)
    }

    pub fn data(&self, server: usize) -> PathBuf {
        self.folder.join(server.to_string())
    }

    /// Starts a server, and waits until it listens.
    pub fn start(&mut self, server: usize) -> Result<()> {
        let (mut command, ports) = (server_command(&self.program, "TERM"), self.ports);
        command.args(["start", "--weight=1", "--data"]).arg(self.data(server)).args(&self.flags);
        for (flag, listener) in [
            ("listen-cluster=127.0.0.1:", Listener::Cluster),
            ("listen-plain=127.0.0.1:", Listener::Plain),
            ("listen-http=127.0.0.1:", Listener::Http),
            ("listen-peer=127.0.0.1:", Listener::Peer),
            ("sentinel-port=", Listener::Sentinel),
            (&format!("namespace-port={NAMESPACE}="), Listener::Namespace),
        ] {
            command.arg(format!("--{flag}{}", ports.of(server, listener)));
        }
        self.servers[server].spawn(&mut command, &format!("{server}.log"))?;
        self.servers[server].retry(RETRY, || ports.connect(server, Listener::Cluster)).map(drop)
    }

    pub fn kill(&mut self, server: usize) -> Result<()> {
        self.servers[server].kill()
    }

    /// Stops a server in good order.
    pub fn stop(&mut self, server: usize) {
        self.servers[server] = Servers::new(&self.folder);
    }

    /// Gives a stopped server an empty folder.
    pub fn replace_disk(&mut self, server: usize, member: &str) -> Result<()> {
        fs::remove_dir_all(self.data(server))?;
        let mut rejoin = self.command((server + 1) % SPARE, &["rejoin", member]);
        rejoin.arg("--data").arg(self.data(server));
        self.servers[server].administer(&mut rejoin)
    }

    /// A command of the program that talks to a server.
    pub fn command(&self, server: usize, words: &[&str]) -> Command {
        let mut command = server_command(&self.program, "KILL");
        command.args(words).args(["--server", &self.ports.address(server)]).current_dir(&self.folder);
        command
    }

    pub fn wait_for(&self, state: &str, server: usize) -> Result<()> {
        succeed(&mut self.command(server, &["wait", "--for", state]))
    }

    /// A counter of `/proc/PID/io`, added up for some servers.
    pub fn io_bytes(&self, counter: &str, servers: &[usize]) -> Result<u64> {
        let pids = servers.iter().flat_map(|server| self.servers[*server].pids());
        pids.map(|pid| field(&format!("/proc/{pid}/io"), counter)).sum()
    }

    /// The most resident memory of a running server since the last call. Fails if one has ended by itself.
    pub fn take_peak_bytes(&self) -> Result<u64> {
        self.servers.iter().flat_map(Servers::pids).try_fold(0, |most, pid| {
            let bytes = status_bytes(pid, "VmHWM").context("a server has ended")?;
            // Where the kernel cannot reset the peak, earlier phases count too.
            let _reset = fs::write(format!("/proc/{pid}/clear_refs"), "5");
            Ok(bytes.max(most))
        })
    }
}
