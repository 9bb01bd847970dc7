//! Inline commands: a line of words, possibly quoted, as typed by people or sent by health checks.
//!
//! Escapes in `"…"` are `\n \r \t \b \a \xHH \\ \"`, in `'…'` only `\'`. A closing quote ends its word, as in Redis. A
//! line that starts like an HTTP request is refused, so that no web page can make a browser write to a local server.

use super::args::{Args, Span, Spans};
use crate::error::WireError;
use alloc::vec::Vec;
use bytes::Bytes;

/// The first bytes of a TLS handshake.
const TLS_HANDSHAKE: [u8; 2] = [0x16, 3];

/// Splits a line, with or without its line end. An empty line has no words and is not an error.
pub(super) fn split(line: Bytes) -> Result<Args, WireError> {
    // A page can choose parts of its browser's handshake, such as the session ticket, and hide commands there.
    if line.starts_with(&TLS_HANDSHAKE) {
        return Err(WireError::close("ERR this port does not speak TLS"));
    }
    let quoted = line.iter().any(|byte| matches!(byte, b'"' | b'\''));
    let args = if quoted { split_quoted(&line)? } else { split_plain(line) };
    if is_http(&args) {
        return Err(WireError::close("ERR Protocol error: this is not an HTTP port"));
    }
    Ok(args)
}

/// A page that has pointed its own name at this server chooses the method, so `DEL /key HTTP/1.1` must not run either.
fn is_http(args: &Args) -> bool {
    match [0, 1, 2, 3].map(|at| args.get(at)) {
        [_, Some([b'/', ..]), Some(b"HTTP/1.0" | b"HTTP/1.1"), None] => true,
        [Some(first), ..] => first.eq_ignore_ascii_case(b"post") || first.eq_ignore_ascii_case(b"host:"),
        _ => false,
    }
}

fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

fn split_plain(line: Bytes) -> Args {
    let mut spans = Spans::new();
    let mut at = 0;
    for word in line.split(|&byte| is_space(byte)) {
        if !word.is_empty() {
            spans.push(Span { start: at as u32, end: (at + word.len()) as u32 });
        }
        at += word.len() + 1;
    }
    Args::new(line, spans)
}

/// Copies the words, because escapes make them shorter.
fn split_quoted(line: &[u8]) -> Result<Args, WireError> {
    let mut words = Vec::with_capacity(line.len());
    let mut spans = Spans::new();
    let mut rest = line;
    loop {
        while let [byte, behind @ ..] = rest
            && is_space(*byte)
        {
            rest = behind;
        }
        if rest.is_empty() {
            return Ok(Args::new(Bytes::from(words), spans));
        }
        let start = words.len() as u32;
        rest = word(rest, &mut words).ok_or(UNBALANCED)?;
        spans.push(Span { start, end: words.len() as u32 });
    }
}

const UNBALANCED: WireError =
    WireError::Close(alloc::borrow::Cow::Borrowed("ERR Protocol error: unbalanced quotes in request"));

/// Appends one word and returns the rest of the line.
fn word<'a>(mut rest: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        match rest {
            [] => return Some(rest),
            [byte, ..] if is_space(*byte) => return Some(rest),
            [b'"', inside @ ..] => return closed(double_quoted(inside, out)?),
            [b'\'', inside @ ..] => return closed(single_quoted(inside, out)?),
            [byte, behind @ ..] => {
                out.push(*byte);
                rest = behind;
            }
        }
    }
}

/// A space or the end must follow a closing quote.
fn closed(rest: &[u8]) -> Option<&[u8]> {
    rest.first().is_none_or(|&byte| is_space(byte)).then_some(rest)
}

fn single_quoted<'a>(mut rest: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        rest = match rest {
            [] => return None,
            [b'\'', behind @ ..] => return Some(behind),
            [b'\\', b'\'', behind @ ..] => {
                out.push(b'\'');
                behind
            }
            [byte, behind @ ..] => {
                out.push(*byte);
                behind
            }
        }
    }
}

fn double_quoted<'a>(mut rest: &'a [u8], out: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        rest = match rest {
            [] => return None,
            [b'"', behind @ ..] => return Some(behind),
            [b'\\', b'x', high, low, behind @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                out.push((nibble(*high) << 4) | nibble(*low));
                behind
            }
            [b'\\', escaped, behind @ ..] => {
                out.push(match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 0x08,
                    b'a' => 0x07,
                    other => *other,
                });
                behind
            }
            [byte, behind @ ..] => {
                out.push(*byte);
                behind
            }
        }
    }
}

fn nibble(digit: u8) -> u8 {
    char::from(digit).to_digit(16).map_or(0, |value| value as u8)
}
