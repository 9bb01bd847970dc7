//! `wait`: polls until a server or its cluster is in a state. It changes nothing.

use crate::{
    flags::ServerFlags,
    out::{self, CommandResult},
};
use clap::{Args, ValueEnum};
use clockwise::settings::parse_ms;
use clockwise_admin::{
    Credentials,
    error::ErrorKind,
    findings::{no_quorum, not_ready, unhealthy, unsafe_to_stop, unstable},
    survey::{Survey, ask_first},
};
use std::{
    process::ExitCode,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Pause between two polls.
const POLL: Duration = Duration::from_millis(200);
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
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Goal {
    /// The server of --server takes requests
    Ready,
    /// It is ready, and sees a quorum for every slot
    Quorum,
    /// `status --check` finds nothing wrong in the cluster
    Healthy,
    /// The cluster is healthy, and no change is under way
    Stable,
    /// Requests would succeed without the server of --server
    SafeToStop,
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
        let Wait { state, timeout_ms, server } = self;
        let name = state.to_possible_value().expect("no state is hidden").get_name().to_owned();
        if timeout_ms == 0 {
            return Err("--timeout-ms must be at least 1".into());
        }
        if matches!(state, Goal::Ready | Goal::Quorum | Goal::SafeToStop) {
            server.one()?;
        }
        let credentials = server.credentials()?;
        let (began, limit) = (Instant::now(), Duration::from_millis(timeout_ms));
        // Poll in another thread, so that a frozen server cannot delay this thread beyond the timeout.
        let (sender, probes) = mpsc::sync_channel(0);
        thread::Builder::new().name("ask".to_owned()).spawn(move || {
            while sender.send(probe(state, &server, &credentials)).is_ok() {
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

fn probe(state: Goal, server: &ServerFlags, credentials: &Credentials) -> Probe {
    let first = match ask_first(&server.server, credentials) {
        Ok((_, first)) => first,
        Err(error) if error.kind == ErrorKind::Unavailable => return Probe::NotYet(error.message),
        Err(error) if error.message.contains("max number of clients") => return Probe::NotYet(error.message),
        Err(error) => return Probe::Hopeless(error.message),
    };
    let why = match state {
        Goal::Ready => not_ready(&first.view),
        Goal::Quorum => not_ready(&first.view).or_else(|| no_quorum(&first.view)),
        Goal::Healthy => unhealthy(&Survey::around(first, credentials)),
        Goal::Stable => unstable(&Survey::around(first, credentials)),
        Goal::SafeToStop => unsafe_to_stop(&Survey::around(first, credentials)),
    };
    why.map_or(Probe::Reached, Probe::NotYet)
}
