//! The commands that a client has queued between `MULTI` and `EXEC`.

use crate::limits::TRANSACTION_BYTES;
use bytes::Bytes;
use clockwise_commands::{Call, Command, ConnectionCommand, Execution};
use clockwise_core::records::key::Database;
use clockwise_wire::{error::WireError, resp::Args};

/// The estimated memory of a queued command besides its arguments, in bytes.
const COMMAND_BYTES: usize = 64;

/// Commands that wait for `EXEC`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) commands: Vec<Call>,
    /// The arguments of each command, for the check of rights at `EXEC` and for the audit log.
    pub(crate) arguments: Vec<Args>,
    /// About how much memory the commands took when they were queued, in bytes.
    pub(crate) bytes: usize,
    /// A command was refused, so none will be executed.
    pub(crate) aborted: bool,
    /// The database of the last queued `SELECT`.
    pub(super) selected: Option<Database>,
}

/// A transaction from `EXEC` until its last command has started.
#[derive(Debug)]
pub(crate) struct DueTransaction {
    pub(crate) execution: Execution,
    pub(crate) queued_bytes: usize,
}

impl DueTransaction {
    pub(crate) fn bytes(&self) -> usize {
        self.queued_bytes + self.execution.result_bytes()
    }
}

impl Transaction {
    /// Drops the commands, because one was refused.
    pub(crate) fn abort(&mut self) {
        *self = Transaction { aborted: true, ..Transaction::default() };
    }

    /// Adds a command, if it fits the limit.
    pub(crate) fn push(&mut self, call: Call, args: Args) -> bool {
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
    pub(crate) fn refuse(&mut self, check: impl Fn(&Args) -> Result<(), WireError>) -> Result<(), WireError> {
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
