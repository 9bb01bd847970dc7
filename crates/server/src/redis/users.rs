//! The `ACL` commands about users. Reads are answered from this server's copy of the policy; changes edit the policy.

use super::handler::Handler;
use crate::shared::clock::wall_ms;
use bytes::Bytes;
use clockwise_commands::{CommandSpec, UserCommand, find, resolve};
use clockwise_policy::{DEFAULT_USER, PolicyEdit, Rules, Users};
use clockwise_wire::{
    error::echo,
    resp::{Args, ReplyWriter},
};
use std::sync::Arc;

/// Answers the command, or starts its edit.
pub(super) fn execute(handler: &mut Handler<'_>, command: UserCommand) {
    let shared = &handler.driver.shared;
    let (policy, startup) = (shared.policy.current(), shared.logins.startup().copied());
    let users = &policy.users;
    match command {
        UserCommand::Set { name, rules } => set_user(handler, &name, &rules),
        UserCommand::Delete(names) => handler.edit_policy(PolicyEdit::DeleteUsers(names)),
        UserCommand::Get(name) => handler.reply(|writer| match users.get(&name) {
            Some(user) => user.describe(startup.as_ref(), writer),
            None => writer.null(),
        }),
        UserCommand::List => handler.reply(|writer| {
            writer.array(users.iter().len());
            users.iter().for_each(|user| writer.bulk(&user.line(startup.as_ref())));
        }),
        UserCommand::Names => handler.reply(|writer| {
            writer.array(users.iter().len());
            users.iter().for_each(|user| writer.bulk(user.name()));
        }),
        UserCommand::WhoAmI => {
            let name = handler.client.session.login.name().clone();
            handler.reply(|writer| writer.bulk(&name));
        }
        UserCommand::DryRun { name, command } => {
            handler.reply(|writer| dry_run(users, &name, &command, writer))
        }
        UserCommand::Log(count) => {
            let (shared, user) = (Arc::clone(shared), Arc::clone(handler.client.session.login.user()));
            handler.reply(|writer| shared.audit.acl_log.write(count, wall_ms(), &user, writer));
        }
        UserCommand::ResetLog => {
            shared.audit.acl_log.reset();
            handler.reply(|writer| writer.ok());
        }
        UserCommand::NewPassword { digits } => handler.reply(|writer| new_password(digits, writer)),
    }
}

/// `CONFIG SET requirepass password`: replaces all passwords of `default`. An empty password makes the user `nopass`.
pub(super) fn require_password(handler: &mut Handler<'_>, pairs: &[(Bytes, Bytes)]) {
    let user = handler.client.session.login.user();
    // Otherwise the right to change settings would be enough to become `default`.
    let allowed = user.check(&Args::from_slices(&[b"acl", b"setuser", DEFAULT_USER]));
    let refusal = match (allowed, pairs) {
        (Err(denial), _) => denial.error(user.name()),
        (Ok(()), [(_, password)]) => {
            let rule = if password.is_empty() { b"nopass".to_vec() } else { [b">", &password[..]].concat() };
            return set_user(handler, DEFAULT_USER, &[&b"resetpass"[..], &rule]);
        }
        (Ok(()), _) => {
            "ERR CONFIG SET failed (possibly related to argument 'requirepass') - must be set alone"
                .to_owned()
        }
    };
    handler.reply(|writer| writer.error(&refusal));
}

/// Hashes the passwords in the rules, and starts the edit.
fn set_user(handler: &mut Handler<'_>, name: &[u8], rules: &[impl AsRef<[u8]>]) {
    let startup = handler.driver.shared.logins.startup();
    match Users::check_name(name).and_then(|()| Rules::parse(rules, startup)) {
        Ok(rules) => handler.edit_policy(PolicyEdit::SetUser { name: Bytes::copy_from_slice(name), rules }),
        Err(text) => handler.reply(|writer| writer.error(&text)),
    }
}

fn dry_run(users: &Users, name: &[u8], command: &Args, writer: &mut ReplyWriter<'_>) {
    let Some(user) = users.get(name) else {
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
