//! Flags for the server that a command talks to, and the connection to it.
//!
//! `--server` may be a list. Its servers must belong to one cluster, and the command talks to one that answers.

pub use super::address::parse_server;

use super::address::Addresses;
use crate::{
    client::{Client, ClientError, Identified},
    settings::read_text,
};
use clap::{ArgMatches, Args, Command, FromArgMatches, error::ErrorKind, parser::ValueSource};
use std::{
    cmp::Reverse,
    io,
    path::PathBuf,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Longest wait for a connection, in milliseconds; answers may take as long as the command's own deadline.
const CONNECT_MS: u64 = 3_000;
/// Longest deadline that a server accepts, plus time for the answer to arrive, in milliseconds.
const ANSWER_MS: u64 = clockwise_core::limits::MAX_TIMEOUT_MS + 2_000;
/// When one member of a list has answered, the others have this long. One that hangs must not delay every command.
const OTHERS: Duration = Duration::from_millis(300);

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
    pub(crate) fn new(server: String, password: Option<String>) -> ServerFlags {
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

    /// Connects. [`Client::address`] says to which server of a list.
    pub fn connect(&self) -> Result<Client, Box<dyn std::error::Error>> {
        Ok(connect(&self.server, self.password()?.as_deref())?)
    }
}

/// Connects to a server that the command line names, or to one of a list.
pub fn connect(server: &str, password: Option<&str>) -> Result<Client, ClientError> {
    let client = match server.contains(',') {
        true => choose(server, ask_all(server, password))?,
        false => Client::connect(server, password, Duration::from_millis(CONNECT_MS))?,
    };
    client.wait_up_to(Duration::from_millis(ANSWER_MS))
}

type Answer = Result<(Client, Identified), ClientError>;

/// Asks all servers of a list who they are, at the same time. Returns the answers in the order of the list.
fn ask_all(list: &str, password: Option<&str>) -> Vec<Answer> {
    let (send, arrived) = mpsc::channel();
    let mut answers: Vec<(usize, Answer)> = Vec::new();
    for (at, address) in list.split(',').enumerate() {
        let (send, server, password) = (send.clone(), address.to_owned(), password.map(str::to_owned));
        let ask = move || {
            let client = Client::connect(&server, password.as_deref(), Duration::from_millis(CONNECT_MS));
            // The command may have gone on with another server.
            let _ = send.send((at, client.and_then(Client::identified)));
        };
        if let Err(error) = thread::Builder::new().spawn(ask) {
            answers.push((at, Err(ClientError::Unreachable { address: address.to_owned(), error })));
        }
    }
    drop(send);
    let mut end: Option<Instant> = None;
    loop {
        let next = match end {
            Some(end) => arrived.recv_timeout(end.saturating_duration_since(Instant::now())).ok(),
            None => arrived.recv().ok(),
        };
        let Some((at, answer)) = next else { break };
        if answer.as_ref().is_ok_and(|(_, identified)| identified.cluster.is_some()) {
            end.get_or_insert_with(|| Instant::now() + OTHERS);
        }
        answers.push((at, answer));
    }
    answers.sort_by_key(|(at, _)| *at);
    answers.into_iter().map(|(_, answer)| answer).collect()
}

/// The first server with the newest layout. Fails if the servers belong to several clusters: which of them a command
/// changes must not depend on who is up.
fn choose(list: &str, answers: Vec<Answer>) -> Result<Client, ClientError> {
    let mut members =
        answers.iter().flatten().filter_map(|(client, it)| Some((client, it.cluster.as_ref()?)));
    if let Some((first, one)) = members.next()
        && let Some((second, other)) = members.find(|(_, cluster)| *cluster != one)
    {
        return Err(ClientError::WrongServer(format!(
            "{} belongs to cluster {one} and {} to cluster {other}: give --server the servers of one cluster",
            first.address(),
            second.address()
        )));
    }
    let (mut up, mut reasons, mut refusal) = (Vec::new(), Vec::new(), None);
    for answer in answers {
        match answer {
            Ok(server) => up.push(server),
            Err(error @ ClientError::Refused(_)) => refusal = refusal.or(Some(error)),
            Err(error) => reasons.push(error.to_string()),
        }
    }
    let best = up.into_iter().min_by_key(|(_, identified)| Reverse(identified.epoch));
    best.map(|(client, _)| client).ok_or_else(|| {
        let error = io::Error::other(format!("none of these servers answers: {}", reasons.join("; ")));
        refusal.unwrap_or(ClientError::Unreachable { address: list.to_owned(), error })
    })
}
