//! Flags that several commands share: the servers to talk to, and their password.
//!
//! `--server` may be a list. Its servers must belong to one cluster, and the command talks to one that answers.

use crate::out::{self, CommandResult};
use clap::{ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};
use clockwise::settings::{parse_ms, read_text};
use clockwise_admin::{
    address::ServerList,
    client::{Client, connect},
    contacts::Contact,
    error::ErrorKind,
    members::Members,
};
use serde_json::Value;
use std::{
    io,
    path::PathBuf,
    thread::sleep,
    time::{Duration, Instant},
};

/// Largest password file, in bytes. A larger file is certainly not a password.
const PASSWORD_FILE_BYTES: u64 = 64 * 1024;

/// A password, from a flag, the environment or a file.
#[derive(Args, Clone)]
pub struct Password {
    /// Password of the servers. Others on this machine can see flags: prefer the environment or a file
    #[arg(long, value_name = "TEXT", env = "CLOCKWISE_PASSWORD", hide_env_values = true)]
    pub password: Option<String>,
    /// File with the password
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_PASSWORD_FILE", conflicts_with = "password")]
    pub password_file: Option<PathBuf>,
}

impl Password {
    /// The password, if there is one.
    pub fn read(&self) -> io::Result<Option<String>> {
        let Some(path) = &self.password_file else { return Ok(self.password.clone()) };
        let text = read_text(path, PASSWORD_FILE_BYTES)
            .map_err(|why| io::Error::other(format!("--password-file {}: {why}", path.display())))?;
        Ok(Some(text.trim_end_matches(['\r', '\n']).to_owned()))
    }
}

/// The flags as they are typed.
#[derive(Args)]
struct RawServerFlags {
    /// Cluster or plain port of any server, also as redis://:PASSWORD@HOST:PORT. Of several, separated by commas, one
    /// that answers is used
    #[arg(long, value_name = "HOST:PORT", env = "CLOCKWISE_SERVER", hide_env_values = true)]
    #[arg(default_value = "127.0.0.1:7001", value_parser = ServerList::parse)]
    server: Vec<ServerList>,
    #[command(flatten)]
    password: Password,
}

/// The server that a command talks to.
#[derive(Clone)]
pub struct ServerFlags {
    /// `HOST:PORT`, or a comma-separated list, as [`connect`] takes it. It contains no password, so it is safe to print.
    pub server: String,
    password: Password,
}

impl Args for ServerFlags {
    fn augment_args(command: Command) -> Command {
        RawServerFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        RawServerFlags::augment_args_for_update(command)
    }
}

impl FromArgMatches for ServerFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ServerFlags, clap::Error> {
        let RawServerFlags { server, password } = RawServerFlags::from_arg_matches(matches)?;
        let all = ServerList::join(server.into_iter().map(Ok)).map_err(|why| {
            clap::Error::raw(clap::error::ErrorKind::ValueValidation, format!("--server: {why}\n"))
        })?;
        let is_flag = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        // The password of a URL wins, unless the URL is from the environment and a flag gives another.
        let overruled = !is_flag("server") && (is_flag("password") || is_flag("password_file"));
        let of_url = all
            .password
            .filter(|_| !overruled)
            .map(|text| Password { password: Some(text), password_file: None });
        Ok(ServerFlags { server: all.servers.join(","), password: of_url.unwrap_or(password) })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        ServerFlags::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl ServerFlags {
    /// The password, if there is one.
    pub fn password(&self) -> io::Result<Option<String>> {
        self.password.read()
    }

    /// The address, for a command that targets one specific server. Fails for a list, where any server might answer.
    pub fn one(&self) -> Result<&str, String> {
        match self.server.contains(',') {
            true => Err(format!(
                "this command is about one server: give --server one address, not {}",
                self.server
            )),
            false => Ok(&self.server),
        }
    }

    /// Asks the server who the members of its cluster are.
    pub fn members(&self) -> CommandResult<Members> {
        Ok(Members::of(&self.server, self.password()?)?)
    }

    /// Connects to the server, or to one of the list. [`Client::address`] says which.
    pub fn connect(&self) -> CommandResult<Client> {
        Ok(connect(&self.server, self.password()?.as_deref())?)
    }
}

/// Pause between two attempts to reach a server that is starting.
const RETRY: Duration = Duration::from_millis(100);
/// After this time, the command prints which server it waits for.
const WARN_AFTER: Duration = Duration::from_secs(2);

/// Flags that name all servers of a cluster.
#[derive(Args)]
pub struct AllServers {
    /// Cluster or plain port of every server, also as redis://:PASSWORD@HOST:PORT. Separate them by commas, or repeat the
    /// flag
    #[arg(long = "server", value_name = "HOST:PORT", required = true, num_args = 1.., value_parser = ServerList::parse)]
    servers: Vec<ServerList>,
    /// How long to wait for servers that are still starting, such as 2m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_ms)]
    timeout_ms: u64,
    #[command(flatten)]
    password: Password,
}

impl AllServers {
    /// Connects to each server as soon as it answers, and asks for its identity.
    pub fn contact(self) -> CommandResult<Vec<Contact>> {
        let ServerList { servers, password } = ServerList::join(self.servers.into_iter().map(Ok))?;
        let password = if password.is_some() { password } else { self.password.read()? };
        let (began, limit) = (Instant::now(), Duration::from_millis(self.timeout_ms));
        let contact = |server: &String| {
            let mut warned = false;
            loop {
                let error = match Contact::open(server, password.as_deref()) {
                    Err(error) if error.kind == ErrorKind::Unavailable => error,
                    result => return Ok(result?),
                };
                if began.elapsed() >= limit {
                    return Err(
                        format!("{error}. --timeout-ms waits longer for a server that is starting").into()
                    );
                }
                if began.elapsed() > WARN_AFTER && !std::mem::replace(&mut warned, true) {
                    out::complain(&format!("waiting for {error}"));
                }
                sleep(RETRY);
            }
        };
        servers.iter().map(contact).collect()
    }
}

/// Flags of the subcommands of `cluster` and `autoscale`.
#[derive(Args)]
pub struct ReportFlags {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub server: ServerFlags,
}

impl ReportFlags {
    /// Prints `json` with `--json`, otherwise `text`.
    pub fn print(&self, json: Value, text: impl FnOnce() -> String) -> CommandResult<()> {
        Ok(out::line(if self.json { format!("{json:#}") } else { text() })?)
    }
}
