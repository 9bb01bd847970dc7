//! `init --add-user`: users whose name and password a deployment tool has put into files.

use super::{accounts::Accounts, parse_name, secret::PasswordSource};
use crate::{
    flags::read_secret_file,
    out::{self, CommandResult},
};
use clockwise_admin::client::Client;
use clockwise_policy::Role;
use std::path::PathBuf;

const ALL_KEYS: &[&str] = &[];

/// A role, and a folder with the files `username` and `password`.
#[derive(Clone)]
pub(in crate::cli) struct DeclaredUser {
    role: Role,
    folder: PathBuf,
}

impl DeclaredUser {
    pub(in crate::cli) fn parse(text: &str) -> Result<DeclaredUser, &'static str> {
        let user = text.split_once('=').filter(|(_, folder)| !folder.is_empty());
        user.and_then(|(role, folder)| Some(DeclaredUser { role: Role::find(role)?, folder: folder.into() }))
            .ok_or("write a role of `clockwise user add` and a folder, such as write=/run/secrets/app")
    }

    /// Leaves an existing user alone: the operator may have narrowed its rights, or replaced a leaked password.
    pub(in crate::cli) fn add(&self, client: Client) -> CommandResult<()> {
        let [name_file, password_file] = ["username", "password"].map(|file| self.folder.join(file));
        let (role, folder) = (self.role.name(), self.folder.display());
        // Kubernetes mounts a missing secret as an empty folder.
        if self.folder.is_dir() && !name_file.exists() && !password_file.exists() {
            out::complain(&format!(
                "warning: no user with the role {role} is added: {folder} has no username and password"
            ));
            return Ok(());
        }
        let name = parse_name(&read_secret_file("--add-user", &name_file)?)
            .map_err(|why| format!("--add-user {}: {why}", name_file.display()))?;
        let password = PasswordSource { new_password_file: Some(password_file) }.read()?;
        let mut accounts = Accounts::new(client);
        if let Some(account) = accounts.find(&name)? {
            if !account.hashes.contains(&password.hash()) {
                out::complain(&format!(
                    "warning: the user {name} exists, and lacks the password in {folder}: see `clockwise user password --help`"
                ));
            }
            return Ok(());
        }
        let mut rules = self.role.rules(ALL_KEYS);
        rules.extend((self.role == Role::Write).then(|| "&*".to_owned()));
        rules.extend(["on".to_owned(), password.rule()]);
        accounts.set(&name, &rules)?;
        Ok(out::line(format!("the user {name} is added with the role {role}"))?)
    }
}
