//! Errors that several modules report.

use crate::{Error, ErrorKind, err};

/// A reply of an unexpected form.
pub(crate) fn strange_reply(address: &str, command: &str) -> Error {
    err!(Incompatible, "{address} gave an answer to {command} that this version does not understand")
}

/// An error that is retried, or not, like this reply of a server.
pub(crate) fn refused(reply: &str) -> Error {
    Error { kind: ErrorKind::Refused(reply.to_owned()), message: reply.to_owned() }
}
