//! Transactions: the commands between `MULTI` and `EXEC` are queued, and `EXEC` starts them.
//!
//! Commands whose keys are all in one slot become one read-modify-write, so they take effect atomically. In any other
//! transaction the commands are executed one after another, like a pipeline. [`atomicity`] chooses.
//!
//! After `WATCH`, `EXEC` first reads the watched keys again: that finds every write that the client can have seen. The
//! read-modify-write also compares the watched values, in the same step in which its commands take effect.

use super::{
    access::check_again,
    atomicity::{self, ExecPlan},
    execute::protocol_level,
    handler::Handler,
    scripts::ScriptRunner,
};
use crate::limits::TRANSACTION_BYTES;
use bytes::Bytes;
use clockwise_commands::{
    Call, Change, ChangeResult, ClientCommand, Command, ConnectionCommand, Fault, Guarded, PopTimeout, Steps,
};
use clockwise_core::{gossip::ProtocolLevel, key::Database};
use clockwise_wire::{error::WireError, resp::Args};
use std::collections::VecDeque;

/// The estimated memory of a queued command besides its arguments, in bytes.
const COMMAND_BYTES: usize = 64;

/// Why `EXEC` with arguments is refused.
const EXEC_ARGUMENTS: &str = "wrong number of arguments for 'exec' command";

/// Commands that wait for `EXEC`, or have begun with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    commands: VecDeque<Call>,
    /// The arguments of each command, for the check of rights at `EXEC` and for the audit log.
    arguments: VecDeque<Args>,
    /// About how much memory the commands took when they were queued, in bytes.
    bytes: usize,
    /// A command was refused, so none will be executed.
    aborted: bool,
    /// One of the commands is `PUBLISH` or `SPUBLISH`.
    publishes: bool,
    /// One of the commands has no key.
    has_keyless: bool,
    /// How many requests the commands would need one by one, at least.
    requests: usize,
    /// The commands with keys do not take effect together.
    pub(super) is_split: bool,
    /// The database of the last queued `SELECT`.
    pub(super) selected: Option<Database>,
    /// How the commands are executed if no watched key was written.
    pub(super) form: Form,
}

/// How the commands of a transaction are executed.
#[derive(Clone, Debug, Default)]
pub(super) enum Form {
    /// One after another. Each adds its answer to a list.
    #[default]
    OneByOne,
    /// They have become one command, whose answer is that of the transaction.
    Atomic,
    /// The commands with keys, or those on the watched key, form this read-modify-write, which has not started. The other
    /// commands follow one by one.
    Guarded(Bytes, Guarded, Change),
    /// The read-modify-write of `Guarded` is in flight.
    Guarding(Guarded),
}

/// What a connection has to execute before its further input.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "a box would allocate for every command of a transaction")]
pub(super) enum Due {
    /// A command of a transaction.
    Next(Call, Args),
    /// It is not known yet whether the transaction begins.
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

    /// Whether `EXEC` may run the commands with keys as one change before the other commands.
    pub(super) fn may_be_guarded(&self) -> bool {
        self.publishes || self.has_keyless && self.requests > 1
    }

    /// Adds a command, if it fits the limit.
    fn push(&mut self, call: Call, args: Args) -> bool {
        let bytes = held_bytes(&args) + size_of::<Call>() + COMMAND_BYTES;
        let fits = self.bytes + bytes <= TRANSACTION_BYTES;
        if fits && !self.aborted {
            if let Command::Connection(ConnectionCommand::Select(database)) = call.command {
                self.selected = Some(database);
            }
            self.publishes |= call.command.publishes();
            self.has_keyless |= call.command.is_keyless();
            self.requests += match &call.command {
                Command::Eval(_) => 1,
                command if command.is_keyless() => 0,
                command => 1 + usize::from(command.key().is_none()),
            };
            self.bytes += bytes;
            self.commands.push_back(call);
            self.arguments.push_back(args);
        }
        fits
    }

    /// Fills in the results of the commands on the watched key, after their read-modify-write has taken effect.
    pub(super) fn fill_in(&mut self, guarded: Guarded, results: Vec<ChangeResult>) {
        guarded.fill_in(self.commands.make_contiguous(), results);
    }

    fn pop(&mut self) -> Option<(Call, Args)> {
        self.commands.pop_front().zip(self.arguments.pop_front())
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
        let calls = transaction.commands.make_contiguous();
        ScriptRunner::new(self.driver, self.client).prepare(calls, !watched.is_empty());
        match atomicity::plan(self.driver, calls, transaction.arguments.make_contiguous(), &watched) {
            Err(error) => return self.reply(|writer| writer.error(error.text())),
            Ok((plan, is_atomic)) => {
                transaction.is_split = !is_atomic;
                match plan {
                    ExecPlan::Atomic(call) => {
                        (transaction.commands, transaction.form) = ([call].into(), Form::Atomic)
                    }
                    ExecPlan::Guarded(key, guarded, change) => {
                        transaction.form = Form::Guarded(key, guarded, change)
                    }
                    ExecPlan::OneByOne => {}
                }
            }
        }
        if !watched.is_empty() || matches!(transaction.form, Form::Guarded(..)) {
            return self.start_steps(Steps::Compare { watched }, Some(transaction));
        }
        if transaction.is_split
            && let Err(text) = atomicity::admit_non_atomic(self.driver, self.client)
        {
            return self.reply(|writer| writer.error(text));
        }
        if matches!(transaction.form, Form::OneByOne) {
            self.reply(|writer| writer.array(transaction.len()));
        }
        self.client.due = Some(transaction);
    }

    /// The next command of a transaction that is being executed. It comes before any further input.
    pub(super) fn next_due(&mut self) -> Due {
        if self.client.compares() {
            return Due::Later;
        }
        match self.client.due.as_mut().and_then(|transaction| transaction.pop()) {
            Some((call, args)) => Due::Next(call, args),
            None => {
                if self.client.due.take().is_some() {
                    super::pubsub::on_transaction_end(self);
                }
                Due::Nothing
            }
        }
    }
}
