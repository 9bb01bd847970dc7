//! For tests: drives runners as a client's server does, against a proposer with all keys in memory.

use crate::{
    Answer, Call, Change, ChangeResult, Command, Dispatch, Ending, Environment, ExecStep, Execution, Expiry,
    Failure, RunScript, RunState, RunThread, Runner, Step, Watched, Weakening, no_scripts, reply::ok,
    without_envelope,
};
use alloc::{collections::BTreeMap, string::String, vec::Vec};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, Epoch},
    changes::awaited,
    changes::change::{Conditions, Effect, Entry, KeyHistory, Target, Unavailable, View},
    protocol::request::{Level, Op, Outcome, ReadAnswer, Receipt, Rejected, Request, RmwAnswer},
    records::version::{Kind, Record, Value, Version},
    time::hlc::Hlc,
};
use clockwise_wire::resp::{Args, Reply};

#[derive(Default)]
pub(crate) struct Store {
    pub(crate) keys: BTreeMap<Bytes, Entry>,
    pub(crate) wall_ms: u64,
    /// How many changes were too large, and have gone on in a runner.
    pub(crate) divided: usize,
    /// The outcome of the next request. One that is unknown is applied.
    pub(crate) failure: Option<Outcome>,
    pub(crate) has_no_majority: bool,
    /// The default is the small limits, which tests exceed quickly.
    pub(crate) has_large_limits: bool,
    /// The first one of the last runner.
    pub(crate) weakening: Option<Weakening>,
    pub(crate) scripts: Option<RunScript>,
    pub(crate) is_sloppy: bool,
}

pub(crate) use crate::sorted_sets::tests::args;

/// A reply in words.
pub(crate) fn words(reply: &Reply) -> String {
    match reply {
        Reply::Simple(word) => String::from_utf8_lossy(word).into(),
        Reply::Null | Reply::NullArray => "nil".into(),
        Reply::Array(parts) => parts.iter().map(words).collect::<Vec<_>>().join(" "),
        other => crate::sorted_sets::tests::text(other),
    }
}

fn reply_of(ending: Ending) -> Reply {
    match ending.and_then(Answer::into_result) {
        Ok(result) => result.into_reply(),
        Err(Failure::Conflict) => Reply::NullArray,
        Err(failure) => Reply::Error(failure.text().into()),
    }
}

impl View for Store {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        Ok(self.live(key))
    }

    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        Ok(KeyHistory::At(self.record(key).revision()))
    }
}

impl Store {
    pub(crate) fn env(&self) -> Environment {
        crate::limits::ARE_SMALL.set(!self.has_large_limits);
        let quorum = if self.is_sloppy { Level::SLOPPY } else { Level::DEFAULT };
        Environment { read: quorum, write: quorum, ..Environment::with_defaults(self.wall_ms << 8) }
    }

    pub(crate) fn live(&self, key: &[u8]) -> Option<Entry> {
        BTreeMap::get(&self.keys, key)
            .filter(|entry| entry.expires_ms.is_none_or(|at_ms| at_ms > self.wall_ms))
            .cloned()
    }

    pub(crate) fn change(&mut self, key: &Bytes, change: &Change) -> ChangeResult {
        ChangeResult::decode(&self.apply(key, &change.encode())).unwrap()
    }

    fn apply(&mut self, key: &Bytes, change: &Bytes) -> Bytes {
        crate::limits::ARE_SMALL.set(!self.has_large_limits);
        self.wall_ms += 1;
        let old = self.live(key);
        let target = Target { key, old: old.as_ref(), others: &*self };
        let changed =
            crate::apply(change, target, Conditions::at(self.wall_ms), self.scripts.unwrap_or(no_scripts));
        for (key, effect) in changed.others.into_iter().chain([(key.clone(), changed.effect)]) {
            match effect {
                Effect::None => {}
                Effect::Delete => drop(self.keys.remove(&key)),
                Effect::Set(entry) => drop(self.keys.insert(key, entry)),
            }
        }
        changed.reply
    }

    fn record(&self, key: &[u8]) -> Record {
        // `WATCH` compares a root by its revision, which must therefore rise with its changes.
        let hi = Hlc(self
            .live(key)
            .as_ref()
            .and_then(crate::collection::Root::of)
            .map_or(0, |root| root.changes()));
        let version = self.live(key).map(|Entry { bytes, expires_ms, typed, .. }| Version {
            is_found_alive: false,
            dot: Dot { actor: Actor::decider(Epoch(1)), counter: 1 },
            ctx: Default::default(),
            cmark: None,
            time: Hlc::ZERO,
            kind: Kind::Register,
            value: Value::Bytes(bytes),
            expires_ms,
            typed,
        });
        let copies = 1 + usize::from(self.live(key).is_some_and(|entry| entry.has_siblings));
        Record { versions: version.iter().cycle().take(copies).cloned().collect(), hi, ..Record::default() }
    }

    fn request(
        &mut self,
        Request { key, op, .. }: Request,
        meanwhile: &mut impl FnMut(&mut Store, &Step),
    ) -> Outcome {
        let step = match op.clone() {
            Op::Rmw { .. } if self.has_no_majority => {
                return Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
            }
            Op::Rmw { change } | Op::Await { change } => {
                let change = awaited::open(&change).map_or(change, |(_, change)| change);
                Step::Change(key.clone(), Change::decode(&without_envelope(&change)).unwrap())
            }
            Op::Set { value, expires_ms, .. } => {
                Step::Change(key.clone(), Change::set(value, expires_ms.map(Expiry::AtMs)))
            }
            Op::Delete { .. } => Step::Change(key.clone(), Change::Delete),
            _ => Step::Read(key.clone()),
        };
        meanwhile(self, &step);
        let receipt = Receipt::default();
        match (self.failure.take(), step) {
            (Some(refusal @ Outcome::Rejected(_)), _) => refusal,
            (unknown, Step::Change(_, change)) => unknown.unwrap_or(Outcome::Changed(RmwAnswer {
                reply: self.apply(&key, &if let Op::Rmw { change } = op { change } else { change.encode() }),
                receipt,
            })),
            _ => Outcome::Read(ReadAnswer::new(self.record(&key), receipt)),
        }
    }

    /// `meanwhile` is called before each request.
    pub(crate) fn drive(
        &mut self,
        mut runner: Runner,
        mut meanwhile: impl FnMut(&mut Store, &Step),
    ) -> Ending {
        loop {
            match runner.advance(self.wall_ms, RunThread::Worker) {
                RunState::Ended(ending) => {
                    self.weakening = runner.weakenings().first().copied();
                    return ending;
                }
                RunState::Sleep => {
                    self.wall_ms += 100;
                    runner.wake();
                }
                _ => {
                    while let Some((number, Dispatch::Request(request) | Dispatch::Unseen(request))) =
                        runner.take()
                    {
                        runner.on_outcome(number, self.request(request, &mut meanwhile));
                    }
                }
            }
        }
    }

    pub(crate) fn steps(&mut self, runner: Runner, meanwhile: impl FnMut(&mut Store, &Step)) -> Reply {
        reply_of(self.drive(runner, meanwhile))
    }

    pub(crate) fn send(
        &mut self,
        key: &Bytes,
        change: Change,
        meanwhile: impl FnMut(&mut Store, &Step),
    ) -> Reply {
        let result = self.change(key, &change);
        let Some(runner) = Runner::after_too_large(key, &result.encode(), self.env()) else {
            return result.into_reply();
        };
        self.divided += 1;
        self.steps(runner, meanwhile)
    }

    pub(crate) fn run_with(&mut self, line: &str, meanwhile: impl FnMut(&mut Store, &Step)) -> Reply {
        match Call::parse(&args(line)).unwrap().command {
            Command::Modify { key, change } => self.send(&key, change, meanwhile),
            command => self.steps(Runner::of_command(command, self.env()).unwrap(), meanwhile),
        }
    }

    pub(crate) fn run(&mut self, line: &str) -> Reply {
        self.run_with(line, |_, _| {})
    }

    pub(crate) fn watch(&mut self, keys: &str) -> Watched {
        let command = Call::parse(&args(&["WATCH", keys].join(" "))).unwrap().command;
        match self.drive(Runner::of_command(command, self.env()).unwrap(), |_, _| {}) {
            Ok(Answer::Watched(watched, _)) => watched,
            other => panic!("{other:?}"),
        }
    }

    /// A command that only a server can execute answers OK.
    pub(crate) fn exec(
        &mut self,
        watched: Watched,
        lines: &[impl AsRef<str>],
        mut meanwhile: impl FnMut(&mut Store, &Step),
    ) -> Reply {
        let arguments: Vec<Args> = lines.iter().map(|line| args(line.as_ref())).collect();
        let calls = arguments
            .iter()
            .map(|args| Call::parse(args).unwrap_or_else(|error| Call::failed(&error)))
            .collect();
        let mut execution = match Execution::plan(calls, arguments, watched, &self.env()) {
            Ok(execution) => execution,
            Err(error) => return Reply::from(&error),
        };
        let (mut replies, mut is_array) = (Vec::new(), false);
        loop {
            match execution.next_step() {
                ExecStep::Waves => {
                    let ending = self.drive(execution.start_waves(self.env()).unwrap(), &mut meanwhile);
                    if let Err(failure) = execution.end_waves(ending, Failure::text) {
                        return reply_of(Err(failure));
                    }
                }
                ExecStep::Array(..) => is_array = true,
                ExecStep::Command(call, _) => replies.push(match call.command {
                    Command::Reply(reply) => reply,
                    Command::Modify { key, change } if !is_array => {
                        return self.send(&key, change, meanwhile);
                    }
                    command => Runner::of_command(command, self.env())
                        .map_or(ok(), |runner| self.steps(runner, &mut meanwhile)),
                }),
                ExecStep::Done => return Reply::Array(replies),
            }
        }
    }
}
