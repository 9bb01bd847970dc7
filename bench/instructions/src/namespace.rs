//! The connections of a namespace. Their commands go through the runner, which numbers writes and joins a pipeline into one change.

use clockwise_commands::{
    Answer, Call, ConnectionIds, Dispatch, Environment, RunState, RunThread, Runner, WriteNumber,
};
use clockwise_core::{
    protocol::request::{Outcome, Request, Ticket},
    records::key::{Database, Namespace},
};
use clockwise_wire::resp::{Args, Protocol, ReplyWriter};
use std::collections::BTreeMap;

/// Who has sent the commands that arrive together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Senders {
    /// One connection each.
    Many,
    /// One connection, as a pipeline.
    One,
}

/// The clients of one server.
pub struct NamespaceClients {
    senders: Senders,
    /// The id of the first connection.
    first: u128,
    /// Each runner waits for one request, which it knows by the number beside it.
    waiting: BTreeMap<Ticket, (Runner, u32)>,
    tickets: u64,
}

impl NamespaceClients {
    /// The clients of the server with this index.
    pub fn new(senders: Senders, server: usize) -> NamespaceClients {
        NamespaceClients { senders, first: (server as u128) << 32, waiting: BTreeMap::new(), tickets: 0 }
    }

    /// Starts the commands. Returns their requests.
    pub fn start(&mut self, commands: &[Args], wall_ms: u64) -> Vec<(Ticket, Request)> {
        let env = Environment::with_defaults(1).within(Database::ZERO.within(Namespace::new(1, 7)));
        let mut ids = ConnectionIds::default();
        let mut env_of = |seed| Environment {
            number: Some(WriteNumber { command: self.tickets, ..ids.next(|| seed) }),
            ..env
        };
        let calls = commands.iter().map(|arguments| {
            let mut call = Call::parse(arguments).expect("the workload is valid");
            call.command.enter(env.database);
            call.join_namespace(arguments, env.replicas).expect("the workload has no causal command");
            call
        });
        let runners = match self.senders {
            Senders::One => vec![Runner::of_round(Vec::from_iter(calls).iter(), env_of(self.first))],
            Senders::Many => Vec::from_iter(calls.zip(self.first..).map(|(call, connection)| {
                Runner::of_command(call.command, env_of(connection)).expect("the command names its keys")
            })),
        };
        runners.into_iter().map(|runner| self.send(runner, wall_ms)).collect()
    }

    fn send(&mut self, mut runner: Runner, wall_ms: u64) -> (Ticket, Request) {
        assert!(matches!(runner.advance(wall_ms, RunThread::Shared), RunState::Send));
        let Some((number, Dispatch::Request(request) | Dispatch::Unseen(request))) = runner.take() else {
            panic!("the workload lists no keys")
        };
        self.tickets += 1;
        let ticket = Ticket(self.tickets).with_attempt(runner.attempt_of(number));
        self.waiting.insert(ticket, (runner, number));
        (ticket, request)
    }

    /// Writes the replies for the outcome of a request.
    pub fn finish(&mut self, ticket: Ticket, outcome: Outcome, wall_ms: u64, replies: &mut Vec<u8>) {
        let (mut runner, number) = self.waiting.remove(&ticket).expect("a request has one outcome");
        let writer = &mut ReplyWriter::new(replies, Protocol::Resp2);
        runner.on_outcome(number, outcome);
        match runner.advance(wall_ms, RunThread::Shared) {
            RunState::Ended(Ok(Answer::Result(result))) => result.write(writer),
            RunState::Ended(Ok(Answer::Results(results))) => {
                results.iter().flatten().for_each(|it| it.write(writer))
            }
            other => writer.error(&format!("ERR {other:?}")),
        }
    }
}
