//! Structured logs on standard error, as text or JSON. Standard output is reserved for the results of commands.
//!
//! No thread waits for its log lines to be written (`stderr`).

use crate::{
    settings::{LogFormat, LogSettings, SettingsError, parse_filter},
    system::stderr,
};
use serde_json::json;
use std::{backtrace, io::IsTerminal, panic, sync::OnceLock, thread};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    fmt,
    fmt::{
        format::Writer,
        time::{FormatTime, SystemTime},
    },
    layer::SubscriberExt,
    reload,
    util::SubscriberInitExt,
};

/// Replaces the filter of this process. Not set in a process that has not started its logs.
static REPLACE_FILTER: OnceLock<Box<dyn Fn(Targets) + Send + Sync>> = OnceLock::new();

/// Changes what is logged. `level` is a checked value of `log-level`.
pub(crate) fn set_level(level: &str) {
    let filter = parse_filter(level).ok().and_then(|filter| filter.parse().ok());
    if let Some((replace, filter)) = REPLACE_FILTER.get().zip(filter) {
        replace(filter);
    }
}

/// A filter that [`set_level`] can replace. An event that is filtered out takes no lock, because its call site caches that.
fn replaceable<S: 'static>(filter: Targets) -> reload::Layer<Targets, S> {
    let (layer, handle) = reload::Layer::new(filter);
    // Replacing fails only if the subscriber was not installed.
    REPLACE_FILTER.get_or_init(|| Box::new(move |filter| drop(handle.reload(filter))));
    layer
}

/// Sets up logging for this process. Must be called only once.
pub fn start(log: &LogSettings) -> Result<(), SettingsError> {
    let filter: Targets = log
        .filter
        .parse()
        .map_err(|error| SettingsError(format!("--log-level `{}`: {error}", log.filter)))?;
    let builder = fmt()
        .with_max_level(LevelFilter::TRACE)
        .with_writer(|| stderr::LogWriter)
        .log_internal_errors(false)
        .with_target(true);
    let started = match log.format {
        LogFormat::Text => {
            builder.with_ansi(std::io::stderr().is_terminal()).finish().with(replaceable(filter)).try_init()
        }
        LogFormat::Json => builder.json().flatten_event(true).finish().with(replaceable(filter)).try_init(),
    };
    started.map_err(|error| SettingsError(format!("logs cannot be started: {error}")))?;
    stderr::set_notice(match log.format {
        LogFormat::Text => dropped_as_text,
        LogFormat::Json => dropped_as_json,
    });
    log_panics();
    Ok(())
}

/// The line that explains why other lines are missing.
const DROPPED: &str = "log lines were dropped: they could not be written, or were not read in time";

// Formatted directly, because the log filter may suppress this module's events.
fn dropped_as_text(lines: u64) -> String {
    format!("{}  WARN {}: {DROPPED} lines={lines}\n", now(), module_path!())
}

fn dropped_as_json(lines: u64) -> String {
    let line = json!({
        "timestamp": now(), "level": "WARN", "message": DROPPED, "lines": lines, "target": module_path!(),
    });
    format!("{line}\n")
}

pub(crate) fn now() -> String {
    let mut text = String::new();
    // Writing to a string does not fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut text));
    text
}

/// Logs panics. The standard library's own report would wait until somebody reads standard error.
fn log_panics() {
    panic::set_hook(Box::new(|info| {
        let thread = thread::current();
        let name = thread.name().unwrap_or("without a name");
        let backtrace = backtrace::Backtrace::capture();
        let backtrace =
            (backtrace.status() == backtrace::BacktraceStatus::Captured).then(|| backtrace.to_string());
        tracing::error!(thread = name, backtrace, "{}", info.to_string().replace('\n', " "));
        stderr::flush();
    }));
}
