//! The errors of this crate, distinguished by what the caller should do. They are returned, and the caller logs them.

use std::io;

/// A meta record could not be read.
#[derive(Debug, thiserror::Error)]
pub enum MetaError {
    /// The record exists but is damaged: its version, length or checksum is wrong.
    #[error("the record is damaged")]
    Damaged,
    /// The disk returned an error.
    #[error("the record cannot be read: {0}")]
    Io(#[from] io::Error),
}

/// The commit log could not do what it was asked to. Unless the error says that the log waits for space, the log stays failed,
/// and nothing may be acknowledged that was not reported as synced.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the commit log {} while {doing}: {kind}", if *.waits { "waits for the disk" } else { "failed for good" })]
pub struct LogError {
    /// What was being done.
    pub doing: &'static str,
    /// The disk's answer.
    pub kind: io::ErrorKind,
    /// The disk accepts no writes at the moment. What was appended is kept, and the next write or sync continues with
    /// it.
    pub waits: bool,
}

/// Whether an error means that the disk accepts no writes at the moment: it is full, a quota is used up, or the file
/// system is mounted read-only. All of these can end without a restart, and none of them harms what was written before.
pub fn is_full_or_read_only(kind: io::ErrorKind) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(kind, StorageFull | QuotaExceeded | ReadOnlyFilesystem)
}

/// A data folder could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The options contradict each other, or exceed a limit.
    #[error("storage options: {0}")]
    Options(&'static str),
    /// A file that the server cannot run without is damaged. Restore it, or empty the folder and let the other replicas rebuild it.
    #[error("{path} is damaged and nothing can be served without it")]
    Damaged {
        /// Its path inside the folder.
        path: String,
    },
    /// The folder was written by a version of the program whose format this one does not read.
    #[error("{path} has format version {version}, which this version of the program does not read")]
    Unsupported {
        /// The file with the unsupported version.
        path: String,
        /// Its format version.
        version: u8,
    },
    /// The disk returned an error.
    #[error("the data folder cannot be opened: {0}")]
    Io(#[from] io::Error),
}

impl LogError {
    pub(crate) fn of(doing: &'static str) -> impl Fn(io::Error) -> LogError {
        move |error| LogError { doing, kind: error.kind(), waits: false }
    }

    /// For steps that can be repeated when the disk has space again. A sync cannot be repeated: the data that it should have
    /// covered may be lost.
    pub(crate) fn unless_it_waits(doing: &'static str) -> impl Fn(io::Error) -> LogError {
        move |error| LogError { doing, kind: error.kind(), waits: is_full_or_read_only(error.kind()) }
    }
}
