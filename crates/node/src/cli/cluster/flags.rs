//! The flags of `cluster plan` and `cluster pace`.

use crate::{
    flags::{ServerFlags, read_secret_file},
    out::CommandResult,
};
use clap::Args;
use clockwise::settings::ByteSize;
use clockwise_admin::{
    address::ServerList,
    change::{ChangeRequest, WAITING, propose::PaceChange},
    members::Members,
    replicas::Replicas,
};
use clockwise_core::{limits::NAME_BYTES, placement::layout::Placement};
use std::path::PathBuf;

/// The requested changes. They are made together.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct ChangeFlags {
    /// Add a server: the cluster or plain port of one that runs and belongs to no cluster, or `waiting` for all that
    /// were started with a member as --seeds. Separate several by commas
    #[arg(long, value_name = "HOST:PORT", value_parser = added)]
    add: Vec<String>,
    /// Remove a member, such as s3. Separate several by commas
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    remove: Vec<String>,
    /// Put a new server in the place of a member. It takes over its weight, rack and share of the data. OLD=waiting
    /// names the one new server that was started with a member as --seeds
    #[arg(long, value_name = "OLD=HOST:PORT", value_parser = replaced)]
    replace: Vec<(String, String)>,
    /// Give a member another share of the data. NAME may also be the HOST:PORT of a new server
    #[arg(long, value_name = "NAME=N", value_parser = weighed)]
    weight: Vec<(String, u16)>,
    /// Say that a member stands in another rack
    #[arg(long, value_name = "NAME=RACK", value_parser = racked)]
    rack: Vec<(String, String)>,
    /// Keep another number of copies of every key, or one for each data centre, like west=3,east=2
    #[arg(long, value_name = "N")]
    replicas: Option<Replicas>,
    /// Place all virtual nodes anew, as in a new cluster. That moves most of the data
    #[arg(long, value_name = "allocated", value_parser = placed)]
    placement: Option<Placement>,
    /// Even out the size and load of namespaces, as every plan does that changes the shares of the servers
    #[arg(long)]
    balance: bool,
}

impl From<ChangeFlags> for ChangeRequest {
    fn from(
        ChangeFlags { add, remove, replace, weight, rack, replicas, placement, balance }: ChangeFlags,
    ) -> ChangeRequest {
        ChangeRequest {
            add,
            remove,
            replace,
            weight,
            rack,
            replicas,
            placement,
            balance,
            ..ChangeRequest::default()
        }
    }
}

/// How to log in at servers that are no members yet, and so do not know the cluster's users.
#[derive(Args)]
pub(super) struct NewServerFlags {
    /// File with the --password of the new servers, which get the cluster's users only as members
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_STARTUP_PASSWORD_FILE")]
    startup_password_file: Option<PathBuf>,
}

impl NewServerFlags {
    /// Asks `server` who the members of its cluster are.
    pub(super) fn members(&self, server: &ServerFlags) -> CommandResult<Members> {
        let mut members = server.members()?;
        let read = |path: &PathBuf| read_secret_file("--startup-password-file", path);
        members.startup_password = self.startup_password_file.as_ref().map(read).transpose()?;
        Ok(members)
    }
}

/// Splits `NAME=VALUE`.
fn pair<'a>(text: &'a str, example: &str) -> Result<(&'a str, &'a str), String> {
    let pair = text.rsplit_once('=').map(|(name, value)| (name.trim(), value.trim()));
    pair.filter(|(name, value)| !name.is_empty() && !value.is_empty())
        .ok_or_else(|| format!("write it like {example}"))
}

/// Parses comma-separated new servers. Only the addresses of URLs count: the flags say how to log in.
fn added(text: &str) -> Result<String, String> {
    if text.trim().eq_ignore_ascii_case(WAITING) {
        return Ok(WAITING.to_owned());
    }
    Ok(ServerList::parse(text).map_err(|error| error.message)?.servers.join(","))
}

fn placed(text: &str) -> Result<Placement, &'static str> {
    match text {
        "allocated" => Ok(Placement::Allocated),
        "hashed" => Err(
            "`hashed` is gone: leave --placement out, which keeps the placement of the cluster, or give `allocated`",
        ),
        _ => Err("the only placement is `allocated`"),
    }
}

fn replaced(text: &str) -> Result<(String, String), String> {
    // The password in a URL may contain `=`.
    let pair = text.split_once('=').map(|(old, server)| (old.trim(), server.trim()));
    let pair = pair.filter(|(old, server)| !old.is_empty() && !old.contains(':') && !server.is_empty());
    let (old, server) = pair.ok_or("write it like s3=10.0.0.4:7001 or s3=waiting")?;
    let server = added(server)?;
    if server.contains(',') {
        return Err("one server replaces one member: repeat the flag for more".to_owned());
    }
    Ok((old.to_owned(), server))
}

/// A member's name, or the address of a new server as `--add` reads it.
fn named(name: &str) -> Result<String, String> {
    if name.contains("://") { added(name) } else { Ok(name.to_owned()) }
}

fn weighed(text: &str) -> Result<(String, u16), String> {
    let (name, weight) = pair(text, "s3=2")?;
    let weight = weight.parse().ok().filter(|weight| *weight > 0);
    Ok((named(name)?, weight.ok_or("a weight is a whole number from 1 to 65535")?))
}

fn racked(text: &str) -> Result<(String, String), String> {
    let (name, rack) = pair(text, "s3=rack2")?;
    if rack.len() > NAME_BYTES {
        return Err(format!("the name of a rack has at most {NAME_BYTES} bytes"));
    }
    Ok((named(name)?, rack.to_owned()))
}

/// Reads `20MiB` or `none`.
pub(super) fn parse_pace(text: &str) -> Result<PaceChange, String> {
    if text.trim().eq_ignore_ascii_case("none") {
        return Ok(PaceChange::To(None));
    }
    let bytes: ByteSize = text.parse().map_err(|why| format!("{why}, or none"))?;
    Ok(PaceChange::To(Some(bytes.0 as u64)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_are_read_and_errors_show_how_to_write_them() {
        assert!(added("waiting").is_ok() && added("db4:7001").is_ok() && added("later").is_err());
        assert_eq!(added("a:1,redis://b:1").unwrap(), "a:1,b:1");
        assert_eq!(replaced("s3=waiting"), Ok(("s3".to_owned(), "waiting".to_owned())));
        assert_eq!(replaced("s3=db4:7001"), Ok(("s3".to_owned(), "db4:7001".to_owned())));
        assert_eq!(weighed("s3=2"), Ok(("s3".to_owned(), 2)));
        assert_eq!(weighed("[::1]:7001=2"), Ok(("[::1]:7001".to_owned(), 2)));
        assert_eq!(racked("s3=r 2"), Ok(("s3".to_owned(), "r 2".to_owned())));
        for (wrong, why) in [
            (weighed("s3").unwrap_err(), "s3=2"),
            (weighed("s3=").unwrap_err(), "s3=2"),
            (weighed("s3=0").unwrap_err(), "from 1"),
            (weighed("s3=70000").unwrap_err(), "65535"),
            (replaced("s3=db4").unwrap_err(), "db4:7001"),
            (racked("=r").unwrap_err(), "s3=rack2"),
            (racked(&format!("s3={}", "r".repeat(300))).unwrap_err(), "255"),
        ] {
            assert!(wrong.contains(why), "{wrong}");
        }
    }

    #[test]
    fn a_pace_is_a_size_or_none() {
        assert_eq!(parse_pace("20MiB"), Ok(PaceChange::To(Some(20 << 20))));
        assert_eq!(parse_pace("0"), Ok(PaceChange::To(Some(0))));
        assert_eq!(parse_pace("None"), Ok(PaceChange::To(None)));
        assert!(parse_pace("fast").unwrap_err().contains("64MiB"));
    }
}
