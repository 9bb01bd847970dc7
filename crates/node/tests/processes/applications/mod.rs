//! What applications do with the libraries of Redis users, also while a server is killed.

mod collections;
mod compiled;
mod events;
mod job_queues;
mod names;
mod redis_rs;
mod secured;
mod sentinel;

use super::{
    harness::{Process, TestCluster, eventually, skipped},
    redis_clients::{is_here, output, redis_py},
};
use names::Names;
use std::{ffi::OsString, path::Path, process::Command, thread::sleep, time::Duration};

#[test]
#[ignore = "long: needs redis-py and libraries above it"]
fn locks_scripts_and_caches_of_python_work() {
    let test = "locks_scripts_and_caches_of_python_work";
    let Some(mut python) = redis_py(test) else { return };
    let cluster = TestCluster::ready(3, &["--durability", "periodic"]);
    let ports = [cluster.cluster(0), cluster.plain(0)].map(|address| address.port().to_string());
    let text = output(python.args(["-c", include_str!("libraries.py")]).args(&ports));
    for module in text.lines().filter_map(|line| line.strip_prefix("MISSING ")) {
        skipped(test, &format!("{module} is not installed"));
    }
    assert!(text.contains("fine"), "{text}");
}

/// How an application connects: to one server, or as a cluster client.
const BOTH: &[&str] = &["plain", "cluster"];
const PLAIN: &[&str] = &["plain"];

/// The scripts of this folder, each with the ways in which it connects.
const PYTHON: &[(&str, &[&str])] = &[
    ("redis_py.py", BOTH),
    ("redis_asyncio.py", BOTH),
    ("redis_lock.py", PLAIN),
    ("rate_limits.py", BOTH),
    ("flask_sessions.py", PLAIN),
    ("django_cache.py", PLAIN),
];
const JAVASCRIPT: &[(&str, &[&str])] =
    &[("ioredis.js", BOTH), ("node_redis.js", BOTH), ("rate_limiter_flexible.js", BOTH)];
const PHP: &[(&str, &[&str])] = &[("php_sessions.php", BOTH)];

const TEST: &str = "applications_go_on_while_a_server_is_killed";

/// The longest time in which an application may get errors only.
const ERRORS_MAX: Duration = Duration::from_secs(2);

#[test]
#[ignore = "long: needs the libraries of Redis users"]
fn timed_applications_go_on_while_a_server_is_killed() {
    let mut cluster = TestCluster::planned(3, 1, &[]);
    // All plain ports have the same number, so that one name can lead to all of them.
    let port = cluster.plain(0).port();
    let plain = [1, 2, 3].map(|host| format!("127.0.0.{host}:{port}"));
    (0..3).for_each(|server| cluster.start(server, &["--listen-plain", &plain[server]]));
    cluster.init();
    let seeds: Vec<String> = (0..3).map(|server| cluster.cluster(server).to_string()).collect();
    let names = Names::new(cluster.folder.path());
    let mut applications = start(cluster.folder.path(), &names, port, &seeds);

    sleep(Duration::from_millis(500));
    cluster.kill(0);
    sleep(Duration::from_secs(3));
    cluster.start(0, &["--listen-plain", &plain[0]]);
    cluster.wait_until_it_answers(0);
    sleep(Duration::from_millis(1_500));

    applications.iter_mut().for_each(|application| application.process.close_input());
    let wrong: Vec<String> =
        applications.into_iter().filter_map(|mut it| it.finish(ERRORS_MAX).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    (0..3).for_each(|server| cluster.stop(server));
}

/// A script that runs, or has ended.
struct Application {
    name: String,
    process: Process,
}

/// Starts all applications whose programs are here, and returns when they are at work.
fn start(folder: &Path, names: &Names, port: u16, seeds: &[String]) -> Vec<Application> {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/applications");
    let plain = [format!("{}:{port}", names.host())];
    let addresses = |mode: &str| if mode == "plain" { &plain[..] } else { seeds };
    let run = |mut command: Command, name: String| {
        let process = Process::start(&mut command, &folder.join(format!("{name}.log")));
        Application { name, process }
    };
    let python = redis_py(TEST).map(|python| python.get_program().to_owned());
    let mut applications = Vec::new();
    for (program, list) in [(python, PYTHON), (here("node"), JAVASCRIPT), (here("php"), PHP)] {
        let Some(program) = program else { continue };
        for (script, modes) in list {
            for mode in *modes {
                let mut command = names.command(&[program.clone(), scripts.join(script).into()]);
                command.arg(mode).args(addresses(mode));
                applications.push(run(command, format!("{script} {mode}")));
            }
        }
    }
    for mode in BOTH {
        let mut command = names.command(&redis_rs::command());
        command.env(redis_rs::ARGUMENTS, format!("{mode} {}", addresses(mode).join(" ")));
        applications.push(run(command, format!("redis-rs {mode}")));
    }
    applications.retain_mut(Application::is_at_work);
    applications
}

fn here(program: &str) -> Option<OsString> {
    if !is_here(program) {
        skipped(TEST, &format!("{program} is not installed"));
        return None;
    }
    Some(program.into())
}

/// The package that an interpreter could not find, from its error message.
fn missing_package(error: &str) -> Option<&str> {
    let (_, rest) =
        ["No module named '", "Cannot find module '"].iter().find_map(|words| error.split_once(words))?;
    // A path is one of the scripts here, not a package.
    rest.split('\'').next().filter(|name| !name.starts_with(['.', '/']))
}

#[test]
fn any_package_that_a_script_lacks_is_named() {
    assert_eq!(missing_package("ModuleNotFoundError: No module named 'django'\n"), Some("django"));
    assert_eq!(missing_package("Error: Cannot find module 'ioredis'\n"), Some("ioredis"));
    assert_eq!(missing_package("Error: Cannot find module './scenario'\n"), None);
    assert_eq!(missing_package("AssertionError: a write is missing\n"), None);
}

impl Application {
    /// Waits until it has done its first checks. False if a package that it needs is not installed.
    fn is_at_work(&mut self) -> bool {
        let (name, process) = (&self.name, &mut self.process);
        let mut ended = false;
        eventually(&format!("{name} is ready"), Duration::from_secs(300), || {
            ended = !process.is_running();
            ended || process.out().contains("ready\n")
        });
        let error = process.err();
        if let Some(package) = missing_package(&error).filter(|_| ended) {
            skipped(TEST, &format!("{package} is not installed for {name}"));
            return false;
        }
        assert!(!ended, "{name} has ended:\n{}{error}", process.out());
        true
    }

    /// Waits for its end. `most`: the longest time without a success. The error says what was wrong.
    fn finish(&mut self, most: Duration) -> Result<(), String> {
        let status = self.process.wait(Duration::from_secs(120));
        let (name, out, errors) = (&self.name, self.process.out(), self.process.err());
        let figures = out.lines().find_map(|line| line.strip_prefix("done ")).unwrap_or_default();
        let figures: Vec<u64> = figures.split(' ').filter_map(|figure| figure.parse().ok()).collect();
        let [longest, steps, failed] = figures[..] else {
            return Err(format!("{name} has ended ({status}):\n{out}{errors}"));
        };
        println!("{name}: {failed} errors in {steps} steps, {longest} ms without success");
        if !status.success() || steps < 30 || Duration::from_millis(longest) > most {
            return Err(format!("{name}: {steps} steps, {longest} ms without success ({status}):\n{errors}"));
        }
        Ok(())
    }
}
