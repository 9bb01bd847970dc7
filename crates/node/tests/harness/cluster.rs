//! A cluster of `clockwise start` processes.

use super::{
    Finished, HANG_GUARD, Pipe, Ports, Process, clockwise, clockwise_in, comes_true, finish, http, wait_until,
};
use bytes::Bytes;
use clockwise_admin::client::{has_quorum, is_ready};
use clockwise_wire::resp::Reply;
use std::{fs, io, net::SocketAddr, path::PathBuf, process::Command, time::Duration};
use tempfile::TempDir;

/// A health check.
type Ask = fn(&str, Duration) -> io::Result<Result<(), String>>;

/// The cluster secret of all tests.
pub const SECRET: &str = "the secret of the test clusters";

/// Servers, some of which may be down.
#[derive(Debug)]
pub struct TestCluster {
    pub ports: Ports,
    pub folder: TempDir,
    pub servers: Vec<Option<Process>>,
    /// The network namespace of each server, if they have any.
    pub namespaces: Vec<String>,
    /// Additional environment variables of each server.
    pub environment: Vec<Vec<(&'static str, PathBuf)>>,
    flags: Vec<String>,
    /// The number of shards of a server, unless its flags name another one.
    shards: u16,
}

impl TestCluster {
    /// Starts servers without `init`.
    pub fn servers(count: usize, flags: &[&str]) -> TestCluster {
        TestCluster::sharded(count, 1, flags)
    }

    fn sharded(count: usize, shards: u16, flags: &[&str]) -> TestCluster {
        let mut cluster = TestCluster::planned(count, shards, flags);
        (0..count).for_each(|server| cluster.start(server, &[]));
        cluster
    }

    /// Starts servers with one shard and no cluster secret. They are not a cluster yet.
    pub fn without_secret(count: usize, flags: &[&str]) -> TestCluster {
        let mut cluster = TestCluster::planned(count, 1, &[]);
        for server in 0..count {
            let mut command = clockwise();
            command
                .args(["start", "--stop-on-stdin-eof", "--shards", "1", "--data"])
                .arg(cluster.data(server));
            command.args(["--port", &cluster.cluster(server).port().to_string()]).args(flags);
            let log = cluster.folder.path().join(format!("server{server}.log"));
            cluster.servers[server] = Some(Process::start(&mut command, &log));
        }
        cluster
    }

    /// Reserves ports and folders for servers without starting them.
    pub fn planned(count: usize, shards: u16, flags: &[&str]) -> TestCluster {
        let cluster = TestCluster {
            ports: Ports::reserve(),
            folder: tempfile::tempdir().unwrap(),
            servers: (0..count).map(|_| None).collect(),
            namespaces: Vec::new(),
            environment: Vec::new(),
            flags: flags.iter().map(|flag| (*flag).to_owned()).collect(),
            shards,
        };
        fs::write(cluster.folder.path().join("secret"), SECRET).unwrap();
        cluster
    }

    /// Starts servers and initialises a cluster. Returns when it is ready.
    pub fn ready(count: usize, flags: &[&str]) -> TestCluster {
        TestCluster::ready_sharded(count, 1, flags)
    }

    /// The same with more shards in each server.
    pub fn ready_sharded(count: usize, shards: u16, flags: &[&str]) -> TestCluster {
        let cluster = TestCluster::sharded(count, shards, flags);
        cluster.init();
        cluster
    }

    /// Initialises a cluster of servers that run. Returns when it is ready.
    pub fn init(&self) {
        finish(self.init_command()).assert_ok();
        self.wait_until_ready();
        self.wait_until_all_meet();
    }

    /// Runs a subcommand, with spaces between its words, against the cluster port of a server.
    pub fn operate(&self, server: usize, line: &str) -> Finished {
        finish(line.split(' ').chain(["--server", &self.cluster(server).to_string()]))
    }

    /// The `init` command for all servers.
    pub fn init_command(&self) -> Vec<String> {
        let mut command = vec!["init".to_owned(), "--accept-fewer-servers".to_owned()];
        for server in 0..self.servers.len() {
            self.wait_until_it_answers(server);
            command.extend(["--server".to_owned(), self.cluster(server).to_string()]);
        }
        command
    }

    /// Starts a server that is down. The flags in `more` override those of the cluster.
    pub fn start(&mut self, server: usize, more: &[&str]) {
        let command = self.namespaces.get(server).map_or_else(clockwise, |namespace| clockwise_in(namespace));
        self.start_with(command, server, more);
    }

    /// The same with a given command, to which the arguments for the binary are added.
    pub fn start_with(&mut self, mut command: Command, server: usize, more: &[&str]) {
        command.args(["start", "--stop-on-stdin-eof", "--data"]).arg(self.data(server));
        if !self.namespaces.is_empty() {
            command.args(["--insecure", "--host", &self.cluster(server).ip().to_string()]);
        }
        if !more.contains(&"--port") {
            command.args(["--port", &self.cluster(server).port().to_string()]);
        }
        if !more.contains(&"--cluster-secret-file") {
            command.arg("--cluster-secret-file").arg(self.folder.path().join("secret"));
        }
        if !more.contains(&"--shards") && !self.flags.iter().any(|flag| flag == "--shards") {
            command.args(["--shards", &self.shards.to_string()]);
        }
        command
            .args(&self.flags)
            .args(more)
            .envs(self.environment.get(server).into_iter().flatten().cloned());
        let log = self.folder.path().join(format!("server{server}.log"));
        self.servers[server] = Some(Process::start(&mut command, &log));
    }

    /// `kill -9`.
    pub fn kill(&mut self, server: usize) {
        self.servers[server].take().expect("it runs").kill();
    }

    /// SIGTERM; the exit code must be 0.
    pub fn stop(&mut self, server: usize) {
        let process = self.servers[server].take().expect("it runs");
        assert_eq!(process.terminate(), Some(0), "server {server}:\n{}", self.log(server));
    }

    /// Waits until a server ends by itself.
    pub fn wait(&mut self, server: usize, limit: Duration) -> std::process::ExitStatus {
        self.servers[server].take().expect("it runs").wait(limit)
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.servers.len()).filter(|server| self.servers[*server].is_some()).collect()
    }

    pub fn process(&self, server: usize) -> &Process {
        self.servers[server].as_ref().expect("it runs")
    }

    pub fn data(&self, server: usize) -> PathBuf {
        self.folder.path().join(format!("server{server}"))
    }

    pub fn cluster(&self, server: usize) -> SocketAddr {
        self.ports.of(server)[0]
    }

    pub fn plain(&self, server: usize) -> SocketAddr {
        self.ports.of(server)[1]
    }

    pub fn http(&self, server: usize) -> SocketAddr {
        self.ports.of(server)[2]
    }

    pub fn peer(&self, server: usize) -> SocketAddr {
        self.ports.of(server)[3]
    }

    pub fn log(&self, server: usize) -> String {
        fs::read_to_string(self.folder.path().join(format!("server{server}.log"))).unwrap_or_default()
    }

    /// The value of a metric: the sum of the samples whose lines begin with `begins`.
    pub fn metric(&self, server: usize, begins: &str) -> f64 {
        self.metric_with(server, begins, "")
    }

    /// The sum of the samples whose lines begin with `begins` and contain `has`.
    pub fn metric_with(&self, server: usize, begins: &str, has: &str) -> f64 {
        let text = http::get(self.http(server), "/metrics", &[]).body;
        let lines: Vec<&str> =
            text.lines().filter(|line| line.starts_with(begins) && line.contains(has)).collect();
        assert!(!lines.is_empty(), "{begins} {has} is not in\n{text}");
        lines.iter().map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    pub fn pipe(&self, server: usize) -> Pipe {
        let pipe = Pipe::connect(self.cluster(server))
            .unwrap_or_else(|error| panic!("{error}: {}", self.log(server)));
        // A pipe's own limit outlasts only the default deadline of a request.
        if self.flags.iter().any(|flag| flag == "--timeout-ms") {
            pipe.set_patience(HANG_GUARD).unwrap();
        }
        pipe
    }

    /// Sends one command to one server.
    pub fn call(&self, server: usize, command: &[&str]) -> Reply {
        self.pipe(server).call_words(command).unwrap_or_else(|error| panic!("{command:?}: {error}"))
    }

    /// The same, but repeated while too few servers seem to answer: on a busy machine a link may look silent for a
    /// moment, and `TRYAGAIN` means that nothing was applied.
    pub fn call_when_able(&self, server: usize, command: &[&str]) -> Reply {
        let mut reply = Reply::Null;
        wait_until("enough servers answer", || {
            reply = self.call(server, command);
            !matches!(&reply, Reply::Error(text) if text.starts_with(b"TRYAGAIN"))
        });
        reply
    }

    /// The reply to a command that answers with JSON.
    pub fn json<T: serde::de::DeserializeOwned>(&self, server: usize, command: &[&str]) -> T {
        match self.call(server, command) {
            Reply::Bulk(text) => serde_json::from_slice(&text).unwrap(),
            other => panic!("{command:?}: {other:?}\n{}", self.log(server)),
        }
    }

    pub fn wait_until_it_answers(&self, server: usize) {
        wait_until("an answer", || {
            Pipe::connect(self.cluster(server)).is_ok_and(|mut pipe| pipe.call(&[b"PING"]).is_ok())
        });
    }

    /// Waits until every running server reports that it is ready and that a quorum of all owners answers.
    pub fn wait_until_ready(&self) {
        for server in self.running() {
            let http = self.http(server).to_string();
            let yes = |ask: Ask| matches!(ask(&http, Duration::from_secs(1)), Ok(Ok(())));
            let serves = comes_true(HANG_GUARD, || yes(is_ready) && yes(has_quorum));
            assert!(serves, "server {server}:\n{}", self.log(server));
        }
    }

    /// Waits until every server answers reads that need all owners. All servers must run.
    pub fn wait_until_all_meet(&self) {
        for server in 0..self.servers.len() {
            wait_until("all servers meet", || {
                // Many keys, so that all pairs of shards are used. The level is strict, because at sloppy levels a
                // stand-in answers for an owner that still counts as down.
                let mut keys = (0..32).map(|key| format!("probe-{key}"));
                keys.all(|key| {
                    !matches!(self.call(server, &["CW.GET", &key, "R", "all", "STRICT"]), Reply::Error(_))
                })
            });
        }
    }

    /// Checks that every running server accepts a write and reads it back.
    pub fn serves(&self) {
        for server in self.running() {
            let value = format!("v{server}");
            let key = format!("serves-{server}");
            assert_eq!(self.call(server, &["SET", &key, &value]), ok(), "server {server}");
            assert_eq!(self.call(server, &["GET", &key]), Reply::Bulk(Bytes::from(value)), "server {server}");
        }
    }
}

/// The reply `+OK`.
pub fn ok() -> Reply {
    Reply::Simple(Bytes::from_static(b"OK"))
}
