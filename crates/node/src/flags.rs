//! Flags that several commands share: the servers to talk to, and how to connect and log in.
//!
//! `--server` may be a list. Its servers must belong to one cluster, and the command talks to one that answers.

use crate::out::{self, CommandResult};
use clap::{ArgMatches, Args, Command, FromArgMatches, builder::BoolishValueParser, parser::ValueSource};
use clockwise::settings::{outer_space_warning, parse_ms, read_text};
use clockwise_admin::{
    Credentials,
    address::ServerList,
    client::{Client, connect},
    contacts::Contact,
    error::ErrorKind,
    members::Members,
};
use clockwise_core::records::key::Database;
use clockwise_tls::client::Connector;
use serde_json::Value;
use std::{
    io,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

/// The server of a command that names none.
pub const DEFAULT_SERVER: &str = "127.0.0.1:7001";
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
        read_secret_file("--password-file", path).map(Some)
    }
}

/// Reads a password or a secret, without the line end that editors add. `flag` names the file in errors.
pub fn read_secret_file(flag: &str, path: &Path) -> io::Result<String> {
    let text = read_text(path, PASSWORD_FILE_BYTES)
        .map_err(|why| io::Error::other(format!("{flag} {}: {why}", path.display())))?;
    let secret = text.trim_end_matches(['\r', '\n']);
    if let Some(warning) = outer_space_warning(&format!("the text in {flag}"), secret) {
        // Some commands read the file for each connection.
        static WARNED: std::sync::Once = std::sync::Once::new();
        WARNED.call_once(|| crate::out::complain(&format!("warning: {warning}")));
    }
    Ok(secret.to_owned())
}

/// Reads the cluster secret for a login.
pub fn read_login_secret(flag: &str, path: &Path) -> CommandResult<Vec<u8>> {
    let secret = read_secret_file(flag, path)?;
    if secret.is_empty() {
        return Err(format!("{flag} {}: it is empty", path.display()).into());
    }
    Ok(secret.into_bytes())
}

/// Reads the name of a namespace.
pub fn parse_namespace(name: &str) -> Result<String, String> {
    clockwise_wire::namespace::check_name(name).map(|()| name.to_owned())
}

/// User, password and TLS. The variables differ from those of `start`, so that one environment serves both.
#[derive(Args, Clone)]
struct LoginFlags {
    /// User to log in as [default: `default`, or the user that --cert names]
    #[arg(long, value_name = "NAME", env = "CLOCKWISE_USER")]
    user: Option<String>,
    #[command(flatten)]
    password: Password,
    /// File with the cluster secret: log in with all rights by proving it, instead of a password. Ignored if a user is named
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_LOGIN_SECRET_FILE")]
    login_secret_file: Option<PathBuf>,
    /// Connect with TLS. rediss://, --cacert and --cert imply it
    #[arg(long, env = "CLOCKWISE_CLIENT_TLS", value_parser = BoolishValueParser::new())]
    tls: bool,
    /// Certificates of the CAs to trust, as PEM [default: those of the system]
    #[arg(long, value_name = "FILE", env = "CLOCKWISE_CACERT")]
    cacert: Option<PathBuf>,
    /// Client certificate, as PEM
    #[arg(long = "cert", value_name = "FILE", env = "CLOCKWISE_CLIENT_CERT")]
    client_cert: Option<PathBuf>,
    /// Private key of --cert, as PEM [default: the file of --cert]
    #[arg(long = "key", value_name = "FILE", env = "CLOCKWISE_CLIENT_KEY", requires = "client_cert")]
    client_key: Option<PathBuf>,
}

impl LoginFlags {
    /// Takes user, password and TLS from the URLs, where they have one.
    fn overruled_by(mut self, urls: &ServerList) -> LoginFlags {
        self.user = urls.user.clone().or(self.user);
        if urls.password.is_some() {
            self.password = Password { password: urls.password.clone(), password_file: None };
        }
        self.tls |= urls.tls == Some(true);
        self
    }

    /// Reads the files of TLS, if it is on.
    fn connector(&self) -> CommandResult<Option<Connector>> {
        let identity =
            self.client_cert.as_deref().map(|cert| (cert, self.client_key.as_deref().unwrap_or(cert)));
        let is_on = self.tls || self.cacert.is_some() || identity.is_some();
        Ok(is_on.then(|| Connector::new(self.cacert.as_deref(), identity)).transpose()?)
    }

    fn read(&self) -> CommandResult<Credentials> {
        let (user, password) = (self.user.clone().filter(|user| !user.is_empty()), self.password.read()?);
        if user.as_ref().is_some_and(|user| user != "default")
            && password.is_none()
            && self.client_cert.is_none()
        {
            // The name is not shown: it may be a password in the wrong place of a URL.
            let why = "a user needs a password: give --password-file FILE, or write rediss://USER:PASSWORD@HOST:PORT";
            return Err(why.into());
        }
        let mut secrets = Vec::new();
        if let Some(path) = self.login_secret_file.as_ref()
            && user.is_none()
        {
            secrets.push(read_login_secret("--login-secret-file", path)?);
        }
        Ok(Credentials { user, password, secrets, tls: self.connector()?, ..Credentials::default() })
    }
}

/// The flags as they are typed.
#[derive(Args)]
struct RawServerFlags {
    /// Cluster or plain port of any server, also as redis[s]://USER:PASSWORD@HOST:PORT. Of several, separated by commas,
    /// one that answers is used
    #[arg(long, value_name = "HOST:PORT", env = "CLOCKWISE_SERVER", hide_env_values = true)]
    #[arg(default_value = DEFAULT_SERVER, value_parser = ServerList::parse)]
    server: Vec<ServerList>,
    #[command(flatten)]
    login: LoginFlags,
}

/// The server that a command talks to.
#[derive(Clone)]
pub struct ServerFlags {
    /// `HOST:PORT`, or a comma-separated list, as [`connect`] takes it. It contains no password, so it is safe to print.
    pub server: String,
    /// The database that the URL names. Only commands on keys select it.
    pub database: Option<u8>,
    /// See [`KeyspaceFlags`].
    namespace: Option<String>,
    login: LoginFlags,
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
        let RawServerFlags { server, login } = RawServerFlags::from_arg_matches(matches)?;
        let mut all = ServerList::join(server.into_iter().map(Ok)).map_err(|why| {
            clap::Error::raw(clap::error::ErrorKind::ValueValidation, format!("--server: {why}\n"))
        })?;
        let is_flag = |id| matches.value_source(id) == Some(ValueSource::CommandLine);
        // User and password of a URL win, unless the URL is from the environment and a flag gives another.
        if !is_flag("server") {
            if is_flag("password") || is_flag("password_file") {
                all.password = None;
            }
            // The password in the URL is that of the URL's user.
            if is_flag("user") && login.user.as_deref() != Some(all.user.as_deref().unwrap_or("default")) {
                (all.user, all.password) = (None, None);
            }
        }
        Ok(ServerFlags {
            server: all.servers.join(","),
            database: all.database,
            namespace: None,
            login: login.overruled_by(&all),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        ServerFlags::from_arg_matches(matches).map(|flags| *self = flags)
    }
}

impl ServerFlags {
    /// How to connect and log in. Reads the files that the flags name.
    pub fn credentials(&self) -> CommandResult<Credentials> {
        Ok(Credentials { namespace: self.namespace.clone(), ..self.login.read()? })
    }

    /// Only the TLS of [`credentials`](ServerFlags::credentials), for a login without a user.
    pub fn connector(&self) -> CommandResult<Option<Connector>> {
        self.login.connector()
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
        Ok(Members::of(&self.server, self.credentials()?)?)
    }

    /// Connects to the server, or to one of the list. [`Client::address`] says which.
    pub fn connect(&self) -> CommandResult<Client> {
        Ok(connect(&self.server, &self.credentials()?)?)
    }
}

/// The server and the keyspace of a command on keys.
#[derive(Args)]
pub struct KeyspaceFlags {
    /// Work in this namespace, as an administrator. The URL or port of a namespace needs no flag
    #[arg(long, value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    server: ServerFlags,
}

impl KeyspaceFlags {
    /// The value of `--namespace`.
    pub fn namespace(&self) -> Option<&str> {
        self.namespace.as_deref()
    }

    /// The flags of the server, whose connections enter the namespace.
    pub fn server(&self) -> ServerFlags {
        ServerFlags { namespace: self.namespace.clone(), ..self.server.clone() }
    }
}

/// The server and the database of a command on a key.
#[derive(Args)]
pub struct DatabaseFlags {
    /// Database of the key, 0 to 15 [default: the one in the URL of --server, else 0]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..Database::COUNT as i64))]
    db: Option<u8>,
    #[command(flatten)]
    keyspace: KeyspaceFlags,
}

impl DatabaseFlags {
    /// Like [`ServerFlags::connect`], and selects the database.
    pub fn connect_to_database(&self) -> CommandResult<Client> {
        let server = self.keyspace.server();
        let database = self.db.or(server.database).unwrap_or(0);
        Ok(connect(&server.server, &Credentials { database, ..server.credentials()? })?)
    }
}

/// Pause between two attempts to reach a server that is starting.
const RETRY: Duration = Duration::from_millis(100);
/// After this time, the command prints which server it waits for.
const WARN_AFTER: Duration = Duration::from_secs(2);

/// Flags that name all servers of a cluster.
#[derive(Args)]
pub struct AllServers {
    /// Cluster or plain port of every server, also as redis[s]://USER:PASSWORD@HOST:PORT. Separate them by commas, or
    /// repeat the flag
    #[arg(long = "server", value_name = "HOST:PORT", required = true, num_args = 1.., value_parser = ServerList::parse)]
    servers: Vec<ServerList>,
    /// How long to wait for servers that are still starting, such as 2m
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = parse_ms)]
    timeout_ms: u64,
    #[command(flatten)]
    login: LoginFlags,
}

impl AllServers {
    /// The `HOST:PORT` of each server, and how to connect and log in.
    pub fn read(&self) -> CommandResult<(Vec<String>, Credentials)> {
        let all = ServerList::join(self.servers.iter().cloned().map(Ok))?;
        let credentials = self.login.clone().overruled_by(&all).read()?;
        Ok((all.servers, credentials))
    }

    /// How long to wait for servers.
    pub fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    /// Connects to each server as soon as it answers, and asks for its identity.
    pub fn contact(&self) -> CommandResult<Vec<Contact>> {
        let (servers, credentials) = self.read()?;
        let (began, limit) = (Instant::now(), self.timeout());
        let contact = |server: &String| {
            let mut warned = false;
            loop {
                let error = match Contact::open(server, &credentials) {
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

/// Flags of the subcommands of `cluster`, `autoscale` and `user`.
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
