//! An application gets a new password while it runs.

use crate::harness::{Pipe, TestCluster, eventually, finish, ok};
use clockwise_wire::resp::Reply;
use std::{
    fs,
    net::SocketAddr,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    thread,
    time::Duration,
};

const SERVERS: usize = 4;
const PASSWORDS: [&str; 2] = ["the-old-one", "the-new-one"];
const PATIENCE: Duration = Duration::from_secs(30);

/// The state of the clients, one for each server.
#[derive(Default)]
struct Application {
    /// The index of the password for new connections.
    password: AtomicUsize,
    rounds: [AtomicUsize; SERVERS],
    stopped: AtomicBool,
}

/// Stops the clients, also if the test fails.
struct Stop<'a>(&'a Application);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.stopped.store(true, SeqCst);
    }
}

impl Application {
    /// Logs in, and writes and reads a key, in one pipeline.
    fn connect(&self, address: SocketAddr, key: &[u8]) -> Pipe {
        let password = PASSWORDS[self.password.load(SeqCst)].as_bytes();
        let mut pipe = Pipe::connect(address).unwrap();
        pipe.send(&[vec![b"AUTH", b"shop", password], vec![b"SET", key, b"1"], vec![b"GET", key]]).unwrap();
        assert_eq!([(); 3].map(|()| pipe.receive().unwrap()), [ok(), ok(), Reply::Bulk("1".into())]);
        pipe
    }

    /// Uses one connection for the whole time, and a new one in each round.
    fn run(&self, server: usize, address: SocketAddr) {
        let mut lasting = self.connect(address, b"cart:first");
        while !self.stopped.load(SeqCst) {
            let key = format!("cart:{server}:{}", self.rounds[server].load(SeqCst));
            self.connect(address, key.as_bytes());
            assert_eq!(lasting.call(&[b"DEL", key.as_bytes()]).unwrap(), Reply::Integer(1));
            self.rounds[server].fetch_add(1, SeqCst);
            thread::sleep(Duration::from_millis(2));
        }
    }

    fn wait_for_rounds(&self) {
        for rounds in &self.rounds {
            let goal = rounds.load(SeqCst) + 10;
            eventually("the client goes on", PATIENCE, || rounds.load(SeqCst) >= goal);
        }
    }
}

#[test]
#[ignore = "long: runs servers for some seconds"]
fn a_password_is_replaced_under_load_without_a_failed_request() {
    let cluster = TestCluster::ready(SERVERS, &["--timeout-ms", "10000"]);
    let change = |through: usize, rules: &[&str], password: &str, logs_in: bool| {
        assert_eq!(cluster.call_when_able(through, &[&["ACL", "SETUSER", "shop"], rules].concat()), ok());
        for server in 0..SERVERS {
            let is_spread = || (cluster.call(server, &["AUTH", "shop", password]) == ok()) == logs_in;
            eventually("every server has the change", PATIENCE, is_spread);
        }
    };
    let [old, new] = PASSWORDS;
    change(0, &["on", &format!(">{old}"), "~cart:*", "+@all", "-@admin"], old, true);
    let application = &Application::default();
    thread::scope(|scope| {
        let _stop = Stop(application);
        for server in 0..SERVERS {
            let address = cluster.plain(server);
            scope.spawn(move || application.run(server, address));
        }
        application.wait_for_rounds();
        change(1, &[&format!(">{new}")], new, true);
        application.password.store(1, SeqCst);
        application.wait_for_rounds();
        change(2, &[&format!("<{old}")], old, false);
        application.wait_for_rounds();
    });
    for log in (0..SERVERS).map(|server| cluster.log(server)) {
        assert!(!log.contains(old) && !log.contains(new), "{log}");
    }
}

#[test]
#[ignore = "long: starts its own servers for a special case"]
fn a_changed_password_file_is_reported_and_does_not_stop_a_rolling_restart() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, PASSWORDS[0]).unwrap();
    let cluster = TestCluster::servers(1, &["--password-file", file.path().to_str().unwrap()]);
    let server = cluster.cluster(0).to_string();
    let run = |words: &[&str]| finish([words, &["--server", &server, "--password", PASSWORDS[0]]].concat());
    eventually("a cluster is made", PATIENCE, || run(&["init", "--replicas", "1"]).code == Some(0));
    for (password, changed, logged) in
        [(1, true, "password file has changed"), (0, false, "password in use again")]
    {
        fs::write(&file, format!("{}\r\n", PASSWORDS[password])).unwrap();
        cluster.process(0).signal("-HUP");
        eventually(logged, PATIENCE, || cluster.log(0).contains(logged));
        assert_eq!(run(&["wait", "--timeout", "30s"]).code, Some(0));
        assert_eq!(run(&["status", "--check"]).out.contains("warning: s1: its password file"), changed);
        assert_eq!(cluster.metric(0, "clockwise_password_file_changed") > 0.0, changed);
    }
    assert!(!cluster.log(0).contains(PASSWORDS[1]));
}
