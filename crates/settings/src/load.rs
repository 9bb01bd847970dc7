//! Combines the sources: flags win over the environment, the environment over the file, the file over the defaults.

use super::{
    Settings,
    check::{Checked, check},
    error::SettingsError,
    from_redis::{redis_advice, redis_conf_error},
    read_text,
};
use clap::{ArgMatches, Args, Command, FromArgMatches, parser::ValueSource};
use serde::de::IgnoredAny;
use std::{collections::BTreeMap, path::Path};

/// Longest configuration file, in bytes.
const FILE_BYTES: u64 = 1 << 20;

/// The keys that the file sets.
type FileKeys = BTreeMap<String, IgnoredAny>;

/// The settings that flags and environment variables give. A setting that is not given keeps its value from the file.
pub struct Flags(ArgMatches);

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        // For an update no flag is required.
        Settings::augment_args_for_update(command).args(crate::gone::flags())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Flags::augment_args(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Flags, clap::Error> {
        Ok(Flags(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = matches.clone();
        Ok(())
    }
}

/// Reads the file, if one is named, replaces its settings by the given flags, and checks the result.
pub fn load(flags: Flags, file: Option<&Path>) -> Result<Checked, SettingsError> {
    if let Some(error) = crate::gone::among(&flags.0) {
        return Err(SettingsError(error));
    }
    let (mut settings, keys) = match file {
        Some(path) => read(path)?,
        None => (Settings::default(), FileKeys::new()),
    };
    // A secret can be given as text or as a file. If a flag gives either, both are dropped from the configuration
    // file's settings.
    let given = |names: [&str; 2]| names.iter().any(|name| flags.0.contains_id(name));
    if given(["cluster_secret_text", "cluster_secret_file"]) {
        (settings.cluster_secret_text, settings.cluster_secret_file) = (None, None);
    }
    if given(["password", "password_file"]) {
        (settings.password, settings.password_file) = (None, None);
    }
    settings.update_from_arg_matches(&flags.0).map_err(|error| SettingsError(error.to_string()))?;
    check(settings).map_err(|SettingsError(why)| {
        SettingsError(as_given(&why, &flags.0, file.map(|path| (path, &keys))).unwrap_or(why))
    })
}

/// Where a server listens that is started without flags in this environment. Reads no secrets or certificates.
pub fn listen_of_environment() -> Result<crate::Listen, SettingsError> {
    let mut settings = match std::env::var_os("CLOCKWISE_CONFIG") {
        Some(path) => read(Path::new(&path))?.0,
        None => Settings::default(),
    };
    let variables = Flags::augment_args(Command::new("start")).try_get_matches_from(["start"]);
    let updated = variables.and_then(|variables| settings.update_from_arg_matches(&variables));
    updated.map_err(|error| SettingsError(error.to_string()))?;
    crate::check::listen(&settings)
}

/// An error message begins with the flag of its setting. If the value came from a variable or the file, names that source instead.
fn as_given(why: &str, flags: &ArgMatches, file: Option<(&Path, &FileKeys)>) -> Option<String> {
    let why = why.strip_prefix("--")?;
    let (long, rest) = why.split_at(why.find([' ', ':'])?);
    let known = Settings::augment_args(Command::new("start"));
    let flag = known.get_arguments().find(|flag| flag.get_long() == Some(long))?;
    match flags.value_source(flag.get_id().as_str()) {
        Some(ValueSource::CommandLine) => None,
        Some(ValueSource::EnvVariable) => Some(format!("{}{rest}", flag.get_env()?.to_str()?)),
        _ => {
            let (key, (path, keys)) = (long.replace('-', "_"), file?);
            keys.contains_key(&key).then(|| format!("{}: {key}{rest}", path.display()))
        }
    }
}

fn read(path: &Path) -> Result<(Settings, FileKeys), SettingsError> {
    let text = read_text(path, FILE_BYTES)
        .map_err(|why| SettingsError(format!("cannot read {}: {why}", path.display())))?;
    let refused = |error| {
        let known = Settings::augment_args(Command::new("start"));
        let is_setting = |key: &str| {
            known.get_arguments().filter_map(|it| it.get_long()).any(|it| it.replace('-', "_") == key)
        };
        let why = redis_conf_error(&text).unwrap_or_else(|| file_error(&error, &text, is_setting));
        SettingsError(format!("{}: {why}", path.display()))
    };
    Ok((toml::from_str(&text).map_err(refused)?, toml::from_str(&text).map_err(refused)?))
}

/// Keys of the file whose values are secrets.
const SECRET_KEYS: [&str; 2] = ["password", "cluster_secret"];

/// The parser's error for a file. It quotes the faulty line only if the line certainly holds no secret, because such
/// messages end up in service logs. A line with a misspelt or missing key may hold a secret. `is_setting`: whether a
/// key is known.
fn file_error(error: &toml::de::Error, file: &str, is_setting: impl Fn(&str) -> bool) -> String {
    let Some(before) = error.span().and_then(|span| file.get(..span.start)) else {
        return error.message().to_owned();
    };
    let begins = before.rfind('\n').map_or(0, |at| at + 1);
    let line = file[begins..].lines().next().unwrap_or_default();
    let key = line.split('=').next().unwrap_or_default().trim().trim_matches(['"', '\'']);
    let lower = line.to_lowercase();
    if is_setting(key) && !["password", "secret", "@"].iter().any(|sign| lower.contains(sign)) {
        return error.to_string().trim_end().to_owned();
    }
    let why = match SECRET_KEYS.contains(&key) && !error.message().contains("duplicate") {
        true => format!("`{key}` must be a string: put it in single quotes, or use `{key}_file`"),
        // The message may quote the value.
        false if line.contains('@') && is_setting(key) => format!("`{key}` has a wrong value"),
        false => match redis_advice(key) {
            Some(advice) => format!("unknown field `{key}`, a setting of Redis: {advice}"),
            None => crate::gone::named(key).unwrap_or_else(|| error.message().to_owned()),
        },
    };
    let (number, column) = (before.matches('\n').count() + 1, before[begins..].chars().count() + 1);
    format!("TOML parse error at line {number}, column {column}: {why}")
}
