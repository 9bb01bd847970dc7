//! Processes of the binary under test.

use super::{HANG_GUARD, comes_true};
use std::{
    ffi::{OsStr, OsString},
    fs::OpenOptions,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Output, Stdio},
    time::Duration,
};

/// The command that runs the binary. Settings in the environment of the tests are removed, except the injected bug of a
/// build with the feature `bugs`. `CLOCKWISE_TEST_BINARY` names another build to test, as an absolute path.
pub fn clockwise() -> Command {
    clean(Command::new(binary()))
}

/// The same in a network namespace.
pub fn clockwise_in(namespace: &str) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace]).arg(binary());
    clean(command)
}

fn binary() -> OsString {
    std::env::var_os("CLOCKWISE_TEST_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_clockwise").into())
}

fn clean(mut command: Command) -> Command {
    let settings = |name: &str| name.starts_with("CLOCKWISE_") && name != "CLOCKWISE_CANARY";
    // The variables of AWS may name real storage or an agent for credentials.
    for (name, _) in std::env::vars().filter(|(name, _)| settings(name) || name.starts_with("AWS_")) {
        command.env_remove(name);
    }
    command
}

/// How a command ended and what it said.
#[derive(Debug)]
pub struct Finished {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl From<Output> for Finished {
    fn from(Output { status, stdout, stderr }: Output) -> Finished {
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Finished { code: status.code(), out: text(stdout), err: text(stderr) }
    }
}

impl Finished {
    /// Asserts exit code 0, and returns the standard output.
    #[track_caller]
    pub fn assert_ok(self) -> String {
        assert_eq!(self.code, Some(0), "{self:?}");
        self.out
    }

    /// Asserts the exit code and a part of the standard output.
    #[track_caller]
    pub fn assert_out(&self, code: i32, part: &str) {
        assert!(self.code == Some(code) && self.out.contains(part), "expected {code}, {part:?}: {self:?}");
    }

    /// The same for standard error.
    #[track_caller]
    pub fn assert_err(&self, code: i32, part: &str) {
        assert!(self.code == Some(code) && self.err.contains(part), "expected {code}, {part:?}: {self:?}");
    }

    /// The same for either stream.
    #[track_caller]
    pub fn assert_says(&self, code: i32, part: &str) {
        if self.out.contains(part) { self.assert_out(code, part) } else { self.assert_err(code, part) }
    }

    #[track_caller]
    pub fn json(&self) -> serde_json::Value {
        let Ok(json) = serde_json::from_str(&self.out) else { panic!("no JSON: {self:?}") };
        json
    }
}

/// Runs a subcommand to its end.
pub fn finish<S: AsRef<OsStr>>(arguments: impl IntoIterator<Item = S>) -> Finished {
    clockwise().args(arguments).stdin(Stdio::null()).output().expect("the binary runs").into()
}

/// The same with `--server`.
pub fn finish_at(server: SocketAddr, arguments: &[&str]) -> Finished {
    finish([arguments, &["--server", &server.to_string()]].concat())
}

/// A size from the kernel's status of a process, such as `VmHWM`. `None` if the process has ended.
pub fn memory_kib(pid: u32, name: &str) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    size.split_whitespace().next()?.parse().ok()
}

/// `kill -SIGNAL PID`. The shell has its own `kill`; the program of that name is not installed everywhere.
pub fn send_signal(signal: &str, pid: &str) {
    let status = Command::new("sh").args(["-c", r#"kill "$0" "$1""#, signal, pid]).status();
    assert!(status.expect("there is a shell").success(), "kill {signal} {pid}");
}

/// A process that is killed when this is dropped.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a process. Standard error goes to `log`, standard output to a file beside it. Its standard input is
    /// closed when the test ends, so that it can stop itself.
    pub fn start(command: &mut Command, log: &Path) -> Process {
        let open = |path: &Path| OpenOptions::new().create(true).append(true).open(path).unwrap();
        let child = command
            .stdin(Stdio::piped())
            .stdout(open(&log.with_extension("out")))
            .stderr(open(log))
            .spawn()
            .expect("the binary runs");
        Process { child, log: log.to_path_buf() }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// What it wrote to standard error.
    pub fn err(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// What it wrote to standard output.
    pub fn out(&self) -> String {
        std::fs::read_to_string(self.log.with_extension("out")).unwrap_or_default()
    }

    /// `kill -SIGNAL`.
    pub fn signal(&self, signal: &str) {
        send_signal(signal, &self.pid().to_string());
    }

    /// Sends `kill -9` and waits for the end.
    pub fn kill(mut self) {
        self.child.kill().expect("it runs");
        self.child.wait().expect("it was started here");
    }

    /// Writes a line to its standard input. If it has ended, the next look at it shows that.
    pub fn tell(&mut self, line: &str) {
        let input = self.child.stdin.as_mut().expect("the input is open");
        let _has_ended = std::io::Write::write_all(input, format!("{line}\n").as_bytes());
    }

    /// Ends its standard input.
    pub fn close_input(&mut self) {
        drop(self.child.stdin.take());
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().expect("it was started here").is_none()
    }

    /// Waits for its end.
    pub fn wait(&mut self, limit: Duration) -> ExitStatus {
        assert!(comes_true(limit, || !self.is_running()), "still running after {limit:?}:\n{}", self.err());
        self.child.wait().expect("it was started here")
    }

    /// Sends SIGTERM, waits for the end and returns the exit code.
    pub fn terminate(mut self) -> Option<i32> {
        self.signal("-TERM");
        self.wait(HANG_GUARD).code()
    }

    /// Resident memory in bytes.
    pub fn memory_bytes(&self) -> u64 {
        memory_kib(self.pid(), "VmRSS").expect("it runs") * 1024
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
