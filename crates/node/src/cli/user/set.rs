//! `user set`: the levels of a user, and whether it is on.

use super::{
    Named,
    accounts::{Accounts, REVOKE},
    pages::Report,
};
use crate::out::CommandResult;
use clap::{ArgGroup, Args};
use clockwise_core::protocol::request::Level;

#[derive(Args)]
pub(super) struct LevelFlags {
    /// The level of the user's reads, such as quorum:sloppy. `default` leaves it to the server
    #[arg(long, value_name = "LEVEL", value_parser = parse_level)]
    read_level: Option<String>,
    /// The same for writes
    #[arg(long, value_name = "LEVEL", value_parser = parse_level)]
    write_level: Option<String>,
}

fn parse_level(text: &str) -> Result<String, String> {
    match text.eq_ignore_ascii_case("default") {
        true => Ok("default".to_owned()),
        false => text.parse::<Level>().map(|level| level.to_string()),
    }
}

impl LevelFlags {
    /// The rules of `ACL SETUSER`.
    pub(super) fn rules(&self) -> Vec<String> {
        let read = self.read_level.iter().map(|level| format!("read-level={level}"));
        read.chain(self.write_level.iter().map(|level| format!("write-level={level}"))).collect()
    }
}

#[derive(Args)]
#[command(group = ArgGroup::new("change").args(["read_level", "write_level", "on", "off"]).required(true).multiple(true))]
pub struct SetUser {
    #[command(flatten)]
    levels: LevelFlags,
    /// Forbid logins, and close the user's connections at all servers
    #[arg(long)]
    off: bool,
    /// Allow logins again
    #[arg(long, conflicts_with = "off")]
    on: bool,
    #[command(flatten)]
    target: Named,
}

impl SetUser {
    pub(super) fn run(self) -> CommandResult<()> {
        let SetUser { levels, off, on, target: Named { name, report } } = self;
        let mut accounts = Accounts::new(report.server.connect()?);
        // `ACL SETUSER` would create a user whose name is misspelt.
        accounts.get(&name)?;
        let mut rules = levels.rules();
        rules.extend(on.then(|| "on".to_owned()).or(off.then(|| "off".to_owned())));
        let text = format!("the user {name} is changed: {}", rules.join(" "));
        rules.extend(off.then(|| REVOKE.to_owned()));
        accounts.set(&name, &rules)?;
        Report { name: &name, text, password: None }.print(&report, &mut accounts)
    }
}
