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
    let is_denied = |error: &io::Error| error.kind() == io::ErrorKind::PermissionDenied;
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
