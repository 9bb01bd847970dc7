//! The line before a command or an argument, which has its count or length.

use crate::{decimal, error::WireError, limits::HEADER_BYTES};
use alloc::{borrow::Cow, format};

/// A `*n\r\n` or `$n\r\n` line, without its first character.
pub(super) enum Header {
    /// The line is not complete.
    Partial,
    /// The line is too long.
    Endless,
    /// The number, `None` if it is invalid, and the position after the line.
    Line(Option<i64>, usize),
}

/// Reads the number after `*` or `$`. The result depends only on this line, not on the bytes after it.
#[inline]
pub(super) fn header(buf: &[u8], from: usize) -> Header {
    let line = buf.get(from..).unwrap_or_default();
    // Nearly all lengths have one to three digits.
    match *line {
        [a @ b'0'..=b'9', b'\r', b'\n', ..] => return Header::Line(Some(digit(a)), from + 3),
        [a @ b'1'..=b'9', b @ b'0'..=b'9', b'\r', b'\n', ..] => {
            return Header::Line(Some(digit(a) * 10 + digit(b)), from + 4);
        }
        [a @ b'1'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', b'\r', b'\n', ..] => {
            return Header::Line(Some(digit(a) * 100 + digit(b) * 10 + digit(c)), from + 5);
        }
        _ => {}
    }
    long_header(line, from)
}

fn digit(letter: u8) -> i64 {
    i64::from(letter - b'0')
}

fn long_header(line: &[u8], from: usize) -> Header {
    let window = &line[..line.len().min(HEADER_BYTES)];
    match window.iter().position(|&byte| byte == b'\r') {
        None if window.len() == HEADER_BYTES => Header::Endless,
        None => Header::Partial,
        Some(end) => match line.get(end + 1) {
            None => Header::Partial,
            Some(b'\n') => Header::Line(decimal::parse_i64(&line[..end]), from + end + 2),
            Some(_) => Header::Line(None, from + end + 1),
        },
    }
}

#[cold]
pub(super) fn expected_bulk(got: u8) -> WireError {
    let got = if got.is_ascii_graphic() { char::from(got) } else { ' ' };
    WireError::Close(Cow::Owned(format!("ERR Protocol error: expected '$', got '{got}'")))
}

#[cold]
pub(super) fn invalid_length() -> WireError {
    WireError::close("ERR Protocol error: invalid bulk length")
}
