//! A client's connection to one server: it sends commands in the Redis protocol and translates the replies.

use super::{
    history::{Answer, Command, History, Operation, Outcome, Value, Workload},
    world::World,
};
use crate::harness::Pipe;
use clockwise_wire::resp::Reply;
use std::{io, time::Duration};

/// How long a client waits for a reply. It is longer than the deadline of a request.
const PATIENCE: Duration = Duration::from_millis(2_500);
/// The lease of a lock: a day, so that none expires during a run.
const LEASE_MS: &str = "86400000";
const RELEASE: &str =
    "if redis.call('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
const RELEASE_FIELD: &str =
    "if redis.call('HGET', KEYS[1], 'f') == ARGV[1] then return redis.call('DEL', KEYS[1]) end return 0";
const PUSH_FIRST: &str =
    "if redis.call('LLEN', KEYS[1]) == 0 then return redis.call('RPUSH', KEYS[1], ARGV[1]) end return 0";
/// The errors that faults can cause, besides `UNKNOWN`.
const REFUSALS: [&str; 4] = ["TRYAGAIN", "READTIMEOUT", "CLUSTERDOWN", "OVERLOADED"];

/// A key, with the workload that decides how long its values are.
#[derive(Clone, Debug)]
pub struct Key {
    pub name: String,
    pub workload: Workload,
    form: Form,
}

/// Where a key keeps its number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Form {
    String,
    /// In the only field.
    Hash,
    /// As the score of the only member.
    SortedSet,
    /// As the only element.
    List,
}

impl Key {
    /// The name ends with the number of the key in its team. Only keys that get no `SET` can be collections.
    pub fn of(history: &History) -> Key {
        let number: usize = history.key.rsplit('-').next().and_then(|it| it.parse().ok()).unwrap_or(0);
        let form = match (history.workload, number % 8) {
            (Workload::Counter, 1 | 5) | (Workload::Watch, 1 | 6) => Form::SortedSet,
            (Workload::Counter, 3 | 7) | (Workload::Watch, 2 | 5) | (Workload::Lock, 1 | 5) => Form::Hash,
            (Workload::Token, 1) | (Workload::Lock, 3 | 7) => Form::List,
            _ => Form::String,
        };
        Key { name: history.key.clone(), workload: history.workload, form }
    }

    /// The command that reads the key.
    pub fn read(&self) -> Vec<String> {
        self.requests(Command::Get).remove(0)
    }

    /// The bytes that stand for a number. In pipelines a fifth of the values is longer than 16 KiB, from which size on
    /// servers treat messages differently.
    fn encode(&self, number: i64) -> String {
        let mut rng = fastrand::Rng::with_seed(number.unsigned_abs());
        let padding = match (self.workload, rng.u8(0..100)) {
            (Workload::Pipeline | Workload::SharedPipeline, dice) => match dice {
                0..60 => rng.usize(0..100),
                60..80 => rng.usize(100..16_384),
                80..98 => rng.usize(16_384..24_000),
                _ => rng.usize(24_000..300_000),
            },
            _ => 0,
        };
        number.to_string() + &".".repeat(padding)
    }

    /// The value in a reply, or `None` if the reply is not exactly what [`Key::encode`] makes.
    pub fn decode(&self, reply: &Reply) -> Option<Value> {
        let Reply::Bulk(bytes) = reply else { return (*reply == Reply::Null).then_some(None) };
        let digits = bytes.split(|byte| *byte == b'.').next()?;
        let number = std::str::from_utf8(digits).ok()?.parse().ok()?;
        (*bytes == self.encode(number)).then_some(Some(number))
    }

    /// The Redis commands for one [`Command`]. The reply to the last one is its result.
    fn requests(&self, command: Command) -> Vec<Vec<String>> {
        let (key, value) = (self.name.as_str(), command.written().map(|number| self.encode(number)));
        let value = value.as_deref().unwrap_or_default();
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let step = if let Command::Add(step) = command { step.to_string() } else { String::new() };
        let in_transaction = |write: &[&str]| vec![words(&["MULTI"]), words(write), words(&["EXEC"])];
        vec![match (self.form, command) {
            (Form::Hash, Command::Get) => words(&["HGET", key, "f"]),
            (Form::Hash, Command::SetNx(_)) => words(&["HSETNX", key, "f", value]),
            (Form::Hash, Command::Add(_)) => words(&["HINCRBY", key, "f", &step]),
            (Form::Hash, Command::Release(holder)) => {
                words(&["EVAL", RELEASE_FIELD, "1", key, &self.encode(holder)])
            }
            (Form::Hash, Command::Commit { .. }) => return in_transaction(&["HSET", key, "f", value]),
            (Form::SortedSet, Command::Get) => words(&["ZSCORE", key, "m"]),
            (Form::SortedSet, Command::Add(_)) => words(&["ZINCRBY", key, &step, "m"]),
            (Form::SortedSet, Command::Commit { .. }) => return in_transaction(&["ZADD", key, value, "m"]),
            (Form::List, Command::Get) => words(&["LINDEX", key, "0"]),
            (Form::List, Command::SetNx(_)) => words(&["EVAL", PUSH_FIRST, "1", key, value]),
            (Form::List, Command::GetDel) => words(&["LPOP", key]),
            (Form::List, Command::Release(holder)) => words(&["LREM", key, "0", &self.encode(holder)]),
            (_, Command::Get) => words(&["GET", key]),
            (_, Command::Set(_)) => words(&["SET", key, value]),
            (_, Command::Del) => words(&["DEL", key]),
            (_, Command::SetNx(_)) => words(&["SET", key, value, "NX", "PX", LEASE_MS]),
            (_, Command::GetSet(_)) => words(&["SET", key, value, "GET"]),
            (_, Command::GetDel) => words(&["GETDEL", key]),
            (_, Command::Add(step)) => words(&[if step > 0 { "INCR" } else { "DECR" }, key]),
            (_, Command::Release(holder)) => words(&["EVAL", RELEASE, "1", key, &self.encode(holder)]),
            (_, Command::Commit { .. }) => return in_transaction(&["SET", key, value]),
        }]
    }

    /// `None` if no correct server gives this reply.
    fn answer(&self, command: Command, reply: &Reply) -> Option<Answer> {
        let is_ok = |reply: &Reply| match self.form {
            Form::String => matches!(reply, Reply::Simple(text) if text == "OK"),
            _ => matches!(reply, Reply::Integer(0 | 1)),
        };
        match (command, reply) {
            (Command::Get | Command::GetSet(_) | Command::GetDel, _) => self.decode(reply).map(Answer::Value),
            (Command::SetNx(_), Reply::Integer(0)) if self.form != Form::String => Some(Answer::Did(false)),
            (Command::Add(_), Reply::Bulk(_)) if self.form == Form::SortedSet => {
                self.decode(reply).map(Answer::Value)
            }
            (Command::Set(_) | Command::SetNx(_), _) if is_ok(reply) => Some(Answer::Did(true)),
            (Command::SetNx(_) | Command::Commit { .. }, Reply::Null) => Some(Answer::Did(false)),
            (Command::Commit { .. }, Reply::Array(replies)) if replies.len() == 1 && is_ok(&replies[0]) => {
                Some(Answer::Did(true))
            }
            (Command::Del | Command::Release(_), Reply::Integer(count @ (0 | 1))) => {
                Some(Answer::Did(*count == 1))
            }
            (Command::Add(_), Reply::Integer(sum)) => Some(Answer::Value(Some(*sum))),
            _ => None,
        }
    }
}

/// See the module.
#[derive(Debug)]
pub struct Connection<'a> {
    world: &'a World,
    server: usize,
    number: u64,
    sequence: u64,
    /// `None` after a reply was missed.
    pipe: Option<Pipe>,
}

impl<'a> Connection<'a> {
    /// Connects to the plain port or the cluster port of a server.
    pub fn open(world: &'a World, server: usize, plain: bool) -> io::Result<Connection<'a>> {
        let pipe =
            Pipe::with_patience(if plain { world.plain[server] } else { world.cluster[server] }, PATIENCE)?;
        Ok(Connection { world, server, number: world.next_connection(), sequence: 0, pipe: Some(pipe) })
    }

    pub fn is_open(&self) -> bool {
        self.pipe.is_some()
    }

    /// Watches this key and no other. Returns whether that succeeded.
    pub fn watch(&mut self, key: &Key) -> bool {
        self.send(&[vec!["UNWATCH".to_owned()], vec!["WATCH".to_owned(), key.name.clone()]]);
        [self.receive(), self.receive()].iter().all(|reply| matches!(reply, Some(Reply::Simple(_))))
    }

    /// Sends the commands in one write, then reads their replies.
    pub fn pipeline(&mut self, key: &Key, commands: &[Command]) -> Vec<Operation> {
        if !self.is_open() {
            return Vec::new();
        }
        let requests: Vec<Vec<Vec<String>>> = commands.iter().map(|command| key.requests(*command)).collect();
        let sent = self.world.now();
        self.send(&requests.concat());
        let mut operations = Vec::new();
        for (&command, requests) in commands.iter().zip(&requests) {
            let replies: Option<Vec<Reply>> = requests.iter().map(|_| self.receive()).collect();
            let ended = self.world.now();
            let outcome = self.outcome(key, command, replies);
            self.sequence += 1;
            let (server, connection, sequence) = (self.server, self.number, self.sequence);
            operations.push(Operation { server, connection, sequence, sent, ended, command, outcome });
        }
        operations
    }

    fn outcome(&self, key: &Key, command: Command, replies: Option<Vec<Reply>>) -> Outcome {
        let Some([queued @ .., reply]) = replies.as_deref() else {
            self.world.count_error("no reply");
            return Outcome::Unknown;
        };
        let is_queued = queued.iter().all(|reply| matches!(reply, Reply::Simple(_)));
        let error = match reply {
            Reply::Array(results) => results.first(),
            _ => Some(reply),
        };
        let outcome = if let Some(Reply::Error(text)) = error {
            let text = String::from_utf8_lossy(text);
            let code = text.split(' ').next().unwrap_or_default();
            self.world.count_error(code);
            match code {
                "UNKNOWN" => Some(Outcome::Unknown),
                _ => REFUSALS.contains(&code).then_some(Outcome::Refused),
            }
        } else {
            key.answer(command, reply).map(Outcome::Done)
        };
        outcome.filter(|_| is_queued).unwrap_or_else(|| {
            let replies = format!("{replies:?}");
            self.world.complain(format!("[reply] {}: {command:?} got {replies:.200}", key.name));
            Outcome::Unknown
        })
    }

    fn send(&mut self, requests: &[Vec<String>]) {
        let words: Vec<Vec<&[u8]>> =
            requests.iter().map(|words| words.iter().map(String::as_bytes).collect()).collect();
        self.pipe.take_if(|pipe| pipe.send(&words).is_err());
    }

    fn receive(&mut self) -> Option<Reply> {
        let reply = self.pipe.as_mut()?.receive().ok();
        self.pipe.take_if(|_| reply.is_none());
        reply
    }
}
