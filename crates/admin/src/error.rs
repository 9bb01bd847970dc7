//! The error of an operation: a kind for programs, and a message for the operator.

use std::fmt;

/// The result of an operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    /// What the caller can do about it.
    pub kind: ErrorKind,
    /// The cause, and what helps. It never contains a password.
    pub message: String,
}

/// What the caller can do about an error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// The request is wrong, or does not fit the cluster. Change it.
    Invalid,
    /// There is no such cluster or member.
    NotFound,
    /// A server or a majority does not answer. Try again when it is back.
    Unavailable,
    /// A server answered with an error.
    Refused,
    /// Another server answers at the address.
    WrongServer,
    /// A server runs a version that does not fit. Upgrade it, or this program.
    Incompatible,
    /// Another change is under way or was decided first. Plan again.
    Conflict,
    /// The wait has ended, but the operation may still complete.
    TimedOut,
    /// The operation may lose data. The operator must accept that.
    DataLoss,
    /// This machine has failed.
    Local,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Makes an [`Error`] of a kind, with a message as for `format!`.
macro_rules! err {
    ($kind:ident, $($message:tt)+) => {
        $crate::error::Error { kind: $crate::error::ErrorKind::$kind, message: format!($($message)+) }
    };
}

/// Returns the error that [`err`] makes.
macro_rules! bail {
    ($($error:tt)+) => { return Err($crate::error::err!($($error)+).into()) };
}

pub(crate) use {bail, err};
