//! Structured logs on standard error, as text or JSON. Standard output is reserved for the results of commands.
//!
//! No thread waits for its log lines to be written (`stderr`).

use crate::{
    settings::{LogFormat, LogSettings, SettingsError, parse_filter},
    stderr,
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
        replace(with_released_paths(&filter));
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
    let filter = with_released_paths(&filter);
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

/// Modules that log, each with the paths under which earlier releases logged the same events. Existing filters use the old paths.
const RELEASED_PATHS: &[(&str, &[&str])] = &[
    ("clockwise::control", &["clockwise::server::control"]),
    ("clockwise::control::backup", &["clockwise::server::backup"]),
    ("clockwise::control::layout_log", &["clockwise::server::chain"]),
    ("clockwise::disk::log", &["clockwise::log::thread"]),
    ("clockwise::driver", &["clockwise::shard::state"]),
    ("clockwise::shard::gossip", &["clockwise::shard::membership"]),
    ("clockwise::access::audit::file", &["clockwise::shared::audit::file"]),
    ("clockwise::access::client_tls", &["clockwise::shared::client_tls"]),
    ("clockwise::access::logins::password_file", &["clockwise::shared::logins::password_file"]),
    ("clockwise::access::secrets", &["clockwise::shared::secrets"]),
    ("clockwise::budgets::files", &["clockwise::shared::files", "clockwise::server::files"]),
    (
        "clockwise::cluster_state::addresses",
        &["clockwise::shared::addresses", "clockwise::server::addresses"],
    ),
    ("clockwise::cluster_state::book", &["clockwise::shared::book", "clockwise::server::shared"]),
    ("clockwise::cluster_state::identity", &["clockwise::shared::identity", "clockwise::server::identity"]),
    ("clockwise::cluster_state::topology", &["clockwise::shared::topology", "clockwise::shard::state"]),
    ("clockwise::purge", &["clockwise::shared::purge"]),
    ("clockwise::runs", &["clockwise::shared::runs"]),
    ("clockwise::telemetry::flushes", &["clockwise::shared::flushes"]),
    ("clockwise::telemetry::weakenings", &["clockwise::shared::weakenings"]),
    ("clockwise::threads::lifecycle", &["clockwise::shared::lifecycle", "clockwise::server::lifecycle"]),
    ("clockwise::transport", &["clockwise::shard::output"]),
    ("clockwise_script::lua::log", &["clockwise_script::lua::native"]),
];

/// Gives each of [`RELEASED_PATHS`] the level of the longest directive that matches one of its paths.
fn with_released_paths(filter: &Targets) -> Targets {
    let level = |path: &str, released: &[&str]| {
        let matching = filter.iter().filter(|(prefix, _)| {
            path.starts_with(prefix) || released.iter().any(|it| it.starts_with(prefix))
        });
        let longest = matching.max_by_key(|(prefix, _)| prefix.len());
        longest.map(|(_, level)| level).or(filter.default_level()).unwrap_or(LevelFilter::OFF)
    };
    let levels = RELEASED_PATHS.iter().map(|&(path, released)| (path, level(path, released)));
    filter.clone().with_targets(levels)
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

fn now() -> String {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;
    use tracing::Level;

    #[test]
    fn released_filters_select_the_same_events() {
        for text in [
            "info",
            "clockwise=debug",
            "clockwise::server=debug",
            "warn,clockwise::shard=debug,clockwise::log=off",
            "debug,clockwise::server::control=error",
            "clockwise::server=debug,clockwise::server::chain=off,clockwise::shard::membership=info",
            "error,clockwise::peer=debug,clockwise_script::lua::native=info",
        ] {
            let filter: Targets = text.parse().unwrap();
            let expanded = with_released_paths(&filter);
            let unmoved = [("clockwise::peer::dial", &["clockwise::peer::dial"][..])];
            for (path, released) in RELEASED_PATHS.iter().chain(&unmoved) {
                for level in [Level::ERROR, Level::WARN, Level::INFO, Level::DEBUG] {
                    assert_eq!(
                        expanded.would_enable(path, &level),
                        filter.would_enable(released[released.len() - 1], &level),
                        "{text}: {path}"
                    );
                }
            }
        }
    }

    #[test]
    fn filters_of_release_0_4_select_the_same_events() {
        let filter = with_released_paths(
            &"warn,clockwise::shared=debug,clockwise::shared::weakenings=off".parse().unwrap(),
        );
        assert!(filter.would_enable("clockwise::cluster_state::book", &Level::DEBUG));
        assert!(!filter.would_enable("clockwise::telemetry::weakenings", &Level::WARN));
    }

    #[test]
    fn present_paths_are_filters_too() {
        let filter = with_released_paths(&"warn,clockwise::control=debug".parse().unwrap());
        assert!(filter.would_enable("clockwise::control::backup", &Level::DEBUG));
        assert!(!filter.would_enable("clockwise::disk::log", &Level::INFO));
    }

    #[test]
    fn the_table_names_modules_that_exist() {
        for (path, _) in RELEASED_PATHS {
            let file = path.replace("clockwise::", "src/").replace("clockwise_script::", "../script/src/");
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(file.replace("::", "/"));
            assert!(file.is_dir() || file.with_extension("rs").is_file(), "{path} has moved");
        }
    }
}
