//! Runs the image as an engine would: as process 1 of the image's user, on a read-only root, in a network namespace, and with
//! host names. The test reaches the namespaces through their bridge.

use super::{
    LIMIT,
    image::{Image, open_folder},
    retry, run, texts,
};
use crate::{
    chaos::Namespaces,
    harness::{Finished, Process, has_tools, send_signal, skipped},
};
use std::{
    cell::Cell,
    collections::BTreeMap,
    fs,
    net::Ipv4Addr,
    os::unix::fs::{PermissionsExt, chown},
    path::PathBuf,
    process::Command,
    sync::Arc,
};
use tempfile::TempDir;

const TOOLS: [&str; 7] = ["buildah", "bwrap", "setpriv", "ip", "nft", "curl", "redis-cli"];
/// How many keys `write_keys` writes.
const KEYS: usize = 50;

/// What a manifest says about a container.
#[derive(Clone, Debug)]
pub struct Container {
    pub command: Vec<String>,
    pub variables: BTreeMap<String, String>,
    /// Files and folders of the machine, each with its path in the container. Their modes decide what can be written.
    pub mounts: Vec<(PathBuf, String)>,
}

impl Container {
    /// A container with these arguments, or without any with those of the image.
    pub fn of(image: &Image, arguments: &[String]) -> Container {
        let arguments = if arguments.is_empty() { texts(&image.config["Cmd"]) } else { arguments.to_vec() };
        let command = [texts(&image.config["Entrypoint"]), arguments].concat();
        let mut container = Container { command, variables: BTreeMap::new(), mounts: Vec::new() };
        for variable in texts(&image.config["Env"]) {
            let (name, value) = variable.split_once('=').unwrap();
            container.set(name, value);
        }
        // The disk of a test machine may be nearly full.
        container.set("CLOCKWISE_DISK_RESERVE", "16MiB");
        container
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.variables.insert(name.to_owned(), value.to_owned());
    }

    /// Another command with the same variables and files.
    pub fn exec(&self, command: &[impl AsRef<str>]) -> Container {
        Container { command: command.iter().map(|word| word.as_ref().to_owned()).collect(), ..self.clone() }
    }
}

/// A container that is killed when this is dropped.
pub struct Running(Process);

impl Running {
    /// The id of the container's process 1 on the machine.
    pub fn pid(&self) -> String {
        let children = format!("/proc/{0}/task/{0}/children", self.0.pid());
        fs::read_to_string(children).unwrap().trim().to_owned()
    }

    /// Sends SIGTERM, and returns the log. The exit code must be 0.
    pub fn stop(self) -> String {
        send_signal("-TERM", &self.pid());
        self.wait()
    }

    /// Sends SIGTERM until the process ends, because one that has just started may miss it. Returns the exit code.
    pub fn terminate(mut self) -> Option<i32> {
        retry("the container ends", || {
            if !self.0.is_running() {
                return Ok(self.0.wait(LIMIT).code());
            }
            run(Command::new("kill").args(["-TERM", &self.pid()]), "");
            Err("it runs".to_owned())
        })
    }

    /// Sends SIGKILL, and returns when the process has ended.
    pub fn kill(mut self) {
        send_signal("-KILL", &self.pid());
        self.0.wait(LIMIT);
    }

    /// Waits for the end, and returns the log. The exit code must be 0.
    pub fn wait(mut self) -> String {
        assert!(self.0.wait(LIMIT).success(), "{}", self.0.err());
        self.0.err()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("log of a container:\n{}", self.0.err());
        }
    }
}

/// Hosts for containers, numbered from 0.
pub struct Runtime {
    pub image: Arc<Image>,
    pub folder: TempDir,
    namespaces: Namespaces,
    started: Cell<usize>,
}

impl Runtime {
    /// Reports the test as skipped if a tool is missing, or if the machine does not allow containers.
    pub fn new(test: &str, hosts: usize, tools: &[&str]) -> Option<Runtime> {
        if !has_tools(test, &[&TOOLS, tools].concat()) {
            return None;
        }
        let namespaces = Namespaces::new(hosts).inspect_err(|why| skipped(test, why)).ok()?;
        let trial = run(
            sandbox(&namespaces.names[0], (65_532, 65_532)).args([
                "--ro-bind",
                "/",
                "/",
                "--proc",
                "/proc",
                "true",
            ]),
            "",
        );
        if trial.code != Some(0) {
            skipped("containers", &format!("the kernel refuses namespaces to a user: {}", trial.err.trim()));
            return None;
        }
        let runtime =
            Runtime { image: Image::shared(), folder: open_folder(), namespaces, started: Cell::new(0) };
        runtime.name_hosts(&[]);
        Some(runtime)
    }

    pub fn address(&self, host: usize) -> Ipv4Addr {
        self.namespaces.hosts[host]
    }

    /// Sets the names that all containers resolve, also those that run.
    pub fn name_hosts(&self, names: &[(usize, String)]) {
        let lines = names.iter().map(|(host, name)| format!("{} {name}\n", self.address(*host)));
        self.write("hosts", &lines.collect::<String>(), 0o644);
    }

    /// Writes a file that belongs to root and to the group of the image.
    pub fn write(&self, name: &str, contents: &str, mode: u32) -> PathBuf {
        let path = self.folder.path().join(name);
        let folder = path.parent().unwrap();
        fs::create_dir_all(folder).unwrap();
        fs::set_permissions(folder, fs::Permissions::from_mode(0o755)).unwrap();
        fs::write(&path, contents).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
        chown(&path, None, Some(self.image.user().1)).unwrap();
        path
    }

    /// The folder of a volume. A new one is like the root of a file system that Kubernetes has given to the pod's group.
    pub fn volume(&self, name: &str) -> PathBuf {
        let path = self.folder.path().join(format!("volume-{name}"));
        if !path.exists() {
            fs::create_dir_all(path.join("lost+found")).unwrap();
            chown(&path, None, Some(self.image.user().1)).unwrap();
            fs::set_permissions(&path, fs::Permissions::from_mode(0o2775)).unwrap();
        }
        path
    }

    fn command(&self, host: usize, container: &Container) -> Command {
        let mut command = sandbox(&self.namespaces.names[host], self.image.user());
        for folder in ["usr", "etc/ssl"] {
            command.arg("--ro-bind").arg(self.image.root().join(folder)).arg(format!("/{folder}"));
        }
        command.arg("--ro-bind").arg(self.folder.path().join("hosts")).arg("/etc/hosts");
        command.args([
            "--dir",
            "/data",
            "--chdir",
            "/data",
            "--proc",
            "/proc",
            "--dev",
            "/dev",
            "--clearenv",
        ]);
        for (source, target) in &container.mounts {
            command.arg("--bind").arg(source).arg(target);
        }
        for (name, value) in &container.variables {
            command.args(["--setenv", name, value]);
        }
        command.args(["--remount-ro", "/", "--"]).args(&container.command);
        command
    }

    pub fn start(&self, host: usize, container: &Container) -> Running {
        let log =
            self.folder.path().join(format!("container{}.log", self.started.replace(self.started.get() + 1)));
        Running(Process::start(&mut self.command(host, container), &log))
    }

    pub fn run(&self, host: usize, container: &Container) -> Finished {
        run(&mut self.command(host, container), "")
    }

    /// Repeats a container, as engines do with jobs and health checks. Returns its output.
    #[track_caller]
    pub fn until_it_succeeds(&self, host: usize, container: &Container) -> String {
        retry(&container.command.join(" "), || match self.run(host, container) {
            Finished { code: Some(0), out, .. } => Ok(out),
            Finished { err, .. } => Err(err),
        })
    }
}

/// The beginning of a command for bubblewrap.
fn sandbox(namespace: &str, (user, group): (u32, u32)) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", namespace, "setpriv", "--clear-groups"]);
    command.args([format!("--reuid={user}"), format!("--regid={group}")]);
    command.args(["bwrap", "--unshare-pid", "--as-pid-1", "--die-with-parent"]);
    command
}

/// `redis-cli` on the machine, with its flags.
pub struct RedisCli(pub Vec<String>);

impl RedisCli {
    pub fn new(address: Ipv4Addr, port: &str, password: &str) -> RedisCli {
        let flags = ["-h", &address.to_string(), "-p", port, "--no-auth-warning", "-a", password];
        RedisCli(flags.map(str::to_owned).to_vec())
    }

    pub fn write_keys(&self) {
        self.for_each_key(|key| format!("SET key-{key} value-{key}\n"), |_| "OK".to_owned());
    }

    /// Checks the keys of `write_keys`. `command` has `KEY` in the place of the key.
    #[track_caller]
    pub fn assert_keys(&self, command: &str) {
        self.for_each_key(
            |key| command.replace("KEY", &format!("key-{key}")) + "\n",
            |key| format!("value-{key}"),
        );
    }

    #[track_caller]
    fn for_each_key(&self, command: impl Fn(usize) -> String, reply: impl Fn(usize) -> String) {
        let replies = retry("every request is answered", || {
            let replies =
                run(Command::new("redis-cli").args(&self.0), &String::from_iter((0..KEYS).map(&command)))
                    .assert_ok();
            // A busy machine makes requests miss their deadline.
            let is_late = ["TRYAGAIN", "UNKNOWN", "READTIMEOUT"].iter().any(|code| replies.contains(code));
            if is_late { Err(replies) } else { Ok(replies) }
        });
        let mut lines = replies.lines();
        assert!((0..KEYS).all(|key| lines.any(|line| line == reply(key))), "{replies}");
    }
}
