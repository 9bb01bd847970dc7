//! Flags for the server that a command talks to, and the connection to it.
//!
//! `--server` may be a list. Its servers must belong to one cluster, and the command talks to one that answers.

use super::out;
use clap::{ArgMatches, Args, Command, FromArgMatches, error::ErrorKind, parser::ValueSource};
use clockwise::settings::{parse_ms, read_text};
use clockwise_admin::{
    address::Addresses,
    client::{Client, ClientError, connect},
    contacts::Contact,
    members::Members,
};
use std::{
    error::Error,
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
struct TypedServer {
    /// Cluster or plain port of any server, also as redis://:PASSWORD@HOST:PORT. Of several, separated by commas, one
    /// that answers is used
    #[arg(long, value_name = "HOST:PORT", env = "CLOCKWISE_SERVER", hide_env_values = true)]
    #[arg(default_value = "127.0.0.1:7001", value_parser = Addresses::parse)]
    server: Vec<Addresses>,
    #[command(flatten)]
    password: Password,
}

/// The server that a command talks to.
#[derive(Clone)]
pub struct ServerFlags {
    /// `HOST:PORT`, or several with commas between them, as [`connect`] takes them. It has no password, and may be shown.
    pub server: String,
    password: Password,
}

impl Args for ServerFlags {
    fn augment_args(command: Command) -> Command {
        TypedServer::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        TypedServer::augment_args_for_update(command)
    }
}

impl FromArgMatches for ServerFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<ServerFlags, clap::Error> {
        let TypedServer { server, password } = TypedServer::from_arg_matches(matches)?;
        let all = Addresses::join(server.into_iter().map(Ok))
            .map_err(|why| clap::Error::raw(ErrorKind::ValueValidation, format!("--server: {why}\n")))?;
        let is_flag = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        // The password of a URL wins, unless the URL is from the environment and a flag gives another.
        let overruled = !is_flag("server") && (is_flag("password") || is_flag("password_file"));
        let server = all.servers.join(",");
        Ok(match all.password.filter(|_| !overruled) {
            Some(of_url) => ServerFlags::new(server, Some(of_url)),
            None => ServerFlags { server, password },
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        ServerFlags::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl ServerFlags {
    /// This server, with this password.
    fn new(server: String, password: Option<String>) -> ServerFlags {
        ServerFlags { server, password: Password { password, password_file: None } }
    }

    /// The password, if there is one.
    pub fn password(&self) -> io::Result<Option<String>> {
        self.password.read()
    }

    /// The address, for a command that is about one certain server. With a list it would be about whichever answers.
    pub(super) fn one(&self) -> Result<&str, String> {
        match self.server.contains(',') {
            true => Err(format!(
                "this command is about one server: give --server one address, not {}",
                self.server
            )),
            false => Ok(&self.server),
        }
    }

    /// Asks the server who the members of its cluster are.
    pub(super) fn members(&self) -> Result<Members, Box<dyn std::error::Error>> {
        Members::of(&self.server, self.password()?)
    }

    /// Connects. [`Client::address`] says to which server of a list.
    pub fn connect(&self) -> Result<Client, Box<dyn std::error::Error>> {
        Ok(connect(&self.server, self.password()?.as_deref())?)
    }
}

/// Pause between two attempts to reach a server that is starting.
const AGAIN: Duration = Duration::from_millis(100);
/// After so long the user is told for which server the command waits.
const TELL: Duration = Duration::from_secs(2);

/// Flags that name all servers of a cluster.
#[derive(Args)]
pub(super) struct AllServers {
    /// Cluster or plain port of every server, also as redis://:PASSWORD@HOST:PORT. Separate them by commas, or repeat the
    /// flag
    #[arg(long = "server", value_name = "HOST:PORT", required = true, num_args = 1.., value_parser = Addresses::parse)]
    servers: Vec<Addresses>,
    /// How long to wait for servers that are still starting, such as 2m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_ms)]
    timeout_ms: u64,
    #[command(flatten)]
    password: Password,
}

impl AllServers {
    /// Connects to each server as soon as it answers, and asks for its identity.
    pub(super) fn contact(self) -> Result<Vec<Contact>, Box<dyn Error>> {
        let Addresses { servers, password } = Addresses::join(self.servers.into_iter().map(Ok))?;
        let password = if password.is_some() { password } else { self.password.read()? };
        let (began, limit) = (Instant::now(), Duration::from_millis(self.timeout_ms));
        let one = |server: &String| {
            let mut told = false;
            loop {
                match Contact::with(server, password.as_deref()) {
                    Ok(contact) => return Ok(contact),
                    Err(error @ ClientError::Unreachable { .. }) if began.elapsed() < limit => {
                        if began.elapsed() > TELL && !std::mem::replace(&mut told, true) {
                            out::complain(&format!("waiting for {error}"));
                        }
                        sleep(AGAIN);
                    }
                    Err(error @ ClientError::Unreachable { .. }) => {
                        return Err(format!(
                            "{error}. --timeout-ms waits longer for a server that is starting"
                        ));
                    }
                    Err(error @ ClientError::Refused(_)) => return Err(format!("{server}: {error}")),
                    Err(error) => return Err(error.to_string()),
                }
            }
        };
        Ok(servers.iter().map(one).collect::<Result<_, _>>()?)
    }
}
