//! `clockwise dev`, as users run it.

use super::harness::{
    HANG_GUARD, PATIENT, Pipe, Ports, Process, clockwise, eventually, finish, ok, send_signal, wait_until,
};
use bytes::Bytes;
use clockwise_wire::resp::Reply;
use std::{
    fs,
    io::Write,
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// Time until `dev` is ready, as the README promises.
const READY: Duration = Duration::from_secs(3);
/// The same if the servers must recover their data first.
const BACK: Duration = Duration::from_secs(10);

/// Contains characters that are special in a shell.
const PASSWORD: &str = "it's $HOME & more";

struct Dev {
    process: Process,
    ports: Ports,
    folder: TempDir,
}

impl Dev {
    fn start(ports: Ports, folder: TempDir) -> Dev {
        Dev::start_with(ports, folder, &["--", PATIENT[0], PATIENT[1]])
    }

    fn start_with(ports: Ports, folder: TempDir, flags: &[&str]) -> Dev {
        // A log of its own for every start.
        let name = format!("dev-{}.log", fs::read_dir(folder.path()).unwrap().count());
        let process = run_with(&ports, &folder.path().join("data"), &folder.path().join(name), flags);
        let mut dev = Dev { process, ports, folder };
        wait_until("dev says that it is ready", || {
            assert!(dev.process.is_running(), "{}{}", dev.process.out(), dev.process.err());
            dev.process.out().contains("Ctrl-C stops")
        });
        dev
    }

    fn new() -> Dev {
        Dev::start(Ports::reserve(), tempfile::tempdir().unwrap())
    }

    fn call(&self, port: SocketAddr, command: &[&[u8]]) -> Reply {
        Pipe::connect(port)
            .and_then(|mut pipe| pipe.set_patience(HANG_GUARD).and_then(|()| pipe.call(command)))
            .unwrap_or_else(|error| panic!("{port}: {error}"))
    }

    /// Stops `dev` cleanly. Returns the ports and the folder for the next start.
    fn stop(self) -> (Ports, TempDir) {
        assert_eq!(self.process.terminate(), Some(0));
        (self.ports, self.folder)
    }

    fn kill_server(&self, pid: &str) {
        send_signal("-9", pid);
    }

    /// The versions of a key in a server's own copy, as `CW.EXPLAIN` shows them after `AUTH`.
    fn own_copy(&self, server: usize, key: &[u8]) -> Option<Reply> {
        let mut pipe = Pipe::connect(self.ports.of(server)[0]).ok()?;
        pipe.call(&[b"AUTH", PASSWORD.as_bytes()]).ok()?;
        let explained = pipe.call(&[b"CW.EXPLAIN", key]).ok()?;
        let owners = explained.field(b"owners")?.as_elements()?.to_vec();
        let name = format!("s{}", server + 1);
        let own =
            owners.iter().find(|it| it.field(b"member").and_then(Reply::as_bytes) == Some(name.as_bytes()));
        own?.field(b"versions").cloned()
    }

    fn pids(&self) -> Vec<String> {
        let out = self.process.out();
        let pids = out
            .lines()
            .filter_map(|line| line.split("pid ").nth(1))
            .filter_map(|rest| rest.split(' ').next());
        pids.map(str::to_owned).collect()
    }
}

fn run(ports: &Ports, data: &Path, log: &Path) -> Process {
    run_with(ports, data, log, &[])
}

fn run_with(ports: &Ports, data: &Path, log: &Path, flags: &[&str]) -> Process {
    let mut command = clockwise();
    command.args(["dev", "--port", &ports.base.to_string(), "--data"]).arg(data).args(flags);
    Process::start(&mut command, log)
}

fn refuses(port: SocketAddr) -> bool {
    TcpStream::connect(port).is_err()
}

#[test]
#[ignore = "long: judges the time of a start"]
fn timed_a_cluster_is_ready_in_time() {
    let (mut ports, mut folder) = (Ports::reserve(), tempfile::tempdir().unwrap());
    for limit in [READY, BACK] {
        let began = Instant::now();
        let dev = Dev::start_with(ports, folder, &[]);
        assert!(began.elapsed() < limit, "ready after {:?}: {}", began.elapsed(), dev.process.out());
        assert_eq!(dev.call(dev.ports.of(0)[0], &[b"SET", b"a", b"1"]), ok());
        (ports, folder) = dev.stop();
    }
}

#[test]
fn a_cluster_serves_and_its_data_comes_back() {
    let dev = Dev::start(Ports::reserve(), tempfile::tempdir().unwrap());
    let ports: Vec<[SocketAddr; 4]> = (0..3).map(|server| dev.ports.of(server)).collect();
    assert_eq!(dev.call(ports[0][0], &[b"SET", b"a", b"1"]), Reply::Simple(Bytes::from_static(b"OK")));
    assert_eq!(dev.call(ports[1][0], &[b"GET", b"a"]), Reply::Bulk(Bytes::from_static(b"1")));
    assert_eq!(dev.call(ports[2][1], &[b"GET", b"a"]), Reply::Bulk(Bytes::from_static(b"1")));
    assert_eq!(dev.pids().len(), 3, "{}", dev.process.out());
    for hint in
        ["redis-cli -p", "clockwise status", "/metrics", &format!("Console: http://{}/ui\n", ports[0][2])]
    {
        assert!(dev.process.out().contains(hint), "{}", dev.process.out());
    }
    let (reserved, folder) = dev.stop();
    assert!(ports.iter().flatten().all(|port| refuses(*port)), "something still listens");
    // For an existing folder `--port` may be left out, but not changed.
    let data = folder.path().join("data");
    let other = finish(["dev", "--port", "7001", "--data", &data.to_string_lossy()]);
    assert_eq!(other.code, Some(1));
    assert!(other.err.contains(&format!("from port {}", reserved.base)), "{}", other.err);
    let dev = Dev::start(reserved, folder);
    assert_eq!(dev.call(ports[2][0], &[b"GET", b"a"]), Reply::Bulk(Bytes::from_static(b"1")));
    let secret = dev.folder.path().join("data/cluster-secret");
    assert_eq!(fs::read_to_string(secret).unwrap().trim().len(), 64);
    dev.stop();
}

#[test]
#[ignore = "long: waits for a fixed time"]
fn it_reports_when_a_server_ends_and_does_not_restart_it() {
    let mut dev = Dev::new();
    let victim = dev.pids()[1].clone();
    dev.kill_server(&victim);
    eventually("dev says so", Duration::from_secs(5), || dev.process.err().contains("server 2"));
    let err = dev.process.err();
    assert!(
        err.contains(&victim) && err.contains("the others go on") && err.contains("clockwise start"),
        "{err}"
    );
    std::thread::sleep(Duration::from_millis(500));
    assert!(refuses(dev.ports.of(1)[0]), "nobody restarted it");
    assert!(dev.process.is_running());
    let ok = dev.call(dev.ports.of(0)[0], &[b"SET", b"b", b"2"]);
    assert_eq!(ok, Reply::Simple(Bytes::from_static(b"OK")));
    dev.stop();
}

#[test]
#[ignore = "long: waits for restarts and a rebuild"]
fn the_printed_command_restarts_a_server_and_a_lost_folder_is_rebuilt() {
    let flags = ["--password", PASSWORD];
    let dev = Dev::start_with(Ports::reserve(), tempfile::tempdir().unwrap(), &flags);
    let second = dev.ports.of(1)[0];
    let refused = |command: &[&[u8]]| matches!(dev.call(second, command), Reply::Error(text) if text.starts_with(b"NOAUTH"));
    assert!(refused(&[b"GET", b"a"]));
    let mut pipe = Pipe::connect(second).unwrap();
    pipe.call(&[b"AUTH", PASSWORD.as_bytes()]).unwrap();
    assert_eq!(pipe.call(&[b"SET", b"a", b"1"]).unwrap(), Reply::Simple(Bytes::from_static(b"OK")));
    dev.kill_server(&dev.pids()[1]);
    eventually("dev says how to bring it back", Duration::from_secs(5), || {
        dev.process.err().contains("To bring it back: ")
    });
    let err = dev.process.err();
    let command = err.lines().find_map(|line| line.strip_prefix("To bring it back: ")).unwrap();
    assert!(!command.contains(PASSWORD) && command.contains("--password-file"), "{command}");
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("exec {command}")]).current_dir("/");
    let mut by_hand = Process::start(&mut shell, &dev.folder.path().join("by-hand.log"));
    eventually("dev sees it", Duration::from_secs(10), || dev.process.err().contains("Ctrl-C stops it too"));
    assert!(refused(&[b"GET", b"a"]), "the password is asked for again");
    let (ports, folder) = dev.stop();
    assert_eq!(by_hand.wait(Duration::from_secs(10)).code(), Some(0));

    let (second_folder, old) = (folder.path().join("data/server2"), folder.path().join("old"));
    fs::rename(&second_folder, &old).unwrap();
    let dev = Dev::start_with(ports, folder, &["--restart", "--password", PASSWORD]);
    let is_back = || {
        dev.own_copy(1, b"a")
            .is_some_and(|versions| versions.as_elements().is_some_and(|all| !all.is_empty()))
    };
    eventually("the lost copy is back", Duration::from_secs(20), is_back);
    dev.kill_server(&dev.pids()[1]);
    eventually("dev starts it again", Duration::from_secs(10), || {
        dev.process.err().contains("server 2 runs again")
    });
    eventually("it answers", Duration::from_secs(10), is_back);
    let (ports, folder) = dev.stop();

    // The folder is outdated, as if restored from a backup: the others know a later process.
    fs::remove_dir_all(&second_folder).unwrap();
    fs::rename(&old, &second_folder).unwrap();
    let dev = Dev::start_with(ports, folder, &flags);
    eventually("the old folder is put aside", Duration::from_secs(20), || {
        dev.folder.path().join("data/server2-old-1").exists()
    });
    eventually("the copy is back", Duration::from_secs(20), || {
        dev.own_copy(1, b"a")
            .is_some_and(|versions| versions.as_elements().is_some_and(|all| !all.is_empty()))
    });
    dev.stop();
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn servers_do_not_outlive_a_killed_dev() {
    let dev = Dev::new();
    let ports = [dev.ports.of(0)[0], dev.ports.of(1)[0], dev.ports.of(2)[0]];
    let Dev { process, ports: reserved, folder } = dev;
    process.kill();
    eventually("all servers are gone", Duration::from_secs(5), || ports.iter().all(|port| refuses(*port)));
    // They stopped cleanly, so that the next start needs no new incarnation.
    eventually("all stopped cleanly", Duration::from_secs(5), || {
        (1..=3).all(|server| {
            let log = folder.path().join(format!("data/server{server}.log"));
            fs::read_to_string(log).unwrap().contains("stopped cleanly")
        })
    });
    Dev::start(reserved, folder).stop();
}

#[test]
fn a_port_in_use_is_found_before_anything_starts() {
    let ports = Ports::reserve();
    let folder = tempfile::tempdir().unwrap();
    let taken = TcpListener::bind(ports.of(2)[2]).unwrap();
    let mut process = run(&ports, &folder.path().join("data"), &folder.path().join("dev.log"));
    assert_eq!(process.wait(HANG_GUARD).code(), Some(1));
    let err = process.err();
    assert!(err.contains(&taken.local_addr().unwrap().to_string()) && err.contains("--port"), "{err}");
    assert!(!folder.path().join("data/server1").exists());
}

#[test]
fn two_devs_do_not_share_a_folder() {
    let dev = Dev::new();
    let other = Ports::reserve();
    let mut second = run(&other, &dev.folder.path().join("data"), &dev.folder.path().join("second.log"));
    assert_eq!(second.wait(HANG_GUARD).code(), Some(1));
    assert!(second.err().contains("another `clockwise dev`"), "{}", second.err());
    dev.stop();
}

#[test]
#[ignore = "long: judges latency"]
fn timed_only_levels_that_need_other_data_centres_wait_for_them() {
    let flags = ["--data-centres", "3x1", "--delay-ms", "30"];
    let dev = Dev::start_with(Ports::reserve(), tempfile::tempdir().unwrap(), &flags);
    let there_and_back = Duration::from_millis(60);
    for server in 0..3 {
        assert!(dev.process.out().contains(&format!("dc{}", server + 1)), "{}", dev.process.out());
        let mut pipe = Pipe::connect(dev.ports.of(server)[0]).unwrap();
        let mut quickest = |level: &[u8]| {
            pipe.call(&[b"CW.SESSION", b"R", level, b"W", level]).unwrap();
            let took = (0..5).map(|_| {
                let began = Instant::now();
                assert_eq!(
                    pipe.call(&[b"SET", b"a", b"1"]).unwrap(),
                    Reply::Simple(Bytes::from_static(b"OK"))
                );
                assert_eq!(pipe.call(&[b"GET", b"a"]).unwrap(), Reply::Bulk(Bytes::from_static(b"1")));
                began.elapsed()
            });
            took.min().unwrap()
        };
        let (local, all) = (quickest(b"local_quorum"), quickest(b"quorum"));
        assert!(all >= there_and_back * 2, "SET and GET at quorum took {all:?}");
        assert!(local < there_and_back, "SET and GET at local_quorum took {local:?}");
    }
    dev.stop();
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn automatic_scaling_gets_servers_from_dev_and_gives_them_back() {
    let flags = ["--autoscale", "--max", "4"];
    let dev = Dev::start_with(Ports::reserve(), tempfile::tempdir().unwrap(), &flags);
    let ask = |dev: &Dev, request: String| {
        let provider = dev.folder.path().join("data/provider");
        let mut command = std::process::Command::new(provider);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(request.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    };
    let ports = |dev: &Dev, server| dev.ports.of(server);
    let start = format!(r#"{{"action":"start","count":2,"dcs":[],"seeds":["{}"]}}"#, ports(&dev, 0)[3]);
    let (well, answer) = ask(&dev, start.clone());
    let fourth = ports(&dev, 3)[0];
    assert!(well && answer.trim() == format!(r#"{{"servers":["{fourth}"]}}"#), "{answer}");
    assert!(!ask(&dev, start).0, "there is no room for more than 4");
    let answers = || Pipe::connect(fourth).and_then(|mut pipe| pipe.call(&[b"PING"])).is_ok();
    eventually("the new server runs", BACK, answers);
    let (ports, folder) = dev.stop();
    assert!(!answers(), "it stops with the others");
    let dev = Dev::start_with(ports, folder, &[&flags[..], &["--restart"]].concat());
    eventually("it runs again", BACK, answers);
    let serving = || {
        let info = Pipe::connect(fourth).and_then(|mut pipe| pipe.call(&[b"INFO", b"server"])).ok()?;
        let info = String::from_utf8_lossy(info.as_bytes()?).into_owned();
        info.lines().find_map(|line| line.strip_prefix("process_id:")).map(|pid| pid.trim().to_owned())
    };
    dev.kill_server(&serving().expect("it answers"));
    eventually("dev starts it again", BACK, || dev.process.err().contains("server 4 runs again"));
    eventually("it answers", BACK, answers);
    // It was never a member, so that nobody can fill its folder: it begins as a new server again.
    let data = dev.folder.path().join("data/server4");
    let pid = serving().expect("it answers");
    fs::remove_dir_all(&data).unwrap();
    dev.kill_server(&pid);
    eventually("it has a new folder", BACK, || data.exists() && serving().is_some_and(|new| new != pid));
    let (well, _) = ask(&dev, format!(r#"{{"action":"stop","servers":["{fourth}"]}}"#));
    assert!(well && !answers());
    assert!(!dev.folder.path().join("data/server4").exists());
    dev.stop();
}

#[test]
#[ignore = "long: starts `dev` twice"]
fn a_namespace_has_its_ports_also_after_a_restart() {
    let ports = Ports::reserve_with_namespace();
    let [first, last] = [0, 2].map(|server| SocketAddr::from(([127, 0, 0, 1], ports.base + server - 2_000)));
    let dev = Dev::start_with(
        ports,
        tempfile::tempdir().unwrap(),
        &["--namespace", "app", "--", PATIENT[0], PATIENT[1]],
    );
    assert!(dev.process.out().contains(&format!("redis://{last}")), "{}", dev.process.out());
    assert_eq!(dev.call(first, &[b"SET", b"k", b"v"]), ok());
    let sentinel = SocketAddr::new(last.ip(), last.port() - 1_000);
    assert!(dev.process.out().contains(&sentinel.to_string()), "{}", dev.process.out());
    for socket in (0..3).map(|back| SocketAddr::new(sentinel.ip(), sentinel.port() - back)) {
        let master = dev.call(socket, &[b"SENTINEL", b"get-master-addr-by-name", b"app"]);
        assert!(matches!(master, Reply::Array(_)), "`dev` is ready, but {socket} answers {master:?}");
    }
    let (ports, folder) = dev.stop();
    let _taken = std::net::TcpListener::bind(sentinel).unwrap();
    let dev = Dev::start(ports, folder);
    assert!(dev.process.err().contains("server 3 has no Sentinel port"), "{}", dev.process.err());
    assert_eq!(dev.call(last, &[b"GET", b"k"]), Reply::Bulk("v".into()));
    assert_eq!(dev.call(dev.ports.of(0)[1], &[b"GET", b"k"]), Reply::Null);
    dev.stop();
}
