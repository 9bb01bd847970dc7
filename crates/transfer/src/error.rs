//! Errors that several modules report.

use crate::{Error, ErrorKind};

/// A reply of an unexpected form.
pub(crate) fn strange_reply(address: &str, command: &str) -> Error {
    let message = format!("{address} gave an answer to {command} that this version does not understand");
    Error { kind: ErrorKind::Incompatible, message }
}

/// Prefixes the message of an error.
pub(crate) fn within(context: impl std::fmt::Display, error: Error) -> Error {
    Error { message: format!("{context}: {}", error.message), ..error }
}
