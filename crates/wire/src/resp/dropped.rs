//! A command that is too large. It is read to its end to find the next command, but not kept.

use super::header::{Header, expected_bulk, header, invalid_length};
use crate::{
    error::{Text, WireError},
    limits::{COMMAND_BYTES, PAYLOAD_BYTES, REDIS_BULK_BYTES},
};
use alloc::format;
use bytes::{Buf, BytesMut};
use clockwise_core::limits::{KEY_BYTES, STRING_BYTES};

/// A command that is read without being kept.
#[derive(Debug)]
pub(super) struct Dropped {
    /// The error for the client.
    why: Text,
    /// Bytes of the current argument that are still missing, including its line end.
    left: usize,
}

impl Dropped {
    fn new(why: Text) -> Dropped {
        Dropped { why, left: 0 }
    }

    /// One argument is too long.
    pub(super) fn argument_of(length: i64) -> Dropped {
        Dropped::new(Text::Owned(format!(
            "ERR an argument of {length} bytes is too long (a value has at most {STRING_BYTES} bytes, a key {KEY_BYTES}); \
             nothing was applied"
        )))
    }

    /// The payload of `RESTORE` is too long.
    pub(super) fn payload_of(bytes: usize, most_bytes: usize) -> Dropped {
        let advice = if bytes <= PAYLOAD_BYTES { ": raise --client-memory" } else { "" };
        Dropped::new(Text::Owned(format!(
            "ERR a payload of {bytes} bytes is too long (at most {most_bytes} bytes); nothing was applied{advice}"
        )))
    }

    /// All arguments together are too long.
    pub(super) fn command() -> Dropped {
        Dropped::new(Text::Owned(format!(
            "ERR the command is too long (at most {COMMAND_BYTES} bytes); nothing was applied: send several smaller ones"
        )))
    }

    /// The command is longer than any that is accepted before authentication.
    pub(super) fn unauthenticated() -> Dropped {
        Dropped::new(Text::Borrowed(crate::error::NOT_AUTHENTICATED))
    }

    /// Removes one argument from the front of `buf`; false if it is not complete.
    pub(super) fn argument(&mut self, buf: &mut BytesMut) -> Result<bool, WireError> {
        if self.left == 0 {
            match buf.first() {
                None => return Ok(false),
                Some(b'$') => {}
                Some(&other) => return Err(expected_bulk(other)),
            }
            match header(buf, 1) {
                Header::Partial => return Ok(false),
                Header::Line(Some(length @ 0..=REDIS_BULK_BYTES), next) => {
                    buf.advance(next);
                    self.left = length as usize + 2;
                }
                Header::Endless | Header::Line(..) => return Err(invalid_length()),
            }
        }
        let inside = buf.len().min(self.left.saturating_sub(2));
        buf.advance(inside);
        self.left -= inside;
        while self.left > 0 && self.left <= 2 {
            let expected = if self.left == 2 { b'\r' } else { b'\n' };
            match buf.first() {
                None => return Ok(false),
                Some(&found) if found == expected => buf.advance(1),
                Some(_) => {
                    return Err(WireError::close("ERR Protocol error: expected CRLF after an argument"));
                }
            }
            self.left -= 1;
        }
        Ok(self.left == 0)
    }

    /// The error for the client, once the whole command was read.
    pub(super) fn into_error(self) -> WireError {
        WireError::Refuse(self.why)
    }
}
