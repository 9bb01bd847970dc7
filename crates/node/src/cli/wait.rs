//! `wait`: asks again and again until a server or its cluster is in a state. It changes nothing.

use super::{
    Done,
    findings::{Findings, incomplete_slots, no_quorum, not_ready},
    out,
    server::ServerFlags,
    survey::{Survey, ask_first},
};
use clap::{Args, ValueEnum};
use clockwise::settings::parse_ms;
use clockwise_admin::client::ClientError;
use std::{
    process::ExitCode,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

/// Pause between two rounds of questions.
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
    #[arg(long = "for", value_name = "STATE", value_enum, default_value_t = State::Healthy)]
    state: State,
    /// Longest wait, in milliseconds or with a unit, such as 30s
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "5m", value_parser = parse_ms)]
    timeout_ms: u64,
    #[command(flatten)]
    server: ServerFlags,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum State {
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

/// The result of one round of questions.
enum Look {
    Reached,
    NotYet(String),
    Hopeless(String),
}

impl Wait {
    /// Returns when the state is reached or the time is up.
    pub fn run(self) -> Done {
        let Wait { state, timeout_ms, server } = self;
        let name = state.to_possible_value().expect("no state is hidden").get_name().to_owned();
        if timeout_ms == 0 {
            return Err("--timeout-ms must be at least 1".into());
        }
        if matches!(state, State::Ready | State::Quorum | State::SafeToStop) {
            server.one()?;
        }
        let password = server.password()?;
        let (began, limit) = (Instant::now(), Duration::from_millis(timeout_ms));
        // Another thread asks, so that a server that is frozen cannot make this take longer than the limit.
        let (sender, looks) = mpsc::sync_channel(0);
        thread::Builder::new().name("ask".to_owned()).spawn(move || {
            while sender.send(look(state, &server, password.as_deref())).is_ok() {
                thread::sleep(POLL);
            }
        })?;
        let mut last = "no answer yet".to_owned();
        while let Some(look) =
            limit.checked_sub(began.elapsed()).and_then(|left| looks.recv_timeout(left).ok())
        {
            match look {
                Look::Reached => return Ok(out::line(&name).map(|()| ExitCode::SUCCESS)?),
                Look::NotYet(why) => last = why,
                Look::Hopeless(why) => return Err(why.into()),
            }
        }
        out::complain(&format!("the state `{name}` was not reached in {timeout_ms} ms: {last}"));
        Ok(ExitCode::from(TIMED_OUT))
    }
}

fn look(state: State, server: &ServerFlags, password: Option<&str>) -> Look {
    let asked = match ask_first(server) {
        Ok((_, asked)) => asked,
        Err(error) => {
            return match error.downcast_ref() {
                Some(ClientError::Refused(text)) if text.contains("max number of clients") => {
                    Look::NotYet(error.to_string())
                }
                Some(ClientError::Refused(_) | ClientError::Strange { .. } | ClientError::WrongServer(_)) => {
                    Look::Hopeless(error.to_string())
                }
                _ => Look::NotYet(error.to_string()),
            };
        }
    };
    let why = match state {
        State::Ready => not_ready(&asked.1),
        State::Quorum => not_ready(&asked.1).or_else(|| no_quorum(&asked.1)),
        State::Healthy => unhealthy(&Survey::around(asked, password)),
        State::Stable => unstable(&Survey::around(asked, password)),
        State::SafeToStop => unsafe_to_stop(&Survey::around(asked, password)),
    };
    why.map_or(Look::Reached, Look::NotYet)
}

fn unhealthy(survey: &Survey) -> Option<String> {
    Findings::of(survey).reasons().next().map(str::to_owned)
}

fn unstable(survey: &Survey) -> Option<String> {
    if survey.changes() {
        return Some("a change of the cluster is under way: see `clockwise cluster status`".to_owned());
    }
    let epoch = survey.asked.1.identity.epoch;
    let other = survey.views().find(|(_, view)| view.identity.epoch != epoch);
    let other = other.map(|(name, view)| format!("{name} has epoch {}, not {epoch}", view.identity.epoch));
    other.or_else(|| unhealthy(survey))
}

fn unsafe_to_stop(survey: &Survey) -> Option<String> {
    let asked = &survey.asked.1;
    let Some(health) = &asked.health else {
        // An older server cannot tell. A healthy cluster can do without one of three owners.
        let few = survey.record.as_ref().is_some_and(|record| record.layout().replicas() < 3);
        return if few { Some("keys have fewer than 3 replicas".to_owned()) } else { unstable(survey) };
    };
    // Gossip does not tell that an older server is being filled.
    let mut older = survey.views().filter(|(_, view)| view.health.is_none());
    let filling = older.find(|(_, view)| incomplete_slots(view, false) > 0);
    let filling = filling.map(|(name, _)| format!("{name} has slots that are being filled"));
    // A server that has just started may reach this one, and not yet the others.
    let others = survey.views().filter(|(name, _)| Some(*name) != asked.name());
    let mut unready = others.filter_map(|(name, view)| Some(format!("{name}: {}", no_quorum(view)?)));
    health.not_safe_to_stop.clone().or(filling).or_else(|| unready.next())
}
