//! The audit trail of a server: refusals, failed logins and administration commands. An event feeds the counters, `ACL LOG`
//! and the file of `--audit-log`. Recording never waits for the disk.

mod acl_log;
mod file;

pub(crate) use file::AuditFile;

use acl_log::AclLog;
use clockwise_admin::view::AuditCounts;
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// The longest user name, key or argument that is kept, in bytes.
const TEXT_BYTES: usize = 256;

/// Who has caused an event.
#[derive(Clone, Debug)]
pub(crate) struct Actor {
    user: String,
    address: SocketAddr,
    protocol: &'static str,
    /// The field `client-info` of `ACL LOG`.
    client_info: String,
}

impl Actor {
    /// A Redis connection with its line of `CLIENT INFO`. For a failed login, `user` is the name that was tried.
    pub(crate) fn redis(user: &[u8], address: SocketAddr, client_info: String) -> Actor {
        Actor { user: text(user), address, protocol: "redis", client_info }
    }

    /// A request over HTTP.
    pub(crate) fn http(user: &[u8], address: SocketAddr) -> Actor {
        let client_info = format!("id=0 addr={address} name=http");
        Actor { user: text(user), address, protocol: "http", client_info }
    }
}

/// Where a command was refused, as `ACL LOG` names it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AuditContext {
    TopLevel,
    Multi,
    Lua,
}

impl AuditContext {
    fn name(self) -> &'static str {
        ["toplevel", "multi", "lua"][self as usize]
    }
}

/// What has happened.
#[derive(Clone, Debug)]
pub(crate) enum AuditEvent {
    /// A wrong name or password. The file names only users that exist: any other name may be a misplaced password.
    FailedLogin { user_exists: bool },
    /// The user lacks the right to the command, or to this key or channel of the command.
    Refusal { command: String, key: Option<Vec<u8>>, context: AuditContext },
    /// An administration command has ended. The arguments must hold no value and no password.
    Command { command: &'static str, arguments: Vec<String>, outcome: AuditOutcome },
}

/// How an administration command has ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum AuditOutcome {
    Done,
    /// With the code of the error. Its text may quote arguments.
    Failed(String),
    /// The client has disconnected before the command ended.
    Unknown,
}

/// The receiver of all events. Any thread may use it.
#[derive(Debug, Default)]
pub(crate) struct Audit {
    pub(crate) acl_log: AclLog,
    pub(crate) file: AuditFile,
    failed_logins: AtomicU64,
    refused_commands: AtomicU64,
    refused_keys: AtomicU64,
    refused_channels: AtomicU64,
}

impl Audit {
    pub(crate) fn record(&self, actor: Actor, event: AuditEvent) {
        self.file.add(&actor, &event);
        let (counter, reason, context, object) = match event {
            AuditEvent::Command { .. } => return,
            AuditEvent::FailedLogin { .. } => {
                (&self.failed_logins, acl_log::AUTH, AuditContext::TopLevel, b"AUTH".to_vec())
            }
            AuditEvent::Refusal { command, key: None, context } => {
                (&self.refused_commands, acl_log::COMMAND, context, command.into_bytes())
            }
            AuditEvent::Refusal { command, key: Some(channel), context } if names_channels(&command) => {
                (&self.refused_channels, acl_log::CHANNEL, context, channel)
            }
            AuditEvent::Refusal { key: Some(key), context, .. } => {
                (&self.refused_keys, acl_log::KEY, context, key)
            }
        };
        counter.fetch_add(1, Relaxed);
        self.acl_log.add(actor, reason, context, object, crate::system::clock::wall_ms());
    }

    pub(crate) fn counts(&self) -> AuditCounts {
        let [lost_commands, lost_logins, lost_refusals] = self.file.lost();
        AuditCounts {
            failed_logins: self.failed_logins.load(Relaxed),
            refused_commands: self.refused_commands.load(Relaxed),
            refused_keys: self.refused_keys.load(Relaxed),
            refused_channels: self.refused_channels.load(Relaxed),
            lost_commands,
            lost_logins,
            lost_refusals,
        }
    }
}

/// Whether the name in a refusal of this command is a channel and no key.
fn names_channels(command: &str) -> bool {
    clockwise_commands::find(command.as_bytes()).is_some_and(|spec| spec.names_channels())
}

/// A client's bytes as text of limited length.
pub(crate) fn text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(&bytes[..bytes.len().min(TEXT_BYTES)]);
    if bytes.len() > TEXT_BYTES { format!("{text}...") } else { text.into_owned() }
}
