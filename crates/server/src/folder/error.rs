//! The reasons why a server does not start on a folder. Their texts say what to do.

use clockwise_core::ids::NodeId;
use std::{
    fmt, io,
    path::{Path, PathBuf},
};

/// The folder cannot be used.
#[derive(Debug)]
pub enum BootError {
    /// Another process holds it.
    InUse {
        /// The folder.
        path: PathBuf,
    },
    /// It holds files that are not Clockwise's.
    NotOurs {
        /// The folder.
        path: PathBuf,
        /// One of them.
        found: String,
    },
    /// It is a data folder already, but an empty folder is needed.
    NotEmpty {
        /// The folder.
        path: PathBuf,
    },
    /// It is a backup.
    IsBackup {
        /// The folder.
        path: PathBuf,
    },
    /// It is not empty, but a new folder is needed.
    Taken {
        /// The folder.
        path: PathBuf,
    },
    /// It is no copy of a server's data.
    NotACopy {
        /// The folder.
        path: PathBuf,
        /// Why not.
        why: String,
    },
    /// It could not be made from a copy.
    Unwritten {
        /// The folder.
        path: PathBuf,
        /// What was being done.
        doing: &'static str,
        /// The disk's answer.
        error: io::Error,
    },
    /// It was written in another format.
    OtherFormat {
        /// The folder.
        path: PathBuf,
        /// What it says of itself.
        found: String,
    },
    /// It is not the folder of the node that was named.
    OtherNode {
        /// The folder.
        path: PathBuf,
        /// The node that was named.
        expected: NodeId,
        /// Whose folder it is; `None` if it is empty.
        found: Option<NodeId>,
    },
    /// The layout in it does not contain its node.
    LayoutOfOthers {
        /// The folder.
        path: PathBuf,
        /// Its node.
        node: NodeId,
    },
    /// The newest layout that was installed is missing.
    LayoutLost {
        /// The folder.
        path: PathBuf,
        /// The epoch that was installed.
        epoch: u64,
        /// The epoch that is there; 0 for none.
        found: u64,
    },
    /// Its server has left the cluster.
    Left {
        /// The folder.
        path: PathBuf,
    },
    /// Other servers have met a later process of its server, so its data is outdated.
    Outlived {
        /// The folder.
        path: PathBuf,
    },
    /// A record is damaged.
    Damaged {
        /// The folder.
        path: PathBuf,
        /// The record's name.
        record: &'static str,
    },
    /// The disk answered with an error.
    Io {
        /// The folder.
        path: PathBuf,
        /// What was being done.
        doing: &'static str,
        /// The disk's answer.
        error: io::Error,
    },
}

impl BootError {
    pub(super) fn damaged(path: &Path, record: &'static str) -> BootError {
        BootError::Damaged { path: path.to_path_buf(), record }
    }
}

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BootError::InUse { path } => {
                write!(f, "the data folder {} is in use by another server", path.display())
            }
            BootError::NotOurs { path, found } => write!(
                f,
                "{} is not a data folder: it holds `{found}`; name an empty or a new folder",
                path.display()
            ),
            BootError::NotEmpty { path } => {
                write!(f, "{} is a data folder already; name an empty or a new one", path.display())
            }
            BootError::IsBackup { path } => write!(
                f,
                "{} is a backup, not a data folder: `clockwise restore` makes data folders of the backups of a cluster",
                path.display()
            ),
            BootError::Taken { path } => {
                write!(f, "{} is not empty: name a folder in which it is not yet", path.display())
            }
            BootError::NotACopy { path, why } => write!(f, "{} cannot be restored: {why}", path.display()),
            BootError::Unwritten { path, doing, error } => {
                write!(f, "{}: cannot {doing}: {error}", path.display())
            }
            BootError::OtherFormat { path, found } => write!(
                f,
                "the data folder {} has the format `{found}`, which this version ({}) does not read",
                path.display(),
                env!("CARGO_PKG_VERSION")
            ),
            BootError::OtherNode { path, expected, found: Some(found) } => write!(
                f,
                "the data folder {} belongs to node {found}, not to {expected} as --node-id says",
                path.display()
            ),
            BootError::OtherNode { path, expected, found: None } => {
                write!(f, "the data folder {} is empty, not that of node {expected}", path.display())
            }
            BootError::Left { path } => write!(
                f,
                "the server of {} has left its cluster, and the others keep its data now: it serves nothing. To make this \
                 machine a member again, start with an empty folder and `clockwise cluster plan --add`",
                path.display()
            ),
            BootError::Outlived { path } => write!(
                f,
                "the data folder {} is a copy, or was set back to an older state: other servers have met a later \
                 process of this one. Its data must not be served again: `clockwise rejoin` makes an empty folder that the \
                 others fill",
                path.display()
            ),
            BootError::LayoutOfOthers { path, node } => write!(
                f,
                "the layout in the data folder {} does not contain its node {node}: the folder was put together \
                 from those of different servers",
                path.display()
            ),
            BootError::LayoutLost { path, epoch, found } => layout_lost(f, path, *epoch, *found),
            BootError::Damaged { path, record } => write!(
                f,
                "the record `{record}` in the data folder {} is damaged or missing; without it the server cannot \
                 know who it is: `clockwise rejoin` makes an empty folder that the others fill",
                path.display()
            ),
            BootError::Io { path, doing, error } => io_failed(f, path, doing, error),
        }
    }
}

fn layout_lost(f: &mut fmt::Formatter<'_>, path: &Path, epoch: u64, found: u64) -> fmt::Result {
    write!(
        f,
        "the data folder {} had installed the layout of epoch {epoch} but holds {}: it was put together from different \
         times. Its data must not be served: `clockwise rejoin` makes an empty folder that the others fill",
        path.display(),
        if found == 0 { "none".to_owned() } else { format!("that of epoch {found}") }
    )
}

fn io_failed(f: &mut fmt::Formatter<'_>, path: &Path, doing: &str, error: &io::Error) -> fmt::Result {
    write!(f, "the data folder {}: cannot {doing}: {error}", path.display())?;
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            f.write_str(". A start needs a few MB: free them, or give the volume or its quota more")
        }
        _ => Ok(()),
    }
}

impl std::error::Error for BootError {}
