//! `import --follow`: keeps up with a Redis until a signal.

use crate::{cli::progress_line::ProgressLine, out};
use clockwise::system::signals::{self, Hangup};
use clockwise_transfer::{
    Error, ErrorKind, Result,
    follow::{Mirror, Mirrored},
    utc,
};
use std::sync::mpsc::{self, Receiver};

/// Why a follower ends.
enum StopCause {
    Request,
    Hangup,
}

/// The first signal is passed on. The second ends the process.
fn stop_signals() -> Result<Receiver<StopCause>> {
    let (send, stop) = mpsc::channel();
    let hung_up = send.clone();
    let hangup = Hangup::Fails(Box::new(move || {
        let _ = hung_up.send(StopCause::Hangup);
    }));
    let handle = move |earlier| {
        if earlier > 0 {
            out::complain("stopped at once: the cluster may lack the last writes");
            std::process::exit(1);
        }
        let _ = send.send(StopCause::Request);
    };
    signals::on_stop(hangup, handle)
        .map_err(|error| Error { kind: ErrorKind::Local, message: error.to_string() })?;
    Ok(stop)
}

pub(super) fn run(mut mirror: Mirror<'_>, follows: bool, line: &ProgressLine) -> Result<Mirrored> {
    let stop = stop_signals()?;
    let failure = |why: &str| Err(Error { kind: ErrorKind::Local, message: why.to_owned() });
    while follows || !mirror.has_copied() {
        line.print_warnings();
        let stepped = match stop.try_recv() {
            Ok(StopCause::Request) if mirror.has_copied() => break,
            Ok(StopCause::Request) => failure("stopped before all keys were copied"),
            Ok(StopCause::Hangup) => failure("the terminal has hung up: use nohup"),
            Err(_) => mirror.step(),
        };
        stepped.map_err(|error| match mirror.complete_at_ms() {
            Some(at_ms) => Error { message: format!("{error}. {}", moment(at_ms)), ..error },
            None => error,
        })?;
    }
    mirror.finish()
}

pub(super) fn moment(complete_at_ms: u64) -> String {
    format!("Followed the writes up to {}", utc::format(complete_at_ms))
}
