//! Notices that `--password-file` holds another password than at the start.
//!
//! The server keeps its password, because clients may not have the new one. But each server that restarts takes the new
//! one, so the operator must know.

use crate::settings::{Settings, read_password};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The result of the last comparison.
#[derive(Debug, Default)]
pub(crate) struct PasswordFile {
    has_changed: AtomicBool,
}

impl PasswordFile {
    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed.load(Relaxed)
    }

    /// Waits for the disk, so a shard must not call this. A file that is missing or empty may be in the middle of its
    /// replacement, and leaves the result as it is.
    pub(crate) fn compare(&self, settings: &Settings) {
        let Some(password) = settings.password_file.as_deref().and_then(read_password) else { return };
        let has_changed = Some(password) != settings.password;
        match (self.has_changed.swap(has_changed, Relaxed), has_changed) {
            (false, true) => tracing::warn!(
                "the password file has changed, but this server keeps the old password until it restarts: \
                 restart all servers in turn, or put the old password back"
            ),
            (true, false) => tracing::info!("the password file holds the password in use again"),
            _ => {}
        }
    }
}
