//! `user`: the users of a cluster, by roles. The commands are short forms of `ACL`.
//!
//! Servers get only the hashes of new passwords.

mod accounts;
mod administrator;
pub(super) mod declared;
mod import;
mod pages;
pub(super) mod secret;
mod set;

use crate::{
    flags::{ReportFlags, parse_namespace},
    out::CommandResult,
};
use accounts::{Account, Accounts, REVOKE};
use administrator::{ResetAdmin, Secure};
use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use clockwise_policy::Role;
use pages::Report;
use secret::PasswordSource;
use set::{LevelFlags, SetUser};
use std::process::ExitCode;

/// The subcommands of `user`.
#[derive(Subcommand)]
#[command(
    after_help = "Example:\n\n  clockwise user add shop --role write --keys 'cart:*'\n  clockwise user secure"
)]
pub enum UserCommand {
    /// Create a user with a role, and print a generated password
    Add(Add),
    /// Create the users of a Redis from its ACL file, its redis.conf or the output of ACL LIST
    Import(import::ImportUsers),
    /// Change the levels of a user, or switch it off or on
    Set(SetUser),
    /// Remove a user, and close that user's connections
    Remove(Named),
    /// Show all users
    List(ReportFlags),
    /// Show the rights of one user
    Show(Named),
    /// Give a user a further password, or drop the old ones
    Password(Rotate),
    /// Create the user `admin`, and lower `default` to the role `write`
    Secure(Secure),
    /// Give an administrator a new password, with the cluster secret instead of a login
    ResetAdmin(ResetAdmin),
}

#[derive(Args)]
pub struct Named {
    /// The user
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    report: ReportFlags,
}

#[derive(Args)]
pub struct Add {
    /// read, write: keys. monitor: the state of the cluster. backup: that, and reading all keys. admin: everything
    #[arg(long, value_parser = role_parser(), ignore_case = true)]
    role: Role,
    /// Put the user into this namespace for good. There `admin` may do everything with the namespace's keys and clients
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    namespace: Option<String>,
    /// Limit the role `read` or `write` to keys that match, such as 'cart:*'. Repeat the flag for more [default: all keys]
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    keys: Vec<String>,
    /// Channels on which the role `write` may publish and subscribe, such as 'news:*' or '*'. Repeat the flag for more
    /// [default: none; with --replace, those that the user has]
    #[arg(long, value_name = "PATTERN", value_parser = parse_channels)]
    channels: Vec<String>,
    /// If the user exists, replace role and keys. Passwords and levels stay, unless a flag changes them
    #[arg(long)]
    replace: bool,
    /// The user gets no password, and logs in only with a client certificate
    #[arg(long, conflicts_with = "new_password_file")]
    certificate_only: bool,
    #[command(flatten)]
    levels: LevelFlags,
    #[command(flatten)]
    source: PasswordSource,
    #[command(flatten)]
    target: Named,
}

#[derive(Args)]
#[command(
    after_help = "To change a password without a failed request: add one, move the applications to it, then run the command \
                  with --drop-old. Connections that have logged in with a dropped password are closed."
)]
pub struct Rotate {
    /// Add no password, and keep only the newest one
    #[arg(long, conflicts_with_all = ["new_password_file", "replace"])]
    drop_old: bool,
    /// Drop all other passwords at once, as after a leak
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    source: PasswordSource,
    #[command(flatten)]
    target: Named,
}

fn role_parser() -> impl TypedValueParser<Value = Role> {
    PossibleValuesParser::new(Role::ALL.map(Role::name))
        .map(|name| Role::find(&name.to_lowercase()).expect("it is listed"))
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    match text.is_empty() || text.contains(|c: char| c.is_whitespace() || c.is_control()) {
        true => Err("a name is not empty, and has no spaces or control characters"),
        false => Ok(text.to_owned()),
    }
}

fn parse_pattern(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text.contains(char::is_whitespace) {
        return Err(
            "a pattern is not empty and has no spaces: repeat --keys for several, and write `?` for a space",
        );
    }
    if text.starts_with('~') || text.starts_with("%R~") || text.starts_with("%W~") {
        return Err(
            "write the pattern alone, such as 'cart:*'. To match a first `~` or `%`, put `\\` before it",
        );
    }
    if text.contains("*,") {
        return Err(
            "repeat --keys for several patterns. To match a comma after `*`, put `\\` before the comma",
        );
    }
    Ok(text.to_owned())
}

fn parse_channels(text: &str) -> Result<String, &'static str> {
    match text.is_empty()
        || text.contains(char::is_whitespace)
        || text.starts_with('&')
        || text.contains("*,")
    {
        true => Err(
            "write one pattern alone and without spaces, such as 'news:*', and repeat --channels for several",
        ),
        false => Ok(text.to_owned()),
    }
}

impl UserCommand {
    /// Runs the command.
    pub fn run(self) -> CommandResult {
        match self {
            UserCommand::Add(add) => add.run()?,
            UserCommand::Import(import) => return import.run(),
            UserCommand::Set(set) => set.run()?,
            UserCommand::Remove(Named { name, report }) => remove(&name, &report)?,
            UserCommand::List(report) => {
                let all = Accounts::new(report.server.connect()?).list()?;
                report.print(all.iter().map(pages::json).collect(), || pages::table(&all))?;
            }
            UserCommand::Show(Named { name, report }) => {
                let account = Accounts::new(report.server.connect()?).get(&name)?;
                report.print(pages::json(&account), || pages::details(&account))?;
            }
            UserCommand::Password(rotate) => rotate.run()?,
            UserCommand::Secure(secure) => secure.run()?,
            UserCommand::ResetAdmin(reset) => reset.run()?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

impl Add {
    fn run(self) -> CommandResult<()> {
        let Add { role, namespace, keys, channels, replace, certificate_only, levels, source, target } = self;
        let Named { name, report } = target;
        if !keys.is_empty() && !role.takes_keys() {
            return Err(
                format!("--keys is for the roles `read` and `write`, not for `{}`", role.name()).into()
            );
        }
        if !channels.is_empty() && role != Role::Write {
            return Err(format!("--channels is for the role `write`, not for `{}`", role.name()).into());
        }
        let mut accounts = Accounts::new(report.server.connect()?);
        let present = accounts.find(&name)?;
        let exists = present.is_some();
        let namespace =
            namespace.as_deref().or(present.as_ref().and_then(|account| account.user.namespace()));
        if namespace.is_some() && matches!(role, Role::Monitor | Role::Backup) {
            return Err(format!(
                "the role `{}` is about the whole cluster, and not for a namespace",
                role.name()
            )
            .into());
        }
        if exists && !replace {
            return Err(format!(
                "the user {name} exists: --replace changes role and keys, and `clockwise user password {name}` adds a password"
            )
            .into());
        }
        let wants_password = !certificate_only && (!exists || source.is_given());
        let password = wants_password.then(|| source.read_for(namespace)).transpose()?;
        let mut rules = [role.rules(&keys), levels.rules()].concat();
        rules.extend(namespace.map(|namespace| format!("namespace={namespace}")));
        rules.extend((!channels.is_empty()).then(|| "resetchannels".to_owned()));
        // No pattern may follow `*`.
        let has_all = channels.iter().any(|pattern| pattern == "*");
        rules.extend(
            channels
                .iter()
                .filter(|pattern| !has_all || *pattern == "*")
                .map(|pattern| format!("&{pattern}")),
        );
        rules.extend((!exists).then(|| "on".to_owned()));
        if exists && (certificate_only || wants_password) {
            accounts.replace_passwords(&name, &rules, password.as_ref(), &report)?;
        } else {
            rules.extend(password.iter().map(|password| password.rule()));
            accounts.set(&name, &rules)?;
        }
        let on = if keys.is_empty() { String::new() } else { format!(" on the keys {}", keys.join(" ")) };
        let on = on + &namespace.map(|name| format!(" in the namespace {name}")).unwrap_or_default();
        let text = format!(
            "the user {name} {} the role {}{on}",
            if exists { "now has" } else { "is added with" },
            role.name()
        );
        Report { name: &name, text, password: password.as_ref() }.print(&report, &mut accounts)
    }
}

fn remove(name: &str, report: &ReportFlags) -> CommandResult<()> {
    let mut accounts = Accounts::new(report.server.connect()?);
    accounts.remove(name)?;
    Report { name, text: format!("the user {name} is removed"), password: None }.print(report, &mut accounts)
}

impl Rotate {
    fn run(self) -> CommandResult<()> {
        let Rotate { drop_old, replace, source, target: Named { name, report } } = self;
        let mut accounts = Accounts::new(report.server.connect()?);
        let Account { user, hashes, .. } = accounts.get(&name)?;
        if drop_old {
            let newest = hashes.last().ok_or_else(|| format!("the user {name} has no password"))?;
            // A single password may be the start-up password, whose hash must not enter the policy.
            let mut rules = if hashes.len() > 1 {
                vec!["resetpass".to_owned(), format!("#{newest}")]
            } else {
                Vec::new()
            };
            rules.push(REVOKE.to_owned());
            accounts.set(&name, &rules)?;
            let text = format!("the user {name} has only the newest password: {} dropped", hashes.len() - 1);
            return Report { name: &name, text, password: None }.print(&report, &mut accounts);
        }
        if !replace && (user.is_nopass(None) || user.accepts_certificate()) {
            let how = if user.is_nopass(None) { "without a password" } else { "by client certificate" };
            return Err(format!(
                "the user {name} logs in {how}, which a password ends at once: confirm with --replace"
            )
            .into());
        }
        let password = source.read_for(user.namespace())?;
        if replace {
            accounts.replace_passwords(&name, &[], Some(&password), &report)?;
        } else {
            // The newest password must be the last one.
            let again = hashes.contains(&password.hash()).then(|| format!("!{}", password.hash()));
            accounts.set(&name, &Vec::from_iter(again.into_iter().chain([password.rule()])))?;
        }
        let text = match replace {
            true => format!(
                "the user {name} has a new password. The others are dropped, and their connections closed"
            ),
            false => format!(
                "the user {name} has a further password. When all applications use it: clockwise user password {name} --drop-old"
            ),
        };
        Report { name: &name, text, password: Some(&password) }.print(&report, &mut accounts)
    }
}
