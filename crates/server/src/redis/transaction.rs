//! Transactions: the commands between `MULTI` and `EXEC` are queued, and `EXEC` starts them.
//!
//! Commands that all have the same key become one change of that key, so they take effect at once or not at all. All others
//! are executed one after another, like commands that a client sends without waiting for answers.
//!
//! After `WATCH`, `EXEC` first reads the watched keys again: that finds every write that the client can have seen. If one key
//! is watched, the commands on it also compare its value, in the same step in which they take effect.

use super::{counted::counted_as, handler::Handler, scripts::ScriptRunner};
use crate::limits::TRANSACTION_BYTES;
use bytes::Bytes;
use clockwise_core::gossip::ProtocolLevel;
use clockwise_wire::{
    change::{Change, Guarded, Said},
    command::{ClientCommand, Command, Steps},
    error::WireError,
    resp::Reply,
};
use std::collections::VecDeque;

/// What a command holds besides its arguments, in bytes.
const COMMAND_BYTES: usize = 64;

/// Why `EXEC` with arguments is refused.
const EXEC_ARGUMENTS: &str = "wrong number of arguments for 'exec' command";

/// Commands that wait for `EXEC`, or have begun with it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    commands: VecDeque<Command>,
    /// About how much memory all of them have taken.
    bytes: usize,
    /// A command was refused, so none will be executed.
    aborted: bool,
    /// How it goes on if no watched key was written.
    pub(super) form: Form,
}

/// How the commands of a transaction are executed.
#[derive(Clone, Debug, Default)]
pub(super) enum Form {
    /// One after another. Each adds its answer to a list.
    #[default]
    OneByOne,
    /// They have become one command, whose answer is that of the transaction.
    AtOnce,
    /// This change of the watched key has not started. The other commands follow one by one.
    Guarded(Bytes, Guarded, Change),
    /// That change is under way.
    Guarding(Guarded),
}

/// What a connection has to execute before its further input.
#[derive(Debug)]
pub(super) enum Due {
    /// A command of a transaction.
    Next(Command),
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

    /// About how much memory they hold, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a command, if there is room for it. `frame` is about how much memory its arguments hold.
    fn push(&mut self, command: Command, frame: usize) -> bool {
        let bytes = frame + size_of::<Command>() + COMMAND_BYTES;
        let has_room = self.bytes + bytes <= TRANSACTION_BYTES;
        if has_room && !self.aborted {
            self.bytes += bytes;
            self.commands.push_back(command);
        }
        has_room
    }

    /// The change of the watched key has taken effect, with these answers.
    pub(super) fn fill_in(&mut self, guarded: Guarded, answers: Vec<Said>) {
        guarded.fill_in(self.commands.make_contiguous(), answers);
    }

    fn pop(&mut self) -> Option<Command> {
        self.commands.pop_front()
    }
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
    pub(super) fn end_wrongly(&mut self, error: &WireError) -> Option<String> {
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
            let reply = Reply::Error(error.text().to_owned().into());
            self.queue(Command::Answer { name: "exec", reply }, error.text().len());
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

    /// Queues a command of a transaction. `frame` is about how much memory its arguments hold, in bytes.
    pub(super) fn queue(&mut self, command: Command, frame: usize) {
        self.label = counted_as(&command);
        let command = match command {
            // In a transaction it answers at once, as in Redis.
            Command::Wait { replicas, .. } => Command::Wait { replicas, timeout_ms: 1 },
            command => command,
        };
        let refusal = match &command {
            // It would change how many replies there are.
            Command::Client(ClientCommand::Reply(_)) => {
                Some("ERR Command not allowed inside a transaction".to_owned())
            }
            _ => self.client.moved(&self.driver.shared, &command),
        };
        let Some(transaction) = &mut self.client.session.transaction else { return };
        let refusal = refusal.or_else(|| {
            let most = TRANSACTION_BYTES / 1024 / 1024;
            (!transaction.push(command, frame))
                .then(|| format!("ERR a transaction may hold at most {most} MiB"))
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
        // The scripts share the time for checking their syntax.
        clockwise_script::begin();
        for command in &mut transaction.commands {
            // Scripts without a key run one after another, each in its turn.
            if let Command::Eval(eval) = command
                && !eval.keys.is_empty()
            {
                *command = ScriptRunner::new(self.driver).command_in_time(eval.clone());
            }
        }
        match Command::all_at_once(transaction.commands.iter(), &watched) {
            Some(Ok(command)) => (transaction.commands, transaction.form) = ([command].into(), Form::AtOnce),
            Some(Err(error)) => return self.reply(|writer| writer.error(error.text())),
            None if watched.is_empty() => self.reply(|writer| writer.array(transaction.commands.len())),
            None => {
                if let Some((key, watch)) = watched.first_key_value().filter(|_| watched.len() == 1)
                    && let Some((guarded, change)) =
                        Guarded::plan(transaction.commands.make_contiguous(), key, watch.digest())
                    && self.driver.shared.membership().protocol().at_most >= ProtocolLevel::V2
                {
                    transaction.form = Form::Guarded(key.clone(), guarded, change);
                }
            }
        }
        if !watched.is_empty() {
            return self.start_steps(Steps::Compare { watched }, Some(transaction));
        }

        self.client.due = Some(transaction);
    }

    /// The next command of a transaction that is being executed. It comes before any further input.
    pub(super) fn next_due(&mut self) -> Due {
        if self.client.compares() {
            return Due::Later;
        }
        match self.client.due.as_mut().and_then(|transaction| transaction.pop()) {
            Some(command) => Due::Next(command),
            None => {
                self.client.due = None;
                Due::Nothing
            }
        }
    }
}
