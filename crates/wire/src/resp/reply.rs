//! A reply as a value: every type of RESP2 and RESP3.

use crate::error::WireError;
use alloc::{boxed::Box, vec::Vec};
use bytes::Bytes;

/// A reply. Byte strings share the connection's buffer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// `+text`.
    Simple(Bytes),
    /// `-CODE text`, or `!` with a length.
    Error(Bytes),
    /// `:1`.
    Integer(i64),
    /// `$1` with bytes.
    Bulk(Bytes),
    /// `_`, or `$-1`, or `*-1`.
    Null,
    /// Null as `*-1` in RESP2. The parser gives [`Reply::Null`] for it.
    NullArray,
    /// An array of arrays of two, which is flat in RESP2: members with their scores. The parser never gives it.
    Pairs(Vec<(Reply, Reply)>),
    /// A map, which is an array of arrays of two in RESP2: streams with their entries. The parser never gives it.
    Streams(Vec<(Reply, Reply)>),
    /// `*n`.
    Array(Vec<Reply>),
    /// `%n`.
    Map(Vec<(Reply, Reply)>),
    /// `~n`.
    Set(Vec<Reply>),
    /// `>n`: a message that the server pushes. It answers no command.
    Push(Vec<Reply>),
    /// `#t` or `#f`.
    Boolean(bool),
    /// `,1.5`, kept as its text.
    Double(Bytes),
    /// `(123…`, kept as its text.
    BigNumber(Bytes),
    /// `=n` with a format of three letters.
    Verbatim {
        /// `txt` or `mkd`.
        format: [u8; 3],
        /// The text.
        text: Bytes,
    },
    /// `|n`: attributes of the reply that follows them.
    Attributed {
        /// The attributes.
        attributes: Vec<(Reply, Reply)>,
        /// The reply.
        reply: Box<Reply>,
    },
}

impl From<&WireError> for Reply {
    fn from(error: &WireError) -> Reply {
        Reply::Error(Bytes::copy_from_slice(error.text().as_bytes()))
    }
}

impl Reply {
    /// The bytes of a string of any kind, except errors.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Reply::Simple(bytes) | Reply::Bulk(bytes) | Reply::Verbatim { text: bytes, .. } => Some(bytes),
            _ => None,
        }
    }

    /// The elements of an array, set or push.
    pub fn as_elements(&self) -> Option<&[Reply]> {
        match self {
            Reply::Array(elements) | Reply::Set(elements) | Reply::Push(elements) => Some(elements),
            _ => None,
        }
    }

    /// The value of a key in a map, or in the flat array that replaces a map in RESP2.
    pub fn field(&self, name: &[u8]) -> Option<&Reply> {
        match self {
            Reply::Map(pairs) => {
                pairs.iter().find(|(key, _)| key.as_bytes() == Some(name)).map(|(_, value)| value)
            }
            Reply::Array(flat) => flat
                .as_chunks::<2>()
                .0
                .iter()
                .find(|pair| pair[0].as_bytes() == Some(name))
                .map(|pair| &pair[1]),
            _ => None,
        }
    }
}
