//! Reads and edits parts of a string, whether it is one value or a long string in pages; see `docs/internals/long-strings.md`.

mod edit;
mod read;
#[cfg(test)]
mod tests;

pub(crate) use edit::{EditedBytes, StringEdit};
pub(crate) use read::StringReader;
