//! `user secure` and `user reset-admin`: the first administrator, and the way back in.

use super::{
    accounts::{Accounts, REVOKE},
    pages::Report,
    parse_name,
    secret::{NewPassword, PasswordSource},
};
use crate::{
    flags::{ReportFlags, read_login_secret},
    out::{self, CommandResult},
};
use clap::Args;
use clockwise_admin::{Credentials, client::connect};
use clockwise_policy::Role;
use std::path::PathBuf;

const ADMIN: &str = "admin";
const DEFAULT: &str = "default";
const ALL_KEYS: &[&str] = &[];

#[derive(Args)]
#[command(
    after_help = "Applications go on with their password, but may not run FLUSHALL, FLUSHDB or administration commands. Scripts \
                  that run `clockwise status` or `wait` need a user with the role `monitor`, and backups one with `backup`."
)]
pub struct Secure {
    #[command(flatten)]
    source: PasswordSource,
    #[command(flatten)]
    report: ReportFlags,
}

impl Secure {
    /// `default` is lowered through a login of the administrator, so the operator is never locked out.
    pub(super) fn run(self) -> CommandResult<()> {
        let Secure { source, report } = self;
        let mut accounts = Accounts::new(report.server.connect()?);
        let (default, admin) = (accounts.get(DEFAULT)?.user, accounts.find(ADMIN)?);
        let print = |text: &str, password, accounts: &mut Accounts| {
            Report { name: ADMIN, text: text.to_owned(), password }.print(&report, accounts)
        };
        if !default.is_administrator() {
            return print("nothing to do: the user default is no administrator", None, &mut accounts);
        }
        accounts.check_no_namespace(ADMIN)?;
        let password = match admin {
            None => Some(source.read()?),
            Some(_) if !accounts.is_logged_in_as(DEFAULT)? => None,
            Some(_) if source.is_given() => Some(source.read()?),
            Some(_) => {
                let why = "the user admin exists: run this command with --user admin and that password. If it is lost, \
                           `clockwise user password admin --replace` makes a new one";
                return Err(why.into());
            }
        };
        if let (None, Some(password)) = (&admin, &password) {
            accounts.set(ADMIN, &administrator_rules(password))?;
        }
        let lowered = lower_default(&mut accounts, &report, password.as_ref());
        let text = match (&lowered, &admin) {
            (Ok(()), None) => {
                "the user admin is added, and default has the role write. Administer with --user admin"
            }
            (Ok(()), Some(_)) => "the user default has the role write",
            (Err(_), None) => "the user admin is added",
            (Err(_), Some(_)) => return lowered,
        };
        print(text, password.as_ref(), &mut accounts)?;
        lowered.map_err(|why| {
            format!("default may still be an administrator: repeat the command with --user admin. {why}")
        })?;
        if default.is_nopass(None) {
            out::complain(
                "warning: default needs no password: `clockwise user password default --replace` gives it one",
            );
        }
        if !accounts.has_cluster_secret() {
            out::complain(
                "warning: the servers have no cluster secret, which `user reset-admin` and automatic scaling need. To add one \
                 without an outage, restart them with --cluster-secret-extra-file, and then again with --cluster-secret-file",
            );
        }
        Ok(())
    }
}

/// Gives `default` the role `write`. With a password, `accounts` first becomes a connection of `admin`.
fn lower_default(
    accounts: &mut Accounts,
    report: &ReportFlags,
    password: Option<&NewPassword>,
) -> CommandResult<()> {
    if let Some(password) = password {
        accounts.log_in(ADMIN, password, report)?;
    }
    accounts.set(DEFAULT, &Role::Write.rules(ALL_KEYS))
}

/// The rules of an administrator who has only this password.
fn administrator_rules(password: &NewPassword) -> Vec<String> {
    let mut rules = vec!["on".to_owned(), "resetpass".to_owned(), password.rule(), REVOKE.to_owned()];
    rules.extend(Role::Admin.rules(ALL_KEYS));
    rules
}

#[derive(Args)]
#[command(
    after_help = "The user is created if it is missing. It gets all rights, and loses its other passwords."
)]
pub struct ResetAdmin {
    /// The administrator
    #[arg(default_value = ADMIN, value_parser = parse_name)]
    name: String,
    /// File with the secret of the servers. The secret is not sent
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_CLUSTER_SECRET_FILE")]
    cluster_secret_file: PathBuf,
    #[command(flatten)]
    source: PasswordSource,
    #[command(flatten)]
    report: ReportFlags,
}

impl ResetAdmin {
    pub(super) fn run(self) -> CommandResult<()> {
        let ResetAdmin { name, cluster_secret_file, source, report } = self;
        let secrets = vec![read_login_secret("--cluster-secret-file", &cluster_secret_file)?];
        let password = source.read()?;
        let credentials = Credentials { secrets, tls: report.server.connector()?, ..Credentials::default() };
        let mut accounts = Accounts::new(connect(&report.server.server, &credentials)?);
        accounts.check_no_namespace(&name)?;
        accounts.set(&name, &administrator_rules(&password))?;
        let text = format!("the user {name} has the role admin, and a new password");
        Report { name: &name, text, password: Some(&password) }.print(&report, &mut accounts)
    }
}
