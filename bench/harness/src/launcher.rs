//! Builds Clockwise, starts servers of Clockwise or Redis, waits until they serve, and stops them.

use crate::{client::Client, machine::find_program, process};
use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;
use std::{
    fs,
    net::TcpListener,
    panic,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::Once,
    thread,
    time::{Duration, Instant},
};

/// How far the plain, HTTP and peer ports of `clockwise dev` are from its cluster ports.
pub const PORT_OFFSETS: [i16; 3] = [PLAIN_PORT_OFFSET, HTTP_PORT_OFFSET, PEER_PORT_OFFSET];
/// How far a peer port of `clockwise dev` is from its cluster port.
pub const PEER_PORT_OFFSET: i16 = 2_000;
/// How far an HTTP port of `clockwise dev` is from its cluster port.
pub const HTTP_PORT_OFFSET: i16 = 1_000;
/// How far a plain port of `clockwise dev` is from its cluster port.
pub const PLAIN_PORT_OFFSET: i16 = -1_000;
/// Servers must be ready within this time after their start. Three JVMs on a busy machine take minutes.
const START_TIMEOUT: Duration = Duration::from_secs(300);
/// A server is killed if it has not ended this long after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The given `clockwise` binary. Without one, builds this repository with the profile: an existing binary may be older
/// than the code.
pub fn clockwise_binary(given: Option<&Path>, profile: &str) -> Result<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if given.is_none() {
        eprintln!("building clockwise ...");
        let build = ["build", "--profile", profile, "--target-dir", "target"];
        let status = Command::new("cargo").args(build).current_dir(&root).status().context("run cargo")?;
        ensure!(status.success(), "it could not be built");
    }
    let binary = given.map_or_else(|| root.join("target").join(profile).join("clockwise"), Path::to_owned);
    binary.canonicalize().with_context(|| binary.display().to_string())
}

/// Finds a port from `first` on such that `count` ports are free there, and at each of the offsets from there.
pub fn free_ports(first: u16, count: u16, offsets: &[i16]) -> Result<u16> {
    let are_free =
        |from: u16| (from..from + count).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok());
    (0..50)
        .map(|step| first + step * 10)
        .find(|&port| are_free(port) && offsets.iter().all(|&by| are_free(port.saturating_add_signed(by))))
        .with_context(|| format!("no free ports above {first}"))
}

/// A command for a server that gets `signal` when the thread that started it ends, even by `kill -9`. That needs
/// `setpriv` of util-linux. Without it, only Ctrl-C reaches the server too.
pub fn server_command(program: &Path, signal: &str) -> Command {
    let Some(setpriv) = find_program("setpriv") else { return Command::new(program) };
    let mut command = Command::new(setpriv);
    command.args(["--pdeathsig", signal, "--"]).arg(program);
    command
}

/// Runs a command to its end. An error has what the command wrote to stderr.
pub fn succeed(command: &mut Command) -> Result<()> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Server processes with one folder for their data and logs. They stop when this is dropped; the folder stays.
pub struct Servers {
    folder: PathBuf,
    children: Vec<Child>,
    preloaded: Option<PathBuf>,
}

impl Servers {
    /// No server yet. The folder must exist, and its path must be absolute.
    pub fn new(folder: &Path) -> Servers {
        // A panic aborts without `drop`, which would leave the servers running.
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let print = panic::take_hook();
            panic::set_hook(Box::new(move |panic| {
                print(panic);
                let descendants = process::tree(std::process::id() as i32).into_iter().skip(1);
                descendants.for_each(|pid| process::signal(pid, Signal::TERM));
            }));
        });
        Servers { folder: folder.to_owned(), children: Vec::new(), preloaded: None }
    }

    /// The servers that start from now on load this shared library.
    pub fn preload(&mut self, library: &Path) {
        self.preloaded = Some(library.to_owned());
    }

    /// Starts `clockwise dev` with this first cluster port.
    pub fn start_dev(&mut self, program: &Path, port: u16, arguments: &[&str]) -> Result<()> {
        let mut command = server_command(program, "TERM");
        command.args(["dev", "--port", &port.to_string(), "--data"]).arg(self.folder.join("data"));
        self.spawn(command.args(arguments), "dev.log")
    }

    /// Starts Redis. It writes an append-only file and syncs it every second, and takes no snapshots.
    /// Flags in `more` take precedence.
    pub fn start_redis(
        &mut self,
        program: &Path,
        port: u16,
        replica_of: Option<u16>,
        more: &[&str],
    ) -> Result<()> {
        let folder = self.folder.join(port.to_string());
        fs::create_dir(&folder)?;
        let mut command = server_command(program, "TERM");
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--dir"]).arg(folder);
        command.args(["--save", "", "--appendonly", "yes", "--appendfsync", "everysec"]);
        command.args(["--daemonize", "no", "--repl-diskless-sync-delay", "0"]).args(more);
        if let Some(primary) = replica_of {
            command.args(["--replicaof", &format!("127.0.0.1 {primary}")]);
        }
        self.spawn(&mut command, &format!("redis-{port}.log"))
    }

    /// Starts a server in the folder. Its output goes to the file `log` there.
    pub fn spawn(&mut self, command: &mut Command, log: &str) -> Result<()> {
        let log = fs::File::create(self.folder.join(log))?;
        command.envs(self.preloaded.iter().map(|library| ("LD_PRELOAD", library)));
        command.current_dir(&self.folder).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.children
            .push(command.spawn().with_context(|| format!("run {}", command.get_program().display()))?);
        Ok(())
    }

    /// Waits until the server on this port passes `check` and takes a `SET`. An error has the last lines of the logs.
    pub fn wait_until_ready(&mut self, port: u16, check: impl Fn(&mut Client) -> Result<()>) -> Result<()> {
        let probe = || {
            let mut client = Client::connect(port, Duration::from_secs(10))?;
            check(&mut client)?;
            client.must(&["SET", "bench:ready", "1"])
        };
        self.retry(Duration::from_millis(20), probe).map(drop).with_context(|| format!("port {port}"))
    }

    /// The same for a Redis primary, which must have this many replicas online.
    pub fn wait_for_replicas(&mut self, primary: u16, replicas: usize) -> Result<()> {
        self.wait_until_ready(primary, |client| {
            let online = client.must(&["INFO", "replication"])?.matches("state=online").count();
            ensure!(online == replicas, "{online} of {replicas} replicas are online");
            Ok(())
        })
    }

    /// Repeats a command of `clockwise` until the new cluster takes it. A try that failed may have had its effect.
    pub fn administer(&mut self, command: &mut Command) -> Result<()> {
        self.retry(Duration::from_millis(200), || match succeed(command) {
            Err(error) if error.to_string().contains("exists already") => Ok(()),
            result => result,
        })
    }

    /// Repeats `probe`, with pauses, until it succeeds or a server ends. An error has the last lines of the logs.
    pub fn retry<T>(&mut self, pause: Duration, mut probe: impl FnMut() -> Result<T>) -> Result<T> {
        let deadline = Instant::now() + START_TIMEOUT;
        loop {
            let error = match probe() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            if let Some(status) = self.children.iter_mut().find_map(|child| child.try_wait().ok()?) {
                bail!("a server has ended with {status}\n{}", self.log_tails());
            }
            ensure!(Instant::now() < deadline, "not ready: {error:#}\n{}", self.log_tails());
            thread::sleep(pause);
        }
    }

    /// Ends all servers and their descendants with SIGKILL, and waits until they have ended.
    pub fn kill(&mut self) -> Result<()> {
        let all: Vec<i32> = self.pids().into_iter().flat_map(process::tree).collect();
        // Descendants first: they must not notice that their parent is gone, and stop in good order.
        all.iter().rev().for_each(|&pid| process::signal(pid, Signal::KILL));
        for mut child in self.children.drain(..) {
            child.wait()?;
        }
        self.retry(Duration::from_millis(10), || {
            ensure!(!all.iter().any(|&pid| process::is_running(pid)), "a killed server still runs");
            Ok(())
        })
    }

    /// Ends the server that was started last with SIGKILL.
    pub fn kill_last(&mut self) -> Result<()> {
        let mut child = self.children.pop().context("no server runs")?;
        child.kill()?;
        Ok(child.wait().map(drop)?)
    }

    /// The processes that were started here, without their children.
    pub fn pids(&self) -> Vec<i32> {
        self.children.iter().map(|child| child.id() as i32).collect()
    }

    fn log_tails(&self) -> String {
        let paths = fs::read_dir(&self.folder).into_iter().flatten().flatten().map(|entry| entry.path());
        let tails =
            paths.filter(|path| path.extension().is_some_and(|extension| extension == "log")).map(|path| {
                let text = fs::read_to_string(path).unwrap_or_default();
                let lines: Vec<&str> = text.lines().collect();
                let last = lines[lines.len().saturating_sub(15)..].iter();
                Vec::from_iter(last.map(|line| String::from_iter(line.chars().take(200)))).join("\n")
            });
        tails.collect::<Vec<_>>().join("\n")
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            if let Err(error) = process::stop(child, STOP_TIMEOUT) {
                eprintln!("a server in {} could not be stopped: {error:#}", self.folder.display());
            }
        }
    }
}
