//! For tests: drives runners as a client's server does, against a proposer with all keys in memory.
//!
//! Requests cannot wait here. So one that meets a lock has its transaction aborted, as the owners do with an overdue one.

use crate::{
    Answer, Call, Change, ChangeResult, Command, Dispatch, Ending, Environment, ExecStep, Execution, Expiry,
    Failure, RunScript, RunState, RunThread, Runner, Step, Watched, change::lock_step::LockStep, no_scripts,
    reply::ok, without_envelope,
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec,
    vec::Vec,
};
use bytes::Bytes;
use clockwise_core::{
    base::ids::{Actor, Dot, MemberNumber},
    changes::awaited,
    changes::change::{Conditions, Effect, Entry, KeyHistory, Target, Unavailable, View},
    changes::transaction::{AttemptId, AttemptState, Duty, GROUPED, Lock, SEES_LOCKS, TransactionRecord},
    protocol::request::{Level, Op, Outcome, ReadAnswer, Receipt, Rejected, Request, RmwAnswer},
    records::version::{Kind, Record, Value, Version},
    time::hlc::Hlc,
};
use clockwise_wire::resp::{Args, Reply};
use core::cell::{Cell, RefCell};

#[derive(Clone, Default)]
pub(crate) struct Store {
    pub(crate) keys: BTreeMap<Bytes, Entry>,
    /// When a change has last written each key.
    pub(crate) written: BTreeMap<Bytes, Hlc>,
    pub(crate) wall_ms: u64,
    /// How many changes were too large, and have gone on in a runner.
    pub(crate) divided: usize,
    /// That of the last runner.
    pub(crate) report: crate::TransactionReport,
    /// The outcome of the next request. One that is unknown is applied.
    pub(crate) failure: Option<Outcome>,
    pub(crate) has_no_majority: bool,
    /// The default is the small limits, which tests exceed quickly.
    pub(crate) has_large_limits: bool,
    pub(crate) scripts: Option<RunScript>,
    /// A plain write then replaces a lock.
    pub(crate) is_sloppy: bool,
    /// The level of reads, if it is not that of writes.
    pub(crate) read_level: Option<Level>,
    /// The attempts that have a record.
    pub(crate) attempts: BTreeSet<AttemptId>,
    /// Ended attempts keep their locks until a request meets them.
    pub(crate) is_finishing_late: bool,
}

type Meanwhile<'a> = &'a mut dyn FnMut(&mut Store, &Step);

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

/// The keys as one run of a change sees them.
struct RunView<'a> {
    store: &'a Store,
    sees_locks: bool,
    /// The key at which the change must wait.
    locked: Cell<Option<Bytes>>,
    restored: RefCell<BTreeSet<Bytes>>,
}

impl View for RunView<'_> {
    fn get(&self, key: &Bytes) -> Result<Option<Entry>, Unavailable> {
        let value = self.store.live(key);
        if !self.sees_locks && value.as_ref().is_some_and(Entry::is_lock) {
            self.wait_at_lock(key);
            return Err(Unavailable);
        }
        Ok(value)
    }

    fn history(&self, key: &Bytes) -> Result<KeyHistory, Unavailable> {
        self.get(key).map(|_| KeyHistory::At(self.store.record(key).revision()))
    }

    fn before_lock(&self, key: &Bytes) -> Result<Bytes, Unavailable> {
        Ok(Lock::keep(&self.store.record(key), self.store.live(key).is_some()))
    }

    fn wait_at_lock(&self, key: &Bytes) {
        self.locked.set(Some(key.clone()));
    }

    fn restore(&self, key: &Bytes) {
        self.restored.borrow_mut().insert(key.clone());
    }
}

/// What a test sees of an encoded change. A prepare shows as its read or change, and the other requests of a transaction as pauses.
fn step_of(key: &Bytes, change: &Bytes) -> Step {
    match LockStep::decode(change) {
        Some((_, LockStep::Prepare(prepare))) if prepare.change.is_empty() => Step::Read(key.clone()),
        Some((_, LockStep::Prepare(prepare))) => step_of(key, &prepare.change),
        Some(_) => Step::Pause,
        None if change[0] == GROUPED => Step::Pause,
        None => Step::Change(key.clone(), Change::decode(&without_envelope(change)).unwrap()),
    }
}

impl Store {
    pub(crate) fn env(&self) -> Environment {
        crate::limits::ARE_SMALL.set(!self.has_large_limits);
        let quorum = if self.is_sloppy { Level::SLOPPY } else { Level::DEFAULT };
        Environment {
            read: self.read_level.unwrap_or(quorum),
            write: quorum,
            ..Environment::with_defaults(self.wall_ms << 8)
        }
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
        let view = RunView {
            store: self,
            sees_locks: change[0] == SEES_LOCKS,
            locked: Cell::default(),
            restored: RefCell::default(),
        };
        let changed = view.get(key).map(|old| {
            let target = Target { key, old: old.as_ref(), others: &view };
            crate::apply(change, target, Conditions::at(self.wall_ms), self.scripts.unwrap_or(no_scripts))
        });
        let restored = view.restored.take();
        if let Some(locked) = view.locked.take() {
            self.release(&locked);
            return self.apply(key, change);
        }
        let changed = changed.unwrap();
        for (key, effect) in changed.others.into_iter().chain([(key.clone(), changed.effect)]) {
            let is_restored = restored.contains(&key);
            self.write(key, effect, is_restored);
        }
        changed.reply
    }

    fn write(&mut self, key: Bytes, mut effect: Effect, is_restored: bool) {
        let mut written = Hlc::from_wall_ms(self.wall_ms);
        if is_restored {
            let old = Lock::of(&self.keys[&key]).unwrap().old_record();
            written = old.hi;
            if let Effect::Set(entry) = &mut effect {
                entry.has_siblings = old.versions.len() > 1;
            }
        }
        let attempt = AttemptId::of_record_key(&key);
        match effect {
            Effect::None => return,
            Effect::Delete => {
                self.keys.remove(&key);
                attempt.iter().for_each(|it| _ = self.attempts.remove(it));
            }
            Effect::Set(entry) => {
                self.keys.insert(key.clone(), entry);
                self.attempts.extend(attempt);
            }
        }
        self.written.insert(key, written);
    }

    fn record(&self, key: &[u8]) -> Record {
        let (hi, value) = (BTreeMap::get(&self.written, key).copied().unwrap_or(Hlc::ZERO), self.live(key));
        let (mut record, actor) = (Record::default(), Actor { member: MemberNumber(1), incarnation: 1 });
        if value.is_some() || hi != Hlc::ZERO {
            record.seen.add_range(actor, 1, 2);
            (record.hi, record.mark) = (hi, Some((hi, Dot { actor, counter: 1 })));
        }
        if let Some(Entry { bytes, expires_ms, typed, has_siblings }) = value {
            let version = |(counter, kind)| Version {
                is_found_alive: false,
                dot: Dot { actor, counter },
                ctx: Default::default(),
                cmark: None,
                time: hi,
                kind,
                value: Value::Bytes(bytes.clone()),
                expires_ms,
                typed,
            };
            let kinds = [(1, Kind::Register), (2, Kind::Causal)];
            record.versions.extend(kinds.into_iter().take(1 + usize::from(has_siblings)).map(version));
        }
        record
    }

    /// Runs a duty of the owners, which no failure of a test hits.
    pub(crate) fn run_duty(&mut self, duty: Duty) -> Ending {
        let (failure, runner) = (self.failure.take(), Runner::of_duty(&duty, self.env()));
        let ending = self.run_to_end(runner, &mut |_, _| {});
        self.failure = failure;
        ending
    }

    fn transaction_record(&self, attempt: AttemptId) -> Option<TransactionRecord> {
        self.live(&attempt.record_key()).map(|value| TransactionRecord::of(&value).unwrap())
    }

    fn finish(&mut self, attempt: AttemptId) {
        if let Some(record) = self.transaction_record(attempt) {
            self.run_duty(Duty::Finish(attempt, record)).unwrap();
        }
    }

    fn is_pending(&self, attempt: AttemptId) -> bool {
        self.transaction_record(attempt).is_some_and(|it| it.state == AttemptState::Pending)
    }

    /// Ends the lock of a key, if it has one.
    fn release(&mut self, key: &Bytes) {
        let Some(holder) = self.live(key).as_ref().and_then(AttemptId::of_lock) else { return };
        if self.is_pending(holder) {
            self.finish(holder);
        }
        self.run_duty(Duty::Inquire(holder, vec![key.clone()])).unwrap();
    }

    /// Does what the owners do when all coordinators have gone.
    pub(crate) fn recover(&mut self) {
        while let Some(attempt) = self.attempts.first() {
            self.finish(*attempt);
        }
        Vec::from_iter(self.keys.keys().cloned()).iter().for_each(|key| self.release(key));
    }

    /// Whether no lock and no record is left.
    pub(crate) fn is_settled(&self) -> bool {
        self.attempts.is_empty() && !self.keys.values().any(Entry::is_lock)
    }

    fn request(&mut self, Request { key, op, .. }: Request, meanwhile: Meanwhile<'_>) -> Outcome {
        let is_plain = matches!(op, Op::Set { .. } | Op::Delete { .. });
        let change = match op {
            Op::Rmw { .. } | Op::Await { .. } if self.has_no_majority => {
                return Outcome::Rejected(Rejected::NoQuorum { required: 2, alive: 1 });
            }
            Op::Rmw { change } => Some(change),
            Op::Await { change } => {
                Some(without_envelope(&awaited::open(&change).map_or(change, |(_, change)| change)))
            }
            Op::Set { value, expires_ms, .. } => {
                Some(Change::set(value, expires_ms.map(Expiry::AtMs)).encode())
            }
            Op::Delete { .. } => Some(Change::Delete.encode()),
            _ => None,
        };
        meanwhile(self, &change.as_ref().map_or(Step::Read(key.clone()), |change| step_of(&key, change)));
        let (receipt, failure) = (Receipt::default(), self.failure.take());
        let reply = match change {
            _ if let Some(refusal @ Outcome::Rejected(_)) = failure => return refusal,
            None => {
                self.release(&key);
                return Outcome::Read(ReadAnswer::new(self.record(&key), receipt));
            }
            Some(change) if change[0] == GROUPED => {
                let group = Runner::of_duty(&Duty::Group(key, vec![change]), self.env());
                match self.run_to_end(group, meanwhile).map(Answer::into_replies) {
                    Ok(mut replies) => replies.remove(0),
                    Err(_) => return Outcome::Unknown { required: 2, acked: 0 },
                }
            }
            Some(change) => {
                if is_plain && self.is_sloppy && self.live(&key).is_some_and(|it| it.is_lock()) {
                    self.keys.remove(&key);
                }
                self.apply(&key, &change)
            }
        };
        failure.unwrap_or(Outcome::Changed(RmwAnswer { reply, receipt }))
    }

    fn run_to_end(&mut self, mut runner: Runner, meanwhile: Meanwhile<'_>) -> Ending {
        loop {
            match runner.advance(self.wall_ms, RunThread::Worker) {
                RunState::Ended(ending) => {
                    self.report = runner.transactions().clone();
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
                        runner.on_outcome(number, self.request(request, meanwhile));
                    }
                    runner.wake();
                }
            }
        }
    }

    /// `meanwhile` is called before each request. The attempts that have ended are finished afterwards.
    pub(crate) fn drive(&mut self, runner: Runner, mut meanwhile: impl FnMut(&mut Store, &Step)) -> Ending {
        let ending = self.run_to_end(runner, &mut meanwhile);
        for attempt in self.attempts.clone() {
            if !self.is_finishing_late && !self.is_pending(attempt) {
                self.finish(attempt);
            }
        }
        ending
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
                ExecStep::Commit => {
                    let ending = self.drive(execution.start_commit(self.env()).unwrap(), &mut meanwhile);
                    if let Err(failure) = execution.end_commit(ending.and_then(Answer::into_result)) {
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
