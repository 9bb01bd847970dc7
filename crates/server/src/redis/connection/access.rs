//! Checks commands against the rights of their connection's user.
//!
//! A command is checked on its raw arguments, before it is parsed. A command that has waited is checked again if the rights
//! have changed meanwhile, and so is every command of a transaction at `EXEC`. Errors have the order of Redis: unknown command,
//! number of arguments, `NOAUTH`, `NOPERM`, wrong arguments.

use super::state::Connection;
use crate::{
    access::audit::{AuditContext, AuditEvent},
    driver::{Admission, Driver},
    state::Shared,
    telemetry::namespace_clients::Total,
};
use clockwise_commands::{CommandSpec, Flag, resolve};
use clockwise_policy::Denial;
use clockwise_wire::{
    error::{NOT_AUTHENTICATED, WireError},
    resp::Args,
};

/// How long commands wait for the current policy before they are refused, in milliseconds. Longer than a server compares its
/// copy with those of the others, so only a server whose copy is missing, damaged or known to be outdated refuses.
const POLICY_WAIT_MS: u64 = 3_000;
/// Commands that are checked against the last known policy without a wait, because health checks ask with a short timeout. They change
/// nothing and show no key. `CW.PROVE` repairs a server that lacks the policy.
const PROBES: [&str; 7] = ["ping", "quit", "info", "cw.status", "cw.identify", "cw.policy", "cw.prove"];

/// Checks a command of a connection that lacks some right. `Err(None)`: it must be checked again when the connection is woken.
/// `await_policy` has the connection woken with the next tick or the current policy.
#[inline(never)]
pub(crate) fn check(
    client: &mut Connection,
    driver: &Driver,
    args: &Args,
    await_policy: impl FnOnce(),
) -> Result<(), Option<WireError>> {
    let now_ms = driver.reading.now.mono_ms;
    let login = &mut client.session.login;
    if let Some(counted) = login.counters() {
        counted.add(Total::Commands, 1);
    }
    if login.allows_plain(args) {
        return Ok(());
    }
    // The parser refuses the command.
    let Ok(spec) = resolve(args) else { return Ok(()) };
    let lacks_policy = login.awaits_policy() && !PROBES.contains(&spec.name);
    if lacks_policy && login.waited_ms(now_ms) < POLICY_WAIT_MS {
        await_policy();
        return Err(None);
    }
    if !lacks_policy && let Some(text) = login.namespace_error() {
        return Err(Some(WireError::Close(text.into())));
    }
    let refusal = match () {
        () if lacks_policy => {
            Err(format!("LOADING {}", driver.shared.policy.waits_for(now_ms).unwrap_or("try again")))
        }
        () if !login.is_authenticated() && !spec.has_flag(Flag::NoAuth) => Err(NOT_AUTHENTICATED.to_owned()),
        () => match login.user().check(args) {
            Ok(()) => return Ok(()),
            Err(denial) => Ok(denial),
        },
    };
    // An earlier command may still grant the right. And a write that was queued for admission must get the decision first,
    // or the next write would take it.
    if client.barrier.is_some() || client.admission == Admission::Queued {
        return Err(None);
    }
    (client.admission, client.last_command) = (Admission::None, spec.name);
    let mut text = refusal.map_or_else(std::convert::identity, |denial| {
        let queues = client.session.transaction.is_some();
        let context = if queues { AuditContext::Multi } else { AuditContext::TopLevel };
        record(client, &driver.shared, (spec, &denial), context, now_ms);
        let is_unavailable = client.session.login.is_confined() && !spec.works_in_namespaces();
        denial.error(client.session.login.name()) + if is_unavailable { " in a namespace" } else { "" }
    });
    if spec.name == "exec" && client.session.transaction.take().is_some() {
        client.session.watched.clear();
        text = format!("EXECABORT Transaction discarded because of: {text}");
    }
    Err(Some(WireError::Refuse(text.into())))
}

/// Checks a held command again, because the login has changed. The error is its reply.
#[cold]
pub(crate) fn check_held(client: &Connection, driver: &Driver, args: &Args) -> Result<(), String> {
    let login = &client.session.login;
    if let Some(text) = login.namespace_error() {
        return Err(text);
    }
    if !login.is_authenticated() {
        return Err(NOT_AUTHENTICATED.to_owned());
    }
    let (Ok(spec), Err(denial)) = (resolve(args), login.user().check(args)) else { return Ok(()) };
    record(client, &driver.shared, (spec, &denial), AuditContext::TopLevel, driver.reading.now.mono_ms);
    Err(denial.error(login.name()))
}

/// Checks a queued command at `EXEC`. The error is its reply.
pub(crate) fn check_again(client: &Connection, driver: &Driver, args: &Args) -> Result<(), WireError> {
    let (Ok(spec), Err(denial)) = (resolve(args), client.session.login.user().check(args)) else {
        return Ok(());
    };
    record(client, &driver.shared, (spec, &denial), AuditContext::Multi, driver.reading.now.mono_ms);
    let why = match denial {
        Denial::Command(_) => "no permission to execute the command or subcommand",
        Denial::Key(_) => "no permission to touch the specified keys",
        Denial::Channel(_) => "no permission to access one of the channels used as arguments",
    };
    let text = format!(
        "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is \
         no longer allowed for the following reason: {why}"
    );
    Err(WireError::Answer(text.into()))
}

pub(crate) fn record(
    client: &Connection,
    shared: &Shared,
    (spec, denial): (&CommandSpec, &Denial),
    context: AuditContext,
    now_ms: u64,
) {
    let (command, key) = match denial {
        Denial::Command(name) => (*name, None),
        Denial::Key(key) | Denial::Channel(key) => (spec.name, Some(key.to_vec())),
    };
    let actor = client.actor(client.session.login.name(), now_ms);
    shared.audit.record(actor, AuditEvent::Refusal { command: command.to_owned(), key, context });
}
