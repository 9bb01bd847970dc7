//! The error of an operation: a kind for programs, and a message for the operator.

use crate::reply_error::ReplyError;
use std::fmt;

/// The result of an operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// What the caller can do about it.
    pub kind: ErrorKind,
    /// The cause, and what helps. It never contains a password.
    pub message: String,
}

/// What the caller can do about an error.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The request is invalid, or does not fit the cluster. Correct the request.
    Invalid,
    /// There is no such cluster or member.
    NotFound,
    /// A server or a majority does not answer. A write in progress may have been applied.
    Unavailable,
    /// A server answered with this error reply, which begins with its code.
    Refused(String),
    /// TLS failed in a way that another attempt does not mend: a certificate is refused, or only one side uses TLS.
    Tls,
    /// A different server than expected answers at the address.
    WrongServer,
    /// A server runs an incompatible version. Upgrade that server or this program.
    Incompatible,
    /// Another change is under way or was decided first. Plan again.
    Conflict,
    /// The wait has ended, but the operation may still complete.
    TimedOut,
    /// The operation may lose data. The operator must accept that.
    DataLoss,
    /// A failure on the local machine.
    Local,
}

impl Error {
    /// The error reply of a server, if that is the cause.
    pub fn reply(&self) -> Option<&str> {
        if let ErrorKind::Refused(reply) = &self.kind { Some(reply) } else { None }
    }

    /// What that reply means.
    pub fn decoded(&self) -> Option<ReplyError> {
        self.reply().map(ReplyError::decode)
    }

    /// Whether the cause is a reply with this meaning.
    pub fn is(&self, meaning: ReplyError) -> bool {
        self.decoded() == Some(meaning)
    }

    /// Prefixes the message with `context`.
    #[must_use]
    pub fn context(self, context: impl fmt::Display) -> Error {
        Error { message: format!("{context}: {}", self.message), ..self }
    }
}

/// Makes an [`Error`] of a kind, with a message as for `format!`.
#[macro_export]
macro_rules! err {
    ($kind:ident, $($message:tt)+) => {
        $crate::error::Error { kind: $crate::error::ErrorKind::$kind, message: format!($($message)+) }
    };
}

/// Returns the error that [`err`] makes.
#[macro_export]
macro_rules! bail {
    ($($error:tt)+) => { return Err($crate::err!($($error)+).into()) };
}

/// Returns the error that [`err`] makes unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($error:tt)+) => {
        if !$condition {
            $crate::error::bail!($($error)+);
        }
    };
}

pub(crate) use {bail, ensure, err};
