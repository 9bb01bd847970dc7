//! The errors that scripts see with their code and without a line.

use mlua::Error;

/// An error of `redis.call` and the like.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Raised(pub(super) String);

pub(super) fn raised(text: &str) -> Error {
    Error::external(Raised(text.to_owned()))
}
