//! The names and modes of namespaces, and the passwords that tools make for their users.

use crate::error::echo;
use alloc::{format, string::String};

/// The longest name.
const NAME_BYTES: usize = 64;

/// The name of the sharded keyspace on the Sentinel port. No namespace can have it.
pub const SHARDED_NAME: &str = "default";

/// Begins a generated password. A `default` without a password does not accept such a one, so an application whose
/// namespace was removed gets an error instead of the sharded keyspace.
pub const PASSWORD_PREFIX: &str = "cwns_";

/// Refuses a name that would need escaping in a URL, a flag or a label. The error has no code.
pub fn check_name(name: &str) -> Result<(), String> {
    if name == SHARDED_NAME {
        return Err("a namespace cannot be named 'default', because its first user gets its name".into());
    }
    check_spelling("namespace", name)
}

/// The same for the name of something else.
pub fn check_spelling(what: &str, name: &str) -> Result<(), String> {
    let is_valid = name.len() <= NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if is_valid {
        return Ok(());
    }
    Err(format!(
        "'{}' is no name for a {what}: take 1 to {NAME_BYTES} letters, digits, '-', '_' and '.', with a letter or digit first",
        echo(name.as_bytes())
    ))
}

/// Who answers the reads of a namespace.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadMode {
    /// Two owners together. That needs no clock.
    #[default]
    Quorum,
    /// The proposer alone, under a lease.
    Local,
}

impl ReadMode {
    /// The text that [`ReadMode::parse`] reads.
    pub fn text(self) -> &'static str {
        match self {
            ReadMode::Quorum => "quorum",
            ReadMode::Local => "local",
        }
    }

    /// Ignores case. The error has no code.
    pub fn parse(text: &str) -> Result<ReadMode, String> {
        let found =
            [ReadMode::Quorum, ReadMode::Local].into_iter().find(|it| text.eq_ignore_ascii_case(it.text()));
        found.ok_or_else(|| format!("'{}' is no mode of reads: take quorum or local", echo(text.as_bytes())))
    }
}

/// The reply to a client that names a namespace which the cluster lacks.
pub fn unknown(name: &str) -> String {
    format!("ERR the namespace '{name}' does not exist")
}
