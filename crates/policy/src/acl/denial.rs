//! Why a user may not run a command, with the texts of Redis 7.2.

use bytes::Bytes;
use clockwise_wire::error::echo;

/// The right that a user lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The right to run this command or `command|subcommand`.
    Command(&'static str),
    /// The right to use this key as the command does.
    Key(Bytes),
    /// The right to use this channel or pattern.
    Channel(Bytes),
}

impl Denial {
    /// The error for the client, with its code.
    pub fn error(&self, user: &[u8]) -> String {
        match self {
            Denial::Command(_) => format!("NOPERM {}", self.explanation(user)),
            Denial::Key(_) => "NOPERM No permissions to access a key".to_owned(),
            Denial::Channel(_) => "NOPERM No permissions to access a channel".to_owned(),
        }
    }

    /// The reply to `ACL DRYRUN`, which names the key too.
    pub fn explanation(&self, user: &[u8]) -> String {
        let user = echo(user);
        match self {
            Denial::Command(name) => format!("User {user} has no permissions to run the '{name}' command"),
            Denial::Key(key) => format!("User {user} has no permissions to access the '{}' key", echo(key)),
            Denial::Channel(name) => {
                format!("User {user} has no permissions to access the '{}' channel", echo(name))
            }
        }
    }

    /// The field `reason` of `ACL LOG`.
    pub fn reason(&self) -> &'static str {
        match self {
            Denial::Command(_) => "command",
            Denial::Key(_) => "key",
            Denial::Channel(_) => "channel",
        }
    }

    /// The field `object` of `ACL LOG`: the command, the key or the channel.
    pub fn object(&self) -> &[u8] {
        match self {
            Denial::Command(name) => name.as_bytes(),
            Denial::Key(name) | Denial::Channel(name) => name,
        }
    }
}
