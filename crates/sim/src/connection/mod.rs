//! The server's side of a Redis connection, without a socket. Order, transactions and retries are those of the crate `commands`.

mod listing;

use bytes::Bytes;
use clockwise_commands::{
    Answer, Call, Change, ChangeResult, Command, ConnectionCommand, ConnectionIds, Dispatch, Ending,
    Environment, ExecStep, Execution, Failure, LaneAccess, LaneId, Lanes, PipelineOrder, RunState, RunThread,
    Runner, Source, Watched, WriteNumber,
};
use clockwise_core::{
    bug::Bug,
    protocol::request::{AttemptKind, Basis, ListRequest, Op, Outcome, Request},
    records::slot::Slot,
    records::version::{Token, Version},
};
use clockwise_wire::resp::{Args, Reply};
use fastrand::Rng;
use std::{
    collections::{BTreeMap, VecDeque},
    mem::take,
};

/// Names a request: its job, and the number that the job has given it.
pub type RequestId = (usize, u32);

/// The place of a reply, and the lane of its command.
type ReplyPlace = (usize, Option<LaneId>);

#[derive(Debug)]
enum JobState {
    /// A change of this key is under way. It gets a runner only if it is too large.
    Change(Bytes),
    /// `CW.GET`, or `CW.SET` without a context. The reply has only the values, including expired ones.
    Causal,
    Running(Box<Runner>),
}

/// What gets the ending of a job.
#[derive(Debug)]
enum JobOwner {
    Command(ReplyPlace),
    Round(Vec<ReplyPlace>),
    Commit,
}

/// One connection. It takes a pipeline, and returns all its replies together.
#[derive(Debug)]
pub struct SimConnection {
    env: Environment,
    rng: Rng,
    input: VecDeque<(Call, Args)>,
    queued: Option<Vec<(Call, Args)>>,
    execution: Option<Execution>,
    /// The next command. It waits for earlier ones.
    waiting: Option<(Call, Args)>,
    watched: Watched,
    lanes: Lanes<ReplyPlace>,
    jobs: BTreeMap<usize, (JobState, JobOwner)>,
    started: usize,
    /// Nothing may start until the jobs have ended.
    has_barrier: bool,
    /// The next command is taken before a round starts.
    is_gathering: bool,
    requests: Vec<(RequestId, Request)>,
    lists: Vec<(RequestId, ListRequest)>,
    /// The slots that listings and flushes cover, as on a cluster port.
    pub slots: (Slot, Slot),
    /// The number of its first write. By default it shares its last replies with no other connection.
    pub number: WriteNumber,
    /// The bytes of results that a round may take before its first pause (rule R91).
    pub reply_room: usize,
    replies: Vec<Option<Reply>>,
    /// The replies that are the elements of an array: the first one, and their number.
    arrays: Vec<(usize, usize)>,
}

impl SimConnection {
    /// An idle connection.
    pub fn new(env: Environment) -> SimConnection {
        SimConnection {
            env,
            rng: Rng::with_seed(env.seed),
            input: VecDeque::new(),
            queued: None,
            execution: None,
            waiting: None,
            watched: Watched::new(),
            lanes: Lanes::new(env.bug),
            jobs: BTreeMap::new(),
            started: 0,
            has_barrier: false,
            is_gathering: false,
            requests: Vec::new(),
            lists: Vec::new(),
            slots: (Slot::FIRST, Slot::LAST),
            number: ConnectionIds::default().next(|| env.seed.into()),
            reply_room: usize::MAX,
            replies: Vec::new(),
            arrays: Vec::new(),
        }
    }

    /// Adds a command to the pipeline. Spaces divide its arguments.
    pub fn send(&mut self, line: &str) {
        self.send_args(Args::from_slices(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()));
    }

    /// Adds a command with any bytes in its arguments.
    pub fn send_args(&mut self, args: Args) {
        let mut call = Call::parse_in(&args, self.env.database).expect("clients send valid commands");
        call.command.enter(self.env.database);
        match self.env.database.namespace() {
            Some(_) => {
                call.join_namespace(&args, self.env.replicas).expect("clients send no causal commands")
            }
            None => call.join_steps(&args),
        }
        if let Command::Eval(eval) = &call.command
            && let Source::Text(text) = &eval.source
        {
            let script = eval.clone().with_text(text.clone(), None).expect("its keys are in one slot");
            let (key, mut change) = (script.key.clone(), Change::Eval(script));
            if let Some(token) = eval.once {
                change = Change::Once { token, change: change.into() };
            }
            call.command = Command::Modify { key, change };
        }
        self.input.push_back((call, args));
    }

    /// Does all that needs no outcome. Returns the requests to send, in their order.
    pub fn advance(&mut self, wall_ms: u64) -> Vec<(RequestId, Request)> {
        while self.advance_runners(wall_ms) || self.answer_early() || self.start_round() || self.start_next()
        {
        }
        take(&mut self.requests)
    }

    /// The listings that [advances](SimConnection::advance) have asked for.
    pub fn take_lists(&mut self) -> Vec<(RequestId, ListRequest)> {
        take(&mut self.lists)
    }

    /// Takes the outcome of a request.
    pub fn on_outcome(&mut self, (job, number): RequestId, outcome: Outcome) {
        let env = self.environment();
        let Some((state, _)) = self.jobs.get_mut(&job) else { return };
        match (&mut *state, outcome) {
            (JobState::Running(runner), outcome) => runner.on_outcome(number, outcome),
            (JobState::Change(key), Outcome::Changed(changed)) => {
                match Runner::after_too_large(key, &changed.reply, env) {
                    Some(runner) => *state = JobState::Running(Box::new(runner.watching(&self.watched))),
                    None => {
                        let result = ChangeResult::decode(&changed.reply).expect("this build has encoded it");
                        self.end(job, Ok(Answer::Result(result)));
                    }
                }
            }
            (JobState::Change(_), Outcome::Written(_)) => {
                self.end(job, Ok(Answer::Result(ChangeResult::error("APPLIED".to_owned()))))
            }
            (JobState::Causal, Outcome::Written(_)) => self.end(job, Ok(Answer::Result(ok().into()))),
            (JobState::Causal, Outcome::Read(read)) => {
                let values = read.record.versions.iter().filter_map(Version::entry);
                let reply = Reply::Array(values.map(|entry| Reply::Bulk(entry.bytes)).collect());
                self.end(job, Ok(Answer::Result(reply.into())));
            }
            (_, outcome) => {
                self.end(job, Err(Failure::of(&outcome).expect("a change is done or has failed")))
            }
        }
    }

    /// What the ticket of a request must say.
    pub fn attempt_of(&self, (job, number): RequestId) -> AttemptKind {
        match self.jobs.get(&job) {
            Some((JobState::Running(runner), _)) => runner.attempt_of(number),
            _ => AttemptKind::Only,
        }
    }

    /// A tick is about to pass, and the client has closed at least its sending side.
    pub fn limit_retries(&mut self, wall_ms: u64) {
        for (state, _) in self.jobs.values_mut() {
            if let JobState::Running(runner) = state {
                runner.limit_retries(wall_ms);
            }
        }
    }

    /// A tick has passed.
    pub fn tick(&mut self) {
        for (state, _) in self.jobs.values_mut() {
            if let JobState::Running(runner) = state {
                runner.wake();
            }
        }
    }

    /// The replies of the pipeline, if the last [advance](SimConnection::advance) has finished it.
    pub fn take_replies(&mut self) -> Option<Vec<Reply>> {
        if !self.jobs.is_empty() {
            return None;
        }
        let mut replies: Vec<Reply> =
            self.replies.drain(..).map(|reply| reply.expect("no command is held without a job")).collect();
        for (first, count) in self.arrays.drain(..).rev() {
            let elements = replies.drain(first..first + count).collect();
            replies.insert(first, Reply::Array(elements));
        }
        Some(replies)
    }

    fn environment(&mut self) -> Environment {
        let number = WriteNumber { command: self.started as u64, ..self.number };
        Environment {
            seed: self.rng.u64(..),
            number: self.env.database.namespace().map(|_| number),
            ..self.env
        }
    }

    fn place(&mut self, lane: Option<LaneId>) -> ReplyPlace {
        self.replies.push(None);
        (self.replies.len() - 1, lane)
    }

    /// Returns whether a runner has ended.
    fn advance_runners(&mut self, wall_ms: u64) -> bool {
        let ended = self.jobs.iter_mut().find_map(|(job, (state, _))| {
            let JobState::Running(runner) = state else { return None };
            let mut thread = RunThread::Shared;
            loop {
                match runner.advance(wall_ms, thread) {
                    RunState::Wait | RunState::Sleep => return None,
                    RunState::Ended(ending) => return Some((*job, ending)),
                    RunState::Slow => thread = RunThread::Worker,
                    RunState::Send => match runner.take() {
                        Some((number, Dispatch::Request(request) | Dispatch::Unseen(request))) => {
                            self.requests.push(((*job, number), request))
                        }
                        Some((number, Dispatch::List(list))) => self.lists.push(((*job, number), list)),
                        other => unreachable!("no client counts the sharded keyspace: {other:?}"),
                    },
                }
            }
        });
        ended.map(|(job, ending)| self.end(job, ending)).is_some()
    }

    /// Returns whether a round had paused.
    fn answer_early(&mut self) -> bool {
        let early = self.jobs.values_mut().find_map(|job| {
            let (JobState::Running(runner), JobOwner::Round(places)) = job else { return None };
            let (results, bytes) = runner.take_early_results()?;
            runner.pace(self.reply_room.max(bytes));
            Some(places.drain(..results.len()).zip(results).collect::<Vec<_>>())
        });
        let Some(early) = early else { return false };
        early
            .into_iter()
            .for_each(|(place, result)| self.answer(place, reply_of(result.map(Answer::Result))));
        true
    }

    fn start_round(&mut self) -> bool {
        if take(&mut self.is_gathering) && self.execution.is_none() {
            return self.start_next() || self.start_round();
        }
        let Some(round) = self.lanes.next_round(&self.env, usize::MAX) else { return false };
        if round.is_shared {
            let mut runner =
                Runner::of_round(round.commands.iter().map(|(call, _)| call), self.environment());
            runner.pace(self.reply_room);
            self.run(runner, JobOwner::Round(round.commands.iter().map(|(_, place)| *place).collect()));
        } else {
            round.commands.into_iter().for_each(|(call, place)| self.start(call.command, place));
        }
        true
    }

    /// Takes one step in the transaction or in the input. False if there is none, or if it must wait.
    fn start_next(&mut self) -> bool {
        self.has_barrier &= !self.jobs.is_empty();
        if self.has_barrier {
            return false;
        }
        if let Some((call, args)) = self.waiting.take() {
            self.execute(call, args);
            return self.waiting.is_none();
        }
        let env = self.environment();
        let Some(execution) = &mut self.execution else {
            self.waiting = self.input.pop_front();
            return self.waiting.is_some();
        };
        match execution.next_step() {
            ExecStep::Commit if !self.jobs.is_empty() => return false,
            ExecStep::Commit => {
                let runner = execution.start_commit(env).expect("a running commit is a job");
                self.run(runner, JobOwner::Commit);
            }
            ExecStep::Array(count) => self.arrays.push((self.replies.len(), count)),
            ExecStep::Command(call, args) => self.waiting = Some((call, args)),
            ExecStep::Done => self.execution = None,
        }
        true
    }

    fn execute(&mut self, call: Call, args: Args) {
        match (&call.command, &mut self.queued) {
            (Command::Connection(ConnectionCommand::Multi), _) => self.queued = Some(Vec::new()),
            (Command::Connection(ConnectionCommand::Exec), queued) => {
                let (calls, arguments) = queued.take().expect("clients send MULTI first").into_iter().unzip();
                let execution = Execution::plan(calls, arguments, take(&mut self.watched), &self.env);
                return match execution {
                    Ok(execution) => self.execution = Some(execution),
                    Err(error) => {
                        self.replies.push(Some(Reply::Error(Bytes::copy_from_slice(error.text().as_ref()))))
                    }
                };
            }
            (_, Some(queued)) => queued.push((call, args)),
            (Command::Reply(reply), _) => return self.replies.push(Some(reply.clone())),
            _ => return self.start_in_order(call, args),
        }
        self.replies.push(Some(ok()));
    }

    fn start_in_order(&mut self, call: Call, args: Args) {
        // A server lets a move join its lane only if no other lane is in use. This allows more orders.
        let has_lane = matches!(call.order(), PipelineOrder::Key(_)) || call.is_move();
        let Some(key) = call.command.key().filter(|_| has_lane) else {
            if !self.jobs.is_empty() || self.lanes.has_round() {
                return self.waiting = Some((call, args));
            }
            self.has_barrier = true;
            let place = self.place(None);
            return self.start(call.command, place);
        };
        let is_delete = |(next, _): &(Call, Args)| matches!(next.command, Command::Delete { .. });
        self.lanes.note_delete_follows(self.execution.is_none() && self.input.front().is_some_and(is_delete));
        // Waiting hand-overs would hide this bug.
        let is_hasty = self.env.bug.is(Bug::SlotOrderIgnored);
        let access = match call.lane_access() {
            LaneAccess::HandOver | LaneAccess::Delete if is_hasty => LaneAccess::Change,
            access => access,
        };
        let uses = self.lanes.use_of(access, key);
        let next_key = self.input.front().and_then(|(next, _)| next.command.key());
        // As in a server, `CW.ONCE` is never held.
        let is_once = matches!(call.command, Command::Modify { change: Change::Once { .. }, .. });
        self.is_gathering = uses.is_ordered() && !is_once
            || self.watched.is_empty()
                && call.gathers()
                && next_key.is_some_and(|next| Slot::of(next) == uses.slot);
        if self.is_gathering && self.lanes.is_free(&uses) {
            self.lanes.gather(uses);
        }
        if self.lanes.is_free(&uses) {
            self.lanes.start(uses);
            let place = self.place(Some(uses.lane));
            self.start(call.command, place);
        } else if !is_once && (self.watched.is_empty() || uses.is_ordered()) {
            let place = self.place(Some(uses.lane));
            self.lanes.hold(uses, call, place);
        } else {
            self.waiting = Some((call, args));
        }
    }

    fn start(&mut self, command: Command, place: ReplyPlace) {
        match command {
            // There are no subscribers.
            Command::PubSub(_) => self.answer(place, Reply::Integer(0)),
            // The first turn, as a server takes it. These clients never wait.
            Command::Steps(clockwise_commands::Steps::Pop(mut pop))
                if self.env.database.namespace().is_some() && pop.keys().len() > 1 =>
            {
                pop.join_slots();
                let runner = Runner::of_turn(&pop, 0, self.environment());
                self.run(runner, JobOwner::Command(place));
            }
            Command::Keyspace(command) => {
                let runner = listing::runner(command, self.slots, self.environment());
                self.run(runner, JobOwner::Command(place));
            }
            Command::Modify { key, change } => {
                let op = match &change {
                    Change::Once { token, change: inner } => {
                        // As in a server: inside `Once`, a command keeps the full limits of a change.
                        let stays_inside =
                            matches!(**inner, Change::Command(_)) || self.env.database.namespace().is_some();
                        let change = if stays_inside { &change } else { inner };
                        Op::Once { token: *token, change: change.encode() }
                    }
                    _ => Op::Rmw { change: change.encode() },
                };
                self.request(JobState::Change(key.clone()), key, op, place);
            }
            Command::CausalGet { key, .. } => self.request(JobState::Causal, key, Op::Get, place),
            Command::CausalSet { key, value, context: None, checked: false, expiry: None, .. } => {
                let op = Op::Set { basis: Basis::Causal(Token::EMPTY), value, expires_ms: None };
                self.request(JobState::Causal, key, op, place);
            }
            command => {
                let runner = Runner::of_command(command, self.environment()).expect("it names its keys");
                self.run(runner, JobOwner::Command(place));
            }
        }
    }

    fn request(&mut self, state: JobState, key: Bytes, op: Op, place: ReplyPlace) {
        let job = self.add_job(state, JobOwner::Command(place));
        let level = if op == Op::Get { self.env.read } else { self.env.write };
        self.requests.push(((job, 0), Request { key, op, level, timeout_ms: self.env.timeout_ms }));
    }

    fn run(&mut self, runner: Runner, owner: JobOwner) {
        self.add_job(JobState::Running(Box::new(runner.watching(&self.watched))), owner);
    }

    fn add_job(&mut self, state: JobState, owner: JobOwner) -> usize {
        self.started += 1;
        self.jobs.insert(self.started, (state, owner));
        self.started
    }

    fn end(&mut self, job: usize, ending: Ending) {
        match (self.jobs.remove(&job).expect("a job ends once").1, ending) {
            (JobOwner::Commit, ending) => {
                let execution = self.execution.as_mut().expect("a commit belongs to a transaction");
                if let Err(failure) = execution.end_commit(ending.and_then(Answer::into_result)) {
                    self.replies.push(Some(reply_of(Err(failure))));
                }
            }
            (JobOwner::Round(places), Ok(Answer::Results(results))) => {
                for (place, result) in places.into_iter().zip(results) {
                    self.answer(place, reply_of(result.map(Answer::Result)));
                }
            }
            (JobOwner::Round(places), ending) => {
                let reply = reply_of(ending);
                places.into_iter().for_each(|place| self.answer(place, reply.clone()));
            }
            (JobOwner::Command(place), Ok(Answer::Watched(watched, failure))) => {
                watched.iter().for_each(|(key, watch)| self.watched.add(key, *watch));
                self.answer(place, failure.map_or(ok(), |failure| reply_of(Err(failure))));
            }
            (JobOwner::Command(place), Ok(Answer::Tally(tally))) => {
                self.answer(place, Reply::Integer(tally.keys[self.env.database] as i64));
            }
            (JobOwner::Command(place), ending) => self.answer(place, reply_of(ending)),
        }
    }

    fn answer(&mut self, (at, lane): ReplyPlace, reply: Reply) {
        self.replies[at] = Some(reply);
        lane.into_iter().for_each(|lane| self.lanes.end(lane));
    }
}

fn ok() -> Reply {
    Reply::Simple("OK".into())
}

fn reply_of(ending: Ending) -> Reply {
    match ending.and_then(Answer::into_result) {
        Ok(result) => result.into_reply(),
        Err(Failure::Conflict) => Reply::NullArray,
        Err(failure) => Reply::Error(failure.text().into()),
    }
}
