//! The check of users' rights on Redis connections, and the audit trail.

mod audit_log;
mod changed_users;
pub mod every_command;
mod user_commands;

use crate::harness::{Pipe, TestCluster, eventually};
use clockwise_wire::resp::Reply;
use std::{net::SocketAddr, time::Duration};

const PATIENCE: Duration = Duration::from_secs(60);
/// Flags of all servers here: a loaded machine must not turn a reply into a timeout.
const FLAGS: [&str; 2] = ["--timeout-ms", "30000"];

/// A connection that takes commands as lines, and gives replies as text.
struct Caller(Pipe);

impl Caller {
    /// A connection as `default`, which needs no password and has all rights.
    fn open(address: SocketAddr) -> Caller {
        let pipe = Pipe::with_patience(address, PATIENCE).unwrap();
        Caller(pipe)
    }

    fn log_in(address: SocketAddr, user: &str) -> Caller {
        let mut caller = Caller::open(address);
        caller.expect(&format!("AUTH {user} {user}-password"), "OK");
        caller
    }

    fn send(&mut self, lines: &[&str]) {
        self.0.send_lines(lines).unwrap();
    }

    fn receive(&mut self) -> String {
        shown(&self.0.receive().unwrap())
    }

    /// Repeats a command after `TRYAGAIN`, which means that nothing was applied.
    fn call_words<W: AsRef<str>>(&mut self, words: &[W]) -> String {
        let words: Vec<&[u8]> = words.iter().map(|word| word.as_ref().as_bytes()).collect();
        let mut reply = String::new();
        eventually("enough servers answer", PATIENCE, || {
            reply = shown(&self.0.call(&words).unwrap());
            !reply.starts_with("TRYAGAIN")
        });
        reply
    }

    fn call(&mut self, line: &str) -> String {
        self.call_words(&line.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn expect(&mut self, line: &str, beginning: &str) {
        let reply = self.call(line);
        assert!(reply.starts_with(beginning), "{line}: {reply}");
    }

    #[track_caller]
    fn add_user(&mut self, name: &str, rules: &str) {
        self.expect(&format!("ACL SETUSER {name} reset on >{name}-password {rules}"), "OK");
    }

    #[track_caller]
    fn expect_closed(&mut self) {
        let error = self.0.receive().unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::UnexpectedEof);
    }
}

fn shown(reply: &Reply) -> String {
    match reply {
        Reply::Simple(text) | Reply::Error(text) | Reply::Bulk(text) => {
            String::from_utf8_lossy(text).into_owned()
        }
        Reply::Integer(number) => number.to_string(),
        Reply::Array(replies) => format!("[{}]", replies.iter().map(shown).collect::<Vec<_>>().join(", ")),
        other => format!("{other:?}"),
    }
}

/// A cluster of one server with two shards.
fn one_server(flags: &[&str]) -> TestCluster {
    TestCluster::ready_sharded(1, 2, &[&FLAGS, flags].concat())
}
