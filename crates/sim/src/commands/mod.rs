//! Clients that send Redis commands: pipelines, transactions, scripts, renames and large commands, within and across slots.
//!
//! | file | owns |
//! |---|---|
//! | [`trials`] | what clients send, and the checks of what they were promised |
//! | [`history`] | commands with their replies |
//! | `proposer` | how a server applies their changes |

pub mod history;
mod proposer;
pub mod trials;

pub use crate::connection::{RequestId, SimConnection};
pub use proposer::{PROBED_DATABASE, apply, runs, unless_probed, with_lua};

use crate::{
    apps::{Ending, FIRST_TICKET, ServerView, Users, history::Health},
    checkers::Violation,
    client::ClientAnswer,
    event::{Event, Queue},
    profile::{Profile, RunPlan},
    random::{chance, stream},
};
use bytes::Bytes;
use clockwise_commands::Environment;
use clockwise_core::{
    limits::SLOTS,
    protocol::request::Level,
    records::key::{Database, Namespace},
    records::slot::Slot,
};
use clockwise_wire::resp::Reply;
use fastrand::Rng;
use history::{CLOSED, SentCommand, TrialHistory};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use trials::{ACROSS_SLOTS, Composer, ISOLATED, SERIALIZABLE, Trial};

/// The ticket whose timeout is the tick of all connections.
const TICK: u64 = FIRST_TICKET;
const TICK_US: u64 = 10_000;

/// What a connection is for.
#[derive(PartialEq, Eq, Debug)]
enum Errand {
    Visit { client: usize, trial: usize, visit: usize },
    LastRead { client: usize, trial: usize, key: String },
}

#[derive(Debug)]
struct OpenConnection {
    connection: SimConnection,
    errand: Errand,
    server: usize,
    process_number: Option<u64>,
    /// The pipeline that is under way.
    lines: Vec<String>,
    began_us: u64,
}

/// All clients of a run, with their connections.
#[derive(Debug)]
pub struct CommandClients {
    plan: RunPlan,
    health: Health,
    rng: Rng,
    composer: Composer,
    trials: Vec<(&'static Trial, TrialHistory)>,
    /// Trials lie in these keyspaces in turn, and those of one turn have the same key names. `None` is the sharded keyspace.
    keyspaces: Vec<Option<Namespace>>,
    /// The trials that get visits.
    current: Vec<usize>,
    servers: Vec<ServerView>,
    /// By server.
    ids: BTreeMap<usize, clockwise_commands::ConnectionIds>,
    connections: BTreeMap<u64, OpenConnection>,
    /// By ticket: the connection, and its name for the request.
    requests: BTreeMap<u64, (u64, RequestId)>,
    /// The last number of a connection or a ticket.
    number: u64,
    is_ticking: bool,
    /// Of the commands that the run has yet to count.
    endings: VecDeque<Ending>,
    /// Keys with their trials.
    unread: Option<Vec<(usize, String)>>,
}

impl CommandClients {
    /// Clients that have not done anything yet.
    pub fn new(plan: &RunPlan) -> CommandClients {
        let mut rng = stream(plan.seed, "command clients", 0);
        // With few trials at a time, clients meet on the same keys more often.
        let current: Vec<usize> = (0..rng.usize(1..=3)).collect();
        let mut clients = CommandClients {
            keyspaces: vec![None],
            plan: plan.clone(),
            health: match plan.profile {
                Profile::CommandsHealthy | Profile::NamespacesHealthy => Health::Healthy,
                Profile::CommandsMembers | Profile::NamespacesCalmMoves => Health::Restarts,
                _ => Health::Faults,
            },
            composer: Composer::new(rng.fork()),
            trials: current
                .iter()
                .map(|_| (Trial::any(plan.profile, &mut rng), TrialHistory::default()))
                .collect(),
            rng,
            current,
            servers: Vec::new(),
            ids: BTreeMap::new(),
            connections: BTreeMap::new(),
            requests: BTreeMap::new(),
            number: TICK,
            is_ticking: false,
            endings: VecDeque::new(),
            unread: None,
        };
        if plan.profile.has_namespaces() {
            let slot = clients.rng.u16(..SLOTS / 2);
            let other = clients.rng.u16(slot + 1..SLOTS - 1);
            clients.keyspaces.extend([Namespace::new(1, slot), Namespace::new(2, other)]);
            clients.trials.clear();
            clients.begin_trials_in_all_keyspaces();
        }
        clients
    }

    fn begin_trials_in_all_keyspaces(&mut self) {
        // Most clients meet in one namespace.
        self.current = [0, 1, 1, 1, 1, 2].map(|at| self.trials.len() + at).to_vec();
        self.trials
            .extend([&ISOLATED, &SERIALIZABLE, &SERIALIZABLE].map(|kind| (kind, TrialHistory::default())));
    }

    fn next_visit(&mut self, client: usize) -> Errand {
        let at = self.rng.usize(..self.current.len());
        let (kind, history) = &self.trials[self.current[at]];
        let is_over = history.visits.len() >= kind.visits;
        if is_over && self.plan.profile.has_namespaces() {
            self.begin_trials_in_all_keyspaces();
        } else if is_over {
            self.current[at] = self.trials.len();
            self.trials.push((kind, TrialHistory::default()));
        }
        let visits = &mut self.trials[self.current[at]].1.visits;
        visits.push(Vec::new());
        Errand::Visit { client, trial: self.current[at], visit: visits.len() - 1 }
    }

    fn connect(&mut self, server: usize, errand: Errand, queue: &mut Queue) {
        let mut env = Environment {
            read: self.plan.level,
            write: self.plan.level,
            server: self.servers[server].number,
            bug: self.plan.bug,
            ..Environment::with_defaults(self.rng.u64(..))
        };
        let (Errand::Visit { trial, .. } | Errand::LastRead { trial, .. }) = errand;
        env = env.within(Database::ZERO.within(self.keyspaces[trial % self.keyspaces.len()]));
        let kind = self.trials[trial].0;
        env.accepts_lease = env.is_namespaced() && !self.plan.freezes_clocks;
        let has_stand_ins = self.servers.len() > env.replicas && self.health != Health::Healthy;
        match errand {
            Errand::Visit { .. } if has_stand_ins && kind.needs_owners || kind.name == ACROSS_SLOTS.name => {
                (env.read, env.write) = (Level::MAJORITY, Level::MAJORITY)
            }
            Errand::LastRead { .. } => env.read = Level::MAJORITY,
            _ => {}
        }
        // Most faults end before the default timeout.
        if self.health == Health::Faults && chance(&mut self.rng, 300) {
            env.timeout_ms = self.rng.u64(100..700);
        }
        let mut connection = SimConnection::new(env);
        connection.number = self.ids.entry(server).or_default().next(|| env.seed.into());
        let process_number = self.servers[server].process_number;
        self.number += 1;
        let open =
            OpenConnection { connection, errand, server, process_number, lines: Vec::new(), began_us: 0 };
        self.connections.insert(self.number, open);
        self.drive(self.number, queue);
    }

    /// Lets a connection and its client go on until both wait.
    fn drive(&mut self, id: u64, queue: &mut Queue) {
        let Some(mut open) = self.connections.remove(&id) else { return };
        let (server, view) = (open.server, self.servers[open.server]);
        while open.process_number.is_some() && open.process_number == view.process_number {
            for (name, request) in open.connection.advance(view.wall_ms) {
                self.number += 1;
                let operation = clockwise_core::protocol::request::Ticket(self.number)
                    .with_attempt(open.connection.attempt_of(name))
                    .0;
                self.requests.insert(operation, (id, name));
                let request = Box::new(request);
                queue.after(0, Event::Request { server, operation, request, context: None });
            }
            let Some(replies) = open.connection.take_replies() else {
                self.connections.insert(id, open);
                return;
            };
            self.record(&open, &replies, queue.now_us());
            (open.lines, open.began_us) = (self.next_pipeline(&open), queue.now_us());
            if open.lines.is_empty() {
                break;
            }
            open.lines.iter().for_each(|line| open.connection.send(line));
        }
        self.record(&open, &vec![Reply::Error(CLOSED.into()); open.lines.len()], queue.now_us());
        match open.errand {
            Errand::Visit { client, .. } => {
                queue.after(self.rng.u64(1..=self.plan.think_us), Event::Wake { client })
            }
            Errand::LastRead { client, .. } => queue.after(1_000, Event::Wake { client }),
        }
    }

    fn next_pipeline(&mut self, open: &OpenConnection) -> Vec<String> {
        match open.errand {
            Errand::Visit { trial, visit, .. } => {
                let (kind, history) = &self.trials[trial];
                self.composer.pipeline(kind, (trial / self.keyspaces.len(), visit), &history.visits[visit])
            }
            Errand::LastRead { ref key, .. } if open.lines.is_empty() => vec![trials::read_of(key)],
            _ => Vec::new(),
        }
    }

    fn record(&mut self, open: &OpenConnection, replies: &[Reply], now_us: u64) {
        if open.lines.is_empty() {
            return;
        }
        let commands = SentCommand::of_pipeline(&open.lines, replies, open.began_us, now_us);
        match &open.errand {
            Errand::Visit { trial, visit, .. } => {
                self.endings.extend(commands.iter().map(SentCommand::ending));
                self.trials[*trial].1.visits[*visit].extend(commands);
            }
            Errand::LastRead { trial, .. } if commands[0].is_done() => {
                self.trials[*trial].1.last.extend(commands)
            }
            Errand::LastRead { trial, key, .. } => {
                self.unread.get_or_insert_default().push((*trial, key.clone()))
            }
        }
    }

    fn tick(&mut self, queue: &mut Queue) {
        self.is_ticking = true;
        queue.after(TICK_US, Event::Timeout { client: usize::MAX, operation: TICK });
        for open in self.connections.values_mut() {
            open.connection.tick();
        }
        for id in Vec::from_iter(self.connections.keys().copied()) {
            self.drive(id, queue);
        }
    }
}

impl Users for CommandClients {
    fn contended(&self) -> Vec<Slot> {
        if !self.plan.profile.has_namespaces() {
            return self.composer.slots();
        }
        self.keyspaces.iter().flatten().copied().map(Slot::of_namespace).collect()
    }

    fn see_servers(&mut self, servers: &mut dyn Iterator<Item = ServerView>) {
        self.servers.clear();
        self.servers.extend(servers);
    }

    fn see_keys(&mut self, keys: BTreeSet<Bytes>) {
        self.unread = Some(if self.plan.profile.has_namespaces() {
            let keys_of = |trial| trials::untagged_keys(trial / self.keyspaces.len()).map(|key| (trial, key));
            (0..self.trials.len()).flat_map(keys_of).collect()
        } else {
            let keys = keys.iter().map(|key| String::from_utf8_lossy(key).into_owned());
            keys.map(|key| (trials::trial_of(&key), key)).collect()
        });
    }

    fn wake(&mut self, client: usize, queue: &mut Queue) {
        if client >= self.plan.clients {
            return;
        }
        if !self.is_ticking {
            self.tick(queue);
        }
        let server = self.rng.usize(..self.servers.len());
        if self.servers[server].process_number.is_none() {
            return queue.after(TICK_US, Event::Wake { client });
        }
        let errand = match self.unread.as_mut().map(Vec::pop) {
            None => self.next_visit(client),
            Some(Some((trial, key))) => Errand::LastRead { client, trial, key },
            Some(None) => return,
        };
        self.connect(server, errand, queue);
    }

    fn note_handed(&mut self, ticket: u64, _: (usize, u64)) -> u64 {
        self.requests[&ticket].0 - TICK
    }

    fn end(
        &mut self,
        ticket: u64,
        answer: Option<ClientAnswer>,
        queue: &mut Queue,
    ) -> Result<Option<Ending>, String> {
        if ticket == TICK {
            self.tick(queue);
        } else if let Some((id, name)) = self.requests.remove(&ticket)
            && let Some(open) = self.connections.get_mut(&id)
        {
            match answer {
                Some(ClientAnswer::Outcome { outcome, .. }) => open.connection.on_outcome(name, *outcome),
                _ => open.process_number = None,
            }
            self.drive(id, queue);
        }
        Ok(self.endings.pop_front())
    }

    fn waits(&self) -> bool {
        !self.connections.is_empty()
    }

    fn begin_last_reads(&mut self, queue: &mut Queue) {
        (0..self.plan.clients).for_each(|client| queue.after(0, Event::Wake { client }));
    }

    fn unread(&self) -> Option<usize> {
        self.unread.as_ref().map(Vec::len)
    }

    fn repeats(&self) -> u64 {
        0
    }

    fn judge(self: Box<Self>, _skew_us: u64, note: &mut dyn FnMut(&dyn Fn() -> String)) -> Vec<Violation> {
        let mut violations = Vec::new();
        for (trial, (kind, history)) in self.trials.iter().enumerate() {
            for (visit, commands) in history.visits.iter().chain([&history.last]).enumerate() {
                commands
                    .iter()
                    .for_each(|command| note(&|| format!("trial {trial}, visit {visit}: {command}")));
            }
            // A run that has broken off has no last reads, and reports that itself.
            if self.unread() == Some(0) && !self.waits() {
                let violation = |(checker, what)| Violation { checker, key: format!("trial {trial}"), what };
                violations.extend(kind.judge(history, self.health).map(violation));
            }
        }
        violations
    }
}
