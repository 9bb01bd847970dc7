//! Transactions: the commands between `MULTI` and `EXEC` are queued, and `EXEC` starts them.
//!
//! [`Execution`] plans the transaction, and says what the connection does next.

use super::{authentication::may_change_namespace, reply::LocalReply, scripts::ScriptRunner};
use crate::{
    driver::Driver,
    limits::{INPUT_LARGE_BYTES, TRANSACTION_BYTES},
    redis::{
        connection::{Connection, access},
        session::{DueTransaction, Session, Transaction, environment},
    },
};
use clockwise_commands::{Call, ClientCommand, Command, ConnectionCommand, Execution, PopTimeout, Steps};
use clockwise_wire::{error::WireError, resp::Args};

/// Why `EXEC` with arguments is refused.
const EXEC_ARGUMENTS: &str = "wrong number of arguments for 'exec' command";

const NO_MEMORY: &str = "OVERLOADED the memory of all clients (--client-memory) has no room for this transaction; nothing was applied";

/// A command was refused: the transaction to which it belongs, if any, is not executed.
pub(crate) fn abort(session: &mut Session) {
    if let Some(transaction) = &mut session.transaction {
        transaction.abort();
    }
}

/// `EXEC` with arguments: ends the transaction, as in Redis, and returns the answer. `None` for other errors.
pub(crate) fn abort_exec_with_arguments(session: &mut Session, error: &WireError) -> Option<String> {
    let why = error.text().strip_prefix("ERR ").filter(|why| *why == EXEC_ARGUMENTS)?;
    session.transaction = None;
    session.watched.clear();
    Some(format!("EXECABORT Transaction discarded because of: {why}"))
}

/// `MULTI`.
pub(crate) fn begin(session: &mut Session) -> LocalReply {
    if session.transaction.is_some() {
        return LocalReply::error("ERR MULTI calls can not be nested");
    }
    session.transaction = Some(Box::default());
    LocalReply::ok()
}

/// Queues a command of a transaction.
pub(crate) fn queue(mut call: Call, args: Args, client: &mut Connection, driver: &Driver) -> LocalReply {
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
        // The keys of the later commands are placed when they are queued.
        command if may_change_namespace(command, &client.session.login, &driver.shared) => {
            Some("ERR Command not allowed inside a transaction: it may change the namespace".to_owned())
        }
        _ => None,
    };
    let refusal = refusal.or_else(|| client.moved(&driver.shared, &call));
    let transaction = client.session.transaction.as_mut().expect("only a transaction queues commands");
    let refusal = refusal.or_else(|| {
        if transaction.bytes > INPUT_LARGE_BYTES && driver.shared.client_memory.is_nearly_full(&client.memory)
        {
            return Some(NO_MEMORY.to_owned());
        }
        let most = TRANSACTION_BYTES / 1024 / 1024;
        (!transaction.push(call, args)).then(|| format!("ERR a transaction may hold at most {most} MiB"))
    });
    match refusal {
        None => LocalReply::with(|writer| writer.simple("QUEUED")),
        Some(text) => {
            abort(&mut client.session);
            LocalReply::error(text)
        }
    }
}

/// `DISCARD`.
pub(crate) fn discard(session: &mut Session) -> LocalReply {
    if session.transaction.take().is_none() {
        return LocalReply::error("ERR DISCARD without MULTI");
    }
    session.watched.clear();
    LocalReply::ok()
}

/// `EXEC`: returns what the connection executes next. The error is the reply.
pub(crate) fn plan(client: &mut Connection, driver: &Driver) -> Result<DueTransaction, String> {
    let mut transaction = client.session.transaction.take().ok_or("ERR EXEC without MULTI")?;
    let watched = std::mem::take(&mut client.session.watched);
    if transaction.aborted {
        return Err("EXECABORT Transaction discarded because of previous errors.".to_owned());
    }
    let login = &client.session.login;
    if (!login.is_unrestricted() || login.lacks_only_channels())
        && let Err(error) = transaction.refuse(|args| access::check_again(client, driver, args))
    {
        return Err(format!("EXECABORT Transaction discarded because of: {error}"));
    }
    let Transaction { mut commands, arguments, bytes: queued_bytes, .. } = *transaction;
    ScriptRunner::new(driver, client).prepare(&mut commands, !watched.is_empty());
    let counted = client.session.login.counters().map(|it| {
        (it, Vec::from_iter(commands.iter().map(|call| clockwise_commands::position_of(call.spec))))
    });
    match Execution::plan(commands, arguments, watched, &environment(&client.session, driver)) {
        Ok(execution) => {
            if let Some((counters, commands)) = counted
                && execution.is_one_change()
            {
                commands.into_iter().for_each(|command| counters.count_call(command, &[], 0));
            }
            Ok(DueTransaction { execution, queued_bytes })
        }
        Err(error) => Err(error.text().to_owned()),
    }
}
