//! The refusal of a layout.

use clockwise_core::placement::layout::LayoutError;
use std::io;

/// Why a layout is not installed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum InstallError {
    /// The bytes are not a valid layout.
    Malformed(LayoutError),
    /// This server is not a member of the layout.
    NotAMember,
    /// This server belongs to another cluster.
    OtherCluster,
    /// This server has a newer layout, or another one of the same epoch.
    Older,
    /// A client sent another layout to a server that is a member. Only the server's own cluster may do that.
    Member,
    /// This server waits to be added to another cluster.
    Joins,
    /// A disk error; nothing was installed.
    Io(io::ErrorKind, String),
    /// The server is stopping or busy.
    Unavailable,
}

impl std::fmt::Display for InstallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            InstallError::Malformed(LayoutError::BadBytes) => "the layout is malformed",
            InstallError::Malformed(why) => return write!(f, "the layout is malformed: {why}"),
            InstallError::NotAMember => "this server is not a member of the layout",
            InstallError::OtherCluster => "this server belongs to another cluster",
            InstallError::Older => "this server has a newer layout, or another one of the same epoch",
            InstallError::Member => {
                "this server has a layout already; newer ones come from the members of its cluster only"
            }
            InstallError::Joins => {
                "this server waits to be added to the cluster of its seeds: use `clockwise cluster plan --add`, or \
                 start it without --seeds"
            }
            InstallError::Io(_, error) => return write!(f, "the layout could not be made durable: {error}"),
            InstallError::Unavailable => "the server is stopping or busy",
        })
    }
}

impl std::error::Error for InstallError {}
