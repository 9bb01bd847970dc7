//! What `user` prints. Hashes of passwords are left out.

use super::{
    accounts::{Account, Accounts},
    secret::NewPassword,
};
use crate::{
    flags::ReportFlags,
    out::{self, CommandResult, columns},
};
use clockwise_admin::error::Error;
use clockwise_policy::{Role, User};
use serde_json::{Value, json};

/// A change that was made.
pub(super) struct Report<'a> {
    pub(super) name: &'a str,
    pub(super) text: String,
    pub(super) password: Option<&'a NewPassword>,
}

impl Report<'_> {
    /// Prints the change with its generated password, and names the servers that lack the change.
    pub(super) fn print(self, flags: &ReportFlags, accounts: &mut Accounts) -> CommandResult<()> {
        // This fails if the change has removed the user of this connection, or that user's rights.
        let lacking = accounts.lacking();
        let generated = self.password.filter(|password| password.is_generated).map(|password| &password.text);
        let answer = json!({ "user": self.name, "password": generated, "lacking": lacking.as_ref().ok() });
        flags.print(answer, || match generated {
            Some(password) => format!("{}\npassword, shown only this once: {password}", self.text),
            None => self.text,
        })?;
        warn_of_lacking(lacking);
        Ok(())
    }
}

/// Names the servers that lack the newest change.
pub(super) fn warn_of_lacking(lacking: Result<Vec<String>, Error>) {
    match lacking {
        Ok(members) if members.is_empty() => {}
        Ok(members) => out::complain(&format!(
            "warning: the change has not reached {}, where the old users count until it does: see `clockwise status`",
            members.join(", ")
        )),
        Err(why) => out::complain(&format!("warning: it is not known which servers have the change: {why}")),
    }
}

fn name(account: &Account) -> String {
    String::from_utf8_lossy(account.user.name()).into_owned()
}

fn keys(account: &Account) -> Vec<String> {
    account.user.key_rules().iter().map(|rule| String::from_utf8_lossy(rule).into_owned()).collect()
}

fn login(Account { user, hashes, .. }: &Account) -> String {
    match hashes.len() {
        _ if !user.is_enabled() => "off".to_owned(),
        _ if user.is_nopass(None) => "without a password".to_owned(),
        0 => "client certificate".to_owned(),
        1 => "1 password".to_owned(),
        count => format!("{count} passwords"),
    }
}

fn levels(user: &User) -> String {
    let own = [("read", user.levels().read), ("write", user.levels().write)];
    let own: Vec<_> = own.iter().filter_map(|(kind, level)| Some(format!("{kind} {}", (*level)?))).collect();
    if own.is_empty() { "default".to_owned() } else { own.join(", ") }
}

pub(super) fn json(account: &Account) -> Value {
    json!({
        "user": name(account),
        "namespace": account.user.namespace(),
        "role": Role::of(&account.user).map(Role::name),
        "keys": keys(account),
        "read_level": account.user.levels().read.map(|level| level.to_string()),
        "write_level": account.user.levels().write.map(|level| level.to_string()),
        "enabled": account.user.is_enabled(),
        "nopass": account.user.is_nopass(None),
        "passwords": account.hashes.len(),
        "rules": account.rules.join(" "),
    })
}

const HEADS: [&str; 5] = ["user", "role", "keys", "login", "levels"];

fn cells(account: &Account) -> [String; 5] {
    let mut role = Role::of(&account.user).map_or("(own rules)", Role::name).to_owned();
    role.extend(account.user.namespace().map(|namespace| format!(" in {namespace}")));
    let keys = Some(keys(account).join(" ")).filter(|keys| !keys.is_empty());
    [name(account), role, keys.unwrap_or_else(|| "none".to_owned()), login(account), levels(&account.user)]
}

pub(super) fn table(accounts: &[Account]) -> String {
    out::table(&HEADS, accounts.iter().map(cells).map(Vec::from)).trim_end().to_owned()
}

pub(super) fn details(account: &Account) -> String {
    let rows = HEADS.into_iter().zip(cells(account)).chain([("rules", account.rules.join(" "))]);
    columns(&rows.map(|(head, cell)| vec![head.to_owned(), cell]).collect::<Vec<_>>()).trim_end().to_owned()
}
