//! Errors in received bytes. They are grouped by what the caller must do.
//!
//! The text of an error in a client's input starts with its code (`ERR`, `NOPROTO`, …) and can be sent to the client
//! unchanged. The text of an error in a peer's input is for the log. Neither contains a line break. Logging is left to
//! the caller.

use crate::limits::ECHOED_BYTES;
use alloc::{borrow::Cow, string::String};
use core::fmt;

/// The text of an error.
pub type Text = Cow<'static, str>;

/// The answer to a client that has not authenticated yet.
pub const NOT_AUTHENTICATED: &str = "NOAUTH Authentication required.";

/// An error. The variant says what the caller must do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WireError {
    /// The input was well formed, but the request cannot be served: answer with the text and keep the connection.
    Answer(Text),
    /// Like `Answer`, but the transaction to which the request belongs cannot be executed either.
    Refuse(Text),
    /// The rest of the input cannot be trusted: answer with the text if the other side speaks RESP, and close.
    Close(Text),
}

impl WireError {
    /// An error after which the connection stays open.
    #[inline]
    pub fn answer(text: &'static str) -> WireError {
        WireError::Answer(Cow::Borrowed(text))
    }

    /// An error after which the connection is closed.
    pub(crate) fn close(text: &'static str) -> WireError {
        WireError::Close(Cow::Borrowed(text))
    }

    /// The text. For a client, it starts with the code.
    pub fn text(&self) -> &str {
        match self {
            WireError::Answer(text) | WireError::Refuse(text) | WireError::Close(text) => text,
        }
    }

    /// Whether the error can wait for `EXEC` without aborting the transaction. Redis notices wrong arguments only when
    /// it executes a command, so it reports them in the reply to `EXEC`.
    pub fn can_wait(&self) -> bool {
        matches!(self, WireError::Answer(_))
    }

    /// Whether the connection is to be closed.
    pub fn closes(&self) -> bool {
        matches!(self, WireError::Close(_))
    }
}

impl fmt::Display for WireError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.text())
    }
}

impl core::error::Error for WireError {}

/// The start of a client's input, for quoting in an error: short, valid UTF-8, without line breaks.
pub fn echo(text: &[u8]) -> String {
    let start = &text[..text.len().min(ECHOED_BYTES)];
    String::from_utf8_lossy(start)
        .chars()
        .map(|letter| if letter.is_control() { ' ' } else { letter })
        .collect()
}
