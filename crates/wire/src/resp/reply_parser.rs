//! A parser for replies, used by the command line and by tests.
//!
//! Incomplete aggregates are kept on a stack, so that no byte is scanned twice and nesting needs no recursion. An
//! element count alone allocates nothing.

use super::Reply;
use crate::{
    decimal,
    error::WireError,
    limits::{REPLY_BYTES, REPLY_DEPTH, REPLY_ELEMENTS, REPLY_LINE_BYTES, SHARED_INPUT_BYTES},
};
use alloc::{boxed::Box, vec::Vec};
use bytes::{Buf, Bytes, BytesMut};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum AggregateKind {
    Array,
    Map,
    Set,
    Push,
    /// The last element is the reply itself.
    Attributed,
}

/// An aggregate whose elements are still arriving.
#[derive(Debug)]
struct Open {
    kind: AggregateKind,
    missing: usize,
    elements: Vec<Reply>,
}

/// Splits a connection's input into replies.
#[derive(Debug, Default)]
pub struct ReplyParser {
    stack: Vec<Open>,
    /// Where the search for the end of the line continues.
    scanned: usize,
    /// Elements of the current reply.
    elements: usize,
    /// Bytes of the current reply.
    taken: usize,
    keeps_null_arrays: bool,
}

/// The next part of the input: a complete reply, or the start of an aggregate with its number of elements.
enum ReplyItem {
    Whole(Reply),
    Opens(AggregateKind, usize),
}

fn broken(text: &'static str) -> WireError {
    WireError::close(text)
}

impl ReplyParser {
    /// A parser for a new connection.
    pub fn new() -> ReplyParser {
        ReplyParser::default()
    }

    /// A parser that gives [`Reply::NullArray`] for `*-1`.
    pub fn with_null_arrays() -> ReplyParser {
        ReplyParser { keeps_null_arrays: true, ..ReplyParser::default() }
    }

    /// Removes the next complete reply from the front of `buf`; `None` if more bytes are needed. After an error the
    /// connection must be closed.
    pub fn next(&mut self, buf: &mut BytesMut) -> Result<Option<Reply>, WireError> {
        loop {
            let before = buf.len();
            let Some(item) = self.item(buf)? else { return Ok(None) };
            self.scanned = 0;
            self.elements += 1;
            self.taken += before - buf.len();
            if self.elements > REPLY_ELEMENTS || self.taken > REPLY_BYTES {
                return Err(broken("ERR Protocol error: reply too large"));
            }
            let reply = match item {
                ReplyItem::Opens(kind, 0) => close(kind, Vec::new())?,
                ReplyItem::Opens(_, _) if self.stack.len() == REPLY_DEPTH => {
                    return Err(broken("ERR Protocol error: reply nested too deeply"));
                }
                ReplyItem::Opens(kind, missing) => {
                    self.stack.push(Open { kind, missing, elements: Vec::new() });
                    continue;
                }
                ReplyItem::Whole(reply) => reply,
            };
            if let Some(reply) = self.place(reply)? {
                (self.elements, self.taken) = (0, 0);
                return Ok(Some(reply));
            }
        }
    }

    /// Adds a reply to the aggregate that contains it, or returns it if there is none.
    fn place(&mut self, mut reply: Reply) -> Result<Option<Reply>, WireError> {
        while let Some(open) = self.stack.last_mut() {
            open.elements.push(reply);
            open.missing -= 1;
            if open.missing > 0 {
                return Ok(None);
            }
            let (kind, elements) = (open.kind, core::mem::take(&mut open.elements));
            self.stack.pop();
            reply = close(kind, elements)?;
        }
        Ok(Some(reply))
    }

    fn item(&mut self, buf: &mut BytesMut) -> Result<Option<ReplyItem>, WireError> {
        let Some(end) = self.line_end(buf)? else { return Ok(None) };
        let kind = buf[0];
        let item = match kind {
            b'$' | b'=' | b'!' => return bytes(kind, buf, end),
            b'*' if self.keeps_null_arrays && buf[1..end] == *b"-1" => ReplyItem::Whole(Reply::NullArray),
            b'*' | b'%' | b'~' | b'>' | b'|' => aggregate(kind, &buf[1..end])?,
            _ => {
                buf.advance(1);
                let line = buf.split_to(end - 1).freeze();
                buf.advance(2);
                return scalar(kind, line).map(ReplyItem::Whole).map(Some);
            }
        };
        buf.advance(end + 2);
        Ok(Some(item))
    }

    /// Where the first line ends.
    fn line_end(&mut self, buf: &[u8]) -> Result<Option<usize>, WireError> {
        let window = buf.len().min(REPLY_LINE_BYTES);
        match memchr::memchr(b'\r', buf.get(self.scanned..window).unwrap_or_default()) {
            None if window == REPLY_LINE_BYTES => Err(broken("ERR Protocol error: line too long")),
            None => {
                self.scanned = window;
                Ok(None)
            }
            Some(0) if self.scanned == 0 => Err(broken("ERR Protocol error: empty line")),
            Some(found) => {
                let end = self.scanned + found;
                match buf.get(end + 1) {
                    None => Ok(None),
                    Some(b'\n') => Ok(Some(end)),
                    Some(_) => Err(broken("ERR Protocol error: expected LF after CR")),
                }
            }
        }
    }
}

fn scalar(kind: u8, line: Bytes) -> Result<Reply, WireError> {
    Ok(match kind {
        b'+' => Reply::Simple(line),
        b'-' => Reply::Error(line),
        b':' => {
            let digits = line.strip_prefix(b"+").unwrap_or(&line);
            Reply::Integer(decimal::parse_i64(digits).ok_or(broken("ERR Protocol error: invalid integer"))?)
        }
        b'_' if line.is_empty() => Reply::Null,
        b'#' if line[..] == *b"t" => Reply::Boolean(true),
        b'#' if line[..] == *b"f" => Reply::Boolean(false),
        b',' if !line.is_empty() && line.is_ascii() => Reply::Double(line),
        b'(' if is_big_number(&line) => Reply::BigNumber(line),
        _ => return Err(broken("ERR Protocol error: unknown kind of reply")),
    })
}

pub(super) fn is_big_number(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").or(text.strip_prefix(b"+")).unwrap_or(text);
    !digits.is_empty() && digits.iter().all(u8::is_ascii_digit)
}

fn aggregate(kind: u8, count: &[u8]) -> Result<ReplyItem, WireError> {
    let invalid = broken("ERR Protocol error: invalid aggregate length");
    let count = match decimal::parse_i64(count) {
        Some(-1) if kind == b'*' => return Ok(ReplyItem::Whole(Reply::Null)),
        Some(count) => usize::try_from(count).map_err(|_| invalid.clone())?,
        None => return Err(invalid),
    };
    if count > REPLY_ELEMENTS {
        return Err(invalid);
    }
    Ok(match kind {
        b'*' => ReplyItem::Opens(AggregateKind::Array, count),
        b'~' => ReplyItem::Opens(AggregateKind::Set, count),
        b'>' => ReplyItem::Opens(AggregateKind::Push, count),
        b'%' => ReplyItem::Opens(AggregateKind::Map, count * 2),
        _ => ReplyItem::Opens(AggregateKind::Attributed, count * 2 + 1),
    })
}

/// Parses a string that follows its length. `end` is where the line with the length ends.
fn bytes(kind: u8, buf: &mut BytesMut, end: usize) -> Result<Option<ReplyItem>, WireError> {
    let invalid = broken("ERR Protocol error: invalid bulk length");
    let length = match decimal::parse_i64(&buf[1..end]) {
        Some(-1) if kind == b'$' => {
            buf.advance(end + 2);
            return Ok(Some(ReplyItem::Whole(Reply::Null)));
        }
        Some(length) => usize::try_from(length).map_err(|_| invalid.clone())?,
        None => return Err(invalid),
    };
    if length > REPLY_BYTES {
        return Err(invalid);
    }
    match buf.get(end + 2 + length..) {
        None | Some([] | [b'\r']) => return Ok(None),
        Some([b'\r', b'\n', ..]) => {}
        Some(_) => return Err(broken("ERR Protocol error: expected CRLF after a string")),
    }
    buf.advance(end + 2);
    let text = buf.split_to(length).freeze();
    buf.advance(2);
    if length > SHARED_INPUT_BYTES {
        // The rest of the input must not keep the memory of a large string.
        *buf = BytesMut::from(&buf[..]);
    }
    Ok(Some(ReplyItem::Whole(match kind {
        b'$' => Reply::Bulk(text),
        b'!' => Reply::Error(text),
        _ => match text[..] {
            [a, b, c, b':', ..] => Reply::Verbatim { format: [a, b, c], text: text.slice(4..) },
            _ => return Err(broken("ERR Protocol error: verbatim string without a format")),
        },
    })))
}

fn close(kind: AggregateKind, mut elements: Vec<Reply>) -> Result<Reply, WireError> {
    Ok(match kind {
        AggregateKind::Array => Reply::Array(elements),
        AggregateKind::Set => Reply::Set(elements),
        AggregateKind::Push => Reply::Push(elements),
        AggregateKind::Map => Reply::Map(pairs(elements)),
        AggregateKind::Attributed => {
            let reply = elements.pop().ok_or(broken("ERR Protocol error: attributes of nothing"))?;
            Reply::Attributed { attributes: pairs(elements), reply: Box::new(reply) }
        }
    })
}

fn pairs(elements: Vec<Reply>) -> Vec<(Reply, Reply)> {
    let mut elements = elements.into_iter();
    let mut pairs = Vec::with_capacity(elements.len() / 2);
    while let (Some(key), Some(value)) = (elements.next(), elements.next()) {
        pairs.push((key, value));
    }
    pairs
}
