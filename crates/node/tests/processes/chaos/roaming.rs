//! A plain client for commands that must be atomic. After a failure it goes on at another server.

use super::{
    answer::{Said, said},
    harness::Pipe,
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use std::{io, net::SocketAddr, thread, time::Duration};

/// How long a client waits for a reply.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// Longest pause between two operations, in milliseconds.
const THINK_MS: u64 = 200;
/// Attempts of a command that must succeed.
const TRIES: usize = 100;

/// The words of a command, which are separated by spaces in `line`.
pub fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

/// `EVAL` of a script.
pub fn eval(script: &str, keys: &[String], arguments: &[String]) -> Vec<String> {
    [&["EVAL".to_owned(), script.to_owned(), keys.len().to_string()], keys, arguments].concat()
}

/// See the module.
#[derive(Debug)]
pub struct Roaming {
    servers: Vec<SocketAddr>,
    pipe: Option<Pipe>,
    pub rng: Rng,
}

impl Roaming {
    pub fn new(servers: &[SocketAddr], rng: Rng) -> Roaming {
        Roaming { servers: servers.to_vec(), pipe: None, rng }
    }

    /// Pauses, and sometimes leaves the server. Returns whether the client has a connection.
    pub fn think(&mut self) -> bool {
        thread::sleep(Duration::from_millis(self.rng.u64(0..THINK_MS)));
        if self.pipe.is_none() || self.rng.u8(..20) == 0 {
            let pipe = Pipe::connect(self.servers[self.rng.usize(..self.servers.len())]).ok();
            self.pipe = pipe.filter(|pipe| pipe.set_patience(PATIENCE).is_ok());
        }
        self.pipe.is_some()
    }

    /// Sends commands in one write. `judge` makes one result of their replies. The connection is kept only after a success, so
    /// no watch and no transaction outlasts a failure.
    fn exchange(&mut self, commands: &[Vec<String>], judge: impl FnOnce(Vec<Reply>) -> Said) -> Said {
        let Some(mut pipe) = self.pipe.take() else { return Said::No("no connection".to_owned()) };
        let words: Vec<Vec<&[u8]>> =
            commands.iter().map(|command| command.iter().map(String::as_bytes).collect()).collect();
        let replies: io::Result<Vec<Reply>> =
            pipe.send(&words).and_then(|()| commands.iter().map(|_| pipe.receive()).collect());
        let result = replies.map_or(Said::Nothing, judge);
        self.pipe = matches!(result, Said::Done(_)).then_some(pipe);
        result
    }

    /// Sends one command.
    pub fn call(&mut self, command: Vec<String>) -> Said {
        let commands = [command];
        self.exchange(&commands, |mut replies| said(&commands[0], replies.remove(0)))
    }

    /// Sends commands that change nothing. The result is an array of all replies, or the first error.
    pub fn read(&mut self, commands: &[Vec<String>]) -> Said {
        self.exchange(commands, |replies| match replies.iter().position(is_error) {
            Some(at) => said(&commands[at], replies[at].clone()),
            None => Said::Done(Reply::Array(replies)),
        })
    }

    /// Sends commands between `MULTI` and `EXEC`.
    pub fn transact(&mut self, commands: &[Vec<String>]) -> Said {
        self.exchange(&[&[words("MULTI")], commands, &[words("EXEC")]].concat(), executed)
    }

    /// Repeats an operation until it succeeds. The error has its last result.
    pub fn insist(&mut self, operation: impl Fn(&mut Roaming) -> Said) -> Result<Reply, String> {
        let mut last = Said::Nothing;
        for _ in 0..TRIES {
            self.think();
            match operation(self) {
                Said::Done(reply) => return Ok(reply),
                Said::Wrong(what) => return Err(what),
                other => last = other,
            }
        }
        Err(format!("no success in {TRIES} tries: {last:?}"))
    }
}

fn is_error(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(_))
}

/// The result of a transaction, from the replies to `MULTI`, its commands and `EXEC`. All commands must fail, or none.
fn executed(mut replies: Vec<Reply>) -> Said {
    let exec = words("EXEC");
    let last = replies.pop().expect("the reply to EXEC");
    match (replies.into_iter().find(is_error), &last) {
        (Some(refusal), Reply::Error(_)) => said(&exec, refusal),
        (Some(refusal), _) => Said::Wrong(format!("EXEC answered {last:?} after {refusal:?}")),
        (None, Reply::Array(parts)) if parts.iter().any(is_error) => match parts.iter().all(is_error) {
            true => said(&exec, parts[0].clone()),
            false => Said::Wrong(format!("a part of a transaction failed: {parts:?}")),
        },
        (None, _) => said(&exec, last),
    }
}

#[test]
fn a_transaction_fails_as_a_whole() {
    let (ok, error) = (|| Reply::Simple("OK".into()), |text: &'static str| Reply::Error(text.into()));
    let exec = |parts: Vec<Reply>| executed(vec![ok(), ok(), ok(), Reply::Array(parts)]);
    assert!(matches!(exec(vec![ok(), ok()]), Said::Done(_)));
    assert_eq!(exec(vec![error("UNKNOWN"), error("UNKNOWN")]), Said::Perhaps);
    assert!(matches!(exec(vec![ok(), error("DISKFULL")]), Said::Wrong(_)));
    assert!(matches!(executed(vec![ok(), error("CLUSTERDOWN"), error("EXECABORT")]), Said::No(_)));
    assert!(matches!(executed(vec![ok(), error("CLUSTERDOWN"), Reply::Array(vec![])]), Said::Wrong(_)));
}
