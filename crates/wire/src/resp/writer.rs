//! Encoding of replies and commands.
//!
//! A [`ReplyWriter`] appends to the caller's buffer, in the client's protocol version: in RESP2, a map becomes a flat
//! array and a null becomes `$-1`. After a header for n elements, the caller must write exactly n.

use super::{Reply, reply_parser::is_big_number};
use crate::decimal::{push_i64, push_u64};
use alloc::{format, string::String, vec::Vec};

/// The protocol version, which the client chooses with `HELLO`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// The default.
    #[default]
    Resp2,
    /// With maps, sets, nulls and doubles.
    Resp3,
}

impl Protocol {
    /// 2 or 3.
    pub fn number(self) -> u8 {
        match self {
            Protocol::Resp2 => 2,
            Protocol::Resp3 => 3,
        }
    }
}

/// Appends replies to a buffer.
#[derive(Debug)]
pub struct ReplyWriter<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> ReplyWriter<'a> {
    /// A writer that appends to `out` in this protocol version.
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> ReplyWriter<'a> {
        ReplyWriter { out, protocol }
    }

    /// The protocol version.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Reserves memory for this many bytes.
    pub fn reserve(&mut self, bytes: usize) {
        self.out.reserve_exact(bytes);
    }

    /// `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.out.extend_from_slice(b"+OK\r\n");
    }

    /// A short text. Line breaks become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text);
    }

    /// An error; `text` starts with its code. Line breaks become spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text);
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        self.out.push(b':');
        push_i64(self.out, value);
        self.end();
    }

    /// A byte string.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        self.out.reserve(bytes.len() + 16);
        self.header(b'$', bytes.len());
        self.out.extend_from_slice(bytes);
        self.end();
    }

    /// A byte string, or null.
    #[inline]
    pub fn optional(&mut self, bytes: Option<&[u8]>) {
        match bytes {
            Some(bytes) => self.bulk(bytes),
            None => self.null(),
        }
    }

    /// Null.
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Null in place of an array.
    pub fn null_array(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// `count` elements follow.
    pub fn array(&mut self, count: usize) {
        self.header(b'*', count);
    }

    /// `pairs` pairs of a key and a value follow.
    pub fn map(&mut self, pairs: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', pairs * 2),
            Protocol::Resp3 => self.header(b'%', pairs),
        }
    }

    /// `count` elements without an order follow.
    pub fn set(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count),
            Protocol::Resp3 => self.header(b'~', count),
        }
    }

    /// `count` elements follow that answer no command; an array in RESP2.
    pub fn push(&mut self, count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.header(b'*', count),
            Protocol::Resp3 => self.header(b'>', count),
        }
    }

    /// A floating-point number.
    pub fn double(&mut self, value: f64) {
        let text = if value.is_nan() { "nan".into() } else { format!("{value}") };
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b',', &text),
        }
    }

    /// A boolean; 1 or 0 in RESP2.
    pub fn boolean(&mut self, value: bool) {
        self.out.extend_from_slice(match (self.protocol, value) {
            (Protocol::Resp2, true) => b":1\r\n",
            (Protocol::Resp2, false) => b":0\r\n",
            (Protocol::Resp3, true) => b"#t\r\n",
            (Protocol::Resp3, false) => b"#f\r\n",
        });
    }

    /// Human-readable text, shown without changes; a byte string in RESP2.
    pub fn verbatim(&mut self, text: &[u8]) {
        self.formatted(*b"txt", text);
    }

    fn formatted(&mut self, format: [u8; 3], text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.header(b'=', text.len() + 4);
                self.out.extend_from_slice(&format);
                self.out.push(b':');
                self.out.extend_from_slice(text);
                self.end();
            }
        }
    }

    /// A whole reply that is already encoded in the protocol of this writer.
    pub fn encoded(&mut self, reply: &[u8]) {
        self.out.extend_from_slice(reply);
    }

    /// A whole reply. Pushes and attributes, which are no replies, become null.
    pub fn reply(&mut self, reply: &Reply) {
        match reply {
            Reply::Simple(text) => self.simple(&String::from_utf8_lossy(text)),
            Reply::Error(text) => self.error(&String::from_utf8_lossy(text)),
            Reply::Integer(value) => self.integer(*value),
            Reply::Bulk(bytes) => self.bulk(bytes),
            Reply::Boolean(value) => self.boolean(*value),
            Reply::Verbatim { format, text } => self.formatted(*format, text),
            Reply::BigNumber(text) if self.protocol == Protocol::Resp3 && is_big_number(text) => {
                self.line(b'(', &String::from_utf8_lossy(text));
            }
            Reply::BigNumber(text) => self.bulk(text),
            Reply::Array(items) => {
                self.array(items.len());
                items.iter().for_each(|item| self.reply(item));
            }
            Reply::Set(items) => {
                self.set(items.len());
                items.iter().for_each(|item| self.reply(item));
            }
            Reply::Streams(pairs) if self.protocol == Protocol::Resp2 => {
                self.array(pairs.len());
                for (key, entries) in pairs {
                    self.array(2);
                    self.reply(key);
                    self.reply(entries);
                }
            }
            Reply::Map(pairs) | Reply::Streams(pairs) => {
                self.map(pairs.len());
                for (key, value) in pairs {
                    self.reply(key);
                    self.reply(value);
                }
            }
            Reply::Pairs(pairs) => {
                let is_flat = self.protocol == Protocol::Resp2;
                self.array(if is_flat { 2 * pairs.len() } else { pairs.len() });
                for (first, second) in pairs {
                    if !is_flat {
                        self.array(2);
                    }
                    self.reply(first);
                    self.reply(second);
                }
            }
            Reply::Double(text) if self.protocol == Protocol::Resp2 => self.bulk(text),
            Reply::Double(text) => self.line(b',', &String::from_utf8_lossy(text)),
            Reply::NullArray => self.null_array(),
            Reply::Null | Reply::Push(_) | Reply::Attributed { .. } => self.null(),
        }
    }

    fn header(&mut self, kind: u8, count: usize) {
        self.out.push(kind);
        push_u64(self.out, count as u64);
        self.end();
    }

    fn line(&mut self, kind: u8, text: &str) {
        self.out.push(kind);
        self.out.extend(text.bytes().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
        self.end();
    }

    fn end(&mut self) {
        self.out.extend_from_slice(b"\r\n");
    }
}

/// Appends a command as clients send it.
pub fn encode_command(out: &mut Vec<u8>, arguments: &[&[u8]]) {
    out.push(b'*');
    push_u64(out, arguments.len() as u64);
    out.extend_from_slice(b"\r\n");
    for argument in arguments {
        out.push(b'$');
        push_u64(out, argument.len() as u64);
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(argument);
        out.extend_from_slice(b"\r\n");
    }
}
