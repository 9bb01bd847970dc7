//! Why an operation on backups failed.

use std::fmt;

pub(super) type Result<T> = std::result::Result<T, BackupError>;

/// Why an operation on backups failed. The text names the cause, and never holds a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackupError {
    /// An object is missing or changed.
    Damaged(String),
    /// A later release wrote the backup.
    TooNew(String),
    /// The key is missing or wrong.
    Key(String),
    /// The storage or the cluster failed, or the request was refused.
    Failed(String),
}

impl fmt::Display for BackupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            BackupError::TooNew(what) => write!(f, "{what} is of a later release: upgrade this program"),
            BackupError::Damaged(why) | BackupError::Key(why) | BackupError::Failed(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for BackupError {}

impl From<String> for BackupError {
    fn from(why: String) -> BackupError {
        BackupError::Failed(why)
    }
}

impl From<crate::Error> for BackupError {
    fn from(error: crate::Error) -> BackupError {
        BackupError::Failed(error.message)
    }
}
