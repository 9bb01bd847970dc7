//! What Redis connections report to the audit trail: administration commands with their replies, refusals in scripts, and flushes.

use super::{
    audited::{AuditedCommand, failure},
    state::Connection,
};
use crate::{
    access::audit::{Actor, Audit, AuditContext, AuditEvent, text},
    driver::Driver,
    state::queues::Control,
    telemetry::namespace_clients::Total,
};
use clockwise_admin::view::FlushView;
use clockwise_commands::{ChangeResult, CommandSpec, Flag, FlushScope, resolve};
use clockwise_core::protocol::request::Outcome;
use clockwise_policy::Rules;
use clockwise_wire::resp::Args;

/// Administration commands that change nothing and show no secret. Tools poll them, which would flood the log.
const QUERIES: [&str; 19] = [
    "acl|dryrun",
    "acl|users",
    "client|list",
    "client|no-evict",
    "config|get",
    "cw.change|status",
    "lastsave",
    "cw.config|show",
    "cw.identify",
    "cw.keys|local",
    "cw.namespace|list",
    "cw.policy",
    "cw.scale|status",
    "cw.status",
    "cw.verify",
    "module|list",
    "role",
    "slowlog|get",
    "slowlog|len",
];

/// The most arguments of a command that are logged.
const ARGUMENTS: usize = 64;

impl Connection {
    /// The connection as the cause of an event. `user`: its user, or the name that it has tried.
    pub(crate) fn actor(&self, user: &[u8], now_ms: u64) -> Actor {
        Actor::redis(user, self.remote, self.describe(now_ms))
    }

    fn audited_command(&self, spec: &'static CommandSpec, args: &Args) -> Option<AuditedCommand> {
        is_audited(spec, args).then(|| AuditedCommand {
            seq: self.replies.next_seq(),
            actor: Actor::redis(self.session.login.name(), self.remote, String::new()),
            command: spec.name,
            arguments: shown_arguments(spec, args),
        })
    }

    /// Notes a command that is about to start. Returns whether the command is audited.
    #[cold]
    pub(crate) fn begin_audit(&mut self, spec: &'static CommandSpec, args: &Args) -> bool {
        self.audited_command(spec, args).map(|command| self.audited.push(command)).is_some()
    }

    /// Logs an administration command that its parser has refused.
    #[cold]
    pub(crate) fn audit_failure(&self, audit: &Audit, args: &Args, error: &str) {
        if audit.file.is_open()
            && let Ok(spec) = resolve(args)
            && let Some(command) = self.audited_command(spec, args)
        {
            command.end(audit, failure(error.as_bytes()));
        }
    }

    /// Puts a flush into the server's log and events, also if there is no audit log.
    #[cold]
    pub(crate) fn record_flush(&self, driver: &Driver, scope: FlushScope) {
        let (session, shared) = (&self.session, &driver.shared);
        // A client's text must not steer a terminal or forge a line.
        let [name, user] = [&session.name[..], session.login.name()]
            .map(|it| it[..it.len().min(128)].escape_ascii().to_string());
        let flush = FlushView {
            time_ms: driver.reading.now.wall_ms,
            namespace: session.login.namespace().map(str::to_owned),
            database: if let FlushScope::Database(number) = scope { Some(number) } else { None },
            client: Some(clockwise_admin::view::FlushClient { user, address: self.remote.to_string(), name }),
        };
        if let Some(counters) = session.login.counters() {
            counters.add(Total::Flushes, 1);
        }
        shared.history.flushes.record(flush, || shared.control.send(Control::Flushes));
    }

    /// Like [`Self::audit_scripts`], for an encoded result. Only that of a limited user is decoded.
    pub(super) fn audit_outcome(&self, driver: &Driver, outcome: &Outcome) {
        if self.session.login.script_rights().is_some()
            && let Outcome::Changed(changed) = outcome
            && let Some(result) = ChangeResult::decode(&clockwise_commands::without_envelope(&changed.reply))
        {
            self.audit_scripts(driver, &result);
        }
    }

    /// Logs the commands that were refused in the scripts of a read-modify-write.
    pub(crate) fn audit_scripts(&self, driver: &Driver, result: &ChangeResult) {
        for denial in result.denials() {
            let (command, key) = (text(&denial.command), denial.key.as_deref().map(<[u8]>::to_vec));
            let actor = self.actor(self.session.login.name(), driver.reading.now.mono_ms);
            driver
                .shared
                .audit
                .record(actor, AuditEvent::Refusal { command, key, context: AuditContext::Lua });
        }
    }
}

fn is_audited(spec: &CommandSpec, args: &Args) -> bool {
    match spec.name {
        "flushall" | "flushdb" | "script|flush" => true,
        "acl|log" => args.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"reset")),
        // A row with subcommands stands for `HELP`.
        name => {
            spec.has_flag(Flag::Admin)
                && spec.subcommands.is_empty()
                && !QUERIES.contains(&name)
                && !name.starts_with("latency|")
        }
    }
}

/// The arguments that are known to hold no value and no password. A command that is not listed shows none.
fn shown_arguments(spec: &CommandSpec, args: &Args) -> Vec<String> {
    let words = args.iter().skip(if spec.name.contains('|') { 2 } else { 1 });
    match spec.name.split_once('|').unwrap_or((spec.name, "")) {
        ("acl", "setuser") => {
            // Rules that cannot be parsed are left out: a password without its `>` is among them.
            let rules = Rules::parse(&args.iter().skip(3).collect::<Vec<_>>(), None);
            let rules = rules.map(|rules| rules.to_string()).unwrap_or_default();
            words
                .take(1)
                .chain(rules.split_whitespace().map(str::as_bytes))
                .take(ARGUMENTS)
                .map(text)
                .collect()
        }
        ("config" | "cw.config", "set") => words.step_by(2).take(ARGUMENTS).map(text).collect(),
        // Layouts hold the keys of contexts and digests, and the options of a namespace its password.
        ("cw.change", "begin") | ("cw.namespace", _) => words.take(1).map(text).collect(),
        ("acl", "deluser" | "getuser" | "log")
        | ("cw.config", "unset")
        | ("client" | "cw.change" | "cw.meet" | "cw.backup" | "cw.force-complete", _) => {
            words.take(ARGUMENTS).map(text).collect()
        }
        _ => Vec::new(),
    }
}
