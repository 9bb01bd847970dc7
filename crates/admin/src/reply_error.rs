//! Decodes the error replies of Clockwise servers, so that no caller acts on their text.
//!
//! The code of a reply decides. Some causes have only the code `ERR` or `NOPERM`, so those texts must not change.

/// The refusal of `CW.BACKUP` while another backup uses the server's snapshot.
pub const BACKUP_UNDER_WAY: &str = "a backup is being made already: wait until it is done";
/// The reply to `CW.SNAPSHOT` for a user who may read only the sharded keyspace.
pub const SNAPSHOT_HAS_NAMESPACES: &str =
    "NOPERM a snapshot includes the namespaces, so it needs the right to CW.BACKUP";
/// The reply to a connection beyond the limit.
pub const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";

/// What an error reply means.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyError {
    /// Not applied. Another attempt may succeed, perhaps at another server.
    Transient,
    /// Not applied, because the owners have too much work.
    Overloaded,
    /// Perhaps applied.
    UnknownOutcome,
    /// The user lacks a right.
    NoPermission,
    /// [`SNAPSHOT_HAS_NAMESPACES`].
    SnapshotHasNamespaces,
    /// [`BACKUP_UNDER_WAY`].
    BackupUnderWay,
    /// The key exists.
    KeyExists,
    /// The request or its reply exceeds a limit.
    TooLarge,
    /// Any other reply. No fallback may follow from it.
    Other,
}

impl ReplyError {
    /// Decodes a reply, which begins with its code.
    pub fn decode(reply: &str) -> ReplyError {
        match reply.split_once(' ').unwrap_or((reply, "")) {
            _ if reply == SNAPSHOT_HAS_NAMESPACES => Self::SnapshotHasNamespaces,
            _ if reply.starts_with(TOO_MANY_CLIENTS) => Self::Transient,
            ("BUSY" | "CLUSTERDOWN" | "DAMAGED" | "LOADING" | "MOVED" | "READTIMEOUT" | "TRYAGAIN", _) => {
                Self::Transient
            }
            ("OVERLOADED", _) => Self::Overloaded,
            ("UNKNOWN", _) => Self::UnknownOutcome,
            ("NOPERM", _) => Self::NoPermission,
            ("BUSYKEY", _) => Self::KeyExists,
            ("TOOLARGE", _) => Self::TooLarge,
            ("ERR", BACKUP_UNDER_WAY) => Self::BackupUnderWay,
            _ => Self::Other,
        }
    }

    /// Whether another attempt may succeed.
    pub fn may_pass(self) -> bool {
        matches!(self, Self::Transient | Self::Overloaded | Self::UnknownOutcome)
    }
}

#[cfg(test)]
mod tests {
    use super::ReplyError::{self, *};

    #[test]
    fn released_texts_are_known_and_names_within_a_reply_decide_nothing() {
        for (reply, meaning) in [
            (
                "NOPERM a snapshot includes the namespaces, so it needs the right to CW.BACKUP",
                SnapshotHasNamespaces,
            ),
            ("NOPERM User namespaces has no permissions to run the 'cw.snapshot' command", NoPermission),
            ("ERR max number of clients reached", Transient),
            ("BUSYKEY Target key name already exists.", KeyExists),
            ("ERR the namespace 'TRYAGAIN' does not exist", Other),
            ("UNKNOWNISH", Other),
            ("", Other),
        ] {
            assert_eq!(ReplyError::decode(reply), meaning, "{reply}");
        }
    }
}
