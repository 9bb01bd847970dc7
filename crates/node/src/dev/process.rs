//! One server process, started here or found running.

use clockwise::{settings::Listen, system::stderr};
use clockwise_admin::{Credentials, client::Client};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::{
    ffi::OsString,
    fs::{File, OpenOptions},
    io::{self, BufRead, BufReader, Read, Seek, SeekFrom},
    net::SocketAddr,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

/// One server.
#[derive(Clone, Debug)]
pub(super) struct ServerSpec {
    /// The server's number, from 1.
    pub(super) number: u16,
    /// Its sockets.
    pub(super) listen: Listen,
    /// Its socket for the namespace of `--namespace`.
    pub(super) namespace_socket: Option<SocketAddr>,
    /// Its Sentinel port, with `--namespace`.
    pub(super) sentinel_socket: Option<SocketAddr>,
    /// Its data folder.
    pub(super) folder: PathBuf,
    /// Where its log goes.
    pub(super) log: PathBuf,
    /// The arguments of `clockwise`.
    pub(super) flags: Vec<OsString>,
}

/// A server that takes longer to stop is killed.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause between two checks while waiting for a server.
pub(super) const POLL: Duration = Duration::from_millis(10);
/// Timeout of each request in the search for a running server.
const FIND_TIMEOUT: Duration = Duration::from_millis(500);
/// How much of a log is shown when its server does not start, in bytes.
const TAIL_BYTES: u64 = 2_000;

/// The process of a server.
#[derive(Debug)]
enum Running {
    /// Started here. The server stops when its standard input closes.
    Child(Child),
    /// Started elsewhere, such as in a shell.
    Found(Pid),
}

/// The exit status of a server that has ended, if it is known.
pub(super) type Ended = Option<ExitStatus>;

/// One server of the cluster, from its start to its end and to the next start.
#[derive(Debug)]
pub(super) struct ServerProcess {
    pub(super) member: ServerSpec,
    running: Running,
    ended: Option<Ended>,
    /// [`ServerProcess::newly_ended`] has reported the end.
    reported: bool,
    started: Instant,
}

impl ServerProcess {
    /// Starts the server. Its log goes to a file, or with `verbose` to standard error with the server's number in
    /// front.
    pub(super) fn start(program: &Path, member: &ServerSpec, verbose: bool) -> io::Result<ServerProcess> {
        let mut command = Command::new(program);
        command.args(&member.flags).arg("--stop-on-stdin-eof").stdin(Stdio::piped()).stdout(Stdio::null());
        // These settings are already among the flags.
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("CLOCKWISE_") && name != "CLOCKWISE_CANARY" {
                command.env_remove(name);
            }
        }
        // Ctrl-C in a terminal must reach only this process, which then stops the servers cleanly.
        command.process_group(0);
        if verbose {
            command.stderr(Stdio::piped());
        } else {
            command.stderr(OpenOptions::new().create(true).append(true).open(&member.log)?);
        }
        let mut child = command.spawn()?;
        if let Some(log) = child.stderr.take() {
            let number = member.number;
            thread::Builder::new().name(format!("log {number}")).spawn(move || {
                for line in BufReader::new(log).lines().map_while(Result::ok) {
                    stderr::write_line(&format!("server {number} | {line}"));
                }
            })?;
        }
        Ok(ServerProcess::new(member, Running::Child(child)))
    }

    /// Takes over a server that runs already.
    pub(super) fn found(member: &ServerSpec, pid: Pid) -> ServerProcess {
        ServerProcess::new(member, Running::Found(pid))
    }

    fn new(member: &ServerSpec, running: Running) -> ServerProcess {
        ServerProcess {
            member: member.clone(),
            running,
            ended: None,
            reported: false,
            started: Instant::now(),
        }
    }

    pub(super) fn pid(&self) -> u32 {
        match &self.running {
            Running::Child(child) => child.id(),
            Running::Found(pid) => pid.as_raw_nonzero().get().unsigned_abs(),
        }
    }

    /// How long ago the server was started or found.
    pub(super) fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// How the server ended. Reports each end only once.
    pub(super) fn newly_ended(&mut self) -> Option<Ended> {
        if self.reported || !self.has_ended() {
            return None;
        }
        self.reported = true;
        self.ended
    }

    pub(super) fn has_ended(&mut self) -> bool {
        if self.ended.is_none() {
            match &mut self.running {
                Running::Child(child) => self.ended = child.try_wait().ok().flatten().map(Some),
                // Only a parent learns the exit status.
                Running::Found(pid) if test_kill_process(*pid).is_err() => self.ended = Some(None),
                Running::Found(_) => {}
            }
        }
        self.ended.is_some()
    }

    /// Asks the server to stop cleanly.
    pub(super) fn ask_to_stop(&mut self) {
        match &mut self.running {
            Running::Child(child) => child.stdin = None,
            Running::Found(pid) if self.ended.is_none() => _ = kill_process(*pid, Signal::TERM),
            Running::Found(_) => {}
        }
    }

    /// Stops the server, and kills it if that takes too long.
    pub(super) fn end(&mut self) {
        self.ask_to_stop();
        let mut deadline = Instant::now() + STOP_TIMEOUT;
        while !self.ends_by(deadline) {
            self.kill();
            deadline += STOP_TIMEOUT;
        }
    }

    /// Waits until the server ends or the deadline passes. Returns whether it has ended.
    pub(super) fn ends_by(&mut self, deadline: Instant) -> bool {
        while !self.has_ended() && Instant::now() < deadline {
            thread::sleep(POLL);
        }
        self.has_ended()
    }

    /// Kills the server, and waits for the process if it was started here.
    pub(super) fn kill(&mut self) {
        match &mut self.running {
            Running::Child(child) => {
                // Fails only if the process has ended already.
                let _ = child.kill();
                self.ended = Some(child.wait().ok());
            }
            Running::Found(pid) => _ = kill_process(*pid, Signal::KILL),
        }
    }

    /// The last lines of its log.
    pub(super) fn log_tail(&self) -> String {
        tail(&self.member.log).unwrap_or_default()
    }
}

fn tail(path: &Path) -> io::Result<String> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    // The first line is cut unless the file is short.
    let whole = if length > TAIL_BYTES { text.split_once('\n').map_or("", |(_, rest)| rest) } else { &text };
    Ok(whole.trim_end().to_owned())
}

/// The process that serves a member's folder on its port, if there is one. It may have been started in a shell.
pub(super) fn find(member: &ServerSpec, credentials: &Credentials) -> Option<Pid> {
    let address = member.listen.cluster.to_string();
    let mut client = Client::open(&address, credentials, FIND_TIMEOUT).ok()?;
    let folder = client.call(&[b"CONFIG", b"GET", b"dir"]).ok()?;
    let folder = folder.field(b"dir")?.as_bytes()?.to_vec();
    // The same folder may have several paths.
    let folder = std::fs::canonicalize(String::from_utf8(folder).ok()?).ok()?;
    if folder != std::fs::canonicalize(&member.folder).ok()? {
        return None;
    }
    let info = client.text(&["INFO", "server"]).ok()?;
    let pid = info.lines().find_map(|line| line.strip_prefix("process_id:"))?;
    Pid::from_raw(pid.trim().parse().ok()?)
}
