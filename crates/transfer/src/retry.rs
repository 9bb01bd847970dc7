//! Which failures a transfer retries, how long it pauses, and when it gives up.
//!
//! Retries are safe: reads change nothing, and an entry replaces whatever an earlier attempt has left.

use crate::{Cluster, Error, ErrorKind, Progress, ReplyError, Result, cluster::AVOID_FAILED};
use clockwise_admin::{amounts::span, client::Client};
use clockwise_wire::resp::Reply;
use std::{
    thread,
    time::{Duration, Instant},
};

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// An error, and the server that has caused it. `None`: no server could be reached.
#[derive(Debug)]
pub(crate) struct Setback {
    pub(crate) server: Option<String>,
    pub(crate) error: Error,
}

impl Setback {
    pub(crate) fn at(server: &str, error: Error) -> Setback {
        Setback { server: Some(server.to_owned()), error }
    }

    /// Whether another attempt may succeed.
    pub(crate) fn may_pass(&self) -> bool {
        match &self.error.kind {
            ErrorKind::Unavailable | ErrorKind::WrongServer => true,
            ErrorKind::Refused(reply) => ReplyError::decode(reply).may_pass(),
            _ => false,
        }
    }
}

impl From<Error> for Setback {
    fn from(error: Error) -> Setback {
        Setback { server: None, error }
    }
}

/// Growing pauses between attempts, up to a limit on the time since the last success.
#[derive(Debug)]
pub(crate) struct Backoff {
    patience: Duration,
    progress: Progress,
    failing_since: Option<Instant>,
    pause: Duration,
}

impl Backoff {
    pub(crate) fn new(patience: Duration, progress: &Progress) -> Backoff {
        Backoff { patience, progress: progress.clone(), failing_since: None, pause: FIRST_PAUSE }
    }

    pub(crate) fn succeeded(&mut self) {
        if self.failing_since.take().is_some() {
            self.pause = FIRST_PAUSE;
            self.progress.set_obstacle(None);
        }
    }

    /// Pauses before the next attempt, or returns the error if there is none.
    pub(crate) fn failed(&mut self, error: Error) -> Result<()> {
        let waited = self.failing_since.get_or_insert_with(Instant::now).elapsed();
        if waited >= self.patience {
            return Err(error.context(format_args!("gave up after {}", span(waited.as_millis() as u64))));
        }
        self.progress.set_obstacle(Some(error.message));
        thread::sleep(self.pause);
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        Ok(())
    }
}

/// The failures of one stream of requests to a cluster since its last success.
#[derive(Debug)]
pub(crate) struct Retry {
    cluster: Cluster,
    backoff: Backoff,
}

impl Retry {
    pub(crate) fn new(cluster: &Cluster, progress: &Progress) -> Retry {
        Retry { cluster: cluster.clone(), backoff: Backoff::new(cluster.patience(), progress) }
    }

    pub(crate) fn succeeded(&mut self) {
        self.backoff.succeeded();
    }

    /// This time went into requests that have succeeded, so it is no part of a failure.
    pub(crate) fn discount(&mut self, time: Duration) {
        self.backoff.failing_since = self.backoff.failing_since.map(|since| since + time);
    }

    /// Prepares the next attempt, or returns the error if there is none.
    pub(crate) fn failed(&mut self, setback: Setback) -> Result<()> {
        let may_pass = setback.may_pass();
        let Setback { server, error } = setback;
        if !may_pass {
            return Err(error);
        }
        // Other servers would pass the load on to the same owners.
        if let Some(server) = server.filter(|_| !error.is(ReplyError::Overloaded)) {
            self.cluster.avoid(&server, AVOID_FAILED);
        }
        self.backoff.failed(error)?;
        self.cluster.refresh();
        self.cluster.check_not_replaced()
    }

    /// Repeats an idempotent request, each time on a new connection.
    pub(crate) fn call<T>(&mut self, request: impl Fn(&mut Client) -> Result<T>) -> Result<T> {
        self.call_on(&mut None, request)
    }

    /// The same, but begins on the connection in `kept`, and leaves the one that has worked there.
    pub(crate) fn call_on<T>(
        &mut self,
        kept: &mut Option<Client>,
        request: impl Fn(&mut Client) -> Result<T>,
    ) -> Result<T> {
        loop {
            let client = kept.take().map_or_else(|| self.cluster.client(), Ok);
            let answer = client.map_err(Setback::from).and_then(|mut client| {
                let answer = request(&mut client).map_err(|error| Setback::at(client.address(), error))?;
                *kept = Some(client);
                Ok(answer)
            });
            match answer {
                Err(setback) if setback.may_pass() => self.failed(setback)?,
                answer => {
                    self.succeeded();
                    return answer.map_err(|setback| setback.error);
                }
            }
        }
    }
}

impl Cluster {
    /// Sends an idempotent command to any server that answers.
    pub fn call(&self, words: &[&str]) -> Result<Reply> {
        Retry::new(self, &Progress::default()).call(|client| client.call_words(words))
    }
}
