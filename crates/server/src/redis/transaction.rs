//! Transactions: the commands between `MULTI` and `EXEC` are queued, and `EXEC` starts them.
//!
//! [`Execution`] plans the transaction, and says what the connection does next.

use super::{
    access::check_again, connection::PendingWork, execute::protocol_level, handler::Handler,
    running::environment, runs::PendingRun, scripts::ScriptRunner,
};
use crate::limits::TRANSACTION_BYTES;
use bytes::Bytes;
use clockwise_commands::{
    Call, ClientCommand, Command, ConnectionCommand, ExecStep, Execution, Fault, Metric, PopTimeout, Steps,
};
use clockwise_core::{gossip::ProtocolLevel, key::Database};
use clockwise_wire::{error::WireError, resp::Args};

/// The estimated memory of a queued command besides its arguments, in bytes.
const COMMAND_BYTES: usize = 64;

/// Why `EXEC` with arguments is refused.
const EXEC_ARGUMENTS: &str = "wrong number of arguments for 'exec' command";

/// Commands that wait for `EXEC`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    commands: Vec<Call>,
    /// The arguments of each command, for the check of rights at `EXEC` and for the audit log.
    arguments: Vec<Args>,
    /// About how much memory the commands took when they were queued, in bytes.
    bytes: usize,
    /// A command was refused, so none will be executed.
    aborted: bool,
    /// The database of the last queued `SELECT`.
    pub(super) selected: Option<Database>,
}

/// A transaction from `EXEC` until its last command has started.
#[derive(Debug)]
pub(super) struct DueTransaction {
    pub(super) execution: Execution,
    queued_bytes: usize,
}

impl DueTransaction {
    pub(super) fn bytes(&self) -> usize {
        self.queued_bytes + self.execution.result_bytes()
    }
}

/// What a connection has to execute before its further input.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command of a transaction")]
pub(super) enum Due {
    /// A command of a transaction.
    Next(Call, Args),
    /// The waves of a transaction are running, or wait for earlier commands.
    Later,
    /// Nothing.
    Nothing,
}

impl Transaction {
    /// The number of commands.
    pub(super) fn len(&self) -> usize {
        self.commands.len()
    }

    /// About how much memory the commands hold, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a command, if it fits the limit.
    fn push(&mut self, call: Call, args: Args) -> bool {
        let bytes = held_bytes(&args) + size_of::<Call>() + COMMAND_BYTES;
        let fits = self.bytes + bytes <= TRANSACTION_BYTES;
        if fits && !self.aborted {
            if let Command::Connection(ConnectionCommand::Select(database)) = call.command {
                self.selected = Some(database);
            }
            self.bytes += bytes;
            self.commands.push(call);
            self.arguments.push(args);
        }
        fits
    }

    /// Replaces the commands that `check` refuses with their errors. Fails if the transaction cannot go on without one.
    fn refuse(&mut self, check: impl Fn(&Args) -> Result<(), WireError>) -> Result<(), WireError> {
        for (call, args) in self.commands.iter_mut().zip(&self.arguments) {
            match (check(args), &call.command) {
                (Ok(()), _) => {}
                // The keys of the later commands are in that database already.
                (Err(error), Command::Connection(ConnectionCommand::Select(_))) => return Err(error),
                (Err(error), _) => *call = Call::failed(&error),
            }
        }
        Ok(())
    }
}

/// About how much memory the arguments of a command hold, in bytes.
fn held_bytes(args: &Args) -> usize {
    args.frame_bytes() + args.len() * size_of::<Bytes>()
}

impl Handler<'_> {
    /// A command was refused: the transaction to which it belongs, if any, is not executed.
    pub(super) fn abort_transaction(&mut self) {
        let transaction = self.client.session.transaction.as_mut();
        if let Some(transaction) = transaction {
            **transaction = Transaction { aborted: true, ..Transaction::default() };
        }
    }

    /// `EXEC` with arguments: ends the transaction, as in Redis, and returns the answer. `None` for other errors.
    pub(super) fn abort_exec_with_arguments(&mut self, error: &WireError) -> Option<String> {
        let why = error.text().strip_prefix("ERR ").filter(|why| *why == EXEC_ARGUMENTS)?;
        self.client.session.transaction = None;
        self.client.session.watched.clear();
        Some(format!("EXECABORT Transaction discarded because of: {why}"))
    }

    /// Queues the error for wrong arguments in place of its command. False if the connection has no transaction, or the
    /// error ends it.
    pub(super) fn queue_error(&mut self, error: &WireError) -> bool {
        let queues = error.can_wait() && self.client.session.transaction.is_some();
        if queues {
            // Stands for the memory of the error, and is no command that rights could refuse.
            self.queue(Call::failed(error), Args::from_slices(&[error.text().as_bytes()]));
        }
        queues
    }

    /// `MULTI`.
    pub(super) fn begin_transaction(&mut self) {
        if self.client.session.transaction.is_some() {
            return self.reply(|writer| writer.error("ERR MULTI calls can not be nested"));
        }
        self.client.session.transaction = Some(Box::default());
        self.reply(|writer| writer.ok());
    }

    /// Queues a command of a transaction.
    pub(super) fn queue(&mut self, mut call: Call, args: Args) {
        self.metric = call.metric();
        if let Command::Connection(ConnectionCommand::Wait { timeout_ms, .. }) = &mut call.command {
            // In a transaction `WAIT` does not block, as in Redis.
            *timeout_ms = 1;
        }
        if let Command::Steps(Steps::Pop(pop)) = &mut call.command {
            pop.timeout = PopTimeout::NoWait;
        }
        let refusal = match &call.command {
            // `CLIENT REPLY` would change the number of replies.
            Command::Connection(ConnectionCommand::Client(ClientCommand::Reply(_))) => {
                Some("ERR Command not allowed inside a transaction".to_owned())
            }
            _ if call.moves_between_keys(&args) && !self.driver.shared.allows_batches() => {
                Some(Fault::NoBatches.text().to_owned())
            }
            // A command that some member does not know aborts the whole transaction, like one that this server does not know.
            Command::Modify { change, .. } if protocol_level(change) > ProtocolLevel::V2 => {
                self.lacking_level(protocol_level(change))
            }
            _ => None,
        };
        let refusal = refusal.or_else(|| self.client.moved(&self.driver.shared, &call));
        let transaction =
            self.client.session.transaction.as_mut().expect("only a transaction queues commands");
        let refusal = refusal.or_else(|| {
            let most = TRANSACTION_BYTES / 1024 / 1024;
            (!transaction.push(call, args)).then(|| format!("ERR a transaction may hold at most {most} MiB"))
        });
        match refusal {
            None => self.reply(|writer| writer.simple("QUEUED")),
            Some(text) => {
                self.abort_transaction();
                self.reply(|writer| writer.error(&text));
            }
        }
    }

    /// `EXEC` and `DISCARD`.
    pub(super) fn end_transaction(&mut self, execute: bool) {
        let Some(mut transaction) = self.client.session.transaction.take() else {
            let text = if execute { "ERR EXEC without MULTI" } else { "ERR DISCARD without MULTI" };
            return self.reply(|writer| writer.error(text));
        };
        let watched = std::mem::take(&mut self.client.session.watched);
        if !execute {
            return self.reply(|writer| writer.ok());
        }
        if transaction.aborted {
            let text = "EXECABORT Transaction discarded because of previous errors.";
            return self.reply(|writer| writer.error(text));
        }
        let login = &self.client.session.login;
        if (!login.is_unrestricted() || login.lacks_only_channels())
            && let Err(error) = transaction.refuse(|args| check_again(self.client, self.driver, args))
        {
            let text = format!("EXECABORT Transaction discarded because of: {error}");
            return self.reply(|writer| writer.error(&text));
        }
        if self.refuses_level(self.client.session.write) || self.refuses_level(self.client.session.read) {
            return;
        }
        let Transaction { mut commands, arguments, bytes: queued_bytes, .. } = *transaction;
        ScriptRunner::new(self.driver, self.client).prepare(&mut commands, !watched.is_empty());
        match Execution::plan(commands, arguments, watched, &environment(&self.client.session, self.driver)) {
            Ok(execution) => self.client.due = Some(Box::new(DueTransaction { execution, queued_bytes })),
            Err(error) => self.reply(|writer| writer.error(error.text())),
        }
    }

    /// The next command of a transaction that is being executed. It comes before any further input.
    #[inline]
    pub(super) fn next_due(&mut self) -> Due {
        while let Some(due) = &mut self.client.due {
            match due.execution.next_step() {
                ExecStep::Command(call, args) => return Due::Next(call, args),
                ExecStep::Waves => {
                    self.start_waves();
                    return Due::Later;
                }
                ExecStep::Array(replies, weakenings) => {
                    self.client.record_weakenings(&self.driver.shared, &weakenings, "exec");
                    self.metric = Metric::Connection;
                    self.reply(|writer| writer.array(replies));
                }
                ExecStep::Done => {
                    self.client.due = None;
                    super::pubsub::on_transaction_end(self);
                }
            }
        }
        Due::Nothing
    }

    /// Starts the waves that are due, unless they are running or must wait.
    fn start_waves(&mut self) {
        if !self.client.replies.is_empty() {
            return;
        }
        if self.driver.shared.admin.pause.holds(true, self.driver.reading.now.mono_ms) {
            return self.queues.paused.push(self.connection);
        }
        let env = environment(&self.client.session, self.driver);
        let runner = self.client.due.as_mut().and_then(|due| due.execution.start_waves(env));
        self.metric = Metric::Exec;
        self.client.wrote = true;
        self.begin_run(
            PendingWork::Waves,
            PendingRun::new(runner.expect("running waves have a place"), true),
        );
        self.go_on();
    }
}
