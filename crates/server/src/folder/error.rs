//! The reasons why a server does not start on a folder. Their texts say what to do.

use clockwise_core::base::ids::NodeId;
use std::{
    fmt, io,
    path::{Path, PathBuf},
};

/// The folder cannot be used.
#[derive(Debug)]
pub struct BootError {
    path: PathBuf,
    /// Why the folder cannot be used.
    pub problem: Problem,
}

/// What is wrong with a folder.
#[derive(Debug)]
pub enum Problem {
    /// Another process holds its lock.
    InUse,
    /// It holds this file, which is not Clockwise's.
    NotOurs(String),
    /// It is a data folder already, but an empty folder is needed.
    NotEmpty,
    /// It is a backup.
    IsBackup,
    /// It is not empty, but a new folder is needed.
    Taken,
    /// It is not a copy of a server's data, for this reason.
    NotACopy(String),
    /// It could not be made from a copy: the step that failed, and the I/O error.
    Unwritten(&'static str, io::Error),
    /// It was written in this other format.
    OtherFormat(String),
    /// It is not the folder of the node that was named.
    OtherNode {
        /// The node that was named.
        expected: NodeId,
        /// Whose folder it is; `None` if it is empty.
        found: Option<NodeId>,
    },
    /// The layout in it does not contain its node.
    LayoutOfOthers(NodeId),
    /// The newest layout that was installed is missing.
    LayoutLost {
        /// The epoch that was installed.
        epoch: u64,
        /// The epoch found in the folder; 0 for none.
        found: u64,
    },
    /// Its server has left the cluster.
    Left,
    /// Other servers have met a later process of its server, so its data is outdated.
    Outlived,
    /// The record of this name is damaged.
    Damaged(&'static str),
    /// The step that failed, and the I/O error.
    Io(&'static str, io::Error),
}

impl Problem {
    pub(super) fn at(self, path: &Path) -> BootError {
        BootError { path: path.to_path_buf(), problem: self }
    }
}

const REJOIN: &str = "`clockwise rejoin` makes an empty folder that the others fill";

impl fmt::Display for BootError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        f.write_str(&match &self.problem {
            Problem::InUse => format!("the data folder {path} is in use by another server"),
            Problem::NotOurs(found) => format!("{path} is not a data folder: it holds `{found}`; name an empty or a new folder"),
            Problem::NotEmpty => format!("{path} is a data folder already; name an empty or a new one"),
            Problem::IsBackup => format!(
                "{path} is a backup, not a data folder: `clockwise restore` makes data folders of the backups of a cluster"
            ),
            Problem::Taken => format!("{path} is not empty: name a folder in which it is not yet"),
            Problem::NotACopy(why) => format!("{path} cannot be restored: {why}"),
            Problem::Unwritten(doing, error) => format!("{path}: cannot {doing}: {error}"),
            Problem::OtherFormat(found) => format!(
                "the data folder {path} has the format `{found}`, which this version ({}) does not read",
                env!("CARGO_PKG_VERSION")
            ),
            Problem::OtherNode { expected, found: Some(found) } => {
                format!("the data folder {path} belongs to node {found}, not to {expected} as --node-id says")
            }
            Problem::OtherNode { expected, found: None } => format!("the data folder {path} is empty, not that of node {expected}"),
            Problem::Left => format!(
                "the server of {path} has left its cluster, and the others keep its data now: it serves nothing. To make \
                 this machine a member again, start with an empty folder and `clockwise cluster plan --add`"
            ),
            Problem::Outlived => format!(
                "the data folder {path} is a copy, or was set back to an older state: other servers have met a later \
                 process of this one. Its data must not be served again: {REJOIN}"
            ),
            Problem::LayoutOfOthers(node) => format!(
                "the layout in the data folder {path} does not contain its node {node}: the folder was put together \
                 from those of different servers"
            ),
            Problem::LayoutLost { epoch, found } => format!(
                "the data folder {path} had installed the layout of epoch {epoch} but holds {}: it was put together \
                 from different times. Its data must not be served: {REJOIN}",
                if *found == 0 { "none".to_owned() } else { format!("that of epoch {found}") }
            ),
            Problem::Damaged(record) => format!(
                "the record `{record}` in the data folder {path} is damaged or missing; without it the server cannot \
                 know who it is: {REJOIN}"
            ),
            Problem::Io(doing, error) => format!("the data folder {path}: cannot {doing}: {error}{}", advice(error)),
        })
    }
}

fn advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            ". A start needs a few MB: free them, or give the volume or its quota more"
        }
        _ => "",
    }
}

impl std::error::Error for BootError {}

pub(super) fn unread(name: &str, error: &io::Error) -> String {
    format!("{name} cannot be read: {error}")
}
