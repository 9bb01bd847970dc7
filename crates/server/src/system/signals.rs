//! Handles signals: SIGTERM and SIGINT stop the process, SIGHUP stops it or has it read files again.

use std::{
    io, process,
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    thread,
    time::{Duration, Instant},
};
use tokio::signal::unix::{SignalKind, signal};

/// Signals within this time count as one, in milliseconds: `timeout` and some supervisors signal a process and then its
/// group.
const DEBOUNCE_MS: u64 = 500;

/// The command stops in its own way.
static HAS_HANDLER: AtomicBool = AtomicBool::new(false);

/// What happens when the terminal is closed.
pub enum Hangup {
    /// The process ends as with SIGTERM, unless it was started with `nohup`.
    Stops,
    /// The process calls this to end with a failure, unless it was started with `nohup`.
    Fails(Box<dyn Fn() + Send>),
    /// The process calls this to read its certificates and secrets again, and goes on, so that a server that was started in a
    /// shell with `&` survives its terminal.
    Reloads(Box<dyn Fn() + Send>),
}

/// Whether the process ignores SIGHUP. Only Linux tells that without unsafe code.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask =
        status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & 1 != 0)
}

/// The kernel does not let a signal end process 1, as which a container runs its command. This ends that process on SIGTERM and
/// SIGINT like any other, until [`on_stop`] takes over.
pub fn end_process_1_on_stop() -> io::Result<()> {
    if process::id() != 1 {
        return Ok(());
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let inside = runtime.enter();
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    drop(inside);
    let wait = move || {
        let received = runtime.block_on(async {
            tokio::select! {
                _ = terminate.recv() => SignalKind::terminate(),
                _ = interrupt.recv() => SignalKind::interrupt(),
            }
        });
        if !HAS_HANDLER.load(SeqCst) {
            // The code with which shells report the end by a signal.
            process::exit(128 + received.as_raw_value());
        }
    };
    thread::Builder::new().name("signals".to_owned()).spawn(wait).map(drop)
}

/// Calls `stop` on SIGTERM and SIGINT from now on, and passes it the number of earlier calls.
pub fn on_stop(hangup: Hangup, mut stop: impl FnMut(usize) + Send + 'static) -> io::Result<()> {
    let is_detached = ignores_hangup();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let inside = runtime.enter();
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let mut hung_up = signal(SignalKind::hangup())?;
    let (mut first, mut second) =
        (signal(SignalKind::user_defined1())?, signal(SignalKind::user_defined2())?);
    drop(inside);
    HAS_HANDLER.store(true, SeqCst);
    thread::Builder::new().name("signals".to_owned()).spawn(move || {
        runtime.block_on(async {
            let mut before = 0;
            let mut last: Option<Instant> = None;
            loop {
                let other = tokio::select! {
                    _ = terminate.recv() => None,
                    _ = interrupt.recv() => None,
                    _ = hung_up.recv() => Some("SIGHUP"),
                    _ = first.recv() => Some("SIGUSR1"),
                    _ = second.recv() => Some("SIGUSR2"),
                };
                match (other, &hangup) {
                    (Some("SIGHUP"), Hangup::Stops | Hangup::Fails(_)) if is_detached => continue,
                    (Some("SIGHUP"), Hangup::Fails(fail)) => {
                        fail();
                        continue;
                    }
                    (None, _) | (Some("SIGHUP"), Hangup::Stops) => {}
                    (Some("SIGHUP"), Hangup::Reloads(reload)) => {
                        tracing::info!(
                            "SIGHUP reloads certificates and cluster secrets: SIGTERM stops this server"
                        );
                        reload();
                        continue;
                    }
                    // Some tools that rotate log files send these signals, which would end a process without a handler.
                    (Some(name), _) => {
                        tracing::info!("{name} changes nothing: SIGTERM stops this server");
                        continue;
                    }
                }
                if last.is_none_or(|last| last.elapsed() > Duration::from_millis(DEBOUNCE_MS)) {
                    stop(before);
                    before += 1;
                }
                last = Some(Instant::now());
            }
        });
    })?;
    Ok(())
}
