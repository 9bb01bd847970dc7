//! The `ACL` commands about users. Reads are answered from this server's copy of the policy; changes edit the policy.

use super::reply::LocalReply;
use crate::{redis::session::Login, state::Shared, system::clock::wall_ms};
use bytes::Bytes;
use clockwise_commands::{CommandSpec, UserCommand, find, resolve};
use clockwise_policy::{DEFAULT_USER, PolicyEdit, Rules, User, Users};
use clockwise_wire::{
    error::echo,
    resp::{Args, ReplyWriter},
};
use std::sync::Arc;

/// Answers the command, or starts its edit.
pub(super) fn run(command: UserCommand, login: &Login, shared: &Arc<Shared>) -> LocalReply {
    let (policy, startup) = (shared.policy.current(), shared.logins.startup().copied());
    match command {
        UserCommand::Set { name, rules } => set_user(login, shared, &name, &rules),
        UserCommand::Delete(names) => LocalReply::edit_policy(login, PolicyEdit::DeleteUsers(names)),
        UserCommand::Get(name) => match visible_user(&policy.users, login, &name) {
            Some(user) => LocalReply::with(move |writer| user.describe(startup.as_ref(), writer)),
            None => LocalReply::with(|writer| writer.null()),
        },
        UserCommand::List => list(&policy.users, login, |user| user.line(startup.as_ref())),
        UserCommand::Names => list(&policy.users, login, |user| user.name().to_vec()),
        UserCommand::WhoAmI => {
            let name = login.name().clone();
            LocalReply::with(move |writer| writer.bulk(&name))
        }
        UserCommand::DryRun { name, command } => {
            let user = visible_user(&policy.users, login, &name);
            LocalReply::with(move |writer| dry_run(user.as_deref(), &name, &command, writer))
        }
        UserCommand::Log(count) => {
            let (shared, user) = (Arc::clone(shared), Arc::clone(login.user()));
            LocalReply::with(move |writer| shared.audit.acl_log.write(count, wall_ms(), &user, writer))
        }
        UserCommand::ResetLog => {
            shared.audit.acl_log.reset();
            LocalReply::ok()
        }
        UserCommand::NewPassword { digits } => LocalReply::with(move |writer| new_password(digits, writer)),
    }
}

/// The users that a connection may learn of. In a namespace, `default` is the user of its port.
fn visible_users<'a>(users: &'a Users, login: &'a Login) -> impl Iterator<Item = &'a Arc<User>> {
    let of_port = Some(login.user()).filter(|user| user.name() == DEFAULT_USER && user.namespace().is_some());
    users.iter().filter(|user| login.sees(user)).chain(of_port)
}

pub(super) fn visible_user(users: &Users, login: &Login, name: &[u8]) -> Option<Arc<User>> {
    visible_users(users, login).find(|user| user.name() == name).cloned()
}

fn list(users: &Users, login: &Login, line: impl Fn(&User) -> Vec<u8>) -> LocalReply {
    let lines: Vec<_> = visible_users(users, login).map(|user| line(user)).collect();
    LocalReply::with(move |writer| {
        writer.array(lines.len());
        lines.iter().for_each(|line| writer.bulk(line));
    })
}

/// `CONFIG SET requirepass password`: replaces all passwords of `default`. An empty password makes the user `nopass`.
pub(super) fn require_password(pairs: &[(Bytes, Bytes)], login: &Login, shared: &Shared) -> LocalReply {
    let user = login.user();
    // Otherwise the right to change settings would be enough to become `default`.
    let allowed = user.check(&Args::from_slices(&[b"acl", b"setuser", DEFAULT_USER]));
    let refusal = match (allowed, pairs) {
        (Err(denial), _) => denial.error(user.name()),
        (Ok(()), [(_, password)]) => {
            let rule = if password.is_empty() { b"nopass".to_vec() } else { [b">", &password[..]].concat() };
            return set_user(login, shared, DEFAULT_USER, &[&b"resetpass"[..], &rule]);
        }
        (Ok(()), _) => {
            "ERR CONFIG SET failed (possibly related to argument 'requirepass') - must be set alone"
                .to_owned()
        }
    };
    LocalReply::error(refusal)
}

/// Hashes the passwords in the rules, and starts the edit.
fn set_user(login: &Login, shared: &Shared, name: &[u8], rules: &[impl AsRef<[u8]>]) -> LocalReply {
    let startup = shared.logins.startup();
    let fitting = |rules: Rules| {
        shared.layout().map_or(Ok(()), |layout| rules.check_levels(layout.replicas())).map(|()| rules)
    };
    match Users::check_name(name).and_then(|()| Rules::parse(rules, startup)).and_then(fitting) {
        Ok(rules) => {
            LocalReply::edit_policy(login, PolicyEdit::SetUser { name: Bytes::copy_from_slice(name), rules })
        }
        Err(text) => LocalReply::error(text),
    }
}

fn dry_run(user: Option<&User>, name: &[u8], command: &Args, writer: &mut ReplyWriter<'_>) {
    let Some(user) = user else {
        return writer.error(&format!("ERR User '{}' not found", echo(name)));
    };
    let (word, second) = (command.get(0).unwrap_or_default(), command.get(1));
    let is_subcommand = |spec: &CommandSpec, word: &[u8]| {
        spec.subcommands.is_empty() || spec.subcommand(word).is_some() || word.eq_ignore_ascii_case(b"help")
    };
    if !find(word).is_some_and(|spec| second.is_none_or(|second| is_subcommand(spec, second))) {
        return writer.error(&format!("ERR Command '{}' not found", echo(word)));
    }
    match resolve(command).map(|_| user.check(command)) {
        Ok(Ok(())) => writer.ok(),
        Ok(Err(denial)) => writer.bulk(denial.explanation(name).as_bytes()),
        Err(error) => writer.error(error.text()),
    }
}

fn new_password(digits: usize, writer: &mut ReplyWriter<'_>) {
    let mut random = vec![0; digits];
    if getrandom::fill(&mut random).is_err() {
        return writer.error("ERR this machine has no random numbers");
    }
    random.iter_mut().for_each(|byte| *byte = b"0123456789abcdef"[usize::from(*byte % 16)]);
    writer.bulk(&random);
}
