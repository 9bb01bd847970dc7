//! Which failures of `start` no restart mends. With `--supervised` they have an exit code of their own, so that a service manager
//! does not start the server again and again.

use clockwise::{
    folder::{BootError, Problem},
    server::StartError,
    settings::SettingsError,
};
use clockwise_store::OpenError;
use std::{error::Error, io};

/// `EX_CONFIG` of sysexits.h.
pub(super) const NEEDS_OPERATOR: u8 = 78;

/// Whether this command line, which may be one that cannot be parsed, is that of a supervised server.
pub(super) fn is_asked_for(words: &[String]) -> bool {
    matches!(words, [_, command, flags @ ..] if command == "start" && flags.iter().any(|flag| flag == "--supervised"))
}

/// Whether the next start would fail in the same way. A port or a lock may become free, an address may appear, and a disk may recover.
pub(super) fn needs_operator(error: &(dyn Error + 'static)) -> bool {
    // A folder that the unit does not list as writable is on a read-only file system.
    let is_denied = |error: &io::Error| {
        matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem)
    };
    if let Some(error) = error.downcast_ref::<BootError>() {
        return match &error.problem {
            Problem::InUse => false,
            Problem::Io(_, error) | Problem::Unwritten(_, error) => is_denied(error),
            _ => true,
        };
    }
    match error.downcast_ref::<StartError>() {
        Some(
            StartError::Bind { error, .. }
            | StartError::Machine(error)
            | StartError::Open(OpenError::Io(error)),
        ) => is_denied(error),
        Some(StartError::Open(_)) => true,
        None => error.is::<SettingsError>(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_only_folder_needs_the_operator_and_a_full_disk_does_not() {
        let needs = |kind: io::ErrorKind| needs_operator(&StartError::Open(OpenError::Io(kind.into())));
        assert!(needs(io::ErrorKind::ReadOnlyFilesystem) && needs(io::ErrorKind::PermissionDenied));
        assert!(!needs(io::ErrorKind::StorageFull));
    }
}
