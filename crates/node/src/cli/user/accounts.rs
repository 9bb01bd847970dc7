//! Reads and changes users through one connection.

use super::secret::NewPassword;
use crate::{flags::ReportFlags, out::CommandResult};
use clockwise_admin::{
    Credentials,
    client::{Client, connect},
    error::Error,
    view::PolicyView,
};
use clockwise_policy::User;
use clockwise_wire::resp::Reply;

/// The rule that closes the connections whose login the user does not accept any more.
pub(super) const REVOKE: &str = "revoke";

/// A user, as `ACL LIST` shows it.
pub(super) struct Account {
    pub(super) user: User,
    /// The hashes of the passwords, the oldest first. They are never printed.
    pub(super) hashes: Vec<String>,
    /// All other rules.
    pub(super) rules: Vec<String>,
}

impl Account {
    fn parse(line: &Reply) -> Option<Account> {
        let line = line.as_bytes()?;
        let text = String::from_utf8_lossy(line);
        let words = || text.split(' ').skip(2);
        Some(Account {
            user: User::from_line(line)?,
            hashes: words().filter_map(|word| word.strip_prefix('#')).map(str::to_owned).collect(),
            rules: words().filter(|word| !word.starts_with('#')).map(str::to_owned).collect(),
        })
    }
}

/// The users of a cluster.
pub(super) struct Accounts {
    client: Client,
}

impl Accounts {
    pub(super) fn new(client: Client) -> Accounts {
        Accounts { client }
    }

    /// Goes on with a new connection to the same server, as this user.
    pub(super) fn log_in(
        &mut self,
        name: &str,
        password: &NewPassword,
        flags: &ReportFlags,
    ) -> CommandResult<()> {
        let (user, password) = (Some(name.to_owned()), Some(password.text.clone()));
        self.client =
            connect(self.client.address(), &Credentials { user, password, ..flags.server.credentials()? })?;
        Ok(())
    }

    pub(super) fn list(&mut self) -> CommandResult<Vec<Account>> {
        let reply = self.call(&["ACL", "LIST"])?;
        let all = reply.as_elements().and_then(|lines| lines.iter().map(Account::parse).collect());
        Ok(all
            .ok_or("the server has users with rules that this version does not know: upgrade this program")?)
    }

    pub(super) fn find(&mut self, name: &str) -> CommandResult<Option<Account>> {
        Ok(self.list()?.into_iter().find(|account| account.user.name() == name.as_bytes()))
    }

    pub(super) fn get(&mut self, name: &str) -> CommandResult<Account> {
        Ok(self.find(name)?.ok_or_else(|| no_such_user(name))?)
    }

    /// Fails if the name of an administrator is taken by the user of a namespace.
    pub(super) fn check_no_namespace(&mut self, name: &str) -> CommandResult<()> {
        match self.find(name)?.as_ref().and_then(|account| account.user.namespace()) {
            Some(namespace) => Err(format!(
                "the user {name} is in the namespace {namespace}, and cannot administer the cluster"
            )
            .into()),
            None => Ok(()),
        }
    }

    /// Whether the connection is logged in as this user.
    pub(super) fn is_logged_in_as(&mut self, name: &str) -> CommandResult<bool> {
        Ok(self.call(&["ACL", "WHOAMI"])?.as_bytes() == Some(name.as_bytes()))
    }

    pub(super) fn set(&mut self, name: &str, rules: &[String]) -> CommandResult<()> {
        let words = ["ACL", "SETUSER", name].into_iter().chain(rules.iter().map(String::as_str));
        self.call(&words.collect::<Vec<_>>()).map(drop)
    }

    /// Applies the rules, leaves the user no other password, and closes the connections of the others.
    pub(super) fn replace_passwords(
        &mut self,
        name: &str,
        rules: &[String],
        password: Option<&NewPassword>,
        flags: &ReportFlags,
    ) -> CommandResult<()> {
        let is_own = self.is_logged_in_as(name).unwrap_or(false);
        let mut rules = [rules, &["resetpass".to_owned(), REVOKE.to_owned()]].concat();
        rules.extend(password.map(NewPassword::rule));
        self.set(name, &rules)?;
        if let Some(password) = password.filter(|_| is_own) {
            // An error must not keep the password from being shown. The report warns that it could not ask.
            let _ = self.log_in(name, password, flags);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) -> CommandResult<()> {
        match self.call(&["ACL", "DELUSER", name])? {
            Reply::Integer(0) => Err(no_such_user(name).into()),
            _ => Ok(()),
        }
    }

    /// The members that do not have the newest version of the users yet.
    pub(super) fn lacking(&mut self) -> Result<Vec<String>, Error> {
        let view: PolicyView = self.client.json(&[b"CW.POLICY"])?;
        Ok(view.members.into_iter().filter(|member| !member.up_to_date).map(|member| member.member).collect())
    }

    /// Whether the server has a cluster secret, with which `reset-admin` can log in.
    pub(super) fn has_cluster_secret(&mut self) -> bool {
        self.client.call(&[b"CW.PROVE"]).is_ok()
    }

    fn call(&mut self, words: &[&str]) -> CommandResult<Reply> {
        self.client.call_words(words).map_err(|error| match error.reply() {
            Some(reply) if reply.starts_with("UNKNOWN") => format!(
                "{reply}. `clockwise user list` shows whether the change was made; if so, `clockwise user password NAME \
                 --replace` gives the user a password that you know"
            )
            .into(),
            _ => error.into(),
        })
    }
}

fn no_such_user(name: &str) -> String {
    format!("there is no user {name}: see `clockwise user list`")
}
