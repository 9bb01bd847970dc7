//! `import --follow`: keeps up with a Redis until a signal.

use crate::{cli::progress_line::ProgressLine, out};
use clockwise::signals::{self, Hangup};
use clockwise_transfer::{
    Error, ErrorKind, Result,
    follow::{Mirror, Mirrored},
};
use std::sync::mpsc::{self, Receiver};

/// The first signal is passed on. The second ends the process.
fn stop_signals() -> Result<Receiver<()>> {
    let (send, stop) = mpsc::channel();
    let handle = move |earlier| {
        if earlier > 0 {
            out::complain("stopped at once: the cluster may lack the last writes");
            std::process::exit(1);
        }
        let _ = send.send(());
    };
    signals::on_stop(Hangup::Stops, handle)
        .map_err(|error| Error { kind: ErrorKind::Local, message: error.to_string() })?;
    Ok(stop)
}

pub(super) fn run(mut mirror: Mirror<'_>, follows: bool, line: &ProgressLine) -> Result<Mirrored> {
    let stop = stop_signals()?;
    while (follows || !mirror.has_copied()) && stop.try_recv().is_err() {
        line.print_warnings();
        mirror.step()?;
    }
    if !mirror.has_copied() {
        return Err(Error {
            kind: ErrorKind::Local,
            message: "stopped before all keys were copied".to_owned(),
        });
    }
    mirror.finish()
}
