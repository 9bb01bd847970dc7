//! Finds a run-time setting by any of its names, and explains names that are none.

use super::Row;
use crate::{RUN_TIME_ROWS, Settings, redis_advice};
use clap::{Arg, Args, Command};

/// Why a setting that is no run-time setting cannot be changed.
pub const START_ONLY: &str = "it is only read when the server starts: change the flag, the variable or the \
                                     configuration file, and restart the server";

/// The settings that Redis has too: the name here, and the name in Redis.
const REDIS_NAMES: [(&str, &str); 6] = [
    ("acllog-max-len", "acllog-max-len"),
    ("eviction", "maxmemory-policy"),
    ("log-level", "loglevel"),
    ("max-connections", "maxclients"),
    ("slowlog-log-slower-than", "slowlog-log-slower-than"),
    ("slowlog-max-len", "slowlog-max-len"),
];

/// The longest part of a name that is compared or quoted, in characters.
const NAME_CHARS: usize = 64;
/// A name with at most this many wrong letters is taken for a misspelling.
const TYPOS: usize = 2;

/// The name in `CONFIG GET`.
pub fn redis_name(row: &Row) -> String {
    let known = REDIS_NAMES.iter().find(|(name, _)| *name == row.name);
    known.map_or_else(|| format!("cw-{}", row.name), |(_, redis)| (*redis).to_owned())
}

/// The name of the flag, from the spellings of the flag, the variable, the file and `CONFIG GET`.
fn normalised(name: &str) -> String {
    let name: String = name.chars().take(NAME_CHARS).collect();
    let name = name.to_ascii_lowercase().replace('_', "-");
    let name =
        ["--", "cw-", "clockwise-"].iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(&name);
    REDIS_NAMES.iter().find(|(_, redis)| *redis == name).map_or(name, |(name, _)| name).to_owned()
}

/// The run-time setting with this name.
pub fn find_row(name: &str) -> Option<&'static Row> {
    let name = normalised(name);
    RUN_TIME_ROWS.iter().find(|row| row.name == name)
}

/// The run-time setting that a name resembles most, if any does.
pub fn suggestion(name: &str) -> Option<&'static Row> {
    let name = normalised(name);
    let distance = |other: &str| strsim::generic_levenshtein(&Vec::from(name.as_str()), &Vec::from(other));
    let typos = |row: &Row| match row.name.strip_suffix("-ms") == Some(&name) {
        true => 0,
        false => distance(row.name).min(distance(&redis_name(row))),
    };
    RUN_TIME_ROWS.iter().min_by_key(|row| typos(row)).filter(|row| typos(row) <= TYPOS)
}

/// Whether a name that [`find_row`] does not find is that of another setting.
pub fn is_start_only(name: &str) -> bool {
    let (flag, start) = (normalised(name), Settings::augment_args(Command::new("start")));
    flag == "config" || start.get_arguments().filter_map(Arg::get_long).any(|long| long == flag)
}

/// The error for a name that [`find_row`] does not find.
pub fn unknown_name(name: &str) -> String {
    if is_start_only(name) {
        return format!("{}: {START_ONLY}", normalised(name));
    }
    let quoted: String = name.chars().take(NAME_CHARS).flat_map(char::escape_debug).collect();
    match (suggestion(name), redis_advice(name)) {
        (Some(row), _) => format!("`{quoted}` is no setting. Did you mean {}?", row.name),
        (None, Some(advice)) => format!("`{quoted}` is no setting here: {advice}"),
        (None, None) => {
            let names: Vec<&str> = RUN_TIME_ROWS.iter().map(|row| row.name).collect();
            format!("`{quoted}` is no setting. These can be set for the cluster: {}", names.join(", "))
        }
    }
}
