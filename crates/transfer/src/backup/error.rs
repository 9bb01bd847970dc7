//! Why an operation on backups failed.

pub(super) type Result<T> = std::result::Result<T, BackupError>;

/// Why an operation on backups failed. The text names the cause, and never holds a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub enum BackupError {
    /// An object is missing or changed.
    Damaged(String),
    /// A later release wrote the backup.
    #[error("{0} is of a later release: upgrade this program")]
    TooNew(String),
    /// The key is missing or wrong.
    Key(String),
    /// The storage or the cluster failed, or the request was refused.
    Failed(String),
}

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
