//! The errors that scripts see with their code and without a line.

use mlua::Error;

/// An error of `redis.call` and the like.
#[derive(Debug)]
pub(super) struct Raised(pub(super) String);

impl std::fmt::Display for Raised {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Raised {}

pub(super) fn raised(text: &str) -> Error {
    Error::external(Raised(text.to_owned()))
}
