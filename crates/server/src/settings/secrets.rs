//! Keeps secrets out of messages that repeat what was typed. Such messages end up in the logs of services.

/// Keys of the file whose values are secrets.
const KEYS: [&str; 2] = ["password", "cluster_secret"];

/// The parser's error for a file. It shows the wrong line only if that is certainly no secret: a line with a misspelt key,
/// or without any, may be one. `is_setting`: whether a key is known.
pub(super) fn file_error(error: &toml::de::Error, file: &str, is_setting: impl Fn(&str) -> bool) -> String {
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
    let why = match KEYS.contains(&key) && !error.message().contains("duplicate") {
        true => format!("`{key}` must be a string: put it in single quotes, or use `{key}_file`"),
        // The message may quote the value.
        false if line.contains('@') && is_setting(key) => format!("`{key}` has a wrong value"),
        false => error.message().to_owned(),
    };
    let (number, column) = (before.matches('\n').count() + 1, before[begins..].chars().count() + 1);
    format!("TOML parse error at line {number}, column {column}: {why}")
}
