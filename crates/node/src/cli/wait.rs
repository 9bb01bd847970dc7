//! `wait`: polls until a server or its cluster is in a state. It changes nothing, but `safe-to-stop` takes the server's turn to stop.

use super::status_links;
use crate::{
    flags::{DEFAULT_SERVER, ServerFlags},
    out::{self, CommandResult},
};
use clap::{Args, ValueEnum};
use clockwise::settings::{listen_of_environment, parse_ms};
use clockwise_admin::{
    Credentials,
    client::{connect, is_ready},
    error::ErrorKind,
    findings::{no_quorum, unhealthy, unsafe_to_stop, unstable},
    survey::{Survey, ask_first},
};
use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs},
    process::ExitCode,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Pause between two polls.
const POLL: Duration = Duration::from_millis(200);
/// Longest wait for the answer of the HTTP port.
const HTTP_TIMEOUT: Duration = Duration::from_secs(2);
/// The exit code when the time is up.
const TIMED_OUT: u8 = 3;

/// Flags of `wait`.
#[derive(Args)]
#[command(
    after_help = "Exit codes: 0 the state is reached; 3 the time is up; 1 waiting cannot help, as with a wrong \
                        password. A server that does not answer yet is waited for."
)]
pub struct Wait {
    /// The state to wait for
    #[arg(long = "for", value_name = "STATE", value_enum, default_value_t = Goal::Healthy)]
    state: Goal,
    /// Longest wait, in milliseconds or with a unit, such as 30s
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "5m", value_parser = parse_ms)]
    timeout_ms: u64,
    /// Pause this long first, so that load balancers can drop a server before it stops. The timeout begins afterwards
    #[arg(long, visible_alias = "at-least", value_name = "TIME", default_value = "0", value_parser = parse_ms)]
    at_least_ms: u64,
    /// With `--for ready`: ask the HTTP port that the variables of `start` give, without TLS or a login. If it does not
    /// answer, ask --server
    #[arg(long)]
    local: bool,
    /// With `--for safe-to-stop`: give up when DNS says that this name does not exist, as after a deployment has been deleted
    #[arg(long, value_name = "NAME", env = "CLOCKWISE_WHILE_NAME_EXISTS")]
    while_name_exists: Option<String>,
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Goal {
    /// The server of --server takes requests
    Ready,
    /// It is ready, and sees a quorum for every slot
    Quorum,
    /// `status --check` finds nothing wrong in the cluster, except for full namespaces
    Healthy,
    /// The cluster is healthy, and no change is under way
    Stable,
    /// Requests would succeed without the server of --server. The others then do not count on it for 30 seconds
    SafeToStop,
    /// All servers have the same extra cluster secret
    ExtraSecret,
}

/// The result of one poll.
enum Probe {
    Reached,
    NotYet(String),
    Hopeless(String),
}

impl Wait {
    /// Returns when the state is reached or the time is up.
    pub fn run(self) -> CommandResult {
        let Wait { state, timeout_ms, at_least_ms, local, while_name_exists, mut server } = self;
        let name = state.to_possible_value().expect("no state is hidden").get_name().to_owned();
        if timeout_ms == 0 {
            return Err("--timeout-ms must be at least 1".into());
        }
        if matches!(state, Goal::Ready | Goal::Quorum | Goal::SafeToStop) {
            server.one()?;
        }
        if local && state != Goal::Ready {
            return Err("--local needs --for ready".into());
        }
        let listen = local.then(listen_of_environment).transpose()?;
        if let Some(listen) = listen.as_ref()
            && server.server == DEFAULT_SERVER
        {
            server.server = reachable(listen.cluster).to_string();
        }
        let http = listen.map(|listen| reachable(listen.http));
        // The pause comes first, because a state that was reached before it may be over afterwards.
        thread::sleep(Duration::from_millis(at_least_ms));
        let credentials = server.credentials()?;
        let (began, limit) = (Instant::now(), Duration::from_millis(timeout_ms));
        // Poll in another thread, so that a frozen server cannot delay this thread beyond the timeout.
        let (sender, probes) = mpsc::sync_channel(0);
        thread::Builder::new().name("ask".to_owned()).spawn(move || {
            let name = while_name_exists.as_deref().filter(|_| state == Goal::SafeToStop);
            let ask = || match (
                http.and_then(probe_http).unwrap_or_else(|| probe(state, &server, &credentials)),
                name,
            ) {
                (Probe::NotYet(_), Some(name)) if is_unknown_name(name) => {
                    Probe::Hopeless(format!("{name} does not exist"))
                }
                (probe, _) => probe,
            };
            while sender.send(ask()).is_ok() {
                thread::sleep(POLL);
            }
        })?;
        let mut last = "no answer yet".to_owned();
        while let Some(probe) =
            limit.checked_sub(began.elapsed()).and_then(|left| probes.recv_timeout(left).ok())
        {
            match probe {
                Probe::Reached => return out::done(name),
                Probe::NotYet(why) => last = why,
                Probe::Hopeless(why) => return Err(why.into()),
            }
        }
        out::complain(&format!("the state `{name}` was not reached in {timeout_ms} ms: {last}"));
        Ok(ExitCode::from(TIMED_OUT))
    }
}

/// A name server that fails or is silent does not count. The standard library tells the cases apart only in the message of glibc.
fn is_unknown_name(name: &str) -> bool {
    (name, 0).to_socket_addrs().is_err_and(|error| error.to_string().contains("Name or service not known"))
}

/// The address at which this machine reaches a socket that may listen on all addresses.
fn reachable(socket: SocketAddr) -> SocketAddr {
    match socket {
        _ if !socket.ip().is_unspecified() => socket,
        SocketAddr::V4(_) => (Ipv4Addr::LOCALHOST, socket.port()).into(),
        SocketAddr::V6(_) => (Ipv6Addr::LOCALHOST, socket.port()).into(),
    }
}

/// `None` without an answer: a flag of the server may have moved the port.
fn probe_http(http: SocketAddr) -> Option<Probe> {
    Some(is_ready(&http.to_string(), HTTP_TIMEOUT).ok()?.map_or_else(Probe::NotYet, |()| Probe::Reached))
}

fn probe(state: Goal, server: &ServerFlags, credentials: &Credentials) -> Probe {
    let first = match ask_first(&server.server, credentials) {
        Ok((_, first)) => first,
        Err(error) if error.kind == ErrorKind::Unavailable => return Probe::NotYet(error.message),
        Err(error) if error.message.contains("max number of clients") => return Probe::NotYet(error.message),
        Err(error) => return Probe::Hopeless(error.message),
    };
    let why = match state {
        Goal::Ready => first.view.health.not_ready,
        Goal::Quorum => first.view.health.not_ready.clone().or_else(|| no_quorum(&first.view)),
        Goal::Healthy => unhealthy(&Survey::around(first, credentials)),
        Goal::Stable => unstable(&Survey::around(first, credentials)),
        Goal::SafeToStop => unsafe_to_stop(&Survey::around(first, credentials)).or_else(|| {
            let refusal = connect(&server.server, credentials).and_then(|mut client| client.ask_to_stop());
            refusal.unwrap_or_else(|error| Some(error.message))
        }),
        Goal::ExtraSecret => status_links::extra_secret_missing(&Survey::around(first, credentials)),
    };
    why.map_or(Probe::Reached, Probe::NotYet)
}
