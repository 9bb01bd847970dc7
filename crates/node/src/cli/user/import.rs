//! `user import`: creates the users of a Redis. The whole file is checked before the first change.

use super::{
    accounts::{Account, Accounts, REVOKE},
    pages::warn_of_lacking,
    parse_name,
};
use crate::{
    cli::transfer_flags::INCOMPLETE,
    flags::{ReportFlags, parse_namespace},
    out::{self, CommandResult},
};
use clap::Args;
use clockwise::settings::decode_text;
use clockwise_admin::error::Error;
use clockwise_policy::User;
use clockwise_transfer::acl_file::{AclFile, RedisUser};
use serde::Serialize;
use std::{
    collections::HashMap,
    fs::File,
    io::{self, IsTerminal, Read},
    path::{Path, PathBuf},
    process::ExitCode,
};

const FILE_BYTES: u64 = 16 * 1024 * 1024;

#[derive(Args)]
#[command(after_help = "Example:\n\n  redis-cli -h cache ACL LIST | clockwise user import\n\n\
                        Exit codes: 0 done, 1 failed, 2 wrong usage, 3 done, except for what is named.")]
pub struct ImportUsers {
    /// An ACL file, a redis.conf or the output of ACL LIST; - is standard input [default: standard input]
    file: Option<PathBuf>,
    /// Put the users into this namespace for good
    #[arg(long, value_name = "NAME", value_parser = parse_namespace)]
    namespace: Option<String>,
    /// Replace the rights and passwords of users that exist, except your own
    #[arg(long)]
    replace: bool,
    /// Import `default` under this name. In a namespace, its password then works without a name
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    default_as: Option<String>,
    /// Import a user under another name. Repeat the flag for more
    #[arg(long, value_name = "OLD=NEW", value_parser = parse_renaming)]
    rename: Vec<(String, String)>,
    #[command(flatten)]
    report: ReportFlags,
}

fn parse_renaming(text: &str) -> Result<(String, String), &'static str> {
    let (old, new) = text.rsplit_once('=').ok_or("write OLD=NEW, such as worker=shop-worker")?;
    Ok((parse_name(old)?, parse_name(new)?))
}

/// A message about a line of the file.
#[derive(Serialize)]
struct LineRemark {
    line: usize,
    user: Option<String>,
    message: String,
}

#[derive(Default, Serialize)]
struct ImportedUsers {
    imported: Vec<String>,
    left_out: Vec<LineRemark>,
    notes: Vec<LineRemark>,
    ignored_settings: u64,
    lacking: Option<Vec<String>>,
}

impl ImportUsers {
    pub(super) fn run(self) -> CommandResult {
        let path = self.file.as_deref().filter(|path| *path != Path::new("-"));
        let shown = path.map_or("standard input".into(), Path::to_string_lossy);
        let file = self.read(path).map_err(|why| format!("{shown}: {why}. No user was changed"))?;
        let mut accounts = Accounts::new(self.report.server.connect()?);
        let present = accounts.list()?;
        let mut result = ImportedUsers { ignored_settings: file.settings, ..ImportedUsers::default() };
        let setting =
            |(line, why)| LineRemark { line, user: None, message: format!("the setting, because {why}") };
        result.left_out.extend(file.left_out.into_iter().map(setting));
        for (line, user) in file.users {
            let remark = |message| LineRemark { line, user: Some(user.name.clone()), message };
            if user.is_open_default() {
                result
                    .notes
                    .push(remark("it has no password, so the cluster keeps its own `default`".to_owned()));
                continue;
            }
            if let Some(rules) = &user.rules {
                let obstacle = self.create(&user, rules, &present, &mut accounts).map_err(|why| {
                    format!(
                        "{shown}: line {line}, after {}: {why}",
                        out::counted(result.imported.len() as u64, "user")
                    )
                })?;
                if let Some(why) = obstacle {
                    result.left_out.push(remark(format!("the whole user, because {why}")));
                    continue;
                }
                result.imported.push(user.name.clone());
                result.notes.extend(user.notes.iter().cloned().map(remark));
            }
            result.left_out.extend(user.left_out.iter().cloned().map(remark));
        }
        let lacking = accounts.lacking();
        result.lacking = lacking.clone().ok();
        self.report.print(serde_json::to_value(&result)?, || result.page())?;
        warn_of_lacking(lacking);
        Ok(if result.left_out.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(INCOMPLETE) })
    }

    fn read(&self, path: Option<&Path>) -> CommandResult<AclFile> {
        let input: Box<dyn Read> = match path {
            Some(path) => Box::new(File::open(path)?),
            None if self.file.is_none() && io::stdin().is_terminal() => {
                return Err("name a file, or use a pipe".into());
            }
            None => Box::new(io::stdin()),
        };
        let mut bytes = Vec::new();
        if input.take(FILE_BYTES + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES {
            return Err(format!("it has more than {FILE_BYTES} bytes").into());
        }
        let mut file = AclFile::parse(&decode_text(&bytes)?)?;
        if file.users.is_empty() && file.left_out.is_empty() {
            return Err("it has no line `user NAME RULE ...`".into());
        }
        self.rename_users(&mut file)?;
        Ok(file)
    }

    fn rename_users(&self, file: &mut AclFile) -> Result<(), String> {
        let mut new_names = HashMap::new();
        new_names.extend(self.default_as.iter().map(|new| ("default", new)));
        for (old, new) in &self.rename {
            if file.users.iter().all(|(_, user)| user.name != *old) {
                return Err(format!("it has no user {old}, which --rename names"));
            }
            if new_names.insert(old, new).is_some() {
                return Err(format!("the user {old} is renamed twice"));
            }
        }
        let mut taken = HashMap::new();
        for (line, user) in &mut file.users {
            let old = user.name.clone();
            if let Some(new) = new_names.get(&old[..]) {
                if old == "default"
                    && user.rules.iter().flatten().any(|rule| rule.eq_ignore_ascii_case("nopass"))
                {
                    return Err(format!(
                        "line {line}: `default` has no password, so anybody could log in as {new}. Do not rename it"
                    ));
                }
                user.name.clone_from(new);
            }
            if let Some(other) = taken.insert(user.name.clone(), old.clone()).filter(|other| *other != old) {
                return Err(format!(
                    "line {line}: both {other} and {old} would be called {}. Choose another name",
                    user.name
                ));
            }
        }
        Ok(())
    }

    /// Gives the user exactly these rules, or returns why not.
    fn create(
        &self,
        RedisUser { name, .. }: &RedisUser,
        rules: &[String],
        present: &[Account],
        accounts: &mut Accounts,
    ) -> CommandResult<Option<String>> {
        let mut all = vec!["reset".to_owned()];
        all.extend(self.namespace.iter().map(|namespace| format!("namespace={namespace}")));
        all.extend_from_slice(rules);
        let wanted = User::from_line(format!("user {name} {}", all.join(" ")).as_bytes())
            .ok_or("its rules contradict each other")?;
        let obstacle = match present.iter().map(|it| &it.user).find(|user| user.name() == wanted.name()) {
            _ if self.namespace.is_some() && self.namespace.as_deref() != wanted.namespace() => {
                "it names another namespace"
            }
            Some(user) if user.line(None) == wanted.line(None) => return Ok(None),
            _ if name == "default" && self.namespace.is_some() => {
                "`default` is in no namespace: give --default-as NAME"
            }
            _ if name == "default" && wanted.is_enabled() && wanted.is_nopass(None) => {
                "clients would need no login"
            }
            Some(user) if user.namespace() != wanted.namespace() => {
                "a user of another keyspace has its name: give --rename OLD=NEW"
            }
            Some(_) if accounts.is_logged_in_as(name)? => {
                "you are logged in as this user: log in as another administrator, and give --replace"
            }
            Some(_) if !self.replace => "it exists with other rules or passwords: give --replace or --rename",
            _ => {
                all.push(REVOKE.to_owned());
                let Err(error) = accounts.set(name, &all) else { return Ok(None) };
                let refusal =
                    error.downcast_ref::<Error>().and_then(|error| error.reply()?.strip_prefix("ERR "));
                return refusal.map(|why| Some(format!("the cluster refuses it: {why}"))).ok_or(error);
            }
        };
        Ok(Some(obstacle.to_owned()))
    }
}

impl ImportedUsers {
    fn page(&self) -> String {
        let mut text = String::new();
        for (title, remarks) in [("Note on", &self.notes), ("Left out of", &self.left_out)] {
            for LineRemark { line, user, message } in remarks {
                let user = user.as_ref().map(|name| format!(" (user {name})")).unwrap_or_default();
                text += &format!("{title} line {line}{user}: {message}\n");
            }
        }
        if self.ignored_settings > 0 {
            text += &format!("Ignored {}.\n", out::counted(self.ignored_settings, "other setting"));
        }
        let colon = if self.imported.is_empty() { "" } else { ": " };
        format!(
            "{text}Imported {}{colon}{}.",
            out::counted(self.imported.len() as u64, "user"),
            self.imported.join(", ")
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{AclFile, decode_text};

    #[test]
    fn an_acl_file_is_read_as_people_save_it() {
        let users = |bytes: &[u8]| {
            let file = AclFile::parse(&decode_text(bytes).unwrap()).unwrap();
            Vec::from_iter(file.users.into_iter().map(|(_, user)| user))
        };
        let clean = "user a on >pé ~k:* +get\nuser b on >q ~* +set\n";
        assert_eq!(users(clean.as_bytes()).len(), 2);
        let windows = format!("\u{feff}{}", clean.replace('\n', "\r\n\r\n \r\n"));
        let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [windows.as_bytes(), &utf16] {
            assert_eq!(users(bytes), users(clean.as_bytes()));
        }
    }
}
